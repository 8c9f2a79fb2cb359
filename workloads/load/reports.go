package load

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load/internal/recorder"
)

// reportTimeout is how long a collection waits for generators. What comes later is part of a later collection.
const reportTimeout = 250 * time.Millisecond

type reportRequest struct {
	At           time.Duration // time of the run
	EndsInterval bool
	Last         bool
}

// report is what a generator has recorded since its previous report. It is sent as a line of JSON, followed by the
// tallies.
type report struct {
	Scheduled []int64               // planned messages by producer group; see plannedCounter
	Due       []int64               // the cells of engine.planned, since the start
	Usage     *results.NodePoint    `json:",omitempty"` // in the last interval; nil if it is not measured
	Steal     float64               `json:",omitempty"`
	Errors    []recorder.ErrorCount `json:",omitempty"`
	Final     *finalReport          `json:",omitempty"`
}

// finalReport is a generator's part of the summary.
type finalReport struct {
	Usage         results.Generator
	CPUs          int
	Windows       []windowReport
	Late          i18n.Message // see tooLate
	Faults, Notes []i18n.Message
}

func (s *server) report(_ context.Context, request reportRequest) ([]byte, error) {
	s.reporting.Lock()
	defer s.reporting.Unlock()
	e := s.e
	e.collectTallies(func(phase, stream int, broker string, t *recorder.Tally) {
		e.rec.Stage(phase, stream, broker, t)
		own := recorder.Tally{Used: true}
		own.Hist[recorder.Lateness], own.Outcomes = t.Hist[recorder.Lateness], t.Outcomes
		if s.lateness.Add(&own); !e.phases[phase].Warmup {
			s.judged.Add(&own)
		}
	})
	r := report{Errors: s.errors.Next(&e.clientErrors.Errors)}
	for _, c := range s.planned {
		r.Scheduled = append(r.Scheduled, c.until(request.At))
	}
	e.planned.Each(func(_, _ int, n *atomic.Int64) { r.Due = append(r.Due, n.Load()) })
	if request.EndsInterval {
		s.jumps.check()
		measured := request.At > 0 && e.isMeasured((s.lastSample+request.At)/2)
		if usage, ok := e.usage.Sample(measured)[results.GeneratorNode]; ok {
			s.usage = &usage
		}
		s.lastSample = request.At
	}
	if r.Usage, r.Steal = s.usage, e.usage.Steal(); request.Last {
		r.Final = s.finalReport()
	}
	b, err := json.Marshal(r)
	return e.rec.Export(append(b, '\n')), err
}

func (s *server) finalReport() *finalReport {
	e := s.e
	f := &finalReport{Usage: e.usage.Generator(), CPUs: e.cpus, Windows: e.reportWindows()}
	f.Usage.Lateness, f.Usage.Dropped = results.LatencyOf(s.lateness.Hist[recorder.Lateness].Export()), s.lateness.Outcomes[driver.Dropped]
	e.end.interference = e.usage.Interference()
	f.Late = e.judgeLateness(&s.judged)
	f.Faults, f.Notes = e.judgeMachine(f.Late)
	f.Faults = append(f.Faults, steppedClock(s.jumps.largest))
	return f
}

// pullReports fetches a report from each generator, except from one that still owes the previous one.
func (e *engine) pullReports(request reportRequest) {
	if !e.coordinates() {
		return
	}
	var pulling sync.WaitGroup
	for _, r := range e.remotes {
		if r.reporting.TryLock() {
			pulling.Go(func() {
				defer r.reporting.Unlock()
				e.abandonOnError(r, e.fetchReport(r, request))
			})
		}
	}
	done := make(chan struct{})
	go func() { pulling.Wait(); close(done) }()
	sleep(min(reportTimeout, e.limits.Interval/2), done)
}

// fetchReport adds the next report of a generator to the coordinator's own counters. The caller holds r.reporting.
func (e *engine) fetchReport(r *remote, request reportRequest) error {
	b, err := reportMethod.Call(context.Background(), r.Conn, request)
	if err != nil {
		return err
	}
	var next report
	header, tallies, _ := bytes.Cut(b, []byte{'\n'})
	if err := json.Unmarshal(header, &next); err != nil {
		return err
	}
	previous, groups := r.last.Swap(&next), len(e.plan.Producers)
	for i, n := range next.Due {
		if previous != nil {
			n -= previous.Due[i]
		}
		e.planned.At(i/groups, i%groups).Add(n)
	}
	for g, n := range next.Scheduled {
		e.scheduled[g].Add(n)
	}
	for _, c := range next.Errors {
		e.clientErrors.Merge(c)
	}
	return e.rec.Import(tallies)
}

