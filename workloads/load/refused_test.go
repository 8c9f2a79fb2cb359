package load_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/load"
)

// A broker without SQL filters refuses the consumers of either driver, and the run ends with its
// reason. The test is not parallel, because all clients of client-go share one log.
func TestBrokerRefusesSQL(t *testing.T) {
	for name := range drivers {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			plan := shop(50)
			plan.Consumers = plan.Consumers[1:]
			plan.Consumers[0].Tags, plan.Consumers[0].SQL, plan.Phases = "", "TAGS = 'paid'", plan.Phases[:1]
			plan.Phases[0].Duration = time.Minute // the rejection ends the run
			c := start(t, refbroker.Config{})
			run, err := load.Run(t.Context(), configFor(t, name, []string{c.NameServer()}, plan))
			if err == nil && run.Verdict.Status == results.Incomplete { // the client retried only after the load had begun
				err = errors.New(run.Verdict.Reasons[0])
			}
			if err == nil || !strings.Contains(err.Error(), "does not support consumer to filter message by SQL92") {
				t.Errorf("got %v, want the broker's reason", err)
			}
		})
	}
}

// Messages on a broker that may only be written to are unreadable, not lost.
func TestWriteOnlyBroker(t *testing.T) {
	t.Parallel()
	c := start(t, refbroker.Config{Broker: map[string]string{"brokerPermission": "2"}})
	plan := shop(50)
	plan.Phases = plan.Phases[:1]
	if _, err := load.Run(t.Context(), configFor(t, wire.Name, []string{c.NameServer()}, plan)); err == nil || !strings.Contains(err.Error(), "brokerPermission") {
		t.Errorf("got %v, want an error that names brokerPermission", err)
	}
}
