package ledger

import (
	"errors"
	"fmt"
	"slices"

	"rmqbench/results"
)

// mergeStates merges the ledgers of several generators of one run. Each generator knows
// what its own producers sent and its own consumers received. Sets are united, counts are
// added. The given states must not be used afterwards.
//
// If members of one group on two generators received the same message, both generators
// took it for the first delivery. After the merge the second delivery is judged as a single
// generator would judge it: it is a retry if the message had been failed, a replay if its
// offset is after that of a rewind, a redelivery if it is in the window of an event, and
// otherwise a duplicate. Order is only checked among the messages that one generator
// received.
//
// An error says which states do not belong together.
func mergeStates(all ...*state) (*state, error) {
	if len(all) == 0 {
		return nil, errors.New("merge ledgers: there are none")
	}
	out := all[0]
	for _, s := range all[1:] {
		if err := out.merge(s); err != nil {
			return nil, fmt.Errorf("merge ledgers: %w", err)
		}
	}
	return out, nil
}

func (s *state) merge(t *state) error {
	if err := s.checkSameRun(t); err != nil {
		return err
	}
	if t.savedAt.Before(s.savedAt) {
		s.savedAt = t.savedAt // it is good as of the oldest
	}
	brokers := s.adoptBrokers(t.brokers)
	m := make([]subscriberMerge, len(s.subscribers))
	for i, v := range s.subscribers {
		m[i].subscriber = v
		m[i].mergeQueues(t.subscribers[i])
	}
	for i, a := range s.accounts {
		a.merge(s, t.accounts[i], m, brokers)
	}
	for i := range m {
		m[i].finish(s)
	}
	s.foreign += t.foreign
	s.corrupt += t.corrupt
	s.mergeConsistency(t)
	for _, v := range t.violations {
		if !slices.ContainsFunc(s.violations, func(w results.Violation) bool { return sameAnomaly(&v, &w) }) {
			s.addViolation(v)
		}
	}
	return nil
}

// checkSameRun reports why two states are not of one run.
func (s *state) checkSameRun(t *state) error {
	switch {
	case s.run != t.run:
		return fmt.Errorf("one is of run %x, another of run %x", s.run, t.run)
	case len(s.accounts) != len(t.accounts):
		return fmt.Errorf("one has %d producers, another %d", len(s.accounts), len(t.accounts))
	case !slices.EqualFunc(s.subscribers, t.subscribers, func(v, w *subscriber) bool {
		return v.displayName() == w.displayName() && v.filterUnknown == w.filterUnknown
	}):
		return errors.New("their consumer groups differ")
	}
	for i, a := range s.accounts {
		b := t.accounts[i]
		if a.local && b.local {
			return fmt.Errorf("producer %d is in two of them", i)
		}
		if !slices.EqualFunc(a.subs, b.subs, func(v, w subscription) bool { return v.subscriberIndex == w.subscriberIndex }) {
			return fmt.Errorf("the consumer groups of producer %d differ", i)
		}
	}
	return nil
}

// adoptBrokers returns the numbers in s of the brokers of another state.
func (s *state) adoptBrokers(names []string) []int32 {
	out := make([]int32, len(names))
	for i, name := range names {
		k := slices.Index(s.brokers, name)
		if k < 0 {
			k = len(s.brokers)
			s.brokers = append(s.brokers, name)
		}
		out[i] = int32(k)
	}
	return out
}

// subscriberMerge is what came of merging one view.
type subscriberMerge struct {
	subscriber *subscriber
	// replayed and redelivered are second deliveries whose place gives the cause,
	// again are those of messages seen by both that did not come as a retry.
	replayed, redelivered, seenByBoth int64
	deferred                          int64               // of all accounts of the view
	causeless                         []results.Violation // by place, of those without
	twice                             []results.Violation // by number
}

// mergeQueues unites what the views got from each queue.
func (m *subscriberMerge) mergeQueues(t *subscriber) {
	m.subscriber.consumedAll = m.subscriber.consumedAll && t.consumedAll
	for _, q := range t.queues {
		i := slices.IndexFunc(m.subscriber.queues, func(p *queueState) bool {
			return p.broker == q.broker && p.id == q.id && p.retry == q.retry
		})
		if i < 0 {
			m.subscriber.queues = append(m.subscriber.queues, q)
			continue
		}
		m.mergeQueue(m.subscriber.queues[i], q)
	}
}

