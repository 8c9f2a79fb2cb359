package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

func (r *reference) isUnknown(m *message) bool {
	return slices.Contains([]string{"", "timeout", "connection lost", "no reply", "abandoned", "one-way"}, r.outcome(m))
}

func (r *reference) isFailed(m *message) bool { return !r.isUnknown(m) && m.outcome != "acked" }

func (r *reference) isRolledBack(m *message) bool { return r.outcome(m) == "acked" && m.rollsBack }

func (r *reference) isDead(c claim) bool { return r.target.admin != "none" && r.fates[c] == "dead" }

func (r *reference) wasReceived(m *message) bool {
	return some(r.consumers, func(c *consumerGroup) bool {
		return some(c.subscribers(), func(name string) bool { return r.byClaim[claim{name, m}] != nil })
	})
}

func (r *reference) checkLedger() {
	n := r.run.child("ledger")
	received := where(r.sent, r.wasReceived)
	n.equal("sent", len(r.sent))
	n.equal("acked", count(r.sent, r.isAcked))
	n.equal("failed", count(r.sent, r.isFailed))
	n.equal("unknown", count(r.sent, r.isUnknown))
	n.equal("rolledBack", count(r.sent, r.isRolledBack))
	n.equal("failedReceived", count(received, r.isFailed))
	n.equal("unknownReceived", count(received, r.isUnknown))
	r.checkRollbacks(n, received)
	n.equal("resent", count(r.sent, func(m *message) bool { return m.resent != never && r.isKnown(m.generator, m.resent) }))
	r.checkUnsubscribed(n)
	n.equal("corrupt", count(r.receipts, func(d receipt) bool { return d.corrupt }))
	n.equal("misrouted", count(r.receipts, func(d receipt) bool { return d.message != nil && !d.consumers.selects(d.message) }))
	n.equal("foreign", count(r.receipts, func(d receipt) bool { return d.message == nil }))
	n.equal("early", count(r.receipts, func(d receipt) bool { return r.isFirst(d) && d.at < d.due && r.knowsDueTimes() }))

	for _, c := range r.consumers {
		g := n.element("groups", c.name)
		own := where(r.receipts, func(d receipt) bool { return d.consumers == c })
		r.checkLosses(g, c, where(own, r.isFirst))
		r.checkRepeats(g, where(own, func(d receipt) bool { return d.message != nil && !r.isFirst(d) }))
		r.checkReplays(g, c)
		g.equalIfChecked("overRetried", g.values["overRetried"] != nil, 0) // the model keeps to maxReconsume
		g.equal("lostAsPermitted", 0) // the model reports no settings, so none permits a loss
		r.checkHandlers(g, c)
		r.checkKeyOrder(g, c, where(own, r.isFirst))
		r.checkFetchOrder(g, c, where(own, func(d receipt) bool { return d.attempt == 0 }))
	}

	if r.service != nil {
		r.checkMatches(n.element("groups", r.reader().name))
	}

	for name := range strings.FieldsSeq(
		"received left leftAsPlanned dead duplicated retried replayed redelivered copies notReplayed notReached outOfOrder") {
		n.equal(name, sum(n.list("groups"), func(g node) int { return g.count(name) }))
	}

	n.equal("lost", n.count("lostUnsubscribed")+sum(n.list("groups"), func(g node) int { return g.count("lost") }))

	for _, name := range []string{"skippedOffsets", "backwardSteps", "overRetried"} {
		checked := where(n.list("groups"), func(g node) bool { return g.values[name] != nil })
		n.equalIfChecked(name, checked != nil, sum(checked, func(g node) int { return g.count(name) }))
	}

	r.checkOffsets(n)
	r.checkViolations(n)

	for _, name := range []string{
		"sent", "received", "lost", "corrupt", "duplicated", "early", "visible", "offsetConflicts", "disappeared",
	} {
		listed, _ := n.values["notChecked"].([]any)
		n.require("notChecked", slices.Contains(listed, any(name)) != r.isMeasured(n, name), "the opposite for "+name)
		n.require(name, (n.values[name] != nil) == r.isMeasured(n, name), "null exactly if it was not checked")
	}

	listed, _ := n.values["notChecked"].([]any)
	for _, name := range tallies {
		if value, exists := n.values[name]; exists {
			n.require(name, (value == nil) == slices.Contains(listed, any(name)), "null exactly if notChecked lists it")
		}
	}
	n.equal("partial", false)
	n.require("notReadBack", n.text("notReadBack") == "" || !r.canReadBack(), "nothing")
}

