package results

import "math"

// LedgerRest holds counts of a ledger that have no figure of their own in Ledger.
type LedgerRest struct {
	InFlight int64 // sent, and no outcome; counted as unknown
	Skipped  int64 // left out by a rewind forward
}

// Figures settles the accounts. A message without an outcome is unknown. A message is
// lost if it was acknowledged and not received, or failed by the consumer and not delivered
// again, provided that its view had consumed everything there was, or was well past it in
// its queue. Otherwise it had not been reached. A message in the dead letter queue is not
// lost. consumed reports whether the view with an index had consumed everything.
func (s *LedgerState) Figures(consumed func(view int) bool) (Ledger, LedgerRest) {
	f := newFigures(s, consumed)
	defer f.lockQueues()()
	f.countUnclaimed()
	for _, a := range s.Accounts {
		f.account(a)
	}
	for i, v := range s.Views {
		f.queues(i, v)
	}
	f.finish()
	return f.out, f.rest
}

// Settled is Figures with the state of the views as they were saved.
func (s *LedgerState) Settled() (Ledger, LedgerRest) {
	return s.Figures(func(view int) bool { return s.Views[view].Consumed })
}

type figures struct {
	s        *LedgerState
	consumed []bool
	group    []int // by view: index of out.Groups
	queueOf  []map[queueKey]*LedgerQueue
	// unclaimed is, by view, how many offsets a rewind forward left out whose messages are not
	// known. Each explains one missing message whose offset is not known.
	unclaimed []int64

	out   Ledger
	rest  LedgerRest
	named kindCounts // of out.Violations

	conflicts                 map[TopicQueue]*SequenceSet
	mismatches, disappeared   int64
	offsetsObserved, readBack bool
	allShards                 bool // the state has the final ledger of every generator
}

type queueKey struct {
	broker string
	queue  int64
	retry  bool
}

func newFigures(s *LedgerState, consumed func(view int) bool) *figures {
	f := &figures{s: s, conflicts: map[TopicQueue]*SequenceSet{}, allShards: true}
	s.Lock()
	f.out.Foreign, f.out.Corrupt = s.Foreign, s.Corrupt
	f.out.Violations = append([]Violation{}, s.Violations...)
	f.offsetsObserved, f.readBack = s.OffsetsObserved, s.ReadBack
	for _, c := range s.Conflicts {
		f.conflicts[c.TopicQueue] = new(SequenceSet)
		f.conflicts[c.TopicQueue].Union(&c.Offsets)
	}
	s.Unlock()
	for i, v := range s.Views {
		f.consumed = append(f.consumed, consumed(i))
		f.group = append(f.group, f.groupOf(v))
	}
	return f
}

// groupOf returns the group to which the figures of a view are added.
func (f *figures) groupOf(v *LedgerView) int {
	for i := range f.out.Groups {
		if f.out.Groups[i].Name == v.Group {
			return i
		}
	}
	g := GroupLedger{Name: v.Group}
	if v.Open {
		g.Expected = -1
	}
	f.out.Groups = append(f.out.Groups, g)
	return len(f.out.Groups) - 1
}

// lockQueues locks every queue, and returns what unlocks them.
func (f *figures) lockQueues() (unlock func()) {
	var locked []*LedgerQueue
	for _, v := range f.s.Views {
		v.Lock()
		queues := v.Queues
		v.Unlock()
		byKey := map[queueKey]*LedgerQueue{}
		for _, q := range queues {
			q.Lock()
			locked = append(locked, q)
			byKey[queueKey{q.Broker, q.Queue, q.Retry}] = q
		}
		f.queueOf = append(f.queueOf, byKey)
	}
	return func() {
		for _, q := range locked {
			q.Unlock()
		}
	}
}

