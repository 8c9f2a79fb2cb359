package results

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
)

// Schema names the format of run.json that this package writes and reads. Within a version, fields are only added.
// Removing a field or changing its meaning requires a new version.
const Schema = "rmqbench.run/v3"

// Run is the content of run.json.
type Run struct {
	Schema      string           `json:"schema"`
	ID          string           `json:"id"` // <UTC time>-<workload>-<profile>, and a suffix where needed to make it unique
	Tool        Tool             `json:"tool"`
	Command     []string         `json:"command,omitempty"` // the words of the command line, without secrets
	Workload    Workload         `json:"workload"`
	Profile     Profile          `json:"profile"`
	Driver      string           `json:"driver"`
	Client      string           `json:"client,omitempty"`   // the library that client-java ran, such as "rocketmq-client 5.3.3"
	Protocol    string           `json:"protocol,omitempty"` // remoting or gRPC; empty for other systems than RocketMQ
	Environment Environment      `json:"environment"`
	Started     time.Time        `json:"started"`
	Finished    time.Time        `json:"finished"` // 0001-01-01T00:00:00Z while the run goes on, or if the generator was killed
	Verdict     Verdict          `json:"verdict"`
	Thresholds  []Threshold      `json:"thresholds"`
	Phases      []Phase          `json:"phases"`
	Ledger      Ledger           `json:"ledger"`
	Faults      []Fault          `json:"faults"`
	Nodes       []Node           `json:"nodes"`
	Replication []Replication    `json:"replication,omitempty"` // of the brokers that had slaves
	Generator   GeneratorStats   `json:"generator"`             // of a distributed run: all Generators together
	Generators  []GeneratorShare `json:"generators,omitempty"`  // of a distributed run, by index
	Image       string           `json:"image,omitempty"`       // of the generators' pods, if they ran on Kubernetes

	Outages []Outage `json:"outages,omitempty"` // in the order of their starts
	// OutageTotals has the keys producers and consumers. A key is present only if the outages of these clients were
	// measured.
	OutageTotals map[string]OutageTotals `json:"outageTotals,omitempty"`

	// Unrecovered names the brokers and nodes that did not serve when the run ended, although the plan did not leave them
	// down. It is empty if all of them served, and absent if that is not known.
	Unrecovered []string `json:"unrecovered,omitzero"`

	Watched []WatchedGroup `json:"watched,omitempty"` // the application's groups; absent if the run was killed

	Diagnosis Diagnosis `json:"diagnosis,omitzero"`
	// Search is set if the run has looked for the highest rate, as those of `rmqbench capacity` do.
	Search *Search `json:"search,omitempty"`

	Events      []Event      `json:"events"`                // what the workload did besides sending, with the results
	Rejections  []Rejection  `json:"rejections"`            // what brokers rejected, most frequent first
	Calibration *Calibration `json:"calibration,omitempty"` // limits of the machine, if it was calibrated
}

// DriverLabel names the run's driver for a reader, and tells its protocols apart: "wire" or "wire (gRPC)".
func (r *Run) DriverLabel() string { return driverLabel(r.Driver, r.Protocol) }

// driverLabel leaves out remoting, which is what RocketMQ's clients speak unless they go to a proxy's gRPC port.
func driverLabel(driver, protocol string) string {
	if protocol == "" || protocol == "remoting" {
		return driver
	}
	return driver + " (" + protocol + ")"
}

// GeneratorCount returns the number of processes that generated the load.
func (r *Run) GeneratorCount() int { return max(1, len(r.Generators)) }

// Same reports whether r and other are records of the same run, which may have been copied or archived. It compares
// start times too, because runs from different directories may share an ID.
func (r *Run) Same(other *Run) bool { return r.ID == other.ID && r.Started.Equal(other.Started) }

