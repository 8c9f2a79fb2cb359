package language

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// checkPlan reports the errors that involve more than one section. It skips checks that would only repeat an
// earlier error.
func (d *decoder) checkPlan(root *node) {
	if d.incomplete {
		return
	}

	d.checkUnusedTopics(root)
	d.checkUnusedProducers(root)
	if d.ErrorCount() > 0 {
		return
	}

	d.checkTopicCounts(root)
	d.checkLoad(root)
	d.checkGroups(root)
	d.checkObservation(root)

	for i, t := range d.plan.Thresholds {
		d.checkThreshold(t, d.thresholdAt[i])
	}
}

// checkUnusedProducers reports producer groups without arrivals.
func (d *decoder) checkUnusedProducers(root *node) {
	producers := root.Get("producers")
	if producers == nil || len(d.plan.Phases) == 0 || d.HasErrorIn("phases") {
		return
	}

	for _, e := range producers.Entries {
		if !d.hasArrivals[e.Key] {
			d.Report(e.At, "producers."+e.Key, i18n.Sprintf("producer group %s has no arrivals in any phase", quote(e.Key)),
				i18n.Sprintf("write `arrivals` in a phase, or leave out the group"))
		}
	}
}

// checkUnusedTopics reports topics that no group names.
func (d *decoder) checkUnusedTopics(root *node) {
	topics := root.Get("topics")
	if topics == nil || d.stepsBroken || d.HasErrorIn("producers") || d.HasErrorIn("consumers") || d.HasErrorIn("watch") {
		return
	}

	for _, e := range topics.Entries {
		isRead := slices.ContainsFunc(d.plan.Consumers, func(c workloads.Consumer) bool { return c.Topic == e.Key })
		if len(d.producersOf(e.Key)) == 0 && !isRead && !d.plan.IsApplicationTopic(e.Key) {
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

		if d.sendsNothing && !p.Warmup && !(p.Drain && d.plan.ObservesOnly()) {
			measured++ // others send its messages
		}
	}

	at := root.At
	if i := root.Index("phases"); i >= 0 {
		at = root.Entries[i].At
	}

	switch length := d.plan.Duration(); {
	case total > workloads.MaxMessages:
		d.Report(at, "phases", i18n.Sprintf("the phases send %s {message|messages}; the ledger can account for at most %s",
			format.Count(total),
			format.Count(workloads.MaxMessages)), i18n.Sprintf("lower the rates or the durations, or set `intensity` or `scale`"))
	case measured < 1:
		d.Report(at, "phases", i18n.Sprintf("there is nothing to measure: no message is sent outside the warm-up"),
			i18n.Sprintf("give a phase `arrivals`, for example `arrivals: 500/s`"))
	case d.plan.Intensity != 1 && !slices.ContainsFunc(d.plan.Phases, hasScalableRate):
		d.Report(at, "phases", i18n.Sprintf("`intensity` multiplies rates, and no phase has one"),
			i18n.Sprintf("leave it out; it does not change `max`, closed loops or traces of single arrivals"))
	case length > workloads.MaxDuration:
		d.Report(at, "phases", i18n.Sprintf("the phases take %s; at most %s is possible", length, workloads.MaxDuration), i18n.None)
	}
}

func hasScalableRate(phase workloads.Phase) bool {
	mean, _ := phase.ScalableRates()
	return mean > 0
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
				i18n.Sprintf("`slow` asks for %d {member|members}, and the group has at most %d", c.Slow.Members, members), i18n.None)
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
