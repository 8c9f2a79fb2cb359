package oracle

import (
	"slices"
	"time"
)

// faultWatch is for how long after its end a fault is watched, at least.
const faultWatch = 5 * sec

func (r *reference) checkFault(n node, e event) {
	n.equal("action", e.what)
	n.equal("atMillis", r.millis(e.at))
	n.equal("forMillis", int(e.length/ms))
	n.equal("role", "master")
	n.equal("ready", 1)

	for _, name := range []string{"target", "node", "broker"} {
		n.equal(name, e.broker)
	}

	r.checkMissingIsKnown(n, "missingCount", e.at)
	gone := r.gone()
	n.require("missing", len(n.list("missing")) == min(n.count("missingCount"), 100), "an example for each")

	for _, v := range n.list("missing") {
		v.requireExample(some(gone, func(m *message) bool {
			return v.names(m) && r.wasSeenAt(v, m) && v.flag("consumed") == r.wasReceived(m)
		}), "consumed")
	}

	r.checkClientSteps(n)
}

// checkMissingIsKnown checks that the count of the messages that are missing after a time is 0 only if a read has found all
// of them, and has no number only if a read need not have.
func (r *reference) checkMissingIsKnown(n node, name string, at time.Duration) {
	heldBack := where(r.sent, func(m *message) bool { return r.isAcked(m) && m.isDeferred() && !r.wasReceived(m) })
	if n.values[name] == nil {
		n.require(name, !r.canReadBack() || len(heldBack) > 0, "a number")
		return
	}

	isAbsent := func(m *message) bool { return m.copies == 0 && m.done < at }
	n.require(name, r.canReadBack() && (n.count(name) > 0 || !some(heldBack, isAbsent)), nil)
}

// gone returns the acknowledged messages that reading the topics back shows to be missing. Delayed and half messages may
// not be in their topic yet, unless they were received.
func (r *reference) gone() []*message {
	return where(r.sent, func(m *message) bool {
		return r.canReadBack() && r.isAcked(m) && m.copies == 0 && (!m.isDeferred() || r.wasReceived(m))
	})
}

// checkFaultGap checks that a gap of a fault is its worst outage, and returns that outage, or nil.
func (r *reference) checkFaultGap(n node, clients, gap string) (worst *node) {
	for _, o := range r.run.list("outages") {
		if o.text("clients") != clients || !hasFault(o) {
			continue
		}
		if worst == nil || 1e9*oneIf(o.flag("open"))+o.count("millis") > 1e9*oneIf(worst.flag("open"))+worst.count("millis") {
			worst = &o
		}
	}

	gaps := n.child("gap")
	open, _ := n.values["open"].([]any)
	n.require("open", slices.Contains(open, any(gap)) == (worst != nil && worst.flag("open")), "the open outages")
	if worst != nil {
		gaps.equal(gap, worst.count("millis"))
		return worst
	}

	measured := r.run.child("outageTotals").child(clients).exists()

	// Clients that did nothing after the fault cannot show that it was harmless.
	after := r.start + ms*time.Duration(n.count("atMillis")+1)
	wereActive := some(r.sent, func(m *message) bool { return r.isAcked(m) && m.done > after })
	if clients == "consumers" {
		// A message is work only if it is known to be due for its group, and only until the run stops.
		wereActive = some(r.receipts, func(d receipt) bool {
			isExpected := d.message != nil && r.isAcked(d.message) && d.consumers.filter != "opaque"
			return isExpected && d.done > after && max(d.done, d.due, d.at) < r.stop
		})
	}
	isUnknown := gaps.values[gap] == nil && !wereActive
	gaps.require(gap, isUnknown || (gaps.values[gap] == 0.0) == measured, "0 if outages are measured")
	return nil
}

// checkClientSteps checks that the steps of a fault are the ends of its worst outages.
func (r *reference) checkClientSteps(n node) {
	step := func(name string, at int) {
		s := n.element("steps", name)
		s.equal("afterMicros", 1000*(at-n.count("atMillis")))
		s.equal("uncertainMicros", 1000)
		s.equal("source", "clients")
		s.equal("detail", "")
	}

	if o := r.checkFaultGap(n, "producers", "client"); o != nil {
		step("silent", o.count("atMillis"))
		if !o.flag("open") {
			step("acknowledged", o.count("atMillis")+o.count("millis"))
		}
	}

	if o := r.checkFaultGap(n, "consumers", "consume"); o != nil && !o.flag("open") {
		step("consumed", o.count("atMillis")+o.count("millis"))
	}
}
