package results

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/montanaflynn/stats"
)

// Direction says which way a metric is better.
type Direction int

// The directions.
const (
	Neither Direction = 0 // for example an offered rate
	Lower   Direction = -1
	Higher  Direction = 1
)

// Metric is one measured value of a run. Thresholds, comparisons, gates and exports use the same name for it:
// that in thresholds if there is one ("rush.send.p99", "lost"), and otherwise its path in run.json.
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

// Metrics returns the metrics of the phases except warm-ups, followed by those of the whole run.
//
// It omits metrics without enough samples, ledger counts that were not checked (see Coverage), and the
// throughput of a run with RatesByDueTime. A latency that falls among failed messages is +Inf, and so is the
// gap of a fault that had not ended.
func (r *Record) Metrics() []Metric {
	var all []Metric
	for i := range r.Run.Phases {
		if p := &r.Run.Phases[i]; !p.Warmup {
			all = append(all, p.metrics()...)
		}
	}
	if r.Run.RatesByDueTime {
		all = slices.DeleteFunc(all, func(m Metric) bool { return m.Suffix == "rate" || m.Suffix == "byteRate" })
	}
	whole := slices.Concat(r.ledgerMetrics(), faultMetrics(r.Run.Faults), r.resourceMetrics())
	for i := range whole {
		whole[i].Suffix = whole[i].Name
	}
	return append(all, whole...)
}

func (p *Phase) metrics() []Metric {
	var all []Metric
	for o := range p.allOperations {
		all = append(all, o.metrics(p)...)
	}
	if c := p.CatchUp; c != nil {
		if c.Millis >= 0 {
			all = append(all, Metric{Name: p.Name + ".catchUp", Phase: p.Name, Value: float64(c.Millis) * 1000, Unit: "us",
				Better: Lower, Suffix: "catchUp"})
		}
		all = append(all, Metric{Name: p.Name + ".drainRate", Phase: p.Name, Value: c.Rate, Unit: "/s", Better: Higher, Suffix: "drainRate"})
	}
	return all
}

// KeptUp reports whether a run lacks the named catch-up time because it had no backlog, so that a comparison
// should count it as 0. That is false if nothing was received.
func (r *Run) KeptUp(name string) bool {
	phase, ok := strings.CutSuffix(name, ".catchUp")
	return ok && r.HasConsumers() && r.Ledger.Received > 0 && slices.ContainsFunc(r.Phases,
		func(p Phase) bool { return p.Name == phase && p.CatchUp == nil })
}

// Metric returns a metric of the operation in phase p, named PHASE[.GROUP].OPERATION[@BROKER].SUFFIX.
func (o *Operation) Metric(p *Phase, suffix string, v float64, unit string, better Direction) Metric {
	name := AtBroker(o.Name, o.Broker) + "." + suffix
	if o.Group != "" {
		name = o.Group + "." + name
	}
	return Metric{p.Name + "." + name, p.Name, v, unit, better, o.Group, o.Name, suffix, o.Broker}
}

func (o *Operation) metrics(p *Phase) (all []Metric) {
	add := func(suffix string, v float64, unit string, better Direction) {
		all = append(all, o.Metric(p, suffix, v, unit, better))
	}
	o.Latency.metrics(func(q string, v float64) { add(q, v, "us", Lower) })
	o.ServiceTime.metrics(func(q string, v float64) { add("serviceTime."+q, v, "us", Lower) })
	if o.Planned > 0 || o.Count > 0 || o.Completed > 0 {
		add("rate", o.Rate, "/s", Higher)
		if v, ok := o.ByteRate(); ok {
			add("byteRate", v, "B/s", Higher)
		}
	}
	if o.Planned > 0 {
		add("offeredRate", PerSecond(o.Planned, p.Length()), "/s", Neither)
	}
	failed, of := int64(0), o.Planned
	if o.Broker == "" && (o.Name == OpReceive || o.Name == OpDelivery) {
		failed, of = p.Missing(o.Name, o.Group)
	}
	failed += o.Failures()
	if of > 0 {
		add("errorRate", float64(failed)/float64(of), "ratio", Lower)
	}
	return all
}

func (l *Latency) metrics(add func(name string, v float64)) {
	for _, name := range append(SortPercentiles(append(sortedKeys(l.fields()), sortedKeys(l.Others)...)), "max", "mean") {
		if v, ok := l.Value(name); ok {
			add(name, v)
		}
	}
}

// Value returns a percentile, "mean" or "max" in µs. It is +Inf if that falls among failed messages. ok is false
// if there are too few samples.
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

// ledgerMetrics returns nothing for a recovered run, whose ledger is out of date.
func (r *Record) ledgerMetrics() (all []Metric) {
	l := &r.Run.Ledger
	if r.Recovered || l.Sent == 0 {
		return nil
	}
	for _, name := range []string{"lost", "duplicated", "outOfOrder", "corrupt", "failed", "unknown"} {
		if n, _ := l.Value("", name); r.Run.Coverage("", name) == Checked {
			all = append(all, Metric{Name: name, Value: float64(n), Better: Lower})
		}
	}
	return append(all, Metric{Name: "acked", Value: float64(l.Acked)})
}

// faultMetrics returns the median of each total gap by action, such as "kill.server".
func faultMetrics(faults []Fault) (all []Metric) {
	gaps := map[string][]float64{}
	for i := range faults {
		f := &faults[i]
		for _, part := range []string{GapServer, GapRead, GapClient, GapConsume} {
			if us, ok := f.Length(part); ok {
				name := strings.ReplaceAll(f.Action, " ", "-") + "." + part
				gaps[name] = append(gaps[name], us)
			}
		}
	}
	for _, name := range sortedKeys(gaps) {
		median, _ := stats.Median(gaps[name]) // fails only for empty input
		all = append(all, Metric{Name: name, Value: median, Unit: "us", Better: Lower})
	}
	return all
}

