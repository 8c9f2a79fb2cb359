package results

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
)

// Direction says which way a metric is better.
type Direction int

// The directions.
const (
	Neither Direction = 0 // for example an offered rate
	Lower   Direction = -1
	Higher  Direction = 1
)

// Metric is one measured value of a run. Thresholds, comparisons, gates and exports use the same name for a metric,
// such as "rush.send.p99" or "lost".
type Metric struct {
	Name   string
	Phase  string // empty for the whole run
	Value  float64
	Unit   string // "us", "/s", "B/s", "ratio", "bytes", or "" for a count
	Better Direction

	Group, Operation string // empty where they do not apply
	Suffix           string // the rest of its name: "p99", "serviceTime.p50", "lost"
	Broker           string // empty: all together
}

// Metrics returns the metrics of the phases except warm-ups, followed by the metrics of the whole run.
//
// It omits metrics without enough samples, and ledger counts that were not checked (see Run.Count). A latency that
// falls among failed messages is +Inf, and so is the gap of a fault that had not ended.
func (r *Record) Metrics() []Metric {
	var all []Metric
	for i := range r.Run.Phases {
		if p := &r.Run.Phases[i]; !p.Warmup {
			all = append(all, r.phaseMetrics(p)...)
		}
	}

	all = append(all, metricSource{Record: r}.metrics(OfLedger, "")...)
	for _, g := range r.Run.Ledger.Groups {
		if g.Name != "" {
			all = append(all, metricSource{Record: r, group: g.Name}.metrics(OfLedger, g.Name+".")...)
		}
	}

	var actions []string
	for _, f := range r.Run.Faults {
		actions = append(actions, f.Action)
	}

	slices.Sort(actions)

	for _, action := range slices.Compact(actions) {
		all = append(all, metricSource{Record: r, action: action}.metrics(OfFault, strings.ReplaceAll(action, " ", "-")+".")...)
	}

	return slices.Concat(all, metricSource{Record: r}.metrics(OfRun, ""), r.groupMetrics(nil))
}

func (r *Record) phaseMetrics(p *Phase) (all []Metric) {
	for o := range p.allOperations {
		others := append(sortedKeys(o.Latency.Others), sortedKeys(o.ServiceTime.Others)...)
		all = append(all, metricSource{Record: r, phase: p, op: o}.metrics(OfOperation, "", others...)...)
	}
	if p.CatchUp != nil {
		all = append(all, metricSource{Record: r, phase: p}.metrics(OfPhase, p.Name+".")...)
	}
	return append(all, r.groupMetrics(p)...)
}

// metrics reads all rows of a scope. prefix is prepended to the names, except in the scope OfOperation.
func (s metricSource) metrics(scope Scope, prefix string, percentiles ...string) (all []Metric) {
	for _, d := range MetricTable {
		if d.Scope != scope {
			continue
		}

		for _, s.name = range d.Names(percentiles...) {
			v, ok := d.read(s)
			if !ok {
				continue
			}

			m := Metric{Name: prefix + s.name, Value: v, Unit: d.Unit, Better: d.Better, Group: s.group, Suffix: s.name}
			switch scope {
			case OfOperation:
				m = s.op.Metric(s.phase, s.name, v, d.Unit, d.Better)
			case OfPhase, OfGroups:
				m.Phase = cmp.Or(s.phase, new(Phase)).Name
			case OfFault: // exports have no column for the action
				m.Suffix = m.Name
			}

			all = append(all, m)
		}
	}

	return all
}

// RunMetric returns the value of a metric of the scope OfRun. ok is false if the run did not measure it.
func (r *Record) RunMetric(name string) (v float64, ok bool) {
	return metricSource{Record: r, name: name}.read(OfRun)
}

// Def returns the metric's row of MetricTable, or the zero value. It needs only Name.
func (m Metric) Def() MetricDef {
	name := cmp.Or(m.Suffix, m.Name)
	for name != "" && LookupMetric(name).Scope == 0 {
		_, name, _ = strings.Cut(name, ".")
	}
	return LookupMetric(name)
}

// KeptUp reports whether a run lacks the named catch-up time because there was no backlog. A comparison should then
// count the time as 0. KeptUp returns false if the run received nothing.
func (r *Run) KeptUp(name string) bool {
	subject, isCatchUp := strings.CutSuffix(name, ".catchUp")
	phase, group, _ := strings.Cut(subject, ".")
	return isCatchUp && r.HasConsumed(group) && slices.ContainsFunc(r.Phases, func(p Phase) bool {
		catchUp, _ := p.CatchUpOf(group)
		return p.Name == phase && catchUp == nil
	})
}

// Metric returns a metric of the operation in phase p, named PHASE[.GROUP].OPERATION[@BROKER].SUFFIX.
func (o *Operation) Metric(p *Phase, suffix string, v float64, unit string, better Direction) Metric {
	name := AtBroker(o.Name, o.Broker) + "." + suffix
	if o.Group != "" {
		name = o.Group + "." + name
	}
	return Metric{p.Name + "." + name, p.Name, v, unit, better, o.Group, o.Name, suffix, o.Broker}
}