// Tool identifies the binary that made the run.
type Tool struct {
	Version  string `json:"version"`
	Commit   string `json:"commit"`   // empty if the binary was built without version control
	Modified bool   `json:"modified"` // the binary's sources differed from the commit
	Go       string `json:"go"`
	// SHA256 is the hash of the binary. It is set only if Commit does not identify the binary's sources.
	SHA256 string `json:"sha256,omitempty"`
}

// Workload identifies the plan of a run.
type Workload struct {
	Name   string `json:"name"`
	File   string `json:"file"`
	SHA256 string `json:"sha256"` // of the file's text after --set
	// FilesSHA256 is the hash of the arrivals and bodies that the text takes from other
	// files.
	FilesSHA256 string       `json:"filesSha256,omitempty"`
	Seed        uint64       `json:"seed"`
	Set         setting.List `json:"set"`               // the settings of all scopes, in the order given
	LeftOut     []string     `json:"leftOut,omitempty"` // the faults and groups that the run did not support
	Text        string       `json:"text"`
	Drill       bool         `json:"drill,omitempty"` // the workload expects outages

	// TestsApplication means that the run used the topics of an application, which may have had other messages too.
	TestsApplication bool `json:"testsApplication,omitempty"`
	// ObservesOnly means that the run had no clients, and only watched groups. Its ledger has no counts.
	ObservesOnly bool `json:"observesOnly,omitempty"`
}

// SharesTopics reports whether others may have sent to the topics of the run, so that a foreign message is no violation.
func (r *Run) SharesTopics() bool { return r.Profile.ClientOnly || r.Workload.TestsApplication }

// SameLoad reports whether two workloads are the same, apart from the seed.
func (w *Workload) SameLoad(other *Workload) bool {
	what, _, _ := w.Diff(other)
	return what == ""
}

// Diff names the first difference between two workloads, with both values. It returns "" if the workloads differ only
// in the seed.
func (w *Workload) Diff(other *Workload) (what, own, others string) {
	return w.identity().diff(other.identity())
}

func (w *Workload) identity() BaselineWorkload {
	return BaselineWorkload{Name: w.Name, SHA256: w.SHA256, FilesSHA256: w.FilesSHA256, Seed: w.Seed, LeftOut: w.LeftOut}
}

// UnknownTiming lists why a run cannot tell when messages are due, or how many messages are due.
type UnknownTiming struct {
	DelayLevels bool `json:"delayLevels,omitempty"` // delayed messages have no lateness, and are never early
	Clock       bool `json:"clock,omitempty"`       // lateness includes the offset of the brokers' clocks, and no message is early
	Backlog     bool `json:"backlog,omitempty"`     // a run without producers could not read where the queues end
}

// Profile identifies the target of a run and its effective settings.
type Profile struct {
	Name     string            `json:"name"`
	File     string            `json:"file,omitempty"`   // as it was given; empty for a built-in profile
	System   string            `json:"system,omitempty"` // empty for RocketMQ
	Kind     string            `json:"kind"`             // go, java, erlang or external
	Settings map[string]string `json:"settings"`
	// Durability is nil if the run ended before its load.
	Durability *Durability `json:"durability,omitempty"`
	// ClientOnly means that the run used existing topics and groups, and sent no admin request; see Run.NeedsAdmin.
	ClientOnly bool `json:"clientOnly,omitempty"`
	// Unknown lists the target's timing settings that the workload depends on, but that the run could not read.
	Unknown UnknownTiming `json:"unknown,omitzero"`
	// Endpoints are the addresses of the proxies through which the load went; empty if the load went directly to the
	// brokers.
	Endpoints []string `json:"endpoints,omitempty"`
	// Ignored lists the settings that a node did not apply. A run that finds such a setting ends before its load
	// begins.
	Ignored []IgnoredSetting `json:"ignored,omitempty"`
}

// IsExternal reports whether the run used a cluster that it had not started.
func (p *Profile) IsExternal() bool { return p.Kind == "external" }