func (r *Record) resourceMetrics() (all []Metric) {
	var cpu, memory float64
	for _, n := range r.Run.Nodes {
		each, _ := r.CPUPerMessage(n.Name)
		cpu += each
		memory += float64(n.PeakAnonBytes)
	}
	if cpu > 0 {
		all = append(all, Metric{Name: "nodes.cpuPerMessage", Value: cpu, Unit: "us", Better: Lower})
	}
	if memory > 0 {
		all = append(all, Metric{Name: "nodes.peakAnonBytes", Value: memory, Unit: "bytes", Better: Lower})
	}
	all = append(all, replicationMetrics(r.Run.Replication)...)
	if lag := r.highestLag(); lag >= 0 {
		all = append(all, Metric{Name: "lag.max", Value: float64(lag), Better: Lower})
	}
	if p := r.Run.Generator.Lateness.P99; p != nil {
		all = append(all, Metric{Name: "generator.lateness.p99", Value: float64(*p), Unit: "us", Better: Lower})
	}
	return all
}

// replicationMetrics returns the worst value of each metric over all brokers.
func replicationMetrics(brokers []Replication) (all []Metric) {
	worst, away := map[string]int64{}, int64(0)
	for _, b := range brokers {
		if b.P50 != nil {
			worst["p50"] = max(worst["p50"], *b.P50)
		}
		if b.P99 != nil {
			worst["p99"] = max(worst["p99"], *b.P99)
		}
		if b.Samples > 0 {
			worst["max"] = max(worst["max"], b.Max)
		}
		if c := b.CaughtUp; c != nil {
			away = max(away, c.Millis)
		}
	}
	for _, suffix := range []string{"p50", "p99", "max"} {
		if n, ok := worst[suffix]; ok {
			all = append(all, Metric{Name: "replication." + suffix, Value: float64(n), Unit: "bytes", Better: Lower})
		}
	}
	if away > 0 {
		all = append(all, Metric{Name: "replication.catchUp", Value: float64(away) * 1000, Unit: "us", Better: Lower})
	}
	return all
}

// PerSecond returns n divided by the length of a window, or 0 for an empty window. With n the
// number of operations that completed successfully in the window, this is the throughput:
// the only definition of it in thresholds, reports, comparisons, capacity plans and exports.
func PerSecond(n int64, window time.Duration) float64 {
	if window <= 0 {
		return 0
	}
	return float64(n) / window.Seconds()
}

// Length returns how long the phase lasted.
func (p *Phase) Length() time.Duration { return millis(p.EndMillis - p.StartMillis) }

// SetRates computes Rate and OfferedRate of the phase's operations from their counts.
func (p *Phase) SetRates() {
	for o := range p.allOperations {
		o.Rate, o.OfferedRate = PerSecond(o.Completed, p.Length()), PerSecond(o.Planned, p.Length())
	}
}

// SendRate returns the throughput in sends per second, where a batch is one send. It assumes the mean batch
// size of the phase, and is 0 if the run did not count sends.
func (o *Operation) SendRate() float64 { return o.Rate * float64(o.Sends) / float64(max(1, o.Count)) }

// ByteRate returns the throughput in bytes of uncompressed bodies per second. ok is false if those were not counted,
// as in older runs and for replies.
func (o *Operation) ByteRate() (v float64, ok bool) {
	counted := o.CompletedBytes > 0 || o.Rate == 0 && (o.Name == OpSend || o.Name == OpReceive)
	return o.Rate * float64(o.CompletedBytes) / float64(max(1, o.Completed)), counted
}

// MissingShare returns the share of the expected deliveries that a group did not get;
// the group "" stands for all groups. The operation is OpReceive, or OpDelivery for
// delayed messages. The phase "" stands for all phases but warm-ups. ok is false if the
// share is unknown.
func (r *Run) MissingShare(op, phase, group string) (share float64, ok bool) {
	var missing, expected int64
	for i := range r.Phases {
		if p := &r.Phases[i]; p.Name == phase || phase == "" && !p.Warmup {
			m, e := p.Missing(op, group)
			missing, expected = missing+m, expected+e
		}
	}
	return float64(missing) / float64(max(1, expected)), expected > 0
}

// Missing returns how many deliveries a group lacks and how many it expected; "" stands for all groups. Groups
// are counted separately, so that one whose total is unknown cannot make up for what another lacks.
func (p *Phase) Missing(op, group string) (missing, expected int64) {
	each := group == "" && slices.ContainsFunc(p.Operations, func(o Operation) bool { return o.Name == op && o.Group != "" })
	for _, o := range p.Operations {
		if o.Name == op && o.Planned > 0 && (each && o.Group != "" || !each && o.Group == group) {
			missing, expected = missing+max(0, o.Planned-o.Count), expected+o.Planned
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
	var acked int64                // over the same intervals as the CPU time, so it includes late responses to the warm-up
	for p := range r.measuredPoints {
		acked += p.Ops[OpSend].Count
		use, seen := p.Nodes[node]
		if !seen {
			continue
		}
		span := p.SpanMillis
		if last > 0 && p.EndMillis > last { // after a gap in its samples, the value covers the whole gap
			span = max(span, p.EndMillis-last)
		}
		seconds, last = seconds+max(0, use.CPU)*float64(span)/1000, p.EndMillis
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
