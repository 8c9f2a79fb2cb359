// Package judge evaluates a run against the thresholds of its workload, and says whether it is valid as a measurement.
// It is a pure function of what it is given, and knows nothing of how that was measured.
//
// A Case is a run's summary with its histograms, so a threshold has the same result at the end of a run and in a capacity
// search. A Judge also follows the run while it is in progress.
package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
)

// Case is a run with its plan and latency samples.
type Case struct {
	Plan *workloads.Plan
	Run  *results.Run
	// Points is the timeline, which only metrics of the scope results.OfRun need.
	Points []results.Point
	// Samples returns the latencies of a log (see results.Timings) for a group and a broker ("": all), in the phases that
	// keep accepts.
	Samples func(log, group, broker string, keep func(phase string) bool) *hdrhistogram.Histogram
}

// Of returns the case of a stored run.
func Of(plan *workloads.Plan, rec *results.Record) *Case {
	samples := func(log, group, broker string, keep func(string) bool) *hdrhistogram.Histogram {
		return rec.Samples(results.BrokerLog(log, broker), group, keep)
	}
	return &Case{Plan: plan, Run: &rec.Run, Points: rec.Points, Samples: samples}
}

// HasBroker reports whether t names no broker, or one that had its operation in the run.
func (c *Case) HasBroker(t workloads.Threshold) bool {
	return t.Broker == "" || slices.Contains(c.Run.BrokerNames(t.Op), t.Broker)
}

// Threshold evaluates t over all the phases that it applies to.
func (c *Case) Threshold(t workloads.Threshold) results.Threshold {
	out := NoSamples(t.Text)
	if n := c.countMissingUnreceived(); t.Metric == results.KindLost && t.Group == "" && n > c.Run.Ledger.Lost && !t.Holds(float64(n)) {
		return out.WithActual(i18n.Coded("actual.missing", "%d missing after faults", n))
	}
	if !c.HasBroker(t) {
		return out.WithActual(i18n.Coded("actual.noBroker", "no samples of broker %s (measured: %s)", t.Broker,
			cmp.Or(strings.Join(c.Run.BrokerNames(t.Op), ", "), "–")))
	}
	if v, text, ok := c.value(t); ok {
		out = evaluated(t, v, text)
	}
	return c.markUnproven(out, t)
}

// countMissingUnreceived returns a lower bound of the acknowledged messages that faults destroyed before any group
// received them. They are lost even if no consumer was there to notice.
func (c *Case) countMissingUnreceived() int64 {
	received, _ := c.Run.Ledger.Value("", results.KindDisappeared)
	return c.Run.CountMissing() - received
}

// value returns the value of a threshold's metric and its text. ok is false without samples.
func (c *Case) value(t workloads.Threshold) (v float64, text i18n.Message, ok bool) {
	switch scope := t.Def().Scope; {
	case scope == results.OfRun:
		v, ok = (&results.Record{Run: *c.Run, Points: c.Points}).RunMetric(t.Metric)
		if t.Metric == results.MetricUnrecovered && v > 0 {
			return v, i18n.Coded("actual.unrecovered", "%s; not serving at the end: %s", t.FormatValue(v), results.ListNames(c.Run.UnrecoveredBrokers())), ok
		}
	case scope == results.OfPhase:
		v, ok = c.backlogValue(t)
	case t.Fault != "":
		v, ok = c.Run.LongestGap(t.Fault, t.Metric)
	case t.Op == "":
		var n int64
		n, ok = c.Run.Ledger.Value(t.Group, t.Metric)
		v = float64(n)
	case t.Metric == "errorRate" && (t.Op == results.OpReceive || t.Op == results.OpDelivery):
		v, ok = c.Run.MissingShare(t.Op, t.Phase, GroupName(c.Plan, t.Op, t.Group))
	default:
		s := c.Sum(t)
		v, ok = s.Value(t.Metric)
		return v, s.Format(t, v), ok
	}
	return v, FormatValue(t, v), ok
}

