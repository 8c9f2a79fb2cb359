package ledger

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/internal/history"
)

// This file records when a subscriber waits for a queue: the queue has a message that is acknowledged
// and due, and delivers nothing.
//
// A queue delivers in order, so it has such a message if its latest one has not arrived. A path
// therefore follows only that message. Any delivery from the queue is progress, also a repeated one.
// Workers note both during an import, and Ledger.TakeWaits compares them after it. A wait thus begins
// at the end of a round, and ends at the time of a delivery.

// maxFollowedPerStep bounds the held-back messages that are followed, so that the memory depends on
// the number of due steps. Producers take the queues in turn, so the next steps have the other queues.
const maxFollowedPerStep = 8

// waitPath is the history.Path of a subscriber.
type waitPath struct {
	// Workers set these fields.
	latest    atomic.Uint64 // the number of the message to follow (see state.identityOf), or 0
	delivered atomic.Int64  // Unix nanoseconds of a delivery in this round, normally the first; or 0
	arrivals  atomic.Int64  // of messages since the wait began
	isActive  atomic.Bool   // the path is in waitState.active

	served     history.Span // State is empty until the path has had work
	wait       history.Span // State is empty unless the path waits
	isReported bool         // wait was reported without its end
	unread     int64        // in a run without producers, this takes the place of latest
}

// waitState has the paths of a subscriber.
type waitState struct {
	mu     sync.Mutex // serializes the workers
	paths  queueTable[waitPath]
	active []*waitPath                 // that wait, or were used in this round
	notDue map[int64][]followedMessage // by due step
	step   int64                       // the first due step that TakeWaits has not passed
}

type followedMessage struct {
	path   *waitPath
	number uint64
}

// pathOf returns the path of a subscriber to a location, or nil if there are too many.
func (l *Ledger) pathOf(subscriber *subscriber, where location) *waitPath {
	waits := &subscriber.waits
	queue := max(history.AnyQueue, where.Queue)
	key := tableKey(where.Broker, queue, false)
	if path := waits.paths.get(key); path != nil {
		return path
	}

	waits.mu.Lock()
	defer waits.mu.Unlock()

	return waits.paths.getOrAdd(key, func() *waitPath {
		name := history.Path{Consumes: true, Client: subscriber.index, Broker: l.brokers[where.Broker], Queue: queue}
		return &waitPath{served: history.Span{Path: name}, wait: history.Span{Path: name}}
	})
}

func (w *waitState) activate(path *waitPath) {
	if !path.isActive.Load() && path.isActive.CompareAndSwap(false, true) {
		w.mu.Lock()
		w.active = append(w.active, path)
		w.mu.Unlock()
	}
}

// followAck notes an acknowledged message that a subscription selects.
func (l *Ledger) followAck(subscription *subscription, seq int64, where location, dueStep int64) {
	// An undecided transaction has no certain due time, because a broker starts its checks again after a restart, and repeats
	// an unanswered one only in its next scan.
	isUndecided := subscription.account.transactional && dueStep != 0

	// An acknowledgement may have lost its location to Entries.sampleLocations.
	if where.Broker < 0 || subscription.filterUnknown || isUndecided {
		return
	}

	path := l.pathOf(subscription.subscriber, where)
	if path == nil {
		return
	}

	waits := &subscription.subscriber.waits
	message := followedMessage{path, uint64(seq)*uint64(len(l.accounts)) + uint64(subscription.account.producer) + 1}
	if dueStep == 0 {
		waits.follow(message)
		return
	}

	waits.mu.Lock()
	defer waits.mu.Unlock()

	step := max(dueStep, waits.step)
	if len(waits.notDue[step]) < maxFollowedPerStep {
		waits.notDue[step] = append(waits.notDue[step], message)
	}
}

func (w *waitState) follow(message followedMessage) {
	path := message.path
	path.latest.Store(message.number)
	if path.wait.State != "" && path.delivered.Load() == 0 {
		path.arrivals.Add(1)
	}
	w.activate(path)
}

// noteProgress notes a delivery. One from the retry topic says nothing about the topic's own queues.
func (l *Ledger) noteProgress(subscriber *subscriber, receipt *receipt) {
	if receipt.flags.has(flagRetryTopic) {
		return
	}

	if path := l.pathOf(subscriber, receipt.location); path != nil && path.delivered.Load() == 0 {
		path.delivered.Store(receipt.at)
		subscriber.waits.activate(path)
	}
}

// Subscribers returns the indices of a group's subscribers, as in history.Path and Journal.SubscriberOf.
func (l *Ledger) Subscribers(group int) []int { return l.byGroup[group] }

// KnowsSelection reports whether the ledger can tell which messages a subscriber is to receive.
func (l *Ledger) KnowsSelection(subscriber int) bool {
	if l.consumesOnly() {
		return l.subscribers[subscriber].selectsAll()
	}
	return !l.subscribers[subscriber].filterUnknown
}

