package runner

import (
	"testing"

	"rmqbench/results"
)

// A windowed threshold must hold for each generator.
func TestThresholdByShard(t *testing.T) {
	t.Parallel()
	const window = "x"
	pass := &results.Record{Run: results.Run{Thresholds: []results.Threshold{{Expression: "x", Actual: "1ms", Passed: true}}}}
	if got := thresholdByShard(window, []*results.Record{pass, pass}); !got.Passed || got.Actual != "by shard: 1ms; 1ms" {
		t.Errorf("%+v", got)
	}
	if got := thresholdByShard(window, []*results.Record{pass, {}}); got.Passed || got.Actual != "by shard: 1ms; not evaluated" {
		t.Errorf("%+v", got)
	}
}
