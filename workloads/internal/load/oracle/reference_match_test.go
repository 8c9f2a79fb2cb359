package oracle

import "slices"

// request is what the run has sent to the service with one value. Only a step sends a value more than once.
type request struct {
	sends   []*message
	results []receipt // all deliveries, in order
}

// matches has what the group that reads a service's results has seen.
type matches struct {
	receipts   []receipt
	answered   []*request
	unanswered int
}

// collectMatches adds a sample for each request.
func (r *reference) collectMatches() {
	m := &r.matches
	m.receipts = r.receiptsOf(r.reader())
	slices.SortStableFunc(m.receipts, func(a, b receipt) int { return int(a.at - b.at) })

	var all []*request
	byValue := map[*message]*request{}
	for _, send := range where(r.sent, func(send *message) bool { return send.group.topic == r.service.topic }) {
		if byValue[send.first()] == nil {
			byValue[send.first()] = new(request)
			all = append(all, byValue[send.first()])
		}
		byValue[send.first()].sends = append(byValue[send.first()].sends, send)
	}

	for _, d := range where(m.receipts, func(d receipt) bool { return d.answer.request != nil }) {
		if q := byValue[d.answer.request.first()]; q != nil { // a generator may have died before it reported the send
			q.results = append(q.results, d)
		}
	}

	m.answered = where(all, func(q *request) bool { return q.results != nil })
	for _, q := range m.answered {
		r.newSample(q.sends[0], "flow", r.reader()).complete(q.results[0].at)
	}

	for i, p := range r.phases {
		var must, may []*message
		for _, q := range where(all, func(q *request) bool { return q.results == nil && r.phaseOf(q.sends[0]) == i }) {
			if some(q.sends, r.isUnderway) {
				must = append(must, q.sends[0])
			} else if some(q.sends, r.isInFlight) {
				may = append(may, q.sends[0])
			}
		}
		m.unanswered += r.addMissingFlows(p, r.reader(), must, may)
	}
}

// mayHaveSeveral reports whether one send has got several results.
func (q *request) mayHaveSeveral() bool {
	return some(q.results, func(d receipt) bool {
		return some(q.results, func(o receipt) bool { return o.answer != d.answer && o.answer.request == d.answer.request })
	})
}

// mustHaveSeveral reports whether the only send has got a further result that was no retry, which might repeat the first one.
func (q *request) mustHaveSeveral() bool {
	return len(q.sends) == 1 && some(q.results, func(d receipt) bool { return d.answer != q.results[0].answer && d.attempt == 0 })
}

func (r *reference) checkMatches(group node) {
	m := &r.matches
	n := group.child("matches")
	n.equal("requests", len(m.answered)+m.unanswered)
	n.equal("noResult", m.unanswered)
	n.within("severalResults", count(m.answered, (*request).mustHaveSeveral), count(m.answered, (*request).mayHaveSeveral))
	n.equal("messages", len(m.receipts))
	n.equal("ignored", len(m.receipts)-sum(m.answered, func(q *request) int { return len(q.results) }))
	n.equal("withoutValue", count(m.receipts, func(d receipt) bool { return d.answer.value == "" }))
	group.equal("unordered", true)
}

// findsNoValue reports whether messages have arrived in the topic of the results, and none of them had a value.
func (r *reference) findsNoValue() bool {
	return r.matches.receipts != nil && !some(r.matches.receipts, func(d receipt) bool { return d.answer.value != "" })
}

// checkResultThreshold checks a threshold on noResult or severalResults. The properties check that requests without a result
// fail the run only if the service had stopped answering.
func (r *reference) checkResultThreshold(n node, t threshold) {
	counts := r.run.child("ledger").element("groups", r.reader().name).child("matches")
	v := counts.number(t.metric)

	isMeasured := counts.count("requests") > 0 && !r.findsNoValue()
	wasStillAnswering := some(r.matches.receipts, func(d receipt) bool {
		return d.answer.request != nil && (d.at > r.stop-stillAnswering || r.hasShortDrain())
	})
	mayBeOpen := t.metric == "noResult" && !t.holds(v) && (wasStillAnswering || r.cutShort)
	n.expectResult(t, v, !isMeasured || (mayBeOpen && n.flag("open")))
}

// stillAnswering is for how long after its latest result a service may count as still at work.
const stillAnswering = 5 * sec

// hasShortDrain reports whether the drain is too short to show that a service has stopped. Silence during the load does not
// show that, because the service may have had no requests.
func (s *scenario) hasShortDrain() bool { return s.drain().duration < 3*sec }

func (r *reference) isOfService(t threshold) bool {
	return r.service != nil && (t.isOfResults() || t.op == "flow") && (t.group == "" || t.group == r.reader().name)
}
