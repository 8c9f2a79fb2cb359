//go:build e2e || java || soak

// These tests run refbroker as processes: killed, under controllers, and beside Java's brokers, clients and tools.
package refbroker_test

import (
	"runtime"
	"testing"

	"rmqbench/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 4*runtime.GOMAXPROCS(0)) }
