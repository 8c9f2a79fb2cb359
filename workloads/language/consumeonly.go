package language

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// describesOnlyConsumers reports whether a workload has consumer groups, and no phase that sends.
func describesOnlyConsumers(root *object) bool {
	consumers := root.fields["consumers"]
	phases := root.fields["phases"]
	if consumers == nil || len(consumers.Entries) == 0 || phases == nil || len(phases.Entries) == 0 {
		return false
	}
	return !slices.ContainsFunc(phases.Entries, func(e entry) bool {
		return e.Value.Get("arrivals") != nil || e.Value.Get("messages") != nil
	})
}

// explainNeedsProducers returns an error message if t is about something that only the sender of a message knows.
func explainNeedsProducers(t workloads.Threshold) (message, hint i18n.Message) {
	switch scope := t.Def().Scope; {
	case scope == results.OfPhase, t.Metric == "lag.max",
		scope == results.OfLedger && slices.Contains(results.ConsumerOnlyCounts, t.Metric):
	case (t.Op == results.OpReceive || t.Op == results.OpDelivery) && t.Metric != "errorRate" && t.Metric != "offeredRate":
	default:
		return i18n.Sprintf("%s needs producers, and the workload only consumes", quote(t.Text)),
			i18n.Sprintf(
				"give a phase `arrivals`, or use `receive.rate`, `receive.p99`, `lag.max`, `PHASE.catchUp`, `gaps` or `duplicated`")
	}

	return i18n.None, i18n.None
}