// Durability is the promise behind an acknowledgement.
type Durability struct {
	Level    string            `json:"level,omitempty"`    // memory, fsync or replicated; empty if it is not known
	Settings map[string]string `json:"settings,omitempty"` // the broker and client settings that determine Level
	Note     i18n.Message      `json:"note,omitzero"`      // a limit of the promise, or why the promise is unknown
}

// IsInMemory reports whether an acknowledged message may be only in the memory of one node. d may be nil.
func (d *Durability) IsInMemory() bool { return d != nil && d.Level == "memory" }

// IsReplicated reports whether at least two nodes have each acknowledged message. d may be nil.
func (d *Durability) IsReplicated() bool { return d != nil && d.Level == "replicated" }

// IgnoredSetting is a setting whose effective value differs from the requested value.
type IgnoredSetting struct {
	Node      string `json:"node,omitempty"`
	Key       string `json:"key"`
	Requested string `json:"requested"`
	Effective string `json:"effective"`
	Unknown   bool   `json:"unknown,omitempty"` // the node has no such key, so Effective is empty
}

// Status says whether the metrics of a run can be relied on.
type Status string

// The three states of a verdict.
const (
	Valid      Status = "valid"
	Invalid    Status = "invalid"    // the measurement itself failed, for example a late generator
	Incomplete Status = "incomplete" // interrupted, or the target died: what was measured is kept
)

// WorseThan reports whether status s is worse than other. Valid is best, followed by Invalid and Incomplete.
func (s Status) WorseThan(other Status) bool {
	order := []Status{Valid, Invalid, Incomplete}
	return max(0, slices.Index(order, s)) > max(0, slices.Index(order, other))
}

// Verdict is the judgement on a run, together with Run.Thresholds. Only package workloads/internal/analysis/judge sets them.
type Verdict struct {
	// Result also covers the thresholds. Encode derives Result for other programs; Go code should use Run.Result.
	Result Result `json:"result,omitempty"`
	// SendsOnly means that the run had no consumers and could not read, so the verdict says nothing about delivery.
	SendsOnly bool `json:"sendsOnly,omitempty"`

	Status  Status         `json:"status"`
	Reasons []i18n.Message `json:"reasons"` // sentences; see AddReasons
}

// Cause returns the first reason, which is the root cause of the other reasons.
func (v Verdict) Cause() i18n.Message {
	if len(v.Reasons) == 0 {
		return i18n.Coded("run.noReason", "no reason is recorded")
	}
	return v.Reasons[0]
}

// Threshold is one threshold of the workload, with its result.
type Threshold struct {
	Expression string       `json:"expression"` // as written, "rush.send.p99 <= 50ms"
	Actual     i18n.Message `json:"actual"`     // with its unit, or why there is no value; has no code if it is only a number
	// Passed means that the threshold is proven, and Open that it is unknown. With neither, the threshold is refuted.
	Passed bool `json:"passed"`
	Open   bool `json:"open,omitempty"`
	// ByGenerator says that the threshold was missed only because the generator disturbed the run.
	ByGenerator bool `json:"byGenerator,omitempty"`
	// Operation and Phase say what a refuted threshold on an operation limits. Phase is empty for the whole run.
	Operation string `json:"operation,omitempty"`
	Phase     string `json:"phase,omitempty"`
	// Advice is the one step that would settle an unknown threshold. It is absent if the run is not valid.
	Advice i18n.Message `json:"advice,omitzero"`

	Default bool `json:"default,omitempty"` // a default check, which the workload did not write
	Aborted bool `json:"aborted,omitempty"` // the failure stopped the run; Actual is the value at that time
}

// State returns what the run has shown about the threshold.
func (t Threshold) State() State {
	switch {
	case t.Passed:
		return Proven
	case t.Open:
		return Unknown
	}
	return Refuted
}

// Miss returns the threshold's expression together with the measured value that failed.
func (t Threshold) Miss() i18n.Message {
	return i18n.Coded("threshold.missed", "%s (it was %s)", t.Expression, t.Actual)
}

