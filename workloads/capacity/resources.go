package capacity

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/runner"
)

// Names of resources.
const (
	Rejections     = "rejections"  // the broker rejects messages
	Disk           = "disk"        // bytes written, or the time that sends wait for the disk
	PageCache      = "page cache"  // messages that consumers get from the disk instead of memory
	BrokerCPU      = "broker CPU"  // of the busiest broker, as a share of what it may use
	MachineCPU     = "machine CPU" // shared by nodes and generator
	Loopback       = "loopback"
	GeneratorLimit = "generator" // it cannot keep its schedule
)

// maxErrorShare is the share of sends that may fail. A target that rejects more cannot sustain the rate.
const maxErrorShare = 0.001

// Shares from which a resource counts as exhausted.
const (
	fullShare  = 0.90 // of a calibrated limit, which varies by some percent
	stallShare = 0.50 // of the time, in which acknowledgements waited for the disk
	coldShare  = 0.10 // of the consumed bytes, which had to be read from the disk
)

// limitingStep returns the step that shows which resource was exhausted: the last one at the lowest bad rate
// or, without a bad rate, at the highest good one. It returns nil without steps.
func limitingStep(c *results.Capacity) *results.CapacityStep {
	bound := cmp.Or(State{Missed: c.Result.Missed, Unmeasurable: c.Result.Unmeasurable}.ceiling(), c.Result.Rate)
	var edge *results.CapacityStep
	for i := range c.Steps {
		s := &c.Steps[i]
		contradictsBound := s.Outcome == string(Met) && bound != c.Result.Rate // a bad rate may have been met once
		if s.Rate == bound && (edge == nil || !contradictsBound) {
			edge = s
		}
	}

	return edge
}

// resourcesOf returns the use of each resource in the limiting step. Exhausted ones come first, beginning with
// the one that explains the others.
func resourcesOf(c *results.Capacity) []results.ResourceUse {
	s := limitingStep(c)
	if s == nil {
		return nil
	}

	// Where nothing is acknowledged, the search descends to a few sends, which may all time out just before their
	// rejection. A step that failed in the same way then has the broker's reason.
	use := s.Use
	allFailed := func(s *results.CapacityStep) bool { return s.Latency.Count == 0 && s.Latency.Failed > 0 }
	for i := range c.Steps {
		if other := &c.Steps[i]; len(use.Rejected) == 0 && allFailed(s) && allFailed(other) {
			use.Rejected = other.Use.Rejected
			use.Planned = other.Use.Planned
		}
	}

	all := append(brokerResources(c, &use), generatorResources(c, s)...)
	var exhausted, others []results.ResourceUse
	for _, r := range all {
		r.Exhausted = r.Exhausted && s.Outcome != string(Met)
		if r.Exhausted {
			exhausted = append(exhausted, r)
		} else {
			others = append(others, r)
		}
	}

	return append(exhausted, others...)
}

func brokerResources(c *results.Capacity, use *results.StepUse) (all []results.ResourceUse) {
	if use.Planned > 0 {
		all = append(all, rejectionUse(use))
	}
	if c.NodeCores == 0 { // an external cluster, whose disks and CPUs are unknown
		return all
	}

	deliveredBytesSec := use.DeliveredSec * use.BodyBytes
	cache := results.ResourceUse{
		Name:      PageCache,
		Used:      use.ReadBytesSec,
		Unit:      "bytes/s",
		Exhausted: deliveredBytesSec > 0 && use.ReadBytesSec > coldShare*deliveredBytesSec,
	}

	cpu := results.ResourceUse{
		Name:  BrokerCPU,
		Used:  use.BrokerCPU,
		Limit: min(float64(c.NodeCores), coresOf(&c.Environment)),
		Unit:  "cores",
	}
	cpu.Exhausted = nearLimit(cpu)

	return append(all, diskUse(c, use), cache, cpu)
}

// rejectionUse returns the share of sends that brokers rejected, with the most frequent reason.
func rejectionUse(use *results.StepUse) results.ResourceUse {
	total, mostFrequent := 0, ""
	for _, reason := range slices.Sorted(maps.Keys(use.Rejected)) {
		total += use.Rejected[reason]
		if mostFrequent == "" || use.Rejected[reason] > use.Rejected[mostFrequent] {
			mostFrequent = reason
		}
	}

	share := float64(total) / float64(use.Planned)
	return results.ResourceUse{Name: Rejections, Used: share, Unit: "share", Exhausted: share > maxErrorShare, About: mostFrequent}
}

