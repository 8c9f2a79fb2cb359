package oracle

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

const tick = 10 * ms

// observation is the result of a send. Its times are ticks since the start of the run.
type observation struct {
	broker, kind string // served, unreachable or failed
	called, at   time.Duration
	lastCall     time.Duration // among the results of the same tick, broker and kind
}

// silence is the time between two served ticks of a broker, with the values that definitions.md defines.
type silence struct {
	clients, broker string
	a, b            time.Duration
	spacing, limit  time.Duration
	waits           []observation // its sends, and its diverted ticks as failures
	start, end      time.Duration
	resumed         time.Duration // r
	failures        []observation // the sends that failed in it, overtaken or not
	isFirst, open   bool
}

func (r *reference) tick(at time.Duration) time.Duration { return (at - r.start).Truncate(tick) }

func (r *reference) observeSends() (all []observation) {
	for _, m := range where(r.sent, func(m *message) bool {
		return r.outcome(m) != "" && m.outcome != "no reply" && m.group.kind != "one-way"
	}) {
		kind := map[string]string{"acked": "served", "connection lost": "unreachable", "not sent": "unreachable"}[m.outcome]
		o := observation{broker: m.broker, kind: cmp.Or(kind, "failed"), called: r.tick(m.called), at: r.tick(m.done)}
		if m.group.kind == "request" && kind == "served" {
			o.called = o.at
		}
		all = append(all, o)
	}

	for i, o := range all {
		for _, other := range all {
			if other.at == o.at && other.broker == o.broker && other.kind == o.kind {
				all[i].lastCall = max(all[i].lastCall, other.called)
			}
		}
	}

	return all
}

// ticks returns the distinct ticks of some observations, in order.
func ticks(all []observation, keep func(observation) bool) (times []time.Duration) {
	for _, o := range where(all, keep) {
		times = append(times, o.at)
	}
	slices.Sort(times)
	return slices.Compact(times)
}

func isAny(observation) bool { return true }

func servedBy(broker string) func(observation) bool {
	return func(o observation) bool { return o.kind == "served" && o.broker == broker }
}

func medianOfLatest(all []time.Duration) time.Duration {
	latest := slices.Sorted(slices.Values(all[max(0, len(all)-15):]))
	return latest[len(latest)/2]
}

func (r *reference) silences(broker string, sends []observation) (all []*silence) {
	own := sends
	served := append(ticks(own, servedBy(broker)), never)
	ended := ticks(sends, isAny)
	firstAck := append(ticks(sends, func(o observation) bool { return o.kind == "served" }), never)[0]
	own = where(own, func(o observation) bool {
		return o.broker == broker || (o.broker == "" && !span{firstAck, served[0]}.has(o.at))
	})

	firstCall := map[time.Duration]time.Duration{never: never} // by served tick
	for _, o := range where(own, servedBy(broker)) {
		if earliest, ok := firstCall[o.at]; !ok || o.called < earliest {
			firstCall[o.at] = o.called
		}
	}

	for _, at := range ticks(sends, func(o observation) bool {
		return o.kind == "served" && r.isUnrouted(broker, o.at)
	}) {
		if at > served[0] && !slices.Contains(served, at) {
			own = append(own, observation{broker, "diverted", at, at, at})
		}
	}

	var a time.Duration
	var distances, waits []time.Duration
	for i, b := range served {
		s := &silence{clients: "producers", broker: broker, a: a, b: b, spacing: tick, limit: 3 * sec, start: never, isFirst: i == 0}
		if !s.isFirst {
			s.spacing = medianOfLatest(distances)
			s.limit = max(sec, 4*s.spacing, 4*medianOfLatest(waits))
		}

		distances = append(distances, max(tick, b-a))
		waits = append(waits, b-firstCall[b])
		s.resumed, s.failures = firstCall[b], where(own, func(o observation) bool { return o.kind != "served" && span{a, b}.has(o.at) })

		s.waits = where(own, func(o observation) bool {
			return o.called < b && o.lastCall >= a && (o.at > a || (o.at == a && o.kind != "served"))
		})

		if before, _ := slices.BinarySearch(ended, b); before > 0 {
			s.end = ended[before-1]
		}

		for _, o := range s.waits {
			s.start = min(s.start, max(a, o.called))
			if o.at >= b && o.called < firstCall[b] {
				s.end = b
			}
		}

		s.open = firstCall[b]-s.end > s.limit
		if !s.open {
			s.end = b
		}
		if !s.isFirst || b != never ||
			(len(ticks(s.waits, isAny)) >= 5 && some(own, func(o observation) bool { return o.broker == broker })) {
			all = append(all, s)
		}

		a = b
	}

	return all
}

