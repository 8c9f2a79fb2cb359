package merge

import (
	"cmp"
	"slices"
	"strconv"

	"rmqbench/results"
)

// mergePoints adds the timelines of the shards.
func (m *merger) mergePoints(logs *mergedLogs) []results.Point {
	sums := map[int]*results.Point{}
	for i, r := range m.recs {
		for _, p := range r.Points {
			slot := m.slot(i, millis(p.EndMillis))
			if sums[slot] == nil {
				sums[slot] = m.emptyPoint(slot)
			}
			addTimeline(sums[slot], p, r.Run.Shard.Index)
		}
	}
	var out []results.Point
	for _, slot := range sortedKeys(sums) {
		setPercentiles(sums[slot], slot, logs)
		out = append(out, *sums[slot])
	}
	return out
}

func (m *merger) emptyPoint(slot int) *results.Point {
	from, to := m.bounds(slot)
	return &results.Point{
		EndMillis: to.Milliseconds(), SpanMillis: to.Milliseconds() - from.Milliseconds(),
		Ops: map[string]results.OpPoint{}, Lag: map[string]int64{}, Nodes: map[string]results.NodePoint{}, Rejections: map[string]int64{},
	}
}

// addTimeline adds a shard's point to sum. All shards query the same brokers and watch the same processes, so
// lags and resource use take the maximum instead of the sum.
func addTimeline(sum *results.Point, p results.Point, shard int) {
	if sum.Phase == "" {
		sum.Phase = p.Phase
	}
	for key, op := range p.Ops {
		s := sum.Ops[key]
		sum.Ops[key] = results.OpPoint{Planned: s.Planned + op.Planned, Count: s.Count + op.Count, Errors: s.Errors + op.Errors}
	}
	sum.Lag, sum.Behind = results.MaxByKey(sum.Lag, p.Lag), results.MaxByKey(sum.Behind, p.Behind)
	for key, n := range p.Rejections {
		sum.Rejections[key] += n
	}
	for name, n := range p.Nodes {
		if name == results.GeneratorNode {
			name += " " + strconv.Itoa(shard)
		}
		s := sum.Nodes[name]
		sum.Nodes[name] = results.NodePoint{
			CPU: max(s.CPU, n.CPU), RSSBytes: max(s.RSSBytes, n.RSSBytes), AnonBytes: max(s.AnonBytes, n.AnonBytes),
			ReadBytes: max(s.ReadBytes, n.ReadBytes), WriteBytes: max(s.WriteBytes, n.WriteBytes),
		}
	}
	sum.LateMicros, sum.Steal = max(sum.LateMicros, p.LateMicros), max(sum.Steal, p.Steal)
	sum.Backlog += p.Backlog
}

// setPercentiles takes the percentiles of a point from the merged histograms.
func setPercentiles(p *results.Point, slot int, logs *mergedLogs) {
	for name, op := range p.Ops {
		from := logs.points[name][slot] // the log of an operation's latency has its name
		op.P50, op.P99, op.P999, op.Max = from.P50, from.P99, from.P999, from.Max
		p.Ops[name] = op
	}
}

// mergePhases adds the phases of the shards.
func (m *merger) mergePhases(logs *mergedLogs) {
	for i, r := range m.recs {
		for _, p := range r.Run.Phases {
			p.StartMillis += m.shift[i].Milliseconds()
			p.EndMillis += m.shift[i].Milliseconds()
			at := slices.IndexFunc(m.run.Phases, func(q results.Phase) bool { return q.Name == p.Name })
			if at < 0 {
				at = len(m.run.Phases)
				m.run.Phases = append(m.run.Phases, results.Phase{
					Name: p.Name, StartMillis: p.StartMillis, EndMillis: p.EndMillis, Warmup: p.Warmup, Closed: p.Closed,
				})
			}
			m.run.Phases[at].Add(p)
		}
	}
	for i := range m.run.Phases {
		p := &m.run.Phases[i]
		p.Finish()
		mergedLatencies(p, logs)
	}
}

// mergedLatencies takes the latencies of a phase from the merged logs: from results.LogPhases if every
// shard wrote it, or else from the intervals of the phase. Without either, the values of Latency.Plus stay.
func mergedLatencies(p *results.Phase, logs *mergedLogs) {
	for o, m := range p.TimedOperations {
		failed := p.FailedCount(o, m.From)
		if l := results.LatencyOfDue(logs.wholePhases[results.PhaseTag(m.Log, o.Group, p.Name)], failed); l.Count > 0 && l.Count == m.Of(o).Count {
			*m.Of(o) = l
		} else if l := results.LatencyOfDue(logs.phases[m.Log][p.Name], failed); l.Count > 0 && o.Group == "" {
			*m.Of(o) = l
		}
	}
}