// diskUse returns the bytes written or, if sends wait for the disk, the share of the time in which processes did so.
func diskUse(c *results.Capacity, use *results.StepUse) results.ResourceUse {
	written := results.ResourceUse{Name: Disk, Used: use.WriteBytesSec, Unit: "bytes/s"}
	if c.Calibration != nil {
		written.Limit = c.Calibration.AppendBytesSec
	}
	written.Exhausted = nearLimit(written)
	if !use.SyncFlush || use.IOStall == nil {
		return written
	}

	return results.ResourceUse{
		Name:      Disk,
		Used:      *use.IOStall,
		Limit:     1,
		Unit:      "share",
		Exhausted: *use.IOStall >= stallShare || written.Exhausted,
	}
}

func generatorResources(c *results.Capacity, s *results.CapacityStep) (all []results.ResourceUse) {
	use := &s.Use
	cores := cmp.Or(float64(s.Use.GeneratorCores), coresOf(&c.Environment))
	busy := max(use.MachineCPU*cores, use.NodesCPU+use.GeneratorCPU)
	machine := results.ResourceUse{
		Name:          MachineCPU,
		Used:          min(busy, cores),
		Limit:         cores,
		Unit:          "cores",
		GeneratorSide: true,
		UsedByRun:     min(use.NodesCPU+use.GeneratorCPU, cores),
	}
	machine.Exhausted = nearLimit(machine)
	all = append(all, machine)

	if c.Calibration != nil && c.NodeCores > 0 {
		loop := results.ResourceUse{
			Name:          Loopback,
			Used:          use.SendsSec,
			Limit:         c.Calibration.LoopbackPerSec,
			Unit:          "/s",
			GeneratorSide: true,
		}
		loop.Exhausted = nearLimit(loop)
		all = append(all, loop)
	}

	late := results.ResourceUse{
		Name:          GeneratorLimit,
		Unit:          "us",
		GeneratorSide: true,
		Exhausted:     use.Late && s.Outcome == string(Invalid),
	}
	if use.Lateness != nil {
		late.Used = float64(*use.Lateness)
	} else if !late.Exhausted { // too few messages for a percentile
		return all
	}

	return append(all, late)
}

// coresOf returns how many cores nodes and generator may use together: all, or fewer in a
// container.
func coresOf(e *results.Environment) float64 {
	if e.CPULimit > 0 {
		return min(e.CPULimit, float64(e.Cores))
	}
	return float64(e.Cores)
}

func nearLimit(r results.ResourceUse) bool { return r.Limit > 0 && r.Used >= fullShare*r.Limit }

// setResult stores the state of a search in c, whose Steps must be up to date. The resources that they
// exhausted and their findings decide whether the result is only a lower bound.
func setResult(c *results.Capacity, state State) {
	c.Result = results.CapacityResult{
		End:          cmp.Or(string(state.End), c.Result.End),
		Rate:         state.Rate,
		Held:         state.Held,
		Missed:       state.Missed,
		Unmeasurable: state.Unmeasurable,
	}
	if s := c.PlanStep(); s != nil {
		c.Result.Throughput = s.Achieved
	}

	c.Resources = resourcesOf(c)
	setFindings(c)

	endsAtMiss := state.Missed > 0 && (state.Unmeasurable == 0 || state.Missed < state.Unmeasurable)
	isGeneratorsLimit := false
	if len(c.Resources) > 0 && c.Resources[0].Exhausted {
		isGeneratorsLimit = c.Resources[0].GeneratorSide
	} else if s := limitingStep(c); s != nil { // consumers can miss a threshold without causing a finding
		isGeneratorsLimit = s.OnlyConsumers
	}

	c.Result.LowerBound = state.Rate > 0 && (!endsAtMiss || isGeneratorsLimit || c.Result.Cause.IsInLoad())
}

func runDirName(rec *results.Record) string { return filepath.Base(rec.Dir) }

// resourceUsage summarizes the run's use of the machine and the target.
func (s *Search) resourceUsage(rec *results.Record, monitor *stepMonitor) results.StepUse {
	run := &rec.Run
	use := results.StepUse{
		MachineCPU: run.Generator.MachineCPU,
		StealShare: run.Generator.StealShare,
		Lateness:   run.Generator.Lateness.P99,
		Dropped:    run.Generator.Dropped,
		Late:       s.generatorLate(&run.Generator),
		Rejected:   map[string]int{},
		SyncFlush:  run.Profile.SyncsToDisk(),
	}

	own, _ := os.Hostname() // without one, generators count as remote
	use.GeneratorCores = remoteCores(run.Generators, own)

	for _, r := range run.Rejections {
		use.Rejected[strings.TrimSpace(r.Name+" "+r.Kind)] += int(r.Count)
	}

	for _, n := range run.Nodes {
		if n.Role == profiles.RoleBroker {
			use.PeakAnonBytes = max(use.PeakAnonBytes, n.PeakAnonBytes)
		}
	}

	if monitor.span > 0 {
		use.IOStall = new(float64(monitor.waited) / float64(monitor.span))
	}

	s.addMessageUsage(run, monitor, &use)
	addNodeUsage(rec, s.record.Phase, &use)
	return use
}

