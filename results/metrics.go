package results

import (
	"math"
	"slices"
	"strings"

	"github.com/montanaflynn/stats"
)

// Direction says which way a metric is better.
type Direction int

// The directions.
const (
	Neither Direction = 0 // a count of what was asked for, say
	Lower   Direction = -1
	Higher  Direction = 1
)

// Metric is one figure of a run. Thresholds, comparisons, gates and exports use the same
// name for it: the name in thresholds if there is one ("rush.send.p99", "lost"), otherwise
// the path in run.json.
type Metric struct {
	Name   string
	Phase  string // that it is about, empty for the whole run
	Value  float64
	Unit   string // "us", "/s", "ratio", "bytes", or "" for a count
	Better Direction

	Group, Operation string // that it is about, where it is about one
	Figure           string // the rest of its name: "p99", "serviceTime.p50", "lost"
}

// Metrics returns the figures of a run: first those of its phases without warm-ups, then
// those of the whole run. Figures without a sample are missing, and so are percentiles with
// too few samples. A latency that falls among failed messages is +Inf, because these rank
// slower than all others, and so is the gap of a fault that had not ended.
// Counts of the ledger are missing unless they were checked (see Coverage).
// Throughput is missing if the run has RatesByDueTime.
func (r *Record) Metrics() []Metric {
	var all []Metric
	for i := range r.Run.Phases {
		if p := &r.Run.Phases[i]; !p.Warmup {
			all = append(all, p.metrics()...)
		}
	}
	if r.Run.Shared() {
		all = slices.DeleteFunc(all, func(m Metric) bool {
			return m.Figure == "errorRate" && (m.Operation == OpReceive || m.Operation == OpDelivery)
		})
	}
	if r.Run.RatesByDueTime {
		all = slices.DeleteFunc(all, func(m Metric) bool { return m.Figure == "rate" })
	}
	whole := slices.Concat(r.ledgerMetrics(), faultMetrics(r.Run.Faults), r.resourceMetrics())
	for i := range whole {
		whole[i].Figure = whole[i].Name
	}
	return append(all, whole...)
}

func (p *Phase) metrics() []Metric {
	var all []Metric
	for i := range p.Operations {
		all = append(all, p.Operations[i].metrics(p)...)
	}
	if c := p.CatchUp; c != nil {
		if c.Millis >= 0 {
			all = append(all, Metric{Name: p.Name + ".catchUp", Phase: p.Name, Value: float64(c.Millis) * 1000, Unit: "us", Better: Lower, Figure: "catchUp"})
		}
		all = append(all, Metric{Name: p.Name + ".drainRate", Phase: p.Name, Value: c.Rate, Unit: "/s", Better: Higher, Figure: "drainRate"})
	}
	return all
}

// KeptUp reports whether a run lacks the named time to catch up because there was nothing
// to catch up with. Compared with runs that have one, its time is 0. A run in which nothing
// was received has not kept up, and one of several generators does not know its backlog.
func (r *Run) KeptUp(name string) bool {
	phase, ok := strings.CutSuffix(name, ".catchUp")
	return ok && r.KnowsBacklog() && r.Ledger.Received > 0 && slices.ContainsFunc(r.Phases, func(p Phase) bool { return p.Name == phase && p.CatchUp == nil })
}

// KnowsBacklog reports whether the run measured a backlog. That takes consumers, and a single
// generator: the messages of a shard go to the consumers of all shards.
func (r *Run) KnowsBacklog() bool { return r.HasConsumers() && r.Shard == nil && len(r.Merged) == 0 }

func (o *Operation) metrics(p *Phase) (all []Metric) {
	name := p.Name + "." + o.Name + "."
	if o.Group != "" {
		name = p.Name + "." + o.Group + "." + o.Name + "."
	}
	add := func(figure string, v float64, unit string, better Direction) {
		all = append(all, Metric{name + figure, p.Name, v, unit, better, o.Group, o.Name, figure})
	}
	o.Latency.metrics(func(q string, v float64) { add(q, v, "us", Lower) })
	o.ServiceTime.metrics(func(q string, v float64) { add("serviceTime."+q, v, "us", Lower) })
	if o.Planned > 0 || o.Count > 0 || o.Completed > 0 {
		add("rate", o.Rate, "/s", Higher)
	}
	if o.Planned > 0 {
		add("offeredRate", PerSecond(o.Planned, p.Length()), "/s", Neither)
	}
	failed, of := int64(0), o.Planned
	if o.Name == OpReceive || o.Name == OpDelivery {
		failed, of = p.Missing(o.Name, o.Group)
	}
	failed += o.failures()
	if of > 0 {
		add("errorRate", float64(failed)/float64(of), "ratio", Lower)
	}
	return all
}

func (l *Latency) metrics(add func(name string, v float64)) {
	for _, p := range l.quantiles() {
		switch us := *p.us; {
		case us != nil:
			add(p.name, float64(*us))
		case l.NoAnswer(p.name):
			add(p.name, math.Inf(1))
		}
	}
	switch {
	case l.NoAnswer("max"):
		add("max", math.Inf(1))
	case l.Count > 0:
		add("max", float64(l.Max))
	}
}

// ledgerMetrics has none for a generator that died: its ledger is as of some
// time before.
func (r *Record) ledgerMetrics() (all []Metric) {
	l := &r.Run.Ledger
	if r.Recovered || l.Sent == 0 {
		return nil
	}
	for _, name := range []string{"lost", "duplicated", "outOfOrder", "corrupt", "failed", "unknown"} {
		if n, _ := l.Figure("", name); r.Run.Coverage("", name) == Checked {
			all = append(all, Metric{Name: name, Value: float64(n), Better: Lower})
		}
	}
	return append(all, Metric{Name: "acked", Value: float64(l.Acked)})
}

// faultMetrics are the medians of the gaps, by what was done: "kill.server".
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

// replicationMetrics are those of the broker whose slaves were furthest behind.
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
	for _, figure := range []string{"p50", "p99", "max"} {
		if n, ok := worst[figure]; ok {
			all = append(all, Metric{Name: "replication." + figure, Value: float64(n), Unit: "bytes", Better: Lower})
		}
	}
	if away > 0 {
		all = append(all, Metric{Name: "replication.catchUp", Value: float64(away) * 1000, Unit: "us", Better: Lower})
	}
	return all
}
