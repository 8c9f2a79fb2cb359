// Package judge gives a run its verdict. It is a pure function of what it is given, and knows nothing of how that was
// measured. No other package decides whether a run has passed. docs/concepts/verdicts.md has the rules.
//
// Each check is proven, refuted or unknown, and PASS needs all of them proven. The judge therefore needs evidence both to
// pass a target and to blame it, and the passing of time is never evidence.
//
// A Judge follows the run while it is in progress. When the run has ended, Measurement.Conclude gives the verdict.
package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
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

// evaluation is the result of a threshold, before the judge has decided whose fault a failure is.
type evaluation struct {
	results.Threshold
	value        float64      // of the metric, if the threshold is proven or refuted
	inapplicable bool         // the run had nothing that the threshold could check
	generatorLag i18n.Message // set if the threshold has failed only because the generator was late
}

// Threshold evaluates t over all the phases that it applies to. The result does not say whose fault a failure is.
func (c *Case) Threshold(t workloads.Threshold) results.Threshold {
	return c.evaluateWhole(t).Threshold
}

// evaluateWhole evaluates t over all the phases that it applies to.
func (c *Case) evaluateWhole(t workloads.Threshold) evaluation {
	if e, ok := c.findObstacle(t); ok {
		return e
	}
	if t.Def().Scope == results.OfLedger {
		return c.evaluateCount(t)
	}

	v, text, ok := c.value(t)
	if !ok {
		return c.withoutValue(t)
	}
	return c.allowForOmitted(t, evaluated(t, v, text))
}

// allowForOmitted withdraws the proof of a threshold that would fail if the messages without a valid time were the slowest.
func (c *Case) allowForOmitted(t workloads.Threshold, e evaluation) evaluation {
	if !e.Passed || !t.Def().IsLatency() {
		return e
	}

	s := c.Sum(t)
	s.Failed = s.Omitted
	if worst, _ := s.Value(t.Metric); !math.IsInf(worst, 1) {
		return e
	}
	return unknown(t, i18n.Coded("actual.omitted", "%s, but %s messages have no valid time", e.Actual, i18n.Count(s.Omitted)),
		i18n.Coded("advice.clocks", "synchronize the clocks of the machines that send and receive"))
}

// findObstacle returns the result of a threshold that the run had no means to measure. ok is false for any other.
func (c *Case) findObstacle(t workloads.Threshold) (e evaluation, ok bool) {
	switch {
	case !c.HasBroker(t):
		measured := cmp.Or(strings.Join(c.Run.BrokerNames(t.Op), ", "), "–")
		e = unknown(t, i18n.Coded("actual.noBroker", "no samples of broker %s (measured: %s)", t.Broker, measured),
			i18n.Coded("advice.broker", "name a broker that has queues of the workload's topics"))
	case c.needsDelayTable(t):
		e = unknown(t, i18n.Coded("actual.noDelayTable", "not checked: the delay table is unknown"),
			i18n.Coded("advice.delayTable", "give the table with --set 'broker.messageDelayLevel=1s 5s …'"))
	case t.Def().Scope == results.OfPhase && c.Run.Profile.Unknown.Backlog:
		e = unknown(t, i18n.Coded("actual.backlogUnknown", "not measured: the driver does not show the backlog"),
			i18n.Coded("advice.namesrv", "add --namesrv HOST:PORT"))
	case c.Run.NeedsAdmin(t.Metric):
		e = unknown(t, i18n.Coded("actual.needsAdmin", "not measured (needs admin rights)"),
			i18n.Coded("advice.admin", "use an account with admin rights, without provision=false"))
	default:
		return e, false
	}

	e.inapplicable = true
	return e, true
}

// withoutValue returns the result of a threshold whose metric has no value.
func (c *Case) withoutValue(t workloads.Threshold) evaluation {
	q, isPercentile := results.Percentile(t.Metric)
	if !isPercentile || c.Sum(t).Samples() == 0 {
		return nothingToCheck(t)
	}

	actual := i18n.Coded("actual.fewSamples", "%s needs %d samples, and there are %d",
		t.Metric, results.MinSamples(q), c.Sum(t).Samples())
	return unknown(t, actual, i18n.Coded("advice.samples", "send more messages, or use a lower percentile"))
}

// evaluateCount evaluates a threshold on a count of the ledger. It is proven only if it would also hold with every message
// whose fate is not known.
func (c *Case) evaluateCount(t workloads.Threshold) evaluation {
	l := &c.Run.Ledger
	n, _ := l.Value(t.Group, t.Metric)
	if c.Run.Coverage(t.Group, t.Metric) == results.NotChecked {
		return nothingToCheck(t)
	}

	e := evaluated(t, float64(n), FormatValue(t, float64(n)))
	if !e.Passed {
		return e
	}

	longerDrain := c.adviseLongerDrain(0)
	notReached, _ := l.Value(t.Group, "notReached")
	isOpaque := func(name string) bool { return t.Group == "" || t.Group == name }
	switch {
	case t.Metric == results.KindLost && slices.ContainsFunc(l.GroupsWithUnknownTotal(), isOpaque):
		return unknown(t, i18n.Coded("actual.opaqueFilter", "not known: only the broker can evaluate an SQL filter"), i18n.None)
	case t.Metric == results.KindLost && !t.Holds(float64(n+l.Unaccounted(t.Group))):
		return unknown(t, describeUnaccounted(e.Actual, l.Unaccounted(t.Group)), longerDrain)
	case t.Metric == results.KindNotReplayed && !t.Holds(float64(n+notReached)):
		return unknown(t,
			i18n.Coded("actual.notReplayed", "%s, but %d had not been replayed when the run ended", e.Actual, notReached), longerDrain)
	case t.Metric == results.KindOffsetMismatch && l.OffsetsCompared < l.Received: // it is a sample by design
		e.Actual = i18n.Coded("actual.ofDeliveries", "%s in %s of %s deliveries",
			e.Actual, i18n.Count(l.OffsetsCompared), i18n.Count(l.Received))
	}
	return e
}

