package oracle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// The reference has no copy of the rules for outages. It has one property: a gap equals the downtime that the
// model has planted on a path. Each reported gap lies within a downtime, and each clear downtime is reported.

// sampling bounds how late the run notices that a message waits, or that a handler is idle.
const sampling = reportInterval + 2*backlogInterval

func (s span) length() time.Duration { return max(0, s.to-s.from) }
func (s span) within(o span) span    { return span{max(s.from, o.from), min(s.to, o.to)} }

// downtime is a time in which a client asked a broker or a queue, and was not served.
type downtime struct {
	span                   // until the client was served, or never
	clients, broker, group string
	queue                  int
	path                   string
	// certain is for how long anybody would call it an outage. It is 0 for a few errors, or while handlers are busy.
	certain time.Duration
}

func (r *reference) producerDowntimes() (all []downtime) {
	byProducer := map[[2]int][]*message{}
	for _, m := range r.sent {
		if r.outcome(m) != "" && m.outcome != "no reply" && m.group.kind != "one-way" {
			key := [2]int{m.generator, m.producer}
			byProducer[key] = append(byProducer[key], m)
		}
	}

	for producer, sends := range byProducer {
		for _, broker := range append([]string{""}, r.target.brokers...) {
			own := where(sends, func(m *message) bool { return m.broker == broker || m.broker == "" })
			acks := []time.Duration{0, never}
			for _, m := range where(own, func(m *message) bool { return m.outcome == "acked" }) {
				acks = append(acks, m.done)
			}
			slices.Sort(acks)

			for i := 1; i < len(acks); i++ {
				d := downtimeOfSends(own, span{acks[i-1], acks[i]})
				d.broker = cmp.Or(broker, "unattributed")
				d.path = fmt.Sprint(producer, broker)
				all = append(all, d)
			}
		}
	}
	return all
}

// downtimeOfSends returns the downtime between two acknowledgements.
func downtimeOfSends(sends []*message, silence span) downtime {
	d := downtime{span: span{never, silence.to}, clients: "producers"}
	failing := span{from: never}
	failures := 0

	for _, m := range sends {
		if m.done < silence.from || m.called > silence.to || (m.done == silence.from && m.outcome == "acked") {
			continue
		}

		wait := span{m.called, m.done}.within(silence)
		d.from = min(d.from, wait.from)
		if m.broker != "" && (m.outcome != "acked" || m.group.kind != "request") {
			d.certain = max(d.certain, wait.length())
		}
		if m.broker != "" && m.outcome != "acked" && silence.has(m.called) && m.done < silence.to {
			failing = span{min(failing.from, wait.from), max(failing.to, wait.to)}
			failures++
		}
	}

	if failures >= 20 {
		d.certain = max(d.certain, failing.length())
	}
	return d
}

// queueDowntimes returns, for each message of a subscriber, the parts of its wait in which its queue delivered nothing.
func (r *reference) queueDowntimes(c *consumerGroup, subscriber string) (all []downtime) {
	got := where(r.receipts, func(d receipt) bool { return d.subscriber == subscriber })
	isUndisturbed := c.filter != "opaque" && !(c.mode == "orderly" && c.fails) && len(r.target.shares) == 0 &&
		!some(r.events(), func(e event) bool { return e.group == c.name && e.what == "rewind" }) &&
		!some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && p.isHeldBack() })

	for _, m := range where(r.sent, func(m *message) bool { return r.isAcked(m) && c.selects(m) }) {
		wait := span{max(m.done, m.due), never}
		if receipts := r.byClaim[claim{subscriber, m}]; receipts != nil {
			wait.to = receipts[0].at
		}

		d := downtime{span: wait, clients: "consumers", broker: m.broker, group: c.name, queue: -1}
		d.path = fmt.Sprint(subscriber, m.producer, m.sequence)
		if !m.isLocated() {
			all = append(all, d)
			continue
		}

		d.queue = m.ackedAt.queue
		d.path = fmt.Sprint(subscriber, m.ackedAt.at(0))
		var ends []time.Duration
		for _, one := range got {
			if wait.has(one.at) && one.attempt == 0 && one.place.at(0) == m.ackedAt.at(0) {
				ends = append(ends, one.at)
			}
		}

		// A message that later ones have passed is not waiting for its queue.
		isCertain := isUndisturbed && wait.to < r.stop && c.mode != "pop"
		for _, d.to = range append(ends, wait.to) {
			d.certain = 0
			if isCertain && d.length() > sec {
				d.certain = r.idleTime(d.span, c)
			}
			all = append(all, d)
			d.from = d.to
			isCertain = false
		}
	}
	return all
}

