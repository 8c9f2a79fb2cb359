package ledger

import (
	"math"
	"slices"
	"time"
)

// A round is imported stripe by stripe: first the sends and results of all generators, and then the receipts in time
// order. The checks of a queue do not depend on the order of the stripes, because these checks only compare deliveries of
// the same offset. For the same reason, the receipts need no sorting if each receipt is for a different message and order
// is not checked. This is the usual case, and processing receipts in journal order makes better use of the CPU caches.

// clockDrift is the margin by which a generator's reports must pass a delivery to prove that its message was never sent.
const clockDrift = time.Second

// worker imports one stripe at a time, and has exclusive access to that stripe's accounts. Its own fields are scratch
// memory, which is kept so that an import does not allocate.
type worker struct {
	*Ledger

	receipts      []timedReceipt // of the stripe, in the order in which they are to be applied
	sortBuffer    []timedReceipt
	stillHeld     []receipt
	firstDelivery FirstDelivery

	needsSort bool
	marks     []sequenceMarks // of the stripe's subscriptions that have receipts; see subscription.marksIndex
}

// timedReceipt refers to a receipt. It has a copy of the time, so that sorting does not follow the pointer.
type timedReceipt struct {
	at      int64
	receipt *receipt
}

// sequenceMarks is a bitmap of the sequence numbers in a subscription's receipts, modulo the size of the bitmap. Two messages
// may share a bit, which costs no more than a needless sort.
type sequenceMarks struct {
	subscription *subscription
	words        [markWords]uint64
}

const markWords = 256

// mark sets the bit of a message, and reports whether it was set before.
func (m *sequenceMarks) mark(seq int64) (wasMarked bool) {
	word := &m.words[uint8(seq>>6)]
	bit := uint64(1) << (seq & 63)

	wasMarked = *word&bit != 0
	*word |= bit
	return wasMarked
}

// importStripes imports stripes until the workers have taken them all.
func (w *worker) importStripes() {
	for {
		stripe := int(w.stripesTaken.Add(1)) - 1
		if stripe >= len(w.held) {
			return
		}

		w.collectStripe(stripe)
		if w.needsSort {
			w.sortReceipts()
		}
		w.applyReceipts(stripe)
	}
}

// collectStripe applies the sends and results of a stripe, and collects its receipts in w.receipts.
func (w *worker) collectStripe(stripe int) {
	w.receipts = w.receipts[:0]
	w.marks = w.marks[:0]

	// Without subscriptions, nothing shows cheaply whether two receipts are for the same message.
	w.needsSort = w.consumesOnly()

	for i := range w.held[stripe] {
		w.addReceipt(&w.held[stripe][i])
	}

	for generator, entries := range w.round {
		if entries == nil {
			continue
		}

		// The sends come first, because a result relies on the filters that they report.
		w.importSends(generator, stripe, entries.stripes[stripe].sends)
		w.importSends(generator, stripe, entries.stripes[stripe].results)
		w.collectReceipts(generator, stripe, entries.stripes[stripe].receipts)
	}
}

// importSends applies the sends or the results that the generator with an index has in a stripe.
func (w *worker) importSends(index, stripe int, entries []sendEntry) {
	generator := &w.generators[index]

	var current *account
	for i := range entries {
		entry := &entries[i]

		// An entry comes from another process. One in the wrong stripe would race with the worker that owns its account.
		isOfStripe := isIndex(int(entry.producer), w.accounts) && stripeOf(entry.producer) == stripe
		hasUnknownSubscriber := entry.kind == kindFiltered && w.subscriptionOf(int(entry.producer), int(entry.subscriber)) == nil
		isValid := isOfStripe && !hasUnknownSubscriber && entry.count <= maxEntryCount
		if isValid && entry.location != noLocation {
			isValid = generator.translateBroker(&entry.location)
		}
		if !isValid {
			w.invalidEntry.Store(true)
			continue
		}

		// Consecutive entries are mostly of one producer, whose account needs to be prepared only once.
		if account := w.accounts[entry.producer]; account != current {
			account.generator = generator
			account.locations.reserve(account.countInFlight(), w.round[index].sample)
			current = account
		}

		w.applySendEntry(current, entry)
		if current.dates != nil {
			current.recordDates(entry, w.round[index].at)
		}
	}
}

