package failover

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

// Each step of the recovery is assigned the time since the previous step. The parts therefore add up to the gap, and
// each moment counts for the first step that had not happened yet.

// gaps are the times after a fault in which clients had to wait.
type gaps struct {
	publishedAt                time.Duration // a gap that began before this time is the first effect of the fault
	newProducers, newConsumers interval      // as seen by the probes
	open                       bool          // newProducers had not ended
	sending, consuming         interval      // of the clients of the load, all queues together
	later                      interval      // a later gap in the sends of the load's clients
}

// decompose fills f from the observations until now. injectedAt is when the fault took effect.
func (s *observations) decompose(f *results.Fault, injectedAt, now time.Duration, groupName func(int) string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := gaps{publishedAt: s.nextFault}
	if s.published.seen {
		g.publishedAt = s.published.at
	}
	g.newProducers, g.open = s.newProducers.mainOutage(now, g.publishedAt)
	g.newConsumers, _ = s.newConsumers.mainOutage(now, g.publishedAt)
	s.addQueueGaps(f, &g, injectedAt, now, groupName)
	s.addSteps(f, &g, injectedAt)
	total, _ := s.anyQueue.mainOutage(now, g.publishedAt)
	f.Gap[results.GapTotal] = wholeMillis(total.length())
	if !s.unprobed {
		f.Gap[results.GapServer] = wholeMillis(g.newProducers.length())
	}
	if s.readable > 0 {
		f.Gap[results.GapRead] = wholeMillis(g.newConsumers.length())
	}
	if g.sending.length() > 0 {
		f.Gap[results.GapClient] = wholeMillis(g.sending.length())
		s.addParts(f, &g)
	}
	if g.later.length() >= stallThreshold {
		f.Gap[results.GapAgain] = wholeMillis(g.later.length())
	}
	if len(s.consumed) > 0 {
		f.Gap[results.GapConsume] = wholeMillis(g.consuming.length())
	}
	for i, one := range []interval{g.newProducers, g.newConsumers, g.sending, g.consuming} {
		if one.open {
			f.Open = append(f.Open, []string{results.GapServer, results.GapRead, results.GapClient, results.GapConsume}[i])
		}
	}
	if g.sending.length() > 0 && g.sending.begin() < injectedAt-minOutage {
		f.AddNotes(i18n.Coded("fault.overlap",
			"clients were already not being served when the fault was injected: leave more time between faults"))
	}
	if g.open {
		f.AddNotes(i18n.Coded("fault.notRecovered", "a new client was still not served when observation of the fault ended"))
	}
}

// addQueueGaps lists the gap of every queue, and joins them into g.sending, g.consuming and g.later.
func (s *observations) addQueueGaps(f *results.Fault, g *gaps, injectedAt, now time.Duration, groupName func(int) string) {
	gapOf := func(group string, q driver.Queue, u *outageTracker) []interval {
		one, open := u.mainOutage(now, g.publishedAt)
		if one.length() <= 0 {
			return nil
		}
		name := fmt.Sprintf("%s/%d", q.Broker, q.ID)
		if q.Broker == "" { // a proxy chose the queues
			name = "*"
		}
		f.Queues = append(f.Queues, results.QueueGap{
			Group: group, Queue: name,
			FromMicros: (one.begin() - injectedAt).Microseconds(), ToMicros: (one.to - injectedAt).Microseconds(),
			Open: open,
		})
		return []interval{one}
	}
	var sending, consuming, again []interval
	for q, u := range s.sends {
		sending = append(sending, gapOf("", q, u)...)
	}
	g.sending = joinOverlapping(sending)
	for _, u := range s.sends {
		again = append(again, u.longestBetween(g.sending.to, s.nextFault))
	}
	for k, u := range s.consumed {
		consuming = append(consuming, gapOf(groupName(k.group), k.queue, u.outageTracker)...)
	}
	g.consuming, g.later = joinOverlapping(consuming), joinOverlapping(again)
	slices.SortFunc(f.Queues, func(a, b results.QueueGap) int { return cmp.Compare(b.ToMicros-b.FromMicros, a.ToMicros-a.FromMicros) })
	f.Queues = f.Queues[:min(len(f.Queues), results.MaxQueueGaps)]
	slices.SortFunc(f.Queues, func(a, b results.QueueGap) int {
		return cmp.Or(strings.Compare(a.Group, b.Group), compareNatural(a.Queue, b.Queue))
	})
}