// idleTime returns a lower bound for the part of a span in which a group could consume and had an idle handler in each member.
// A span in which the group paused, or was without members, counts as busy.
func (r *reference) idleTime(s span, group *consumerGroup) time.Duration {
	around := span{s.from - sampling, s.to + sampling}
	around.to = min(around.to, r.stop)
	if r.consumingTime(around, group) < around.length() {
		return 0
	}

	idle := s.length()
	for _, one := range where(r.receipts, func(one receipt) bool { return one.consumers == group }) {
		idle -= 2 * (span{one.at, one.returned}).within(around).length()
	}
	return idle - sampling
}

func (r *reference) listDowntimes() []downtime {
	all := r.producerDowntimes()
	for _, c := range r.consumers {
		for _, subscriber := range c.subscribers() {
			all = append(all, r.queueDowntimes(c, subscriber)...)
		}
	}
	return where(all, func(d downtime) bool { return d.length() > 0 })
}

func (r *reference) spanOf(fromMillis, toMillis int) span {
	return span{r.start + ms*time.Duration(fromMillis), r.start + ms*time.Duration(toMillis)}
}

func (r *reference) spanOfPlace(place node) span {
	return r.spanOf(place.count("fromMillis"), place.count("toMillis"))
}

// extentOf returns the time from the first gap of an outage to its last.
func (r *reference) extentOf(outage node) span {
	extent := span{from: never}
	for _, place := range outage.list("places") {
		extent = span{min(extent.from, r.spanOfPlace(place).from), max(extent.to, r.spanOfPlace(place).to)}
	}
	return extent
}

// isWithin reports whether overlapping downtimes cover a reported span.
func isWithin(reported span, downtimes []downtime, slack time.Duration) bool {
	slices.SortFunc(downtimes, func(a, b downtime) int { return cmp.Compare(a.from, b.from) })
	covered := reported.from
	for _, d := range downtimes {
		if d.from <= covered+slack {
			covered = max(covered, d.to)
		}
	}
	return covered >= reported.to-slack
}

func (r *reference) checkOutages() {
	r.outages = r.run.list("outages")
	downtimes := r.listDowntimes()
	for _, n := range r.outages {
		r.checkOutage(n, where(downtimes, func(d downtime) bool { return d.clients == n.text("clients") }))
	}

	// The last reports of a generator that died lack the gaps that had just begun.
	for _, d := range where(downtimes, func(d downtime) bool { return d.certain > sec && r.died == never }) {
		isReported := some(r.outages, func(n node) bool {
			isThere := some(n.list("places"), func(place node) bool {
				return place.text("broker") == d.broker && place.text("group") == d.group &&
					r.spanOfPlace(place).within(d.span).length() >= d.certain-2*ms
			})
			return isThere && n.count("millis") >= int(d.certain/ms)-1
		})
		r.run.require("outages", isReported, fmt.Sprint("a gap of ", d.certain, " from ", r.millis(d.from), " on path ", d.path))
	}

	isAcknowledged := func(p *producerGroup) bool { return p.kind != "one-way" }
	readsFrom := func(is func(*producerGroup) bool) bool {
		return some(r.consumers, func(c *consumerGroup) bool {
			return c.filter != "opaque" && some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && is(p) })
		})
	}
	r.checkOutageTotals("producers", some(r.producers, isAcknowledged), sec)
	r.checkOutageTotals("consumers", readsFrom(isAcknowledged),
		sec+2*sec*time.Duration(oneIf(readsFrom((*producerGroup).isHeldBack))))
	r.checkMissing()
}

func (r *reference) checkOutage(n node, downtimes []downtime) {
	n = r.run.element("outages", n.text("clients"), n.text("broker"), n.count("atMillis"))
	slack := map[string]time.Duration{"producers": ms, "consumers": sampling}[n.text("clients")]
	downtimesAt := func(place node, during span) []downtime {
		during = span{during.from - slack, during.to + slack}
		return where(downtimes, func(d downtime) bool {
			return d.broker == place.text("broker") && d.group == place.text("group") && d.within(during).length() > 0
		})
	}

	// Where the model's log lacks the queue, the waits of several messages may add up to one gap.
	longest := r.spanOf(n.count("atMillis"), n.count("atMillis")+n.count("millis"))
	own := downtimesAt(n, longest)
	isReal := some(own, func(d downtime) bool { return isWithin(longest, []downtime{d}, slack) }) ||
		(some(own, func(d downtime) bool { return d.queue < 0 }) && isWithin(longest, own, slack))
	n.require("millis", isReal, "a time in which one path was not served")
	n.require("group", isReal, "a group that waited")
	n.within("resumedMillis", 0, r.millis(longest.to))
	n.require("clients", !r.isTargetFlawless() || r.hasOnlyOwnTrouble(n), "no outage of a healthy target")

	for _, place := range n.list("places") {
		own := downtimesAt(place, r.spanOfPlace(place))
		for _, field := range []string{"broker", "group", "fromMillis", "toMillis"} {
			place.require(field, isWithin(r.spanOfPlace(place), own, slack), "a time in which the broker did not serve")
		}
		place.require("open", !place.flag("open") || r.died != never ||
			some(own, func(d downtime) bool { return d.to >= r.stop }), false)
	}
	n.equal("open", some(n.list("places"), func(place node) bool { return place.flag("open") }))

	during := func(m *message) bool { return m.done >= r.extentOf(n).from && m.called <= r.extentOf(n).to+ms }
	n.within("failed", 0, count(r.sent, func(m *message) bool { return during(m) && m.outcome != "acked" }))
	n.child("gaps").equal("maxMillis", n.count("millis"))

	overlapsFault := some(r.faults, func(f *fault) bool { return f.within(longest).length() > ms })
	followsFault := some(r.faults, func(f *fault) bool { return f.from <= r.extentOf(n).to+ms })
	n.require("events", hasFault(n) == overlapsFault || hasFault(n) == followsFault, fmt.Sprint("the fault: ", overlapsFault))
}