// collectReceipts adds the receipts that the generator with an index has in a stripe.
func (w *worker) collectReceipts(index, stripe int, receipts []receipt) {
	generator := &w.generators[index]

	for i := range receipts {
		receipt := &receipts[i]

		// An unknown producer is valid here: the message is foreign.
		isValid := stripeOf(receipt.producer) == stripe && isIndex(int(receipt.subscriber), w.subscribers)
		if isValid && receipt.hasLocation() {
			isValid = generator.translateBroker(&receipt.location)
		}
		if !isValid {
			w.invalidEntry.Store(true)
			continue
		}

		receipt.generator = int32(index)
		w.addReceipt(receipt)
	}
}

// addReceipt appends a receipt to w.receipts, and sets needsSort if the order of the receipts may affect the result.
func (w *worker) addReceipt(receipt *receipt) {
	w.receipts = append(w.receipts, timedReceipt{at: receipt.at, receipt: receipt})

	if w.needsSort {
		return
	}

	subscription := w.subscriptionOf(int(receipt.producer), int(receipt.subscriber))
	if subscription == nil {
		return
	}

	// marksIndex may be left over from another round or another worker.
	hasMarks := subscription.marksIndex < len(w.marks) && w.marks[subscription.marksIndex].subscription == subscription
	if !hasMarks {
		subscription.marksIndex = len(w.marks)
		w.marks = append(w.marks, sequenceMarks{subscription: subscription})
	}

	// The end of a handler has a bit of its own, or it would look like a repeat of its delivery.
	bit := receipt.sequence
	if receipt.flags.has(flagProcessed) {
		bit += 64 * markWords / 2
	}

	mayBeRepeat := w.marks[subscription.marksIndex].mark(bit)
	w.needsSort = mayBeRepeat || subscription.order != nil
}

// The digits of the radix sort. Three digits cover a round of 100 ms.
const (
	digitBits   = 9
	digitValues = 1 << digitBits
)

// sortReceipts sorts w.receipts by time, and keeps the order of equal times. It is a radix sort, because a comparison sort
// would take longer than the rest of the import.
func (w *worker) sortReceipts() {
	earliest := int64(math.MaxInt64)
	latest := int64(math.MinInt64)
	isSorted := true
	for _, r := range w.receipts {
		isSorted = isSorted && r.at >= latest
		earliest = min(earliest, r.at)
		latest = max(latest, r.at)
	}

	if isSorted {
		return
	}

	// Times count from the earliest one, so that they have few digits. The lowest digit comes first.
	for shift := uint(0); uint64(latest-earliest)>>shift > 0; shift += digitBits {
		sorted := slices.Grow(w.sortBuffer[:0], len(w.receipts))[:len(w.receipts)]
		sortByDigit(sorted, w.receipts, earliest, shift)
		w.receipts, w.sortBuffer = sorted, w.receipts
	}
}

// sortByDigit copies receipts to sorted, in the order of one digit of their time since earliest. It is a counting sort, and
// keeps the order of equal digits.
func sortByDigit(sorted, receipts []timedReceipt, earliest int64, shift uint) {
	digitOf := func(r timedReceipt) uint64 { return (uint64(r.at-earliest) >> shift) % digitValues }

	// next[d] becomes the number of receipts with a lower digit than d, which is where those with d begin.
	var next [digitValues + 1]int32
	for _, r := range receipts {
		next[digitOf(r)+1]++
	}
	for digit := range digitValues {
		next[digit+1] += next[digit]
	}

	for _, r := range receipts {
		digit := digitOf(r)
		sorted[next[digit]] = r
		next[digit]++
	}
}

