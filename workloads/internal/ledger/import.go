package ledger

import (
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
)

// A round is imported stripe by stripe: first the sends and results of all generators, and then the receipts in time
// order. The checks of a queue do not depend on the order of the stripes, because these checks only compare deliveries of
// the same offset. For the same reason, the receipts need no sorting if each receipt is for a different message and order
// is not checked. This is the usual case, and processing receipts in journal order makes better use of the CPU caches.
//
// The journals of a round end at different times, and some journals may be missing. The watermark (as in stream
// processing) is the time up to which all generators have reported. The redelivery window of an event closes when the
// watermark passes its end. A receipt later than the watermark is held for a later round if an earlier receipt could
// still change its meaning:
//
//   - Handler failures and repeated deliveries are held, except for replays.
//   - A first delivery is counted at once. If the delivery is a retry or its order is checked, the checks are made later,
//     on the delivery that turns out to be the earliest (subscription.unverified).
//   - Any receipt is held until its send has been reported, so that no count ever has to be reverted.

const (
	// maxHeld bounds the number of held receipts. Above this limit, receipts are applied without waiting for the
	// watermark.
	maxHeld = 1 << 19
	// never is generatorState.reportedUntil for a generator that will report nothing more.
	never = math.MaxInt64
	// clockDrift is the margin by which the watermark must pass a delivery to prove that its message was never sent.
	clockDrift = time.Second
	// receiptsPerWorker is the amount of work that justifies a goroutine.
	receiptsPerWorker = 1 << 14
)

// generatorState is what the ledger knows about one generator's journal.
type generatorState struct {
	reportedUntil int64   // Unix nanoseconds
	abandoned     bool    // the end of the generator's journal is missing
	brokers       []int32 // indices of state.brokers, by the journal's index
}

// translateBroker replaces the journal's broker index in at with the ledger's index, and reports whether the journal's index
// was valid.
func (g *generatorState) translateBroker(at *location) bool {
	if uint(at.Broker) >= uint(len(g.brokers)) {
		return false
	}
	at.Broker = g.brokers[at.Broker]
	return true
}

var errJournal = i18n.Errorf("an entry refers to an unknown producer or broker")

// Import adds a round of entries, indexed by generator, and recycles the entries. An element is nil if its generator did
// not respond in time. Entries of abandoned generators are ignored. If an entry does not match the Config, Import returns
// an error, but still adds all other entries.
func (l *Ledger) Import(round []*Entries) error {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	for i, e := range round {
		g := &l.generators[i]
		if e == nil || g.abandoned {
			continue
		}
		if len(e.stripes) != len(l.held) {
			l.invalidEntry.Store(true)
			continue
		}

		l.round[i] = e

		for _, name := range e.newBrokers {
			g.brokers = append(g.brokers, internBroker(&l.brokers, name))
		}

		g.reportedUntil = max(g.reportedUntil, e.at)
		if e.final {
			g.reportedUntil = never
		}
	}

	l.applyRound(l.heldCount() > maxHeld)
	if l.invalidEntry.Swap(false) {
		return i18n.Errorf("read the ledger's journal: %w", errJournal)
	}
	return nil
}

// Abandon records that a generator's final entries will never arrive. That generator may have received any missing
// message, so no message will count as lost, skipped or not replayed. Abandon does nothing if the final entries were
// already imported.
func (l *Ledger) Abandon(generator int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	if g := &l.generators[generator]; g.reportedUntil != never {
		g.reportedUntil = never
		g.abandoned = true
		l.abandoned = true
		l.applyRound(false)
	}
}

// RecordedUntil reports whether the watermark has reached t, so that no more entries up to t will arrive.
func (l *Ledger) RecordedUntil(t time.Time) bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()
	return l.watermark >= t.UnixNano()
}

func (l *Ledger) heldCount() (n int) {
	for i := range l.held {
		n += len(l.held[i])
	}
	return n
}

