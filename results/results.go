package results

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Schema names the format of run.json that this package writes. Within a version, fields
// are only added; in older runs they are zero. To remove a field or change its meaning
// takes a new version, and Decode must still read the old one.
const Schema = schemaName + "2"

const (
	schemaName    = "rmqbench.run/v"
	schemaVersion = 2
)

// Run is the content of run.json.
type Run struct {
	Schema      string        `json:"schema"`
	ID          string        `json:"id"` // the folder's name: <UTC time>-<workload>-<profile>
	Tool        Tool          `json:"tool"`
	Workload    Workload      `json:"workload"`
	Profile     Profile       `json:"profile"`
	Driver      string        `json:"driver"`
	Environment Environment   `json:"environment"`
	Started     time.Time     `json:"started"`
	Finished    time.Time     `json:"finished"`
	Verdict     Verdict       `json:"verdict"`
	Thresholds  []Threshold   `json:"thresholds"`
	Phases      []Phase       `json:"phases"`
	Ledger      Ledger        `json:"ledger"`
	Faults      []Fault       `json:"faults"`
	Nodes       []Node        `json:"nodes"`
	Replication []Replication `json:"replication,omitempty"` // of the brokers that had slaves
	Generator   Generator     `json:"generator"`

	Events      []Event      `json:"events"`                // what the workload did beside sending, and what came of it
	Refusals    []Refusal    `json:"refusals"`              // what brokers refused, most frequent first
	Calibration *Calibration `json:"calibration,omitempty"` // limits of the machine, when they were measured
	Shard       *Shard       `json:"shard,omitempty"`       // set for one of several generators
	Merged      []Shard      `json:"merged,omitempty"`      // the shards that this run was put together from

	// RatesByDueTime marks a run of schema v1. Its Operation.Rate and Completed count a message in
	// the phase in which it was due, however late it completed, so they are not throughput.
	RatesByDueTime bool `json:"ratesByDueTime,omitempty"`
}

// Same reports whether both are records of the same run, whose folder may have been copied
// or packed. Equal IDs are not enough, because a run takes the name of the folder given
// with --out.
func (r *Run) Same(other *Run) bool { return r.ID == other.ID && r.Started.Equal(other.Started) }

