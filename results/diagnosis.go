package results

import "rmqbench/internal/i18n"

// Diagnosis says where the time of a run went, and why. Package diagnosis derives a Diagnosis from the rest of the
// record.
type Diagnosis struct {
	Findings  []Finding   `json:"findings,omitempty"`  // at most three, the most important first
	Breakdown []Breakdown `json:"breakdown,omitempty"` // in the order of the phases, without the warm-up
	// Limitation says what the run could not observe, and which permission would make it observable.
	Limitation i18n.Message `json:"limitation,omitzero"`
}

// Finding is one thing that was wrong in a run: what was observed, and its cause if that was shown.
type Finding struct {
	// Symptom is what the messages have suffered. It is empty if a route shows a cause whose effect was not measured.
	Symptom Symptom `json:"symptom,omitempty"`
	// Where names the broker, the proxy's address, the consumer group, the topic or "generator". Where is "cluster" if there
	// are several brokers and all are affected equally.
	Where string `json:"where"`
	// Part is the slave ("broker-a/1"), the queue ("broker-a/3") or the number of the member, if the cause lies in a
	// single slave, queue or member.
	Part  string `json:"part,omitempty"`
	Phase string `json:"phase,omitempty"` // in which the evidence was measured
	// FromMillis and ToMillis bound one episode with the symptom, and count from the start of the load. Both are 0 if the
	// finding is about the whole phase.
	FromMillis int64 `json:"fromMillis,omitempty"`
	ToMillis   int64 `json:"toMillis,omitempty"`
	// Stages are those in which the messages were delayed or rejected, as far as the evidence tells.
	Stages []Stage `json:"stages,omitempty"`

	// Cause is CauseUnexplained unless something that was measured speaks for one cause.
	Cause Cause `json:"cause"`

	What     i18n.Message `json:"what"` // a short statement that does not repeat Where
	Evidence i18n.Message `json:"evidence"`
	NextStep i18n.Message `json:"nextStep"`
	Size     *Size        `json:"size,omitempty"` // what NextStep advises for a saturated consumer group
}

// Symptom is the way in which messages were clearly worse off than on other brokers, in calm periods, or than a threshold allows.
type Symptom string

// The symptoms.
const (
	SymptomFailingSends  Symptom = "failingSends"
	SymptomSlowSends     Symptom = "slowSends" // most sends are slow
	SymptomStalls        Symptom = "stalls"    // most sends are fast, but some wait long
	SymptomNoSends       Symptom = "noSends"   // a broker has stopped getting its share of the sends
	SymptomSlowDelivery  Symptom = "slowDelivery"
	SymptomEarlyDelivery Symptom = "earlyDelivery"
)

// Message returns the whole finding as one sentence.
func (f Finding) Message() i18n.Message {
	return i18n.Coded("finding", "%s: %s (%s); %s", f.Where, f.What, f.Evidence, f.NextStep)
}

// WholeCluster is the Finding.Where of a cause that affects all brokers.
const WholeCluster = "cluster"

// Cause is the kind of a Finding.
type Cause string

// CauseUnexplained means that the evidence shows no single cause.
const CauseUnexplained Cause = "unexplained"

// CauseEvent means that the symptom began during a known event, such as a restart. Finding.Where is the node of the event.
const CauseEvent Cause = "event"

// The causes on the way to a broker.
const (
	CauseNetworkDelay Cause = "networkDelay"
	CausePacketLoss   Cause = "packetLoss" // the network drops packets or connections, up to a partition
	CauseBandwidth    Cause = "bandwidth"  // the link is full
	CauseProxy        Cause = "proxy"
)

// The causes in a broker's process or machine.
const (
	CauseDisk         Cause = "disk" // writes, flushes or reads are slow or stall
	CauseDiskFull     Cause = "diskFull"
	CauseBrokerCPU    Cause = "brokerCPU"
	CausePauses       Cause = "pauses"     // the whole process pauses, as for garbage collection
	CauseOpenFiles    Cause = "openFiles"  // the process can open no more files or connections
	CauseClock        Cause = "clock"      // the machine's clock is wrong, or has jumped
	CauseNoResponse   Cause = "noResponse" // the process is down or hangs
	CauseFailover     Cause = "failover"   // another replica has become the master
	CauseOtherTraffic Cause = "otherTraffic"
)

