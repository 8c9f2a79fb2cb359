//go:build java

package drivers

import (
	"testing"

	"rmqbench/test/internal/harness"
)

func TestWireDriverOnJava(t *testing.T) {
	t.Parallel()

	settings := withACL(wireSettings)
	settings["timerFlushIntervalMs"] = "2000" // the timer's checkpoint shows its progress only as of the last flush
	runWireFeatures(t, true, harness.StartCluster(t, "java-single", settings).NameServers())
}