// applyRound applies l.round, which may be empty, and the held receipts. With flush it does not wait for the watermark.
func (l *Ledger) applyRound(flush bool) {
	l.watermark = never
	receipts := l.heldCount()
	for g, e := range l.round {
		l.watermark = min(l.watermark, l.generators[g].reportedUntil)
		for i := 0; e != nil && i < len(e.stripes); i++ {
			receipts += len(e.stripes[i].receipts)
		}
	}

	l.holdAfter = l.watermark
	if flush || len(l.generators) == 1 {
		l.holdAfter = never
	}

	l.nextStripe.Store(0)
	workers := min(receipts/receiptsPerWorker, runtime.GOMAXPROCS(0), len(l.workers))
	l.concurrent = workers > 1
	if l.concurrent {
		var wg sync.WaitGroup
		for i := range workers {
			wg.Go(l.workers[i].importStripes)
		}
		wg.Wait()
	} else {
		l.workers[0].importStripes()
	}

	for g, e := range l.round {
		l.round[g] = nil
		if e != nil {
			e.recycleBuffers()
		}
	}

	l.checkWaitingOrder(flush)

	for i := 0; (l.abandoned || l.watermark == never) && i < len(l.accounts); i++ {
		a := l.accounts[i]
		a.complete = !l.abandoned
		if l.generatorOf(a).reportedUntil == never {
			l.giveUpResults(a)
		}
	}
}

// generatorOf returns the state of a producer's generator. The generator is unknown until the first send is reported, so
// until then senderOf returns the worst case over all generators.
func (l *Ledger) generatorOf(a *account) generatorState {
	if a.generator == nil {
		return generatorState{reportedUntil: l.watermark, abandoned: l.abandoned}
	}
	return *a.generator
}

// importer is the state of Import.
type importer struct {
	generators []generatorState
	abandoned  bool        // at least one generator was abandoned
	watermark  int64       // Unix nanoseconds
	held       [][]receipt // by stripe
	workers    []worker

	// The following fields describe the current round.
	round        []*Entries
	holdAfter    int64 // Unix nanoseconds
	concurrent   bool  // several workers run, and must lock the queues
	nextStripe   atomic.Int32
	invalidEntry atomic.Bool
}

// worker imports one stripe at a time, and has exclusive access to that stripe's accounts. The fields are scratch memory.
type worker struct {
	*Ledger
	order, spare []timedReceipt
	stillHeld    []receipt
	first        FirstDelivery

	needsSort bool
	marks     []sequenceMarks // of the stripe's subscriptions that have receipts; see subscription.marksIndex
}

// sequenceMarks is a bitmap of the sequence numbers in a subscription's receipts, modulo the size of the bitmap.
type sequenceMarks struct {
	of    *subscription
	words [256]uint64
}

type timedReceipt struct {
	at int64
	e  *receipt
}

func (w *worker) importStripes() {
	for i := int(w.nextStripe.Add(1) - 1); i < len(w.held); i = int(w.nextStripe.Add(1) - 1) {
		w.order = w.order[:0]
		w.stillHeld = w.stillHeld[:0]
		w.marks = w.marks[:0]
		w.needsSort = false

		for k := range w.held[i] {
			w.addReceipt(&w.held[i][k])
		}

		for g, e := range w.round {
			if e != nil {
				w.importSends(g, i, e.stripes[i].sends)
				w.importSends(g, i, e.stripes[i].results)
				w.collectReceipts(g, i, e.stripes[i].receipts)
			}
		}

		if w.needsSort {
			w.sortReceipts()
		}

		for _, r := range w.order {
			if !w.applyReceipt(r.e) {
				w.stillHeld = append(w.stillHeld, *r.e)
			}
		}

		w.held[i] = append(w.held[i][:0], w.stillHeld...)
	}
}

func (w *worker) importSends(generator, stripe int, all []sendEntry) {
	g := &w.generators[generator]
	var a *account
	for i := range all {
		e := &all[i]
		if uint(e.producer) >= uint(len(w.accounts)) || stripeOf(e.producer) != stripe || e.count > maxEntryCount ||
			(e.location != noLocation && !g.translateBroker(&e.location)) ||
			(e.kind == kindFiltered && w.subscriptionOf(int(e.producer), int(e.subscriber)) == nil) {
			w.invalidEntry.Store(true)
			continue
		}

		if a != w.accounts[e.producer] {
			a = w.accounts[e.producer]
			a.generator = g
			a.locations.reserve(a.countInFlight(), w.round[generator].sample)
		}

		w.applySendEntry(a, e)
	}
}

