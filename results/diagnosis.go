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

// Finding is one reason for which a run was slow.
type Finding struct {
	Cause Cause `json:"cause"`
	// Where names the broker, the proxy's address, the consumer group, the topic or "generator", as the Cause implies.
	// Where is "cluster" if there are several brokers and all are affected equally.
	Where string `json:"where"`
	// Part is the slave ("broker-a/1"), the queue ("broker-a/3") or the number of the member, if the cause lies in a
	// single slave, queue or member.
	Part     string       `json:"part,omitempty"`
	Phase    string       `json:"phase,omitempty"` // in which the evidence was measured
	What     i18n.Message `json:"what"`            // a short statement that does not repeat Where
	Evidence i18n.Message `json:"evidence"`
	NextStep i18n.Message `json:"nextStep"`
}

// Message returns the whole finding as one sentence.
func (f Finding) Message() i18n.Message {
	return i18n.Coded("finding", "%s: %s (%s); %s", f.Where, f.What, f.Evidence, f.NextStep)
}

// WholeCluster is the Finding.Where of a cause that affects all brokers.
const WholeCluster = "cluster"

// Cause is the kind of a Finding.
type Cause string

// The causes in a broker, or on the network path to the broker.
const (
	CauseDisk         Cause = "disk"
	CauseNetworkDelay Cause = "networkDelay"
	CausePacketLoss   Cause = "packetLoss"
	CauseReplication  Cause = "replication" // a synchronous slave confirms slowly
	CauseSlaveDown    Cause = "slaveDown"   // a slave is frozen or gone
	CauseBrokerCPU    Cause = "brokerCPU"
	CausePauses       Cause = "pauses"
	CauseSendThreads  Cause = "sendThreads"
	CauseNoResponse   Cause = "noResponse"  // a master does not respond to probes
	CauseUnexplained  Cause = "unexplained" // the broker is slow, and the evidence does not say why
	CauseProxy        Cause = "proxy"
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
	CauseIdleMembers     Cause = "idleMembers" // there are more members than queues
	CauseGenerator       Cause = "generator"
)

// IsInLoad reports whether the cause lies in the workload or the generator, rather than in the cluster.
func (c Cause) IsInLoad() bool {
	return c == CauseHotQueue || c == CauseConsumerThreads || c == CauseSlowMember || c == CauseIdleMembers || c == CauseGenerator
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
