package load

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// At 5,000 messages a second, 1,250 in transit are not a backlog. 6,000 are, until no more than a second's
// worth is left.
func TestCatchUpTracker(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		behind int64
		want   *results.CatchUp
	}{{1250, nil}, {6000, &results.CatchUp{Backlog: 6000, Millis: 200, Received: 2000, Rate: 10_000}}} {
		f := newCatchUpTracker(2)
		for i := range int64(200) {
			at := time.Duration(i) * progressInterval
			l, phase, outstanding := results.Ledger{Acked: 100 * i}, 0, min(c.behind, 100*i)
			if at >= 2*time.Second {
				phase = 1
				outstanding = max(1250, c.behind-(i-100)*100) // twice as fast as they come
			}
			l.Received = l.Acked - outstanding
			f.observe(phase, at, &l, outstanding)
		}
		if d := cmp.Diff([]*results.CatchUp{nil, c.want}, f.phases); d != "" {
			t.Errorf("%d behind (-want +got):\n%s", c.behind, d)
		}
	}
}

// Messages that the broker holds back are not backlog: delayed ones until they are due, and half messages until
// they are checked.
func TestNotYetDue(t *testing.T) {
	t.Parallel()
	at := func(ms int64) time.Time { return time.UnixMilli(1e12 + ms) }
	e := &engine{delayLevels: payload.DelayLevels("1s 2s"), notYetDue: newNotYetDue(at(0)), targetClock: targetClock{skew: 10 * time.Second}} // ahead of our clock
	e.cfg.Broker = map[string]string{"transactionTimeOut": "1000", "transactionCheckInterval": "3000"}
	keep := func() {
		e.trackNotYetDue(&driver.Message{Intended: at(500), DelayLevel: 1}, 2, at(510))
		e.trackNotYetDue(&driver.Message{Intended: at(500), DelayLevel: 5}, 1, at(510)) // a level beyond the broker's last
		e.trackNotYetDue(&driver.Message{DeliverAt: at(13_000)}, 1, at(510))
		e.trackNotYetDue(&driver.Message{Transaction: driver.TxUnknown}, 2, at(510))
		e.trackNotYetDue(&driver.Message{Transaction: driver.TxCommit}, 1, at(510))
		e.trackNotYetDue(&driver.Message{}, 1, at(510))
	}
	keep()
	for _, c := range []struct{ ms, want int64 }{{600, 6}, {1400, 6}, {1600, 4}, {2400, 4}, {2600, 3}, {2900, 3}, {3100, 2}, {4400, 2}, {4600, 0}} {
		if got := e.notYetDue.count(at(c.ms)); got != c.want {
			t.Errorf("after %d ms %d are kept, want %d", c.ms, got, c.want)
		}
	}
	keep() // acknowledged when they were due
	if late := len(e.notYetDue.due); late != 0 {
		t.Errorf("%d are left", late)
	}
}
