package ledger

import (
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// Each resend explains one copy at an offset of its own, and no more, whichever generators receive the copies.
func TestResendsExplainCopies(t *testing.T) {
	t.Parallel()

	type delivery struct {
		shard  int
		offset int64
	}

	for name, c := range map[string]struct {
		shards, resends    int
		deliveries         []delivery
		copies, duplicated int64
	}{
		"not resent":               {1, 0, []delivery{{0, 0}, {0, 1}}, 0, 1},
		"only one attempt stored":  {1, 2, []delivery{{0, 0}}, 0, 0},
		"all attempts stored":      {1, 2, []delivery{{0, 2}, {0, 0}, {0, 1}}, 2, 0},
		"more than the attempts":   {1, 1, []delivery{{0, 0}, {0, 1}, {0, 2}}, 1, 1},
		"the same offset again":    {1, 1, []delivery{{0, 0}, {0, 0}}, 0, 1},
		"on another generator":     {2, 2, []delivery{{1, 0}, {1, 1}, {1, 2}}, 2, 0},
		"on both generators":       {2, 2, []delivery{{0, 0}, {1, 1}, {1, 2}}, 2, 0},
		"on both, and a duplicate": {2, 1, []delivery{{0, 0}, {1, 1}, {1, 2}}, 1, 1},
	} {
		f := newFleet(t, Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}}, c.shards)
		shards := f.generators
		m := &driver.Message{Topic: "t"}
		shards[0].RecordSend(m)

		for range c.resends {
			shards[0].RecordResend(m)
		}

		for _, d := range c.deliveries { // before the result of the last attempt
			shards[d.shard].recordOwn(0, &driver.Received{Topic: "t", Broker: "b", Offset: d.offset}, payload.Identity{Run: 1})
		}

		shards[0].RecordResult(m, &driver.Result{Offset: -1})
		f.syncAll(true)
		f.coordinator.finishBySubscriber(consumedAll)
		got := reloaded(t, f.coordinator).summarize()
		if got.Sent != 1 || got.Received != 1 || got.Resent != int64(c.resends) || got.Copies != c.copies ||
			got.Duplicated != c.duplicated || got.Groups[0].Copies != c.copies || (len(got.Violations) > 0) != (c.duplicated > 0) {
			t.Errorf("%s: want %d copies and %d duplicated: %+v", name, c.copies, c.duplicated, got)
		}
		if live, _ := f.coordinator.Counts(); live.Copies != c.copies || live.Duplicated != c.duplicated {
			t.Errorf("%s: running totals: %+v", name, live)
		}
	}
}
