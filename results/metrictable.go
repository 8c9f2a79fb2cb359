package results

import (
	"slices"
	"strings"
)

// MetricTable defines every metric, in the order in which reports list them. Thresholds, comparisons, gates and
// exports all take their metrics from this table. The table must not be modified.
var MetricTable = []MetricDef{
	{anyStatistic, "us", Lower, "%s", Gated, ofLatency(func(o *Operation) *Latency { return &o.Latency })},
	{ServiceTimePrefix + anyStatistic, "us", Lower, "%s (service time)", AtEnd,
		ofLatency(func(o *Operation) *Latency { return &o.ServiceTime })},
	{"rate", "/s", Higher, "per second, %s", Gated | Volume, accessor{OfOperation, metricSource.rate}},
	{"byteRate", "B/s", Higher, "bytes received", Volume, accessor{OfOperation, metricSource.byteRate}},
	{"offeredRate", "/s", Neither, "offered per second, %s", Volume | AtEnd, accessor{OfOperation, metricSource.offeredRate}},
	{"errorRate", "ratio", Lower, "error rate, %s", Gated, accessor{OfOperation, metricSource.errorRate}},
	{"count", "", Neither, "messages, %s", Volume | OnRequest, accessor{OfOperation, metricSource.count}},

	{"catchUp", "us", Lower, "time to catch up", Gated | NeedsConsumers | AtEnd, accessor{OfPhase, metricSource.catchUp}},
	{"drainRate", "/s", Higher, "drained per second", Gated | NeedsConsumers | AtEnd, accessor{OfPhase, metricSource.drainRate}},

	{"lost", "", Lower, "Messages lost", Gated | ByGroup, ofLedger},
	{"duplicated", "", Lower, "Messages duplicated", Gated | ByGroup, ofLedger},
	{"outOfOrder", "", Lower, "Messages out of order", Gated | ByGroup, ofLedger},
	{MetricOutOfOrderInQueue, "", Lower, "Messages out of order within a queue", OnRequest | ByGroup | AtEnd, ofLedger},
	{"corrupt", "", Lower, "Messages corrupt", Gated | NeedsConsumers, ofLedger},
	{KindMisrouted, "", Lower, "Messages misrouted", NeedsConsumers, ofLedger},
	{"failed", "", Lower, "Sends failed", Gated, ofLedger},
	{"unknown", "", Lower, "Sends without a response", Gated, ofLedger},
	{"acked", "", Neither, "Sends acknowledged", Volume, ofLedger},
	{"sent", "", Neither, "Messages sent", Volume | OnRequest, ofLedger},
	{"received", "", Neither, "Messages received", Volume | OnRequest | ByGroup, ofLedger},
	{"resent", "", Lower, "Sends repeated by the client", OnRequest, ofLedger},
	{"copies", "", Lower, "Messages stored more than once", OnRequest | ByGroup, ofLedger},
	{"retried", "", Lower, "Messages retried", OnRequest | ByGroup, ofLedger},
	{"replayed", "", Neither, "Messages replayed", OnRequest | ByGroup, ofLedger},
	{"redelivered", "", Lower, "Messages redelivered", OnRequest | ByGroup, ofLedger},
	{"notReplayed", "", Lower, "Messages not replayed", ByGroup | AtEnd, ofLedger},
	{"dead", "", Lower, "Messages in a dead letter queue", OnRequest | ByGroup | AtEnd, ofLedger},
	{KindOverRetried, "", Lower, "Messages retried beyond the limit", ByGroup, ofLedger},
	{"foreign", "", Lower, "Messages not sent by this run", OnRequest | NeedsConsumers, ofLedger},
	{"early", "", Lower, "Messages delivered early", NeedsConsumers, ofLedger},
	{"rolledBack", "", Neither, "Messages rolled back", OnRequest, ofLedger},
	{"visible", "", Lower, "Messages delivered after a rollback", NeedsConsumers, ofLedger},
	{"unknownReceived", "", Lower, "Messages received after a send without a response", OnRequest | NeedsConsumers, ofLedger},
	{"failedReceived", "", Lower, "Messages received after a failed send", OnRequest | NeedsConsumers, ofLedger},
	{"offsetMismatches", "", Lower, "Offset mismatches", NeedsConsumers, ofLedger},
	{"offsetConflicts", "", Lower, "Offset conflicts", 0, ofLedger},
	{"skippedOffsets", "", Lower, "Skipped offsets", ByGroup | AtEnd, ofLedger},
	{"backwardSteps", "", Lower, "Backward steps", ByGroup, ofLedger},
	{KindGap, "", Lower, "Gaps in another run's messages", ByGroup | AtEnd, ofLedger},
	{CountNoResult, "", Lower, "Requests without a result", Gated | ByGroup | AtEnd, ofLedger},
	{CountSeveralResults, "", Lower, "Requests with several results", Gated | ByGroup | AtEnd, ofLedger},
	{"disappeared", "", Lower, "Messages that disappeared", NeedsConsumers | AtEnd, ofLedger},

	{GapClient, "us", Lower, "producers wait", Gated | AtEnd, ofFaults},
	{GapClientMedian, "us", Lower, "the median producer waits", AtEnd, ofFaults},
	{GapClientMin, "us", Lower, "the first producer waits", AtEnd, ofFaults},
	{GapConsume, "us", Lower, "consumers wait", Gated | NeedsConsumers | AtEnd, ofFaults},
	{GapConsumeMedian, "us", Lower, "the median consumer waits", NeedsConsumers | AtEnd, ofFaults},
	{GapConsumeMin, "us", Lower, "the first consumer waits", NeedsConsumers | AtEnd, ofFaults},
	{GapRead, "us", Lower, "new consumers wait", Gated | AtEnd, ofFaults},
	{GapServer, "us", Lower, "new producers wait", Gated | AtEnd, ofFaults},

	{"outage.count", "", Lower, "Outages for producers", OnRequest | AtEnd,
		ofOutages(Producers, OutageTotals.count)},
	{"outage.max", "us", Lower, "Longest outage for producers", Gated | AtEnd, ofOutages(Producers, OutageTotals.longest)},
	{"outage.total", "us", Lower, "Total outage for producers", OnRequest | AtEnd,
		ofOutages(Producers, OutageTotals.total)},
	{MetricUnrecovered, "", Lower, "Brokers not serving at the end", OnRequest | AtEnd, accessor{OfRun, metricSource.unrecovered}},
	{"outage.consumers.count", "", Lower, "Outages for consumers", NeedsConsumers | OnRequest | AtEnd,
		ofOutages(Consumers, OutageTotals.count)},
	{"outage.consumers.max", "us", Lower, "Longest outage for consumers", Gated | NeedsConsumers | AtEnd,
		ofOutages(Consumers, OutageTotals.longest)},
	{"outage.consumers.total", "us", Lower, "Total outage for consumers", NeedsConsumers | OnRequest | AtEnd,
		ofOutages(Consumers, OutageTotals.total)},

	{MetricFailedEvents, "", Lower, "Events that the cluster failed", OnRequest | AtEnd,
		accessor{OfRun, metricSource.failedEvents}},

	{"nodes.cpuPerMessage", "us", Lower, "CPU of the nodes per message", Gated | AtEnd, accessor{OfRun, metricSource.nodesCPU}},
	{"nodes.peakAnonBytes", "bytes", Lower, "Peak anonymous RSS of the nodes", Gated | AtEnd,
		accessor{OfRun, metricSource.nodesMemory}},
	{"replication.p50", "bytes", Lower, "Replication lag p50", Gated | AtEnd,
		ofWorstBroker(func(b Replication) (float64, bool) { return optionalValue(b.P50) })},
	{"replication.p99", "bytes", Lower, "Replication lag p99", Gated | AtEnd,
		ofWorstBroker(func(b Replication) (float64, bool) { return optionalValue(b.P99) })},
	{"replication.max", "bytes", Lower, "Replication lag max", AtEnd,
		ofWorstBroker(func(b Replication) (float64, bool) { return float64(b.Max), b.Samples > 0 })},
	{"replication.catchUp", "us", Lower, "Slave catch-up time after an outage", Gated | AtEnd, ofWorstBroker(slaveCatchUp)},
	{"generator.lateness.p99", "us", Lower, "Generator lateness p99", AtEnd, accessor{OfRun, metricSource.lateness}},

	{MetricMaxLag, "", Lower, "Max consumer lag", NeedsConsumers, accessor{OfGroups, metricSource.maxLag}},
	{MetricLagGrowth, "/s", Lower, "Lag growth per second", NeedsConsumers | OnRequest | AtEnd,
		accessor{OfGroups, metricSource.lagGrowth}},
	{MetricConsumeRate, "/s", Higher, "Consumed per second", OfWatched | Volume | AtEnd,
		accessor{OfGroups, metricSource.consumeRate}},
	{MetricMaxWait, "us", Lower, "Longest wait", OfWatched | AtEnd, accessor{OfGroups, metricSource.maxWait}},
	{MetricRetries, "", Lower, "Retries", OfWatched | AtEnd, accessor{OfGroups, metricSource.failures}},
	{MetricDeadLetters, "", Lower, "Dead letters", OfWatched | AtEnd, accessor{OfGroups, metricSource.failures}},
	{MetricOwnDeadLetters, "", Lower, "Dead letters among the run's messages", OfWatched | OnRequest | AtEnd,
		accessor{OfGroups, metricSource.failures}},
	{MetricMinMembers, "", Neither, "Min members", OfWatched | OnRequest | AtEnd,
		ofMembers(func(m *MemberRange) int { return m.Min }, slices.Min)},
	{MetricMaxMembers, "", Neither, "Max members", OfWatched | OnRequest | AtEnd,
		ofMembers(func(m *MemberRange) int { return m.Max }, slices.Max)},
}

