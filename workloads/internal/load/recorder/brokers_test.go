package recorder

import (
	"fmt"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// Any number of brokers takes a bounded number of tallies, loses no sample, and is recorded without allocation.
func TestBrokersAreBounded(t *testing.T) {
	const extra = 10
	r := New(1, 1, 1, 1)
	now := time.Now()
	m := &driver.Message{Intended: now, Called: now}

	var all []driver.Result
	for i := range results.MaxBrokers + extra {
		all = append(all, driver.Result{Broker: fmt.Sprint("broker-", i)})
	}

	all = append(all, driver.Result{})
	if n := testing.AllocsPerRun(9, func() { // and once before, to warm up
		for i := range all {
			r.Lane(0, 0).RecordResult(m, &all[i], now, 0)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}

	acked := map[string]int64{}
	r.Collect(func(_, _ int, broker string, t *Tally) { acked[broker] += t.Outcomes[driver.Acked] })
	if len(acked) != results.MaxBrokers+2 || acked["broker-7"] != 10 || acked[results.OtherBrokers] != 10*extra ||
		acked[results.Unattributed] != 10 {
		t.Error(acked)
	}
}