func (w *worker) collectReceipts(generator, stripe int, all []receipt) {
	g := &w.generators[generator]
	for i := range all {
		e := &all[i]
		if stripeOf(e.producer) != stripe || uint(e.subscriber) >= uint(len(w.subscribers)) ||
			(e.flags != flagHandlerFailed && !g.translateBroker(&e.location)) {
			w.invalidEntry.Store(true)
			continue
		}
		e.generator = int32(generator)
		w.addReceipt(e)
	}
}

// addReceipt appends e to w.order, and sets needsSort if the order of the receipts may affect the result.
func (w *worker) addReceipt(e *receipt) {
	w.order = append(w.order, timedReceipt{e.at, e})
	v := w.subscriptionOf(int(e.producer), int(e.subscriber))
	w.needsSort = w.needsSort || w.consumesOnly()
	if w.needsSort || v == nil {
		return
	}
	if v.marksIndex >= len(w.marks) || w.marks[v.marksIndex].of != v {
		v.marksIndex, w.marks = len(w.marks), append(w.marks, sequenceMarks{of: v})
	}

	word := &w.marks[v.marksIndex].words[uint8(e.sequence>>6)]
	bit := uint64(1) << (e.sequence & 63)
	w.needsSort = *word&bit != 0 || v.order != nil
	*word |= bit
}

// sortReceipts sorts w.order by time, and keeps the order of equal times. It is a radix sort, because a comparison sort
// would take longer than the rest of the import.
func (w *worker) sortReceipts() {
	const digitBits, digits = 9, 1 << 9 // three digits cover a round of 100 ms
	first := int64(math.MaxInt64)
	last := int64(math.MinInt64)
	sorted := true
	for _, r := range w.order {
		first, last, sorted = min(first, r.at), max(last, r.at), sorted && r.at >= last
	}

	for shift := uint(0); !sorted && uint64(last-first)>>shift > 0; shift += digitBits {
		from := w.order
		to := slices.Grow(w.spare[:0], len(w.order))[:len(w.order)]

		var next [digits + 1]int32
		for _, r := range from {
			next[uint64(r.at-first)>>shift%digits+1]++
		}

		for d := range digits {
			next[d+1] += next[d]
		}

		for _, r := range from {
			d := uint64(r.at-first) >> shift % digits
			to[next[d]] = r
			next[d]++
		}

		w.order = to
		w.spare = from
	}
}

// applyReceipt applies as much of a receipt as can be decided. It returns false if the receipt must be held.
func (w *worker) applyReceipt(e *receipt) (done bool) {
	var q *queueState
	if !e.flags.has(flagHandlerFailed) {
		q = w.queueOf(w.subscribers[e.subscriber], e.location.Broker, e.location.Queue, e.flags.has(flagRetryTopic))
	}
	if q != nil && w.concurrent {
		q.Lock()
		defer q.Unlock()
	}

	v := w.subscriptionOf(int(e.producer), int(e.subscriber))
	switch {
	case w.consumesOnly():
		w.recordConsumed(q, e)
		return true
	case v == nil || e.flags.has(flagForeign):
		e.flags |= flagForeign
	case e.sequence >= v.account.nextSequence:
		sender := w.generatorOf(v.account)
		if len(w.generators) > 1 && sender.reportedUntil-int64(w.config.ClockUncertainty+clockDrift) < e.at {
			return false
		}
		if !sender.abandoned {
			e.flags = e.flags&^flagCorrupt | flagForeign
		}
	case (v.subscriber.match != nil || e.flags.has(flagCorrupt)) && v.filteredOut.Has(e.sequence):
		e.flags |= flagForeign | flagMisrouted
	}

	switch ahead := e.at > w.holdAfter; {
	case !e.flags.has(flagHandlerFailed | flagForeign):
		return w.recordDelivery(v, q, e, ahead)
	case !e.flags.has(flagHandlerFailed):
		w.recordForeign(q, e)
	case ahead:
		return false
	case !e.flags.has(flagForeign):
		v.recordHandlerFailure(e.sequence)
	}

	return true
}