func (s *silence) resolution() time.Duration {
	untried := s.start - s.a
	if failed := ticks(s.waits, func(o observation) bool { return o.kind != "served" }); failed != nil && !s.open {
		untried = max(untried, s.resumed-slices.Max(failed))
	}
	return max(s.spacing, untried)
}

func (s *silence) longestWait() (longest time.Duration) {
	for _, o := range s.waits {
		longest = max(longest, min(o.at, s.b)-max(o.called, s.a))
	}
	return longest
}

func (s *silence) wasTriedFrom(from time.Duration) bool {
	return some(s.waits, func(o observation) bool { return o.kind != "served" && o.at < s.b && o.called >= from })
}

// isProducerOutage applies rules 1 to 3, and rule 4 if the silence is the handoff.
func (s *silence) isProducerOutage(sends []observation, handoff bool) bool {
	failures := ticks(s.waits, func(o observation) bool { return o.kind != "served" })
	unreachable := ticks(s.waits, func(o observation) bool {
		return o.kind == "unreachable" && o.at < s.b &&
			(o.broker != "" || !some(sends, func(other observation) bool {
				return other.kind == "served" && s.a < other.at && other.at <= o.at
			}))
	})

	length := s.end - s.start
	return length > 0 && (!s.open || s.wasTriedFrom(s.a+4*s.spacing)) &&
		(s.longestWait() >= s.limit || (len(failures) >= 5 && length >= s.limit) ||
			(len(unreachable) >= 5 && length >= 4*s.spacing) || handoff)
}

// disruptions returns the periods of rule 4. Queries of the route after the drain are not polls: they belong to the read-back.
func (r *reference) disruptions(broker string) (all []span) {
	for i := 1; i < len(r.routes) && r.routes[i].at <= r.stop; i++ {
		if before := r.routes[i-1].masters[broker]; before != "" && before != r.routes[i].masters[broker] {
			all = append(all, span{r.tick(r.routes[i-1].at), r.tick(r.routes[i].at + sec)})
		}
	}

	for _, e := range where(r.events(), func(e event) bool { return e.broker == broker }) {
		all = append(all, span{r.tick(e.at), r.tick(e.at + sec)})
	}

	return all
}

// handoffs checks that a disruption during which sends failed has an outage, and returns the silences to which the run has
// applied rule 4. The run may choose any silence of the disruption in which a send failed or waited.
func (r *reference) handoffs(broker string, all []*silence, sends []observation) (found []*silence) {
	for _, during := range r.disruptions(broker) {
		hasFailure := func(s *silence) bool {
			return some(s.failures, func(o observation) bool { return o.at <= during.to && o.kind != "diverted" })
		}
		candidates := where(all, func(s *silence) bool {
			wasAwaited := s.b <= during.to && s.b-s.a >= 4*s.spacing && 2*s.longestWait() >= s.b-s.a
			return s.b > during.from && (hasFailure(s) || wasAwaited)
		})
		reported := where(candidates, func(s *silence) bool {
			return s.start != never && r.run.element("outages", "producers", broker, int(s.start/ms)).exists()
		})
		found = append(found, reported...)

		isExempt := func(s *silence) bool { return !s.isProducerOutage(sends, true) }
		mayBeNone := !some(candidates, hasFailure) || some(candidates, isExempt)
		isCovered := some(candidates, func(s *silence) bool { return s.start != never && r.isPartOfProlonged(s) })
		r.run.require("outages", reported != nil || isCovered || mayBeNone, fmt.Sprint("an outage of ", broker, " during ", during))
	}

	return found
}

