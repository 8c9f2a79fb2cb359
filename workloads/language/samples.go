package language

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// checkThreshold reports a threshold that could never be checked.
func (d *decoder) checkThreshold(t workloads.Threshold, where position) {
	if message, hint := d.explainUnmeasurable(t); !message.IsZero() {
		d.Report(where.at, where.path, message, hint)
		return
	}
	if t.Op != "" {
		d.checkSamples(t, where)
	}
}

// explainUnmeasurable returns an error message if t could not be checked even with longer phases.
func (d *decoder) explainUnmeasurable(t workloads.Threshold) (message, hint i18n.Message) {
	message, hint = explainMissing(d.plan, t)
	if message.IsZero() {
		message, hint = explainWrongGroup(d.plan, t)
	}
	if !message.IsZero() {
		return message, hint
	}

	for _, p := range d.plan.Phases {
		if p.Name == t.Phase && p.Warmup {
			return i18n.Sprintf("%s is a warm-up phase, which thresholds do not apply to", quote(t.Phase)),
				i18n.Sprintf("name another phase; %s", format.OneOf(d.measuredPhases()))
		}
	}

	if planned, _, known := d.plannedSamples(t); t.Op != "" && known && planned == 0 {
		return d.explainNoSamples(t)
	}
	return i18n.None, i18n.None
}

// explainMissing returns an error message if the metric of t needs a feature that the plan lacks.
func explainMissing(p *workloads.Plan, t workloads.Threshold) (message, hint i18n.Message) {
	concerns := func(words ...string) bool { return slices.Contains(words, t.Metric) || slices.Contains(words, t.Op) }
	isReadBack := slices.Contains(defaultCounts, t.Metric) && canCount(p, t.Metric)
	needsReaders := results.IsOfConsumers(t.Op) || (t.Def().Has(results.NeedsConsumers|results.ByGroup) && !isReadBack)
	switch {
	case isOfProgress(t):
		return explainMissingProgress(p, t)
	case p.ObservesOnly():
		return explainNeedsClients(t)
	case p.ConsumesOnly():
		return explainNeedsProducers(t)
	case concerns(results.KindGap):
		return i18n.Sprintf("`gaps` applies to a workload that only consumes"),
			i18n.Sprintf("use `lost`, which checks each acknowledged message")
	case needsReaders && len(p.Consumers) == 0:
		return i18n.Sprintf("%s needs a consumer group, and there is none", quote(t.Text)),
			i18n.Sprintf("add `consumers`, or leave out the threshold")
	case concerns(results.KindOutOfOrder, results.MetricOutOfOrderInQueue) &&
		!slices.ContainsFunc(p.Producers, func(g workloads.Producer) bool { return g.Ordered }):
		return i18n.Sprintf("`outOfOrder` needs ordered messages, and no producer group sends any"),
			i18n.Sprintf("write `ordered: true` and `keys: uniform` in a producer group, or leave out the threshold")
	case concerns("delivery", "early") && !p.Uses(workloads.DelayLevels, workloads.Timers):
		return i18n.Sprintf("%s needs delayed messages, and no producer group has a `delay`", quote(t.Text)),
			i18n.Sprintf("write `delay: 5s` in a producer group, or leave out the threshold")
	case concerns("rolledBack", "visible") && !p.Uses(workloads.Transactions):
		return i18n.Sprintf("%s needs transactions, and no producer group has any", quote(t.Metric)),
			i18n.Sprintf("write `transaction: {commit: 90%%, rollback: 10%%}` in a producer group, or leave out the threshold")
	case concerns(results.KindOverRetried) && !limitsRetries(p):
		return i18n.Sprintf("`overRetried` needs a consumer group that fails messages and does not pop"),
			i18n.Sprintf("add `fail` to such a group, or leave out the threshold")
	case concerns("reply") && !p.Uses(workloads.Requests):
		return i18n.Sprintf("`reply` needs requests, and no producer group sends any"),
			i18n.Sprintf("write `request: true` in a producer group, or leave out the threshold")
	case concerns("replayed", "notReplayed") && !p.Uses(workloads.Rewinds):
		return i18n.Sprintf("%s needs a rewind, and no phase has one", quote(t.Metric)),
			i18n.Sprintf("add one to the `events` of a phase, or leave out the threshold")
	}

	return i18n.None, i18n.None
}