func (f *figures) countUnclaimed() {
	f.unclaimed = make([]int64, len(f.s.Views))
	for view, queues := range f.queueOf {
		for _, q := range queues {
			for from, to := range q.Skipped.Minus(&q.Got) {
				f.unclaimed[view] += to - from
			}
		}
	}
	for _, a := range f.s.Accounts {
		a.Lock()
		for k := range a.Views {
			view := a.Views[k].View
			if f.unclaimed[view] == 0 {
				continue
			}
			for _, p := range a.Places.All() {
				if q := f.queueAt(view, p); q != nil && q.Skipped.Has(p.Offset) && !q.Got.Has(p.Offset) {
					f.unclaimed[view]--
				}
			}
		}
		a.Unlock()
	}
}

// queueAt returns what a view received from the queue of a place, or nil.
func (f *figures) queueAt(view int64, p Place) *LedgerQueue {
	if int(p.Broker) >= len(f.s.Brokers) {
		return nil
	}
	return f.queueOf[view][queueKey{broker: f.s.Brokers[p.Broker], queue: int64(p.Queue)}]
}

func (f *figures) account(a *LedgerAccount) {
	a.Lock()
	defer a.Unlock()
	o := &f.out
	o.Sent += a.Sent()
	o.Acked += a.Acked.Len()
	o.Failed += a.Failed.Len()
	o.Unknown += a.Unknown.Len()
	o.RolledBack += a.RolledBack.Len()
	o.FailedReceived += a.FailedReceived
	o.UnknownReceived += a.UnknownReceived
	o.Visible += a.Visible
	o.Corrupt += a.Corrupt
	o.Early += a.Early
	o.OffsetsCompared += a.OffsetsCompared
	f.mismatches += a.Mismatched.Len()
	f.disappeared += a.Disappeared.Len()
	f.allShards = f.allShards && a.Own
	f.rest.InFlight += a.InFlight()
	for k := range a.Views {
		f.view(a, &a.Views[k])
	}
}

// InFlight returns how many messages have no outcome yet.
func (a *LedgerAccount) InFlight() int64 {
	return a.Sent() - a.Acked.Len() - a.Failed.Len() - a.Unknown.Len() - a.RolledBack.Len()
}

func (f *figures) view(a *LedgerAccount, v *LedgerAccountView) {
	g := &f.out.Groups[f.group[v.View]]
	if g.Expected >= 0 {
		g.Expected += v.Expected
	}
	g.Received += v.Received
	g.Duplicated += v.Duplicated + v.Deferred
	g.OutOfOrder += v.OutOfOrder
	g.Retried += v.Retried
	g.Dead += v.Dead.Len()
	if a.Own { // in a merged ledger, only now known
		never := v.Seen.CountBetween(a.Next.Load(), math.MaxInt64)
		g.Received -= never
		f.out.Foreign += never
	}
	if !f.s.Views[v.View].Open {
		f.missing(a, v, g)
	}
	for from, to := range v.Owed.Minus(&v.Dead) {
		for ; from < to; from++ {
			f.lost(a, v, g, from)
		}
	}
}

func (f *figures) missing(a *LedgerAccount, v *LedgerAccountView, g *GroupLedger) {
	for from, to := range a.Acked.Minus(&v.Seen) {
		for ; from < to; from++ {
			if !v.Dead.Has(from) {
				f.lost(a, v, g, from)
			}
		}
	}
}

// lost judges a message that did not arrive.
func (f *figures) lost(a *LedgerAccount, v *LedgerAccountView, g *GroupLedger, sequence int64) {
	out := Violation{
		Kind: KindLost, Group: f.s.Views[v.View].Name(), Producer: int(a.Number), Sequence: sequence, Queue: -1, Offset: -1,
	}
	passed := false
	if p, ok := a.Places.Get(sequence); ok && int(p.Broker) < len(f.s.Brokers) {
		out.Broker, out.Queue, out.Offset = f.s.Brokers[p.Broker], int(p.Queue), p.Offset
		if q := f.queueAt(v.View, p); q != nil {
			if f.offsetsObserved && q.Got.Has(p.Offset) && !v.Seen.Has(sequence) {
				f.noteReplaced(f.s.Views[v.View], out)
			}
			if q.Skipped.Has(p.Offset) {
				f.rest.Skipped++
				return
			}
			// One without an offset may not be in its queue yet, and one that failed
			// comes again by another topic: the group has passed neither.
			passed = p.Offset >= 0 && !v.Owed.Has(sequence) && q.Highest > p.Offset+Overtaking && f.s.Views[v.View].Member != Popping
		}
	}
	if out.Offset < 0 && f.unclaimed[v.View] > 0 && !v.Owed.Has(sequence) {
		f.unclaimed[v.View]--
		f.rest.Skipped++
		return
	}
	if !passed && !f.consumed[v.View] {
		g.Left++
		return
	}
	g.Lost++
	f.note(out)
}

