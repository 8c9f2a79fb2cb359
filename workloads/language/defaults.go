package workloads

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// DefaultErrorRate is the share of the sends that may fail unless the workload allows more.
const DefaultErrorRate = 0.01

// defaultCounts lists the counts that a default check limits to 0.
var defaultCounts = slices.Concat(
	[]string{
		results.KindLost, results.KindCorrupt, results.KindMisrouted, results.KindVisible, results.KindEarly, results.MetricUnrecovered,
	},
	results.ConsistencyChecks,
	[]string{results.MetricFailedEvents},
)

// addDefaultThresholds appends the default checks; docs/concepts/verdicts.md lists them.
func (d *decoder) addDefaultThresholds() {
	p := d.plan
	d.noteLooserThresholds()

	// Nothing replaces these two, because a run in which nothing got through must not pass.
	acknowledged := Threshold{Text: "send.count > 0", Op: results.OpSend, Metric: "count", Cmp: ">"}
	planned, _, known := d.plannedSamples(acknowledged)
	if !p.ConsumesOnly() && (planned > 0 || !known) {
		p.addDefault(acknowledged)
	} else if len(p.Consumers) > 0 {
		p.addDefault(Threshold{Text: "receive.count > 0", Op: results.OpReceive, Metric: "count", Cmp: ">"})
	}

	for _, phase := range p.Phases {
		isChecked := func(a Arrivals) bool { return !p.LimitsErrors(phase.Name, a.Producer, "") }
		if !phase.Warmup && slices.ContainsFunc(phase.Arrivals, isChecked) {
			p.addDefault(Threshold{
				Text:   "send.errorRate <= 1%",
				Op:     results.OpSend,
				Metric: "errorRate",
				Cmp:    "<=",
				Value:  DefaultErrorRate,
				Unit:   "ratio",
			})
		}
	}

	for _, metric := range defaultCounts {
		if p.canCount(metric) {
			p.addDefaultCount(metric)
		}
	}
}

// addDefault appends a default check, unless the plan has the same threshold already.
func (p *Plan) addDefault(t Threshold) {
	t.Default = true
	if !slices.ContainsFunc(p.Thresholds, func(own Threshold) bool { return own.Text == t.Text }) {
		p.Thresholds = append(p.Thresholds, t)
	}
}

// addDefaultCount appends the default check on a count, for the consumer groups in which no threshold replaces it.
func (p *Plan) addDefaultCount(metric string) {
	isReplaced := func(group string) bool {
		return slices.ContainsFunc(p.Thresholds, func(t Threshold) bool {
			return t.ReplacesDefault && t.Metric == metric && t.Group == group
		})
	}
	if isReplaced("") {
		return
	}
	if !slices.ContainsFunc(p.Consumers, func(c Consumer) bool { return isReplaced(c.Name) }) {
		p.addDefault(Threshold{Text: metric + " == 0", Metric: metric, Cmp: "=="})
		return
	}

	for _, c := range p.Consumers {
		if !isReplaced(c.Name) {
			p.addDefault(Threshold{Text: c.Name + "." + metric + " == 0", Group: c.Name, Metric: metric, Cmp: "=="})
		}
	}
}

// canCount reports whether a run of the plan can have a violation of one of defaultCounts.
func (p *Plan) canCount(metric string) bool {
	switch {
	case metric == results.MetricFailedEvents:
		return p.changesGroups()
	case p.ConsumesOnly():
		return metric == results.KindCorrupt || metric == results.MetricUnrecovered
	case len(p.Consumers) == 0:
		return slices.Contains([]string{results.KindLost, results.KindCorrupt, results.KindOffsetConflict, results.MetricUnrecovered},
			metric)
	}

	return slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.CanViolate(metric) })
}

// changesGroups reports whether the plan rewinds a consumer group, or starts a member during the load.
func (p *Plan) changesGroups() bool {
	changesGroup := func(e Event) bool { return e.Rewind != nil || len(e.Members) > 0 }
	return slices.ContainsFunc(p.Phases, func(phase Phase) bool { return slices.ContainsFunc(phase.Events, changesGroup) }) ||
		slices.ContainsFunc(p.Consumers, func(c Consumer) bool { return c.Churn.Period > 0 })
}

// defaultLimit returns the highest value that the default check on a threshold's metric allows. ok is false if the metric
// has no default check that a threshold can replace.
func (t Threshold) defaultLimit() (limit float64, ok bool) {
	if t.Metric == "errorRate" && (t.Op == results.OpSend || t.Op == results.OpReply) {
		return DefaultErrorRate, true
	}
	return 0, slices.Contains(defaultCounts, t.Metric)
}

func (o *object) readReplacesDefault(t *Threshold) {
	t.ReplacesDefault = o.flag("replacesDefault", false)
	if _, ok := t.defaultLimit(); t.ReplacesDefault && !ok {
		o.reject("replacesDefault", i18n.Sprintf("there is no default check that %s could replace", quote(t.Text)),
			i18n.Sprintf("leave out `replacesDefault`"))
	}
}

// noteLooserThresholds notes each threshold that allows more than a default check, which still applies.
func (d *decoder) noteLooserThresholds() {
	for _, t := range d.plan.Thresholds {
		limit, hasDefault := t.defaultLimit()
		isLooser := t.Value > limit && (t.Cmp == "<" || t.Cmp == "<=")
		if hasDefault && isLooser && !t.ReplacesDefault && t.Window == 0 {
			d.plan.Notes = append(d.plan.Notes, i18n.Sprintf("%s is looser than a default check, which still applies; "+
				"to loosen that check, write `{threshold: %s, replacesDefault: true}`", quote(t.Text), t.Text))
		}
	}
}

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
		return p.Delay.enabled()
	case results.KindOutOfOrder:
		return p.Ordered
	}

	return true
}