// checkRollbacks checks the rolled-back messages that were delivered or read back, and that the run has waited for the
// transaction checks or says that it has not.
func (r *reference) checkRollbacks(n node, received []*message) {
	isVisible := func(m *message) bool { return r.isRolledBack(m) && (r.wasReceived(m) || m.copies > 0) }
	n.within("visible", count(received, r.isRolledBack), count(r.sent, isVisible))

	const checkedWithin = 500 * ms // transactionTimeOut and transactionCheckInterval
	const resolution = 21 * ms     // of the ledger's due times
	isPendingAt := func(at time.Duration) bool {
		return some(r.sent, func(m *message) bool {
			hasConsumers := some(r.consumers, func(c *consumerGroup) bool { return c.topic == m.group.topic })
			return hasConsumers && r.isRolledBack(m) && m.undecided && m.done+checkedWithin > at
		})
	}

	if n.flag("rollbacksPending") {
		usedWholeDrain := r.stop >= r.planned[len(r.planned)-1].to
		n.require("rollbacksPending", r.cutShort || (usedWholeDrain && isPendingAt(r.stop-resolution)), false)
	} else {
		n.require("rollbacksPending", !isPendingAt(r.stop+resolution), true)
	}
}

// isDeferred reports whether the target chooses when m reaches its queue, so that no read can prove that it never will.
func (m *message) isDeferred() bool { return m.due > 0 || m.group.kind == "transaction" }

// isProvenGone reports whether reading the topics shows that m is lost.
func (r *reference) isProvenGone(m *message) bool {
	return r.canReadBack() && m.copies == 0 && !m.isDeferred()
}

// foundBounds returns how many of some messages a read of the topics must and may find.
func (r *reference) foundBounds(all []*message) (low, high int) {
	if r.cutShort || r.target.admin == "none" {
		return 0, 0
	}

	stored := where(all, func(m *message) bool { return m.copies > 0 })
	return count(stored, func(m *message) bool { return !m.isDeferred() }), len(stored)
}

// checkUnsubscribed checks the acknowledged messages that no group subscribes to.
func (r *reference) checkUnsubscribed(n node) {
	all := where(r.sent, func(m *message) bool {
		mayWant := func(c *consumerGroup) bool { return c.selects(m) || (c.filter == "opaque" && c.topic == m.group.topic) }
		return r.isAcked(m) && !some(r.consumers, mayWant)
	})

	lost := count(all, r.isProvenGone)
	low, high := r.foundBounds(all)
	n.equal("lostUnsubscribed", lost)
	n.within("unchecked", len(all)-lost-high, len(all)-lost-low)
}

func (n node) equalIfChecked(name string, checked bool, want int) {
	if checked {
		n.equal(name, want)
	} else {
		n.equal(name, nil)
	}
}

// unretried counts the failed messages of the ledger or of one of its groups that may yet become dead letters.
func unretried(n node) int {
	return n.count("unretried") + sum(n.list("groups"), func(g node) int { return g.count("unretried") })
}

