package load

import (
	"context"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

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
