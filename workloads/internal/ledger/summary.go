package ledger

import (
	"slices"

	"rmqbench/results"
)

// Finish returns the final result; see missing.go for what counts as lost. consumedAll says for each group whether
// the target reported that it has nothing more for the group, after the read-back if there was one. More entries may be
// imported afterwards.
func (l *Ledger) Finish(consumedAll []bool) results.Ledger {
	result := l.finishBySubscriber(func(subscriber int) bool { return consumedAll[l.subscribers[subscriber].group] })
	l.markUnordered(result.Groups)
	return result
}

// finishBySubscriber is Finish with consumedAll given by the index of a subscriber.
func (l *Ledger) finishBySubscriber(consumedAll func(subscriber int) bool) results.Ledger {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	// Whatever still waits for the watermark or for the result of a send must be decided now.
	l.applyRound(true)
	for _, account := range l.accounts {
		l.giveUpResults(account)
	}

	for i, subscriber := range l.subscribers {
		subscriber.consumedAll = consumedAll(i)

		if l.consumesOnly() {
			// An abandoned generator may have received the messages that seem to be missing.
			subscriber.consumption.mayHaveGaps = subscriber.consumption.mayHaveGaps || l.abandoned
			subscriber.consumption.gaps = subscriber.countGaps()
		}
	}

	result := l.summarizeFully()
	l.finalViolations = result.Violations
	return withExamples(result)
}

// Interim returns the result of a run in progress, and costs as much as a Save. A message counts as lost if its group is
// well past it in the queue. The delivery of such a message may not have been imported yet, so the caller must confirm a
// loss with a later call.
func (l *Ledger) Interim() (results.Ledger, error) {
	// The summary is made from a copy, so that imports need not wait for it.
	l.callMu.Lock()
	encoded := l.encodeAndUnlock()

	snapshot, err := decodeState(encoded)
	if err != nil {
		return results.Ledger{}, err
	}

	snapshot.interim = true
	return snapshot.summarizeUnfinished(), nil
}

// summarizeUnfinished is summarize for a saved copy of a run that has not ended, so no subscriber has consumed everything.
func (s *state) summarizeUnfinished() results.Ledger {
	for _, subscriber := range s.subscribers {
		subscriber.consumedAll = false
	}
	return s.summarize()
}

// summarize computes the result.
func (s *state) summarize() results.Ledger { return withExamples(s.summarizeFully()) }

// withExamples reduces the violations of a result to what the ledger's file has, so that a saved state gives the
// same result. Only Ledger.ListViolations has details.
func withExamples(result results.Ledger) results.Ledger {
	result.Violations = results.FirstViolations(result.Violations, results.MaxViolations)
	for i := range result.Violations {
		result.Violations[i].Details = results.Details{}
	}
	return result
}

// summarizeFully computes the result, with up to results.MaxViolationsInFile violations of each kind.
func (s *state) summarizeFully() results.Ledger {
	summarizer := newSummarizer(s)
	if s.suspects != nil {
		s.suspects.lost = nil
	}

	// The accounts come first, because the number of messages sent bounds the skipped offsets of a queue.
	for _, account := range s.accounts {
		summarizer.addAccount(account)
	}

	for i := range summarizer.subscribers {
		summarizer.addSubscriber(&summarizer.subscribers[i])
	}

	summarizer.addTotals()
	return summarizer.result
}

// summarizer computes the result of a state.
//
// Invariants:
//   - It does not change the state, so a run may go on and be summarized again.
//   - It needs only the fields that are saved, because the state may have been read from a file. In particular, it does not
//     follow subscription.account and subscription.subscriber.
type summarizer struct {
	state       *state
	subscribers []subscriberSummary // parallel to state.subscribers
	isComplete  bool                // no part of a journal is missing

	result          results.Ledger
	violationCounts kindCounts

	conflicts               map[topicQueue]*SequenceSet // those of the state, and those that missing messages reveal
	mismatches, disappeared int64
}

