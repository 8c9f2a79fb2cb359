package harness

import (
	"testing"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

// Driver returns the built-in driver that --driver selects by this name.
func Driver(t testing.TB, name string) driver.Spec {
	t.Helper()

	spec, ok := runner.BuiltInDriver(name)
	if !ok {
		t.Fatalf("there is no driver %q", name)
	}
	return spec
}
