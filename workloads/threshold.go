package workloads

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Threshold is one condition that the result has to meet, "rush.send.p99 <= 50ms" or
// "lost == 0".
type Threshold struct {
	Text   string
	Phase  string        // empty: the whole run without warm-up
	Group  string        // producer or consumer group; empty: all together
	Op     string        // send, receive, reply, delivery; empty for a metric of the ledger or of a phase
	Broker string        // whose part of Op is meant; empty: all together
	Fault  string        // kill, stop, …: the threshold applies to the gaps of all faults of that kind; or empty
	Metric string        // of an operation (p99), the ledger (lost), groups (lag.max), a fault (server) or the run (outage.max)
	Cmp    string        // < <= > >= == !=
	Value  float64       // microseconds for a time, per second for a rate, a share for a percentage
	Unit   string        // "us", "/s", "B/s", "ratio" or ""
	Window time.Duration // > 0: the condition has to hold in each window of this length

	Bounded         bool          `json:",omitempty"` // `lag bounded`: the judge derives the limit of lag.growth from the load
	ServiceTime     bool          `json:",omitempty"` // the latency is measured from the call, not from the intended time
	Default         bool          `json:",omitempty"` // a default check, which the workload did not write
	ReplacesDefault bool          `json:",omitempty"` // the default check on the metric does not apply to what the threshold covers
	AbortOnFail     bool          `json:",omitempty"` // the run stops as soon as its results so far miss the threshold
	DelayAbortEval  time.Duration `json:",omitempty"` // time of the run before which AbortOnFail does not stop it
}

// Def returns the row of results.MetricTable that the threshold limits.
func (t Threshold) Def() results.MetricDef { return results.LookupMetric(t.MetricName()) }

// MetricName returns the name of the metric as results.MetricTable has it.
func (t Threshold) MetricName() string {
	if t.ServiceTime {
		return results.ServiceTimePrefix + t.Metric
	}
	return t.Metric
}

// Holds reports whether a measured value, in the unit of Value, meets the threshold.
func (t Threshold) Holds(v float64) bool {
	switch t.Cmp {
	case "<":
		return v < t.Value
	case "<=":
		return v <= t.Value
	case ">":
		return v > t.Value
	case ">=":
		return v >= t.Value
	case "==":
		return v == t.Value
	case "!=":
		return v != t.Value
	}

	return false
}

// IsWorse reports whether v is further from meeting the threshold than another value.
func (t Threshold) IsWorse(v, than float64) bool {
	switch t.Cmp {
	case "<", "<=":
		return v > than
	case ">", ">=":
		return v < than
	case "!=":
		return math.Abs(v-t.Value) < math.Abs(than-t.Value)
	}

	return math.Abs(v-t.Value) > math.Abs(than-t.Value)
}

// roundersByUnit has the function that formats a value of each Threshold.Unit in reports.
var roundersByUnit = map[string]func(float64) string{
	"us":    i18n.Micros[float64],
	"/s":    i18n.Rate,
	"B/s":   i18n.ByteRate,
	"ratio": i18n.Percent,
}

// FormatValue formats a finite value in the unit of the threshold; judge.FormatValue also handles +Inf. It is
// rounded as in reports, unless it would then look like the limit that it differs from.
func (t Threshold) FormatValue(v float64) string {
	if round := roundersByUnit[t.Unit]; round != nil {
		looksLikeLimit := round(v) == round(t.Value) || (t.Unit == "us" && i18n.Round3(v) == i18n.Round3(t.Value))
		if v == t.Value || !looksLikeLimit {
			return round(v)
		}
	}

	unit, size := "", 1.0
	switch t.Unit {
	case "us":
		unit, size = " ms", 1e3
	case "/s":
		unit = "/s"
	case "B/s":
		unit, size = " MB/s", 1e6
	case "bytes":
		unit = " B"
	case "ratio":
		unit, size = "%", 0.01
	}

	return strconv.FormatFloat(math.Round(v/size*1e6)/1e6, 'f', -1, 64) + unit
}

// ErrUnknownBroker reports a threshold on a broker that the target does not have.
var ErrUnknownBroker = i18n.Errorf("there is no broker")

// CheckBrokers returns ErrUnknownBroker if a threshold names a broker that is not among brokers.
func (p *Plan) CheckBrokers(brokers []string) error {
	brokers = slices.Compact(slices.Sorted(slices.Values(brokers)))
	for _, t := range p.Thresholds {
		if t.Broker != "" && !slices.Contains(brokers, t.Broker) {
			return i18n.Errorf("threshold %s: %w %s; the run's brokers are %s", i18n.Quote(t.Text), ErrUnknownBroker, i18n.Quote(t.Broker),
				strings.Join(brokers, ", "))
		}
	}
	return nil
}

// DefaultErrorRate is the share of the sends that may fail unless the workload allows more.
const DefaultErrorRate = 0.01

// LimitsErrors reports whether one of the workload's own thresholds replaces the default check on the failed sends of a
// producer group in a phase, on a broker ("": on all). A request without a reply counts as a failed send.
func (p *Plan) LimitsErrors(phase, group, broker string) bool {
	requests := slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.Name == group && g.Request })
	return slices.ContainsFunc(p.Thresholds, func(t Threshold) bool {
		isOfSends := t.Op == results.OpSend || (t.Op == results.OpReply && requests)
		covers := (t.Phase == "" || t.Phase == phase) && (t.Group == "" || t.Group == group) && (t.Broker == "" || t.Broker == broker)
		return t.ReplacesDefault && isOfSends && covers
	})
}

// AllowedErrorRate returns the highest share of failed sends that the plan allows in any of its parts.
func (p *Plan) AllowedErrorRate() float64 {
	allowed := DefaultErrorRate
	for _, t := range p.Thresholds {
		if t.ReplacesDefault && t.Metric == "errorRate" {
			allowed = max(allowed, t.Value)
		}
	}
	return allowed
}

// CanViolate reports whether a check of the ledger, named by its metric, applies to the group's messages.
func (p *Producer) CanViolate(metric string) bool {
	switch metric {
	case results.KindVisible:
		return p.Transaction.Enabled()
	case results.KindEarly:
		return p.Delay.Enabled()
	case results.KindOutOfOrder, results.MetricOutOfOrderInQueue:
		return p.Ordered
	}

	return true
}

// AbortsOnLagOf reports whether the lag of a consumer group or a watched group can stop the run.
func (t Threshold) AbortsOnLagOf(group string) bool {
	return t.AbortOnFail && t.Metric == results.MetricMaxLag && (t.Group == "" || t.Group == group)
}

// HasRunningValue reports whether the threshold is one of the workload's own on an operation, and has a value
// during the load. Missing deliveries, and the metrics that are computed at the end, have none.
func (t Threshold) HasRunningValue() bool {
	isMissingShare := t.Metric == "errorRate" && results.IsOfConsumers(t.Op)
	return t.Op != "" && !t.Default && !isMissingShare && !t.Def().Has(results.AtEnd)
}
