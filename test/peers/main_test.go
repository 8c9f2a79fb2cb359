//go:build e2e || java || soak

// Package peers has the conformance suite that every driver passes, and the tests of the systems that RocketMQ is
// compared with. RocketMQ's drivers run on refbroker. The other tests need servers, and run with `make test-peers`.
package peers

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"time"
)

// waitTimeout bounds every wait. It is longer than any stall of a busy machine, and only a failing test reaches it.
var waitTimeout = flag.Duration("wait", 3*time.Minute, "how long to wait for a condition")

// scratch is a directory that lasts as long as the tests.
var scratch string

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "rmqbench-peers-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	flag.Parse()
	if n := flag.Lookup("test.parallel"); n.Value.String() == n.DefValue {
		_ = n.Value.Set("4") // the tests mostly wait
	}
	code := m.Run()
	_ = os.RemoveAll(scratch)
	os.Exit(code)
}

func requireServers(t *testing.T) {
	t.Helper()
	if os.Getenv("RMQBENCH_PEERS") != "1" {
		t.Skip("needs a JDK, Maven and rabbitmq-server: run `make test-peers`, which sets RMQBENCH_PEERS=1")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually calls f until it returns nil.
func eventually(t *testing.T, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(*waitTimeout); ; time.Sleep(50 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %s: %v", *waitTimeout, err)
		}
	}
}

// await returns the next value of a channel.
func await[T any](t *testing.T, what string, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(*waitTimeout):
		t.Fatalf("waited %s for %s", *waitTimeout, what)
	}
	return v
}
