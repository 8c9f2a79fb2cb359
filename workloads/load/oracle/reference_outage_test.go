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

// observation is the result of a send, or a first delivery. Its times are ticks since the start of the run.
type observation struct {
	broker, kind string // served, unreachable or failed
	called, at   time.Duration
	lastCall     time.Duration // among the results of the same tick, broker and kind
}

// silence is the time between two served ticks of a broker, with the values that docs/reference/results.md defines.
type silence struct {
	clients, broker string
	a, b            time.Duration
	spacing, limit  time.Duration
	waits           []observation // its sends or deliveries, and its diverted ticks as failures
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

func (r *reference) observeDeliveries() (all []observation) {
	steady := where(r.consumers, func(c *consumerGroup) bool {
		return c.pause.every+c.churn.every == 0 && !c.fails &&
			!some(r.phases, func(p *phase) bool { return some(p.events, func(e event) bool { return e.group == c.name }) }) &&
			!some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && p.isHeldBack() })
	})
	for _, d := range where(r.receipts, func(d receipt) bool { return r.isFirst(d) && slices.Contains(steady, d.consumers) }) {
		all = append(all, observation{d.place.broker, "served", r.tick(d.intended), r.tick(d.at), never})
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

func (r *reference) silences(clients, broker string, own, sends []observation) (all []*silence) {
	served, ended := append(ticks(own, servedBy(broker)), never), ticks(sends, isAny)
	firstAck := append(ticks(sends, func(o observation) bool { return o.kind == "served" }), never)[0]
	own = where(own, func(o observation) bool {
		return o.broker == broker || o.broker == "" && !span{firstAck, served[0]}.has(o.at)
	})
	firstCall := map[time.Duration]time.Duration{never: never} // by served tick
	for _, o := range where(own, servedBy(broker)) {
		if earliest, ok := firstCall[o.at]; !ok || o.called < earliest {
			firstCall[o.at] = o.called
		}
	}
	for _, at := range ticks(sends, func(o observation) bool {
		return clients == "producers" && o.kind == "served" && r.isUnrouted(broker, o.at)
	}) {
		if at > served[0] && !slices.Contains(served, at) {
			own = append(own, observation{broker, "diverted", at, at, at})
		}
	}
	var a time.Duration
	var distances, waits []time.Duration
	for i, b := range served {
		s := &silence{clients: clients, broker: broker, a: a, b: b, spacing: tick, limit: 3 * sec, start: never, isFirst: i == 0}
		if !s.isFirst {
			s.spacing = medianOfLatest(distances)
			s.limit = max(sec, 4*s.spacing, 4*medianOfLatest(waits))
		}
		distances, waits = append(distances, max(tick, b-a)), append(waits, b-firstCall[b])
		s.resumed, s.failures = firstCall[b], where(own, func(o observation) bool { return o.kind != "served" && span{a, b}.has(o.at) })
		s.waits = where(own, func(o observation) bool {
			return o.called < b && o.lastCall >= a && (o.at > a || o.at == a && o.kind != "served")
		})
		if before, _ := slices.BinarySearch(ended, b); before > 0 {
			s.end = ended[before-1]
		}
		for _, o := range s.waits {
			if s.start = min(s.start, max(a, o.called)); o.at >= b && o.called < firstCall[b] {
				s.end = b
			}
		}
		if s.open = firstCall[b]-s.end > s.limit; !s.open {
			s.end = b
		}
		if !s.isFirst || b != never || len(ticks(s.waits, isAny)) >= 5 && some(own, func(o observation) bool { return o.broker == broker }) {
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

// latenessIn returns the highest lateness of the sends that were called in a silence, if it exceeds 200 ms.
func (r *reference) latenessIn(s *silence) (highest time.Duration) {
	for _, m := range r.sent {
		if called := r.tick(m.called); m.called-m.scheduled() > 200*ms && r.outcome(m) != "" && s.a < called && called <= s.b {
			highest = max(highest, called-r.tick(m.scheduled()))
		}
	}
	return highest
}

func (s *silence) hasLongWait(from, lateness time.Duration) bool {
	return some(s.waits, func(o observation) bool { return min(o.at, s.b)-max(o.called, from)-lateness >= s.limit })
}

func (s *silence) wasTriedFrom(from time.Duration) bool {
	return some(s.waits, func(o observation) bool { return o.kind != "served" && o.at < s.b && o.called >= from })
}

// isProducerOutage applies rules 1 to 3, and rule 4 if the silence is the handoff.
func (s *silence) isProducerOutage(sends []observation, handoff bool) bool {
	failures := ticks(s.waits, func(o observation) bool { return o.kind != "served" })
	unreachable := ticks(s.waits, func(o observation) bool {
		return o.kind == "unreachable" && o.at < s.b &&
			(o.broker != "" || !some(sends, func(other observation) bool { return other.kind == "served" && s.a < other.at && other.at <= o.at }))
	})
	length := s.end - s.start
	return length > 0 && (!s.open || s.wasTriedFrom(s.a+4*s.spacing)) &&
		(s.hasLongWait(s.a, 0) || len(failures) >= 5 && length >= s.limit || len(unreachable) >= 5 && length >= 4*s.spacing || handoff)
}

// isConsumerOutage applies rules 5 and 6.
func (r *reference) isConsumerOutage(s *silence, sends []observation, ofProducers []*silence) (is bool) {
	if s.b-s.a < 100*ms {
		return false
	}
	for _, p := range where(ofProducers, func(p *silence) bool { return !s.open || p.wasTriedFrom(s.a+4*s.spacing) }) {
		if from := max(p.start, s.a); s.end-s.a >= max(100*ms, 4*s.spacing) && min(p.end, s.end)-from >= min((p.end-p.start)/2, s.limit) {
			is, s.start = true, min(s.start, from)
		}
	}
	acked := ticks(sends, func(o observation) bool { return o.at > s.a && servedBy(s.broker)(o) })
	return is || len(acked) >= 5 && s.hasLongWait(acked[4], r.latenessIn(s))
}

// handoffs returns the silences to which rule 4 applies.
func (r *reference) handoffs(broker string, all []*silence) (found []*silence) {
	for i := 1; i < len(r.routes); i++ {
		if before := r.routes[i-1].masters[broker]; before == "" || before == r.routes[i].masters[broker] {
			continue
		}
		from, to := r.tick(r.routes[i-1].at), r.tick(r.routes[i].at+sec)
		candidates := where(all, func(s *silence) bool {
			return s.b > from && some(s.failures, func(o observation) bool { return o.at <= to && o.kind != "diverted" })
		})
		if candidates != nil {
			found = append(found, slices.MaxFunc(candidates, func(x, y *silence) int { return cmp.Compare(min(x.b, to)-x.a, min(y.b, to)-y.a) }))
		}
	}
	return found
}

func (r *reference) isUnrouted(broker string, tick time.Duration) (unrouted bool) {
	for _, poll := range r.routes {
		if r.tick(poll.at) <= tick {
			unrouted = poll.masters[broker] == ""
		}
	}
	return unrouted
}

func (r *reference) checkOutages() {
	sends, deliveries, limits := r.observeSends(), r.observeDeliveries(), map[string]time.Duration{}
	for _, broker := range r.target.brokers {
		ofSends, ofDeliveries := r.silences("producers", broker, sends, sends), r.silences("consumers", broker, deliveries, sends)
		handoffs := r.handoffs(broker, ofSends)
		found := where(ofSends, func(s *silence) bool { return s.isProducerOutage(sends, slices.Contains(handoffs, s)) })
		r.outages = slices.Concat(r.outages, found, where(ofDeliveries, func(s *silence) bool { return r.isConsumerOutage(s, sends, found) }))
		for _, s := range where(append(ofSends, ofDeliveries...), func(s *silence) bool { return s.b == never && (!s.isFirst || slices.Contains(found, s)) }) {
			limits[s.clients] = max(limits[s.clients], s.limit)
		}
	}
	for _, s := range r.outages {
		n := r.run.element("outages", s.clients, s.broker, int(s.start/ms))
		n.equal("millis", int((s.end-s.start)/ms))
		n.equal("resolutionMillis", int(s.resolution()/ms))
		n.equal("open", s.open)
		labelled := some(r.events(), func(e event) bool {
			return e.broker != "" && r.millis(e.at) < int(s.end/ms) && r.start+s.start <= e.at+e.length+5*sec
		})
		n.require("fault", (n.values["fault"] == 0.0) == labelled, labelled)
		isHealthy := len(r.target.failures)+len(r.faults)+len(r.target.shares) == 0 && r.target.spacing == 0 && r.died == never
		n.require("clients", !isHealthy, "no outage of a healthy target")
	}
	for clients, limit := range limits {
		n := r.run.child("outageTotals").child(clients)
		own := where(r.outages, func(s *silence) bool { return s.clients == clients && int(s.end/ms) > r.millis(r.load().from) })
		longest, total := 0, 0
		for _, s := range own {
			longest, total = max(longest, int((s.end-s.start)/ms)), total+int((s.end-s.start)/ms)
		}
		n.equal("count", len(own))
		n.equal("maxMillis", longest)
		n.equal("totalMillis", total)
		n.equal("open", some(own, func(s *silence) bool { return s.open }))
		n.equal("limitMillis", int(limit/ms))
	}
	r.checkMissing()
}

// checkMissing checks that each missing message is charged once, at the latest to the first outage or fault that ended after it.
func (r *reference) checkMissing() {
	gone, fault, until := r.gone(), r.run.element("faults", 0), time.Duration(0)
	r.missing = fault.within("missingCount", 0, len(gone))
	for _, f := range r.faults {
		until = min(f.to+faultWatch, r.stop)
	}
	for _, n := range r.run.list("outages") {
		isKnown := r.canReadBack() && n.text("clients") == "producers"
		if n.require("missing", (n.values["missing"] != nil) == isKnown, isKnown); isKnown && n.values["fault"] != nil {
			n.equal("missing", fault.count("missingCount"))
		} else if isKnown {
			r.missing, until = r.missing+n.count("missing"), max(until, r.start+ms*time.Duration(n.count("atMillis")+n.count("millis")))
		}
	}
	least := count(gone, func(m *message) bool { return m.done < until })
	r.run.require("outages", least <= r.missing && r.missing <= len(gone), fmt.Sprint("from ", least, " to ", len(gone), " missing messages"))
}

func (r *reference) checkRouteEvents() {
	for _, broker := range r.target.brokers {
		last := broker
		for i := 1; i < len(r.routes); i++ {
			what, master := "route", r.routes[i].masters[broker]
			if master != "" && master != last {
				what, last = "master", master
			}
			if master != r.routes[i-1].masters[broker] {
				n := r.run.element("events", what, "", broker, r.millis(r.routes[i].at))
				n.require("what", n.exists(), what)
			}
		}
	}
}

// outageValue returns a metric such as outage.consumers.max. An outage whose end was not seen has no known length.
func (r *reference) outageValue(metric string) float64 {
	n := r.run.child("outageTotals").child(map[bool]string{false: "producers", true: "consumers"}[strings.Contains(metric, "consumers")])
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