// WaitRound describes the round that was imported last.
type WaitRound struct {
	Start time.Time     // of the load
	Now   time.Duration // since Start
	// DueTimesKnown says that delayed messages can be followed.
	DueTimesKnown bool
	// IsLast asks for the spans that have not ended.
	IsLast bool
}

// TakeWaits appends the spans of the subscribers' paths that have changed to out. It must be called
// after each round.
func (l *Ledger) TakeWaits(out []history.Span, round WaitRound) []history.Span {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for _, subscriber := range l.subscribers {
		waits := &subscriber.waits
		waits.followDue(stepOf(round.Start.Add(round.Now)), round.DueTimesKnown)
		if l.consumesOnly() && subscriber.selectsAll() {
			l.followUnread(subscriber)
		}
		waits.shareProgress()

		waits.active = slices.DeleteFunc(waits.active, func(path *waitPath) bool {
			out = path.endRound(out, round, l.hasWork(subscriber, path))
			path.isActive.Store(path.wait.State != "")
			return path.wait.State == ""
		})

		if round.IsLast {
			out = waits.appendServed(out)
		}
	}
	return out
}

func (w *waitState) appendServed(out []history.Span) []history.Span {
	for path := range w.paths.all {
		if path.served.State != "" {
			out = append(out, path.served)
		}
	}
	return out
}

// followDue follows the held-back messages that were due before a step.
func (w *waitState) followDue(step int64, dueTimesKnown bool) {
	for w.step = cmp.Or(w.step, step); w.step < step; w.step++ {
		if dueTimesKnown {
			for _, message := range w.notDue[w.step] {
				w.follow(message)
			}
		}
		delete(w.notDue, w.step)
	}
}

// followUnread takes the work of a run without producers from the ends of its queues.
func (l *Ledger) followUnread(subscriber *subscriber) {
	for _, queue := range subscriber.queues {
		if queue.isRetry {
			continue
		}

		if path := l.pathOf(subscriber, location{Broker: internBroker(&l.brokers, queue.broker), Queue: int32(queue.id)}); path != nil {
			path.unread = queue.countUnread()
			subscriber.waits.activate(path)
		}
	}
}

// shareProgress lets a delivery count for each path that may be the same queue. A protocol may name the
// queue in its deliveries and hide it in its acknowledgements, or the other way round.
func (w *waitState) shareProgress() {
	for _, coarse := range w.active {
		if !coarse.served.IsCoarse() {
			continue
		}

		own := coarse.delivered.Load()
		for _, other := range w.active {
			if coarse.served.MayBe(other.served.Path) {
				coarse.delivered.CompareAndSwap(0, other.delivered.Load())
				other.delivered.CompareAndSwap(0, own)
			}
		}
	}
}

func (l *Ledger) hasWork(subscriber *subscriber, path *waitPath) bool {
	number := path.latest.Load()
	if number == 0 {
		return path.unread > 0
	}

	id := l.identityOf(number)
	subscription := l.subscriptionOf(id.Producer, subscriber.index)
	return subscription.isMissing(id.Sequence) && !subscription.excused.Has(id.Sequence)
}

// endRound updates the path, and appends its spans that have changed to out.
func (p *waitPath) endRound(out []history.Span, round WaitRound, hasWork bool) []history.Span {
	if p.served.State == "" && (hasWork || p.latest.Load() != 0) {
		p.served.State = history.Served
		p.served.From = round.Now
		p.served.To = history.Never
		out = append(out, p.served)
		p.wait.LastProgress = round.Now
	}
	p.served.To = round.Now

	// The work also ends without a delivery if its message has come as a retry, or a rewind has skipped it.
	wait := &p.wait
	if delivered := p.delivered.Swap(0); delivered != 0 || !hasWork {
		wait.To = round.Now
		if delivered != 0 {
			wait.To = max(wait.From, time.Duration(delivered-round.Start.UnixNano()))
		}

		wait.NextProgress = wait.To
		if p.isReported || (wait.State != "" && wait.To-wait.From >= history.Resolution) {
			out = p.appendWait(out)
		}
		*wait = history.Span{Path: wait.Path, LastProgress: round.Now}
		p.isReported = false
	}

	switch {
	case !hasWork:
	case wait.State == "":
		wait.State = history.Waiting
		wait.From = round.Now
		wait.To = history.Never
		wait.NextProgress = history.Never
		p.arrivals.Store(1)
	case round.Now-wait.From >= history.UpdateInterval && (round.IsLast || !p.isReported):
		out = p.appendWait(out)
		p.isReported = true
	}
	return out
}

func (p *waitPath) appendWait(out []history.Span) []history.Span {
	p.wait.Delayed = max(p.arrivals.Load(), p.unread)
	return append(out, p.wait)
}
