package oracle

import "time"

// backlog returns the deliveries that were acknowledged, due, and neither received nor skipped at a time. Due times
// are known only to a backlogInterval, so the caller moves them by shift to get a bound.
func (r *reference) backlog(at, shift time.Duration, group string) int {
	return count(r.samples, func(s sample) bool {
		if s.end <= at || s.done > at || s.op != "receive" || !s.isPlanned || !r.isAcked(s.message) || group != "" && s.owner != group {
			return false
		}
		due := s.due
		if s.undecided {
			due = s.done + checkDelay
		}
		return due+shift <= at && !some(r.skips[claim{s.owner, s.message}], func(skip span) bool { return skip.has(at) })
	})
}

// inTransit returns how many deliveries may be outstanding without being a backlog.
func (r *reference) inTransit(at, second time.Duration) int {
	return max(100, count(r.sent, func(m *message) bool { return span{at - second, at}.has(m.done) && r.isAcked(m) }))
}

func (r *reference) checkBacklog(phase node, s span) {
	backlog := phase.within("backlog", r.backlog(s.from, backlogInterval, ""), r.backlog(s.from, -backlogInterval, ""))
	n := phase.child("catchUp")
	if backlog < 1000 || backlog <= r.inTransit(s.from, sec-reportInterval) || !n.exists() && backlog <= r.inTransit(s.from, sec+reportInterval) {
		return
	}
	n.equal("backlog", backlog)
	// The sample that shows consumers to have caught up is taken between earliest and latest.
	earliest, latest := never, never
	for at, since := s.from, s.from; at <= s.to && latest == never; at += 2 * ms {
		if earliest == never && r.backlog(at, backlogInterval, "") <= r.inTransit(at, sec+reportInterval) {
			earliest = at - 2*ms
		}
		if earliest == never || r.backlog(at, -backlogInterval, "") > r.inTransit(at, sec-reportInterval) {
			since = at + 2*ms
		} else if at-since >= backlogInterval {
			latest = at
		}
	}
	firsts := func(until time.Duration) []receipt {
		return where(r.receipts, func(d receipt) bool { return span{s.from, until}.has(d.at) && r.isFirst(d) })
	}
	untilLast := func(until time.Duration) (millis int) {
		for _, d := range firsts(min(until, s.to)) {
			millis = int((d.at - s.from) / ms)
		}
		return millis
	}
	end := span{s.to, s.to}
	if earliest == never || latest == never && n.count("millis") < 0 {
		n.equal("millis", -1)
	} else {
		end.from = s.from + ms*time.Duration(n.within("millis", untilLast(earliest), untilLast(latest)))
		end.to = end.from + ms
	}
	received := n.within("received", len(firsts(end.from)), len(firsts(end.to)))
	behind := where(r.consumers, func(c *consumerGroup) bool { return r.backlog(s.from, 0, c.name) > 0 })
	slow, fast := r.consumingTime(span{s.from, end.to}, behind...), r.consumingTime(span{s.from, end.from}, behind...)
	n.between("rate", perSecond(received, slow.Seconds()), perSecond(received, max(fast, min(slow, 1)).Seconds()))
}