func (f *figures) note(v Violation) { f.out.Violations = f.named.appendTo(f.out.Violations, v) }

func (f *figures) queues(view int, v *LedgerView) {
	g := &f.out.Groups[f.group[view]]
	g.Replayed += v.Replayed
	g.Redelivered += v.Redelivered
	g.Duplicated += v.Duplicated - v.Explained
	for _, q := range f.queueOf[view] {
		g.Replayed += q.Replayed
		g.Redelivered += q.Redelivered
		g.Duplicated += q.Duplicated
		g.NotReplayed += q.NotReplayed
	}
	v.Lock()
	queues := v.Queues
	v.Unlock()
	for _, q := range queues { // in their order, so that the same ones are named every time
		if f.queueOf[view][queueKey{q.Broker, q.Queue, q.Retry}] != q {
			continue // came since the others were locked
		}
		g.ConsumerOrder.add(new(f.consumerOrder(view, q)))
		for i := range q.Rewinds {
			missed := q.NotReplayedBy(i, f.consumed[view], func(offset int64) {
				f.note(Violation{Kind: KindNotReplayed, Group: v.Name(), Producer: -1, Sequence: -1, Broker: q.Broker, Queue: int(q.Queue), Offset: offset, Retry: q.Retry})
			})
			g.NotReplayed += missed
			g.NotReached += q.NotReplayedBy(i, true, nil) - missed
		}
	}
}

// NotReplayedBy returns how many messages the i-th rewind of the list should have brought
// again and did not. It calls f, unless nil, for their offsets. If not everything was
// consumed, or another rewind came in between, only messages count that the replay had
// passed, and had passed by far if the other rewind is to bring them again.
func (q *LedgerQueue) NotReplayedBy(i int, all bool, f func(offset int64)) (n int64) {
	r := &q.Rewinds[i]
	if r.Pending {
		return 0
	}
	end := r.To
	if i+1 < len(q.Rewinds) {
		passed := r.reached()
		if next := &q.Rewinds[i+1]; !next.Pending {
			passed = min(passed, next.From)
		}
		end = min(end, max(passed, r.reached()-Overtaking))
	} else if !all {
		end = min(end, r.reached()-Overtaking)
	}
	for from, to := range q.Got.RangesFrom(r.From) {
		for o := from; o < min(to, end); o++ {
			if !r.Again.Has(o) && !r.Fresh.Has(o) {
				n++
				if f != nil {
					f(o)
				}
			}
		}
		if to >= end {
			break
		}
	}
	return n
}

// reached returns the highest offset that was delivered once more, or -1.
func (r *LedgerRewind) reached() int64 {
	if n := len(r.Again.pieces); n > 0 {
		top := int64(-1)
		for _, to := range r.Again.RangesFrom(r.Again.pieces[n-1].from << pageShift) {
			top = to - 1
		}
		return top
	}
	return -1
}

func (f *figures) finish() {
	f.out.Unknown += f.rest.InFlight
	f.countConsistency()
	for i := range f.out.Groups {
		g := &f.out.Groups[i]
		f.out.Received += g.Received
		f.out.Lost += g.Lost
		f.out.Duplicated += g.Duplicated
		f.out.OutOfOrder += g.OutOfOrder
		f.out.Retried += g.Retried
		f.out.Replayed += g.Replayed
		f.out.Redelivered += g.Redelivered
		f.out.NotReplayed += g.NotReplayed
		f.out.Dead += g.Dead
		f.out.Left += g.Left
		f.out.NotReached += g.NotReached
	}
}