// backlogValue returns catchUp in microseconds (+Inf if the phase was too short) or drainRate. Consumers that kept up
// had nothing to drain, so they meet any rate, unless the run had no delivery at all.
func (c *Case) backlogValue(t workloads.Threshold) (v float64, ok bool) {
	i := slices.IndexFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == t.Phase })
	if i < 0 || c.Run.Phases[i].CatchUp == nil && c.Run.Ledger.Received == 0 {
		return 0, false
	}
	switch p := &c.Run.Phases[i]; {
	case p.CatchUp != nil:
		if v, ok = p.Metric(t.Metric); ok {
			return v, true
		}
	case t.Def().Better == results.Lower:
		return float64(p.TransitMillis) * 1000, true
	}
	return math.Inf(1), true
}

// Sum adds up the operations that t refers to.
func (c *Case) Sum(t workloads.Threshold) *Sum {
	group := GroupName(c.Plan, t.Op, t.Group)
	log := t.Op
	if t.ServiceTime {
		log = serviceLogs[t.Op]
	}
	s := &Sum{Times: c.Samples(log, group, t.Broker, func(phase string) bool { return c.appliesTo(phase, t.Phase) })}
	for i := range c.Run.Phases {
		p := &c.Run.Phases[i]
		if !c.appliesTo(p.Name, t.Phase) {
			continue
		}
		if t.Phase != "" || !c.isDrain(p.Name) {
			s.Span += p.Length()
		}
		for _, o := range slices.Concat(p.Operations, p.Brokers) {
			if o.Name == t.Op && o.Group == group && o.Broker == t.Broker {
				if t.ServiceTime {
					o.Latency = o.ServiceTime
				}
				s.add(&o, t.Metric)
			}
		}
	}
	return s
}

// appliesTo reports whether a threshold applies to a phase: the one that it names, or else all but the warm-up.
func (c *Case) appliesTo(phase, named string) bool {
	if named != "" {
		return phase == named
	}
	return !slices.ContainsFunc(c.Run.Phases, func(p results.Phase) bool { return p.Name == phase && p.Warmup })
}

// isDrain reports whether a phase is a drain. The only phase that the plan does not have is the implicit drain.
func (c *Case) isDrain(phase string) bool {
	return !slices.ContainsFunc(c.Plan.Phases, func(p workloads.Phase) bool { return p.Name == phase && !p.Drain })
}

// GroupName returns the name under which a run stores a group's operation. It is empty for the only producer
// group or consumer group, whose metrics are the totals.
func GroupName(plan *workloads.Plan, op, group string) string {
	groups := len(plan.Consumers)
	if op == results.OpSend || op == results.OpReply {
		groups = len(plan.Producers)
	}
	if groups == 1 {
		return ""
	}
	return group
}