// mergeEvents merges the events, faults and rejections of the shards.
func (m *merger) mergeEvents() {
	rejections := map[string]*results.Rejection{}
	for i, r := range m.recs {
		shift := m.shift[i].Milliseconds()
		for _, f := range r.Run.Faults {
			f.AtMillis += shift
			if !slices.ContainsFunc(m.run.Faults, func(g results.Fault) bool { return sameFault(f, g) }) {
				m.run.Faults = append(m.run.Faults, f)
			}
		}
		for _, e := range r.Run.Events {
			e.AtMillis += shift
			e.SetResult(fromShards(e.Message(), strconv.Itoa(r.Run.Shard.Index)))
			m.run.Events = append(m.run.Events, e)
		}
		for _, f := range r.Run.Rejections {
			mergeRejection(rejections, f, shift)
		}
	}
	slices.SortStableFunc(m.run.Events, func(a, b results.Event) int { return cmp.Compare(a.AtMillis, b.AtMillis) })
	for _, f := range rejections {
		m.run.Rejections = append(m.run.Rejections, *f)
	}
	slices.SortFunc(m.run.Rejections, results.CompareRejections)
}

// sameFault reports whether two shards recorded the same fault.
func sameFault(a, b results.Fault) bool {
	const apart = 2000 // ms until the last shard has noticed
	return a.Action == b.Action && a.Target == b.Target && max(a.AtMillis-b.AtMillis, b.AtMillis-a.AtMillis) <= apart
}

func mergeRejection(all map[string]*results.Rejection, f results.Rejection, shift int64) {
	f.First, f.Last = f.First+shift, f.Last+shift
	have := all[f.Key()]
	if have == nil {
		all[f.Key()] = &f
		return
	}
	have.Count += f.Count
	have.First, have.Last = min(have.First, f.First), max(have.Last, f.Last)
}

// mergeGenerator adds the generators' resource use, and takes the maximum of shares.
func (m *merger) mergeGenerator(logs *mergedLogs) results.Generator {
	var sum results.Generator
	for _, r := range m.recs {
		g := r.Run.Generator
		sum.Lateness = sum.Lateness.Plus(g.Lateness)
		sum.Dropped += g.Dropped
		sum.CPUSeconds += g.CPUSeconds
		sum.RSSBytes += g.RSSBytes
		sum.PeakBytes += g.PeakBytes
		sum.MaxProcs += g.MaxProcs
		sum.GCPauseMillis += g.GCPauseMillis
		sum.GCCycles += g.GCCycles
		sum.GCMaxPauseMillis = max(sum.GCMaxPauseMillis, g.GCMaxPauseMillis)
		sum.MachineCPU = max(sum.MachineCPU, g.MachineCPU)
		sum.StealShare = max(sum.StealShare, g.StealShare)
	}
	all := results.NewHistogram()
	for _, h := range logs.phases[results.LogLateness] {
		all.Merge(h)
	}
	if l := results.LatencyOf(all); l.Count > 0 {
		sum.Lateness = l
	}
	return sum
}

// mergeReplication returns each broker once, as seen by the shard with the most samples.
func (m *merger) mergeReplication() []results.Replication {
	var out []results.Replication
	for _, r := range m.recs {
		for _, b := range r.Run.Replication {
			at := slices.IndexFunc(out, func(o results.Replication) bool { return o.Broker == b.Broker })
			switch {
			case at < 0:
				out = append(out, b)
			case b.Samples > out[at].Samples:
				out[at] = b
			}
		}
	}
	return out
}

// mergeNodes returns each process of the target once, with the maximum that any shard observed.
func (m *merger) mergeNodes() []results.Node {
	var out []results.Node
	for _, r := range m.recs {
		for _, n := range r.Run.Nodes {
			at := slices.IndexFunc(out, func(o results.Node) bool { return o.Name == n.Name && o.Address == n.Address })
			if at < 0 {
				out = append(out, n)
				continue
			}
			o := &out[at]
			o.CPUSeconds = max(o.CPUSeconds, n.CPUSeconds)
			o.RSSBytes, o.AnonBytes, o.FileBytes = max(o.RSSBytes, n.RSSBytes), max(o.AnonBytes, n.AnonBytes), max(o.FileBytes, n.FileBytes)
			o.PeakAnonBytes = max(o.PeakAnonBytes, n.PeakAnonBytes)
		}
	}
	return out
}
