// Package history defines what a run saves for its analysis: observations, without a judgement. The
// engine writes a history, and package analysis is a pure function of it, as a checker is in Jepsen.
// docs/concepts/definitions.md defines the terms.
//
// A history is a sequence of entries. The first has the Setup, and the last has the Evidence, unless
// the run was killed. The run's counts and histograms, the ledger's result and the brokers' samples
// are in the other files of its directory, and are not repeated here.
//
// Times count from the start of the load. In the file, they are nanoseconds.
package history

import (
	"math"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

const (
	// Resolution is the shortest wait that is recorded, and the time between two reports of a path.
	// A distributed run hears from its generators no more often.
	Resolution = 100 * time.Millisecond
	// UpdateInterval is how long a span may last before it is reported without its end. It is the
	// default interval of the timeline, which is what a killed run loses anyway.
	UpdateInterval = time.Second
	// Never stands for an end that has not been observed.
	Never = time.Duration(math.MaxInt64 / 2)
)

// Entry has what a run has observed since its previous entry. Most entries set few fields.
type Entry struct {
	// At is the time up to which the deliveries of all generators are known.
	At     time.Duration `json:",omitzero"`
	Setup  *Setup        `json:",omitzero"`
	Spans  []Span        `json:",omitempty"`
	Event  *Event        `json:",omitzero"`
	Sends  *Interval     `json:",omitzero"`
	Window *WindowValue  `json:",omitzero"`
	Probes *Probes       `json:",omitzero"`
	// Curves have the latest sample of each group. They stand in for Evidence.Curves if the run is killed.
	Curves   []GroupCurve `json:",omitempty"`
	Evidence *Evidence    `json:",omitzero"`
	// IsCapped says that spans are missing from here on, because the history has MaxSpans.
	IsCapped bool `json:",omitzero"`
}

// MaxSpans caps a history. A span takes about 20 bytes in the file, so that these take 400 MB.
const MaxSpans = 20_000_000

// Setup is what is known before the load.
type Setup struct {
	RunID       string          `json:",omitzero"`
	Plan        *workloads.Plan // with its checks; without secrets, bodies and traces
	Subscribers []Subscriber

	// RouteInterval is how long a client may use a stale route. It is 0 if an error refreshes the route.
	RouteInterval time.Duration
	// SendTimeout is the longest timeout of the producers.
	SendTimeout time.Duration
	// AbortAfter is how long most sends may fail before the run stops, or 0.
	AbortAfter time.Duration
}

// Subscriber is a consumer group, or one member of a broadcast group.
type Subscriber struct {
	Group string
	// SeesWork says that the run can tell which messages the subscriber is waiting for.
	SeesWork bool
	// ReadsHeldBack says that brokers release some of its messages by a timer.
	ReadsHeldBack bool
}

// Path is a producer and a broker, or a subscriber and a queue. Where the protocol hides the broker
// or the queue, the path is coarser.
type Path struct {
	Consumes bool   `json:",omitzero"`
	Client   int    `json:",omitzero"` // the ledger's number of the producer, or an index of Setup.Subscribers
	Broker   string `json:",omitzero"` // empty if hidden
	Queue    int32  `json:",omitzero"` // of a subscriber: the ledger's ID, or AnyQueue
}

// AnyQueue is the Queue of a path that stands for all queues of its broker.
const AnyQueue = -1

// IsCoarse reports whether the path of a subscriber stands for several queues.
func (p Path) IsCoarse() bool { return p.Broker == "" || p.Queue == AnyQueue }

// MayBe reports whether two paths of a subscriber may lead to the same queue.
func (p Path) MayBe(other Path) bool {
	return (p.Broker == other.Broker || p.Broker == "" || other.Broker == "") &&
		(p.Queue == other.Queue || p.Queue == AnyQueue || other.Queue == AnyQueue)
}

// State says what a Span has observed. A path is idle outside its spans.
type State string

// The states of a span.
const (
	// Served lasts from the first to the last use of a path. The next two states interrupt it.
	Served State = "served"
	// Waiting and Failing lie between two moments of progress, and cover the time in which the path
	// had work. The state is Failing if any of that work was a send that failed.
	Waiting State = "waiting"
	Failing State = "failing"

	// Assigned says that a Member has received a message of the path.
	Assigned State = "assigned"
	// Saturated says that a Member had no free handler. The path names only its subscriber.
	Saturated State = "saturated"
	// Blocked says that an orderly consumer had not finished the previous message of the path.
	Blocked State = "blocked"
	// Away says that a subscriber was paused, had no members, or shared its queues with members
	// outside the run. The path names only the subscriber.
	Away State = "away"
	// Stalled says that a generator did not run, or lacked files or ports. It has no path.
	Stalled State = "stalled"
)

// Span is a period in which a path was in one state.
//
// A span is reported again when more is known, such as its end, or a send that has timed out since.
// The later report replaces the earlier one. Waiting and Failing spans are identified by their path
// and LastProgress, and the others by their state, path, member and From.
type Span struct {
	State State
	Path
	Member   int           `json:",omitzero"`
	From, To time.Duration `json:",omitzero"` // To is Never while the state is known to last

	// Only Waiting and Failing spans have the remaining fields.

	// LastProgress and NextProgress are the path's acknowledgements or deliveries around the span.
	// Without any, they are a time before the first use of the path, and Never.
	LastProgress, NextProgress time.Duration `json:",omitzero"`
	// Failed counts the messages whose sends failed, and Delayed those that waited.
	Failed, Delayed int64 `json:",omitzero"`

	// Only the spans of a producer have the remaining fields.

	Resumed     time.Duration `json:",omitzero"` // when the send of NextProgress was called
	LongestWait time.Duration `json:",omitzero"` // of a single send, within the span
	LastAck     time.Duration `json:",omitzero"` // of the producer by any broker, if NextProgress is Never
}

// Probes is what new clients and polls have observed around a fault. Its times count from the start of the probes.
type Probes struct {
	Fault      Event
	InjectedAt time.Duration
	Interval   time.Duration // between two probes
	// Producer has the Waiting and Failing spans of a client that fetches the route and connects for each
	// send. Consumer has those of a client that waits until it can read these messages.
	Producer, Consumer []Span
	HasRead            bool                // otherwise Consumer says nothing
	Steps              []results.FaultStep // of the cluster
}

// EventKind says what an Event is.
type EventKind string

// The kinds of an event.
const (
	Fault      EventKind = "fault"    // the run has injected a fault into a node
	NodeDown   EventKind = "down"     // a node was not running, or not registered
	Unrouted   EventKind = "unrouted" // a broker had no writable master in the route: it was down or read-only
	NewMaster  EventKind = "master"   // the route named another master
	NewVersion EventKind = "version"  // a node has returned with another version
	GroupStep  EventKind = "group"    // the plan has paused, resized or rewound a consumer group
)

// Event is something that happened to a node or a group, whoever caused it. An event is reported
// again when its end is known; see IsSame.
type Event struct {
	Kind    EventKind
	Action  string `json:",omitzero"` // of a Fault or a GroupStep, as in the workload
	Subject string // a node, a broker or a consumer group
	Broker  string `json:",omitzero"` // the only broker that the event can affect, if that is known
	Version string `json:",omitzero"` // of NewVersion
	// IsOffPath says that no message passes through the node: it is a name server or a controller.
	IsOffPath bool `json:",omitzero"`

	// The event began between NotBefore and From. To is Never while it lasts.
	NotBefore, From, To time.Duration
}

// IsSame reports whether two reports are of one event.
func (e Event) IsSame(other Event) bool {
	return e.Kind == other.Kind && e.Action == other.Action && e.Subject == other.Subject && e.NotBefore == other.NotBefore
}

// Events has the latest report of each event, in the order of their first reports.
type Events []Event

// Add adds a report.
func (all *Events) Add(event Event) {
	for i := len(*all) - 1; i >= 0; i-- {
		if (*all)[i].IsSame(event) {
			(*all)[i] = event
			return
		}
	}
	*all = append(*all, event)
}

// saturatedShare allows for the time that a client needs to hand a handler its next message.
const saturatedShare = 0.8

// AreSaturated reports whether handlers that were busy for a part of their time are the limit of
// their group. Both arguments have the same unit.
func AreSaturated(busy, available float64) bool { return busy >= saturatedShare*available }
