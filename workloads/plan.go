package workloads

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles/faults"
)

// A Plan is a workload file after all checks, with every default filled in. It is pure
// data: the same Plan and seed give the same messages at the same intended times on
// every machine.
type Plan struct {
	Name        string
	Description string
	File        string // as given on the command line
	Text        string // the YAML, after extends, variables and Set
	SHA256      string // of Text
	FilesSHA256 string // of the arrivals and bodies in other files; "" if it uses none
	Set         []string
	LeftOut     []string // actions of the faults that RemoveFaults has removed, in order
	Seed        uint64
	Intensity   float64           // as written; the rates below are already multiplied by it
	Scale       float64           // as written; the times below are already multiplied by it
	Broker      map[string]string // settings for brokers that the run starts, with Java's keys

	DataFiles []string `json:",omitempty"` // the files and directories of bodies and arrivals: absolute, with links resolved
	Shadowing []string `json:",omitempty"` // the files that are read in place of built-in workloads of the same name

	SetsQueues bool `json:",omitempty"` // the workload gives `queues` for a topic

	Topics     []Topic
	Producers  []Producer
	Consumers  []Consumer
	Phases     []Phase
	Thresholds []Threshold
	Limits     Limits
	// Drill means that outages are expected, and that the user may end the load early without spoiling the run.
	Drill bool `json:",omitempty"`
	// SkipFaultProbes means that only the load shows the effect of an injected fault, and that no probes add to the load.
	SkipFaultProbes bool `json:",omitempty"`

	// Only a workload of the OpenMessaging Benchmark has the following.

	Notes      []i18n.Message `json:"-"` // where it is not followed to the letter, or may not mean what its author thinks
	SearchFrom string         `json:"-"` // if it has no rate: the --set that gives a capacity search its first one
}

// WithoutSecrets returns a shallow copy of the plan for printing.
func (p *Plan) WithoutSecrets() *Plan {
	shown := *p
	shown.Text = secret.ConcealText(p.Text)
	shown.Broker = secret.ConcealSettings(p.Broker)
	shown.Set = nil
	for _, set := range p.Set {
		shown.Set = append(shown.Set, secret.ConcealSet(set))
	}
	return &shown
}

// Topic is created before the run. In a shared cluster its name is made unique to the run.
//
// With a Count it stands for that many topics; see TopicNames. Each producer of a group that names it sends to all of
// them in turn, and each member of a consumer group subscribes to all of them. Rates and results are totals.
type Topic struct {
	Name   string
	Queues int // of each topic, on each broker
	Count  int `json:",omitempty"` // 0 for a single topic, else at least 2
	// Divided means that Queues is the number on all brokers together; see Plan.OnBrokers.
	Divided bool `json:",omitempty"`
}

// Producer is a group of identical producers that share one arrival schedule. Producer
// i mod Count sends arrival i. With Ordered, the key decides which producer sends a
// message.
type Producer struct {
	Name         string
	Topic        string
	Count        int // producer instances, each with its own connection
	MaxInFlight  int // maximum of outstanding sends per instance; further arrivals are dropped and counted
	Timeout      time.Duration
	Size         Dist // bytes of the body, including the identity
	Content      Content
	Compression  Compression `json:",omitempty"`
	CompressFrom int         `json:",omitempty"` // bytes; 0 for the default. See MinCompressed
	Keys         Keys
	Tags         []Tag // empty: no tags or, with Keys.Steps, the name of the step
	Properties   []Property
	Batch        int        // messages that arrive together and are sent as one; 1: no batches
	AutoBatch    *AutoBatch `json:",omitempty"` // nil unless producers collect messages; Batch is then 1
	OneWay       bool       `json:",omitempty"` // sends get no response, so none of them is acknowledged
	Ordered      bool       // messages with the same key go to one queue, each sent when the result of the previous one is known
	Delay        Delay
	Transaction  Transaction
	Request      bool // each message is a request, which waits for its reply for at most Timeout
	// Priority has the weight of each priority, by which it is indexed; nil if the messages have none.
	Priority []float64 `json:",omitempty"`
}

// Compression is the algorithm with which a producer compresses its larger bodies; "" for none.
// Sizes and byte counts always refer to the uncompressed body.
type Compression string

// The algorithms of Java's producer.
const (
	Zlib Compression = "zlib"
	LZ4  Compression = "lz4"
	Zstd Compression = "zstd"
)

// CompressFrom is the default size from which bodies are compressed (Java: compressMsgBodyOverHowmuch).
const CompressFrom = 4 << 10

