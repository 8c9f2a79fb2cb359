package outage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
)

func TestInferredFaults(t *testing.T) {
	t.Parallel()

	begins := func(clients, broker string, at time.Duration) results.LiveEvent {
		return results.Outage{Clients: clients, Broker: broker, AtMillis: at.Milliseconds()}.BeginEvent()
	}
	lasted := func(broker string, from, to time.Duration) results.LiveEvent {
		o := results.Outage{Clients: results.Producers, Broker: broker, AtMillis: from.Milliseconds()}
		o.Millis = (to - from).Milliseconds()
		return o.EndEvent()
	}

	for name, tt := range map[string]struct {
		events []results.LiveEvent
		want   []string // the broker and the onset of each fault
	}{
		"a rolling restart": {
			[]results.LiveEvent{lasted("a", 10*sec, 12*sec), lasted("b", 25*sec, 27*sec)},
			[]string{"a 9.8s to 17s", "b 24.8s to 32s"},
		},
		"a broker stays down": {
			[]results.LiveEvent{
				begins(results.Producers, "a", 10*sec), begins(results.Consumers, "a", 30*sec), lasted("b", 100*sec, 102*sec),
			},
			[]string{"a 9.8s to 1m39.8s", "b 1m39.8s to 1m47s"},
		},
		"the consumers' outage is detected first": {
			[]results.LiveEvent{begins(results.Consumers, "a", 11*sec), lasted("a", 10*sec, 12*sec), lasted("b", 60*sec, 61*sec)},
			[]string{"a 9.8s to 59.8s", "b 59.8s to 1m6s"},
		},
		"an outage is detected after the next fault": {
			[]results.LiveEvent{lasted("a", 10*sec, 12*sec), lasted("a", 40*sec, 42*sec), lasted("b", 11*sec, 13*sec)},
			[]string{"a 9.8s to 18s", "a 39.8s to 47s"},
		},
	} {
		var d Detector
		d.inferFaults(tt.events)

		var got []string
		for _, f := range d.clients.faults {
			got = append(got, fmt.Sprint(f.inferred.broker, " ", f.onset.from, " to ", f.onset.to))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}