// Doubt says that an unknown threshold is not proven, and what would settle it.
func (t Threshold) Doubt() i18n.Message {
	return i18n.Coded("threshold.unproven", "%s is not proven (%s)", t.Expression, t.Actual).And(t.Advice)
}

// Phase is a named part of the run. Times are relative to Run.Started.
type Phase struct {
	Name        string `json:"name"`
	StartMillis int64  `json:"startMillis"`
	EndMillis   int64  `json:"endMillis"`
	Warmup      bool   `json:"warmup"` // excluded from verdicts and comparisons
	Closed      bool   `json:"closed"` // a closed loop: latency counts from the call, and excludes any earlier wait
	// Observed means that something else than the run made the load of this phase.
	Observed   bool        `json:"observed,omitempty"`
	Operations []Operation `json:"operations"`
	// Brokers has the operations of each broker, over all groups. Planned is what was sent to the broker, and 0 (not
	// known) for deliveries. These operations have no ServiceTime and ErrorLatency.
	Brokers []Operation `json:"brokers,omitempty"`
	// Backlog counts the deliveries that were acknowledged, due and not received when the phase began.
	Backlog int64    `json:"backlog,omitempty"`
	CatchUp *CatchUp `json:"catchUp,omitempty"` // when a consumer group began the phase behind
	// TransitMillis is how long the consumers needed for Backlog if it was only in transit, so that there is no CatchUp.
	TransitMillis int64 `json:"transitMillis,omitempty"`
	// Groups has the consumer groups of the workload, followed by its watched groups.
	Groups []GroupProgress `json:"groups,omitempty"`
}

// Operations yields each operation of the run with its phase.
func (r *Run) Operations(yield func(*Phase, *Operation) bool) {
	for i := range r.Phases {
		for k := range r.Phases[i].Operations {
			if !yield(&r.Phases[i], &r.Phases[i].Operations[k]) {
				return
			}
		}
	}
}

// CatchUp describes how consumers drained the backlog that a phase began with.
type CatchUp struct {
	Backlog  int64 `json:"backlog"`  // acknowledged, due and not received, at the start of the phase
	Millis   int64 `json:"millis"`   // until consumers had caught up; -1: not within the phase
	Received int64 `json:"received"` // first deliveries meanwhile, to the groups that were behind
	// Rate is that of the slowest of these groups, per second of the time in which it had members and was not paused.
	Rate float64 `json:"rate"`
}

// Names of operations.
const (
	OpSend     = "send"     // intended send time until the broker's acknowledgement
	OpReceive  = "receive"  // intended send time until the consumer's handler got the message (end to end)
	OpReply    = "reply"    // a request's intended send time until its reply came
	OpDelivery = "delivery" // due time of a delayed message until the consumer got the message

	// OpProcessed is from the intended send time, or from the due time of a delayed message, until the end of the first handler
	// that succeeded. Only groups whose handlers take time or fail have it.
	OpProcessed = "processed"
	// OpFlow is from the intended time of the first message of a chain until the end of its last handler, or from the intended
	// time of a request until the first result of a service arrived.
	OpFlow = "flow"
)

// IsOfConsumers reports whether an operation belongs to consumer groups. It then has no errors, but may lack messages.
func IsOfConsumers(op string) bool {
	return op == OpReceive || op == OpDelivery || op == OpProcessed || op == OpFlow
}

