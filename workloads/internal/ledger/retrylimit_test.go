package ledger

import (
	"testing"

	"rmqbench/results"
)

func TestRetriesBeyondTheLimit(t *testing.T) {
	t.Parallel()

	// A step is a delivery from the retry topic, or an event if its attempt is 0.
	type step struct {
		offset  int64
		attempt int
	}
	concurrent := Group{MaxReconsume: 2}
	orderly := Group{MaxReconsume: 2, Orderly: true}

	for _, c := range []struct {
		name  string
		group Group
		steps []step
		want  results.Count
	}{
		{"no retry through a broker", concurrent, nil, results.Count{}},
		{"up to the limit", concurrent, []step{{0, 1}, {1, 2}}, results.Counted(0)},
		{"beyond the limit", concurrent, []step{{0, 1}, {1, 2}, {2, 3}, {3, 4}}, results.Counted(1)},
		{"all attempts again after a restart", concurrent, []step{{0, 1}, {1, 2}, {}, {2, 1}, {3, 2}}, results.Counted(0)},
		{"in place, while the broker is down", concurrent, []step{{0, 1}, {1, 2}, {1, 3}, {1, 4}}, results.Counted(0)},
		{"a group without a limit", Group{}, []step{{0, 1}, {1, 2}, {2, 3}}, results.Count{}},
		{"orderly, in a loop", orderly, []step{{0, 2}, {1, 2}, {2, 2}}, results.Counted(1)},
		{"orderly, once after each restart", orderly, []step{{0, 2}, {}, {1, 2}}, results.Counted(0)},
	} {
		s := newFixture(t, c.group)
		s.send(0, 1)
		s.get(0, 1, First)

		for _, step := range c.steps {
			if step.attempt == 0 {
				s.l.ExpectRedelivery(0, s.now)
				continue
			}

			s.fail(0)
			_, r := s.at(0)
			r.Retry = true
			r.Offset = step.offset
			r.Attempt = step.attempt
			s.l.RecordDelivery(0, r)
		}

		if got := s.l.Finish([]bool{true}); got.OverRetried != c.want || got.Groups[0].OverRetried != c.want {
			t.Errorf("%s: %v, want %v", c.name, got.OverRetried, c.want)
		}
	}
}
