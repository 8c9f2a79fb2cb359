package language

import (
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// checkPlan reports the errors that involve more than one section. It skips checks that would only repeat an
// earlier error.
func (d *decoder) checkPlan(root *node) {
	if d.incomplete {
		return
	}

	d.checkUnused(root)
	if d.ErrorCount() > 0 {
		return
	}

	d.checkTopicCounts(root)
	d.checkLoad(root)
	d.checkGroups(root)

	for i, t := range d.plan.Thresholds {
		d.checkThreshold(t, d.thresholdAt[i])
	}
}

// checkUnused reports topics without a producer, and producer groups without arrivals.
func (d *decoder) checkUnused(root *node) {
	d.checkTopics(root)

	if producers := root.Get("producers"); producers != nil && len(d.plan.Phases) > 0 && !d.HasErrorIn("phases") {
		for _, e := range producers.Entries {
			if !d.hasArrivals[e.Key] {
				d.Report(e.At, "producers."+e.Key, i18n.Sprintf("producer group %s has no arrivals in any phase", quote(e.Key)),
					i18n.Sprintf("write `arrivals` in a phase, or leave out the group"))
			}
		}
	}
}

func (d *decoder) checkTopics(root *node) {
	topics := root.Get("topics")
	if topics == nil || d.HasErrorIn("producers") || d.HasErrorIn("consumers") {
		return
	}

	for _, e := range topics.Entries {
		read := slices.ContainsFunc(d.plan.Consumers, func(c workloads.Consumer) bool { return c.Topic == e.Key })
		if len(d.producersOf(e.Key)) == 0 && !read {
			d.Report(e.At, "topics."+e.Key, i18n.Sprintf("topic %s is not used", quote(e.Key)),
				i18n.Sprintf("write its name as the `topic` of a producer group, or leave it out"))
		}
	}
}

// checkLoad reports a plan without any load, or with too many messages.
func (d *decoder) checkLoad(root *node) {
	total, measured := 0., 0.
	for _, p := range d.plan.Phases {
		for _, a := range p.Arrivals {
			n := p.Planned(a)
			if a.Process == workloads.Closed {
				n = max(n, 1) // the number is not known; at least one
			}
			total += n
			if !p.Warmup {
				measured += n
			}
		}

		if d.consumesOnly && !p.Warmup {
			measured++
		}
	}

	at := root.At
	if i := root.Index("phases"); i >= 0 {
		at = root.Entries[i].At
	}

	switch length := d.plan.Duration(); {
	case total > workloads.MaxMessages:
		d.Report(at, "phases", i18n.Sprintf("the phases send %s messages; the ledger can account for at most %s", format.Count(total),
			format.Count(workloads.MaxMessages)), i18n.Sprintf("lower the rates or the durations, or set `intensity` or `scale`"))
	case measured < 1:
		d.Report(at, "phases", i18n.Sprintf("there is nothing to measure: no message is sent outside the warm-up"),
			i18n.Sprintf("give a phase `arrivals`, for example `arrivals: 500/s`"))
	case d.plan.Intensity != 1 && !slices.ContainsFunc(d.plan.Phases, func(p workloads.Phase) bool {
		mean, _ := p.ScalableRates()
		return mean > 0
	}):
		d.Report(at, "phases", i18n.Sprintf("`intensity` multiplies rates, and no phase has one"),
			i18n.Sprintf("leave it out; it does not change `max`, closed loops or traces of single arrivals"))
	case length > workloads.MaxDuration:
		d.Report(at, "phases", i18n.Sprintf("the phases take %s; at most %s is possible", length, workloads.MaxDuration), i18n.None)
	}
}

// checkGroups reports consumer groups without members, requests to which nobody replies, and missing priorities.
func (d *decoder) checkGroups(root *node) {
	for _, c := range d.plan.Consumers {
		if members := d.plan.MaxMembers(&c); members == 0 {
			d.Report(spanOf(root, "consumers", c.Name), "consumers."+c.Name,
				i18n.Sprintf("consumer group %s never has a member", quote(c.Name)),
				i18n.Sprintf("give it `members`, or a phase with `members: {%s: 1}`", c.Name))
		} else if c.Slow.Members > members {
			d.Report(spanOf(root, "consumers", c.Name), "consumers."+c.Name,
				i18n.Sprintf("`slow` asks for %d members, and the group has at most %d", c.Slow.Members, members), i18n.None)
		}
	}

	for _, p := range d.plan.Producers {
		at := spanOf(root, "producers", p.Name)
		path := "producers." + p.Name
		replies := func(c workloads.Consumer) bool { return c.Topic == p.Topic && c.Reply.Kind != "" }
		if p.Request && !slices.ContainsFunc(d.plan.Consumers, replies) {
			d.Report(at, path, i18n.Sprintf("no consumer group replies to the requests of producer group %s", quote(p.Name)),
				i18n.Sprintf("give a consumer group of topic %s a `reply`, for example `reply: 128B`", quote(p.Topic)))
		}
		if p.Priority == nil && d.plan.HasPriorities(p.Topic) {
			d.Report(at, path, i18n.Sprintf("topic %s has priorities, and producer group %s has none", quote(p.Topic), quote(p.Name)),
				i18n.Sprintf("write `priority: 0` for the lowest"))
		}

		d.checkConcurrency(p, at, path)
	}
}

// checkConcurrency reports closed loops without responses, or with more senders than may be in flight.
func (d *decoder) checkConcurrency(p workloads.Producer, at span, path string) {
	for _, ph := range d.plan.Phases {
		for _, a := range ph.Arrivals {
			if a.Producer == p.Name && a.Process == workloads.Closed && p.OneWay {
				d.Report(at, path,
					i18n.Sprintf("phase %s waits for responses, and producer group %s sends one-way", quote(ph.Name), quote(p.Name)),
					i18n.Sprintf("give the phase a rate in place of `max` or `closedLoop`"))
				return
			}

			if a.Producer == p.Name && a.Concurrency > p.Count*p.MaxInFlight {
				d.Report(at, path,
					i18n.Sprintf("phase %s needs %s senders, but producer group %s allows only %s in flight", quote(ph.Name),
						format.Count(float64(a.Concurrency)), quote(p.Name), format.Count(float64(p.Count*p.MaxInFlight))),
					i18n.Sprintf("raise `count` or `maxInFlight`, or lower `closedLoop`"))
				return
			}
		}
	}
}

// spanOf returns the position of a name in a section, or that of the file if it is not there.
func spanOf(root *node, section, name string) span {
	if s := root.Get(section); s != nil {
		if i := s.Index(name); i >= 0 {
			return s.Entries[i].At
		}
	}
	return root.At
}

// explainMissing returns an error message if the metric of t needs a feature that the plan lacks.
func explainMissing(p *workloads.Plan, t workloads.Threshold) (message, hint i18n.Message) {
	in := func(words ...string) bool { return slices.Contains(words, t.Metric) || slices.Contains(words, t.Op) }
	isReadBack := slices.Contains(defaultCounts, t.Metric) && canCount(p, t.Metric)
	needsReaders := in("receive", "delivery") || (t.Def().Has(results.NeedsConsumers|results.ByGroup) && !isReadBack)
	switch {
	case p.ConsumesOnly():
		return explainNeedsProducers(t)
	case in(results.KindGap):
		return i18n.Sprintf("`gaps` applies to a workload that only consumes"),
			i18n.Sprintf("use `lost`, which checks each acknowledged message")
	case needsReaders && len(p.Consumers) == 0:
		return i18n.Sprintf("%s needs a consumer group, and there is none", quote(t.Text)),
			i18n.Sprintf("add `consumers`, or leave out the threshold")
	case in("outOfOrder") && !slices.ContainsFunc(p.Producers, func(g workloads.Producer) bool { return g.Ordered }):
		return i18n.Sprintf("`outOfOrder` needs ordered messages, and no producer group sends any"),
			i18n.Sprintf("write `ordered: true` and `keys: uniform` in a producer group, or leave out the threshold")
	case in("delivery", "early") && !p.Uses(workloads.DelayLevels, workloads.Timers):
		return i18n.Sprintf("%s needs delayed messages, and no producer group has a `delay`", quote(t.Text)),
			i18n.Sprintf("write `delay: 5s` in a producer group, or leave out the threshold")
	case in("rolledBack", "visible") && !p.Uses(workloads.Transactions):
		return i18n.Sprintf("%s needs transactions, and no producer group has any", quote(t.Metric)),
			i18n.Sprintf("write `transaction: {commit: 90%%, rollback: 10%%}` in a producer group, or leave out the threshold")
	case in("reply") && !p.Uses(workloads.Requests):
		return i18n.Sprintf("`reply` needs requests, and no producer group sends any"),
			i18n.Sprintf("write `request: true` in a producer group, or leave out the threshold")
	case in("replayed", "notReplayed") && !p.Uses(workloads.Rewinds):
		return i18n.Sprintf("%s needs a rewind, and no phase has one", quote(t.Metric)),
			i18n.Sprintf("add one to the `events` of a phase, or leave out the threshold")
	}

	return i18n.None, i18n.None
}

// checkThreshold reports a threshold that could never be checked.
func (d *decoder) checkThreshold(t workloads.Threshold, c position) {
	if message, hint := d.explainUnmeasurable(t); !message.IsZero() {
		d.Report(c.at, c.path, message, hint)
		return
	}
	if t.Op != "" {
		d.checkSamples(t, c)
	}
}

// explainUnmeasurable returns an error message if t could not be checked even with longer phases.
func (d *decoder) explainUnmeasurable(t workloads.Threshold) (message, hint i18n.Message) {
	message, hint = explainMissing(d.plan, t)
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

// describeScope names the phase of t, or the whole workload.
func describeScope(t workloads.Threshold) i18n.Message {
	if t.Phase == "" {
		return i18n.Sprintf("the workload")
	}
	return i18n.Sprintf("phase %s", quote(t.Phase))
}

// checkSamples reports a percentile for which there will be too few messages.
func (d *decoder) checkSamples(t workloads.Threshold, c position) {
	planned, length, known := d.plannedSamples(t)
	q, _ := results.Percentile(t.Metric)

	where := describeScope(t)
	required := float64(results.MinSamples(q))
	switch {
	case !known:
	case planned < 1:
		message, hint := d.explainNoSamples(t)
		d.Report(c.at, c.path, message, hint)
	case t.Window > 0 && planned*t.Window.Seconds()/length.Seconds() < required:
		d.Report(c.at, c.path, i18n.Sprintf("%s needs %s messages; %s plans %s in %s", quote(t.Metric), format.Count(required), where,
			format.Count(planned*t.Window.Seconds()/length.Seconds()), t.Window),
			i18n.Sprintf("use a lower percentile or a longer window, or plan more messages"))
	case planned < required:
		d.Report(c.at, c.path, i18n.Sprintf("%s needs %s messages; %s plans %s", quote(t.Metric), format.Count(required), where,
			format.Count(planned)), i18n.Sprintf("use a lower percentile, or plan more messages"))
	}
}

// explainNoSamples returns the error message for a threshold without any samples.
func (d *decoder) explainNoSamples(t workloads.Threshold) (message, hint i18n.Message) {
	of := workloads.Threshold{Op: t.Op, Metric: "count", Phase: t.Phase, Group: t.Group}
	if sent, _, _ := d.plannedSamples(workloads.Threshold{Op: t.Op, Metric: "errorRate", Phase: t.Phase, Group: t.Group}); sent >= 1 {
		if acked, _, _ := d.plannedSamples(of); acked < 1 {
			return i18n.Sprintf("%s would have no samples: one-way sends are not acknowledged", quote(t.Op+"."+t.Metric)),
				i18n.Sprintf("measure them at a consumer group, for example with `receive.rate` or `receive.p99`")
		}
	} else {
		if t.Group != "" {
			return i18n.Sprintf("no message of group %s is sent in %s, so %s has no value there", quote(t.Group), describeScope(t),
				quote(t.Metric)), i18n.Sprintf("name another phase or group")
		}
		return i18n.Sprintf("nothing is sent in %s, so %s has no value there", describeScope(t), quote(t.Metric)),
			format.OneOf(d.measuredPhases())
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
// known is false if the number depends on a closed loop.
func (d *decoder) plannedSamples(t workloads.Threshold) (planned float64, length time.Duration, known bool) {
	known = !d.consumesOnly
	drains := slices.ContainsFunc(d.plan.Phases, func(p workloads.Phase) bool { return p.Name == t.Phase && p.Drain })
	if (t.Metric == "rate" || t.Metric == "byteRate") && (t.Op == "receive" || t.Op == "delivery") && !drains {
		t.Phase = "" // consumers also receive the messages of earlier phases
	}

	for _, p := range d.plan.Phases {
		if t.Phase != p.Name && (t.Phase != "" || p.Warmup) {
			continue
		}
		if t.Phase != "" || len(p.Arrivals) > 0 {
			length += p.Duration
		}

		for _, a := range p.Arrivals {
			share := d.shareOf(t, a.Producer)
			planned += a.Planned(p.Duration) * share
			known = known && (a.Process != workloads.Closed || share == 0)
		}
	}

	return planned, length, known
}

// shareOf returns the share of a producer group's messages that a threshold covers.
func (d *decoder) shareOf(t workloads.Threshold, producer string) float64 {
	i := slices.Index(d.producerNames(), producer)
	if i < 0 {
		return 0
	}

	p := d.plan.Producers[i]
	switch {
	case t.Op == "reply" && !p.Request:
		return 0
	case t.Op == "delivery":
		return d.receivedShare(t.Group, &p) * p.Delay.Share
	case t.Op == "receive" && t.Def().IsLatency(): // the latency of delayed messages counts as delivery
		return d.receivedShare(t.Group, &p) * (1 - p.Delay.Share)
	case t.Op == "receive":
		return d.receivedShare(t.Group, &p)
	case t.Group != "" && t.Group != producer:
		return 0
	case t.Op == "send" && p.OneWay && t.Metric != "errorRate" && t.Metric != "offeredRate":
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
	if c.Topic != p.Topic {
		return 0
	}
	if c.Tags == "*" || c.Tags == "" {
		return 1
	}

	all, wanted := 0., 0.
	for _, tag := range effectiveTags(p) {
		all += tag.Weight
		if slices.Contains(strings.Split(c.Tags, " || "), tag.Name) {
			wanted += tag.Weight
		}
	}

	if all == 0 {
		return 0
	}
	return wanted / all
}