// Operation summarizes one kind of work in a phase. A message belongs to the phase of its intended time, regardless of
// when it completes. Only Completed, CompletedBytes and Rate depend on the time of completion.
type Operation struct {
	Name  string `json:"name"`
	Group string `json:"group"` // producer or consumer group; empty: all together
	// Planned counts the arrivals of the schedule; for receive, the messages that were acknowledged or received.
	Planned      int64            `json:"planned"`
	Count        int64            `json:"count"`           // how many of Planned succeeded, however late
	Errors       map[string]int64 `json:"errors"`          // outcome → count, "FLUSH_DISK_TIMEOUT", "timeout", …
	Rate         float64          `json:"rate"`            // throughput: Completed per second of the phase
	OfferedRate  float64          `json:"offeredRate"`     // Planned per second of the phase
	Completed    int64            `json:"completed"`       // succeeded during the phase, regardless of when they were due
	Bytes        int64            `json:"bytes"`           // payload of Count
	Sends        int64            `json:"sends,omitempty"` // requests for Count messages, fewer with batches; only for OpSend
	Latency      Latency          `json:"latency"`         // from the intended time
	ServiceTime  Latency          `json:"serviceTime"`
	ErrorLatency Latency          `json:"errorLatency"` // of failed messages
	NegativeTime int64            `json:"negativeTime"` // impossible times seen (clock steps); counted, in no histogram

	Broker         string `json:"broker,omitempty"`         // set in Phase.Brokers only
	CompletedBytes int64  `json:"completedBytes,omitempty"` // of the bodies of Completed; see ByteRate
	OneWay         int64  `json:"oneWay,omitempty"`         // the part of Planned sent one-way; in neither Count nor Errors
	Untimed        int64  `json:"untimed,omitempty"`        // the part of Count from other applications; has no latency
	Calls          int64  `json:"calls,omitempty"`          // of the handlers that had Count messages; only for OpProcessed
	// ClockSkew is the most by which a message seemed to be received before it was sent, in microseconds. The sender's clock
	// is ahead by at least that much.
	ClockSkew int64 `json:"clockSkew,omitempty"`

	Priorities []Priority `json:"priorities,omitempty"` // of receive, in topics with priorities; ascending
}

// Priority is the latency of the messages that were received with one priority.
type Priority struct {
	Priority int     `json:"priority"`
	Latency  Latency `json:"latency"`
}

// Event is an event of the workload, such as a change of members, or a change of the route that the run observed.
type Event struct {
	AtMillis int64 `json:"atMillis"`
	// What is members, processing, fail, rewind, pause, churn, rollingRestart or a fault.
	// Observed events are master, route, down, up,
	// version, left and joined.
	What       string `json:"what"`
	Group      string `json:"group"`
	Target     string `json:"target"`
	TookMillis int64  `json:"tookMillis"` // until the event had finished
	// Result is a sentence: "reset to the first message in 8 queues; …".
	Result i18n.Message `json:"result"`
	Failed bool         `json:"failed"`

	Rewind *Rewind `json:"rewind,omitempty"`
}

// RollingRestart is the Event.What of a rolling restart. Each restart of a node is a fault of its own.
const RollingRestart = "rollingRestart"

// MetricFailedEvents is the name of the metric that counts Run.FailedEvents.
const MetricFailedEvents = "events.failed"

// FailedEvents returns the events on consumer groups that failed, such as a rewind that a broker rejected. A fault that
// could not be injected is not among them, because that is no failure of the target.
func (r *Run) FailedEvents() []Event {
	return slices.DeleteFunc(slices.Clone(r.Events), func(e Event) bool { return !e.Failed || e.Group == "" })
}

// Rewind says how the rewind of a group went.
type Rewind struct {
	Queues      int   `json:"queues"`
	Exact       int   `json:"exact"`       // queues that were set to exactly the requested offset
	Expected    int64 `json:"expected"`    // messages after the new offset that had been received
	Replayed    int64 `json:"replayed"`    // how many of Expected were received again
	FirstMillis int64 `json:"firstMillis"` // until the first replayed message; -1: there was none
}