// explainWrongGroup returns an error message if none of the consumer groups that t covers has its metric.
func explainWrongGroup(p *workloads.Plan, t workloads.Threshold) (message, hint i18n.Message) {
	lacks := func(has func(*workloads.Consumer) bool) bool {
		return !slices.ContainsFunc(p.Consumers, func(c workloads.Consumer) bool {
			return (t.Group == "" || t.Group == c.Name) && has(&c)
		})
	}
	matches := func(c *workloads.Consumer) bool { return c.Match != nil }
	receivesOwn := func(c *workloads.Consumer) bool { return c.Match == nil }

	flowEnds := slices.DeleteFunc(slices.Clone(p.Consumers), func(c workloads.Consumer) bool { return !p.EndsFlow(&c) })
	isOfResults := slices.Contains(results.ResultCounts, t.Metric)
	isOfGroupsLedger := t.Group != "" && t.Def().Scope == results.OfLedger
	switch {
	case t.Op == results.OpFlow && lacks(p.EndsFlow):
		return i18n.Sprintf("`flow` is measured by the last group of a chain, and by a group with `match`"),
			i18n.Sprintf("name such a group, or use `processed` for the time of a single group")
	case t.Op == results.OpFlow && t.Group == "" && len(flowEnds) > 1:
		return i18n.Sprintf("flows end in several groups, and a sum of them would describe none"),
			i18n.Sprintf("name one, as in `%s.flow.%s`", flowEnds[0].Name, t.Metric)
	case isOfResults && lacks(matches):
		return i18n.Sprintf("%s needs a consumer group with `match`", quote(t.Metric)),
			i18n.Sprintf("for the run's own messages, use `lost` and `duplicated`")
	case t.Op == results.OpFlow, isOfResults:
	case (results.IsOfConsumers(t.Op) || isOfGroupsLedger) && lacks(receivesOwn):
		return i18n.Sprintf("%s is about the run's own messages, and a group with `match` receives only results", quote(t.Text)),
			i18n.Sprintf("use `flow`, `noResult` or `severalResults`")
	}

	return i18n.None, i18n.None
}

// explainNeedsProducers returns an error message if t is about something that only the sender of a message knows.
func explainNeedsProducers(t workloads.Threshold) (message, hint i18n.Message) {
	scope := t.Def().Scope
	isConsumerCount := scope == results.OfLedger && slices.Contains(results.ConsumerOnlyCounts, t.Metric)
	isOfDeliveries := (t.Op == results.OpReceive || t.Op == results.OpDelivery) && !countsAttempts(t)
	if isConsumerCount || isOfDeliveries {
		return i18n.None, i18n.None
	}

	return i18n.Sprintf("%s needs producers, and the workload only consumes", quote(t.Text)),
		i18n.Sprintf("give a phase `arrivals`, or use `receive.rate`, `receive.p99`, `lag.max`, `PHASE.catchUp`, " +
			"`gaps` or `duplicated`")
}

// countsAttempts reports whether the metric of t counts the messages that were due, whether or not they got through.
func countsAttempts(t workloads.Threshold) bool {
	return t.Metric == "errorRate" || t.Metric == "offeredRate"
}

// describeScope names the phase of t, or the whole workload.
func describeScope(t workloads.Threshold) i18n.Message {
	if t.Phase == "" {
		return i18n.Sprintf("the workload")
	}
	return i18n.Sprintf("phase %s", quote(t.Phase))
}

// HasEnoughSamples reports whether a workload with the plan p could have a threshold on a percentile.
func HasEnoughSamples(p *workloads.Plan, t workloads.Threshold) bool {
	d := &decoder{plan: p}
	d.checkSamples(t, position{})
	return d.Errors() == nil
}

// checkSamples reports a percentile for which there will be too few messages.
func (d *decoder) checkSamples(t workloads.Threshold, where position) {
	planned, length, known := d.plannedSamples(t)
	if !known {
		return
	}

	quantile, _ := results.Percentile(t.Metric)
	required := float64(results.MinSamples(quantile))
	perWindow := planned * t.Window.Seconds() / length.Seconds()

	switch {
	case planned < 1:
		message, hint := d.explainNoSamples(t)
		d.Report(where.at, where.path, message, hint)
	case t.Window > 0 && perWindow < required:
		d.Report(where.at, where.path,
			i18n.Sprintf("%s needs %s {message|messages}; %s plans %s in %s",
				quote(t.Metric), format.Count(required), describeScope(t), format.Count(perWindow), t.Window),
			i18n.Sprintf("use a lower percentile or a longer window, or plan more messages"))
	case planned < required:
		d.Report(where.at, where.path,
			i18n.Sprintf("%s needs %s {message|messages}; %s plans %s",
				quote(t.Metric), format.Count(required), describeScope(t), format.Count(planned)),
			i18n.Sprintf("use a lower percentile, or plan more messages"))
	}
}

