package oracle

import (
	"slices"
	"time"
)

// This file applies the properties to the steps of a chain and to a service.

// checkAttribution checks that each group is charged with the messages that were dropped or doubled on their way to it, and with
// no others. A step passes on what it has got, so the groups after it must not be charged again.
func (p *properties) checkAttribution() {
	const property = "the right party is blamed"
	if len(p.producers) == 0 {
		return
	}

	wasAborted := some(p.thresholdResults, func(n node) bool { return n.flag("aborted") }) // and so did not read back
	for _, group := range p.consumers {
		n := p.groupLedger(group)
		least := len(p.provableLosses(group)) * oneIf(!wasAborted)
		most := sum(p.acked, func(m *message) int { return p.timesLost(m, group) })
		if lost := n.count("lost"); lost < least || lost > most {
			p.violate(property, "%s.lost is %d, but the truth is from %d to %d", group.name, lost, least, most)
		}

		// A message that the target has altered or misrouted counts as that instead.
		own := where(p.deliveries, func(d *delivery) bool { return d.consumers == group && d.message != nil })
		isExact := p.died == never && !some(own, func(d *delivery) bool { return d.altered || isMisrouted(d) })
		repeats := count(own, func(d *delivery) bool { return p.first[d.claim] != d })
		reported := sum([]string{"duplicated", "retried", "replayed", "redelivered", "copies"}, n.count)
		if reported > repeats || (isExact && reported < repeats) {
			p.violate(property, "%s is charged with %d repeated deliveries, but has had %d", group.name, reported, repeats)
		}
	}
}

func (p *properties) groupLedger(group *consumerGroup) node {
	groups, _ := p.ledger["groups"].([]any)
	values, _ := groups[slices.Index(p.groups(), group)].(map[string]any)
	return node{values: values}
}

// resultsByRequest returns the different results that the run was handed for each request.
func (p *properties) resultsByRequest() map[*message][]*answer {
	all := map[*message][]*answer{}
	for _, d := range p.deliveries {
		if a := d.answer; a != nil && a.request != nil && !slices.Contains(all[a.request], a) {
			all[a.request] = append(all[a.request], a)
		}
	}
	return all
}

// unanswered returns the requests that were sent without an error, and for whose values the run was handed no result.
func (p *properties) unanswered() []*message {
	if p.service == nil {
		return nil
	}

	isAnswered := map[*message]bool{}
	for request := range p.resultsByRequest() {
		isAnswered[request.first()] = true
	}
	return where(p.messages, func(m *message) bool {
		return m.group.topic == p.service.topic && !m.isError() && !m.rollsBack && !isAnswered[m.first()]
	})
}

// seemsMismatched reports whether the run has seen only messages without a value, as it would with a wrong `match`.
func (p *properties) seemsMismatched() bool {
	seen := where(p.deliveries, func(d *delivery) bool { return d.consumers == p.reader() })
	return seen != nil && !some(seen, func(d *delivery) bool { return d.answer.value != "" })
}

// checkService checks a run with a service. Such a run has thresholds that allow neither a missing nor a second result.
func (p *properties) checkService() {
	if p.service == nil {
		return
	}

	if p.changedTopics {
		p.violate("the application is left alone", "the run has tried to create, delete or probe a topic")
	}

	// A rewind may land a little too early.
	if some(p.deliveries, func(d *delivery) bool { return d.answer != nil && d.answer.isOld && d.cause == "" }) {
		p.violate("the application is left alone", "the run has consumed messages from before its start")
	}

	several := 0
	for _, results := range p.resultsByRequest() {
		several += oneIf(len(results) > 1)
	}

	// No client can tell whether a further result repeats the first one if it is a retry, or if a step has repeated the request.
	hasRetries := some(p.deliveries, func(d *delivery) bool { return d.answer != nil && d.attempt > 0 })
	isAmbiguous := map[string]bool{"severalResults": hasRetries || p.repeatsRequests()}

	counts := p.groupLedger(p.reader()).child("matches")
	truth := map[string]int{"noResult": len(p.unanswered()), "severalResults": several}
	for _, name := range resultCounts {
		if truth[name] > 0 && p.result == "PASS" && !isAmbiguous[name] {
			p.violate("harm never passes", "PASS, although %s is truly %d", name, truth[name])
		}
		if counts.count(name) > truth[name] && p.died == never {
			p.violate("no false accusation", "%s is %d, but the truth is %d", name, counts.count(name), truth[name])
		}
	}

	p.checkServiceBlame()
}

func (p *properties) repeatsRequests() bool {
	requests := where(p.messages, func(m *message) bool { return m.group.topic == p.service.topic })
	values := map[*message]bool{}
	for _, m := range requests {
		values[m.first()] = true
	}
	return len(values) < len(requests)
}

// checkServiceBlame checks that the run tells a service that has dropped requests from one that is still at work.
func (p *properties) checkServiceBlame() {
	var lastResult time.Duration
	for _, d := range where(p.deliveries, func(d *delivery) bool { return d.answer != nil && d.answer.request != nil }) {
		lastResult = max(lastResult, d.returned)
	}

	isRefuted := some(p.thresholdResults, func(n node) bool {
		isOfMissing := n.text("expression") == "noResult == 0" || n.text("expression") == "results.noResult == 0"
		return isOfMissing && !n.flag("passed") && !n.flag("open")
	})

	wasAnswered := func(m *message) bool { return some(p.answers, func(a *answer) bool { return a.request == m }) }
	dropped := count(p.unanswered(), func(m *message) bool { return m.copies > 0 && !wasAnswered(m) })
	isAtWork := lastResult > p.stopped-100*ms
	if isRefuted && isAtWork && dropped == 0 && !p.misbehaved {
		p.violate("no false accusation", "noResult fails, although the service was still answering")
	}

	hasLongStopped := lastResult > 0 && lastResult < p.stopped-stillAnswering && !p.hasShortDrain()
	if dropped > 0 && hasLongStopped && p.result != "FAIL" && !p.wasCutShort() && !p.generatorHadFault() {
		p.violate("the right party is blamed", "%s instead of FAIL, although the service has dropped %d requests", p.result, dropped)
	}
}