// Delay says when messages should be delivered. At most one of Level and After is set.
// With neither, they are delivered at once.
type Delay struct {
	Level int     // from 1: an entry of the brokers' messageDelayLevel
	After Dist    // for timer messages: µs after the intended time, rounded to milliseconds; Kind "" for none
	Share float64 // share of the messages that are delayed, 0…1
	// FromStart makes After count from the start of the load, so that all messages are due at one instant.
	FromStart bool `json:",omitempty"`
}

func (d Delay) enabled() bool { return d.Level > 0 || d.After.Kind != "" }

// Transaction says how the transactions of a producer end. The shares add up to 1. If
// all are zero, there are no transactions.
type Transaction struct {
	Commit   float64
	Rollback float64
	// Unknown is the share that is left open until the broker's transaction check. The check commits the share
	// CheckCommit of those, and rolls back the others.
	Unknown     float64
	CheckCommit float64
}

// Enabled reports whether the producer sends in transactions.
func (t Transaction) Enabled() bool { return t.Commit+t.Rollback+t.Unknown > 0 }

// Property is a user property of each message, which SQL filters can use. Its value is
// one of Values, chosen by weight, or a whole number drawn from Number.
type Property struct {
	Name   string
	Values []Tag
	Number Dist // Kind "" when Values is used
}

// Mode is how the members of a consumer group get their messages.
type Mode string

// The modes of consuming.
const (
	Push    Mode = "push"    // the client pulls, and handles several messages of a queue at once
	Orderly Mode = "orderly" // queues are locked, and one message of a queue is handled at a time
	Pull    Mode = "pull"    // the application pulls batches, and commits after each
	Pop     Mode = "pop"     // the broker assigns messages, which are acknowledged individually
)

// Consumer is a group of members that share the messages of one topic. With Broadcast
// each member gets all of them.
type Consumer struct {
	Name         string // consumer group
	Topic        string
	Members      int    // at the start; phases and events can change it
	Tags         string // subscription expression, "*" or "A || B"; "" with SQL
	SQL          string // SQL92 expression over properties, or ""
	Mode         Mode
	Broadcast    bool
	FromLast     bool // a new group starts at the end of the queues instead of the beginning
	Processing   Dist // processing time per message, in microseconds
	Threads      int  // messages that one member processes at once
	PullBatch    int  // messages per pull request, or the prefetch of a client that does not pull; 0: the driver's default
	Fail         Fail
	MaxReconsume int           // retries before a message goes to the dead letter queue, default 16
	Invisible    time.Duration // pop: how long the broker waits for an acknowledgement before it delivers a message again
	Pause        Every         // all members stop consuming
	Slow         Slow
	Churn        Every // members leave in rotation, and rejoin after For
	Reply        Dist  // bytes of the reply to a request; Kind "" for none
}

// Fail says on which messages a consumer fails. That depends only on the message, so it fails on each delivery
// until it has failed Attempts times.
type Fail struct {
	Share    float64 // share of the messages that fail
	Attempts int     // how many deliveries of such a message fail; -1: all, so that it becomes a dead letter
}

// Every is something that happens every Period and lasts for For. The first time is one
// Period after the warm-up, or earlier to keep several groups out of step. Period 0 means never.
type Every struct {
	Period, For time.Duration
}

// Slow makes the first Members of a group, and their replacements, take Factor times as long for each message.
type Slow struct {
	Members int
	Factor  float64
}

// Tag is a tag, or the value of a property, with its weight.
type Tag struct {
	Name   string
	Weight float64
}

// DistKind names a distribution.
type DistKind string

// The distributions that a size or a processing time can follow.
const (
	DistFixed       DistKind = "fixed"       // A
	DistUniform     DistKind = "uniform"     // A…B
	DistExponential DistKind = "exponential" // mean A, capped at Max
	DistLogNormal   DistKind = "lognormal"   // median A, sigma B, capped at Max
	DistEmpirical   DistKind = "empirical"   // one of Values by weight
)

// Dist is a distribution of sizes (bytes) or times (microseconds).
type Dist struct {
	Kind     DistKind
	A, B     float64
	Min, Max float64 // samples outside these bounds are rejected and resampled; Max 0 means no upper bound
	Values   []Weighted
}

// Weighted is one value of an empirical distribution.
type Weighted struct {
	Value, Weight float64
}

// KeyKind names how message keys are chosen.
type KeyKind string

// The choices of keys.
const (
	KeyNone       KeyKind = "none"
	KeyUniform    KeyKind = "uniform"
	KeyZipf       KeyKind = "zipf" // exponent S
	KeySequential KeyKind = "sequential"
	// KeyFlow gives each key one message for each of Steps, with Open keys in progress
	// at a time. Message i is step s = i mod len(Steps) of key i/len(Steps) +
	// (len(Steps)-1-s)·Open. So there are about Open·len(Steps) arrivals between two
	// steps of a key, and the first keys of a run do not begin with their first step.
	KeyFlow KeyKind = "flow"
	// KeyRecorded takes the keys from Content.Records.
	KeyRecorded KeyKind = "recorded"
)

