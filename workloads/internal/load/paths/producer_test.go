package paths

import (
	"testing"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// The package outage tests the spans of sends that fail or wait, together with their analysis.
func TestHealthySendsCostNothing(t *testing.T) {
	for _, spacing := range []time.Duration{time.Millisecond, time.Second} {
		producer := NewProducer(0, 0)
		message := new(driver.Message)
		result := &driver.Result{Broker: "a"}
		var spans []history.Span
		var now time.Duration

		allocations := testing.AllocsPerRun(1, func() {
			for range 1000 {
				now += spacing
				producer.AddResult(message, result, now-time.Millisecond, now)
				spans = producer.Take(spans, now, false)
			}
		})
		if allocations > 0 || len(spans) != 1 {
			t.Errorf("a send every %s: %v allocations, spans %+v", spacing, allocations, spans)
		}
	}
}