// describeUnaccounted adds to the number of lost messages how many were neither delivered nor read back.
func describeUnaccounted(lost i18n.Message, n int64) i18n.Message {
	return i18n.Coded("actual.unaccounted", "%s, but %s not accounted for", lost, i18n.Count(n))
}

// adviseLongerDrain proposes a drain that is twice as long as the plan's, plus the longest delay of a message.
func (c *Case) adviseLongerDrain(longestDelay time.Duration) i18n.Message {
	drain := workloads.Phase{Name: workloads.DrainName, Duration: time.Minute / 2}
	if i := slices.IndexFunc(c.Plan.Phases, func(p workloads.Phase) bool { return p.Drain }); i >= 0 {
		drain = c.Plan.Phases[i]
	}

	seconds := math.Ceil((2*drain.Duration + longestDelay).Seconds())
	return i18n.Coded("advice.longerDrain", "give the drain phase more time, such as with --set phases.%s.duration=%ds",
		drain.Name, int64(seconds))
}

// value returns the value and the text of a metric that is no count of the ledger. ok is false without samples.
func (c *Case) value(t workloads.Threshold) (v float64, text i18n.Message, ok bool) {
	switch scope := t.Def().Scope; {
	case scope == results.OfRun:
		v, ok = (&results.Record{Run: *c.Run, Points: c.Points}).RunMetric(t.Metric)
		if failed := c.Run.FailedEvents(); t.Metric == results.MetricFailedEvents && v > 0 {
			return v, i18n.Coded("actual.failedEvents", "%s; %s", t.FormatValue(v), describeFailure(&failed[0])), ok
		}
	case scope == results.OfPhase:
		v, ok = c.backlogValue(t)
	case t.Fault != "":
		v, ok = c.Run.LongestGap(t.Fault, t.Metric)
	case isMissingShare(t):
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
	if i < 0 || (c.Run.Phases[i].CatchUp == nil && c.Run.Ledger.Received == 0) {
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

// needsDelayTable reports whether t is about the time at which messages were due, by delay levels that the run could not read.
func (c *Case) needsDelayTable(t workloads.Threshold) bool {
	isLateness := t.Op == results.OpDelivery && t.Def().IsLatency()
	return c.Run.Profile.Unknown.DelayLevels && (t.Metric == results.KindEarly || isLateness)
}

// isOfDeliveries reports whether t is about an operation of the consumers.
func isOfDeliveries(t workloads.Threshold) bool {
	return t.Op == results.OpReceive || t.Op == results.OpDelivery
}

// isMissingShare reports whether t is about the share of the messages that were never received.
func isMissingShare(t workloads.Threshold) bool { return t.Metric == "errorRate" && isOfDeliveries(t) }

// evaluated returns the result of a threshold whose metric has the value v. actual describes that value.
func evaluated(t workloads.Threshold, v float64, actual i18n.Message) evaluation {
	return evaluation{Threshold: results.Threshold{Expression: t.Text, Passed: t.Holds(v), Actual: actual}, value: v}
}

// unknown returns the result of a threshold that the run can neither prove nor refute. advice is the step that would.
func unknown(t workloads.Threshold, actual, advice i18n.Message) evaluation {
	return evaluation{Threshold: results.Threshold{Expression: t.Text, Open: true, Advice: advice, Actual: actual}}
}

// nothingToCheck returns the result of a threshold on something that the run did not have, or could not measure.
func nothingToCheck(t workloads.Threshold) evaluation {
	e := unknown(t, i18n.Coded("actual.notMeasured", "not measured"),
		i18n.Coded("advice.removeThreshold", "remove the threshold, or change the run so that it has what the threshold measures"))
	e.inapplicable = true
	return e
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
		Planned:        s.Planned,
		Count:          s.Count,
		Completed:      s.Completed,
		CompletedBytes: s.Bytes,
		Errors:         map[string]int64{"": s.Failed},
		Rate:           results.PerSecond(s.Completed, s.Span),
		Latency:        results.LatencyOfDue(s.Times, s.Failed, metric),
	}
	return results.OperationMetric(metric, &o, s.Span)
}

// Format formats a value in the unit of its threshold.
func (s *Sum) Format(t workloads.Threshold, v float64) i18n.Message {
	if math.IsInf(v, 1) {
		share := i18n.Percent(float64(s.Failed) / float64(s.Samples()))
		if isOfDeliveries(t) {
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
