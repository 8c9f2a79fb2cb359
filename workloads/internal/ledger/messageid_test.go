package ledger

import (
	"fmt"
	"slices"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

func TestDeliveredIDIsTheAcknowledgedOne(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name, delivered, want                  string
		overtakes, isOffsetID, isRetry, isCopy bool
	}{
		{name: "the same", delivered: "ID1"},
		{name: "the same, before the acknowledgement", delivered: "ID1", overtakes: true},
		{name: "another", delivered: "ID0", want: "corrupt messageId: ID1, ID0"},
		{name: "another, before the acknowledgement", delivered: "ID0", overtakes: true, want: "corrupt messageId: ID1, ID0"},
		{name: "none", want: "corrupt messageId: ID1, "},
		{name: "an offset ID was acknowledged", delivered: "key", isOffsetID: true},
		{name: "a second stored copy", delivered: "new", isCopy: true},
		{name: "a retry", delivered: "new", isRetry: true},
	} {
		n := newNotedRun(t, "")
		for seq, delivered := range []string{"ID0", c.delivered} {
			m := &driver.Message{Sequence: int64(seq), Body: make([]byte, 64)}
			m.Properties = []driver.Property{{Name: "region", Value: "x"}}
			payload.StampMessage(m, 1, nil)
			r := &driver.Received{Topic: "orders", Broker: "b", Offset: m.Sequence, Body: m.Body, MessageID: delivered}
			r.Retry = c.isRetry
			r.Properties = driver.PropertyList(m.Properties)
			if c.isCopy {
				r.Offset += 2
			}

			n.journal.RecordSend(m)
			if c.overtakes {
				n.journal.RecordDelivery(0, r, 1)
			}
			result := driver.Result{Broker: "b", Offset: m.Sequence, MessageID: fmt.Sprint("ID", seq), IsUniqueKey: !c.isOffsetID}
			n.journal.RecordResult(m, &result, 0)
			if !c.overtakes {
				n.journal.RecordDelivery(0, r, 1)
			}
		}

		n.importRound()
		counts := n.ledger.Finish([]bool{true})

		got := ""
		isOther := func(v results.Violation) bool { return v.Kind != results.KindCorrupt }
		violations := slices.DeleteFunc(n.ledger.ListViolations(nil), isOther)
		for _, v := range violations {
			got += fmt.Sprintf("%s %s: %s, %s", v.Kind, v.Field, v.Sent, v.Received)
		}
		if got != c.want || counts.Corrupt != int64(len(violations)) {
			t.Errorf("%s: %d corrupt, %q, want %q", c.name, counts.Corrupt, got, c.want)
		}
	}
}

func TestTransactionChecksAreCounted(t *testing.T) {
	t.Parallel()

	l := newDirect(Config{Run: 1, Producers: []Producer{{Topic: "t", Transactional: true}, {Topic: "t", Transactional: true}}})
	for _, producer := range []int{0, 1, 1} {
		l.RecordCheck(producer)
	}
	l.sync(nil)

	if got := l.Finish(nil); got.TransactionChecks != results.Counted(3) || got.Sent != 0 {
		t.Errorf("%v checks and %d sent, want 3 and 0", got.TransactionChecks, got.Sent)
	}
	if got := oneLedger().Finish(nil).TransactionChecks; got.WasAttempted() {
		t.Errorf("%v checks without transactions", got)
	}
}
