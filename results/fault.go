package results

import (
	"math"
	"slices"

	"rmqbench/internal/i18n"
)

// Fault is a fault of the target, injected or not, with its effects as seen from
// outside.
type Fault struct {
	Action   string `json:"action"` // kill, stop, freeze, …, or Died
	Target   string `json:"target"` // as the workload names it: a node, or a role
	AtMillis int64  `json:"atMillis"`
	// Gap holds how many milliseconds clients were not served, in total and in parts. The totals are server, read, client
	// and consume. The last two are the worst outages for producers and for consumers that overlap the fault, or
	// 0. The parts, which add up to client, are detect, elect, switch, publish, connect, learn and acknowledge.
	Gap map[string]int64 `json:"gap"`
	// Open names the total gaps that were still open when the observation ended. In Gap, these gaps last until the end of
	// the observation.
	Open []string `json:"open,omitempty"`
	// Ranges has the gaps of those two outages. Its keys are producers and consumers, each present only if the
	// outages of such clients were measured.
	Ranges map[string]OutageRange `json:"ranges,omitempty"`

	Node      string `json:"node,omitempty"`   // the node into which the fault was injected
	Broker    string `json:"broker,omitempty"` // the broker that was probed; the node itself, if it is a broker
	Role      string `json:"role,omitempty"`   // of the node at that moment: master, slave, leader, follower, …
	ForMillis int64  `json:"forMillis,omitempty"`
	Ready     int    `json:"ready,omitempty"` // replicas that were eligible as master at that moment

	Steps []FaultStep `json:"steps,omitempty"` // the steps of recovery that were observed, in order
	// MissingCount counts the messages that were acknowledged before the fault, but were in no queue at the end.
	// It is null if the topics were not read back, or if the only absent messages are delayed or half messages that a broker
	// may still hold back.
	MissingCount Count     `json:"missingCount"`
	Missing      []Missing `json:"missing,omitempty"` // the first hundred missing messages
	// Notes are sentences about what was unusual.
	Notes []i18n.Message `json:"notes,omitempty"`
}

// CodePermittedLoss is the code of a reason that says how many acknowledged messages an event has cost, and which setting
// permits that. The default checks do not count these messages.
const CodePermittedLoss = "permit.price"

// Died is the action of a fault that was not injected: a node exited unexpectedly.
const Died = "died"

// Parts of the gap that existing clients see, in the order of time. They add up to
// GapClient.
const (
	GapDetect      = "detect"      // until the controllers consider the master dead
	GapElect       = "elect"       // until the controllers have elected a new master
	GapSwitch      = "switch"      // until the new master accepts messages
	GapPublish     = "publish"     // until the name servers show the new master
	GapConnect     = "connect"     // until a new client is served
	GapLearn       = "learn"       // until the workload's clients send to the new master
	GapAcknowledge = "acknowledge" // until the workload's clients are served
)

// Total gaps.
const (
	GapServer  = "server"  // for a client that fetches the route and reconnects for every send
	GapRead    = "read"    // for a new consumer, until it can read what was sent since the fault, or a slave serves it
	GapClient  = "client"  // the outage for producers
	GapConsume = "consume" // the outage for consumers
)

// The other values of a fault's ranges. Fault.Length knows them, but they are not in Fault.Gap.
const (
	GapClientMin     = "clientMin"
	GapClientMedian  = "clientMedian"
	GapConsumeMin    = "consumeMin"
	GapConsumeMedian = "consumeMedian"
)

var rangeGaps = map[string]struct {
	clients string
	read    func(OutageRange) (millis int64, open bool)
}{
	GapClientMin:     {Producers, OutageRange.Shortest},
	GapClientMedian:  {Producers, OutageRange.Median},
	GapConsumeMin:    {Consumers, OutageRange.Shortest},
	GapConsumeMedian: {Consumers, OutageRange.Median},
}

// LongestGapOf returns the name of the gap that has the longest outage of Producers or of Consumers.
func LongestGapOf(clients string) string {
	if clients == Consumers {
		return GapConsume
	}
	return GapClient
}