// remoteCores adds up the cores of the generators that ran on other hosts than own, each in a pod of its own.
func remoteCores(all []results.GeneratorShare, own string) (cores int) {
	for _, g := range all {
		if g.Host != own && g.Usage != nil {
			cores += g.Usage.MaxProcs
		}
	}
	return cores
}

// addMessageUsage fills in the number and the size of messages.
func (s *Search) addMessageUsage(run *results.Run, monitor *stepMonitor, use *results.StepUse) {
	for p, o := range run.Operations {
		if o.Name == results.OpSend && o.Group == "" {
			use.Planned += o.Planned
		}

		switch {
		case p.Name != s.record.Phase || o.Group != "":
		case o.Name == results.OpReceive:
			use.DeliveredSec = o.Rate
		case o.Name == results.OpSend && o.Count > 0:
			use.BodyBytes = float64(o.Bytes) / float64(o.Count)
			use.SendsSec = o.SendRate()
		}
	}

	if growth := monitor.logGrowth(); growth > 0 && run.Ledger.Acked > 0 {
		use.StoredBytes = float64(growth) / float64(run.Ledger.Acked)
	}

	for _, p := range s.job.Plan.Producers {
		keys := 0.
		if p.Keys.Kind != workloads.KeyNone && p.Keys.Kind != "" {
			keys++
		}
		if run.Driver == clientgo.Name && p.Batch <= 1 { // the client gives each message a unique key
			keys++
		}
		use.KeysPerRecord = max(use.KeysPerRecord, keys)
	}
}

// addNodeUsage fills in the CPU and disk use of the processes, averaged over a phase.
func addNodeUsage(rec *results.Record, phase string, use *results.StepUse) {
	brokers := map[string]float64{} // core seconds
	var span float64
	for _, p := range rec.Points {
		if p.Phase != phase {
			continue
		}

		seconds := float64(p.SpanMillis) / 1e3
		span += seconds
		for name, n := range p.Nodes {
			if name == results.GeneratorNode {
				use.GeneratorCPU += n.CPU * seconds
				continue
			}

			use.NodesCPU += n.CPU * seconds
			if slices.ContainsFunc(rec.Run.Nodes, func(n results.Node) bool { return n.Name == name && n.Role == profiles.RoleBroker }) {
				brokers[name] += n.CPU * seconds
				use.WriteBytesSec += float64(n.WriteBytes)
				use.ReadBytesSec += float64(n.ReadBytes)
			}
		}
	}

	if span <= 0 {
		return
	}

	for _, v := range brokers {
		use.BrokerCPU = max(use.BrokerCPU, v/span)
	}

	for _, v := range []*float64{&use.GeneratorCPU, &use.NodesCPU, &use.WriteBytesSec, &use.ReadBytesSec} {
		*v /= span
	}
}

// stepMonitor observes what a run's record lacks: the number of brokers, how much they stored, and the time
// that processes waited for disks.
type stepMonitor struct {
	phase string
	next  runner.Observer // may be nil

	violation i18n.Message // as findViolation returns it for the finished run

	masters, replicas int
	logBytes          []int64 // BrokerState.LogBytes before and after the load

	last    results.Snapshot
	stalled time.Duration // ioStalled at the last snapshot
	at      time.Time
	waited  time.Duration // I/O stall time within span
	span    time.Duration // observed part of the phase
}

// BrokersQueried implements runner.BrokerObserver.
func (w *stepMonitor) BrokersQueried(state runner.BrokerState) {
	w.masters = max(w.masters, state.Masters)
	w.replicas = max(w.replicas, state.Replicas)
	w.logBytes = append(w.logBytes, state.LogBytes)
}

// logGrowth returns by how many bytes the commit logs grew during the load. It is not positive if that is unknown.
func (w *stepMonitor) logGrowth() int64 {
	if len(w.logBytes) < 2 || w.logBytes[0] < 0 {
		return 0
	}
	return w.logBytes[len(w.logBytes)-1] - w.logBytes[0]
}

func (w *stepMonitor) Note(text i18n.Message) {
	if w.next != nil {
		w.next.Note(text)
	}
}

// Progress accumulates the I/O stall time of the phase.
func (w *stepMonitor) Progress(s results.Snapshot) {
	if w.next != nil {
		w.next.Progress(s)
	}

	now := time.Now()
	stalled := ioStalled()
	if w.last.Phase == w.phase && s.Phase == w.phase && stalled >= 0 {
		w.waited += stalled - w.stalled
		w.span += now.Sub(w.at)
	}

	w.last = s
	w.at = now
	w.stalled = stalled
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
