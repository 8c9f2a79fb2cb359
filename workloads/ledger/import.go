package ledger

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// The coordinator records the entries of all journals as a single generator would have recorded them, but gets them in
// another order: a delivery before its send, or a retry before the failure on another generator that caused it.
//
// Results, first deliveries and replays give the same counts in any order, and are applied at once. Handler failures
// and other repeats are held until every generator has reported up to their time (a watermark, as in stream processing),
// and are then applied in order of time. The windows of events close by the watermark too.
//
// Two checks are weaker than with a single generator. Order is checked among the deliveries of each generator, so not
// across the move of a queue to another one. And at high rates only a sample of the locations is compared (maxLocationRate).

// maxHeld bounds the held receipts. Beyond it they are applied without waiting for the watermark.
const maxHeld = 1 << 19

// never is importer.reportedUntil for a generator that will report nothing more.
const never = math.MaxInt64

// importer is the state of a coordinator's ledger.
type importer struct {
	onReplay  func(group int, at int64)
	heldCount atomic.Int64

	mu            sync.Mutex
	reportedUntil []int64 // by generator, in Unix nanoseconds
	abandoned     bool    // the end of some journal is missing
	held          []heldReceipt
}

type heldReceipt struct {
	receipt
	subscriber int
}

// journalReader reads one journal.
type journalReader struct {
	reader
	journalHeader
	since   int64   // time of the generator's previous journal
	indices []int32 // of state.brokers, by index of the journal's brokers
	held    []heldReceipt

	// These are reused for each entry.
	coded, entry receipt // before and after translate
	result       sendResult
	received     driver.Received
}

var errJournal = i18n.Errorf("an entry refers to an unknown producer or broker")

