//go:build java

package drivers

import (
	"testing"

	"rmqbench/test/internal/harness"
)

func TestWireDriverOnJava(t *testing.T) {
	t.Parallel()
	runWireFeatures(t, true, harness.StartCluster(t, "java-single", withACL(wireSettings)).NameServers())
}
