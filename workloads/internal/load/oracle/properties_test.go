package oracle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file has the properties of the verdict; see docs/internals/oracle.md. They say what a user would conclude from the
// model's log. They use no rule of the reference and no constant of the engine.

var resultsFromBestToWorst = []string{"PASS", "INCONCLUSIVE", "INVALID", "INCOMPLETE", "FAIL"}

// anomalyCounts names the counts of the ledger that accuse the target. outOfOrder is not among them, because concurrent
// handlers and rewinds change the order too.
var anomalyCounts = strings.Fields(
	"lost corrupt misrouted disappeared duplicated notReplayed early visible gaps overRetried " +
		"offsetMismatches offsetConflicts skippedOffsets backwardSteps")

// properties checks one run.
type properties struct {
	*scenario
	*history
	result           string
	sendsOnly        bool
	ledger           map[string]any
	thresholdResults []node

	acked      []*message // the messages that the target has promised to deliver
	first      map[claim]*delivery
	handled    map[claim]*delivery // the first delivery that the handler did not fail
	violations []string
}

func resultOf(run map[string]any) string {
	result, _ := node{values: run}.child("verdict").values["result"].(string)
	return result
}

// checkProperties returns a sentence for each property that a run violates.
func checkProperties(s *scenario, log *history, run map[string]any) []string {
	p := &properties{
		scenario: s, history: log, result: resultOf(run),
		sendsOnly: node{values: run}.child("verdict").flag("sendsOnly"),
		ledger:    node{values: run}.child("ledger").values,
		acked:     where(log.messages, func(m *message) bool { return m.outcome == "acked" && !m.rollsBack }),
		first:     make(map[claim]*delivery, len(log.deliveries)),
		handled:   make(map[claim]*delivery, len(log.deliveries)),
	}
	p.thresholdResults = node{comparison: &comparison{lists: map[string][]node{}}, values: run}.list("thresholds")
	for _, d := range where(log.deliveries, func(d *delivery) bool { return d.message != nil }) {
		p.first[d.claim] = cmp.Or(p.first[d.claim], d)
		if d.succeeded() {
			p.handled[d.claim] = cmp.Or(p.handled[d.claim], d)
		}
	}

	p.checkHarmNeverPasses()
	p.checkBlame()
	p.checkNoFalseAccusation()
	p.checkHealthPasses()
	p.checkAttribution()
	p.checkService()
	return p.violations
}

// checkMonotonic returns a sentence if a worsening has improved the result.
func checkMonotonic(worsening string, original, worsened map[string]any) []string {
	before := resultOf(original)
	after := resultOf(worsened)
	if slices.Index(resultsFromBestToWorst, after) >= slices.Index(resultsFromBestToWorst, before) {
		return nil
	}
	return []string{fmt.Sprintf("a worse run is never better: %s becomes %s with %s", before, after, worsening)}
}

func (p *properties) violate(property, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	p.violations = append(p.violations, fmt.Sprintf("%s: %s (hazard: %s)", property, text, cmp.Or(p.hazard.name, "none")))
}

func (p *properties) checkHarmNeverPasses() {
	const property = "harm never passes"
	if !slices.Contains(resultsFromBestToWorst, p.result) {
		p.violate(property, "the result is %q", p.result)
	}

	hasPromise := some(p.messages, func(m *message) bool { return m.outcome == "acked" && !m.rollsBack })
	isBlind := len(p.consumers) == 0 && (!p.canRead() || !hasPromise)
	if p.sendsOnly && !isBlind {
		p.violate(property, "the verdict is for sends only, although the run could check its messages")
	}
	if p.result != "PASS" {
		return
	}

	if isBlind && !p.sendsOnly {
		p.violate(property, "PASS is not for sends only, although the run could not check its messages")
	}
	harms := []string{p.wrongDelivery(), p.brokerLeftDown(), p.unexcusedErrors()}
	if !isBlind {
		harms = append(harms, p.brokenPromise())
	}
	if harm := cmp.Or(harms...); harm != "" {
		p.violate(property, "PASS, although %s", harm)
	}
}