// markUnproven marks a threshold on the ledger as open if the run cannot prove it: it had nothing to check (see
// results.Coverage), or what was not checked could have made it fail.
func (c *Case) markUnproven(out results.Threshold, t workloads.Threshold) results.Threshold {
	l := &c.Run.Ledger
	known, measured := l.Value(t.Group, t.Metric)
	switch {
	case c.needsDelayTable(t):
		return Unproven(t.Text, i18n.Coded("actual.noDelayTable", "not checked: the delay table is unknown"))
	case t.Def().Scope == results.OfPhase && c.Run.Profile.Unknown.Backlog:
		return Unproven(t.Text, i18n.Coded("actual.backlogUnknown", "not measured: the driver does not show the backlog"))
	case c.Run.NeedsAdmin(t.Metric):
		return Unproven(t.Text, i18n.Coded("actual.needsAdmin", "not measured (needs admin rights)"))
	case t.Def().Scope != results.OfLedger || measured && !out.Passed:
		return out
	case c.Run.Coverage(t.Group, t.Metric) == results.NotChecked:
		return NotChecked(t.Text)
	case !slices.Contains(results.ViolationCounts, t.Metric) || t.Metric == results.KindOffsetConflict || t.Holds(math.Inf(1)):
		return out // acknowledgements alone show conflicts
	}
	left, _ := l.Value(t.Group, "left")
	notReached, _ := l.Value(t.Group, "notReached")
	switch groups := c.uncheckedGroups(t); {
	case t.Metric == results.KindNotReplayed:
		if !t.Holds(float64(known + notReached)) {
			return Unproven(t.Text, i18n.Coded("actual.notReplayed", "%s, but %d had not been replayed when the run ended",
				out.Message(), notReached))
		}
	case len(groups) > 0 && (t.Group != "" || len(groups) == len(l.Groups)):
		return Unproven(t.Text, i18n.Coded("actual.unknown", "not known"))
	case len(groups) > 0:
		return Unproven(t.Text, i18n.Coded("actual.uncheckedGroups", "%s, but not checked for %s", out.Message(), strings.Join(groups, ", ")))
	case !t.Holds(float64(known + left)):
		return Unproven(t.Text, i18n.Coded("actual.unconsumed", "%s, but %d had not been consumed when the run ended", out.Message(), left))
	case !t.Holds(float64(known+left+l.Unchecked)) && c.coversUnchecked(t):
		return Unproven(t.Text, i18n.Coded("actual.unchecked", "%s, but %s not checked", out.Message(), i18n.Count(l.Unchecked)))
	case t.Metric == results.KindOffsetMismatch && l.OffsetsCompared < l.Received: // it is a sample by design
		return out.WithActual(i18n.Coded("actual.ofDeliveries", "%s in %s of %s deliveries",
			out.Message(), i18n.Count(l.OffsetsCompared), i18n.Count(l.Received)))
	}
	return out
}

// needsDelayTable reports whether t is about the time at which messages were due, by delay levels that the run could not read.
func (c *Case) needsDelayTable(t workloads.Threshold) bool {
	return c.Run.Profile.Unknown.DelayLevels && (t.Metric == results.KindEarly || t.Op == results.OpDelivery && t.Def().IsLatency())
}

// uncheckedGroups returns the consumer groups that t covers, and for which its count could not be checked.
func (c *Case) uncheckedGroups(t workloads.Threshold) (names []string) {
	l := &c.Run.Ledger
	for _, g := range l.Groups {
		unchecked := t.Metric == results.KindLost && g.Expected < 0 || l.ConsumerOrder.Count(t.Metric) != nil && g.Count(t.Metric) == nil
		if unchecked && (t.Group == "" || t.Group == g.Name) {
			names = append(names, g.Name)
		}
	}
	return names
}

// coversUnchecked reports whether t applies to a producer group whose messages no consumer group receives in full.
func (c *Case) coversUnchecked(t workloads.Threshold) bool {
	return t.Group == "" && slices.ContainsFunc(c.Plan.Producers, func(p workloads.Producer) bool {
		return p.CanViolate(t.Metric) && !slices.ContainsFunc(c.Plan.Consumers, func(g workloads.Consumer) bool {
			return g.Topic == p.Topic && g.SQL == "" && cmp.Or(g.Tags, "*") == "*"
		})
	})
}

// evaluated returns the result of a threshold whose metric has the value v. actual describes that value.
func evaluated(t workloads.Threshold, v float64, actual i18n.Message) results.Threshold {
	return results.Threshold{Expression: t.Text, Passed: t.Holds(v)}.WithActual(actual)
}

// NoSamples returns the result of a threshold that failed because nothing was measured.
func NoSamples(expression string) results.Threshold {
	return results.Threshold{Expression: expression}.WithActual(i18n.Coded("actual.noSamples", "no samples"))
}

// Unproven returns the result of a threshold that the run can neither prove nor refute.
func Unproven(expression string, actual i18n.Message) results.Threshold {
	return results.Threshold{Expression: expression, Open: true}.WithActual(actual)
}

