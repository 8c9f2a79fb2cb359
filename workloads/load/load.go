// Package load runs a plan against a target and measures the result. There is no
// coordinated omission: the schedule is fixed before the run, latency counts from the time
// at which a message should have been sent, and a message that was refused, had no answer
// in time or found no free slot ranks slower than all others. Phases with a closed loop are
// the exception, and results name them. Every message is accounted for.
//
// Each producer group has a pacer, a goroutine locked to its thread. It sleeps until the
// next arrival, sends everything that is due, and records how late it was. Answers and
// received messages are recorded in striped histograms, by whichever goroutine the driver
// calls from. Once an interval, a collector takes over what the stripes hold, merges it,
// and passes it to the sink and the live view.
//
// # Files of the package
//
// A run:
//
//	load.go        configuration, and Run         engine.go      a run from start to end
//	setup.go       topics, groups, clocks         shard.go       one of several generators
//	events.go      members, rewinds, pauses       drain.go       the end of a run
//	follow.go      how a backlog shrinks          delayed.go     messages that the broker keeps for later
//
// What is sent, and when:
//
//	schedule.go    when messages are due          closed.go      senders that wait for answers
//	generate.go    the messages                   content.go     their bodies
//	keys.go        their keys                     draw.go        samples of distributions
//	stream.go      random numbers                 identity.go    the identity in each body
//	stamp.go       which identity, and when due   pacer.go       sends at the right time
//	sequencer.go   one message of a key at a time
//	clock.go, clock_linux.go, clock_other.go      sleeps that end on time
//
// Consumers:
//
//	group.go       members that come and go       consume.go     how a member handles messages
//
// Measurements:
//
//	recorder.go    stripes that take them          tally.go       what a shard counts
//	histogram.go   times                          collect.go     one point an interval
//	sink.go        where results go               phaselog.go    histograms of phases
//	usage.go       processor, memory, disk        usage_machine.go  of the whole machine
//	replicas.go    how far slaves are behind      refusal.go     what brokers refuse
//	refusal_table.go  what refusals mean          limits.go      what the generator itself can do
//	grid.go        tables by phase and group      clienterrors.go  errors that clients retry
//
// The ledger, which accounts for every message:
//
//	ledger.go      what was sent, and its fate    ledger_receive.go  what was received
//	ledger_again.go   second deliveries           ledger_rewind.go   groups that were set back
//	ledger_order.go   the order of each key       ledger_filter.go   filters by tag
//	ledger_close.go   the final figures           ledger_setup.go    whom the ledger is about
//	sqlfilter.go      filters by SQL expression   ledger_export.go   the ledger for other packages
//	ledger_offsets.go consistency of offsets
//
// Faults:
//
//	fault.go       makes and watches one          aim.go         which node it strikes
//	lookout.go     asks the cluster meanwhile     sightings.go   what was seen
//	unserved.go    how long nobody was served     steps.go       what took up that time
//	nodelog.go     exact times from nodes' logs   readback.go    what is missing afterwards
//
// The result:
//
//	summary.go     the record of the run          verdict.go     is it valid as a measurement?
//	thresholds.go  did it meet its thresholds?    verdict_machine.go    was the machine the limit?
//	expected.go    which figures a run can have
package load

import (
	"context"
	"log/slog"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Config is all that a run needs. Plan and Driver are required.
type Config struct {
	Plan   *workloads.Plan
	Driver driver.Driver
	Admin  driver.Admin // may be nil; see there for what a run then does without

	// RunID names the run. It is part of the identity of every message and, with
	// Isolate, of the names of topics and groups.
	RunID string
	// Isolate is for a target that others use as well. Topics and groups get names of
	// the run's own, and the run deletes at its end those that it created.
	Isolate bool

	// Broker has the settings that the target's brokers really use, by Java's names.
	// They may differ from those in the plan. A missing one has its default value.
	Broker map[string]string

	// Shard makes this run one of several generators that share a load. All of them
	// have the same RunID and Start. With Of 0 or 1 it is the only generator.
	Shard Shard
	// Start is when the load begins; zero: as soon as everything is ready.
	Start time.Time

	// Ledger is the path of the ledger's file, which is written during the run (see
	// results.ReadLedger); empty: none.
	Ledger   string
	Out      Sink                   // nil: nothing is written
	Progress func(results.Snapshot) // called by the collector once an interval; may be nil
	Nodes    func() []profiles.Node // the target's nodes now; their PIDs are watched in /proc; nil: none are watched
	Faults   FaultInjector          // nil: nothing can be done to the nodes, and there are no faults
	Exits    <-chan profiles.Exit   // nodes that died; the first one ends the run as incomplete
	Log      *slog.Logger           // nil: slog.Default()
	Clock    Clock                  // nil: the real one, precise to some ten microseconds

	// CompileSQL compiles an SQL92 expression. Without it the run cannot tell which
	// messages a group with an SQL filter should receive, nor which it lost.
	CompileSQL func(expression string) (driver.Selector, error)

	// Calibration has the limits of this machine. The verdict says when the run reached
	// one of them; nil when they are not known.
	Calibration *results.Calibration
}

// Shard says which part of a load a generator sends: part Index, from 0, of Of parts.
type Shard struct{ Index, Of int }

// Clock tells a run the time, and lets it sleep.
type Clock interface {
	Now() time.Time
	Since(t time.Time) time.Duration // takes half as long as Now
	// SleepUntil returns at t or just after it, or soon after done is closed.
	SleepUntil(t time.Time, done <-chan struct{})
}

// Run executes the plan and returns what it measured. The caller adds what it knows itself:
// the ID of the run, tool, workload, profile, driver and environment. Run returns an error, and
// no result, only when the run could not start.
//
// Run ends early when ctx ends, when a node dies or when the sink fails. The verdict is
// then "incomplete", and the result has what was measured until then. All goroutines
// have ended when Run returns.
func Run(ctx context.Context, cfg Config) (*results.Run, error) {
	e, err := newEngine(cfg)
	if err != nil {
		return nil, err
	}
	return e.run(ctx)
}

// Sink writes measurements during the run, so that they survive if the generator dies. The
// engine calls it from one goroutine, about once an interval. An error ends the run as
// incomplete.
type Sink interface {
	// Point appends one line to the timeline.
	Point(p results.Point) error
	// Interval appends one histogram, in microseconds, to the interval log of
	// that name (results.LogSend and the like). h is valid only during the call.
	Interval(name string, start, end time.Time, h *hdrhistogram.Histogram) error
}