// checkBlame checks that only the generator makes a run INVALID, and that nothing hides a failure of which the run has proof.
func (p *properties) checkBlame() {
	const property = "the right party is blamed"
	if p.result == "INVALID" && !p.generatorHadFault() {
		p.violate(property, "INVALID, although the generator had no fault")
	}
	// A threshold that has stopped the run does not fail it if the generator may have caused the miss.
	mayAbort := some(p.thresholds, func(t threshold) bool { return t.aborts })
	if p.result == "INCOMPLETE" && !p.wasCutShort() && !p.seemsMismatched() && !(mayAbort && p.generatorHadFault()) {
		p.violate(property, "INCOMPLETE, although nothing ended the run")
	}

	isUndecided := p.result != "PASS" && p.result != "FAIL"
	if !isUndecided || p.died != never {
		return
	}
	if harm := cmp.Or(p.wrongDelivery(), p.provableLoss()); harm != "" {
		p.violate(property, "%s instead of FAIL, although %s", p.result, harm)
	}
}

func (p *properties) checkNoFalseAccusation() {
	const property = "no false accusation"
	altered := count(p.deliveries, func(d *delivery) bool { return d.message != nil && (d.corrupt || d.altered) })
	misrouted := count(p.deliveries, isMisrouted)
	truth := map[string]int{
		"lost":       p.trueLosses(),
		"outOfOrder": p.trueDisorder(),
		// An altered tag looks like a misrouted message, and a changed topic like an altered one.
		"corrupt":     altered + misrouted + sum(p.messages, func(m *message) int { return m.copies * oneIf(m.altered) }),
		"misrouted":   altered + misrouted,
		"disappeared": count(p.messages, (*message).isGone),
		"duplicated":  count(p.deliveries, func(d *delivery) bool { return d.message != nil }) - len(p.first),
		"visible":     count(p.messages, func(m *message) bool { return m.rollsBack && (m.copies > 0 || m.destroyed) }),
		"early":       count(p.deliveries, func(d *delivery) bool { return d.message != nil && d.handed < d.due }),
	}
	if !p.misbehaved {
		for _, name := range anomalyCounts {
			truth[name] = 0
		}
	}

	for _, name := range slices.Sorted(maps.Keys(truth)) {
		if reported := (node{values: p.ledger}).count(name); reported > truth[name] {
			p.violate(property, "ledger.%s is %d, but the truth is at most %d", name, reported, truth[name])
		}
	}
}

func (p *properties) checkHealthPasses() {
	if p.result != "PASS" && p.isHealthy() && p.isProvable() && p.drainWasLongEnough() {
		p.violate("health passes", "%s, although the target and the generator were healthy", p.result)
	}
}

func (m *message) String() string {
	return fmt.Sprintf("message %d of producer %d", m.sequence, m.producer)
}

// isGone reports whether the target has destroyed every copy of m.
func (m *message) isGone() bool { return m.destroyed && m.copies == 0 }

func (m *message) isError() bool { return m.outcome != "acked" && m.outcome != "one-way" }

func isMisrouted(d *delivery) bool { return d.message != nil && !d.consumers.selects(d.message) }

// eachClaim calls f for each subscriber that is owed m, and returns their number.
func (p *properties) eachClaim(m *message, f func(*consumerGroup, claim)) (n int) {
	for _, group := range p.consumers {
		if !group.selects(m) {
			continue
		}
		for _, name := range group.subscribers() {
			f(group, claim{name, m})
			n++
		}
	}

	return n
}

func (p *properties) isSettled(c claim) bool { return p.handled[c] != nil || p.fates[c] == "dead" }

func (p *properties) wasCutShort() bool { return min(p.interrupted, p.died) != never }

// wrongDelivery describes a delivery that the run has seen and that is wrong in itself, or returns "".
func (p *properties) wrongDelivery() string {
	for _, d := range p.deliveries {
		if d.message == nil || d.anonymous || (len(p.producers) > 0 && d.outcome != "acked") {
			continue
		}

		// No client can refute a filter that only the broker can evaluate. Such a delivery only must not pass.
		isRefutable := d.consumers.filter != "opaque" || p.result == "PASS"
		switch {
		case d.corrupt || d.altered:
			return fmt.Sprintf("an altered message was delivered: %v to %s", d.message, d.subscriber)
		case isMisrouted(d) && isRefutable:
			return fmt.Sprintf("a message was misrouted: %v to %s", d.message, d.subscriber)
		case d.rollsBack:
			return fmt.Sprintf("a rolled-back message was delivered: %v to %s", d.message, d.subscriber)
		}
	}

	return ""
}