// Tool identifies the binary that made the run.
type Tool struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`
	Modified bool   `json:"modified"` // its sources differed from those of the commit
	Go       string `json:"go"`
	// SHA256 is the hash of the binary, if Commit does not say what it was built from.
	SHA256 string `json:"sha256,omitempty"`
}

// Workload identifies the plan of a run.
type Workload struct {
	Name   string `json:"name"`
	File   string `json:"file"`
	SHA256 string `json:"sha256"` // of the file's text after --set
	// FilesSHA256 is the hash of the arrivals and bodies that the text takes from other
	// files.
	FilesSHA256 string   `json:"filesSha256,omitempty"`
	Seed        uint64   `json:"seed"`
	Set         []string `json:"set"`               // --set path=value, as given
	LeftOut     []string `json:"leftOut,omitempty"` // actions of faults that were not possible there
	Text        string   `json:"text"`
}

// SameLoad reports whether two workloads are the same, apart from the seed.
func (w *Workload) SameLoad(other *Workload) bool {
	what, _, _ := w.Apart(other)
	return what == ""
}

// Apart names the differences between two workloads, with both values. It returns "" if
// they differ in nothing but the seed. Their files are compared if both have a hash of
// them.
func (w *Workload) Apart(other *Workload) (what, own, others string) {
	return w.identity().apart(other.identity())
}

func (w *Workload) identity() BaselineWorkload {
	return BaselineWorkload{Name: w.Name, SHA256: w.SHA256, FilesSHA256: w.FilesSHA256, Seed: w.Seed, LeftOut: w.LeftOut}
}

// Profile identifies the target of a run and the settings that were in force.
type Profile struct {
	Name     string            `json:"name"`
	File     string            `json:"file,omitempty"` // as it was given; empty for one of the library
	Kind     string            `json:"kind"`           // go, java or external
	Settings map[string]string `json:"settings"`
	// Ignored lists the settings that a node did not take. A run that finds one ends before its load
	// begins; runs of schema v1 went on.
	Ignored []IgnoredSetting `json:"ignored,omitempty"`
}

// IgnoredSetting is a setting whose effective value differs from the requested one.
type IgnoredSetting struct {
	Node      string `json:"node,omitempty"` // empty in runs of schema v1
	Key       string `json:"key"`
	Requested string `json:"requested"`
	Effective string `json:"effective"`
	Unknown   bool   `json:"unknown,omitempty"` // the node has no such key, so Effective is empty
}

// Status says whether the figures of a run can be relied on.
type Status string

// The three states of a verdict.
const (
	Valid      Status = "valid"
	Invalid    Status = "invalid"    // the measurement itself failed, for example a late generator
	Incomplete Status = "incomplete" // interrupted, or the target died: what was measured is kept
)

// WorseThan reports whether a run with status s says less than one with status other.
func (s Status) WorseThan(other Status) bool {
	order := []Status{Valid, Invalid, Incomplete}
	return max(0, slices.Index(order, s)) > max(0, slices.Index(order, other))
}

// Verdict is the judgement on the measurement itself, not on the target.
type Verdict struct {
	Status  Status   `json:"status"`
	Reasons []string `json:"reasons"` // sentences, each with its figure and what to do
}

// Cause returns the first reason; the others follow from it.
func (v Verdict) Cause() string {
	if len(v.Reasons) == 0 {
		return "no reason is recorded"
	}
	return v.Reasons[0]
}

// Threshold is one threshold of the workload, with its result.
type Threshold struct {
	Expression string `json:"expression"` // as written, "rush.send.p99 <= 50ms"
	Actual     string `json:"actual"`     // with its unit; "no samples" when there were none
	Passed     bool   `json:"passed"`
	Open       bool   `json:"open,omitempty"` // not passed, but perhaps only because something was not consumed or not known when the run ended
}

// Miss returns the threshold with the value that missed it.
func (t Threshold) Miss() string { return fmt.Sprintf("%s (it was %s)", t.Expression, t.Actual) }

// amounts are the counts of the ledger that are smaller if the generator was late.
var amounts = []string{"sent", "acked", "received"}

// Counted reports whether a threshold is about a count of the ledger that stays right
// if the generator is late, such as lost messages. Counts of how much was sent or
// received are not.
func (t Threshold) Counted() bool {
	subject := strings.FieldsFunc(t.Expression, func(r rune) bool { return strings.ContainsRune(" <>=!", r) })
	if len(subject) == 0 {
		return false
	}
	metric := subject[0][strings.LastIndexByte(subject[0], '.')+1:]
	_, ok := (&Ledger{}).Figure("", metric)
	return ok && !slices.Contains(amounts, metric) || slices.Contains(ConsistencyChecks, metric)
}

// Judges reports whether the result of a threshold in this run says something about the
// target. If the run is not valid as a measurement, only final counts do, such as that of
// lost messages.
func (r *Run) Judges(t Threshold) bool {
	return r.Verdict.Status == Valid || t.Counted() && !t.Open
}

// Phase is a named part of the run. Times are relative to Run.Started.
type Phase struct {
	Name        string      `json:"name"`
	StartMillis int64       `json:"startMillis"`
	EndMillis   int64       `json:"endMillis"`
	Warmup      bool        `json:"warmup"` // excluded from verdicts and comparisons
	Closed      bool        `json:"closed"` // a closed loop: latencies are from the call, and hide the wait before it
	Operations  []Operation `json:"operations"`
	CatchUp     *CatchUp    `json:"catchUp,omitempty"` // when consumers began the phase with a backlog
}

// CatchUp says how consumers caught up with the backlog that a phase began with.
type CatchUp struct {
	Backlog  int64   `json:"backlog"`  // acknowledged, due and not received, at the start of the phase
	Millis   int64   `json:"millis"`   // until consumers had caught up; -1: not within the phase
	Received int64   `json:"received"` // first deliveries meanwhile
	Rate     float64 `json:"rate"`     // of those, per second
}

// Names of operations.
const (
	OpSend     = "send"     // a message given to the broker until its acknowledgement
	OpReceive  = "receive"  // intended send time until the consumer's handler got it (end to end)
	OpReply    = "reply"    // a request's intended send time until its reply came
	OpDelivery = "delivery" // the time that a delayed message was due until the consumer got it
)

// Operation is the summary of one kind of work in a phase. A message belongs to the phase
// of its intended time, no matter when it is answered or received. Only Completed and Rate go
// by the time of completion.
type Operation struct {
	Name         string           `json:"name"`
	Group        string           `json:"group"`           // producer or consumer group; empty: all together
	Planned      int64            `json:"planned"`         // arrivals of the schedule; for receive: acknowledged messages expected
	Count        int64            `json:"count"`           // of Planned, those that succeeded, however late
	Errors       map[string]int64 `json:"errors"`          // outcome → count, "FLUSH_DISK_TIMEOUT", "timeout", …
	Rate         float64          `json:"rate"`            // throughput: Completed per second of the phase
	OfferedRate  float64          `json:"offeredRate"`     // Planned per second of the phase
	Completed    int64            `json:"completed"`       // succeeded during the phase, whenever they were due
	Bytes        int64            `json:"bytes"`           // payload of Count
	Sends        int64            `json:"sends,omitempty"` // that Count messages took, fewer where they were in batches; 0: not known
	Latency      Latency          `json:"latency"`         // from the intended time
	ServiceTime  Latency          `json:"serviceTime"`
	ErrorLatency Latency          `json:"errorLatency"` // failures have latencies too
	NegativeTime int64            `json:"negativeTime"` // impossible times seen (clock steps); counted, in no histogram
}

// Latency holds percentiles in microseconds, over all messages that were due. One that got no
// good answer ranks slower than all that did: a percentile that falls among such messages is
// nil. So is one with too few samples: p99.9 needs 1,000 of them, p99.99 10,000. Min, Mean
// and Max are those of the good answers.
type Latency struct {
	Count int64   `json:"count"` // good answers
	Min   int64   `json:"min"`
	Mean  float64 `json:"mean"`
	P50   *int64  `json:"p50"`
	P90   *int64  `json:"p90"`
	P99   *int64  `json:"p99"`
	P999  *int64  `json:"p99.9"`
	P9999 *int64  `json:"p99.99"`
	Max   int64   `json:"max"`

	// Failed counts errors of every Outcome: messages that were refused, had no answer in time, or were never sent.
	Failed int64 `json:"failed,omitempty"`
}

// Ledger accounts for every message by the identity in its body.
type Ledger struct {
	Sent       int64       `json:"sent"`
	Acked      int64       `json:"acked"`
	Failed     int64       `json:"failed"`  // the broker answered with an error
	Unknown    int64       `json:"unknown"` // no answer: stored or not, nobody knows
	Received   int64       `json:"received"`
	Lost       int64       `json:"lost"`       // acked, never received by some group that should have
	Duplicated int64       `json:"duplicated"` // received again by the same group
	OutOfOrder int64       `json:"outOfOrder"` // per key, where the workload asks for order
	Corrupt    int64       `json:"corrupt"`    // body is not what was sent
	Foreign    int64       `json:"foreign"`    // not of this run
	Violations []Violation `json:"violations"` // the first hundred of each kind

	// Repeated deliveries that have a cause, and so are not duplicates.
	Retried     int64 `json:"retried"`     // the consumer had failed the message
	Replayed    int64 `json:"replayed"`    // the group had been rewound to before it
	Redelivered int64 `json:"redelivered"` // not yet committed when members or a broker came or went

	NotReplayed     int64 `json:"notReplayed"`     // after the offset of a rewind, and not delivered again
	Dead            int64 `json:"dead"`            // in a dead letter queue, after the consumer had failed them too often
	Early           int64 `json:"early"`           // delivered before they were due
	RolledBack      int64 `json:"rolledBack"`      // half messages that were rolled back
	Visible         int64 `json:"visible"`         // rolled back, and received nevertheless
	UnknownReceived int64 `json:"unknownReceived"` // of Unknown, received by some group: they had been stored
	FailedReceived  int64 `json:"failedReceived"`  // of Failed, received by some group

	// Left are acknowledged messages that their group had not reached when the run ended:
	// it is unknown whether they are lost.
	Left int64 `json:"left"`
	// NotReached are messages after the offset of a rewind that had not come again, and
	// that their group had not reached when the run ended.
	NotReached int64 `json:"notReached"`

	Consistency

	Groups []GroupLedger `json:"groups"` // by consumer group

	// NotChecked names the counts that are no result (see Coverage), for other programs that
	// read run.json. Encode derives it; this program uses Run.Coverage.
	NotChecked []string `json:"notChecked,omitempty"`
}

// GroupLedger is the part of the ledger about one consumer group.
type GroupLedger struct {
	Name        string `json:"name"`
	Expected    int64  `json:"expected"` // acknowledged, and to be received by this group; -1: only the broker knows
	Received    int64  `json:"received"`
	Lost        int64  `json:"lost"`
	Duplicated  int64  `json:"duplicated"`
	OutOfOrder  int64  `json:"outOfOrder"`
	Retried     int64  `json:"retried"`
	Replayed    int64  `json:"replayed"`
	Redelivered int64  `json:"redelivered"`
	NotReplayed int64  `json:"notReplayed"`
	Dead        int64  `json:"dead"`
	Left        int64  `json:"left"`
	NotReached  int64  `json:"notReached"`
	Unordered   bool   `json:"unordered,omitempty"` // the order of its messages was not checked
	ConsumerOrder
}

// Figure returns a count by its name in JSON, for one group or for all messages (""). ok is
// false if there is no such count, or if it was not checked.
func (l *Ledger) Figure(group, metric string) (n int64, ok bool) {
	checked := l.Count(metric)
	all := l.counts()
	if group != "" {
		i := slices.IndexFunc(l.Groups, func(g GroupLedger) bool { return g.Name == group })
		if i < 0 {
			return 0, false
		}
		g := &l.Groups[i]
		checked = g.Count(metric)
		all = map[string]int64{
			"received": g.Received, "lost": g.Lost, "duplicated": g.Duplicated, "outOfOrder": g.OutOfOrder, "retried": g.Retried,
			"replayed": g.Replayed, "redelivered": g.Redelivered, "notReplayed": g.NotReplayed, "dead": g.Dead, "left": g.Left, "notReached": g.NotReached,
		}
	}
	if checked != nil {
		return *checked, true
	}
	n, ok = all[metric]
	return n, ok
}

// counts returns the counts of the whole run by their names in JSON.
func (l *Ledger) counts() map[string]int64 {
	return map[string]int64{
		"sent": l.Sent, "acked": l.Acked, "failed": l.Failed, "unknown": l.Unknown, "received": l.Received,
		"lost": l.Lost, "duplicated": l.Duplicated, "outOfOrder": l.OutOfOrder, "corrupt": l.Corrupt, "foreign": l.Foreign,
		"retried": l.Retried, "replayed": l.Replayed, "redelivered": l.Redelivered, "notReplayed": l.NotReplayed,
		"dead": l.Dead, "early": l.Early, "rolledBack": l.RolledBack, "visible": l.Visible,
		"unknownReceived": l.UnknownReceived, "failedReceived": l.FailedReceived, "left": l.Left, "notReached": l.NotReached,
	}
}

// Untold lists the consumer groups of which only the broker knows what they should have
// received.
func (l *Ledger) Untold() (names []string) {
	for _, g := range l.Groups {
		if g.Expected < 0 {
			names = append(names, g.Name)
		}
	}
	return names
}

// Violation names one message or offset that failed a check. What is not known of it is -1.
type Violation struct {
	Kind     string `json:"kind"`
	Group    string `json:"group"` // consumer group that saw, or missed, it
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
	Retry    bool   `json:"retry"` // the queue is one of the group's retry topic
	// Earlier is what the violation contradicts, if that is known: the acknowledgement for an
	// offset mismatch, the other message for an offset conflict, and the offset that was
	// fetched before for a backward step.
	Earlier Observation `json:"earlier,omitzero"`
}

// Event is an event of the workload, such as a change of members.
type Event struct {
	AtMillis   int64  `json:"atMillis"`
	What       string `json:"what"` // members, rewind, pause, restart, kill, freeze, churn
	Group      string `json:"group"`
	Target     string `json:"target"`
	TookMillis int64  `json:"tookMillis"` // until it was done
	// Result is a sentence: "set to the first message in 8 queues; …".
	Result string `json:"result"`
	Failed bool   `json:"failed"`

	Rewind *Rewind `json:"rewind,omitempty"`
}

// Rewind says how the rewind of a group went.
type Rewind struct {
	Queues      int   `json:"queues"`
	Exact       int   `json:"exact"`       // queues that were set to just the offset asked for
	Expected    int64 `json:"expected"`    // messages after the new offset that had been received
	Replayed    int64 `json:"replayed"`    // of those, received again
	FirstMillis int64 `json:"firstMillis"` // until history flowed; -1: it never did
}

// Refusal is one kind of answer with which brokers refused sends.
type Refusal struct {
	Code    int32  `json:"code"`
	Name    string `json:"name"`   // SYSTEM_BUSY
	Kind    string `json:"kind"`   // kind of remark, "[TIMEOUT_CLEAN_QUEUE]", or ""
	Remark  string `json:"remark"` // one of them, as it was sent
	Count   int64  `json:"count"`
	First   int64  `json:"firstMillis"`
	Last    int64  `json:"lastMillis"`
	Meaning string `json:"meaning"` // one line: what it means
	Setting string `json:"setting"` // the broker setting that governs it, or ""
	Help    string `json:"help"`    // what usually helps
}

// Calibration holds the limits of a machine, as `rmqbench calibrate` measured them.
type Calibration struct {
	Measured       time.Time `json:"measured"`
	LoopbackPerSec float64   `json:"loopbackPerSec"` // sends of 1 KiB a second that a server which only answers takes
	LoopbackP50    int64     `json:"loopbackP50"`    // µs, one in flight
	LoopbackP99    int64     `json:"loopbackP99"`    // µs, one in flight
	AppendBytesSec float64   `json:"appendBytesSec"` // sequential writes, synced once a second
	SyncP50        int64     `json:"syncP50"`        // µs of an append of 4 KiB and fdatasync
	SyncP99        int64     `json:"syncP99"`        // µs
	SyncsPerSec    float64   `json:"syncsPerSec"`    // one after the other
	TimerP50       int64     `json:"timerP50"`       // µs by which a sleeper wakes up late
	TimerP999      int64     `json:"timerP999"`      // µs
	RecordNanos    float64   `json:"recordNanos"`    // recording of one message by this program
	Folder         string    `json:"folder"`         // whose disk was measured
	Cores          int       `json:"cores"`
}

// Shard is one of several generators that make one load together.
type Shard struct {
	Index          int       `json:"index"` // from 0
	Of             int       `json:"of"`
	Run            string    `json:"run"`            // what the shards have in common
	Start          time.Time `json:"start"`          // common start
	ClockAheadUs   int64     `json:"clockAheadUs"`   // of the target's clock, against this machine's
	ClockUncertain int64     `json:"clockUncertain"` // µs
	Host           string    `json:"host"`
	Folder         string    `json:"folder"`
}

// Node is one process of the target.
type Node struct {
	Name          string  `json:"name"`
	Role          string  `json:"role"` // namesrv, broker, …
	Address       string  `json:"address"`
	Version       string  `json:"version"`
	CPUSeconds    float64 `json:"cpuSeconds"`
	RSSBytes      int64   `json:"rssBytes"`  // at the end
	AnonBytes     int64   `json:"anonBytes"` // RssAnon at the end: memory of its own
	FileBytes     int64   `json:"fileBytes"` // RssFile at the end: mapped files
	PeakAnonBytes int64   `json:"peakAnonBytes"`
	Command       string  `json:"command"` // how it was started, empty for external nodes

	// Settings are all settings in force when the load began, as the node reported them.
	// Secrets are Concealed. Empty if the node did not answer.
	Settings map[string]string `json:"settings,omitempty"`
}

// Replication says how many bytes of the master's log a slave had not confirmed,
// sampled some twenty times a second during the load. If a broker has several slaves,
// it is about the one that was furthest behind.
type Replication struct {
	Broker  string `json:"broker"`
	Samples int64  `json:"samples"`
	P50     *int64 `json:"p50"` // nil when the sample is too small (see MinSamples)
	P99     *int64 `json:"p99"`
	Max     int64  `json:"max"`

	CaughtUp *CaughtUp `json:"caughtUp,omitempty"` // of slaves that had been away, the one that lacked most
}

// CaughtUp says how a slave caught up with what was written while it was away.
type CaughtUp struct {
	Bytes  int64 `json:"bytes"` // of the log
	Millis int64 `json:"millis"`
}

// Generator says how well the generator kept its schedule, and what it used.
type Generator struct {
	Lateness      Latency `json:"lateness"` // call minus intended time, of every send
	Dropped       int64   `json:"dropped"`  // arrivals that were never sent, each also an error "dropped"
	CPUSeconds    float64 `json:"cpuSeconds"`
	RSSBytes      int64   `json:"rssBytes"`
	GCPauseMillis float64 `json:"gcPauseMillis"` // sum of stop-the-world pauses
	MaxProcs      int     `json:"maxProcs"`

	GCMaxPauseMillis float64 `json:"gcMaxPauseMillis"` // the longest of them
	GCCycles         int64   `json:"gcCycles"`
	MachineCPU       float64 `json:"machineCPU"` // share of all cores that was busy, 0…1
	StealShare       float64 `json:"stealShare"` // of the time that the hypervisor gave to others
	PeakBytes        int64   `json:"peakBytes"`  // greatest memory of its own
}

// Point is one line of timeline.jsonl: what happened in one interval.
type Point struct {
	EndMillis  int64                `json:"end"` // since Run.Started
	SpanMillis int64                `json:"span"`
	Phase      string               `json:"phase"`
	Ops        map[string]OpPoint   `json:"ops"`   // OpSend, OpReceive, …: of all groups together
	Lag        map[string]int64     `json:"lag"`   // consumer group → messages behind, -1 unknown
	Nodes      map[string]NodePoint `json:"nodes"` // "generator" is one of them
	LateMicros int64                `json:"late"`  // greatest lateness of the generator in the interval

	Refusals map[string]int64 `json:"refusals,omitempty"` // "2 [TIMEOUT_CLEAN_QUEUE]" → sends turned away
	Steal    float64          `json:"steal,omitempty"`    // share of the interval that the hypervisor gave to others
	Backlog  int64            `json:"backlog,omitempty"`  // acknowledged, due and not yet received
	Behind   map[string]int64 `json:"behind,omitempty"`   // broker → most bytes that a slave of it had not confirmed
}

// OpPoint is one operation within one interval. Messages count in the interval in which
// they completed, but Planned is by their intended time.
type OpPoint struct {
	Planned int64 `json:"planned"`
	Count   int64 `json:"count"`
	Errors  int64 `json:"errors"`
	P50     int64 `json:"p50"` // microseconds, from the intended time; 0 when the sample is too small (see MinSamples)
	P99     int64 `json:"p99"`
	P999    int64 `json:"p999"`
	Max     int64 `json:"max"`
}

// NodePoint is the use of resources by one process within one interval.
type NodePoint struct {
	CPU        float64 `json:"cpu"` // cores used, 1.0 = one core busy
	RSSBytes   int64   `json:"rss"`
	AnonBytes  int64   `json:"anon"`
	ReadBytes  int64   `json:"read"` // from and to the block device, within the interval
	WriteBytes int64   `json:"write"`
}