// Keys chooses the key of each message: Prefix and a number below Count.
type Keys struct {
	Kind   KeyKind
	Count  int
	S      float64
	Prefix string
	Steps  []string // flow: names of the steps; also the tags, unless the group has Tags
	Open   int
}

// Phase is a named part of the run. Phases follow each other without a break. A drain
// phase (Drain) has no arrivals. It ends when the consumers have caught up, or after
// Duration.
type Phase struct {
	Name     string
	Duration time.Duration
	// Messages is how many messages all groups together send; 0: as many as Duration allows. Duration is the time
	// that they take, unless the phase is OpenEnded.
	Messages int64 `json:",omitempty"`
	Warmup   bool  // excluded from thresholds and comparisons
	Drain    bool
	Arrivals []Arrivals // at most one for each producer group; a group without one sends nothing
	Events   []Event    // in order of At
}

// Event is something that happens at the time At of its phase. Exactly one of Members,
// Rewind, Pause and Fault is set.
type Event struct {
	At      time.Duration
	Drawn   bool           // At is random, determined by the seed
	Members map[string]int // consumer group → members from now on
	Rewind  *Rewind
	Pause   *Pause
	Fault   *faults.Fault
}

// Rewind resets the offsets of a consumer group. Exactly one of First, Last, Offset, Back and Phase is set.
type Rewind struct {
	Group  string
	First  bool
	Last   bool
	Offset *int64        // this offset in each queue
	Back   time.Duration // the offsets at this time before the event
	Phase  string        // the start of this phase
}

// Pause stops all members of a group from consuming.
type Pause struct {
	Group string
	For   time.Duration
}

// Process says how arrivals are spread over time.
type Process string

// The arrival processes.
const (
	Constant Process = "constant" // evenly spaced
	Poisson  Process = "poisson"  // independent of each other, with exponential gaps
	Trace    Process = "trace"    // at recorded times
	Closed   Process = "closed"   // closed loop: each sender waits for the response before its next message
)

// Arrivals says when the messages of one producer group are due in one phase. Rates
// count messages, even if they are sent in batches.
type Arrivals struct {
	Producer string // Producer.Name
	Process  Process
	Rate     []RatePoint // constant, poisson: piecewise linear over the phase; at least one point
	Recorded bool        `json:",omitempty"` // Rate comes from a file

	Times []time.Duration `json:"-"` // trace: when each message is due within the phase, in order

	// Messages, unless it is 0, is the exact number of messages: this group's share of Phase.Messages.
	Messages int64 `json:",omitempty"`

	Max         bool `json:",omitempty"` // closed: instead of fixed senders, as many sends in flight as saturate the target
	Concurrency int  // closed: number of senders in all instances together
	Think       Dist // closed: µs between a response and the next message; Kind "" for none
}

// RatePoint says that the rate is PerSecond at time At of the phase. Between two points
// the rate is a straight line. Two points at the same time make a step. After the last
// point the rate does not change.
type RatePoint struct {
	At        time.Duration
	PerSecond float64
}

// Threshold is one condition that the result has to meet, "rush.send.p99 <= 50ms" or
// "lost == 0".
type Threshold struct {
	Text   string
	Phase  string        // empty: the whole run without warm-up
	Group  string        // producer or consumer group; empty: all together
	Op     string        // send, receive, reply, delivery; empty for a metric of the ledger or of a phase
	Broker string        // whose part of Op is meant; empty: all together
	Fault  string        // kill, stop, …: the threshold applies to the gaps of all faults of that kind; or empty
	Metric string        // of an operation (p99, rate), the ledger (lost), a phase (catchUp), a fault (server) or the run (lag.max)
	Cmp    string        // < <= > >= == !=
	Value  float64       // microseconds for a time, per second for a rate, a share for a percentage
	Unit   string        // "us", "/s", "B/s", "ratio" or ""
	Window time.Duration // > 0: the condition has to hold in each window of this length

	ServiceTime     bool          `json:",omitempty"` // the latency is measured from the call, not from the intended time
	Default         bool          `json:",omitempty"` // a default check, which the workload did not write
	ReplacesDefault bool          `json:",omitempty"` // the default check on the metric does not apply to what the threshold covers
	AbortOnFail     bool          `json:",omitempty"` // the run stops as soon as its results so far miss the threshold
	DelayAbortEval  time.Duration `json:",omitempty"` // time of the run before which AbortOnFail does not stop it
}