// Import adds a generator's journal, as Export returned it, to the coordinator's ledger. The journals of one generator
// must be imported one by one and in order; those of different generators may be imported concurrently. After an error,
// part of the journal may have been added.
func (l *Ledger) Import(generator int, journal []byte) error {
	im, j := l.importer, &journalReader{reader: reader{b: journal}}
	im.mu.Lock()
	j.since = im.reportedUntil[generator]
	im.mu.Unlock()
	j.journalHeader.code(&j.reader)
	for _, name := range j.brokers {
		j.indices = append(j.indices, l.brokerIndex(name))
	}
	for n := j.varint(); n >= 0 && j.err == nil; n = j.varint() {
		if n >= int64(len(l.accounts)) {
			j.fail(errJournal)
			break
		}
		for k := range l.accounts[n].subs {
			l.importReceipts(j, l.accounts[n], k)
		}
		l.importSends(j, l.accounts[n])
	}
	for _, v := range l.subscribers {
		l.importForeign(j, v)
	}
	if j.err != nil {
		return i18n.Errorf("read the ledger's journal: %w", j.err)
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	im.held = append(im.held, j.held...)
	if im.heldCount.Add(int64(len(j.held))) > maxHeld {
		l.applyHeld(never)
	}
	if j.final {
		j.at = never
	}
	im.reportedUntil[generator] = max(im.reportedUntil[generator], j.at)
	if j.final && !im.abandoned && slices.Min(im.reportedUntil) == never {
		l.applyHeld(never)
		for _, a := range l.accounts {
			a.Lock()
			a.sendsKnown = true
			a.Unlock()
		}
	}
	return nil
}

// Abandon records that a generator's final journal will not come. It may have received any message that is missing,
// so none will count as lost, skipped or not replayed. After the final journal, Abandon does nothing.
func (l *Ledger) Abandon(generator int) {
	im := l.importer
	im.mu.Lock()
	defer im.mu.Unlock()
	im.abandoned = im.abandoned || im.reportedUntil[generator] != never
	im.reportedUntil[generator] = never
}

// RecordedUntil reports whether the ledger has everything up to t that it will ever get. Only a coordinator's lags.
func (l *Ledger) RecordedUntil(t time.Time) bool {
	if l.importer == nil {
		return true
	}
	l.importer.mu.Lock()
	defer l.importer.mu.Unlock()
	return slices.Min(l.importer.reportedUntil) >= t.UnixNano()
}

// translate replaces the journal's index of a broker by the ledger's.
func (j *journalReader) translate(broker int32) int32 {
	if uint(broker) >= uint(len(j.indices)) {
		j.fail(errJournal)
		return 0
	}
	return j.indices[broker]
}

// receipts yields the entries of a list.
func (j *journalReader) receipts(yield func(*receipt) bool) {
	j.coded = receipt{}
	for range j.length(0) {
		j.coded.code(&j.reader, &j.coded)
		if j.entry = j.coded; !j.entry.flags.has(filteredOut | handlerFailed) { // they have no location
			j.entry.place.Broker = j.translate(j.coded.place.Broker)
		}
		if j.err != nil || !yield(&j.entry) {
			return
		}
	}
}

func (l *Ledger) importReceipts(j *journalReader, a *account, k int) {
	sub := a.subs[k].subscriber.index
	for e := range j.receipts {
		e.producer = a.producer
		if !e.flags.has(repeated | handlerFailed) {
			e.at = j.since
		}
		switch {
		case e.flags.has(filteredOut):
			l.importFiltered(a, k, e.sequence)
		case e.flags.has(cameEarly):
			l.RecordEarly(sub, e.restore(&j.received, *l.brokerNames.Load()), &j.received)
		case e.flags.has(handlerFailed|fromRetryTopic|reattempted) || !l.importDelivery(sub, e, &j.received, false):
			j.held = append(j.held, heldReceipt{*e, sub})
		}
	}
}

// importDelivery records a delivery and reports whether it did. Unless forced, it leaves out a repeat that is no replay.
func (l *Ledger) importDelivery(sub int, e *receipt, r *driver.Received, forced bool) bool {
	id := e.restore(r, *l.brokerNames.Load())
	v, a := l.subscribers[sub], l.accounts[e.producer]
	q := l.queueOf(v, e.place.Broker, r.Queue, r.Retry)
	if q != nil {
		q.Lock()
		defer q.Unlock()
	}
	a.Lock()
	defer a.Unlock()
	k := a.subIndex[sub]
	if !forced && !a.isMissing(k, e.sequence) && !q.awaitsReplay(r.Offset) {
		return false
	}
	switch d := l.recordLocked(a, v, q, id, r, e.flags.has(isCorrupt)); {
	case d == First && e.flags.has(outOfOrder):
		l.recordOutOfOrder(&a.subs[k], id, r)
	case d == Replayed && e.flags.has(repeated) && l.importer.onReplay != nil:
		l.importer.onReplay(v.group, e.at)
	}
	return true
}

// awaitsReplay reports whether the last rewind of q, which may be nil, covers an offset.
func (q *queueState) awaitsReplay(offset int64) bool {
	if q == nil || len(q.rewinds) == 0 {
		return false
	}
	r := &q.rewinds[len(q.rewinds)-1]
	return r.from <= offset && offset < r.to && !r.replayed.Has(offset)
}

// importFiltered records that subscription k should not receive a message, which it may have received already.
func (l *Ledger) importFiltered(a *account, k int, seq int64) {
	a.Lock()
	defer a.Unlock()
	v := &a.subs[k]
	if v.seen.Has(seq) {
		v.received--
		l.addViolation(v.subscriber.messageViolation(results.KindUnsubscribed, int(a.producer), seq))
		l.mu.Lock()
		l.foreign++
		l.mu.Unlock()
	}
	a.filterOut(k, seq)
	v.filtered.Add(seq) // for a tag filter only until the result comes, which has no tag
}

func (l *Ledger) importSends(j *journalReader, a *account) {
	next := j.varint()
	if next == 0 {
		return
	}
	a.Lock()
	defer a.Unlock()
	a.next.Store(next)
	a.gaps = j.varint()
	for range j.length(0) {
		a.recordResend(j.varint())
	}
	var plain SequenceSet
	j.set(&plain)
	a.recordAcks(&plain)
	n, s := j.length(0), &j.result
	a.setSample(j.sampleMask, n+int(plain.Len()))
	expects := func(k int) bool { return !a.subs[k].filtered.Has(s.sequence) }
	for *s = (sendResult{}); n > 0; n-- {
		if s.code(&j.reader, s, j.sampleMask); s.at != noLocation {
			s.at.Broker = j.translate(s.at.Broker)
		}
		if j.err != nil {
			return
		}
		if a.messagesWith(s.outcome).Add(s.sequence) {
			l.applyResult(a, s, expects)
		}
		for k := 0; a.filtered && k < len(a.subs); k++ {
			if v := &a.subs[k]; v.subscriber.match == nil {
				v.filtered.Remove(s.sequence)
			}
		}
	}
}

// recordAcks is recordAck for many messages that are neither filtered nor in the sample.
func (a *account) recordAcks(all *SequenceSet) {
	a.acked.Union(all)
	if len(a.subs) == 0 {
		a.unchecked += all.Len()
	}
	for k := range a.subs {
		if v := &a.subs[k]; !v.filterUnknown {
			v.expected += all.Len()
			for from, to := range all.Minus(&v.seen) {
				a.outstanding += to - from
			}
		}
	}
}

// setSample prepares the location tables for n results that are sampled with mask. A location waits there for up to
// two journals, and must not stay behind when its message drops out of the sample.
func (a *account) setSample(mask int64, n int) {
	narrowed, limit := mask > a.sampleMask, max(a.locations.maxOverflow, 2*n/int(max(1, mask+1)))
	a.sampleMask = mask
	prepare := func(t *locationTable) {
		t.maxOverflow = limit
		if !narrowed {
			return
		}
		for seq := range t.All() {
			if !a.tracksLocation(seq) {
				t.Take(seq)
			}
		}
	}
	prepare(&a.locations)
	for k := range a.subs {
		prepare(&a.subs[k].early)
	}
}

func (l *Ledger) importForeign(j *journalReader, v *subscriber) {
	for e := range j.receipts {
		id := e.restore(&j.received, *l.brokerNames.Load())
		for kind, flag := range foreignKinds {
			if e.flags.has(flag) {
				l.recordUnwanted(kind, v, id, &j.received)
			}
		}
	}
}

// releaseHeld applies the held receipts up to the watermark, and returns it. It is at most now (Unix nanoseconds).
func (l *Ledger) releaseHeld(now int64) (watermark int64) {
	l.importer.mu.Lock()
	defer l.importer.mu.Unlock()
	watermark = slices.Min(l.importer.reportedUntil)
	l.applyHeld(watermark)
	return min(now, watermark)
}

// releaseAllHeld applies the held receipts without waiting for the watermark.
func (l *Ledger) releaseAllHeld() {
	if im := l.importer; im != nil {
		im.mu.Lock()
		defer im.mu.Unlock()
		l.applyHeld(never)
	}
}

// applyHeld applies the held receipts up to a time. The caller holds the importer's lock.
func (l *Ledger) applyHeld(until int64) {
	im, n := l.importer, 0
	slices.SortStableFunc(im.held, func(a, b heldReceipt) int { return cmp.Compare(a.at, b.at) })
	for r := new(driver.Received); n < len(im.held) && im.held[n].at <= until; n++ {
		e := &im.held[n]
		id := payload.Identity{Producer: int(e.producer), Sequence: e.sequence}
		// The failure that caused a retry may be in a journal that never came.
		if e.flags.has(handlerFailed) || im.abandoned && e.flags.has(fromRetryTopic|reattempted) {
			l.RecordHandlerFailure(e.subscriber, id)
		}
		if !e.flags.has(handlerFailed) {
			l.importDelivery(e.subscriber, &e.receipt, r, true)
		}
	}
	im.held = slices.Delete(im.held, 0, n)
	im.heldCount.Add(-int64(n))
}
