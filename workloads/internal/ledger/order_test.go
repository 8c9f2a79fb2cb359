package ledger

import (
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// Message 1 is delivered before message 0, and both before their results are known.
func TestOnlyAcknowledgedMessagesHaveAnOrder(t *testing.T) {
	t.Parallel()

	const none = -1
	for name, c := range map[string]struct {
		outcomes        [2]driver.Outcome
		resent, retried int64
		want            int64
	}{
		"both acknowledged":   {[2]driver.Outcome{driver.Acked, driver.Acked}, none, none, 1},
		"stored late":         {[2]driver.Outcome{driver.Timeout, driver.Acked}, none, none, 0},
		"failed but stored":   {[2]driver.Outcome{driver.FlushDiskTimeout, driver.Acked}, none, none, 0},
		"overtaken by one":    {[2]driver.Outcome{driver.Acked, driver.Broken}, none, none, 0},
		"copy of a resend":    {[2]driver.Outcome{driver.Acked, driver.Acked}, 0, none, 0},
		"first seen as retry": {[2]driver.Outcome{driver.Acked, driver.Acked}, none, 0, 0},
	} {
		l := newDirect(Config{Run: 1, Ordered: true, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}})
		h := offsetHistory{l, 0}
		h.send(0)
		h.send(1)
		for _, seq := range []int64{1, 0} {
			h.receive(seq, driver.Received{Key: "k", Offset: seq, Attempt: int(bitOf(seq == c.retried))})
		}
		if early, _ := l.Counts(); early.OutOfOrder != 0 {
			t.Errorf("%s: out of order before the results", name)
		}

		for seq := range int64(2) {
			ackedAt := seq
			if seq == c.resent {
				l.RecordResend(&driver.Message{Sequence: seq})
				ackedAt = 2
			}
			h.resolve(seq, ackedAt, c.outcomes[seq])
		}

		if got, _ := l.Counts(); got.OutOfOrder != c.want || l.accounts[0].mismatched.Len() != 0 {
			t.Errorf("%s: %d out of order, want %d; %d mismatches", name, got.OutOfOrder, c.want, l.accounts[0].mismatched.Len())
		}
	}
}

func TestKeyChangesItsQueue(t *testing.T) {
	t.Parallel()

	l := newDirect(Config{Run: 1, Ordered: true, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}})
	l.accounts[0].recordSend(0, 6)
	l.accounts[0].acked.AddRange(0, 6)

	// Message 3 overtakes 1 and 2 from another broker, and 5 overtakes 4 within a queue.
	brokerOf := []string{"a", "a", "a", "b", "a", "a"}
	for _, seq := range []int64{0, 3, 1, 2, 5, 4} {
		l.recordOwn(0, &driver.Received{Key: "k", Broker: brokerOf[seq], Offset: seq}, payload.Identity{Run: 1, Sequence: seq})
	}

	got := l.Finish([]bool{false})
	if got.OutOfOrder != 3 || got.OutOfOrderAcrossQueues("") != 2 {
		t.Fatalf("want 3 out of order, 2 of them across queues: %+v", got.Groups)
	}
	if first := got.Violations[0]; first.Broker != "a" || first.Earlier.Broker != "b" || first.Earlier.Sequence != 3 {
		t.Errorf("the example does not name both queues: %+v", first)
	}
}
