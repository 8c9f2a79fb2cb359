package oracle

import (
	"cmp"
	"maps"
	"slices"
	"time"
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
			r.checkConsumed(n.element("brokers", "receive", broker), i, where(firsts, func(d receipt) bool { return d.place.broker == broker }))
		}
		r.checkStoredBacklog(n, r.actual(i), firsts)
	}
	r.checkConsumerOnlyLedger(firsts)
	r.checkGenerators()
	r.checkOutageTotals("consumers", r.target.admin != "none", sec)
	received := count(firsts, func(d receipt) bool { return d.at >= r.load().from })
	passed, corrupt := r.run.element("thresholds", "receive.count > 0"), r.run.element("thresholds", "corrupt == 0")
	passed.expectResult(threshold{cmp: ">"}, float64(received), false)
	corrupt.expectResult(threshold{cmp: "=="}, r.run.child("ledger").number("corrupt"), !some(firsts, func(d receipt) bool { return !d.anonymous }))
	passed.equal("default", true)
	corrupt.equal("default", true)
	r.run.child("verdict").equal("status", "valid")
	r.run.child("verdict").equal("result", map[bool]string{true: "PASS", false: "FAIL"}[received > 0 && r.run.child("ledger").count("corrupt") == 0])
	if last := r.phases[len(r.phases)-1]; last.name == "drain" && r.target.admin != "none" && r.stop < r.planned[len(r.planned)-1].to {
		r.run.require("finished", r.unread(r.stop, r.stop-sec-reportInterval) == 0, "a drain that lasts while there is a backlog")
	}
	r.run.rejectUnchecked()
}

func (r *reference) checkConsumed(n node, phase int, firsts []receipt) {
	completed := where(firsts, func(d receipt) bool { return r.actual(phase).has(d.at) })
	own := where(firsts, func(d receipt) bool { return r.planned[phase].has(min(d.at, r.planned[len(r.planned)-1].to-1)) })
	bytes, latency := func(d receipt) int { return d.bytes }, distribution{}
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

// unread returns how many of the messages that were stored before a time the subscribers had not passed at another.
func (r *reference) unread(at, storedBefore time.Duration) (n int) {
	for _, c := range r.consumers {
		for _, name := range c.subscribers() {
			next := map[place]int{}
			for _, d := range where(r.receipts, func(d receipt) bool { return d.subscriber == name && d.at < at }) {
				next[d.place.at(0)] = max(next[d.place.at(0)], d.offset+1)
			}
			// The target may commit past a message that it does not deliver.
			mayBePassed := storedBefore < at
			n += count(r.stored, func(s storage) bool {
				return s.at < storedBefore && s.offset >= next[s.place.at(0)] && (!mayBePassed || c.selects(s.message) && s.copies > 0)
			})
		}
	}
	return n
}

// checkStoredBacklog checks the backlog of a phase, which rests on ends of the queues that are up to a second old.
func (r *reference) checkStoredBacklog(phase node, s span, firsts []receipt) {
	if r.target.admin == "none" {
		return
	}
	low := func(at time.Duration) int { return r.unread(at+1, max(1, at-sec-reportInterval)) }
	high := func(at time.Duration) int { return r.unread(at, at) }
	if s.from == r.start {
		low = func(at time.Duration) int {
			return r.unread(at+time.Duration(oneIf(at > r.start)), max(1, at-sec-reportInterval))
		}
	}
	n := phase.child("catchUp")
	if backlog := phase.within("backlog", low(s.from), high(s.from)); backlog <= 100 {
		return
	}
	n.equal("backlog", phase.count("backlog"))
	end := s.from + ms*time.Duration(n.count("millis"))
	if n.count("millis") < 0 {
		end = s.to
		n.require("millis", high(end-reportInterval) > 100, "the time at which the consumers caught up")
	} else {
		n.require("millis", low(end+reportInterval) <= 100 && high(max(s.from, end-reportInterval)) > 100, "the time at which the consumers caught up")
	}
	until := func(t time.Duration) int {
		return count(firsts, func(d receipt) bool { return span{s.from, t}.has(d.at) })
	}
	drained := n.within("received", until(end)*oneIf(len(r.consumers) == 1), until(end+reportInterval))
	n.between("rate", perSecond(drained, (end+ms-s.from).Seconds()), perSecond(drained, max(1, end-s.from).Seconds()))
}

func (r *reference) checkConsumerOnlyLedger(firsts []receipt) {
	n := r.run.child("ledger")
	n.equal("consumesOnly", true)
	n.equal("received", len(firsts))
	n.equal("identified", count(firsts, func(d receipt) bool { return !d.anonymous }))
	n.equal("duplicated", len(r.receipts)-len(firsts))
	n.equal("corrupt", count(r.receipts, func(d receipt) bool { return d.corrupt && !d.anonymous }))
	for _, c := range r.consumers {
		g, own := n.element("groups", c.name), where(r.receipts, func(d receipt) bool { return d.consumers == c })
		g.equal("expected", -1)
		g.equal("unordered", true)
		g.equal("received", count(own, r.isFirst))
		g.equal("duplicated", len(own)-count(own, r.isFirst))
		r.checkGaps(g, c, where(own, func(d receipt) bool { return !d.anonymous }))
	}
	checked := where(n.list("groups"), func(g node) bool { return g.values["gaps"] != nil })
	n.equalIfChecked("gaps", checked != nil, sum(checked, func(g node) int { return g.count("gaps") }))
	listed, _ := n.values["notChecked"].([]any)
	n.require("notChecked", slices.Contains(listed, "lost") && slices.Contains(listed, "acked") && !slices.Contains(listed, "received"), "lost and acked")
	for _, v := range n.list("violations") {
		v.requireExample(some(r.receipts, func(d receipt) bool {
			return v.locates(d.place) && (d.anonymous || v.names(d.message)) && (v.text("kind") == "corrupt" && d.corrupt || !r.isFirst(d))
		}), "kind", "group")
	}
}

// checkGaps requires a gap for each lost message that is followed by one of its sender in each queue, and allows one for
// each lost message.
func (r *reference) checkGaps(n node, c *consumerGroup, own []receipt) {
	if c.filter != "" || own == nil || c.mode == "pop" && n.values["gaps"] == nil {
		n.equal("gaps", nil)
		return
	}
	lost, low := where(r.messages, func(m *message) bool { return m.copies == 0 && !m.anonymous }), 0
	for _, name := range c.subscribers() {
		for _, m := range lost {
			ranges := map[place][2]int{}
			for _, d := range where(own, func(d receipt) bool { return d.subscriber == name && d.producer == m.producer }) {
				known := cmp.Or(ranges[d.place.at(0)], [2]int{d.sequence + 1, d.sequence + 1})
				ranges[d.place.at(0)] = [2]int{min(known[0], d.sequence+1), max(known[1], d.sequence+1)}
			}
			low += oneIf(len(ranges) > 0 && !some(slices.Collect(maps.Values(ranges)), func(seen [2]int) bool { return m.sequence < seen[0] || seen[1] <= m.sequence }))
		}
	}
	n.require("gaps", n.values["gaps"] != nil, "a count")
	n.within("gaps", low, len(lost)*len(c.subscribers()))
}