// GapParts lists the parts in the order of time.
var GapParts = []string{GapDetect, GapElect, GapSwitch, GapPublish, GapConnect, GapLearn, GapAcknowledge}

// Steps that can be seen after a fault.
const (
	StepSilent       = "silent"       // the first send that was not served; by a new client if the fault was probed
	StepDetected     = "detected"     // the controllers consider the node dead
	StepElected      = "elected"      // the controllers have elected a new master
	StepSwitched     = "switched"     // the new master acknowledges sends
	StepPublished    = "published"    // the name servers show the new master
	StepServed       = "served"       // a new client is served
	StepLearned      = "learned"      // the producer with the longest gap sends to the new master
	StepAcknowledged = "acknowledged" // that producer is served
	StepReadable     = "readable"     // the gap of a new consumer ends; see GapRead
	StepSlaveRead    = "slaveRead"    // a slave serves a new consumer while the broker has no master
	StepConsumed     = "consumed"     // the queue with the longest gap is served
	StepLed          = "led"          // the controllers have a new leader
)

// FaultStep is one observed step of the recovery from a fault.
type FaultStep struct {
	// Name is silent, detected, elected, switched, published, served, slaveRead, readable, learned, acknowledged, consumed
	// or led.
	Name string `json:"name"`
	// AfterMicros is the time from the fault until the step was seen, by the generator's
	// clock. The step may have happened up to UncertainMicros earlier.
	AfterMicros     int64  `json:"afterMicros"`
	UncertainMicros int64  `json:"uncertainMicros"`
	Source          string `json:"source"` // where it was observed: "controller", "name server", "new client", "clients"
	Detail          string `json:"detail,omitempty"`
}

// Missing is an acknowledged message that is gone.
type Missing struct {
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"` // empty if the location is no longer known
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
	// TopicIndex has the same meaning as Violation.TopicIndex.
	TopicIndex *int `json:"topicIndex,omitempty"`
	// Consumed says that a consumer had received the message before it was gone.
	Consumed bool `json:"consumed"`
}

// Length returns the length of a gap in microseconds, or +Inf if the gap had not ended. ok is false if the length is
// unknown.
func (f *Fault) Length(gap string) (micros float64, ok bool) {
	ms, ok := f.Gap[gap]
	isOpen := slices.Contains(f.Open, gap)
	if value, isOfRange := rangeGaps[gap]; isOfRange {
		var r OutageRange
		if r, ok = f.Ranges[value.clients]; ok {
			ms, isOpen = value.read(r)
		}
	}

	if isOpen {
		return math.Inf(1), true
	}
	return float64(ms) * 1000, ok
}

// LongestGap returns the longest gap of one kind among all faults with an action, as Length does. ok is false if there was
// no such fault, or if the gap of any such fault is unknown.
func (r *Run) LongestGap(action, gap string) (micros float64, ok bool) {
	for i := range r.Faults {
		f := &r.Faults[i]
		if f.Action != action {
			continue
		}

		length, known := f.Length(gap)
		if !known {
			return 0, false
		}

		micros, ok = max(micros, length), true
	}

	return micros, ok
}

// Probed reports whether probes observed the cluster. Otherwise there are only the gaps of the workload's clients, and it is
// unknown how much of these gaps the cluster caused.
func (f *Fault) Probed() bool {
	_, ok := f.Gap[GapServer]
	return ok
}

// Observed reports whether the run has watched the effects of the fault, even if there were none.
func (f *Fault) Observed() bool {
	_, ofProducers := f.Gap[GapClient]
	_, ofConsumers := f.Gap[GapConsume]
	return ofProducers || ofConsumers || len(f.Steps) > 0
}

// Step returns the step with a name, nil if it was not seen.
func (f *Fault) Step(name string) *FaultStep {
	for i := range f.Steps {
		if f.Steps[i].Name == name {
			return &f.Steps[i]
		}
	}
	return nil
}
