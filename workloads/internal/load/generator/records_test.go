package generator

import (
	"log/slog"
	"testing"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/load/layout"
)

// Messages that the broker holds back are not backlog: delayed ones until they are due, and half messages until
// they are checked.
func TestNotYetDue(t *testing.T) {
	t.Parallel()

	at := func(ms int64) time.Time { return time.UnixMilli(1e12 + ms) }
	broker := map[string]string{"messageDelayLevel": "1s 2s", "transactionTimeOut": "1000", "transactionCheckInterval": "3000"}
	i := &producerInstance{source: &source{
		layout:    layout.New(layout.Config{Plan: new(workloads.Plan), Broker: broker}),
		timerSkew: 10 * time.Second, // ahead of our clock
	}}
	for m, want := range map[*driver.Message]time.Time{
		{Intended: at(500), DelayLevel: 1}: at(1500),
		{Intended: at(500), DelayLevel: 5}: at(2500), // a level beyond the broker's last
		{DeliverAt: at(13_000)}:            at(3000),
		{Transaction: driver.TxUnknown}:    at(4510),
		{Transaction: driver.TxCommit}:     time.UnixMilli(0),
		{}:                                 time.UnixMilli(0),
	} {
		if got := i.heldUntil(m, at(510)); got != want.UnixMilli() {
			t.Errorf("%+v is held until %d, want %d", m, got, want.UnixMilli())
		}
	}
}

func TestFailedSendAllocatesNothing(t *testing.T) {
	f := &clientErrors{log: slog.New(slog.DiscardHandler), protocol: rocketmq.Explainer{}}
	for code := range int32(100) {
		f.addSend(driver.OpSend, driver.Result{Outcome: driver.Timeout, Code: code}, 1, time.Unix(1, 0))
	}

	if n := testing.AllocsPerRun(9, func() {
		f.addSend(driver.OpSend, driver.Result{Outcome: driver.Timeout, Remark: "a b"}, 1, time.Unix(1, 0))
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
