package results

import (
	"fmt"
	"slices"

	"rmqbench/internal/i18n"
)

// PhaseSamples returns the histogram of every latency in the summary, by Timing.Tag. The histograms come from
// LogPhases if that log exists.
func (r *Record) PhaseSamples() Histograms {
	if r.pooled != nil {
		return r.pooled
	}

	whole := Histograms{}
	err := r.Intervals(LogPhases, func(i Interval) error {
		whole.Add(i.Tag, i.Histogram)
		return nil
	})

	r.AddLogError(LogPhases, err)
	parts := map[string]Histograms{} // log → phase → sum, for a run that was killed before it wrote LogPhases
	all := Histograms{}
	for _, p := range r.Run.Phases {
		for o, m := range p.TimedOperations {
			if m.Of(o).Count == 0 {
				continue
			}

			h := whole[m.Tag]

			// Fall back to the interval log, from which the summary was computed.
			if (h == nil || (r.Recovered && h.TotalCount() != m.Of(o).Count)) && o.Group == "" {
				if parts[m.Log] == nil {
					parts[m.Log] = r.byPhase(m.Log)
				}
				h = parts[m.Log][p.Name]
			}

			if h != nil && h.TotalCount() > 0 {
				all[m.Tag] = h
			}
		}
	}

	return all
}

// ErrNoPool reports runs that are not repetitions of the same run.
var ErrNoPool = i18n.Errorf("these runs cannot be pooled")

// Pool combines several runs of the same workload and target into one record without a directory. Counts are added,
// and percentiles are taken over all samples. It returns ErrNoPool if the runs differ, or if a run lacks its
// histograms.
func Pool(recs []*Record) (*Record, error) {
	if len(recs) == 0 {
		return nil, i18n.Errorf("%w: there are none", ErrNoPool)
	}

	first := recs[0].Run
	out := &Record{Run: first, pooled: Histograms{}}
	out.Run.ID = fmt.Sprintf("%d runs of %s on %s", len(recs), first.Workload.Name, first.Profile.Name)
	out.Run.Phases = nil
	out.Run.Nodes = nil
	out.Run.Faults = nil
	out.Run.Thresholds = nil
	out.Run.Ledger = Ledger{Consistency: noAnomalies()}
	out.Run.Replication = nil // percentiles of replication lag cannot be combined
	out.Run.Outages = nil
	out.Run.OutageTotals = map[string]OutageTotals{}
	out.Run.Diagnosis = Diagnosis{} // the first run's diagnosis does not describe the other runs

	lateness := NewHistogram()
	for i, r := range recs {
		if why := poolDiff(&first, &r.Run); !why.IsZero() {
			return nil, i18n.Errorf("%w: %s and %s differ in %s", ErrNoPool, recs[0].Source(), r.Source(), why)
		}
		if slices.ContainsFunc(recs[:i], func(o *Record) bool { return o.Run.Same(&r.Run) }) {
			return nil, i18n.Errorf("%w: %s is given twice", ErrNoPool, r.Source())
		}
		if err := out.addToPool(r); err != nil {
			return nil, err
		}
		if r.Run.Finished.After(out.Run.Finished) {
			out.Run.Finished = r.Run.Finished
		}

		lateness.Merge(r.Histogram(LogLateness, nil))
	}

	out.Run.Verdict = pooledVerdict(recs)
	out.Run.Generator.Lateness = LatencyOf(lateness)

	for i := range out.Run.Phases {
		p := &out.Run.Phases[i]
		p.Finish()
		for o, m := range p.TimedOperations {
			if h := out.pooled[m.Tag]; h != nil {
				*m.Of(o) = LatencyOfDue(h, p.FailedCount(o, m.From))
			}
		}
	}

	return out, nil
}

func poolDiff(a, b *Run) i18n.Message {
	switch {
	case !a.Workload.SameLoad(&b.Workload):
		return i18n.Sprintf("their workload")
	case a.Profile.Name != b.Profile.Name || a.DriverLabel() != b.DriverLabel():
		return i18n.Sprintf("their cluster or driver")
	case !slices.Equal(a.targetSettings(), b.targetSettings()) ||
		len(diffSettings(a.EffectiveSettings(), b.EffectiveSettings())) > 0:
		return i18n.Sprintf("the settings of their cluster")
	case BaselineOf(a).Machine != BaselineOf(b).Machine:
		return i18n.Sprintf("their machine")
	}

	return i18n.None
}