// explainNoSamples returns the error message for a threshold without any samples.
func (d *decoder) explainNoSamples(t workloads.Threshold) (message, hint i18n.Message) {
	// The error rate covers every message that is sent, and the count those that are acknowledged.
	samplesOf := func(metric string) float64 {
		planned, _, _ := d.plannedSamples(workloads.Threshold{Op: t.Op, Metric: metric, Phase: t.Phase, Group: t.Group})
		return planned
	}
	isAnySent := samplesOf("errorRate") >= 1

	switch {
	case !isAnySent && t.Group != "":
		return i18n.Sprintf("no message of group %s is sent in %s, so %s has no value there",
			quote(t.Group), describeScope(t), quote(t.Metric)), i18n.Sprintf("name another phase or group")
	case !isAnySent:
		return i18n.Sprintf("nothing is sent in %s, so %s has no value there", describeScope(t), quote(t.Metric)),
			format.OneOf(d.measuredPhases())
	case samplesOf("count") < 1:
		return i18n.Sprintf("%s would have no samples: one-way sends are not acknowledged", quote(t.Op+"."+t.Metric)),
			i18n.Sprintf("measure them at a consumer group, for example with `receive.rate` or `receive.p99`")
	}

	kind := i18n.Sprintf("requests")
	op := "reply"
	if t.Op == "receive" {
		kind = i18n.Sprintf("delayed messages")
		op = "delivery"
	}

	return i18n.Sprintf("%s would have no samples: there are only %s, whose latency counts as %s", quote(t.Op+"."+t.Metric), kind,
		quote(op)), i18n.Sprintf("use %s", quote(op+"."+t.Metric))
}

// plannedSamples returns the number of messages that a threshold covers, and the time over which they are sent.
// known is false if the number depends on a closed loop or on a sequence.
func (d *decoder) plannedSamples(t workloads.Threshold) (planned float64, length time.Duration, known bool) {
	known = !d.sendsNothing
	isOfDrain := slices.ContainsFunc(d.plan.Phases, func(p workloads.Phase) bool { return p.Name == t.Phase && p.Drain })
	isConsumerRate := (t.Metric == "rate" || t.Metric == "byteRate") && results.IsOfConsumers(t.Op)
	if isConsumerRate && !isOfDrain {
		t.Phase = "" // consumers also receive the messages of earlier phases
	}

	for _, p := range d.plan.Phases {
		if !coversPhase(t.Phase, p) {
			continue
		}
		if t.Phase != "" || len(p.Arrivals) > 0 {
			length += p.Duration
		}

		for _, a := range p.Arrivals {
			share := d.shareOf(t, a.Producer)
			planned += a.Planned(p.Duration) * share
			dependsOnTarget := a.Process == workloads.Closed || p.Sequential
			known = known && (!dependsOnTarget || share == 0)
		}
	}

	return planned, length, known
}

// coversPhase reports whether a threshold on the phase with this name applies to a phase. "" stands for all but warm-ups.
func coversPhase(name string, phase workloads.Phase) bool {
	return phase.Name == name || (name == "" && !phase.Warmup)
}

// shareOf returns the share of a producer group's messages that a threshold covers.
func (d *decoder) shareOf(t workloads.Threshold, producer string) float64 {
	i := slices.Index(d.producerNames(), producer)
	if i < 0 {
		return 0
	}

	p := d.plan.Producers[i]
	share := d.directShare(t, &p)

	// The steps that consume the group's messages send them again.
	for _, c := range d.plan.Consumers {
		if c.Publish != nil && c.Topic == p.Topic && share == 0 {
			share = d.receivedShare(c.Name, &p) * c.Publish.Share * d.shareOf(t, c.Name)
		}
	}
	return share
}

// directShare is shareOf without the messages that steps publish.
func (d *decoder) directShare(t workloads.Threshold, p *workloads.Producer) float64 {
	switch {
	case t.Op == "reply" && !p.Request:
		return 0
	case t.Op == "delivery":
		return d.receivedShare(t.Group, p) * p.Delay.Share
	case t.Op == "receive" && t.Def().IsLatency(): // the latency of delayed messages counts as delivery
		return d.receivedShare(t.Group, p) * (1 - p.Delay.Share)
	case results.IsOfConsumers(t.Op):
		return d.receivedShare(t.Group, p)
	case t.Group != "" && t.Group != p.Name:
		return 0
	case t.Op == "send" && p.OneWay && !countsAttempts(t):
		return 0
	case t.Op == "send" && p.Request && t.Def().IsLatency(): // the latency of requests counts as reply
		return 0
	}

	return 1
}

// receivedShare returns the share of a producer group's messages that match a consumer group's topic and tags.
func (d *decoder) receivedShare(group string, p *workloads.Producer) float64 {
	i := slices.Index(d.consumerNames(), group)
	if i < 0 {
		return 1
	}

	c := d.plan.Consumers[i]
	if c.Match != nil && c.Match.Topic == p.Topic {
		return 1
	}
	if c.Topic != p.Topic {
		return 0
	}
	if c.Tags == "*" || c.Tags == "" {
		return 1
	}

	all, wanted := 0., 0.
	for _, tag := range p.EffectiveTags() {
		all += tag.Weight
		if slices.Contains(workloads.SelectedTags(c.Tags), tag.Name) {
			wanted += tag.Weight
		}
	}

	if all == 0 {
		return 0
	}
	return wanted / all
}
