//go:build soak && java

package e2e

import (
	"maps"
	"testing"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
)

// TestSoakFlashSaleThroughJavaProxy runs flashsale.yaml at its full length and rate, on a quiet machine. Its latency
// thresholds are left out: Java's proxy and broker need more than two cores for them.
func TestSoakFlashSaleThroughJavaProxy(t *testing.T) {
	p, err := profiles.Load("java-proxy")
	harness.Must(t, err)
	p.Java.Heap = "1g"
	maps.Copy(p.Settings, harness.JavaSettings)
	flashSaleThroughProxy(t, p, []string{"wire"}, "--set", "thresholds=[lost == 0, duplicated == 0, send.errorRate <= 0.1%]")
}
