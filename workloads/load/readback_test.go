package load

import (
	"context"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/failover"
	"rmqbench/workloads/payload"
)

// TestAbortSkipsReadBack: an interrupted run ends without reading its topics.
func TestAbortSkipsReadBack(t *testing.T) {
	t.Parallel()
	e := &engine{end: endState{abortReason: i18n.Message{Text: "interrupted"}}}
	if _, err := e.readStored(t.Context()); !errors.Is(err, errAborted) {
		t.Errorf("error %v", err)
	}
	e = &engine{end: endState{nodeDeath: &results.Fault{}}}
	e.events.addFault(results.Fault{Action: "kill"}, nil)
	if e.readBack(t.Context()); !e.events.faults[0].Unread {
		t.Error("no message is missing, although nobody has looked")
	}
}

// TestFaultsWithinFaults: missing messages belong to the fault that ended first,
// although the faults are listed in the order in which they began.
func TestFaultsWithinFaults(t *testing.T) {
	t.Parallel()
	var d eventLog
	d.addFault(results.Fault{Action: "kill", AtMillis: 15_000}, nil)
	d.addFault(results.Fault{Action: "partition", AtMillis: 10_000}, nil)
	d.addFault(results.Fault{Action: "stop", AtMillis: 50_000}, nil)
	var ended, faulted []string
	_, listed := d.results()
	for i, f := range d.faults {
		ended, faulted = append(ended, f.Action), append(faulted, listed[i].Action)
	}
	if ended[0] != "kill" || ended[1] != "partition" || faulted[0] != "partition" || faulted[1] != "kill" {
		t.Errorf("over %v, faulted %v", ended, faulted)
	}
}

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

// TestRetentionIsNoDisappearance: a message that retention has deleted has neither disappeared
// nor been lost by a fault. After a corruption, retention is no excuse.
func TestRetentionIsNoDisappearance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		action             faults.Action
		minOffset, missing int64
		want               *int64
	}{{faults.Kill, 0, 1, new(int64(1))}, {faults.Kill, 1, 0, nil}, {faults.Corrupt, 1, 1, new(int64(1))}} {
		minOffset, want := c.minOffset, c.want
		l := ledger.New(ledger.Config{Run: 1, Producers: []ledger.Producer{{Topic: "t"}}, Groups: []ledger.Group{{Name: "g", Topic: "t"}}})
		e := &engine{runID: 1, ledger: l, faultMonitor: failover.NewMonitor(failover.Config{}), admin: newAdmin(trimmedTopic{min: minOffset}), plan: &workloads.Plan{
			Topics: []workloads.Topic{{Name: "t"}}, Producers: []workloads.Producer{{Topic: "t"}}, Consumers: []workloads.Consumer{{Name: "g", Topic: "t"}},
		}}
		e.plan.Phases = []workloads.Phase{{Events: []workloads.Event{{Fault: &faults.Fault{Action: c.action}}}}}
		e.topics = newTopicSets(e.plan, e.names)
		for seq := range int64(2) {
			m := &driver.Message{Sequence: seq, Body: make([]byte, payload.IdentitySize)}
			payload.Stamp(m.Body, payload.Identity{Run: 1, Sequence: seq})
			l.RecordSend(m)
			l.RecordResult(m, &driver.Result{Broker: "b", Offset: seq})
			l.RecordDelivery(0, &driver.Received{Broker: "b", Offset: seq, Body: m.Body})
		}
		e.events.addFault(results.Fault{Action: "kill"}, e.ledger.SnapshotAcked())
		e.readBack(t.Context())
		got := l.Finish([]bool{true})
		if !cmp.Equal(got.Disappeared, want) || len(got.Violations) != int(c.missing) {
			t.Errorf("queue from %d: %+v", minOffset, got)
		}
		if f := &e.events.faults[0]; f.MissingCount != c.missing || f.Unread != (want == nil) || len(e.events.findings) != int(c.missing) {
			t.Errorf("queue from %d: fault %+v", minOffset, f.Fault)
		}
	}
}
