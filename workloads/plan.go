// Package workloads defines the Plan: everything that a run sends, consumes, injects and checks, as plain data with
// queries on it. Package language compiles workload files to plans. Drivers, the engine, the ledger and the judge
// depend on this package alone, which knows nothing of YAML and reads no file.
//
// A Plan has passed all checks and has every default filled in, so its users validate nothing. The same Plan gives the
// same messages at the same intended times on every machine; only the UUIDs and the times in templates differ from run to
// run. It is safe for concurrent use unless it is modified.
package workloads

import (
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
)

// Bounds of a plan, on which the engine relies.
const (
	MinSize = 1 // bytes of a body; brokers reject an empty one
	MaxSize = 128 << 20

	// MaxMessages bounds the messages of a plan, because the ledger accounts for each of them.
	MaxMessages = 100_000_000_000
	// MaxDuration bounds each phase, and all phases together: a week, with room for a warm-up and a drain.
	MaxDuration = 8 * 24 * time.Hour
	// MinInterval is the shortest Limits.Interval.
	MinInterval = 100 * time.Millisecond
)

// Defaults that a plan shares with RocketMQ.
const (
	// DefaultMaxMessageSize is the largest body that a broker accepts by default, in bytes.
	DefaultMaxMessageSize = 4 << 20
	// DefaultMaxReconsume is how often a message is retried by default.
	DefaultMaxReconsume = 16
	// DefaultInvisible is the default of Consumer.Invisible.
	DefaultInvisible = 60 * time.Second
)

// A Plan describes a run. Producers send to Topics at the times that the Arrivals of each of the Phases give, and
// Consumers read them. Thresholds decide whether the run passes, and Limits whether it is valid as a measurement.
// Groups, topics and phases refer to each other by name.
type Plan struct {
	Name        string
	Description string
	File        string   // as given on the command line
	Text        string   // the YAML, after extends, variables and Set
	SHA256      string   // of Text
	FilesSHA256 string   // of the arrivals and bodies in other files; "" if it uses none
	Set         []string // the settings that changed it, only for printing the plan as JSON; secrets are concealed
	Variables   []string `json:"-"` // the names that the workload declares or refers to, sorted
	LeftOut     []string // the faults and groups that the Remove methods have removed, in order
	Seed        uint64
	Intensity   float64           // as written; the rates below are already multiplied by it
	Scale       float64           // as written; the times below are already multiplied by it
	Broker      map[string]string // settings for brokers that the run starts, with Java's keys

	DataFiles []string `json:",omitempty"` // the files and directories of bodies and arrivals: absolute, with links resolved
	Shadowing []string `json:",omitempty"` // the files that are read in place of built-in workloads of the same name

	SetsQueues bool `json:",omitempty"` // the workload gives `queues` for a topic

	Topics     []Topic
	Producers  []Producer // the steps of chains come last, each after the steps that lead to it
	Consumers  []Consumer
	Watched    []WatchedGroup `json:",omitempty"`
	Phases     []Phase
	Thresholds []Threshold
	Limits     Limits
	// Drill means that outages are expected, and that the user may end the load early without spoiling the run.
	Drill bool `json:",omitempty"`
	// SkipFaultProbes means that only the load shows the effect of an injected fault, and that no probes add to the load.
	SkipFaultProbes bool `json:",omitempty"`
	// SkipUnsupported means that a run leaves out the groups and faults that its target, driver or machine does not support.
	SkipUnsupported bool `json:",omitempty"`
	// Search is set only by Searching.
	Search *Search `json:",omitempty"`

	// Only a workload of the OpenMessaging Benchmark has the following.

	Notes      []i18n.Message `json:"-"` // where it is not followed to the letter, or may not mean what its author thinks
	SearchFrom setting.List   `json:"-"` // if it has no rate: the setting that gives a capacity search its first one
}

// WithoutSecrets returns a shallow copy of the plan for printing.
func (p *Plan) WithoutSecrets() *Plan {
	shown := *p
	shown.Text = secret.ConcealText(p.Text)
	shown.Broker = secret.ConcealSettings(p.Broker)

	shown.Phases = clonePhases(p.Phases)
	for _, phase := range shown.Phases {
		for i, e := range phase.Events {
			if e.RollingRestart != nil {
				restart := *e.RollingRestart
				restart.Broker = secret.ConcealSettings(restart.Broker)
				phase.Events[i].RollingRestart = &restart
			}
		}
	}
	return &shown
}

// Limits say when a run is valid as a measurement, and how often it is recorded.
type Limits struct {
	LatenessP99 time.Duration // generator lateness above which the run is invalid
	DropShare   float64       // share of the arrivals that a late generator may drop before the run is invalid
	Interval    time.Duration // time between points of the timeline and of the histogram logs

	// AbortAfter is how long most sends may fail before the run stops. 0 means for ever, and nil the target's default.
	AbortAfter *time.Duration `json:",omitempty"`
}

// Duration returns how long the phases take at most. Of an unbounded phase, it counts the time that is known.
func (p *Plan) Duration() time.Duration {
	var total time.Duration
	for _, phase := range p.Phases {
		total += phase.KnownDuration()
	}
	return total
}

// ConsumesOnly reports whether the plan has consumers and no producers. Its run measures the messages that others have
// sent to existing topics.
func (p *Plan) ConsumesOnly() bool { return len(p.Producers) == 0 && len(p.Consumers) > 0 }
