//go:build soak && java

package e2e

import "testing"

// TestSoakFlashSaleThroughJavaProxy runs flashsale.yaml at its full length and rate, on a quiet machine. Its latency
// thresholds are left out: Java's proxy and broker need more than two cores for them.
func TestSoakFlashSaleThroughJavaProxy(t *testing.T) {
	flashSaleThroughProxy(t, nil, "1g", []string{"grpc"}, "--set", "thresholds=[lost == 0, duplicated == 0, send.errorRate <= 0.1%]")
}
