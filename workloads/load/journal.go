package load

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/ledger"
)

// In a distributed run only the coordinator's ledger knows what became of a message. It fetches the generators' journals
// (see ledger.Ledger.Export) several times a second.

const (
	// exportJournal takes whether it is the last call. The response is a journalState, followed by the journal.
	exportJournal rpc.Method[bool, []byte] = "ledger.export"
	// addDelivered tells a generator before a rewind which offsets will be replays.
	addDelivered rpc.Method[[]ledger.DeliveredOffsets, rpc.None] = "ledger.delivered"
)

// journalTimeout bounds the wait for a stalled generator before a rewind or after a fault.
const journalTimeout = 5 * time.Second

// journalState has what the coordinator needs to interpret the ledger's counts.
type journalState struct {
	NotYetDue      int64 // see notYetDue
	LastDisconnect int64 // see engine.lastDisconnect
}

// journalSync is the coordinator's side of one generator's journal.
type journalSync struct {
	mu        sync.Mutex // keeps the journals in order
	notYetDue atomic.Int64
}

func (e *engine) handleLedgerCalls(conn *rpc.Conn) {
	exportJournal.Handle(conn, func(_ context.Context, final bool) ([]byte, error) {
		journal := e.ledger.Export(final)
		b, err := binary.Append(nil, binary.BigEndian, journalState{e.notYetDue.count(e.clock.Now()), e.lastDisconnect.Load()})
		return append(b, journal...), err
	})
	addDelivered.Handle(conn, func(_ context.Context, all []ledger.DeliveredOffsets) (rpc.None, error) {
		return rpc.None{}, e.ledger.AddDeliveredOffsets(all)
	})
}

// syncLedger imports what a generator has recorded since the last call. The generator forgets what it exports, so after
// an error, even if it is only that ctx has ended, the ledger is incomplete and counts nothing as lost.
func (e *engine) syncLedger(ctx context.Context, r *remote, final bool) (err error) {
	r.journal.mu.Lock()
	defer r.journal.mu.Unlock()
	defer func() {
		if err != nil {
			e.ledger.Abandon(r.index)
		}
	}()
	b, err := exportJournal.Call(ctx, r.Conn, final)
	if err != nil {
		return err
	}
	var state journalState
	n, err := binary.Decode(b, binary.BigEndian, &state)
	if err != nil {
		return i18n.Errorf("read the ledger's journal: %w", err)
	}
	r.journal.notYetDue.Store(state.NotYetDue)
	for last := e.lastDisconnect.Load(); last < state.LastDisconnect; last = e.lastDisconnect.Load() {
		e.lastDisconnect.CompareAndSwap(last, state.LastDisconnect)
	}
	return e.ledger.Import(r.index, b[n:])
}

// awaitJournals waits until the ledger has everything that the generators have recorded so far, but at most for
// journalTimeout. Without generators it returns at once.
func (e *engine) awaitJournals() {
	for begin := e.clock.Now(); !e.ledger.RecordedUntil(begin) && e.clock.Since(begin) < e.scaled(journalTimeout); {
		time.Sleep(replayPollInterval)
	}
}

// prepareReplay tells the generators what a group has received, before it is rewound. Without it, they would measure
// the latency of messages that another generator received first.
func (e *engine) prepareReplay(ctx context.Context, group int) error {
	if !e.coordinates() {
		return nil
	}
	e.awaitJournals()
	_, err := broadcast(ctx, e, addDelivered, e.ledger.DeliveredOffsets(group))
	return err
}

// recordReplay implements ledger.Config.OnReplay.
func (e *engine) recordReplay(group int, at int64) {
	first := &e.groups[group].firstReplayAt
	for old := first.Load(); old == 0 || at < old; old = first.Load() {
		first.CompareAndSwap(old, at)
	}
}
