//go:build java

package service

import (
	"cmp"
	"fmt"
	"time"
)

const (
	loadDuration = 40 * time.Second
	killAfter    = 15 * time.Second

	// subscribedTag is on every message, except on half of those in a scenario with a filter.
	subscribedTag = "paid"
	filteredTag   = "created"
)

// scenario is a service and its load. withDefaults says what a zero value stands for.
type scenario struct {
	kind, name string
	intended   condition // empty if it depends on the client and the broker
	size       size
	millis     int // of one call
	arrivals   string
	drain      time.Duration

	options     []string // of the service; see testdata/Handler.java
	connections int      // the calls that an instance can work on at a time
	// hasDefaultRetries keeps the 16 retries. Otherwise there is one, after at most about 10 s.
	hasDefaultRetries bool
	hasFilter         bool
	hasTwoMasters     bool

	before func(*trial) // is called before the run
	during func(*trial) // is called when the load has begun

	isExtra bool
	role    string
}

func (s scenario) withDefaults() scenario {
	s.size = size{Members: 1, Threads: 10, Queues: 8}.with(s.size)
	s.millis = cmp.Or(s.millis, 100)
	s.arrivals = cmp.Or(s.arrivals, "20/s")
	s.drain = cmp.Or(s.drain, 30*time.Second)
	return s
}

func (s scenario) usesGRPC() bool { return s.kind == "grpc" || s.kind == "simple" }

// limit returns the calls per second that the settings allow.
func (s scenario) limit() float64 {
	calls := s.size.Members * min(s.size.Threads, cmp.Or(s.connections, s.size.Threads))
	if s.kind == "orderly" {
		calls = min(calls, s.size.Queues)
	}
	return float64(calls) * 1000 / float64(s.millis)
}

func failing(percent int) []string { return []string{fmt.Sprint("-DfailPercent=", percent)} }

func allScenarios() (all []scenario) {
	for _, kind := range []string{"concurrent", "orderly", "pop", "grpc"} {
		for _, s := range scenariosOf(kind) {
			s.kind = kind
			all = append(all, s.withDefaults())
		}
	}

	for _, s := range extraScenarios() {
		s.name = "extra-" + s.name
		s.kind = cmp.Or(s.kind, "concurrent")
		s.isExtra = true
		all = append(all, s.withDefaults())
	}
	return all
}

// scenariosOf returns the scenarios that each of the main kinds of consumers goes through.
func scenariosOf(kind string) []scenario {
	overloaded := scenario{name: "overloaded", intended: harmed, millis: 500, arrivals: "25/s"}
	slow := scenario{
		name: "slow", intended: healthy, size: size{Threads: 200}, millis: 1000,
		arrivals: "{ramp: {from: 10/s, to: 80/s}}",
	}

	switch kind {
	case "concurrent":
		overloaded.millis = 200
		overloaded.arrivals = "70/s"
	case "orderly": // each queue keeps only one thread busy
		overloaded.millis = 200
		overloaded.arrivals = "60/s"
		slow.size.Queues = 64
		slow.arrivals = "{ramp: {from: 10/s, to: 40/s}}"
	}

	return []scenario{
		overloaded,
		// One instance is enough for the load. The other's locks and invisible times last a minute.
		{name: "killed", size: size{Members: 2}, drain: 75 * time.Second, during: (*trial).killInstance},
		{name: "healthy", intended: healthy, millis: 200},
		slow,
		{name: "failing20", intended: harmed, options: failing(20)},
		{name: "failing100", intended: harmed, options: failing(100)},
	}
}

func extraScenarios() []scenario {
	failsOnce := []string{"-DfailOncePercent=20"}
	hangs := []string{"-DhangEvery=300"}

	return []scenario{
		{name: "batches", intended: harmed, millis: 500, arrivals: "30/s", options: []string{"-Dbatch=8"}},
		{name: "database", intended: harmed, connections: 2, arrivals: "30/s"},
		{name: "far-behind", intended: harmed, size: size{Threads: 2}, millis: 500},
		{name: "two-masters", intended: harmed, options: failing(20), hasTwoMasters: true},
		{name: "nearly-full", intended: healthy, millis: 425},
		{name: "filter", intended: healthy, arrivals: "40/s", hasFilter: true},

		// No dead letter arrives during these runs.
		{name: "default-retries", intended: harmed, options: failing(100), hasDefaultRetries: true},
		{name: "default-retries", kind: "orderly", intended: harmed, options: failing(2), hasDefaultRetries: true},
		{name: "default-retries", kind: "grpc", intended: harmed, options: failing(20), hasDefaultRetries: true},
		{name: "hangs", intended: harmed, options: hangs},
		{name: "hangs", kind: "pop", intended: harmed, options: hangs},
		{name: "fails-once", options: failsOnce},
		{name: "fails-once", kind: "pop", options: failsOnce},

		{name: "old-dead-letters", intended: healthy, before: (*trial).leaveDeadLetters},
		{name: "old-retries", intended: disturbed, before: (*trial).sendPoison},
		{name: "foreign-poison", intended: disturbed, during: (*trial).sendPoison},

		{name: "failing100", kind: "broadcast", intended: harmed, options: failing(100)},
		{name: "healthy", kind: "pull", intended: healthy, size: size{Threads: 1}, millis: 20},
		{name: "healthy", kind: "simple", intended: healthy, arrivals: "10/s"},
		{name: "failing20", kind: "simple", intended: harmed, options: failing(20)},
	}
}
