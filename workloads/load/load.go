// Package load runs a plan against a running cluster and measures the result. It reaches the cluster only
// through package driver, and knows no wire protocol or response code.
//
// Invariants:
//   - There is no coordinated omission. The schedule is fixed before the run, and latency counts from the
//     intended send time. Closed-loop phases are the exception, and results mark them.
//   - A message that is rejected, times out or finds no free slot ranks slower than all others.
//   - Every message is accounted for in the ledger.
//   - In a group that the run has not created, it consumes only its own messages; guard.go describes how.
//   - Sending, recording and receiving do not allocate in the steady state.
//
// Concurrency: each producer group has a pacer, a goroutine locked to its thread, which sleeps until the next
// arrival, sends what is due and records how late it was. Results and deliveries are recorded by whichever
// goroutine the driver calls from, in the ledger and in the recorder's stripes. Once per interval the collector
// merges the stripes and passes the result to the Sink. Events, churn and faults run in goroutines of their
// own. The summary is computed after all of them have ended.
//
// Several processes can share one load; coordinator.go describes how.
package load

import (
	"context"
	"log/slog"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Config configures a run. Plan and Driver are required.
type Config struct {
	Plan   *workloads.Plan
	Driver driver.Driver
	Admin  driver.Admin // may be nil; see there for what a run then does without

	// RunID names the run. It is part of the identity of every message and, with
	// Isolate, of the names of topics and groups.
	RunID string
	// Isolate is for a shared cluster: topics and groups get run-specific names, and those that the run created
	// are deleted at its end.
	Isolate bool
	// Namespace, if not empty, is put before the names of topics and groups; see InNamespace.
	Namespace string
	// ClientOnly is set for a run on existing topics and groups. Admin must then send no admin request.
	ClientOnly bool
	// SharedGroups has the plan's names of the existing groups in which the run may consume the messages of others.
	SharedGroups []string
	// EarlierRuns has the RunID of each run whose unconsumed messages this one may consume in any group.
	EarlierRuns []string
	// Confirm is called before any client starts, if the run will send to topics that it has not created. It gets their
	// names on the target, and whether the run is unable to check its groups for members and backlogs. Its error ends
	// the run. It may be nil if the target has no other users.
	Confirm func(ctx context.Context, topics []string, blind bool) error
	// Preflight checks the producers and consumers before they start. It may be nil.
	Preflight driver.Preflight

	// Proxied says that the load goes through proxies, which accept only messages of a topic's type.
	Proxied bool
	// DiscardsCommits says that these proxies discard commits, so that each transaction ends at the broker's check.
	DiscardsCommits bool

	// AbortAfter stops the run when most sends have failed for this long outside planned faults. 0 never does.
	AbortAfter time.Duration

	// Broker has the effective broker settings, by Java's names. Missing ones have their default.
	Broker map[string]string

	// Generators, if there are any, make the load, and Run coordinates them. Driver then starts no clients.
	Generators []Generator
	// Shard is the part of the load that Serve generates. It is zero for Run.
	Shard Shard

	// Ledger is the path at which the ledger is saved during the run (see ledger.Recover), or empty.
	Ledger   string
	Out      Sink                   // nil: nothing is written
	Progress func(results.Snapshot) // called by the collector once an interval; may be nil
	Nodes    func() []profiles.Node // the current nodes, whose PIDs are monitored; may be nil
	Faults   FaultInjector          // nil: fault events fail
	Exits    <-chan profiles.Exit   // nodes that died; the first one ends the run as incomplete
	Log      *slog.Logger           // nil: slog.Default()
	Clock    Clock                  // nil: the real clock

	// ShowErrors is called once a second for each kind of error that clients had, failed sends included. It may be nil.
	ShowErrors func(i18n.Message)

	// Measuring is called when the warm-up is over, with a context that ends when the load stops. It may be nil, and
	// must not block.
	Measuring func(context.Context)

	// NodeStates queries the state of the nodes, for the timeline. It may be nil.
	NodeStates func(context.Context) []results.NodeState

	// CompileSQL compiles an SQL92 expression. Without it the run cannot tell which
	// messages a group with an SQL filter should receive, nor which it lost.
	CompileSQL func(expression string) (driver.Selector, error)

	// Calibration has the limits of this machine. The verdict says when the run reached
	// one of them; nil when they are not known.
	Calibration *results.Calibration
}

// Shard identifies one of Of generators; Index counts from 0.
type Shard struct{ Index, Of int }

// Clock is a run's source of time.
type Clock interface {
	Now() time.Time
	Since(t time.Time) time.Duration // takes half as long as Now
	// SleepUntil returns at t or just after it, or soon after done is closed.
	SleepUntil(t time.Time, done <-chan struct{})
}

// Run executes the plan and returns what it measured. The caller fills in the run's ID, tool, workload,
// profile, driver and environment. Run returns an error only if the run could not start, for example because
// Admin lacks an interface that the plan needs.
//
// Run ends early when ctx ends, a node dies, the sink fails or a threshold stops it. The status is then "incomplete",
// and the result has what was measured until then. All goroutines have ended when Run returns.
func Run(ctx context.Context, cfg Config) (*results.Run, error) {
	e, err := newEngine(cfg)
	if err != nil {
		return nil, err
	}
	return e.run(ctx)
}

// Sink writes measurements during the run, so that they survive if the generator dies. The engine calls it from one
// goroutine, about once an interval. An error ends the run as incomplete.
type Sink interface {
	// Point appends one line to the timeline.
	Point(p results.Point) error
	// Interval appends one histogram, in microseconds, to the interval log of
	// that name (results.LogSend and the like). h is valid only during the call.
	Interval(name string, start, end time.Time, h *hdrhistogram.Histogram) error
}
