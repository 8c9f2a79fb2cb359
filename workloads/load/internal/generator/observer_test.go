package generator

import (
	"log/slog"
	"testing"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
	"rmqbench/workloads/load/internal/layout"
)

// Messages that the broker holds back are not backlog: delayed ones until they are due, and half messages until
// they are checked.
func TestNotYetDue(t *testing.T) {
	t.Parallel()
	at := func(ms int64) time.Time { return time.UnixMilli(1e12 + ms) }
	broker := map[string]string{"messageDelayLevel": "1s 2s", "transactionTimeOut": "1000", "transactionCheckInterval": "3000"}
	i := &producerInstance{source: &source{
		layout: layout.New(layout.Config{Plan: new(workloads.Plan), Broker: broker}), observer: &observer{notYetDue: newNotYetDue(at(0))},
		timerSkew: 10 * time.Second, // ahead of our clock
	}}
	keep := func() {
		i.trackNotYetDue(&driver.Message{Intended: at(500), DelayLevel: 1}, 2, at(510))
		i.trackNotYetDue(&driver.Message{Intended: at(500), DelayLevel: 5}, 1, at(510)) // a level beyond the broker's last
		i.trackNotYetDue(&driver.Message{DeliverAt: at(13_000)}, 1, at(510))
		i.trackNotYetDue(&driver.Message{Transaction: driver.TxUnknown}, 2, at(510))
		i.trackNotYetDue(&driver.Message{Transaction: driver.TxCommit}, 1, at(510))
		i.trackNotYetDue(&driver.Message{}, 1, at(510))
	}
	keep()
	for _, c := range []struct{ ms, want int64 }{{600, 6}, {1400, 6}, {1600, 4}, {2400, 4}, {2600, 3}, {2900, 3}, {3100, 2}, {4400, 2}, {4600, 0}} {
		if got := i.observer.notYetDue.count(at(c.ms)); got != c.want {
			t.Errorf("after %d ms %d are kept, want %d", c.ms, got, c.want)
		}
	}
	keep() // acknowledged when they were due
	if late := len(i.observer.notYetDue.due); late != 0 {
		t.Errorf("%d are left", late)
	}
}

func TestFailedSendAllocatesNothing(t *testing.T) {
	f := &clientErrors{log: slog.New(slog.DiscardHandler), protocol: rocketmq.Protocol{}}
	for code := range int32(100) {
		f.addSend(driver.OpSend, driver.Result{Outcome: driver.Timeout, Code: code}, 1, time.Unix(1, 0))
	}
	if n := testing.AllocsPerRun(9, func() {
		f.addSend(driver.OpSend, driver.Result{Outcome: driver.Timeout, Remark: "a b"}, 1, time.Unix(1, 0))
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