// joinOverlapping joins the gaps of several queues into one, from the first beginning to the last end. It takes only
// gaps that overlap the longest gap and are at least half as long, because every queue has some gaps of milliseconds.
func joinOverlapping(all []interval) interval {
	if len(all) == 0 {
		return interval{}
	}
	longest := slices.MaxFunc(all,
		func(a, b interval) int { return cmp.Or(cmp.Compare(a.length(), b.length()), cmp.Compare(a.to, b.to)) })
	one := interval{from: longest.begin(), to: longest.to, requested: longest.begin(), called: longest.called}
	for _, s := range all {
		if 2*s.length() >= longest.length() && s.begin() < longest.to && s.to > longest.begin() {
			one.from, one.to, one.called = min(one.from, s.begin()), max(one.to, s.to), min(one.called, s.called)
			one.open = one.open || s.open
		}
	}
	one.requested = one.from
	return one
}

// compareNatural sorts broker-a/2 before broker-a/10.
func compareNatural(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}

func (s *observations) addSteps(f *results.Fault, g *gaps, injectedAt time.Duration) {
	add := func(seen bool, name string, at, since time.Duration, source, detail string) {
		if seen {
			f.Steps = append(f.Steps, results.FaultStep{
				Name: name, AfterMicros: (at - injectedAt).Microseconds(),
				UncertainMicros: max(0, at-since).Microseconds(), Source: source, Detail: detail,
			})
		}
	}
	waited := func(one interval) bool { return one.length() > 0 }
	over := func(one interval) bool { return waited(one) && !one.open }
	add(waited(g.newProducers), results.StepSilent, g.newProducers.begin(), g.newProducers.begin()-probeInterval, "new client", "")
	add(waited(g.sending) && s.unprobed, results.StepSilent, g.sending.begin(), g.sending.begin(), "clients", "")
	for _, m := range []struct {
		name, source string
		transition
	}{
		{results.StepLed, "controllers", s.leaderChanged},
		{results.StepDetected, "controller", s.detected}, {results.StepElected, "controller", s.elected},
		{results.StepSwitched, "new client", s.switched}, {results.StepPublished, "name server", s.published},
	} {
		add(m.seen, m.name, m.at, m.notBefore, cmp.Or(m.transition.source, m.source), m.detail)
	}
	add(waited(g.newProducers) && !g.open, results.StepServed, g.newProducers.to, g.newProducers.called-probeInterval, "new client", "")
	add(over(g.newConsumers), results.StepReadable, g.newConsumers.to, g.newConsumers.to-probeInterval, "new consumer", "")
	// g.sending.called is the time of the send that first ended a queue's gap. At that time, the sending client knew
	// the new master.
	add(over(g.sending) && !s.unprobed, results.StepLearned, g.sending.called, g.sending.called, "clients", "")
	add(over(g.sending), results.StepAcknowledged, g.sending.to, g.sending.to, "clients", "")
	add(over(g.consuming), results.StepConsumed, g.consuming.to, g.consuming.to, "clients", "")
	add(g.later.length() >= stallThreshold, results.StepAgain, g.later.begin(), g.later.begin(), "clients", "")
}

// addParts divides the gap of the load's clients among the steps.
func (s *observations) addParts(f *results.Fault, g *gaps) {
	if s.unprobed { // without probes, the whole gap would be attributed to the clients
		return
	}
	gap := g.sending
	// A client that is served shows that the cluster works, even if no new client has tried yet.
	connected := transition{
		seen: g.newProducers.length() > 0 && g.newProducers.begin() < gap.to, at: min(g.newProducers.to, gap.to),
	}
	marks := []transition{s.detected, s.elected, s.switched, s.published, connected, {seen: true, at: gap.called},
		{seen: true, at: gap.to}}
	at := gap.begin()
	for i, m := range marks {
		if !m.seen || m.at > gap.to && m.notBefore >= gap.to { // a step after the gap did not prolong the gap
			continue
		}
		next := max(at, min(m.at, gap.to))
		// Round from the start of the gap, so that the parts add up.
		f.Gap[results.GapParts[i]] = wholeMillis(next-gap.begin()) - wholeMillis(at-gap.begin())
		at = next
	}
}

func wholeMillis(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