func (m *subscriberMerge) mergeQueue(p, q *queueState) {
	both := new(SequenceSet)
	for from, to := range p.received.And(&q.received) {
		both.AddRange(from, to)
	}
	p.mergeRewinds(q)
	p.mergeWindows(q)
	p.received.Union(&q.received)
	p.skipped.Union(&q.skipped)
	p.foreign.Union(&q.foreign)
	p.fetchGaps.Union(&q.fetchGaps)
	p.minOffset, p.maxOffset = max(p.minOffset, q.minOffset), max(p.maxOffset, q.maxOffset)
	p.fetchOrderKnown = p.fetchOrderKnown || q.fetchOrderKnown
	p.backwardSteps += q.backwardSteps
	p.highest = max(p.highest, q.highest)
	p.replayed += q.replayed
	p.redelivered += q.redelivered
	p.duplicated += q.duplicated
	p.notReplayed += q.notReplayed
	for from, to := range both.Ranges() {
		for ; from < to; from++ {
			m.classifyRepeat(p, from)
		}
	}
}

// classifyRepeat finds why an offset was delivered to both.
func (m *subscriberMerge) classifyRepeat(p *queueState, offset int64) {
	switch p.takeCause(offset) {
	case Replayed:
		m.replayed++
	case Redelivered, undecided:
		m.redelivered++
	default:
		if len(m.causeless) < results.MaxViolations {
			m.causeless = append(m.causeless, results.Violation{
				Kind: results.KindDuplicated, Group: m.subscriber.displayName(), Producer: -1, Sequence: -1,
				Broker: p.broker, Queue: int(p.id), Offset: offset, Retry: p.retry,
			})
		}
	}
}

// mergeRewinds merges the rewinds of one queue, event by event. An offset that
// one of the generators delivered for the first time since the rewind, and
// another had delivered before, came again.
func (q *queueState) mergeRewinds(t *queueState) {
	for i := range t.rewinds {
		b := &t.rewinds[i]
		if !slices.ContainsFunc(q.rewinds, func(a rewind) bool { return a.event == b.event }) {
			q.rewinds = append(q.rewinds, rewind{event: b.event, from: b.from, to: b.to, pending: b.pending})
		}
	}
	for i := range q.rewinds {
		a := &q.rewinds[i]
		k := slices.IndexFunc(t.rewinds, func(b rewind) bool { return a.event == b.event })
		if k >= 0 {
			a.findBlocked(&t.rewinds[k], &q.received, &t.received)
			a.merge(&t.rewinds[k], &q.received, &t.received)
		}
	}
	slices.SortFunc(q.rewinds, func(a, b rewind) int { return int(a.event - b.event) })
}

// findBlocked finds the offsets that both had got before the rewind.
func (r *rewind) findBlocked(b *rewind, got, other *SequenceSet) {
	var mine, others SequenceSet
	r.blocked = SequenceSet{}
	union(&mine, got.Minus(&r.fresh))
	union(&others, other.Minus(&b.fresh))
	union(&r.blocked, mine.And(&others))
}

// merge takes in what another generator knows of the same rewind; got and
// other are what each got of the queue.
func (r *rewind) merge(b *rewind, got, other *SequenceSet) {
	if r.pending && !b.pending {
		r.from, r.pending = b.from, false
	}
	r.to = max(r.to, b.to)
	r.replayed.Union(&b.replayed)
	fresh := new(SequenceSet)
	union(fresh, r.fresh.Minus(other))
	union(fresh, b.fresh.Minus(got))
	union(fresh, r.fresh.And(&b.fresh))
	r.fresh = *fresh
}

// mergeWindows merges the windows of one queue, event by event.
func (q *queueState) mergeWindows(t *queueState) {
	for i := range t.windows {
		w := &t.windows[i]
		k := slices.IndexFunc(q.windows, func(v redeliveryWindow) bool { return v.event == w.event })
		if k < 0 {
			q.windows = append(q.windows, *w)
			continue
		}
		p := &q.windows[k]
		p.lo, p.hi = max(p.lo, w.lo), max(p.hi, w.hi)
		p.used.Union(&w.used)
		p.blocked = SequenceSet{}
		union(&p.blocked, p.before.And(&w.before))
		p.before.Union(&w.before)
	}
	slices.SortFunc(q.windows, func(a, b redeliveryWindow) int { return int(a.event - b.event) })
}

func union(s *SequenceSet, ranges func(func(from, to int64) bool)) {
	for from, to := range ranges {
		s.AddRange(from, to)
	}
}

// finish counts what was seen by two generators and was no retry.
func (m *subscriberMerge) finish(s *state) {
	all := m.seenByBoth + m.deferred - m.subscriber.explained
	replayed := min(m.replayed, all)
	redelivered := min(m.redelivered, all-replayed)
	left := max(0, m.seenByBoth-replayed-redelivered)
	m.subscriber.explained += max(0, replayed+redelivered-m.seenByBoth)
	m.subscriber.replayed += replayed
	m.subscriber.redelivered += redelivered
	m.subscriber.duplicated += left
	named := m.causeless
	if m.seenByBoth == left { // then it is known which messages they are
		named = m.twice
	}
	for _, v := range named[:min(int64(len(named)), left)] {
		s.addViolation(v)
	}
}

