package history

import (
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/sysmon/interference"
)

// Evidence is what a run knows only when its load has ended.
type Evidence struct {
	Driver string // name of the run's driver
	Abort  Abort
	// IsKilled says that the run has gathered no evidence, and that its files end at different times.
	IsKilled bool          `json:"-"`
	Stopped  time.Duration // when the drain ended, or the run was aborted
	// Failures say what went wrong around the measurement, such as results that could not be written. They make the run
	// incomplete.
	Failures []i18n.Message

	// HistogramBytes is the size of the log results.LogPhases, whose format does not show a truncation.
	HistogramBytes int64

	// Faults have what the read-back has found, and no gaps.
	Faults []results.Fault
	// MissingAfter has results.Outage.Missing of the outages that overlap no fault, by their AtMillis.
	MissingAfter map[int64]results.Count

	// Losses are the violations that a truncated log would explain. Only a run with faults and a drill have them.
	Losses []Loss `json:",omitempty"`

	End EndState
	// CannotRead means that the run has no means or no right to read its topics back.
	CannotRead bool
	// ReadBackErr says why the target did not serve the read-back, and Expired that retention has deleted messages first.
	ReadBackErr i18n.Message
	Expired     bool
	// ClockErr says why the target did not show its clocks to a run that had the means and the right to read them.
	ClockErr i18n.Message `json:",omitzero"`

	Groups []GroupEvidence // by consumer group
	// Receiving means that messages were still arriving when the drain ended, and LongestDelay is how long the brokers may
	// hold back a message. Both affect only the advice.
	Receiving    bool
	LongestDelay time.Duration
	Answering    bool // results of a service were still arriving when the drain ended

	Curves       []GroupCurve
	Backlogs     []Backlog // by phase of the run
	ClientErrors []ClientError
	// Behaviors are the sums over all generators, one for each group and kind.
	Behaviors []Behavior

	Generators []GeneratorHealth // without those that have died
	// GeneratorFaults say that requests failed because a generator lacked files or ports, or because its JVM stalled.
	// Such errors are not the target's.
	GeneratorFaults []i18n.Message

	// TargetNotes are about the target, and Notes about the run and what it could not see. Neither affects the result.
	TargetNotes, Notes []i18n.Message
}

// Loss is a number of violations that would follow if a broker had lost a LogWrite.
type Loss struct {
	// Kind is a count of the ledger, or results.KindMissing, which counts each acknowledged message among the others once.
	Kind  string
	Group string `json:",omitzero"` // the consumer group in which the violations count, if any
	LogWrite
	Count int64
}

// LogWrite says when a broker may have written a message to its log.
type LogWrite struct {
	Broker string `json:",omitzero"` // empty if it is not known
	// Stored lasts from the send to its result. In Released, the broker wrote the message again: when it was due, committed,
	// sent back or retried.
	Stored, Released Period `json:",omitzero"`
	Fate             Fate   `json:",omitzero"`
	// IsTimer says that the timer wheel releases the message: it is a timer message, or a POP group's checkpoint revives it.
	IsTimer bool `json:",omitzero"`
}

// Fate says how a message that a group has not received relates to a LogWrite. It is empty if the write is the message's own.
type Fate string

// The other fates.
const (
	// Replaced means that the message got the offset of the write, which the group had passed.
	Replaced Fate = "replaced"
	// Unlocated means that the write is the message's own, and that it may still be stored, at an offset that is not known.
	Unlocated Fate = "unlocated"
)

// Period is a part of a run. The zero value is no period.
type Period struct{ From, To time.Duration }

// Overlaps reports whether p has a moment between two times.
func (p Period) Overlaps(from, to time.Duration) bool {
	return p != Period{} && p.From <= to && from <= p.To
}

// GroupEvidence says why messages of a consumer group may be unaccounted for.
type GroupEvidence struct {
	Shared            bool // the group had members outside the run
	DeadLettersUnread bool // its handlers fail, and its dead letter queue could not be read
}

// Backlog is the work of earlier phases that a phase had to wait for. A count is 0 if it was no more than what is normally
// in transit.
type Backlog struct{ Sends, Deliveries int64 }

// EndState is what the run has found out about the target after the load.
type EndState struct {
	Down     []string // nodes that have died, or that did not start again after a fault
	LeftDown []string // brokers that a planned fault keeps from serving beyond the end of the run
	Unrouted []string // brokers that have left the route
	// Unreachable means that a broker did not respond to the last queries of the run.
	Unreachable bool
	// Probe has the sends of a new producer, by broker. It is nil if the run may not send any.
	Probe      map[string]SendCount
	ProbeError string // of the last send of the probe that failed
	Queues     QueueProbe
}

// Abort says why a run ends early. The zero value means that it does not.
type Abort struct {
	Reason    i18n.Message
	Threshold *results.Threshold // that has failed; nil if there is another cause
}

// GeneratorHealth says how a generator and its machine fared after the warm-up.
type GeneratorHealth struct {
	Index        int
	Host         string // empty unless the run is distributed
	Lateness     results.Latency
	Interference interference.Totals
	ClockStep    time.Duration // the largest step of its wall clock; 0 if there was none
}

// ClientError has the failed requests of one kind with one response code.
type ClientError struct {
	Op        Op
	Count     int64
	Reason    i18n.Message // as the broker or the client gave it
	Permanent bool         // a broker has rejected the requests for a reason that is not transient
	// The latest series of errors lasted from Since to Last. Another error before Until would have continued it.
	Since, Last, Until time.Time
}

// QueueProbe is the result of sending a message to each queue, and reading it back. It is zero if the run could not do that.
type QueueProbe struct {
	Served    int  // queues that have returned their message
	IsPartial bool // some queues were not tried, because of their number, or for lack of time or rights
	Failures  []QueueFailure
}

// QueueFailure is a queue that has not returned a message. Broker is results.Unattributed if the queues of the topic could
// not be listed.
type QueueFailure struct {
	Topic    string
	Broker   string
	Queue    int
	WasAcked bool   // the queue has accepted the message
	IsProven bool   // the queue was tried for long enough to rule out a rate limit or a random error
	Error    string // of the last attempt
}