// subscriberSummary is a subscriber with what the summarizer keeps for it.
type subscriberSummary struct {
	*subscriber
	counts      *results.GroupLedger // the members of a broadcast group share it
	topicQueues map[queueKey]*queueState
	// unclaimedSkips counts the offsets skipped by a rewind whose messages are unknown. Each such offset explains one
	// missing message without a known offset.
	unclaimedSkips int64
}

type queueKey struct {
	broker string
	id     int64
}

func newSummarizer(state *state) *summarizer {
	s := &summarizer{
		state:      state,
		isComplete: !slices.ContainsFunc(state.accounts, func(a *account) bool { return !a.complete }),
		conflicts:  map[topicQueue]*SequenceSet{},
		result: results.Ledger{
			Foreign:    state.foreign,
			Corrupt:    state.corrupt,
			Misrouted:  state.misrouted,
			Violations: append([]results.Violation{}, state.violations...),
			Groups:     newGroupLedgers(state.subscribers),
		},
	}

	for _, conflicts := range state.conflicts {
		s.conflicts[conflicts.topicQueue] = new(SequenceSet)
		s.conflicts[conflicts.topicQueue].Union(&conflicts.Offsets)
	}

	for _, subscriber := range state.subscribers {
		summary := subscriberSummary{
			subscriber:  subscriber,
			counts:      &s.result.Groups[indexOfGroup(s.result.Groups, subscriber.groupName)],
			topicQueues: map[queueKey]*queueState{},
		}
		for _, queue := range subscriber.queues {
			if !queue.isRetry {
				summary.topicQueues[queueKey{broker: queue.broker, id: queue.id}] = queue
			}
		}
		s.subscribers = append(s.subscribers, summary)
	}

	s.countUnclaimedSkips()
	return s
}

// newGroupLedgers returns an empty result for each group that has one of the subscribers.
func newGroupLedgers(subscribers []*subscriber) (groups []results.GroupLedger) {
	for _, subscriber := range subscribers {
		if indexOfGroup(groups, subscriber.groupName) >= 0 {
			continue
		}

		group := results.GroupLedger{Name: subscriber.groupName}
		if subscriber.filterUnknown {
			group.Expected = -1
		}
		groups = append(groups, group)
	}

	return groups
}

func indexOfGroup(groups []results.GroupLedger, name string) int {
	return slices.IndexFunc(groups, func(g results.GroupLedger) bool { return g.Name == name })
}

func (s *summarizer) addViolation(violation results.Violation) {
	s.result.Violations = s.violationCounts.appendTo(s.result.Violations, violation)
}

func (s *summarizer) addAccount(account *account) {
	account.addOutcomesTo(&s.result)
	s.result.OffsetsCompared += account.offsetsCompared
	s.mismatches += account.mismatched.Len()
	s.disappeared += account.disappeared.Len()
	if account.transactional {
		checks, _ := s.result.TransactionChecks.Get()
		s.result.TransactionChecks = results.Counted(checks + account.checks)
	}

	// A send that has no result at the end will never get one. More results than sends are not subtracted, so that they
	// remain visible as an imbalance.
	if !s.state.interim {
		s.result.Unknown += max(0, account.countInFlight())
	}

	s.addUnsubscribed(account)
	for i := range account.subscriptions {
		s.addSubscription(account, &account.subscriptions[i])
	}
}

func (a *account) addOutcomesTo(totals *results.Ledger) {
	totals.Sent += a.countSent()
	totals.Acked += a.acked.Len()
	totals.Failed += a.failed.Len()
	totals.Unknown += a.unknown.Len()
	totals.RolledBack += a.rolledBack.Len()
	totals.FailedReceived += a.failedReceived
	totals.UnknownReceived += a.unknownReceived
	totals.Visible += a.visible
	totals.Corrupt += a.corrupt
	totals.Early += a.tooEarly
	totals.Resent += a.resends
}