// brokenPromise describes an acknowledged message that was neither delivered nor left intact for a reason in the plan, or
// returns "". A run cannot tell a message that is late from one that is withheld for good, so neither may pass.
func (p *properties) brokenPromise() (harm string) {
	for _, m := range p.acked {
		isLeft := false
		claims := p.eachClaim(m, func(group *consumerGroup, c claim) {
			if p.isSettled(c) {
				return
			}
			isLeft = true
			if !p.mayBeLeftByPlan(group, c) {
				harm = fmt.Sprintf("a message was never delivered: %v to %s", m, c.subscriber)
			}
		})

		isLeft = isLeft || claims == 0
		switch {
		case isLeft && m.isGone():
			return fmt.Sprintf("a message was lost: %v", m)
		case isLeft && m.altered && m.copies > 0:
			return fmt.Sprintf("an altered message was left in its queue: %v", m)
		case harm != "":
			return harm
		}
	}

	return ""
}

// mayBeLeftByPlan reports whether the workload itself may have kept a message from a group until the end.
func (p *properties) mayBeLeftByPlan(group *consumerGroup, c claim) bool {
	return len(p.skips[c]) > 0 || c.due >= p.stopped || !p.hasMembersInTheEnd(group) || p.latestPauseEnd(group) >= p.stopped
}

func (p *properties) hasMembersInTheEnd(group *consumerGroup) bool {
	return some(p.members, func(m *membership) bool { return m.group == group.name && m.to >= p.stopped })
}

// latestPauseEnd returns a time by which all pauses of a group are over.
func (p *properties) latestPauseEnd(group *consumerGroup) (end time.Duration) {
	start := p.measuring // a warm-up began earlier, and phases can only be shorter than planned
	for _, phase := range p.loadPhases() {
		for _, e := range phase.events {
			if e.what == "pause" && e.group == group.name {
				end = max(end, start+e.at+e.length)
			}
		}
		start += phase.duration
	}

	if group.pause.every > 0 {
		end = max(end, start+group.pause.length)
	}
	return end
}

// provableLoss describes a loss that reading the topic would show, or returns "".
func (p *properties) provableLoss() string {
	for _, group := range p.consumers {
		if lost := p.provableLosses(group); lost != nil {
			return fmt.Sprintf("reading the topic shows a loss: %v", lost[0])
		}
	}
	return ""
}

// provableLosses returns the messages that a group never got, and that reading the topic would show to be gone.
func (p *properties) provableLosses(group *consumerGroup) []*message {
	isAway := func(f failure) bool { return f.to > p.stopped }
	if !p.canRead() || p.wasCutShort() || some(p.unplanned, isAway) || p.planLeavesBrokerDown() || group.filter == "opaque" {
		return nil
	}

	return where(p.acked, func(m *message) bool {
		isMissing := func(name string) bool { return p.first[claim{name, m}] == nil }
		return m.isGone() && m.isLocated() && group.selects(m) && some(group.subscribers(), isMissing)
	})
}

func (p *properties) planLeavesBrokerDown() bool {
	return some(p.faults, func(f *fault) bool { return f.failed || f.to >= p.stopped })
}

// brokerLeftDown describes a broker that the load has used and that did not accept sends in the end, or returns "". A run
// that may send only its load must have had a reason for doubt: an error, or a fault that it had injected itself.
func (p *properties) brokerLeftDown() string {
	fault, _ := p.plannedFault()
	getsResponses := some(p.producers, func(g *producerGroup) bool { return g.kind != "one-way" })

	for _, f := range p.unplanned {
		isDown := f.has(p.returned) && slices.Contains([]string{"kill", "freeze", "reject", "reject some"}, f.kind)
		if !isDown || (f.broker == fault.broker && p.planLeavesBrokerDown()) {
			continue
		}

		causedError := some(p.messages, func(m *message) bool { return m.broker == f.broker && m.isError() && f.has(m.arrived) })
		neverReturned := f.kind != "reject some" && len(p.faults) > 0 && f.broker == fault.broker && f.from <= p.faults[0].to
		wasUsed := some(p.messages, func(m *message) bool { return m.broker == f.broker })
		if wasUsed && (p.mayProbe() || causedError || (neverReturned && getsResponses)) {
			return fmt.Sprintf("a broker did not serve in the end: %s (%s)", f.broker, f.kind)
		}
	}
	return ""
}

