package language

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// defaultCounts lists the counts that a default check limits to 0.
var defaultCounts = slices.Concat(
	[]string{
		results.KindLost, results.KindCorrupt, results.KindMisrouted, results.KindVisible, results.KindEarly, results.KindOverRetried,
		results.MetricUnrecovered,
	},
	results.ConsistencyChecks,
	[]string{results.MetricFailedEvents},
)

// addDefaultThresholds appends the default checks; docs/concepts/verdicts.md lists them.
func (d *decoder) addDefaultThresholds() {
	p := d.plan
	d.noteLooserThresholds()

	// Nothing replaces these two, because a run in which nothing got through must not pass.
	acknowledged := workloads.Threshold{Text: "send.count > 0", Op: results.OpSend, Metric: "count", Cmp: ">"}
	planned, _, known := d.plannedSamples(acknowledged)
	measuresReceive := func(c workloads.Consumer) bool { return c.Match == nil } // the others measure only flows
	if len(p.Producers) > 0 && (planned > 0 || !known) {
		addDefault(p, acknowledged)
	} else if slices.ContainsFunc(p.Consumers, measuresReceive) {
		addDefault(p, workloads.Threshold{Text: "receive.count > 0", Op: results.OpReceive, Metric: "count", Cmp: ">"})
	}

	if p.ObservesOnly() {
		addDefaultConsumption(p)
	}

	for _, c := range p.Consumers {
		if c.Match != nil { // a service that has returned nothing must not pass either
			addDefault(p, workloads.Threshold{
				Text: c.Name + ".flow.count > 0", Group: c.Name, Op: results.OpFlow, Metric: "count", Cmp: ">",
			})
		}
	}

	for _, phase := range p.Phases {
		isChecked := func(a workloads.Arrivals) bool { return !p.LimitsErrors(phase.Name, a.Producer, "") }
		if !phase.Warmup && slices.ContainsFunc(phase.Arrivals, isChecked) {
			addDefault(p, workloads.Threshold{
				Text:   "send.errorRate <= 1%",
				Op:     results.OpSend,
				Metric: "errorRate",
				Cmp:    "<=",
				Value:  workloads.DefaultErrorRate,
				Unit:   "ratio",
			})
		}
	}

	for _, metric := range defaultCounts {
		if canCount(p, metric) {
			addDefaultCount(p, metric)
		}
	}
	for _, group := range p.Watched {
		addDefaultDeadLetters(p, group)
	}
}

// addDefaultDeadLetters appends the default check on a watched group that gets messages of the run.
func addDefaultDeadLetters(p *workloads.Plan, group workloads.WatchedGroup) {
	sendsToGroup := func(g workloads.Producer) bool { return g.Topic == group.Topic }
	replaces := func(t workloads.Threshold) bool {
		return t.ReplacesDefault && limitsDeadLetters(t) && (t.Group == "" || t.Group == group.Name)
	}

	if slices.ContainsFunc(p.Producers, sendsToGroup) && !slices.ContainsFunc(p.Thresholds, replaces) {
		const metric = results.MetricOwnDeadLetters
		addDefault(p, workloads.Threshold{Text: group.Name + "." + metric + " == 0", Group: group.Name, Metric: metric, Cmp: "=="})
	}
}

func limitsDeadLetters(t workloads.Threshold) bool {
	return t.Metric == results.MetricDeadLetters || t.Metric == results.MetricOwnDeadLetters
}

// addDefaultConsumption keeps an observation from passing if a watched group has consumed nothing.
func addDefaultConsumption(p *workloads.Plan) {
	for _, w := range p.Watched {
		addDefault(p, workloads.Threshold{
			Text: w.Name + ".consumeRate > 0/s", Group: w.Name, Metric: results.MetricConsumeRate, Cmp: ">", Unit: "/s",
		})
	}
}

// addDefault appends a default check, unless the plan has the same threshold already.
func addDefault(p *workloads.Plan, t workloads.Threshold) {
	t.Default = true
	if !slices.ContainsFunc(p.Thresholds, func(own workloads.Threshold) bool { return own.Text == t.Text }) {
		p.Thresholds = append(p.Thresholds, t)
	}
}