// hasOnlyOwnTrouble reports whether an outage is that of a group whose members the workload has changed.
func (r *reference) hasOnlyOwnTrouble(outage node) bool {
	return some(r.events(), func(e event) bool {
		return e.group == outage.text("group") && (e.what == "members" || e.what == "churn")
	})
}

func hasFault(outage node) bool {
	return some(outage.list("events"), func(e node) bool { return e.values["fault"] != nil })
}

func (r *reference) isTargetFlawless() bool {
	return len(r.target.failures)+len(r.faults)+len(r.target.shares) == 0 && r.target.spacing == 0 && r.died == never
}

func (r *reference) checkOutageTotals(clients string, measured bool, limit time.Duration) {
	own := where(r.outages, func(n node) bool {
		return n.text("clients") == clients && r.millis(r.extentOf(n).to) > r.millis(r.load().from) && r.stop > r.load().from
	})
	if !measured && own == nil {
		return
	}

	longest, total := 0, 0
	for _, outage := range own {
		longest = max(longest, outage.count("millis"))
		total += outage.count("millis")
	}

	n := r.run.child("outageTotals").child(clients)
	n.equal("count", len(own))
	n.equal("maxMillis", longest)
	n.equal("totalMillis", total)
	n.equal("open", some(own, func(outage node) bool { return outage.flag("open") }))
	n.equal("limitMillis", int(limit/ms))
}

// checkMissing checks that each missing message is charged once, at the latest to the first outage or fault that ended after it.
func (r *reference) checkMissing() {
	gone := r.gone()
	fault := r.run.element("faults", 0)
	var until time.Duration
	r.missing = fault.count("missingCount")

	for _, f := range r.faults {
		until = min(f.to+faultWatch, r.stop)
	}

	for _, n := range r.run.list("outages") {
		if n.text("clients") == "producers" {
			r.checkMissingIsKnown(n, "missing", r.start+ms*time.Duration(n.count("atMillis")))
		} else {
			n.equal("missing", nil)
		}

		isKnown := n.values["missing"] != nil
		if isKnown && hasFault(n) {
			n.equal("missing", fault.count("missingCount"))
		} else if isKnown {
			r.missing, until = r.missing+n.count("missing"), max(until, r.start+ms*time.Duration(n.count("atMillis")+n.count("millis")))
		}
	}

	least := count(gone, func(m *message) bool { return m.done < until })
	r.run.require("outages", least <= r.missing && r.missing <= len(gone),
		fmt.Sprint("from ", least, " to ", len(gone), " missing messages"))
}

func (r *reference) checkRouteEvents() {
	for _, broker := range r.target.brokers {
		last := broker
		for i := 1; i < len(r.routes); i++ {
			what := "route"
			master := r.routes[i].masters[broker]
			if master != "" && master != last {
				what, last = "master", master
			}
			if master != r.routes[i-1].masters[broker] {
				n := r.run.element("events", what, "", broker, r.millis(r.routes[i].at))
				n.require("what", n.exists() || r.routes[i].at >= r.stop, what) // the queries after the drain are no events
			}
		}
	}
}

// outageValue returns a metric such as outage.consumers.max. An outage whose end was not seen has no known length.
func (r *reference) outageValue(metric string) float64 {
	n := r.run.child("outageTotals").child(
		map[bool]string{false: "producers", true: "consumers"}[strings.Contains(metric, "consumers")])
	switch statistic := metric[strings.LastIndexByte(metric, '.')+1:]; {
	case !n.exists():
		return math.NaN()
	case statistic == "count":
		return n.number(statistic)
	case n.flag("open"):
		return math.Inf(1)
	default:
		return 1000 * n.number(statistic+"Millis")
	}
}