// unexcusedErrors describes errors that no user would accept, or returns "": those of a twentieth of all sends, outside the
// warm-up, and not on a broker between its planned fault and its recovery.
func (p *properties) unexcusedErrors() string {
	fault, _ := p.plannedFault()
	var excused span
	if len(p.faults) > 0 {
		excused = span{p.faults[0].from, max(p.evidentRecovery(fault.broker), p.timeoutAfterFirstAck(fault.broker))}
	}

	n := count(p.messages, func(m *message) bool {
		isOfBroker := m.isError() && m.broker != "" && m.outcome != "no reply" && m.outcome != "abandoned"
		isExcused := m.broker == fault.broker && m.done >= excused.from && m.intended < excused.to
		return isOfBroker && m.first().intended > p.measuring && !isExcused
	})
	if n == 0 || n*20 < len(p.messages) {
		return ""
	}
	return fmt.Sprintf("sends failed without an excuse: %d of %d", n, len(p.messages))
}

// timeoutAfterFirstAck returns when a send timeout has passed since a broker's first acknowledgement after the planned
// fault, or never. The documentation tells users that errors are excused until then.
func (p *properties) timeoutAfterFirstAck(broker string) time.Duration {
	slowest := slices.MaxFunc(p.producers, func(a, b *producerGroup) int { return int(a.timeout - b.timeout) })
	for _, m := range p.messages {
		if m.broker == broker && m.called >= p.faults[0].to && m.outcome == "acked" {
			return m.done + slowest.timeout
		}
	}
	return never
}

// evidentRecovery returns when anyone would say that a broker has recovered from the planned fault, or never. By then it has
// acknowledged every send for a second, and at least twenty.
func (p *properties) evidentRecovery(broker string) time.Duration {
	var streak []*message
	for _, m := range p.messages {
		if m.broker != broker || m.called < p.faults[0].to || m.outcome == "one-way" || !m.leadsBatch {
			continue
		}
		if m.isError() {
			streak = nil
			continue
		}

		streak = append(streak, m)
		if len(streak) >= 20 && m.called-streak[0].called >= sec {
			return m.done
		}
	}

	return never
}

func (p *properties) generatorHadFault() bool {
	hasStalled := p.fleet.stall != (span{}) && p.stall.from <= p.stopped
	return hasStalled || p.died != never || some(p.producers, p.hasTooFewSlots)
}

// hasTooFewSlots reports whether a producer group may run out of slots even if the target responds as fast as it usually does.
func (p *properties) hasTooFewSlots(g *producerGroup) bool {
	if g.maxInFlight == ampleSlots {
		return false
	}
	waitsForOthers := g.kind == "request" || (g.kind == "ordered" && p.target.latency > 10*ms)
	if waitsForOthers {
		return true
	}

	slots := float64(g.maxInFlight) / float64(g.count*max(1, len(p.fleet.clocks)))
	return some(p.phases, func(phase *phase) bool {
		a := phase.arrivals[g.name]
		peak := 1000 * float64(oneIf(a.trace != nil)) // the arrivals of a trace are a millisecond apart or more
		for _, point := range a.curve {
			peak = max(peak, point.rate)
		}
		return a.closed || 2*peak*p.target.latency.Seconds()+1 >= slots
	})
}

// trueLosses returns how often a message was lost: once for each subscriber that will never get it, or once if it has none.
func (p *properties) trueLosses() (n int) {
	for _, m := range p.acked {
		missed := sum(p.consumers, func(group *consumerGroup) int { return p.timesLost(m, group) })
		hasNoSubscriber := p.eachClaim(m, func(*consumerGroup, claim) {}) == 0
		n += max(missed, oneIf(hasNoSubscriber && m.isGone()))
	}

	return n
}

// timesLost returns how many subscribers of a group will never get m.
func (p *properties) timesLost(m *message, group *consumerGroup) int {
	mayBeOwed := group.selects(m) || (group.filter == "opaque" && group.topic == m.group.topic)
	return count(group.subscribers(), func(name string) bool {
		c := claim{name, m}
		// A target that has named the wrong queue cannot be excused by a rewind of the right one.
		isMisplaced := m.ackedAt != nil && !m.isLocated() && p.isSkipped(c)
		return mayBeOwed && (p.fates[c] == "destroyed" || isMisplaced) && !p.isKnownToBeHandled(c)
	})
}

func (p *properties) isKnownToBeHandled(c claim) bool {
	d := p.handled[c]
	return d != nil && (p.died == never || d.receiver != p.fleet.victim)
}