// addToPool adds a run. The lengths of phases are added too, so that the pooled rates are comparable to the rates of a
// single run.
func (r *Record) addToPool(other *Record) error {
	samples := other.PhaseSamples()
	for _, p := range other.Run.Phases {
		for o, m := range p.TimedOperations {
			if h := samples[m.Tag]; h != nil {
				r.pooled.Add(m.Tag, h)
			} else if m.Of(o).Count > 0 { // the other runs' percentiles would be mistaken for the percentiles of all runs
				return i18n.Errorf("%w: the histograms of %s are missing or damaged, in phase %s", ErrNoPool, other.Source(), p.Name)
			}
		}

		sum := r.Run.sumOf(p) // has no catch-up time, because catch-up times cannot be combined
		sum.EndMillis += p.EndMillis - p.StartMillis
		sum.addCounts(p)
	}

	for _, n := range other.Run.Nodes {
		i := slices.IndexFunc(r.Run.Nodes, func(o Node) bool { return o.Name == n.Name })
		if i < 0 {
			r.Run.Nodes = append(r.Run.Nodes, n)
			continue
		}
		r.Run.Nodes[i].CPUSeconds += n.CPUSeconds
		r.Run.Nodes[i].PeakAnonBytes = max(r.Run.Nodes[i].PeakAnonBytes, n.PeakAnonBytes)
	}

	r.Run.Ledger.add(&other.Run.Ledger)
	r.Run.Watched = nil // like the progress of groups, these cannot be combined

	for _, o := range other.Run.Outages {
		o.Events = slices.Clone(o.Events)
		for i, event := range o.Events {
			if event.Fault != nil {
				o.Events[i].Fault = new(len(r.Run.Faults) + *event.Fault)
			}
		}
		r.Run.Outages = append(r.Run.Outages, o)
	}

	r.Run.Faults = append(r.Run.Faults, other.Run.Faults...)
	r.Run.Unrecovered = append(r.Run.Unrecovered, other.Run.Unrecovered...)
	r.Run.Thresholds = append(r.Run.Thresholds, other.Run.Thresholds...) // a threshold that one run has missed fails the pool

	for clients, t := range other.Run.OutageTotals {
		r.Run.OutageTotals[clients] = r.Run.OutageTotals[clients].Plus(t)
	}

	r.Points = append(r.Points, other.Points...) // for the greatest lag
	r.Recovered = r.Recovered || other.Recovered
	return nil
}

// pooledVerdict returns the verdict of the run with the worst result. Its status is the worst of any run, because the
// pooled metrics include those of all runs.
func pooledVerdict(recs []*Record) Verdict {
	worst := &recs[0].Run
	leastValid := worst.Verdict
	for _, r := range recs {
		if r.Run.Result().WorseThan(worst.Result()) {
			worst = &r.Run
		}
		if r.Run.Verdict.Status.WorseThan(leastValid.Status) {
			leastValid = r.Run.Verdict
		}
	}

	verdict := worst.Verdict
	if leastValid.Status.WorseThan(verdict.Status) {
		verdict = leastValid // its reasons explain the status
	}
	verdict.Result = worst.Result()
	return verdict
}

// sumOf returns the phase that accumulates all phases with the name of p. The first call for a name adds an empty
// phase.
func (r *Run) sumOf(p Phase) *Phase {
	if i := slices.IndexFunc(r.Phases, func(q Phase) bool { return q.Name == p.Name }); i >= 0 {
		return &r.Phases[i]
	}
	r.Phases = append(r.Phases,
		Phase{Name: p.Name, Warmup: p.Warmup, Closed: p.Closed, StartMillis: p.StartMillis, EndMillis: p.StartMillis})
	return &r.Phases[len(r.Phases)-1]
}

// addCounts adds the counts of the same phase of another run. Call Finish afterwards.
func (sum *Phase) addCounts(p Phase) {
	for o := range p.allOperations {
		s := sum.ensureOperation(o.Name, o.Group, o.Broker)
		addCountFields(s, o)
		for kind, n := range o.Errors {
			s.Errors[kind] += n
		}
		s.Latency = s.Latency.Plus(o.Latency)
		s.ServiceTime = s.ServiceTime.Plus(o.ServiceTime)
		s.ErrorLatency = s.ErrorLatency.Plus(o.ErrorLatency)
	}
}

// Plus returns the combination of two summaries. If both have samples the result has no percentiles, which only
// histograms can provide.
func (a Latency) Plus(b Latency) Latency {
	switch {
	case a.Count == 0 && a.Failed == 0:
		return b
	case b.Count == 0 && b.Failed == 0:
		return a
	case a.Count == 0:
		a.Min = b.Min
	case b.Count == 0:
		b.Min = a.Min
	}

	n := a.Count + b.Count
	return Latency{
		Count:  n,
		Failed: a.Failed + b.Failed,
		Min:    min(a.Min, b.Min),
		Max:    max(a.Max, b.Max),
		Mean:   (a.Mean*float64(a.Count) + b.Mean*float64(b.Count)) / float64(max(1, n)),
	}
}
