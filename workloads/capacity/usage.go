package capacity

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/runner"
)

func runDirName(rec *results.Record) string { return filepath.Base(rec.Dir) }

// resourceUsage summarizes the run's use of the machine and the target.
func (s *Search) resourceUsage(rec *results.Record, monitor *stepMonitor) results.StepUse {
	run := &rec.Run
	u := results.StepUse{
		MachineCPU: run.Generator.MachineCPU, StealShare: run.Generator.StealShare, Lateness: run.Generator.Lateness.P99,
		Dropped: run.Generator.Dropped, Late: s.generatorLate(&run.Generator), Rejected: map[string]int{},
		SyncFlush: usesSyncFlush(run.Profile.Settings),
	}
	for _, r := range run.Rejections {
		u.Rejected[strings.TrimSpace(r.Name+" "+r.Kind)] += int(r.Count)
	}
	for _, n := range run.Nodes {
		if n.Role == profiles.RoleBroker {
			u.PeakAnonBytes = max(u.PeakAnonBytes, n.PeakAnonBytes)
		}
	}
	if monitor.span > 0 {
		share := float64(monitor.waited) / float64(monitor.span)
		u.IOStall = &share
	}
	s.addMessageUsage(run, monitor, &u)
	addNodeUsage(rec, s.record.Phase, &u)
	s.addConsumerUsage(run, &u)
	return u
}

// usesSyncFlush reports whether a broker acknowledges only what is on its disk.
func usesSyncFlush(settings map[string]string) bool {
	for key, value := range settings {
		if strings.HasSuffix(key, "flushDiskType") && strings.HasPrefix(value, "SYNC_FLUSH") {
			return true
		}
	}
	return false
}

// addMessageUsage fills in the number and the size of messages.
func (s *Search) addMessageUsage(run *results.Run, monitor *stepMonitor, u *results.StepUse) {
	for _, p := range run.Phases {
		for _, o := range p.Operations {
			if o.Name == results.OpSend && o.Group == "" {
				u.Planned += o.Planned
			}
			if p.Name != s.record.Phase || o.Group != "" {
				continue
			}
			switch {
			case o.Name == results.OpReceive:
				u.DeliveredSec = o.Rate
			case o.Name == results.OpSend && o.Count > 0:
				u.BodyBytes = float64(o.Bytes) / float64(o.Count)
				u.SendsSec = o.SendRate()
			}
		}
	}
	if n := len(monitor.logBytes); n > 1 && monitor.logBytes[0] >= 0 && monitor.logBytes[n-1] > monitor.logBytes[0] && run.Ledger.Acked > 0 {
		u.StoredBytes = float64(monitor.logBytes[n-1]-monitor.logBytes[0]) / float64(run.Ledger.Acked)
	}
	for _, p := range s.job.Plan.Producers {
		keys := 0.
		if p.Keys.Kind != workloads.KeyNone && p.Keys.Kind != "" {
			keys++
		}
		if run.Driver == clientgo.Name && p.Batch <= 1 { // the client gives each message a unique key
			keys++
		}
		u.KeysPerRecord = max(u.KeysPerRecord, keys)
	}
}

// addNodeUsage fills in the CPU and disk use of the processes, averaged over a phase.
func addNodeUsage(rec *results.Record, phase string, u *results.StepUse) {
	brokers := map[string]float64{} // core seconds
	var span float64
	for _, p := range rec.Points {
		if p.Phase != phase {
			continue
		}
		s := float64(p.SpanMillis) / 1e3
		span += s
		for name, n := range p.Nodes {
			if name == results.GeneratorNode {
				u.GeneratorCPU += n.CPU * s
				continue
			}
			u.NodesCPU += n.CPU * s
			if slices.ContainsFunc(rec.Run.Nodes, func(n results.Node) bool { return n.Name == name && n.Role == profiles.RoleBroker }) {
				brokers[name] += n.CPU * s
				u.WriteBytesSec += float64(n.WriteBytes)
				u.ReadBytesSec += float64(n.ReadBytes)
			}
		}
	}
	if span <= 0 {
		return
	}
	for _, v := range brokers {
		u.BrokerCPU = max(u.BrokerCPU, v/span)
	}
	for _, v := range []*float64{&u.GeneratorCPU, &u.NodesCPU, &u.WriteBytesSec, &u.ReadBytesSec} {
		*v /= span
	}
}

// addConsumerUsage finds the consumer group with the highest utilization: delivery rate × processing time ÷
// threads.
func (s *Search) addConsumerUsage(run *results.Run, u *results.StepUse) {
	for _, p := range run.Phases {
		if p.Name != s.record.Phase {
			continue
		}
		for _, c := range s.job.Plan.Consumers {
			for _, o := range p.Operations {
				threads := float64(c.Members * max(1, c.Threads))
				if o.Name != results.OpReceive || o.Group != judge.GroupName(s.job.Plan, o.Name, c.Name) || threads == 0 {
					continue
				}
				if busy := o.Rate * c.Processing.Mean() / (threads * 1e6); busy > u.ConsumerBusy {
					u.ConsumerBusy, u.Consumer = busy, c.Name
				}
			}
		}
	}
}

// stepMonitor observes what a run's record lacks: the number of brokers, how much they stored, and the time
// that processes waited for disks.
type stepMonitor struct {
	phase string
	next  runner.Observer // may be nil

	masters, replicas int
	logBytes          []int64 // BrokerState.LogBytes before and after the load

	last    results.Snapshot
	stalled time.Duration // ioStalled at the last snapshot
	at      time.Time
	waited  time.Duration // I/O stall time within span
	span    time.Duration // observed part of the phase
}

func (w *stepMonitor) recordBrokers(state runner.BrokerState) {
	w.masters, w.replicas = max(w.masters, state.Masters), max(w.replicas, state.Replicas)
	w.logBytes = append(w.logBytes, state.LogBytes)
}

func (w *stepMonitor) Note(text string) {
	if w.next != nil {
		w.next.Note(text)
	}
}

// Progress accumulates the I/O stall time of the phase.
func (w *stepMonitor) Progress(s results.Snapshot) {
	if w.next != nil {
		w.next.Progress(s)
	}
	now, stalled := time.Now(), ioStalled()
	if w.last.Phase == w.phase && s.Phase == w.phase && stalled >= 0 {
		w.waited += stalled - w.stalled
		w.span += now.Sub(w.at)
	}
	w.last, w.at, w.stalled = s, now, stalled
}

// ioStalled returns the cumulative time in which some process waited for I/O, or -1 on a system without Linux's
// pressure stall information.
func ioStalled() time.Duration {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return -1
	}
	stats, err := fs.PSIStatsForResource("io")
	if err != nil || stats.Some == nil {
		return -1
	}
	return time.Duration(stats.Some.Total) * time.Microsecond
}