// isMeasured reports whether a count of the ledger or of one of its groups is a result: it found something, or could have.
func (r *reference) isMeasured(n node, name string) bool {
	switch {
	case n.values[name] == nil && !n.isTally(name):
		return false
	case n.count(name) > 0 || slices.Contains([]string{"sent", "failed", "unknown"}, name) ||
		slices.Contains(consistencyChecks, name) || name == "overRetried":
		return true
	case r.lacksReadBack(n, name):
		return false
	case name == "lost":
		return unaccounted(n) == 0 && !r.hasOpaqueGroup(n) && n.count("acked")+n.count("expected") > 0 && !r.isBlind()
	case name == "dead" && unretried(n) > 0:
		return false
	case name == "early":
		return r.knowsDueTimes() && some(r.receipts, func(d receipt) bool { return d.message != nil && d.due > 0 })
	case name == "visible":
		return n.count("rolledBack") > 0 && len(r.consumers) > 0 && !n.flag("rollbacksPending")
	}

	return n.count("received") > 0 || (name == "received" && len(r.consumers) > 0)
}

// lacksReadBack reports whether a count depends on a read-back that the run could not make.
func (r *reference) lacksReadBack(n node, name string) bool {
	why := r.run.child("ledger").text("notReadBack")
	switch name {
	case "lost":
		return why != "" && some(append(n.list("groups"), n), func(g node) bool { return g.count("skipped") > 0 })
	case "corrupt", "visible":
		return why == "failed" && unaccounted(n) > 0
	}
	return false
}

func (r *reference) hasOpaqueGroup(n node) bool {
	return some(append(n.list("groups"), n), func(g node) bool { return g.count("expected") < 0 })
}

// unaccounted returns the messages of the ledger, or of one of its groups, that are neither known to be safe nor to be lost.
func unaccounted(n node) int {
	return n.count("left") - n.count("leftAsPlanned") + n.count("unchecked")
}

// isBlind reports whether the run has neither consumers nor the right to read.
func (r *reference) isBlind() bool { return len(r.consumers) == 0 && r.target.admin == "none" }

// hasPassedAll reports whether the target has told the run that it holds nothing more for a group. The lag of a POP group or a
// broadcast group does not say that.
func (r *reference) hasPassedAll(c *consumerGroup) bool {
	return !r.cutShort && r.target.admin == "full" && r.finalLag[c.name] == 0 && c.mode != "pop" && !c.broadcast
}

// lossBounds returns how many of some skipped offsets must and may be reported.
func (r *reference) lossBounds(c *consumerGroup, skipped int) (low, high int) {
	return skipped * oneIf(r.hasPassedAll(c)), skipped
}

// awaitsRetry reports whether the target has not repeated a message since a handler last failed it. The first delivery of a
// second stored copy is no repetition: the target still holds the retry of the copy that failed.
func (r *reference) awaitsRetry(c claim) (awaits bool) {
	for i, d := range r.byClaim[c] {
		// After a rewind, the model gives the cause "replayed" even to an offset that it had not delivered yet.
		isNewPlace := !some(r.byClaim[c][:i], func(o receipt) bool { return o.place == d.place })
		isNewCopy := (d.cause == "" || isNewPlace) && d.attempt == 0
		awaits = r.isUnfinished(d) || (awaits && isNewCopy)
	}
	return awaits
}

func (r *reference) checkLosses(n node, c *consumerGroup, firsts []receipt) {
	expected := r.claims(c)
	missing := where(expected, func(c claim) bool { return r.byClaim[c] == nil })
	n.equal("expected", len(expected)-oneIf(c.filter == "opaque"))
	n.equal("received", len(firsts))
	n.equal("unacknowledged", count(firsts, func(d receipt) bool { return !r.isAcked(d.message) }))
	n.equal("dead", count(r.messages, func(m *message) bool { return r.isDead(claim{c.name, m}) }))
	var unretried []claim
	for _, d := range firsts {
		if r.awaitsRetry(d.claim) && !r.isDead(d.claim) {
			unretried = append(unretried, d.claim)
		}
	}
	n.equal("unretried", len(unretried))
	isSkipped := func(c claim) bool { return r.skipped[c] }
	n.equal("skipped", count(missing, isSkipped))
	missing = slices.DeleteFunc(missing, isSkipped)

	// The model does not show its progress, so a retry that has not come may only be late, and is never lost.
	isDestroyed := func(c claim) bool { return r.fates[c] == "destroyed" || r.isSkipped(c) }
	isProven := func(one claim) bool {
		return r.isProvenGone(one.message) || (r.hasPassedAll(c) && isDestroyed(one) && one.copies > 0 && !one.isDeferred())
	}
	lost := n.within("lost", count(missing, isProven), count(missing, isDestroyed))
	missing = append(missing, unretried...)
	n.equal("left", len(missing)-lost)

	var left []*message
	for _, one := range missing {
		left = append(left, one.message)
	}
	low, high := r.foundBounds(left)
	isAway := oneIf(r.consumingTime(span{r.stop - 1, r.stop}, c) == 0)
	n.within("leftAsPlanned", (low-lost)*isAway, high*isAway)
}

