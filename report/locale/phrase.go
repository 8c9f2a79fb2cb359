package locale

import (
	"cmp"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// MetricPhrase says in words what the name of a metric means: "p99 send latency in rush" for "rush.send.p99". An
// unknown name is returned as it is.
func MetricPhrase(l Language, name string) string {
	m := results.Metric{Name: name, Suffix: metricSuffix(name)}
	if m.Suffix == "" {
		return Clean(name)
	}

	// The parts before the suffix say where the metric was measured: the phase, the group and the operation, or the fault.
	places := strings.FieldsFunc(Clean(strings.TrimSuffix(name, m.Suffix)), func(r rune) bool { return r == '.' })
	switch last := len(places) - 1; {
	case last >= 0 && m.Def().Scope == results.OfFault:
		return l.Sprintf("%s after %s", outagePhrase(l, m.Suffix), l.Term(strings.ReplaceAll(places[last], "-", " ")))
	case last >= 0 && m.Def().Scope == results.OfOperation:
		m.Operation, m.Broker, _ = strings.Cut(places[last], "@")
		places = places[:last]
	}

	phrase := subjectPhrase(l, m)
	if m.Broker != "" {
		places = append(places, m.Broker)
	}
	if len(places) == 0 {
		return phrase
	}
	return l.Text(i18n.Coded("metric.in", "%s in %s", phrase, strings.Join(places, ", ")))
}

// metricSuffix returns the end of a metric's name that results.MetricTable has, or "".
func metricSuffix(name string) string {
	for name != "" && results.LookupMetric(name).Scope == 0 {
		_, name, _ = strings.Cut(name, ".")
	}
	return name
}

// MetricTitle is MetricPhrase for the beginning of a sentence or a label. A percentile keeps its small p.
func MetricTitle(l Language, name string) string {
	phrase := MetricPhrase(l, name)
	first, _, _ := strings.Cut(phrase, " ")
	if _, isPercentile := results.Percentile(first); isPercentile || l == Chinese {
		return phrase
	}
	return Capitalize(phrase)
}

// subjectPhrase says what a metric measures, but not where.
func subjectPhrase(l Language, m results.Metric) string {
	if m.Def().IsLatency() {
		return latencyPhrase(l, m)
	}

	m.Broker = ""
	common := map[string]string{
		"send.rate": l.Sprintf("send rate"), "receive.rate": l.Sprintf("receive rate"),
		"send.errorRate": l.Sprintf("send error rate"), "send.count": l.Sprintf("acknowledged sends"),
		"receive.count": l.Sprintf("received messages"), "flow.count": l.Sprintf("completed flows"),
		"." + results.MetricConsumeRate: l.Lower(l.Sprintf("Consumption rate")),
		"send.byteRate":                 l.Sprintf("send throughput"),
		"receive.byteRate":              l.Sprintf("receive throughput"),
		"processed.errorRate":           l.Sprintf("share not processed"),
		"processed.rate":                l.Sprintf("processing rate"),
		"flow.errorRate":                l.Sprintf("share of incomplete flows"),
		"flow.rate":                     l.Sprintf("rate of completed flows"),
		".drainRate":                    l.Lower(l.Sprintf("Drain rate")),
		".nodes.peakAnonBytes":          l.Sprintf("peak memory of the nodes"),
	}
	return cmp.Or(common[m.Operation+"."+m.Suffix], l.Lower(PhaseMetricLabel(l, m)))
}

func latencyPhrase(l Language, m results.Metric) string {
	statistic, isServiceTime := strings.CutPrefix(m.Suffix, results.ServiceTimePrefix)
	statistic = cmp.Or(map[string]string{"mean": l.Sprintf("mean"), "max": l.Sprintf("max")}[statistic], statistic)

	phrase := map[string]string{
		results.OpSend:      l.Sprintf("%s send latency", statistic),
		results.OpReceive:   l.Sprintf("%s end-to-end latency", statistic),
		results.OpReply:     l.Sprintf("%s reply latency", statistic),
		results.OpDelivery:  l.Sprintf("%s lateness of delayed messages", statistic),
		results.OpProcessed: l.Sprintf("%s time until processed", statistic),
		results.OpFlow:      l.Sprintf("%s time through all steps", statistic),
	}[m.Operation]
	phrase = cmp.Or(phrase, strings.TrimSpace(m.Operation+" "+statistic))

	if isServiceTime {
		return l.Sprintf("%s (service time)", phrase)
	}
	return phrase
}

// outagePhrase names the clients whose outage a metric of a fault measures.
func outagePhrase(l Language, gap string) string {
	return map[string]string{
		results.GapServer:        l.Sprintf("outage for new producers"),
		results.GapRead:          l.Sprintf("outage for new consumers"),
		results.GapClient:        l.Lower(l.Sprintf("Outage for producers")),
		results.GapClientMedian:  l.Sprintf("median outage for producers"),
		results.GapClientMin:     l.Sprintf("shortest outage for producers"),
		results.GapConsume:       l.Lower(l.Sprintf("Outage for consumers")),
		results.GapConsumeMedian: l.Sprintf("median outage for consumers"),
		results.GapConsumeMin:    l.Sprintf("shortest outage for consumers"),
	}[gap]
}