// The causes in the parts and the configuration of a broker.
const (
	CauseSendThreads  Cause = "sendThreads"
	CausePullThreads  Cause = "pullThreads"
	CauseReplication  Cause = "replication"  // a slave runs, but confirms slowly or not at all
	CauseSlaveDown    Cause = "slaveDown"    // a slave is frozen or gone
	CauseDispatch     Cause = "dispatch"     // stored messages reach the consume queues late
	CauseTimers       Cause = "timers"       // the service that delivers delayed messages is behind
	CauseUnregistered Cause = "unregistered" // the broker runs, but the name servers do not list it
	CausePermission   Cause = "permission"   // of the broker, the topic, the group or the account
	CauseSetting      Cause = "setting"      // the evidence names it
)

// The causes in a topic.
const (
	CauseHotQueue         Cause = "hotQueue"
	CauseUnreadableQueues Cause = "unreadableQueues"
	CauseUnevenRoute      Cause = "unevenRoute"
	CauseRouteChange      Cause = "routeChange"
)

// The causes in a consumer group, and the cause in rmqbench or its machine.
const (
	CauseConsumerThreads Cause = "consumerThreads"
	CauseSlowMember      Cause = "slowMember"
	CauseIdleMembers     Cause = "idleMembers"     // there are more members than queues
	CauseFallsBehind     Cause = "fallsBehind"     // an application's group consumes less than arrives
	CauseFailingHandlers Cause = "failingHandlers" // of an application's group
	CauseMemberLeft      Cause = "memberLeft"      // an application's group has lost a member
	CauseGenerator       Cause = "generator"
)

// IsInLoad reports whether the cause lies in the workload, the application or the generator, rather than in the cluster.
func (c Cause) IsInLoad() bool {
	switch c {
	case CauseHotQueue, CauseConsumerThreads, CauseSlowMember, CauseIdleMembers, CauseFallsBehind, CauseFailingHandlers,
		CauseMemberLeft, CauseGenerator:
		return true
	}
	return false
}

// Breakdown splits the mean latency of the successful messages of one phase and broker into stages.
type Breakdown struct {
	Phase  string `json:"phase"`
	Broker string `json:"broker"` // "unattributed" if the driver does not report the broker
	// Send adds up to the mean send latency. Receive continues from the acknowledgement to the end of the handler, and is
	// empty without consumers.
	Send    []LatencyPart `json:"send"`
	Receive []LatencyPart `json:"receive,omitempty"`
}

// LatencyPart is the mean time in one stage, or in several that the evidence cannot separate.
type LatencyPart struct {
	Stages []Stage `json:"stages"`
	Micros int64   `json:"micros"`
}

// Stage is a step in the path of a message.
type Stage string

// The stages, in the order of the path.
const (
	StageGenerator   Stage = "generator"
	StageNetwork     Stage = "network"
	StageProxy       Stage = "proxy"
	StageQueue       Stage = "queue" // the broker's request queue, including pauses of the broker's process
	StageStore       Stage = "store" // storing and flushing
	StageReplication Stage = "replication"
	StageDelivery    Stage = "delivery"
	StageConsumer    Stage = "consumer" // fetched, and waiting for a thread
	StageProcessing  Stage = "processing"
)

// Size is what a consumer group needs to keep up. What can stay as it is, is absent.
type Size struct {
	Members int `json:"members,omitempty"`
	Threads int `json:"threads,omitempty"` // of each member
	Queues  int `json:"queues,omitempty"`  // of its topic, on all brokers together
	// Factor multiplies the threads of all members together, if their number is not known.
	Factor float64 `json:"factor,omitempty"`
}