// wasDisturbed reports whether members or brokers came or went before a time, so that offsets may not have been committed.
func (r *reference) wasDisturbed(c *consumerGroup, before time.Duration) bool {
	return some(r.events(), func(e event) bool {
		return e.at <= before && e.what != "pause" && (e.group == c.name || e.group == "")
	}) ||
		some(r.outages, func(n node) bool { return r.extentOf(n).from < before }) ||
		some(r.routes, func(poll route) bool {
			return poll.at <= before+reportInterval && !maps.Equal(poll.masters, r.routes[0].masters)
		}) ||
		some(r.messages, func(m *message) bool {
			return m.done <= before+reportInterval && (m.outcome == "connection lost" || m.outcome == "not sent")
		})
}

// causes returns the true cause of a repeated delivery, and those that a client cannot tell from it.
func (r *reference) causes(d receipt) []string {
	all := r.byClaim[d.claim]
	earlier := all[:slices.Index(all, d)]
	sameOffset := some(earlier, func(o receipt) bool { return o.place == d.place })
	causes := []string{d.cause}
	also := func(cause string, possible bool) {
		if possible && cause != causes[0] {
			causes = append(causes, cause)
		}
	}

	if d.cause != "retried" && !sameOffset { // it was stored twice
		// A generator that died before the result of a send may not have reported that its client had repeated the send.
		mayBeResent := (d.resent != never && r.isKnown(d.generator, d.resent)) || r.outcome(d.message) == ""
		causes[0] = map[bool]string{true: "copies", false: "duplicated"}[mayBeResent]
	}

	rewinds := where(r.rewinds, func(w *rewind) bool { return w.group == d.subscriber && w.at < d.at })
	wasInProgress := some(rewinds, func(w *rewind) bool {
		return some(earlier, func(o receipt) bool { return o.handed-ms < w.at && w.at < o.at })
	})

	also("retried",
		count(all, r.isUnfinished) > count(all, func(o receipt) bool { return o.cause == "retried" }))
	also("replayed", sameOffset && d.cause != "retried" && rewinds != nil)
	wasDeclined := sameOffset && some(earlier, func(o receipt) bool { return o.declined })
	also("redelivered", wasInProgress || wasDeclined ||
		(((sameOffset && d.cause == "duplicated") || (d.attempt > 0 && d.cause == "")) && r.wasDisturbed(d.consumers, d.at)))

	if !sameOffset && some(r.receipts, func(o receipt) bool {
		return o.at <= d.at && o.place == d.place && o.message != d.message
	}) {
		causes = append(causes, "redelivered", "duplicated") // a failover has given the offset to two messages
	}

	return causes
}

func (r *reference) checkRepeats(n node, repeats []receipt) {
	certain := map[string]int{}
	possible := map[string]int{}
	total := 0

	for _, d := range repeats {
		causes := r.causes(d)
		certain[causes[0]] += oneIf(len(causes) == 1)
		for _, cause := range causes {
			possible[cause]++
		}
	}

	for _, cause := range []string{"duplicated", "retried", "replayed", "redelivered", "copies"} {
		total += n.within(cause, certain[cause], possible[cause])
	}

	n.require("duplicated", total == len(repeats), fmt.Sprint(len(repeats), " repeats of all causes together, not ", total))
}