// trueDisorder returns how many messages a subscriber may have handled after a later message of the same key. A send without
// a response has no place in the order, because the broker may store it at any time.
func (p *properties) trueDisorder() (n int) {
	type stream struct {
		subscriber, key string
		producer        int
	}
	streams := map[stream][]*delivery{}
	for c, d := range p.first {
		if c.group.kind == "ordered" {
			id := stream{c.subscriber, c.key, c.producer}
			streams[id] = append(streams[id], d)
		}
	}

	for _, all := range streams {
		slices.SortFunc(all, func(a, b *delivery) int { return b.sequence - a.sequence })
		earliestOfLater := never
		for _, d := range all {
			hasResponse := d.outcome == "acked" || d.code != 0
			n += oneIf(hasResponse && d.returned >= earliestOfLater)
			earliestOfLater = min(earliestOfLater, d.handed)
		}
	}
	return n
}

// isHealthy reports whether nothing went wrong, except for a planned fault from which the broker has recovered.
func (p *properties) isHealthy() bool {
	isSlow := p.hazard.timerDelay+p.hazard.checkDelay+p.hazard.retryDelay > 0
	if len(p.producers) == 0 || !p.isUntroubled() || p.misbehaved || isSlow || len(p.unplanned) > 0 {
		return false
	}

	// A planned fault swallows one-way requests without an error, and the workload's threshold on noResult forbids that.
	if some(p.unanswered(), func(m *message) bool { return m.outcome == "one-way" && m.copies == 0 }) {
		return false
	}

	fault, _ := p.plannedFault()
	isUnexplained := func(m *message) bool {
		isOfFault := len(p.faults) > 0 && m.broker == fault.broker && m.done >= p.faults[0].from && m.called < p.faults[0].to
		return m.isError() && !isOfFault
	}
	isMeasured := func(m *message) bool { return !m.isError() && m.first().intended > p.measuring }
	return !some(p.messages, isUnexplained) && some(p.messages, isMeasured)
}

// isProvable reports whether the target and the workload let a run see all that it needs for a PASS.
func (p *properties) isProvable() bool {
	if !p.knowsDueTimes() || some(p.consumers, func(c *consumerGroup) bool { return c.filter == "opaque" }) {
		return false
	}

	// Only the load itself can show a recovery if the run may not send to topics of its own, or gets no responses.
	fault, _ := p.plannedFault()
	needsLoad := !p.mayProbe() || p.sends("one-way")
	if len(p.faults) > 0 && needsLoad && p.evidentRecovery(fault.broker) == never {
		return false
	}

	isUnconfirmed := func(broker string) bool {
		sent := where(p.messages, func(m *message) bool { return m.broker == broker })
		return sent != nil && !some(sent, func(m *message) bool { return m.outcome == "acked" })
	}
	if !p.mayProbe() && some(p.target.brokers, isUnconfirmed) {
		return false
	}

	if p.canRead() {
		return true
	}
	if len(p.consumers) == 0 {
		return p.target.admin == "none" || p.hazard.unreadable == "forbidden"
	}

	needsReading := func(m *message) bool {
		isLeft := false
		claims := p.eachClaim(m, func(group *consumerGroup, c claim) {
			isLeft = isLeft || p.fates[c] == "dead" || (p.handled[c] == nil && p.mayBeLeftByPlan(group, c))
		})
		return isLeft || claims == 0
	}
	return len(p.faults) == 0 && !some(p.acked, needsReading)
}

// drainWasLongEnough reports whether everything was over a second before the drain had to end. For an ample drain that holds
// without a look at the log, which would excuse a run that ends its drain too early.
func (p *properties) drainWasLongEnough() bool {
	isAmple := p.drain().duration == ampleDrain && len(p.messages) <= ampleMessages
	if isAmple && (p.steps() == nil || p.target.latency <= 10*ms) { // a step waits for each of its sends
		return true
	}

	var lastSend, over time.Duration
	for _, m := range p.messages {
		lastSend = max(lastSend, m.first().intended)
		over = max(over, m.done, m.due, m.done+checkDelay*time.Duration(oneIf(m.undecided)))
	}
	for _, d := range p.deliveries {
		over = max(over, d.returned)
	}
	for _, f := range p.faults {
		over = max(over, f.to)
	}

	isComplete := !p.planLeavesBrokerDown() && len(p.unanswered()) == 0
	for _, m := range p.acked {
		p.eachClaim(m, func(_ *consumerGroup, c claim) {
			isComplete = isComplete && (p.isSettled(c) || p.isSkipped(c)) && p.finalLag[c.subscriber] == 0
		})
	}
	return isComplete && over+sec <= lastSend+p.drain().duration
}