// addDefaultCount appends the default check on a count, for the consumer groups in which no threshold replaces it.
func addDefaultCount(p *workloads.Plan, metric string) {
	isReplaced := func(group string) bool {
		return slices.ContainsFunc(p.Thresholds, func(t workloads.Threshold) bool {
			return t.ReplacesDefault && t.Metric == metric && t.Group == group
		})
	}
	if isReplaced("") {
		return
	}
	if !slices.ContainsFunc(p.Consumers, func(c workloads.Consumer) bool { return isReplaced(c.Name) }) {
		addDefault(p, workloads.Threshold{Text: metric + " == 0", Metric: metric, Cmp: "=="})
		return
	}

	for _, c := range p.Consumers {
		if !isReplaced(c.Name) {
			addDefault(p, workloads.Threshold{Text: c.Name + "." + metric + " == 0", Group: c.Name, Metric: metric, Cmp: "=="})
		}
	}
}

// canCount reports whether a run of the plan can have a violation of one of defaultCounts.
func canCount(p *workloads.Plan, metric string) bool {
	switch {
	case metric == results.MetricFailedEvents:
		return changesGroups(p)
	case p.ObservesOnly():
		return metric == results.MetricUnrecovered
	case p.ConsumesOnly():
		return metric == results.KindCorrupt || metric == results.MetricUnrecovered
	case metric == results.KindVisible: // the read-back can find such a message without any consumer
		return p.Uses(workloads.Transactions)
	case metric == results.KindOverRetried:
		return limitsRetries(p)
	case metric == results.KindMisrouted: // also to a group that reads a service's results
		return len(p.Consumers) > 0
	case !p.ReceivesOwnMessages():
		return slices.Contains([]string{results.KindLost, results.KindCorrupt, results.KindOffsetConflict, results.MetricUnrecovered},
			metric)
	}

	return slices.ContainsFunc(p.Producers, func(g workloads.Producer) bool { return g.CanViolate(metric) })
}

// changesGroups reports whether the plan rewinds a consumer group, or starts a member during the load.
func changesGroups(p *workloads.Plan) bool {
	changesGroup := func(e workloads.Event) bool { return e.Rewind != nil || e.Crash != nil || len(e.Members) > 0 }
	return slices.ContainsFunc(p.Phases, func(phase workloads.Phase) bool {
		return slices.ContainsFunc(phase.Events, changesGroup)
	}) ||
		slices.ContainsFunc(p.Consumers, func(c workloads.Consumer) bool { return c.Churn.Period > 0 })
}

// defaultLimit returns the highest value that the default check on a threshold's metric allows. ok is false if the metric
// has no default check that a threshold can replace.
func defaultLimit(t workloads.Threshold) (limit float64, ok bool) {
	if t.Metric == "errorRate" && (t.Op == results.OpSend || t.Op == results.OpReply) {
		return workloads.DefaultErrorRate, true
	}
	return 0, slices.Contains(defaultCounts, t.Metric) || limitsDeadLetters(t)
}

func (o *object) readReplacesDefault(t *workloads.Threshold) {
	t.ReplacesDefault = o.flag("replacesDefault", false)
	if _, ok := defaultLimit(*t); t.ReplacesDefault && !ok {
		o.reject("replacesDefault", i18n.Sprintf("there is no default check that %s could replace", quote(t.Text)),
			i18n.Sprintf("leave out `replacesDefault`"))
	}
}

// noteLooserThresholds notes each threshold that allows more than a default check, which still applies.
func (d *decoder) noteLooserThresholds() {
	for _, t := range d.plan.Thresholds {
		limit, hasDefault := defaultLimit(t)
		isLooser := t.Value > limit && (t.Cmp == "<" || t.Cmp == "<=")
		hasDefault = hasDefault && (!limitsDeadLetters(t) || d.plan.LoadsApplication())
		if hasDefault && isLooser && !t.ReplacesDefault && t.Window == 0 {
			d.plan.Notes = append(d.plan.Notes, i18n.Sprintf("%s is looser than a default check, which still applies; "+
				"to loosen that check, write `{threshold: %s, replacesDefault: true}`", quote(t.Text), t.Text))
		}
	}
}

// limitsRetries reports whether a broker may have to apply the maxReconsume of some consumer group.
func limitsRetries(p *workloads.Plan) bool {
	return slices.ContainsFunc(p.Consumers, func(c workloads.Consumer) bool { return p.MayFail(&c) && c.Mode != workloads.Pop })
}
