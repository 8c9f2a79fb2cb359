package oracle

import (
	"cmp"
	"maps"
	"slices"
)

// checkConsumerOnly is check for a run without producers, in which a message belongs to the phase of its first delivery.
func (r *reference) checkConsumerOnly() {
	r.layOutPhases()
	r.byClaim = map[claim][]receipt{}
	for _, d := range r.deliveries {
		r.receipts = append(r.receipts, receipt{d, max(d.handed, r.start)}) // members wait for the start
	}
	slices.SortStableFunc(r.receipts, func(a, b receipt) int { return int(a.at - b.at) })
	for _, d := range r.receipts {
		r.byClaim[d.claim] = append(r.byClaim[d.claim], d)
	}
	firsts := where(r.receipts, r.isFirst)
	for i, p := range r.phases {
		n := r.run.element("phases", p.name)
		n.equal("startMillis", r.millis(r.actual(i).from))
		n.equal("endMillis", r.millis(r.actual(i).to))
		n.equal("warmup", p.name == "warm-up")
		r.checkConsumed(n.element("operations", "receive", ""), i, firsts)

		for _, c := range where(r.consumers, func(*consumerGroup) bool { return len(r.consumers) > 1 }) {
			r.checkConsumed(n.element("operations", "receive", c.name), i, where(firsts, func(d receipt) bool { return d.consumers == c }))
		}

		for _, broker := range r.target.brokers {
			r.checkConsumed(n.element("brokers", "receive", broker), i,
				where(firsts, func(d receipt) bool { return d.place.broker == broker }))
		}

		r.checkStoredBacklog(n, r.actual(i))
	}
	r.checkConsumerOnlyLedger(firsts)
	r.checkGenerators()
	seesWork := some(r.consumers, func(c *consumerGroup) bool { return c.filter == "" }) // a filter may exclude all that is unread
	r.checkOutageTotals("consumers", seesWork && r.target.admin != "none", sec)

	received := threshold{op: "receive", metric: "count", cmp: ">"}
	n := r.run.element("thresholds", received)
	n.expectResult(received, float64(count(firsts, func(d receipt) bool { return d.at >= r.load().from })), false)
	n.equal("default", true)
	r.checkBlame(n, received)

	if corrupt := (threshold{metric: "corrupt", cmp: "=="}); some(firsts, func(d receipt) bool { return !d.anonymous }) {
		n := r.run.element("thresholds", corrupt)
		n.expectResult(corrupt, r.run.child("ledger").number("corrupt"), false)
		n.equal("default", true)
		r.checkBlame(n, corrupt)
	}
	r.checkServing()
	r.checkVerdict()

	if last := r.phases[len(r.phases)-1]; last.name == "drain" && r.target.admin != "none" &&
		r.stop < r.planned[len(r.planned)-1].to {
		hasUnread := func(c *consumerGroup) bool { return r.unread(c).low.at(r.stop-1) > 0 }
		r.run.require("finished", !some(r.consumers, hasUnread), "a drain that lasts while there is a backlog")
	}
	r.run.rejectUnchecked()
}

func (r *reference) checkConsumed(n node, phase int, firsts []receipt) {
	completed := where(firsts, func(d receipt) bool { return r.actual(phase).has(d.at) })
	own := where(firsts, func(d receipt) bool { return r.planned[phase].has(min(d.at, r.planned[len(r.planned)-1].to-1)) })
	bytes := func(d receipt) int { return d.bytes }

	latency := distribution{}
	for _, d := range where(own, func(d receipt) bool { return !d.anonymous }) {
		latency.times = append(latency.times, d.at-d.intended)
	}

	n.equal("count", len(own))
	n.equal("untimed", len(own)-len(latency.times))
	n.equal("bytes", sum(own, bytes))
	n.equal("completed", len(completed))
	n.equal("completedBytes", sum(completed, bytes))
	n.equal("rate", perSecond(len(completed), r.seconds(phase)))
	if n.exists() {
		latency.check(n.child("latency"))
	}
}

