// Package observation defines what generators report to the accounting of a run. Nothing flows the other way.
package observation

import (
	"encoding/json"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/sysmon/interference"
)

// Request asks a generator for a Report.
type Request struct {
	At           time.Duration // the time of the run; valid with Tallies
	Tallies      bool
	EndsInterval bool // the generator samples its resource usage; it implies Tallies
}

// Report is what a generator has observed since its previous report.
type Report struct {
	Journal *ledger.Entries // nil after the first report with Final
	Flows   *flow.Entries   // nil unless the plan has flows; it has at least what happened until the cut of Journal
	Errors  []recorder.ErrorCount
	Spans   []history.Span // of the generator's producers, handlers and stalls
	// Unprocessed counts the messages that are in handlers which take time.
	Unprocessed int64
	// LastDisconnect is when a connection was last missing or broken, in Unix nanoseconds.
	LastDisconnect int64
	// Declined is set once a guarded group has received a foreign message.
	Declined *Declined
	// Fault is set once requests have failed because the generator lacked files or ports, or its clients' process stalled.
	Fault i18n.Message
	// Failure is set once the process of the clients has died or hung. The generator then counts as dead, because it may have
	// missed deliveries. The report has tallies.
	Failure i18n.Message

	// The following fields are set if the request asks for tallies, and together with Final.
	Tallies   []byte  // see recorder.Recorder.Export
	Due       []int64 // messages that came due, by phase and then by producer group
	Scheduled []int64 // messages that were planned before Request.At, by producer group

	// The following fields describe the interval that the request ends.
	Usage *results.NodePoint // nil if it was not measured
	Steal float64

	// The following fields are the same as in results.Samples.
	Connections map[string]results.Connections
	SendWindows []results.SendWindow
	Deliveries  []results.DeliverySample
	ByBroker    []results.DeliverySample

	Final *Final // set once the generator's clients are closed
}

// Declined is a foreign message that a member has not consumed, so that other consumers can get it.
type Declined struct {
	Group int // index in the plan
}

// Final has a generator's totals.
type Final struct {
	Usage        results.GeneratorStats
	Lateness     results.Latency // after the warm-up
	Interference interference.Totals
	ClockStep    time.Duration // the largest step of the generator's wall clock; 0 if there was no step
	// Behaviors are those of the generator's consumers. Their groups have the names of the plan.
	Behaviors []driver.Behavior
}

// GobEncode encodes f as JSON, because gob would turn a percentile of 0 into nil, which means unknown.
func (f *Final) GobEncode() ([]byte, error) { return json.Marshal(f) }

// GobDecode is the inverse of GobEncode.
func (f *Final) GobDecode(b []byte) error { return json.Unmarshal(b, f) }
