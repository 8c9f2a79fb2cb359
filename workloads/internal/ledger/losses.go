package ledger

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// A broker that loses the end of its log causes violations of several kinds. Whether its settings permit that is for the
// judge to decide, who needs to know when the broker wrote what has vanished. With Config.TracesLosses, the ledger
// therefore dates its messages, and Ledger.ListLosses traces each such violation to a message:
//
//	violation                                   traced to
//	lost, and in no queue; disappeared          the message itself
//	lost, because its retry has not come        the message, and the last failure of its handler
//	offset conflict                             the message that had the offset first
//	lost, although stored at such an offset     the same, if the group had moved past that first message
//	backward step                               the message from which the member stepped back
//	lost, and stored at an unknown offset       the message itself, which may have got such an offset
//	lost by a POP group, although stored        the message itself, whose checkpoint may have vanished
//
// Any other violation cannot follow from a truncated log, and is not listed.

const (
	// dateResolution is how precisely messages are dated.
	dateResolution = int64(time.Second)
	// maxTraced bounds the violations of each kind that are traced. It is 10 s of messages, the longest that RocketMQ's
	// defaults leave unflushed, at 100,000 a second.
	maxTraced = 1 << 20
)

// dates says when and by which broker the messages of a producer were written. Times are Unix nanoseconds.
type dates struct {
	marks    []dateMark
	byBroker map[int32]*SequenceSet // the acknowledged messages
	byDue    map[int64]*SequenceSet // the held-back messages, by their due time in units of dateResolution
}

// dateMark summarizes the sends and results that were reported in a period.
type dateMark struct {
	from, to     int64
	sentBelow    int64 // account.nextSequence at the end of the period
	lowestResult int64 // the lowest message that got its result in this period or, after ListLosses, in a later one
}

// failureDate is the last failure of a message's handler.
type failureDate struct {
	at    int64
	count int
}

// recordDates dates an entry that has been applied, and that was reported at a time.
func (a *account) recordDates(entry *sendEntry, at int64) {
	d := a.dates
	if len(d.marks) == 0 || at-d.marks[len(d.marks)-1].from >= dateResolution {
		d.marks = append(d.marks, dateMark{from: at, lowestResult: math.MaxInt64})
	}

	mark := &d.marks[len(d.marks)-1]
	mark.to = at
	mark.sentBelow = a.nextSequence
	if entry.kind >= kindAcked {
		mark.lowestResult = min(mark.lowestResult, entry.sequence)
	}
	if entry.kind != kindAcked {
		return
	}

	end := entry.sequence + int64(entry.count)
	if entry.location != noLocation {
		setAt(d.byBroker, entry.location.Broker).AddRange(entry.sequence, end)
	}
	if entry.dueStep != 0 {
		due := entry.dueStep * dueStepMillis * int64(time.Millisecond)
		setAt(d.byDue, due/dateResolution).AddRange(entry.sequence, end)
	}
}

func setAt[K comparable](sets map[K]*SequenceSet, key K) *SequenceSet {
	if sets[key] == nil {
		sets[key] = new(SequenceSet)
	}
	return sets[key]
}

// dateFailure dates a receipt after which the message has to come again.
func (s *subscription) dateFailure(receipt *receipt) {
	if s.account.dates == nil {
		return
	}

	if s.failures == nil {
		s.failures = map[int64]failureDate{}
	}
	s.failures[receipt.sequence] = failureDate{at: receipt.at, count: s.failures[receipt.sequence].count + 1}
}

// suspects has the violations that may follow from a truncated log. Its methods do nothing on nil, and are safe for
// concurrent use.
type suspects struct {
	mu     sync.Mutex
	reused map[queueOffset]uint64 // the number of the message that had an offset first
	steps  []backwardStep
	lost   []lostMessage // of the last Finish
}

type queueOffset struct {
	topicQueue
	offset int64
}

type backwardStep struct {
	group, broker string
	from          uint64 // the number of a message
}

type lostMessage struct {
	subscription *subscription
	sequence     int64
	at           queueOffset // its offset is -1 unless the whole location is known
}

