package oracle

import "time"

var consistencyChecks = []string{"offsetMismatches", "offsetConflicts", "skippedOffsets", "backwardSteps", "disappeared"}

func (r *reference) checkOffsets(n node) {
	occupant := map[place]*message{}
	conflicts := map[place]bool{}
	observe := func(p place, m *message) {
		if occupant[p] != nil && occupant[p] != m {
			conflicts[p] = true
		}
		occupant[p] = m
	}

	for _, m := range where(r.sent, func(m *message) bool { return r.isAcked(m) && m.ackedAt != nil }) {
		observe(*m.ackedAt, m)
	}

	for _, d := range where(r.receipts, func(d receipt) bool { return d.message != nil && d.attempt == 0 }) {
		observe(d.place, d.message)
	}

	r.checkMismatches(n)
	n.equalIfChecked("offsetConflicts", len(occupant) > 0, len(conflicts))
	asked := len(r.faults)+len(conflicts) > 0 || some(r.thresholds, func(t threshold) bool { return t.metric == "disappeared" })
	n.equalIfChecked("disappeared", r.canReadBack() && len(r.consumers) > 0 && (asked || n.values["disappeared"] != nil),
		count(r.messages, func(m *message) bool { return m.copies == 0 && r.wasReceived(m) }))
}

// checkMismatches compares first deliveries with acknowledgements. Nobody can wait for the deliveries of a group whose
// filter is opaque, so those need not be compared. Nor need a message that was stored twice.
func (r *reference) checkMismatches(n node) {
	may := where(r.receipts, func(d receipt) bool {
		return r.isFirst(d) && d.attempt == 0 && r.isAcked(d.message) && d.ackedAt != nil
	})

	storedTwice := map[*message]bool{}
	for c, all := range r.byClaim {
		isCopy := func(o receipt) bool { return o.attempt == 0 && o.place != all[0].place }
		storedTwice[c.message] = storedTwice[c.message] || some(all, isCopy)
	}

	must := where(may, func(d receipt) bool {
		if d.resent != never && d.place != *d.ackedAt {
			return false
		}
		return d.consumers.filter != "opaque" && !storedTwice[d.message]
	})

	mismatches := func(compared []receipt) int {
		all := map[*message]bool{}
		for _, d := range compared {
			if !some(r.byClaim[d.claim], func(o receipt) bool { return o.attempt == 0 && o.place == *d.ackedAt }) {
				all[d.message] = true
			}
		}
		return len(all)
	}

	if n.within("offsetsCompared", len(must), len(may)) == 0 {
		n.equal("offsetMismatches", nil)
	} else {
		n.within("offsetMismatches", mismatches(must), mismatches(may))
	}
}

func (r *reference) canReadBack() bool {
	brokerIsAway := len(r.routes) > 0 && len(r.routes[len(r.routes)-1].masters) < len(r.target.brokers)
	return !r.cutShort && r.target.admin != "none" && !brokerIsAway
}

func (r *reference) checkKeyOrder(n node, c *consumerGroup, firsts []receipt) {
	n.equal("unordered", !some(r.producers, func(p *producerGroup) bool { return p.topic == c.topic && p.kind == "ordered" }))

	// Only what was acknowledged at the first attempt has a place in the order of its key, in whichever queue it is.
	may := where(firsts, func(d receipt) bool {
		return d.group.kind == "ordered" && r.isAcked(d.message) && d.resent == never && d.attempt == 0
	})
	must := where(may, func(d receipt) bool { return !r.passedOver[c.name][d.place] })
	overtaken := func(placed []receipt, by time.Duration, from func(a, b place) bool) int {
		return count(placed, func(d receipt) bool {
			return some(placed, func(o receipt) bool {
				isSameKey := o.producer == d.producer && o.key == d.key && o.subscriber == d.subscriber
				return isSameKey && from(o.place, d.place) && o.at+by <= d.at && o.sequence > d.sequence
			})
		})
	}
	anyQueue := func(_, _ place) bool { return true }
	sameQueue := func(a, b place) bool { return a.at(0) == b.at(0) }
	otherQueue := func(a, b place) bool { return !sameQueue(a, b) }

	// After a pause, all handlers continue at the same time.
	all := n.within("outOfOrder", overtaken(must, 1, anyQueue), overtaken(may, 0, anyQueue))
	n.within("outOfOrderAcrossQueues", all-overtaken(may, 0, sameQueue), min(all, overtaken(may, 0, otherQueue)))
	n.equal("orderUnknown", 0) // no scenario has more keys than the ledger remembers
}

// checkFetchOrder checks the skipped offsets and backward steps of a group, given its deliveries without the retries.
func (r *reference) checkFetchOrder(n node, c *consumerGroup, own []receipt) {
	n.equalIfChecked("backwardSteps", r.target.reportsFetches && c.mode != "pop" && own != nil,
		count(own, func(d receipt) bool { return d.backward }))
	truncated := 0          // skipped offsets that their queue no longer has, which need not count
	reported, holes := 0, 0 // gaps that members reported, and other offsets that are missing between two deliveries
	for _, subscriber := range c.subscribers() {
		passed := map[place]bool{}
		seen := map[place]bool{}
		lowest := map[place]int{}
		highest := map[place]int{}
		for _, d := range where(own, func(d receipt) bool { return d.subscriber == subscriber }) {
			for i := range d.gap {
				passed[d.place.at(d.offset-1-i)] = true
			}

			seen[d.place] = true

			if d.message != nil {
				q := d.place.at(0)
				if low, ok := lowest[q]; !ok || d.offset < low {
					lowest[q] = d.offset
				}
				highest[q] = max(highest[q], d.offset)
			}
		}

		reported += len(passed)

		for q := range lowest {
			for offset := lowest[q]; offset < highest[q]; offset++ {
				if p := q.at(offset); !seen[p] && !passed[p] && !r.passedOver[c.name][p] {
					holes++
					passed[p] = true
				}
			}
		}

		for p := range passed {
			truncated += oneIf(p.offset >= r.lengths[p.at(0)])
		}
	}

	startsAtEnd := c.broadcast && r.isServiceTopic(c.topic)
	if c.filter != "" || c.mode == "pop" || startsAtEnd || !some(own, r.isFirst) || (r.died != never && reported == 0) {
		n.equal("skippedOffsets", nil)
		return
	}

	low, high := r.lossBounds(c, holes*oneIf(!some(c.subscribers(), func(name string) bool { return r.finalLag[name] > 0 })))
	n.within("skippedOffsets", reported+low-truncated, reported+high)
}
