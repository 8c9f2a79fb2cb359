package oracle

import (
	"fmt"
	"slices"
	"time"
)

// The run samples the waiting messages and the members' handlers, so outages for consumers are checked against bounds. Each
// reported outage must lie within droughts that may be outages, and each drought that clearly is one must be reported.

// sampling bounds how late the run notices that a message waits, or that a handler is idle.
const sampling = reportInterval + backlogInterval + 2*tick

// drought is the time between two deliveries of one broker to one subscriber.
type drought struct {
	span
	group  *consumerGroup
	broker string
	waits  []owed // of the messages that waited during the drought, in the order of their beginnings
}

// owed is the time from when a message was acknowledged and due until it first arrived.
type owed struct {
	span
	claim
}

func (s span) length() time.Duration { return max(0, s.to-s.from) }
func (s span) within(o span) span    { return span{max(s.from, o.from), min(s.to, o.to)} }

func (r *reference) owedBy(broker string, c *consumerGroup, subscriber string) (all []owed) {
	for _, m := range r.sent {
		if !r.isAcked(m) || m.broker != broker || !c.selects(m) {
			continue
		}

		w := owed{span{max(m.done, m.due), never}, claim{subscriber, m}}
		if receipts := r.byClaim[w.claim]; receipts != nil {
			w.to = receipts[0].at
		}
		all = append(all, w)
	}

	slices.SortFunc(all, func(a, b owed) int { return int(a.from - b.from) })
	return all
}

func (r *reference) droughts(broker string) (all []*drought) {
	for _, c := range r.consumers {
		for _, name := range c.subscribers() {
			edges := []time.Duration{r.start}
			for _, d := range where(r.receipts, func(d receipt) bool { return d.subscriber == name && d.place.broker == broker }) {
				edges = append(edges, d.at)
			}
			edges = append(edges, never)

			waits := r.owedBy(broker, c, name)
			for i := 1; i < len(edges); i++ {
				if s := (span{edges[i-1], edges[i]}); s.length() > 2*tick {
					all = append(all, &drought{s, c, broker, where(waits, func(w owed) bool { return w.within(s).length() > 0 })})
				}
			}
		}
	}

	return all
}

// refusals returns the parts of a drought in which the broker had an outage for producers.
func (r *reference) refusals(d *drought) (all []span) {
	for _, s := range where(r.outages, func(s *silence) bool { return s.clients == "producers" && s.broker == d.broker }) {
		if both := (span{r.start + s.start, r.start + s.end}).within(span{d.from - tick, d.to}); both.length() > 0 {
			all = append(all, both)
		}
	}
	return all
}

// possibleOutage returns the longest outage that a drought can have. It is empty if the broker refused no sends, and the
// group waited for less than a second while it could consume.
func (r *reference) possibleOutage(d *drought) span {
	from := never
	refusals := r.refusals(d)
	if d.waits != nil {
		from = max(d.from, d.waits[0].from)
	}
	if refusals != nil {
		from = min(from, refusals[0].from)
	}

	s := span{from - tick, min(d.to, r.returned)}
	if s.length() == 0 || (refusals == nil && r.consumingTime(s, d.group) < sec-sampling) {
		return span{}
	}
	return s
}

func (r *reference) checkConsumerOutages() {
	for _, broker := range r.target.brokers {
		droughts := r.droughts(broker)
		reported := where(r.run.list("outages"), func(n node) bool {
			return n.text("clients") == "consumers" && n.text("broker") == broker
		})

		for _, d := range droughts {
			r.requireConsumerOutage(d, reported)
		}

		for _, n := range reported {
			r.checkConsumerOutage(n, droughts)
		}
	}
}

func (r *reference) extentOf(outage node) span {
	from := r.start + ms*time.Duration(outage.count("atMillis"))
	return span{from, from + ms*time.Duration(outage.count("millis"))}
}

// checkConsumerOutage checks that some subscriber went without deliveries at each moment of a reported outage.
func (r *reference) checkConsumerOutage(n node, droughts []*drought) {
	n = r.run.element("outages", "consumers", n.text("broker"), n.count("atMillis"))
	extent := r.extentOf(n)
	droughts = where(droughts, func(d *drought) bool {
		isNamed := n.text("group") == "" || n.text("group") == d.group.name
		return isNamed && r.possibleOutage(d).within(extent).length() > 0
	})

	covered := extent.from
	for range droughts {
		for _, d := range droughts {
			if s := r.possibleOutage(d); s.has(covered) {
				covered = s.to
			}
		}
	}
	isCovered := covered >= extent.to || (covered > extent.from && r.isProlonged(n))
	n.require("millis", extent.length() > 0 && isCovered, fmt.Sprint("an end by ", r.millis(covered)))
	ofSeveralGroups := some(droughts, func(d *drought) bool { return d.group != droughts[0].group })
	n.require("group", n.text("group") != "" || ofSeveralGroups, "a group")
	n.within("resolutionMillis", int(tick/ms), r.millis(r.returned))

	neverEnded := some(droughts, func(d *drought) bool { return d.to == never })
	n.require("unrecovered", !n.flag("unrecovered") || (neverEnded && n.flag("open")), false)

	// The end is unknown if the wait ended for another reason than a delivery, or if the load paused.
	mayBeOpen := neverEnded || some(droughts, func(d *drought) bool {
		return d.to-extent.to > sec-sampling || r.refusals(d) != nil
	})
	n.require("open", !n.flag("open") || mayBeOpen || r.hasEvent("rewind") || r.mayBeOpenForClient(n), false)

	s := &silence{clients: "consumers", broker: n.text("broker"), start: extent.from - r.start, end: extent.to - r.start}
	s.open = n.flag("open")
	s.b = s.end
	if n.flag("unrecovered") {
		s.b = never
	}
	r.outages = append(r.outages, s)
}