func (s *suspects) addReuse(at queueOffset, first uint64) {
	if s == nil || first == 0 {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.reused) < maxTraced && s.reused[at] == 0 {
		s.reused[at] = first
	}
}

// noteBackwardStep remembers the message from which the member of a receipt has stepped back.
func (l *Ledger) noteBackwardStep(receipt *receipt) {
	if l.suspects == nil {
		return
	}

	subscriber := l.subscribers[receipt.subscriber]
	topic := l.topics[subscriber.topic]
	if topic == nil { // the run sends nothing to it
		return
	}

	ring := l.ringAt(topic, receipt.location)
	if ring == nil {
		return
	}

	l.suspects.mu.Lock()
	defer l.suspects.mu.Unlock()

	if from := ring.messageAt(receipt.previous); from != 0 && len(l.suspects.steps) < maxTraced {
		l.suspects.steps = append(l.suspects.steps, backwardStep{group: subscriber.groupName, broker: ring.Broker, from: from})
	}
}

// noteLost remembers a message that counts as lost.
func (s *summarizer) noteLost(message *missingMessage) {
	suspects := s.state.suspects
	if suspects == nil || len(suspects.lost) == maxTraced {
		return
	}

	where := &message.observation
	at := queueOffset{topicQueue{Topic: message.subscriber.topic, Broker: where.Broker, Queue: int64(where.Queue)}, where.Offset}
	if where.Broker == "" || where.Queue < 0 {
		at.offset = -1
	}
	suspects.lost = append(suspects.lost, lostMessage{subscription: message.subscription, sequence: message.sequence, at: at})

	// This is the conflict of reportReplaced, whose offset may have left the ring.
	if message.isGone() && s.wasReplaced(message) {
		suspects.addReuse(at, s.state.messageNumber(message.account, message.sequence))
	}
}

// ListLosses traces the violations of the last Finish, as the top of this file describes. Its times count from start. It
// returns nil without Config.TracesLosses.
func (l *Ledger) ListLosses(start time.Time) []history.Loss {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	if l.suspects == nil {
		return nil
	}

	t := newTracer(l, start)
	for _, account := range l.accounts {
		for seq := range eachNumber(account.gone.And(&account.unsubscribed)) {
			t.addMessage(results.KindLost, "", account, seq, t.dateMessage(account, seq))
		}
		for seq := range eachNumber(account.disappeared.Ranges()) {
			t.addMessage(results.KindDisappeared, "", account, seq, t.dateMessage(account, seq))
		}
	}

	for _, lost := range l.suspects.lost {
		if write, isTraced := t.traceLost(&lost); isTraced {
			t.addMessage(results.KindLost, lost.subscription.subscriber.groupName, lost.subscription.account, lost.sequence, write)
		}
	}
	for at, first := range l.suspects.reused {
		t.counts[history.Loss{Kind: results.KindOffsetConflict, LogWrite: t.dateNumber(first, at.Broker)}]++
	}
	for _, step := range l.suspects.steps {
		t.counts[history.Loss{Kind: results.KindBackwardStep, Group: step.group, LogWrite: t.dateNumber(step.from, step.broker)}]++
	}

	return t.list()
}

// tracer is one call of Ledger.ListLosses.
type tracer struct {
	*Ledger
	start   int64
	counts  map[history.Loss]int64 // the keys have no Count
	counted []SequenceSet          // by producer: the messages that have been counted as results.KindMissing
}

func newTracer(l *Ledger, start time.Time) *tracer {
	// This sorts the marks by lowestResult too, so that they can be searched for it.
	for _, account := range l.accounts {
		marks := account.dates.marks
		for i := len(marks) - 2; i >= 0; i-- {
			marks[i].lowestResult = min(marks[i].lowestResult, marks[i+1].lowestResult)
		}
	}

	return &tracer{
		Ledger:  l,
		start:   start.UnixNano(),
		counts:  map[history.Loss]int64{},
		counted: make([]SequenceSet, len(l.accounts)),
	}
}

