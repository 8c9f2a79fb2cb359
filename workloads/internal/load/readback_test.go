package load

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/payload"
)

// trimmedTopic is a topic whose queue has lost message 0, and begins at offset min.
type trimmedTopic struct {
	driver.Admin
	min int64
}

func (trimmedTopic) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	body := make([]byte, payload.IdentitySize)
	payload.Stamp(body, payload.Identity{Run: 1, Sequence: 1})
	f(&driver.Received{Broker: "b", Offset: 1, Body: body})
	return nil
}

func (a trimmedTopic) Positions(context.Context, string, string) (map[driver.Queue]driver.Position, error) {
	return map[driver.Queue]driver.Position{{Broker: "b"}: {Min: a.min, Max: 2}}, nil
}

// TestAbortSkipsReadBack: an interrupted run ends without reading its topics.
func TestAbortSkipsReadBack(t *testing.T) {
	t.Parallel()

	co := idleCoordinator(t, configOf(newTarget(), simplePlan(1, time.Second)))
	co.end.Abort(i18n.Message{Text: "interrupted"})
	if _, err := co.newLossCheck().ReadTopics(t.Context()); !errors.Is(err, generator.ErrStopped) {
		t.Errorf("error %v", err)
	}

	co.collector.Ledger = ledger.New(co.layout.LedgerConfig())
	co.faults.AddFault(results.Fault{Action: "kill"}, nil)
	co.newLossCheck().Run(t.Context(), nil)
	if co.faults.Watched()[0].MissingCount.IsKnown() {
		t.Error("no message is missing, although nobody has looked")
	}
}

// TestRetentionIsNoDisappearance: a message that retention has deleted has neither disappeared
// nor been lost by a fault. After a corruption, retention is no excuse.
func TestRetentionIsNoDisappearance(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		action             faults.Action
		minOffset, missing int64
		want               results.Count
	}{{faults.Kill, 0, 1, results.Counted(1)}, {faults.Kill, 1, 0, results.Count{}}, {faults.Corrupt, 1, 1, results.Counted(1)}} {
		minOffset, want := c.minOffset, c.want
		cfg := configOf(newTarget(), simplePlan(1, time.Second))
		cfg.Admin = trimmedTopic{min: minOffset}
		cfg.Plan.Phases[0].Events = []workloads.Event{{Fault: &faults.Fault{Action: c.action}}}
		co := idleCoordinator(t, cfg)
		co.layout.Run = 1
		l := ledger.New(co.layout.LedgerConfig())
		j := ledger.NewJournal(co.layout.LedgerConfig())
		co.collector.Ledger = l

		for seq := range int64(2) {
			m := &driver.Message{Sequence: seq, Body: make([]byte, payload.IdentitySize)}
			payload.Stamp(m.Body, payload.Identity{Run: 1, Sequence: seq})
			j.RecordSend(m)
			j.RecordResult(m, &driver.Result{Broker: "b", Offset: seq}, 0)
			j.RecordDelivery(0, &driver.Received{Broker: "b", Offset: seq, Body: m.Body}, 1)
		}

		must(t, l.Import([]*ledger.Entries{j.Take(1, true)}))
		co.faults.AddFault(results.Fault{Action: "kill"}, l.SnapshotAcked())
		co.newLossCheck().Run(t.Context(), nil)
		got := l.Finish([]bool{true})
		if !cmp.Equal(got.Disappeared, want) || len(got.Violations) != int(c.missing) {
			t.Errorf("queue from %d: %+v", minOffset, got)
		}
		if f := &co.faults.Watched()[0]; f.MissingCount != want || len(co.faults.Notes()) != int(c.missing) {
			t.Errorf("queue from %d: fault %+v", minOffset, f.Fault)
		}
	}
}