func (r *reference) isUnrouted(broker string, tick time.Duration) (unrouted bool) {
	for _, poll := range r.routes {
		if r.tick(poll.at) <= tick && poll.at <= r.stop { // later queries belong to the read-back
			unrouted = poll.masters[broker] == ""
		}
	}
	return unrouted
}

func (r *reference) checkOutages() {
	sends := r.observeSends()
	limit := sec
	for _, broker := range r.target.brokers {
		all := r.silences(broker, sends)
		handoffs := r.handoffs(broker, all, sends)
		found := where(all, func(s *silence) bool { return s.isProducerOutage(sends, slices.Contains(handoffs, s)) })
		r.outages = append(r.outages, found...)
		for _, s := range where(all, func(s *silence) bool { return s.b == never }) {
			limit = max(limit, s.limit)
		}
	}

	// The outages for consumers follow from those of the brokers, before these are prolonged.
	ofProducers := r.outages
	r.checkConsumerOutages()
	for _, s := range ofProducers {
		if r.isPartOfProlonged(s) {
			r.outages = where(r.outages, func(other *silence) bool { return other != s })
		} else {
			r.checkProducerOutage(s)
		}
	}

	for _, s := range r.outages {
		n := r.run.element("outages", s.clients, s.broker, int(s.start/ms))
		isCause := some(r.events(), func(e event) bool {
			at := r.millis(e.at)
			start := int(s.start / ms)
			return e.broker != "" && at <= start+200 && at < int(s.end/ms) && start <= at+int(e.length/ms)+5000
		})
		n.require("fault", (n.values["fault"] == 0.0) == isCause, isCause)
		n.require("clients", !r.isTargetFlawless(), "no outage of a healthy target")
	}

	isAcknowledged := func(p *producerGroup) bool { return p.kind != "one-way" }
	readsFrom := func(is func(*producerGroup) bool) bool {
		return some(r.consumers, func(c *consumerGroup) bool {
			return some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && is(p) })
		})
	}
	r.checkOutageTotals("producers", some(r.producers, isAcknowledged), limit)
	limit = sec
	if readsFrom((*producerGroup).isHeldBack) {
		limit = 3 * sec
	}
	r.checkOutageTotals("consumers", readsFrom(isAcknowledged), limit)
	r.checkMissing()
}

// checkProducerOutage checks an outage, and prolongs it if it lasts until the last client of a fault was served.
func (r *reference) checkProducerOutage(s *silence) {
	n := r.run.element("outages", s.clients, s.broker, int(s.start/ms))
	n.equal("resolutionMillis", int(s.resolution()/ms))

	resumed := span{max(s.start, s.resumed), max(s.start, s.resumed)}
	if end := s.start + ms*time.Duration(n.count("millis")); r.isProlonged(n) && end > s.end {
		s.end = end
		resumed = span{s.start, end}
	}
	s.open = s.open || (n.flag("open") && r.mayBeOpenForClient(n))

	n.equal("millis", int((s.end-s.start)/ms))
	n.equal("open", s.open)
	if !s.open {
		n.within("resumedMillis", int(resumed.from/ms), int(resumed.to/ms))
	}
}

func (r *reference) isTargetFlawless() bool {
	return len(r.target.failures)+len(r.faults)+len(r.target.shares) == 0 && r.target.spacing == 0 && r.died == never
}

func (r *reference) checkOutageTotals(clients string, measured bool, limit time.Duration) {
	own := where(r.outages, func(s *silence) bool { return s.clients == clients && int(s.end/ms) > r.millis(r.load().from) })
	if !measured && own == nil {
		return
	}

	longest, total := 0, 0
	for _, s := range own {
		longest = max(longest, int((s.end-s.start)/ms))
		total += int((s.end - s.start) / ms)
	}

	n := r.run.child("outageTotals").child(clients)
	n.equal("count", len(own))
	n.equal("maxMillis", longest)
	n.equal("totalMillis", total)
	n.equal("open", some(own, func(s *silence) bool { return s.open }))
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
		isKnown := n.values["missing"] != nil
		if n.text("clients") == "producers" {
			r.checkMissingIsKnown(n, "missing", r.start+ms*time.Duration(n.count("atMillis")))
		} else {
			n.equal("missing", nil)
		}
		if isKnown && n.values["fault"] != nil {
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
