//go:build e2e || java || soak

// Package systems has the conformance suite that every driver passes, and the tests of the systems that RocketMQ is
// compared with. RocketMQ's drivers run on refbroker. The other tests need servers, and run with `make test-other-systems`.
package systems

import (
	"os"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 8) }

func requireServers(t *testing.T) {
	t.Helper()
	if os.Getenv("RMQBENCH_OTHER_SYSTEMS") != "1" {
		t.Skip("needs a JDK, Maven and rabbitmq-server: run `make test-other-systems`, which sets RMQBENCH_OTHER_SYSTEMS=1")
	}
}

// await returns the next value of a channel.
func await[T any](t *testing.T, what string, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(harness.Timeout):
		t.Fatalf("waited %s for %s", harness.Timeout, what)
	}
	return v
}
