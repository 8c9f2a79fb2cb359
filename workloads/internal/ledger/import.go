package ledger

import (
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
)

// The journals of a round end at different times, and some journals may be missing. The watermark (as in stream
// processing) is the time up to which all generators have reported. The redelivery window of an event closes when the
// watermark passes its end. A receipt later than the watermark is held for a later round if an earlier receipt could
// still change its meaning:
//
//   - Handler failures and repeated deliveries are held, except for replays.
//   - A first delivery is counted at once. If the delivery is a retry or its order is checked, the checks are made later,
//     on the delivery that turns out to be the earliest (subscription.unverified).
//   - Any receipt is held until its send has been reported, so that no count ever has to be reverted.
//
// This file decides when a round is applied, and worker.go applies it.

const (
	// maxHeld bounds the number of held receipts. Above this limit, receipts are applied without waiting for the
	// watermark.
	maxHeld = 1 << 19
	// never is generatorState.reportedUntil for a generator that will report nothing more.
	never = math.MaxInt64
	// receiptsPerWorker is the amount of work that justifies a goroutine.
	receiptsPerWorker = 1 << 14
)

// importer is the state of Import.
//
// Invariants:
//   - watermark is the lowest reportedUntil of all generators, as of the last round. It never decreases.
//   - The receipts of a producer are always in the same stripe, in every journal and in held.
//   - round has only nil elements between two calls.
type importer struct {
	generators []generatorState
	abandoned  bool        // at least one generator was abandoned
	watermark  int64       // Unix nanoseconds
	held       [][]receipt // by stripe
	workers    []worker

	// The following fields describe the current round.
	round        []*Entries   // by generator
	holdAfter    int64        // Unix nanoseconds; the watermark, or never if no receipt is to wait for it
	concurrent   bool         // several workers run, and must lock the queues
	stripesTaken atomic.Int32 // by the workers
	invalidEntry atomic.Bool
}

// generatorState is what the ledger knows about one generator's journal.
type generatorState struct {
	reportedUntil int64   // Unix nanoseconds
	abandoned     bool    // the end of the generator's journal is missing
	brokers       []int32 // indices of state.brokers, by the journal's index
}

// hasEnded reports whether the generator has sent its final entries, or was abandoned.
func (g generatorState) hasEnded() bool { return g.reportedUntil == never }

// translateBroker replaces the journal's broker index in a location with the ledger's index, and reports whether the
// journal's index was valid.
func (g *generatorState) translateBroker(where *location) bool {
	if !isIndex(int(where.Broker), g.brokers) {
		return false
	}

	where.Broker = g.brokers[where.Broker]
	return true
}

// generatorOf returns the state of a producer's generator. The generator is unknown until the first send is reported, so
// until then generatorOf returns the worst case over all generators.
func (im *importer) generatorOf(account *account) generatorState {
	if account.generator == nil {
		return generatorState{reportedUntil: im.watermark, abandoned: im.abandoned}
	}
	return *account.generator
}

var errJournal = i18n.Errorf("an entry refers to an unknown producer or broker")

// Import adds a round of entries, indexed by generator, and recycles the entries. An element is nil if its generator did
// not respond in time. Entries of abandoned generators are ignored. If an entry does not match the Config, Import returns
// an error, but still adds all other entries.
func (l *Ledger) Import(round []*Entries) error {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	l.rotateNotes()
	for generator, entries := range round {
		if entries != nil && !l.generators[generator].abandoned {
			l.addToRound(generator, entries)
		}
	}

	// A generator that stays silent holds the watermark back, which must not exhaust memory.
	mustFlush := l.countHeld() > maxHeld
	l.applyRound(mustFlush)

	if l.invalidEntry.Swap(false) {
		return i18n.Errorf("read the ledger's journal: %w", errJournal)
	}
	return nil
}

// addToRound accepts the entries of the generator with an index for the current round.
func (l *Ledger) addToRound(index int, entries *Entries) {
	if len(entries.stripes) != len(l.held) {
		l.invalidEntry.Store(true)
		return
	}
	l.round[index] = entries
	for i := range entries.stripes {
		l.noteStore.add(entries.stripes[i].notes)
	}

	generator := &l.generators[index]
	for _, name := range entries.newBrokers {
		generator.brokers = append(generator.brokers, internBroker(&l.brokers, name))
	}

	generator.reportedUntil = max(generator.reportedUntil, entries.at)
	if entries.final {
		generator.reportedUntil = never
	}
}

// Abandon records that a generator's final entries will never arrive. That generator may have received any missing
// message, so no message will count as lost, skipped or not replayed. Abandon does nothing if the final entries were
// already imported.
func (l *Ledger) Abandon(index int) {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	generator := &l.generators[index]
	if generator.hasEnded() {
		return
	}

	generator.reportedUntil = never
	generator.abandoned = true
	l.abandoned = true

	// The watermark no longer waits for this generator, which may release held receipts.
	l.applyRound(false)
}

// RecordedUntil reports whether the watermark has reached t, so that no more entries up to t will arrive.
func (l *Ledger) RecordedUntil(t time.Time) bool {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	return l.watermark >= t.UnixNano()
}

// Watermark returns the time up to which all generators have reported, in Unix nanoseconds.
func (l *Ledger) Watermark() int64 {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	return l.watermark
}

// applyRound applies l.round, which may be empty, and the held receipts. With flush it does not wait for the watermark.
func (l *Ledger) applyRound(flush bool) {
	l.advanceWatermark(flush)
	l.runWorkers()
	l.clearRound()

	// The round may have brought the results for which deliveries were waiting, or shown that none will come.
	l.checkWaitingOrder(flush)
	if l.abandoned || l.watermark == never {
		l.closeAccounts()
	}
}

func (im *importer) advanceWatermark(flush bool) {
	im.watermark = never
	for i := range im.generators {
		im.watermark = min(im.watermark, im.generators[i].reportedUntil)
	}

	// A single journal has everything that happened before its receipts, so these have nothing to wait for.
	im.holdAfter = im.watermark
	if flush || len(im.generators) == 1 {
		im.holdAfter = never
	}
}

// runWorkers imports all stripes, with as many workers as the size of the round justifies.
func (im *importer) runWorkers() {
	receipts := im.countHeld()
	for _, entries := range im.round {
		if entries != nil {
			receipts += entries.countReceipts()
		}
	}

	workers := min(receipts/receiptsPerWorker, runtime.GOMAXPROCS(0), len(im.workers))
	im.concurrent = workers > 1
	im.stripesTaken.Store(0)

	if !im.concurrent {
		im.workers[0].importStripes()
		return
	}

	var running bug.Group
	for i := range workers {
		running.Go(im.workers[i].importStripes)
	}
	running.Wait()
}

func (im *importer) countHeld() (count int) {
	for _, receipts := range im.held {
		count += len(receipts)
	}
	return count
}

func (im *importer) clearRound() {
	for _, entries := range im.round {
		if entries != nil {
			entries.recycleBuffers()
		}
	}
	clear(im.round)
}

// closeAccounts is called when all generators have ended, or one was abandoned. It records whether the accounts are
// complete, and stops waiting for results from the generators that have ended.
func (l *Ledger) closeAccounts() {
	for _, account := range l.accounts {
		// An abandoned generator may have received the messages of any producer.
		account.complete = !l.abandoned

		if l.generatorOf(account).hasEnded() {
			l.giveUpResults(account)
		}
	}
}