// addMessage counts a violation of a message, and the message itself if that is its first one.
func (t *tracer) addMessage(kind, group string, account *account, seq int64, write history.LogWrite) {
	t.counts[history.Loss{Kind: kind, Group: group, LogWrite: write}]++
	if account.acked.Has(seq) && t.counted[account.producer].Add(seq) {
		t.counts[history.Loss{Kind: results.KindMissing, LogWrite: write}]++
	}
}

// traceLost returns the write whose loss would explain a lost message. isTraced is false if there is none.
func (t *tracer) traceLost(lost *lostMessage) (write history.LogWrite, isTraced bool) {
	subscription := lost.subscription
	write = t.dateMessage(subscription.account, lost.sequence)

	if failure, hasFailed := subscription.failures[lost.sequence]; hasFailed {
		delay := t.config.Groups[subscription.subscriber.group].RetryDelay(failure.count)
		write.Released = t.period(failure.at, failure.at+int64(delay))
		write.Fate = history.Unlocated
		write.IsTimer = subscription.subscriber.isPOP()
		return write, true
	}

	switch first := t.suspects.reused[lost.at]; {
	case subscription.account.gone.Has(lost.sequence):
		return write, true
	case first == t.messageNumber(subscription.account, lost.sequence): // shows the same if the read-back has failed
		return write, true
	case lost.at.offset < 0:
		write.Fate = history.Unlocated
		return write, true
	case first != 0 && t.hasPassed(subscription.subscriber, first):
		write = t.dateNumber(first, lost.at.Broker)
		write.Fate = history.Replaced
		return write, true
	}
	return write, subscription.subscriber.isPOP()
}

// hasPassed reports whether a subscriber has received the message with a number, or may have filtered it out.
func (t *tracer) hasPassed(subscriber *subscriber, number uint64) bool {
	id := t.identityOf(number)
	subscription := t.subscriptionOf(id.Producer, subscriber.index)
	return subscription != nil && (subscription.filterUnknown || subscription.seen.Has(id.Sequence))
}

// dateNumber is dateMessage for a message that was observed at a broker.
func (t *tracer) dateNumber(number uint64, broker string) history.LogWrite {
	id := t.identityOf(number)
	write := t.dateMessage(t.accounts[id.Producer], id.Sequence)
	write.Broker = broker
	return write
}

// dateMessage returns when a broker may have written a message: between its send and its result, and when it was due.
func (t *tracer) dateMessage(account *account, seq int64) (write history.LogWrite) {
	d := account.dates
	sent, _ := slices.BinarySearchFunc(d.marks, seq+1, func(m dateMark, n int64) int { return cmp.Compare(m.sentBelow, n) })
	if sent == len(d.marks) { // its generator has died before it reported the send
		return write
	}

	later, _ := slices.BinarySearchFunc(d.marks, seq+1, func(m dateMark, n int64) int { return cmp.Compare(m.lowestResult, n) })
	write.Stored = t.period(d.marks[sent].from, d.marks[max(sent, later-1)].to)

	for broker, acked := range d.byBroker {
		if acked.Has(seq) {
			write.Broker = t.brokers[broker]
		}
	}

	if !account.deferred.Has(seq) {
		return write
	}

	for step, due := range d.byDue {
		if due.Has(seq) {
			write.IsTimer = t.config.Producers[account.producer].SendsTimers
			write.Released = t.period(step*dateResolution, (step+1)*dateResolution)
		}
	}
	if account.transactional && write.Released != (history.Period{}) { // the due time is that of the latest check
		write.Released.From = write.Stored.From
	}
	return write
}

// period converts two times, and rounds them outwards so that the writes of many messages are equal.
func (t *tracer) period(from, to int64) history.Period {
	return history.Period{
		From: time.Duration(from - t.start).Truncate(history.Resolution),
		To:   time.Duration(to-t.start).Truncate(history.Resolution) + history.Resolution,
	}
}

// list returns the losses in the order of time.
func (t *tracer) list() (all []history.Loss) {
	for loss, count := range t.counts {
		loss.Count = count
		all = append(all, loss)
	}

	slices.SortFunc(all, func(a, b history.Loss) int {
		return cmp.Or(cmp.Compare(a.Stored.From, b.Stored.From), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Group, b.Group))
	})
	return all
}