// NotChecked returns the result of a threshold that had nothing to check.
func NotChecked(expression string) results.Threshold {
	return Unproven(expression, i18n.Coded("actual.notChecked", "not checked"))
}

// FormatValue is workloads.Threshold.FormatValue for a value that may be +Inf.
func FormatValue(t workloads.Threshold, v float64) i18n.Message {
	switch {
	case !math.IsInf(v, 1):
		return i18n.Message{Text: t.FormatValue(v)}
	case t.Fault != "", t.Def().Scope == results.OfRun:
		return i18n.Coded("actual.notRecovered", "an outage that did not end")
	case t.Unit == "us":
		return i18n.Coded("actual.notCaughtUp", "not within the phase")
	}
	return i18n.Coded("actual.noBacklog", "no backlog")
}

// InWindow attributes a value to the window of a threshold that ended at a time of the run.
func InWindow(value i18n.Message, window, end time.Duration) i18n.Message {
	return i18n.Coded("actual.window", "%s in the %s until %s", value, window, end)
}

// Sum has the totals of an operation over some time. All counts are messages.
type Sum struct {
	Times   *hdrhistogram.Histogram // latencies of successes, in microseconds; may be nil
	Planned int64
	Count   int64 // successes
	Failed  int64
	Span    time.Duration

	// Completed counts the successes that occurred within Span, whenever their messages were due. The other
	// counts are of the messages that were due within Span.
	Completed int64
	Bytes     int64 // of the bodies of Completed
	// Offered is Planned if that is known from the schedule, and otherwise 0.
	Offered int64
	// Omitted counts the successes that are missing from Times, because their time was negative or unknown.
	Omitted int64
}

// Value returns a metric by its name in thresholds. A percentile that falls among failed messages is +Inf,
// because those rank slowest. ok is false if there are too few samples.
func (s *Sum) Value(metric string) (v float64, ok bool) {
	o := results.Operation{
		Planned: s.Planned, Count: s.Count, Completed: s.Completed, CompletedBytes: s.Bytes, Errors: map[string]int64{"": s.Failed},
		Rate: results.PerSecond(s.Completed, s.Span), Latency: results.LatencyOfDue(s.Times, s.Failed, metric),
	}
	return results.OperationMetric(metric, &o, s.Span)
}

// Format formats a value in the unit of its threshold.
func (s *Sum) Format(t workloads.Threshold, v float64) i18n.Message {
	if math.IsInf(v, 1) {
		share := i18n.Percent(float64(s.Failed) / float64(s.Samples()))
		if t.Op == results.OpReceive || t.Op == results.OpDelivery {
			return i18n.Coded("actual.neverReceived", "not received: %s of the messages", share)
		}
		return i18n.Coded("actual.errors", "n/a: %s of the messages had errors", share)
	}
	if t.Metric == "rate" && s.Offered > 0 {
		return i18n.Coded("actual.ofOffered", "%s of %s offered", t.FormatValue(v),
			t.FormatValue(results.PerSecond(s.Offered, s.Span)))
	}
	return FormatValue(t, v)
}

// Samples returns how many messages the percentiles rank, including failed ones.
func (s *Sum) Samples() int64 {
	if s.Times == nil {
		return s.Failed
	}
	return s.Times.TotalCount() + s.Failed
}

// add adds an operation of a phase. What counts as failed depends on the metric: failed requests are among the
// errors of sends, but not in their latencies.
func (s *Sum) add(o *results.Operation, metric string) {
	s.Offered += o.Planned
	s.Count += o.Count
	s.Omitted += o.Omitted()
	s.Completed += o.Completed
	s.Bytes += o.CompletedBytes
	if metric != "errorRate" {
		s.Planned += o.Planned
		s.Failed += o.Latency.Failed
		return
	}
	s.Failed += o.Failures()
	s.Planned += o.Count + o.Failures() + o.OneWay // without the sends that a dead generator had in flight
}