// Limits say when a run is valid as a measurement, and how often it is recorded.
type Limits struct {
	LatenessP99 time.Duration // generator lateness above which the run is invalid
	DropShare   float64       // share of the arrivals that a late generator may drop before the run is invalid
	Interval    time.Duration // time between points of the timeline and of the histogram logs

	// AbortAfter is how long most sends may fail before the run stops. 0 means for ever, and nil the target's default.
	AbortAfter *time.Duration `json:",omitempty"`
}

// Duration returns how long the phases take at most, without those that are unbounded.
func (p *Plan) Duration() time.Duration {
	var total time.Duration
	for _, phase := range p.Phases {
		total += phase.KnownDuration()
	}
	return total
}

// Feature is something that a plan needs from the driver and the target, beyond sending and pulling messages.
type Feature string

// Translatable returns the feature for a message.
func (f Feature) Translatable() i18n.Message { return i18n.Phrase(string(f)) }

// The features.
const (
	TopicCounts      Feature = "topics with a count"
	Batches          Feature = "batches"
	OneWaySends      Feature = "one-way sends"
	ZlibBodies       Feature = "zlib compression"
	LZ4AndZstdBodies Feature = "LZ4 or Zstandard compression"
	DelayLevels      Feature = "delay levels"
	Timers           Feature = "timer messages"
	Transactions     Feature = "transactions"
	Requests         Feature = "request-reply"
	Priorities       Feature = "priorities" // in RocketMQ, this includes PopMode
	OrderlyMode      Feature = "orderly consumers"
	Broadcasts       Feature = "broadcast consumers"
	PullMode         Feature = "pull consumers"
	PopMode          Feature = "pop consumers"
	TagFilters       Feature = "tag filters"
	SQLFilters       Feature = "SQL filters"
	Redelivery       Feature = "redelivery" // of a message whose handler failed
	Rewinds          Feature = "rewinds"
	SendsByBroker    Feature = "the broker of each send"
	NodeFaults       Feature = "faults" // those of the kind faults.Process
)

// IsFault reports whether f is a kind of fault: NodeFaults, or the action of a network or disk fault.
func (f Feature) IsFault() bool { return f == NodeFaults || slices.Contains(faultActions, string(f)) }

// Need is a feature that a plan needs, and the part of the plan that needs it.
type Need struct {
	Feature Feature
	Who     i18n.Message // "consumer group `fulfilment`"
}

// Uses reports whether the plan needs any of the features.
func (p *Plan) Uses(features ...Feature) bool {
	return slices.ContainsFunc(p.Needs(), func(n Need) bool { return slices.Contains(features, n.Feature) })
}

// Needs lists the features that the plan needs, each once, in the order of the file.
func (p *Plan) Needs() []Need {
	var all []Need
	add := func(wanted bool, f Feature, who i18n.Message) {
		if wanted && !slices.ContainsFunc(all, func(n Need) bool { return n.Feature == f }) {
			all = append(all, Need{f, who})
		}
	}

	for _, t := range p.Topics {
		add(t.Count > 1, TopicCounts, i18n.Sprintf("topic %s", quote(t.Name)))
	}

	for _, g := range p.Producers {
		who := i18n.Sprintf("producer group %s", quote(g.Name))
		add(g.SendsBatches(), Batches, who)
		add(g.OneWay, OneWaySends, who)
		add(g.Compression == Zlib, ZlibBodies, who)
		add(g.Compression == LZ4 || g.Compression == Zstd, LZ4AndZstdBodies, who)
		add(g.Delay.Level > 0, DelayLevels, who)
		add(g.Delay.After.Kind != "", Timers, who)
		add(g.Transaction.Enabled(), Transactions, who)
		add(g.Request, Requests, who)
		add(g.Priority != nil, Priorities, who)
	}

	for _, c := range p.Consumers {
		who := i18n.Sprintf("consumer group %s", quote(c.Name))
		add(c.Mode == Orderly, OrderlyMode, who)
		add(c.Broadcast, Broadcasts, who)
		add(c.Mode == Pull, PullMode, who)
		// Other systems deliver priorities in their own way, without an invisible time.
		add(c.Mode == Pop && (!p.HasPriorities(c.Topic) || c.Invisible != defaultInvisible), PopMode, who)
		add(c.SQL == "" && c.Tags != "*", TagFilters, who)
		add(c.SQL != "", SQLFilters, who)
	}

	for _, t := range p.Thresholds {
		add(t.Broker != "" && t.Op == "send", SendsByBroker, i18n.Sprintf("threshold %s", quote(t.Text)))
	}

	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			add(e.Rewind != nil, Rewinds, i18n.Sprintf("phase %s", quote(ph.Name)))
			if e.Fault != nil {
				add(true, featureOf(e.Fault), i18n.Sprintf("phase %s", quote(ph.Name)))
			}
		}
	}

	return all
}