// Value returns a percentile, "mean" or "max" in µs. The value is +Inf if the statistic falls among failed messages.
// ok is false if there are too few samples.
func (l *Latency) Value(name string) (v float64, ok bool) {
	switch us := l.At(name); {
	case us != nil:
		return float64(*us), true
	case l.AmongFailures(name):
		return math.Inf(1), true
	case name == "mean":
		return l.Mean, l.Count > 0
	case name == "max":
		return float64(l.Max), l.Count > 0
	}

	return 0, false
}

// PerSecond returns n divided by the length of a window, or 0 for an empty window. If n is the number of operations
// that completed successfully in the window, the result is the throughput. Thresholds, reports, comparisons,
// capacity plans and exports all use this definition of throughput.
func PerSecond(n int64, window time.Duration) float64 {
	if window <= 0 {
		return 0
	}
	return float64(n) / window.Seconds()
}

// Length returns how long the phase lasted.
func (p *Phase) Length() time.Duration { return fromMillis(p.EndMillis - p.StartMillis) }

// SetRates computes Rate and OfferedRate of the phase's operations from their counts.
func (p *Phase) SetRates() {
	for o := range p.allOperations {
		o.Rate, o.OfferedRate = PerSecond(o.Completed, p.Length()), PerSecond(o.Planned, p.Length())
	}
}

// SendRate returns the throughput in sends per second, where a batch is one send. It assumes the mean batch
// size of the phase, and is 0 if the run did not count sends.
func (o *Operation) SendRate() float64 { return o.Rate * float64(o.Sends) / float64(max(1, o.Count)) }

// ByteRate returns the throughput in bytes of uncompressed bodies per second. ok is false if the bytes were not
// counted, as for replies.
func (o *Operation) ByteRate() (v float64, ok bool) {
	counted := o.CompletedBytes > 0 || (o.Rate == 0 && ((o.Name == OpSend && !o.IsOneWay()) || o.Name == OpReceive))
	return o.Rate * float64(o.CompletedBytes) / float64(max(1, o.Completed)), counted
}

// MissingShare returns the share of the expected deliveries that a group did not get;
// the group "" stands for all groups. The operation is one of consumers; see
// IsOfConsumers. The phase "" stands for all phases but warm-ups. ok is false if the
// share is unknown.
func (r *Run) MissingShare(op, phase, group string) (share float64, ok bool) {
	var missing, expected int64
	for i := range r.Phases {
		if p := &r.Phases[i]; p.Name == phase || (phase == "" && !p.Warmup) {
			m, e := p.Missing(op, group)
			missing += m
			expected += e
		}
	}

	return float64(missing) / float64(max(1, expected)), expected > 0
}

// Missing returns how many deliveries a group lacks and how many it expected; "" stands for all groups. Groups are
// counted separately, so that the deliveries to a group with an unknown total cannot hide what another group lacks.
func (p *Phase) Missing(op, group string) (missing, expected int64) {
	each := group == "" && slices.ContainsFunc(p.Operations, func(o Operation) bool { return o.Name == op && o.Group != "" })
	for _, o := range p.Operations {
		if o.Name == op && o.Planned > 0 && ((each && o.Group != "") || (!each && o.Group == group)) {
			missing += max(0, o.Planned-o.Count)
			expected += o.Planned
		}
	}
	return missing, expected
}

// measuredPoints returns the points outside warm-ups.
func (r *Record) measuredPoints(yield func(*Point) bool) {
	counts := map[string]bool{}
	for _, p := range r.Run.Phases {
		counts[p.Name] = !p.Warmup
	}

	for i := range r.Points {
		if counts[r.Points[i].Phase] && !yield(&r.Points[i]) {
			return
		}
	}
}

// CPUPerMessage returns a node's CPU time per acknowledged message in microseconds, excluding warm-ups. ok is
// false if it is unknown.
func (r *Record) CPUPerMessage(node string) (micros float64, ok bool) {
	seconds, last := 0.0, int64(0) // last: the end of the last point that has the node
	var acked int64                // over the same intervals as the CPU time, so late responses to warm-up sends are included
	for p := range r.measuredPoints {
		acked += p.Ops[OpSend].Count
		use, seen := p.Nodes[node]
		if !seen {
			continue
		}

		span := p.SpanMillis
		if last > 0 && p.EndMillis > last { // after a gap in the node's samples, the value covers the whole gap
			span = max(span, p.EndMillis-last)
		}

		seconds += max(0, use.CPU) * float64(span) / 1000
		last = p.EndMillis
	}

	return seconds * 1e6 / float64(max(1, acked)), seconds > 0 && acked > 0
}

// highestLag returns the maximum lag of any group outside warm-ups, or -1 if it was never known.
func (r *Record) highestLag() int64 {
	top := int64(-1)
	for p := range r.measuredPoints {
		top = max(top, p.MaxLag())
	}
	return top
}

// String returns the name used in baseline files.
func (d Direction) String() string {
	switch d {
	case Lower:
		return "lower"
	case Higher:
		return "higher"
	}
	return "neither"
}