// Rejection is one kind of response with which brokers rejected sends.
type Rejection struct {
	Code        int32  `json:"code"`
	Name        string `json:"name"`   // SYSTEM_BUSY
	Kind        string `json:"kind"`   // kind of remark, "[TIMEOUT_CLEAN_QUEUE]", or ""
	Remark      string `json:"remark"` // an example, verbatim
	Count       int64  `json:"count"`
	FirstMillis int64  `json:"firstMillis"`
	LastMillis  int64  `json:"lastMillis"`
	Meaning     string `json:"meaning"` // one line that explains the rejection
	Setting     string `json:"setting"` // the broker setting that governs the rejection, or ""
	Help        string `json:"help"`    // what usually helps
	// Explanation identifies Meaning, Setting and Help, for their translation.
	Explanation string `json:"explanation,omitempty"`
}

// GeneratorShare is one generator of a distributed run.
type GeneratorShare struct {
	Index int    `json:"index"` // from 0
	Host  string `json:"host"`  // the name of the generator's pod or machine
	// ClockOffsetMicros is how far the generator's clock was ahead of the coordinator's clock before the load, plus or
	// minus ClockUncertaintyMicros. If the offset exceeds the uncertainty, the generator's times are corrected by the
	// offset.
	ClockOffsetMicros      int64 `json:"clockOffsetMicros"`
	ClockUncertaintyMicros int64 `json:"clockUncertaintyMicros"`
	// ClockDriftMicros is how much the offset had grown by the end of the load. ClockDriftMicros and Usage are nil if
	// the generator died.
	ClockDriftMicros *int64          `json:"clockDriftMicros,omitempty"`
	Usage            *GeneratorStats `json:"usage,omitempty"`
}

// Node is one process of the target.
type Node struct {
	Name          string  `json:"name"`
	Role          string  `json:"role"` // namesrv, broker, …
	Address       string  `json:"address"`
	Version       string  `json:"version"`
	CPUSeconds    float64 `json:"cpuSeconds"`
	RSSBytes      int64   `json:"rssBytes"`  // at the end
	AnonBytes     int64   `json:"anonBytes"` // RssAnon at the end
	FileBytes     int64   `json:"fileBytes"` // RssFile at the end: mapped files
	PeakAnonBytes int64   `json:"peakAnonBytes"`
	Command       string  `json:"command"` // how the node was started; empty for external nodes

	// Settings are the effective settings at the start of the load, as the node reported them, with secrets concealed.
	// Settings is empty if the node did not respond.
	Settings map[string]string `json:"settings,omitempty"`
}

// Replication describes the bytes of the master's log that a slave had not confirmed, sampled at random times during
// the load. With several slaves, each sample is of the slave that is furthest behind.
type Replication struct {
	Broker  string `json:"broker"`
	Samples int64  `json:"samples"`
	P50     *int64 `json:"p50"` // nil when the sample is too small (see MinSamples)
	P99     *int64 `json:"p99"`
	Max     int64  `json:"max"`

	CaughtUp *CaughtUp `json:"caughtUp,omitempty"` // for the returning slave that was furthest behind
}

// CaughtUp describes how a slave caught up with what was written while it was down.
type CaughtUp struct {
	Bytes  int64 `json:"bytes"` // of the log
	Millis int64 `json:"millis"`
}

// GeneratorStats says how well the generator kept its schedule, and what it used.
type GeneratorStats struct {
	Lateness      Latency `json:"lateness"` // call minus intended time, of every send
	Dropped       int64   `json:"dropped"`  // arrivals that were never sent, each also an error "dropped"
	CPUSeconds    float64 `json:"cpuSeconds"`
	RSSBytes      int64   `json:"rssBytes"`
	GCPauseMillis float64 `json:"gcPauseMillis"` // sum of stop-the-world pauses
	MaxProcs      int     `json:"maxProcs"`

	GCMaxPauseMillis float64 `json:"gcMaxPauseMillis"` // the longest pause
	GCCycles         int64   `json:"gcCycles"`
	MachineCPU       float64 `json:"machineCPU"` // share of all cores that was busy, 0…1
	StealShare       float64 `json:"stealShare"` // share of CPU time that the hypervisor gave to others
	PeakBytes        int64   `json:"peakBytes"`  // peak anonymous RSS
}
