//go:build e2e || java || soak

// Package drivers tests the features of RocketMQ's drivers on refbroker and on Java's broker. Package systems has the
// conformance suite that the drivers of all systems pass.
package drivers

import (
	"runtime"
	"testing"

	"rmqbench/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 4*runtime.GOMAXPROCS(0)) }