// unread counts the stored messages that the subscribers of a group have not passed. The run's count rests on ends of the
// queues that are up to a second old.
func (r *reference) unread(c *consumerGroup) bounds {
	var low, high []span
	for _, name := range c.subscribers() {
		own := where(r.receipts, func(d receipt) bool { return d.subscriber == name })
		for _, s := range r.stored {
			passed := never
			for _, d := range own {
				if d.offset >= s.offset && d.place.at(0) == s.place.at(0) {
					passed = min(passed, d.at)
				}
			}
			high = append(high, span{s.at, passed + 1})

			known := s.at + sec + reportInterval + 1
			if s.at < 1 {
				known = s.at
			}
			if c.selects(s.message) && s.copies > 0 { // the target may commit past a message that it does not deliver
				low = append(low, span{known, passed})
			}
		}
	}

	return bounds{newGauge(low), newGauge(high)}
}

func (r *reference) checkStoredBacklog(phase node, s span) {
	if r.target.admin != "none" {
		r.checkCatchUp(phase, s, r.unread)
	}
}

func (r *reference) checkConsumerOnlyLedger(firsts []receipt) {
	n := r.run.child("ledger")
	n.equal("consumesOnly", true)
	n.equal("received", len(firsts))
	n.equal("identified", count(firsts, func(d receipt) bool { return !d.anonymous }))
	n.equal("duplicated", len(r.receipts)-len(firsts))
	n.equal("corrupt", count(r.receipts, func(d receipt) bool { return d.corrupt && !d.anonymous }))

	for _, c := range r.consumers {
		g := n.element("groups", c.name)
		own := where(r.receipts, func(d receipt) bool { return d.consumers == c })
		g.equal("expected", -1)
		g.equal("unordered", true)
		g.equal("received", count(own, r.isFirst))
		g.equal("duplicated", len(own)-count(own, r.isFirst))
		r.checkGaps(g, c, where(own, func(d receipt) bool { return !d.anonymous }))
	}

	checked := where(n.list("groups"), func(g node) bool { return g.values["gaps"] != nil })
	n.equalIfChecked("gaps", checked != nil, sum(checked, func(g node) int { return g.count("gaps") }))
	listed, _ := n.values["notChecked"].([]any)
	n.require("notChecked",
		slices.Contains(listed, "lost") && slices.Contains(listed, "acked") && !slices.Contains(listed, "received"), "lost and acked")

	for _, v := range n.list("violations") {
		r.checkDetails(v, r.receipts)
		if v.text("kind") == "gaps" {
			v.requireExample(some(r.messages, func(m *message) bool { return v.names(m) && m.copies == 0 }), "kind", "group")
			continue
		}

		v.requireExample(some(r.receipts, func(d receipt) bool {
			return v.locates(d.place) && (d.anonymous || v.names(d.message)) &&
				((v.text("kind") == "corrupt" && d.corrupt) || !r.isFirst(d))
		}), "kind", "group")
	}
}

// checkGaps requires a gap for each lost message that is followed by one of its sender in each queue, and allows one for
// each lost message.
func (r *reference) checkGaps(n node, c *consumerGroup, own []receipt) {
	if c.filter != "" || own == nil || (c.mode == "pop" && n.values["gaps"] == nil) {
		n.equal("gaps", nil)
		return
	}

	lost := where(r.messages, func(m *message) bool { return m.copies == 0 && !m.anonymous })
	low := 0
	for _, name := range c.subscribers() {
		for _, m := range lost {
			ranges := map[place][2]int{}
			for _, d := range where(own, func(d receipt) bool { return d.subscriber == name && d.producer == m.producer }) {
				known := cmp.Or(ranges[d.place.at(0)], [2]int{d.sequence + 1, d.sequence + 1})
				ranges[d.place.at(0)] = [2]int{min(known[0], d.sequence+1), max(known[1], d.sequence+1)}
			}
			low += oneIf(len(ranges) > 0 && !some(slices.Collect(maps.Values(ranges)), func(seen [2]int) bool {
				return m.sequence < seen[0] || seen[1] <= m.sequence
			}))
		}
	}

	n.require("gaps", n.values["gaps"] != nil, "a count")
	n.within("gaps", low, len(lost)*len(c.subscribers()))
}