// applyReceipts applies w.receipts, and keeps those that must wait as the held receipts of the stripe.
func (w *worker) applyReceipts(stripe int) {
	// They are collected apart from w.held, into which w.receipts still points.
	w.stillHeld = w.stillHeld[:0]
	for _, r := range w.receipts {
		if done := w.applyReceipt(r.receipt); !done {
			w.stillHeld = append(w.stillHeld, *r.receipt)
		}
	}

	w.held[stripe] = append(w.held[stripe][:0], w.stillHeld...)
}

// applyReceipt applies as much of a receipt as can be decided. It returns false if the receipt must be held.
func (w *worker) applyReceipt(receipt *receipt) (done bool) {
	isDelivery := receipt.isDelivery()
	subscriber := w.subscribers[receipt.subscriber]

	var queue *queueState
	if receipt.hasLocation() {
		queue = w.queueOf(subscriber, receipt.location.Broker, receipt.location.Queue, receipt.flags.has(flagRetryTopic))
	}
	if isDelivery {
		w.noteProgress(subscriber, receipt)
	}
	if queue != nil && w.concurrent {
		queue.Lock()
		defer queue.Unlock()
	}

	if w.consumesOnly() {
		w.recordConsumed(queue, receipt)
		return true
	}

	// The journal has checked the message itself. Only the ledger knows whether it was sent, and meant for this subscriber.
	subscription := w.subscriptionOf(int(receipt.producer), int(receipt.subscriber))
	switch {
	case subscription == nil || receipt.flags.has(flagForeign):
		receipt.flags |= flagForeign
	case receipt.sequence >= subscription.account.nextSequence:
		generator := w.generatorOf(subscription.account)
		if w.mayStillReportSend(generator, receipt) {
			return false
		}

		// The message was never sent, unless its send is in the entries that an abandoned generator still had.
		if !generator.abandoned {
			receipt.flags &^= flagCorrupt
			receipt.flags |= flagForeign
		}
	case subscription.wasFilteredOut(receipt):
		receipt.flags |= flagForeign | flagMisrouted
	}

	isForeign := receipt.flags.has(flagForeign)
	isPastWatermark := receipt.at > w.holdAfter
	switch {
	case isDelivery && !isForeign:
		return w.recordDelivery(subscription, queue, receipt, isPastWatermark)
	case isDelivery:
		w.recordForeign(queue, receipt)
	case receipt.flags.has(flagProcessed) && !isForeign:
		w.recordProcessed(subscription, receipt)
	case isPastWatermark:
		// If the failure were applied now, an earlier repeat that has not been reported yet would pass for its retry.
		return false
	case receipt.flags.has(flagInterrupted) && !isForeign:
		subscription.recordInterruption(queue, receipt)
		subscription.dateFailure(receipt)
	case !isForeign:
		subscription.recordHandlerFailure(receipt.sequence)
		subscription.dateFailure(receipt)
		if w.openFaults > 0 {
			subscription.released.mayRepeat.Add(receipt.sequence)
		}
	}

	return true
}

// mayStillReportSend reports whether a later round may bring the send of a received message from its generator. A single
// journal has each send before its deliveries.
func (l *Ledger) mayStillReportSend(generator generatorState, receipt *receipt) bool {
	margin := int64(l.config.ClockUncertainty + clockDrift)
	return len(l.generators) > 1 && generator.reportedUntil-margin < receipt.at
}

// wasFilteredOut reports whether the sender's journal has excluded a message that the receiver's journal could not check: it
// does not evaluate SQL filters, and cannot trust the tag of a corrupt message.
func (s *subscription) wasFilteredOut(receipt *receipt) bool {
	isUnchecked := s.subscriber.match != nil || receipt.flags.has(flagCorrupt)
	return isUnchecked && s.filteredOut.Has(receipt.sequence)
}
