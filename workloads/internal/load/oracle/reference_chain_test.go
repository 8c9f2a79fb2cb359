package oracle

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// passage is what a step has done with the messages of one flow.
type passage struct {
	calls []receipt
	sends []*message
}

// findPassages returns them by the first message of the flow, including those that a dead generator has not reported.
func (r *reference) findPassages(step *consumerGroup) map[*message]*passage {
	all := map[*message]*passage{}
	of := func(m *message) *passage {
		if all[m.first()] == nil {
			all[m.first()] = new(passage)
		}
		return all[m.first()]
	}

	for _, d := range where(r.deliveries, func(d *delivery) bool { return d.consumers == step && d.message != nil }) {
		of(d.message).calls = append(of(d.message).calls, receipt{d, d.handed})
	}
	for _, m := range where(r.messages, func(m *message) bool { return m.group == step.publishes }) {
		of(m).sends = append(of(m).sends, m)
	}
	return all
}

// checkStep checks that a step has sent on its share of the messages, unchanged, and once for each handler that succeeded.
func (r *reference) checkStep(n node, step *consumerGroup) {
	var processed, published float64
	for first, p := range r.passages[step] {
		for _, m := range p.sends {
			isUnchanged := m.key == first.key && m.tag == first.tag && m.region == first.region && m.bytes == first.bytes
			n.require("publishes", isUnchanged, fmt.Sprint("an unchanged copy of ", first))
			waitsForKey := m.group.kind == "ordered" && m.intended < m.called
			n.require("publishes", m.intended == m.called || waitsForKey, fmt.Sprint("a latency of ", m, " that counts from its send"))
			n.require("publishes", some(p.calls, func(d receipt) bool { return !d.failed && d.covers(m) }),
				fmt.Sprint("a handler that waits for ", m))
		}

		succeeded := where(p.calls, hasProcessed)
		if succeeded == nil {
			continue
		}

		processed++
		if p.sends == nil && step.share < 1 {
			continue
		}

		published++
		acked := where(p.sends, func(m *message) bool { return m.outcome == "acked" })
		for _, d := range succeeded {
			n.require("publishes", some(acked, d.covers), fmt.Sprint("an acknowledged send in the handler of ", d.message))
		}

		// A member that leaves in the middle of a batch has published a part of it.
		most := count(p.calls, func(d receipt) bool { return !d.failed })
		n.require("publishes", len(succeeded) <= len(acked) && len(acked) <= most, fmt.Sprint(len(succeeded), " copies of ", first))
	}

	deviation := math.Sqrt(processed * step.share * (1 - step.share))
	n.require("publishes", math.Abs(published-processed*step.share) <= 6*deviation,
		fmt.Sprint("a share of ", step.share, ", not ", published, " of ", processed))
}

// covers reports whether m was sent while the handler ran. Only a handler that gives up does not wait for the response.
func (d *delivery) covers(m *message) bool {
	return d.handed <= m.called && m.called <= d.returned && (m.done <= d.returned || d.declined)
}

// reaches reports whether a flow was to reach a group: certainly, or else possibly. Only the run knows whether a step that never
// processed a message would have had it in its share.
func (r *reference) reaches(first *message, g *consumerGroup, certainly bool) bool {
	if !g.passesFilter(first) || (certainly && g.filter == "opaque") {
		return false
	}

	return g.topic == first.group.topic || some(r.steps(), func(step *consumerGroup) bool {
		passesOn := step.share == 1 || !certainly
		if p := r.passages[step][first]; p != nil && step.share < 1 {
			passesOn = p.sends != nil || (passesOn && !some(p.calls, hasProcessed))
		}
		return step.publishes.topic == g.topic && passesOn && r.reaches(first, step, certainly)
	})
}

func hasProcessed(d receipt) bool { return d.succeeded() && !d.corrupt }

// collectFlows adds a sample for each flow that the last group of a chain has finished, and for each that it should have.
func (r *reference) collectFlows(g *consumerGroup) {
	byFlow := map[*message][]receipt{}
	var flows []*message
	for _, d := range where(r.receipts, func(d receipt) bool { return d.consumers == g && d.message != nil && r.isSuccess(d) }) {
		if byFlow[d.first()] == nil {
			flows = append(flows, d.first())
		}
		byFlow[d.first()] = append(byFlow[d.first()], d)
	}

	finished := map[*message]*sample{}
	for _, first := range flows {
		// Only the generator of the first message knows when the flow began, and it may have died before it reported that.
		if !r.isKnown(first.generator, r.ready(first)) {
			continue
		}

		if end := r.endOfFlow(first, g, byFlow[first]); end != never {
			finished[first] = r.newSample(first, "flow", g)
			finished[first].complete(end)
		}
	}

	for i, p := range r.phases {
		var must, may []*message
		for _, m := range where(r.sent, func(m *message) bool { return m.origin == nil && r.phaseOf(m) == i && finished[m] == nil }) {
			switch {
			case r.isUnderway(m) && r.reaches(m, g, true):
				must = append(must, m)
			case (r.isUnderway(m) || r.isInFlight(m)) && r.reaches(m, g, false):
				may = append(may, m)
			}
		}
		r.addMissingFlows(p, g, must, may)
	}
}

// endOfFlow returns when a group had processed a message of a flow from each step that was certain to send one, or never.
func (r *reference) endOfFlow(first *message, g *consumerGroup, successes []receipt) time.Duration {
	earliest := func(of []receipt) time.Duration {
		end := never
		for _, d := range of {
			end = min(end, d.returned)
		}
		return end
	}

	end := earliest(successes)
	for _, step := range r.steps() {
		isAwaited := step.publishes.topic == g.topic && step.share == 1 && r.reaches(first, step, true) && r.reaches(first, g, true)
		if isAwaited && !first.rollsBack {
			end = max(end, earliest(where(successes, func(d receipt) bool { return d.group == step.publishes })))
		}
	}
	return end
}

// isUnderway reports whether the sender of m has no reason to doubt that it will be delivered.
func (r *reference) isUnderway(m *message) bool { return r.isAcked(m) || r.outcome(m) == "one-way" }

// isInFlight reports whether m never got an outcome, because its generator has died.
func (r *reference) isInFlight(m *message) bool { return r.outcome(m) == "" }

// addMissingFlows adds a sample for each flow of must, and for as many of may as the run has reported. It returns their number.
func (r *reference) addMissingFlows(p *phase, g *consumerGroup, must, may []*message) int {
	reported := r.operationOf(p, "flow", g).child("latency").count("failed")
	missing := slices.Concat(must, may[:min(len(may), max(0, reported-len(must)))])
	for _, m := range missing {
		r.newSample(m, "flow", g)
	}
	return len(missing)
}