// MetricDef is a row of MetricTable.
type MetricDef struct {
	name   string // without phase, group, operation or fault
	Unit   string // as in Metric
	Better Direction
	Label  string // in English; %s stands for the operation, and in a latency also for the statistic
	Traits Trait
	accessor
}

// Scope says what a metric describes, and therefore which parts its full name has.
type Scope int

// The scopes.
const (
	OfOperation Scope = iota + 1 // PHASE[.GROUP].OPERATION[@BROKER].NAME
	OfPhase                      // PHASE.[GROUP.]NAME, for a phase that begins with a backlog
	OfLedger                     // [GROUP.]NAME, a count over the whole run
	OfFault                      // ACTION.NAME
	OfRun                        // NAME
	OfGroups                     // [PHASE.][GROUP.]NAME; see GroupProgress
)

// Trait is a set of properties of a metric.
type Trait int

// The traits.
const (
	Gated          Trait = 1 << iota // a baseline keeps the metric by default
	OnRequest                        // a comparison includes the metric only on request
	ByGroup                          // also counted for each consumer group, so the metric needs consumers
	NeedsConsumers                   // a workload without consumers cannot have the metric
	AtEnd                            // known only when the run has ended: not per window, and not for abortOnFail
	Volume                           // the value follows from the offered rate
	OfWatched                        // only the groups of an application have the metric
)

