package recorder

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
)

func TestExportAndImport(t *testing.T) {
	t.Parallel()

	record := func(r *Recorder) {
		begin := time.Unix(1, 0)
		for i, d := range []time.Duration{-1, 0, 255e3, 511e3, 1023e3, 1024e3, time.Second, 100 * time.Hour} {
			lane := r.Lane(i, 0)
			m := driver.Message{Phase: i % 2, Intended: begin, Called: begin, Body: make([]byte, i)}
			lane.RecordLateness(1, d, 1+i*255)
			lane.RecordResult(&m, &driver.Result{Broker: "broker-a"}, begin.Add(d), 1)
			lane.RecordResult(&m, &driver.Result{Outcome: driver.Rejected, Code: int32(i - 1)}, begin.Add(d), 1)
			r.Lane(i, 1).RecordDelivery(0, 0, &ledger.FirstDelivery{Broker: "broker-b", Bytes: len(m.Body), Latency: d, Delayed: true})
		}

		for i := range results.MaxBrokers {
			r.Lane(0, 1).RecordDelivery(0, 0, &ledger.FirstDelivery{Broker: fmt.Sprint("more-", i), Latency: 1})
		}
	}

	collect := func(r *Recorder) map[string]*Tally {
		all := map[string]*Tally{}
		r.Collect(func(phase, stream int, broker string, t *Tally) {
			key := fmt.Sprint(phase, stream, broker)
			if all[key] == nil {
				all[key] = new(Tally)
			}
			all[key].Add(t)
		})
		return all
	}

	single := New(3, 2, 1, 2)
	generator := New(3, 2, 1, 2)
	coordinator := New(1, 2, 1, 2)
	var exported []byte
	for range 2 {
		record(single)
		record(generator)
		generator.Cut()
		exported = generator.Export(func(int, *Tally) {})
		if err := coordinator.Import(exported); err != nil {
			t.Fatal(err)
		}
	}

	if d := cmp.Diff(collect(single), collect(coordinator), cmp.AllowUnexported(Tally{}, Histogram{})); d != "" {
		t.Errorf("-recorded +imported:\n%s", d)
	}
	if coordinator.Import(exported[:len(exported)-1]) == nil || New(1, 1, 1, 1).Import(exported) == nil {
		t.Error("a truncated export, or one of another plan, was accepted")
	}
}