// requireConsumerOutage requires an outage where a group was clearly waiting.
func (r *reference) requireConsumerOutage(d *drought, reported []node) {
	c := d.group
	changes := some(r.events(), func(e event) bool { return e.group == c.name && e.what != "pause" })
	rewinds := some(r.events(), func(e event) bool { return e.group == c.name && e.what == "rewind" })
	mayBlockItself := rewinds || (c.mode == "orderly" && c.fails) || (c.mode == "pop" && changes)
	if r.died != never || mayBlockItself {
		return
	}

	limit := sec
	holdsBack := some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && p.isHeldBack() })
	if changes || holdsBack || d.from < r.start+tick {
		limit = 3 * sec
	}

	require := func(s span, limit time.Duration, unrecovered bool) {
		idle := r.idleTime(s, d)
		if idle < limit {
			return
		}
		r.run.require("outages", some(reported, func(n node) bool {
			return r.extentOf(n).within(s).length() >= idle && (n.flag("unrecovered") || !unrecovered)
		}), fmt.Sprint("an outage of ", d.broker, " for ", c.name, " from ", r.millis(s.from), " to ", r.millis(s.to)))
	}

	end := min(d.to, r.stop) - sampling
	if from := r.clearlyWaitingSince(d); from < end {
		last := span{end - sec, r.stop}
		require(span{from, end}, limit, d.to == never && r.idleTime(last, d) > sec/2)
	}
	for _, s := range r.refusals(d) {
		isLong := s.length() >= 2*sec && s.from-d.from < sec-tick && d.from > r.start && d.to-s.to < sec-tick
		if isLong && r.hasFrequentDeliveries(d) {
			require(span{s.from, min(s.to, r.stop)}, sec, false)
		}
	}
}

// hasFrequentDeliveries reports whether the group never had to wait long for the broker before a drought.
func (r *reference) hasFrequentDeliveries(d *drought) bool {
	last := r.start
	for _, one := range where(r.receipts, func(one receipt) bool {
		return one.consumers == d.group && one.place.broker == d.broker && one.at <= d.from
	}) {
		if one.at-last > sec {
			return false
		}
		last = one.at
	}

	return !d.group.broadcast
}

// clearlyWaitingSince returns from when the run must know that messages waited in a drought, whichever of them it sampled.
func (r *reference) clearlyWaitingSince(d *drought) time.Duration {
	waits := where(d.waits, func(w owed) bool { return w.from > d.from+sampling })
	isUnsure := func(w owed) bool { return r.skips[w.claim] != nil || w.undecided || (w.due != 0 && !r.knowsDueTimes()) }
	hasUndecided := some(r.sent, func(m *message) bool { return m.group.topic == d.group.topic && m.undecided })
	if waits == nil || some(d.waits, isUnsure) || hasUndecided {
		return never
	}

	// Many messages in a row are no scattered losses. A filter that only the broker can evaluate hides whether they are owed.
	rounds, last := 0, time.Duration(0)
	for _, w := range where(waits, func(w owed) bool { return w.from < min(d.to, r.stop)-2*sampling }) {
		if w.from-last > sampling {
			rounds, last = rounds+1, w.from
		}
	}

	allArrived := !some(waits, func(w owed) bool { return w.to > r.stop-sampling })
	hasEarlyOnes := r.target.shares["early"] > 0
	if d.group.filter == "opaque" || hasEarlyOnes || (rounds < 5 && !allArrived) {
		return never
	}
	return waits[0].from + sampling
}

// idleTime returns a lower bound for the part of a span in which a group could consume and had an idle handler in each member.
// A span in which the group paused, or was without members, counts as busy.
func (r *reference) idleTime(s span, d *drought) time.Duration {
	around := span{s.from - sampling, s.to + sampling}
	around.to = min(around.to, r.stop)
	if r.consumingTime(around, d.group) < around.length() {
		return 0
	}

	idle := s.length() - 2*tick
	for _, one := range where(r.receipts, func(one receipt) bool { return one.consumers == d.group }) {
		idle -= 2 * (span{one.at, one.returned}).within(around).length()
	}
	return idle - sampling
}