// merge unites the accounts of one producer.
func (a *account) merge(s *state, b *account, m []subscriberMerge, brokers []int32) {
	s.countUnackedDeliveries(a, b)
	s.countUnackedDeliveries(b, a)
	a.local = a.local || b.local
	a.next.Store(max(a.next.Load(), b.next.Load())) // that of a producer of others is 0
	a.gaps += b.gaps
	a.failedReceived += b.failedReceived
	a.unknownReceived += b.unknownReceived
	a.visible += b.visible
	a.corrupt += b.corrupt
	a.early += b.early
	a.offsetsCompared += b.offsetsCompared
	a.mismatched.Union(&b.mismatched)
	a.disappeared.Union(&b.disappeared)
	a.acked.Union(&b.acked)
	a.failed.Union(&b.failed)
	a.unknown.Union(&b.unknown)
	a.rolledBack.Union(&b.rolledBack)
	a.stored.Union(&b.stored)
	a.locations.maxOverflow += b.locations.Len()
	for sequence, at := range b.locations.All() {
		if int(at.Broker) < len(brokers) {
			at.Broker = brokers[at.Broker]
			a.locations.putOverflow(sequence, at)
		}
	}
	for k := range a.subs {
		a.subs[k].merge(&b.subs[k], &m[a.subs[k].subscriberIndex], int(a.producer))
	}
}

// countUnackedDeliveries counts the messages of a, which has their outcomes, that b received
// and that were not acknowledged. What is filtered only a knows.
func (s *state) countUnackedDeliveries(a, b *account) {
	for k := range b.subs {
		v := &b.subs[k]
		a.failedReceived += a.storeAll(a.failed.And(&v.seen))
		a.unknownReceived += a.storeAll(a.unknown.And(&v.seen))
		for from, to := range a.rolledBack.And(&v.seen) {
			for ; from < to; from++ {
				a.visible += boolToInt(a.stored.Add(from))
				s.addViolation(results.Violation{
					Kind: results.KindVisible, Group: s.subscribers[v.subscriberIndex].displayName(), Producer: int(a.producer), Sequence: from, Queue: -1, Offset: -1,
				})
			}
		}
	}
}

func (a *account) storeAll(ranges func(func(from, to int64) bool)) (n int64) {
	for from, to := range ranges {
		n += a.stored.AddRange(from, to)
	}
	return n
}

func (v *subscription) merge(w *subscription, m *subscriberMerge, producer int) {
	v.expected += w.expected
	v.received += w.received
	v.duplicated += w.duplicated
	v.outOfOrder += w.outOfOrder
	v.retried += w.retried
	v.deferred += w.deferred
	m.deferred += v.deferred
	for from, to := range v.seen.And(&w.seen) {
		for ; from < to; from++ {
			v.mergeSeenByBoth(w, from, m, producer)
		}
	}
	v.seen.Union(&w.seen)
	v.filtered.Union(&w.filtered)
	v.secondRetryAllowed.Union(&w.secondRetryAllowed)
	for from, to := range v.retryAllowed.And(&w.retryAllowed) {
		v.secondRetryAllowed.AddRange(from, to)
	}
	v.retryAllowed.Union(&w.retryAllowed)
	v.pendingRetries.Union(&w.pendingRetries)
	v.firstSeenAsRetry.Union(&w.firstSeenAsRetry)
	v.dead.Union(&w.dead)
}

// mergeSeenByBoth takes a message that both received: one of the deliveries was not the first.
func (v *subscription) mergeSeenByBoth(w *subscription, sequence int64, m *subscriberMerge, producer int) {
	v.received--
	if v.pendingRetries.Has(sequence) {
		v.pendingRetries.Remove(sequence)
	} else {
		w.pendingRetries.Remove(sequence)
	}
	stray := v.firstSeenAsRetry.Has(sequence) || w.firstSeenAsRetry.Has(sequence)
	if stray && (v.takeRetry(sequence) || w.takeRetry(sequence)) {
		if !v.firstSeenAsRetry.Remove(sequence) {
			w.firstSeenAsRetry.Remove(sequence)
		}
		v.retried++
		return
	}
	m.seenByBoth++
	if len(m.twice) < results.MaxViolations {
		m.twice = append(m.twice, results.Violation{
			Kind: results.KindDuplicated, Group: m.subscriber.displayName(), Producer: producer, Sequence: sequence, Queue: -1, Offset: -1,
		})
	}
}