// anyStatistic stands for any percentile, "max" or "mean" in the name of a latency.
const anyStatistic = "*"

// ServiceTimePrefix precedes the statistic in the name of a latency that is measured from the call.
const ServiceTimePrefix = "serviceTime."

// Has reports whether the metric has any of the traits.
func (d MetricDef) Has(traits Trait) bool { return d.Traits&traits != 0 }

// IsLatency reports whether the row stands for all statistics of a latency.
func (d MetricDef) IsLatency() bool { return strings.HasSuffix(d.name, anyStatistic) }

// Names returns the metric names of the row. A latency row has several names: the default percentiles, the given
// percentiles, max and mean.
func (d MetricDef) Names(percentiles ...string) []string {
	if !d.IsLatency() {
		return []string{d.name}
	}
	statistics := append(SortPercentiles(append(sortedKeys(new(Latency).fixedPercentiles()), percentiles...)), "max", "mean")
	return mapSlice(statistics, func(s string) string { return strings.TrimSuffix(d.name, anyStatistic) + s })
}

// LookupMetric returns the row for a name such as "p99.9", "lost" or "lag.max", or the zero value if there is none.
func LookupMetric(name string) MetricDef {
	statistic := strings.TrimPrefix(name, ServiceTimePrefix)
	if _, ok := Percentile(statistic); ok || statistic == "max" || statistic == "mean" {
		name = strings.TrimSuffix(name, statistic) + anyStatistic
	} else if statistic == anyStatistic {
		return MetricDef{}
	}

	if i := slices.IndexFunc(MetricTable, func(d MetricDef) bool { return d.name == name }); i >= 0 {
		return MetricTable[i]
	}
	return MetricDef{}
}

// MetricNames returns the names of all rows of a scope; see MetricDef.Names.
func MetricNames(scope Scope, percentiles ...string) (names []string) {
	for _, d := range MetricTable {
		if d.Scope == scope {
			names = append(names, d.Names(percentiles...)...)
		}
	}
	return names
}