// checkViolations checks that each example names a message to which that really happened.
func (r *reference) checkViolations(ledger node) {
	examples := map[string]int{}
	byGroup := map[string][]receipt{}
	for _, d := range r.receipts {
		byGroup[d.consumers.name] = append(byGroup[d.consumers.name], d)
	}

	for _, v := range ledger.list("violations") {
		kind := v.text("kind")
		examples[kind]++
		group, _, _ := strings.Cut(strings.NewReplacer("#", "/", " ", "/", "[", "/").Replace(v.text("group")), "/")

		named := where(r.messages, v.names)
		own := byGroup[group]
		deliveries := where(own, func(d receipt) bool { return slices.Contains(named, d.message) })
		holds := len(named) == 1 && r.wasSeenAt(v, named[0])
		switch kind {
		case "foreign", "notReplayed", "backwardSteps":
			holds = some(own, func(d receipt) bool { return v.locates(d.place) && (kind != "foreign" || d.message == nil) })
		case "skippedOffsets":
			holds = !some(own, func(d receipt) bool { return v.locates(d.place) && d.attempt == 0 && !d.consumers.broadcast }) ||
				some(own, func(d receipt) bool {
					o := v.count("offset")
					return v.locates(d.place.at(o)) && d.offset-d.gap <= o && o < d.offset
				})
		case "lost":
			holds = holds && (deliveries == nil || some(deliveries, func(d receipt) bool { return d.consumers.broadcast }))
		case "duplicated":
			holds = holds && len(deliveries) > 1
		case "corrupt":
			holds = holds && some(deliveries, func(d receipt) bool { return d.corrupt })
		case "early":
			holds = holds && some(deliveries, func(d receipt) bool { return d.at < d.due })
		case "visible":
			holds = holds && named[0].rollsBack && (deliveries != nil || (group == "" && named[0].copies > 0))
		case "disappeared", "missing":
			holds = holds && named[0].copies == 0
		case "noResult", "severalResults":
			holds = holds && r.isTrueOfRequest(kind, named[0])
		}

		r.checkDetails(v, own)

		v.requireExample(holds, "kind", "group", "retry")
		if e := v.child("earlier"); e.exists() {
			e.requireExample(e.count("producer") < 0 || some(r.messages, func(m *message) bool { return e.names(m) && r.wasSeenAt(e, m) }))
		}
	}

	for _, kind := range []string{"lost", "corrupt", "early", "outOfOrder", "disappeared", "offsetConflicts"} {
		ledger.require("violations", examples[kind] == min(100, ledger.count(kind)), "an example for each of "+kind)
	}
	for _, kind := range []string{"noResult", "severalResults"} {
		total := sum(ledger.list("groups"), func(g node) int { return g.child("matches").count(kind) })
		ledger.require("violations", examples[kind] == min(100, total), "an example for each of "+kind)
	}
}

func (n node) requireExample(holds bool, others ...string) {
	for i, name := range append([]string{"sequence", "producer", "broker", "queue", "offset", "topicIndex"}, others...) {
		n.require(name, holds || i > 0, []any{"a true example, not", n.values})
	}
}

func (n node) names(m *message) bool {
	return m.sequence == n.count("sequence") && m.producer == n.count("producer")
}

func (n node) locates(p place) bool {
	_, index, _ := strings.Cut(p.topic, "-")
	return p.offset == n.count("offset") && p.broker == n.text("broker") && p.queue == n.count("queue") &&
		(index == "" || n.flag("retry") || index == fmt.Sprint(n.values["topicIndex"]))
}

// wasSeenAt reports whether m was acknowledged or received at the place that an example gives, if it gives one.
func (r *reference) wasSeenAt(n node, m *message) bool {
	return n.count("offset") < 0 || (m.ackedAt != nil && n.locates(*m.ackedAt)) ||
		some(r.receipts, func(d receipt) bool { return d.message == m && n.locates(d.place) })
}