// addGeneratorUsage replaces the coordinator's use of resources in p with that of the generators. One that has stalled
// keeps its last values.
func (e *engine) addGeneratorUsage(p *results.Point) {
	var sum results.NodePoint
	p.Steal = 0
	for _, r := range e.remotes {
		last := r.last.Load()
		if last == nil || last.Usage == nil || last.Final != nil && r.finalPlotted || r.Conn.Context().Err() != nil {
			p.Generators = append(p.Generators, nil)
			continue
		}
		u := last.Usage
		sum.CPU, sum.RSSBytes, sum.AnonBytes = sum.CPU+u.CPU, sum.RSSBytes+u.RSSBytes, sum.AnonBytes+u.AnonBytes
		p.Generators, p.Steal, r.finalPlotted = append(p.Generators, u), max(p.Steal, last.Steal), last.Final != nil
	}
	if p.Nodes[results.GeneratorNode] = sum; sum == (results.NodePoint{}) {
		delete(p.Nodes, results.GeneratorNode)
	}
}

// finalReport returns nil if the generator has died before it sent one.
func (r *remote) finalReport() *finalReport {
	if last := r.last.Load(); last != nil {
		return last.Final
	}
	return nil
}

// sumGenerators lists the generators in run, and replaces the coordinator's use of resources with theirs.
func (e *engine) sumGenerators(run *results.Run) {
	sum := &run.Generator
	*sum, e.cpus = results.Generator{}, 0
	counted := map[string]bool{} // generators on one host share its CPUs
	for _, r := range e.remotes {
		share := results.GeneratorShare{
			Index: r.index, Host: r.Host, ClockOffsetMicros: r.clock.ahead.Microseconds(),
			ClockUncertaintyMicros: (r.clock.uncertainty + time.Microsecond - 1).Microseconds(),
		}
		if f := r.finalReport(); f != nil {
			u := &f.Usage
			if !counted[r.Host] {
				counted[r.Host], e.cpus = true, e.cpus+f.CPUs
			}
			sum.CPUSeconds, sum.MaxProcs = sum.CPUSeconds+u.CPUSeconds, sum.MaxProcs+u.MaxProcs
			sum.RSSBytes, sum.PeakBytes = sum.RSSBytes+u.RSSBytes, sum.PeakBytes+u.PeakBytes
			sum.GCCycles, sum.GCPauseMillis = sum.GCCycles+u.GCCycles, sum.GCPauseMillis+u.GCPauseMillis
			sum.GCMaxPauseMillis = max(sum.GCMaxPauseMillis, u.GCMaxPauseMillis)
			sum.MachineCPU, sum.StealShare = max(sum.MachineCPU, u.MachineCPU), max(sum.StealShare, u.StealShare)
			e.addWindows(f.Windows)
			share.Usage = u
		}
		if r.drift != nil {
			share.ClockDriftMicros = new(r.drift.Microseconds())
		}
		run.Generators = append(run.Generators, share)
	}
}

// generatorReasons returns the reasons that pick finds in the final reports. Each kind appears once, with the values of
// the first generator that has it, and names the generators.
func (e *engine) generatorReasons(pick func(*finalReport) []i18n.Message) (reasons []i18n.Message) {
	var names [][]string
	for _, r := range e.remotes {
		if r.finalReport() == nil {
			continue
		}
		for _, m := range slices.DeleteFunc(slices.Clone(pick(r.finalReport())), i18n.Message.IsZero) {
			i := slices.IndexFunc(reasons, func(other i18n.Message) bool { return other.Problem().Code == m.Problem().Code })
			if i < 0 {
				i, reasons, names = len(reasons), append(reasons, m), append(names, nil)
			}
			names[i] = append(names[i], fmt.Sprintf("%d (%s)", r.index, r.Host))
		}
	}
	for i, m := range reasons {
		reasons[i] = m.WithProblem(i18n.Coded("generator.named", "%s, on generator %s", m.Problem(), ListNames(names[i])))
	}
	return reasons
}