// addUnsubscribed counts the messages that no subscriber is to receive. Only the read-back can check them.
func (s *summarizer) addUnsubscribed(account *account) {
	if !s.state.readBack {
		s.result.Unchecked += account.unsubscribed.Len()
		return
	}

	s.result.Unchecked += countNumbers(account.unread.And(&account.unsubscribed))

	for seq := range eachNumber(account.gone.And(&account.unsubscribed)) {
		s.result.LostUnsubscribed++
		s.addViolation(storedViolation(results.KindLost, int(account.producer), seq))
	}
}

func (s *summarizer) addSubscription(account *account, subscription *subscription) {
	counts := s.subscribers[subscription.subscriberIndex].counts
	if counts.Expected >= 0 {
		counts.Expected += subscription.expected
	}

	counts.Received += subscription.received
	counts.Duplicated += subscription.duplicated
	counts.Copies += account.countCopies(subscription)
	counts.OutOfOrder += subscription.outOfOrder
	counts.OutOfOrderAcrossQueues += subscription.outOfOrderAcrossQueues
	counts.OrderUnknown += subscription.orderUnknown
	counts.Retried += subscription.retried
	counts.Reprocessed += subscription.reprocessed
	counts.Dead += subscription.dead.Len()
	counts.Unacknowledged += subscription.unacknowledged
	counts.ConsumerOrder.Add(&results.ConsumerOrder{OverRetried: s.countOverRetried(subscription)})

	s.addMissingMessages(account, subscription)
}

// addSubscriber adds what is counted by queue.
func (s *summarizer) addSubscriber(subscriber *subscriberSummary) {
	counts := subscriber.counts
	for _, queue := range subscriber.queues {
		counts.Replayed += queue.replayed
		counts.Redelivered += queue.redelivered
		counts.Duplicated += queue.duplicated
		counts.ConsumerOrder.Add(s.checkConsumerOrder(subscriber.subscriber, queue))
		s.addRewinds(subscriber, queue)
	}

	if s.state.consumesOnly() {
		s.addConsumption(subscriber)
	}
}

// addRewinds counts what the rewinds of a queue have not replayed.
func (s *summarizer) addRewinds(subscriber *subscriberSummary, queue *queueState) {
	subscriber.counts.NotReplayed += queue.notReplayed

	for i := range queue.rewinds {
		// Nothing is proven if a generator that died may have received the replay.
		var notReplayed int64
		if s.isComplete {
			queue.forEachNotReplayed(i, subscriber.consumedAll, func(offset int64) {
				notReplayed++
				s.addViolation(subscriber.offsetViolation(results.KindNotReplayed, queue, offset))
			})
		}
		subscriber.counts.NotReplayed += notReplayed

		// Only the last rewind still owes the rest of its replay, because it has replaced the others.
		if i == len(queue.rewinds)-1 {
			subscriber.counts.NotReached += queue.countNotReplayed(i, true) - notReplayed
		}
	}
}

// addTotals sums up the groups, and gives the violations their final form.
func (s *summarizer) addTotals() {
	s.countConsistency()

	totals := &s.result
	totals.Lost = totals.LostUnsubscribed
	for i := range totals.Groups {
		group := &totals.Groups[i]
		group.Duplicated -= group.Copies

		totals.Copies += group.Copies
		totals.Received += group.Received
		totals.Lost += group.Lost
		totals.Duplicated += group.Duplicated
		totals.OutOfOrder += group.OutOfOrder
		totals.Retried += group.Retried
		totals.Replayed += group.Replayed
		totals.Redelivered += group.Redelivered
		totals.NotReplayed += group.NotReplayed
		totals.Dead += group.Dead
		totals.Left += group.Left
		totals.LeftAsPlanned += group.LeftAsPlanned
		totals.NotReached += group.NotReached
	}

	// A copy was listed as a duplicate if it was imported before its resend.
	if totals.Duplicated == 0 {
		isDuplicate := func(v results.Violation) bool { return v.Kind == results.KindDuplicated }
		totals.Violations = slices.DeleteFunc(totals.Violations, isDuplicate)
	}

	splitQueueIDs(totals.Violations)
}