// The topic has only message 1. Message 0 is a half message, which is missing only if it had reached its topic.
func TestReadBackOfTransactions(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		ends        [2]driver.TxAction
		isDelivered bool
		missing     results.Count
		visible     int64
	}{
		"absent, and perhaps held back": {ends: [2]driver.TxAction{driver.TxCommit, driver.TxCommit}},
		"absent after its delivery":     {[2]driver.TxAction{driver.TxCommit, driver.TxCommit}, true, results.Counted(1), 0},
		"all commits are found":         {[2]driver.TxAction{driver.TxRollback, driver.TxCommit}, false, results.Counted(0), 0},
		"a rollback is found":           {[2]driver.TxAction{driver.TxRollback, driver.TxRollback}, false, results.Counted(0), 1},
	} {
		cfg := configOf(newTarget(), simplePlan(1, time.Second))
		cfg.Admin = trimmedTopic{}
		co := idleCoordinator(t, cfg)
		co.layout.Run = 1

		config := co.layout.LedgerConfig()
		config.Producers[0].Transactional = true
		l := ledger.New(config)
		j := ledger.NewJournal(config)
		co.collector.Ledger = l

		for seq, end := range c.ends {
			m := &driver.Message{Sequence: int64(seq), Body: make([]byte, payload.IdentitySize), Transaction: end, Check: end}
			payload.Stamp(m.Body, payload.Identity{Run: 1, Sequence: m.Sequence})
			j.RecordSend(m)
			j.RecordResult(m, &driver.Result{Broker: "b", Offset: -1}, 0)
			if c.isDelivered {
				j.RecordDelivery(0, &driver.Received{Broker: "b", Offset: m.Sequence, Body: m.Body}, 1)
			}
		}
		must(t, l.Import([]*ledger.Entries{j.Take(1, true)}))

		co.faults.AddFault(results.Fault{Action: "kill"}, l.SnapshotAcked())
		must(t, co.newLossCheck().Run(t.Context(), nil))

		missing := co.faults.Watched()[0].MissingCount
		if visible := l.Finish([]bool{true}).Visible; missing != c.missing || visible != c.visible {
			t.Errorf("%s: %v missing and %d visible, want %v and %d", name, missing, visible, c.missing, c.visible)
		}
	}
}

// delayingBroker has an empty topic. When its progress is read, it delivers message 0, and still holds message 1.
type delayingBroker struct {
	trimmedTopic
	err          error
	hasDelivered bool
}

func stamped(seq int64) *driver.Received {
	body := make([]byte, payload.IdentitySize)
	payload.Stamp(body, payload.Identity{Run: 1, Sequence: seq})
	return &driver.Received{Broker: "b", Body: body}
}

func (a *delayingBroker) Messages(_ context.Context, _ string, f func(*driver.Received)) error {
	if a.hasDelivered {
		f(stamped(0))
	}
	return nil
}

func (a *delayingBroker) HeldMessages(_ context.Context, _ driver.HeldQuery, f func(string, *driver.Received)) error {
	a.hasDelivered = true
	f("", stamped(1))
	return a.err
}

// TestTopicsAreReadAfterProgress: of three delayed messages, only the one that is neither delivered nor held is lost.
func TestTopicsAreReadAfterProgress(t *testing.T) {
	t.Parallel()

	for heldErr, wantLost := range map[error]int64{nil: 1, errors.New("no progress"): 0} {
		cfg := configOf(newTarget(), simplePlan(1, time.Second))
		cfg.Admin = &delayingBroker{err: heldErr}
		co := idleCoordinator(t, cfg)
		co.layout.Run = 1
		l := ledger.New(co.layout.LedgerConfig())
		j := ledger.NewJournal(co.layout.LedgerConfig())
		co.collector.Ledger = l

		for seq := range int64(3) {
			m := &driver.Message{Sequence: seq, DelayLevel: 1}
			j.RecordSend(m)
			j.RecordResult(m, &driver.Result{Broker: "b", Offset: -1}, 0)
		}

		must(t, l.Import([]*ledger.Entries{j.Take(1, true)}))
		must(t, co.newLossCheck().Run(t.Context(), nil))
		if got := l.Finish([]bool{false}); got.Lost != wantLost || got.Left != 3-wantLost {
			t.Errorf("error %v: %d lost and %d left, want %d lost", heldErr, got.Lost, got.Left, wantLost)
		}
	}
}
