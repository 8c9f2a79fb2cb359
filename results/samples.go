package results

// Samples is the evidence for a Diagnosis that became available in one interval. docs/reference/diagnosis.md says how
// each part is obtained. Times are in microseconds.
type Samples struct {
	Nodes []NodeSample `json:"nodes,omitempty"`
	// Topology is set in the first interval, and whenever it has changed.
	Topology *Topology `json:"topology,omitempty"`
	// QueueLag has the uncommitted messages by consumer group, broker and queue ID. Topics with a count have none.
	QueueLag map[string]map[string][]int64 `json:"queueLag,omitempty"`
	// ReplicationLag is the mean of the bytes that the slowest slave had not confirmed, by broker. The value needs RocketMQ
	// 5.
	ReplicationLag map[string]int64 `json:"replicationLag,omitempty"`
	// Connections sums up the TCP connections of the generators by remote address. Only Linux provides these counters.
	Connections map[string]Connections `json:"connections,omitempty"`
	// Deliveries are reported every ten seconds and at the end, and cover the time since the previous report.
	Deliveries []DeliverySample `json:"deliveries,omitempty"`
	// Lateness is the mean time from the intended time to the call of the acknowledged sends, by broker.
	Lateness map[string]int64 `json:"lateness,omitempty"`
	// SendWindows are reported at the end.
	SendWindows []SendWindow `json:"sendWindows,omitempty"`
}

// The roles of a NodeSample.
const (
	RoleMaster     = "master"
	RoleSlave      = "slave"
	RoleNameServer = "namesrv"
	RoleProxy      = "proxy"
)

// NodeSample holds the responses of one node in an interval.
type NodeSample struct {
	Name    string `json:"name"` // "broker-a" for a master, "broker-a/1" for a slave, and otherwise the address
	Role    string `json:"role"`
	Broker  string `json:"broker,omitempty"`
	Address string `json:"address"`
	// Resolved is the key in Samples.Connections, if Address has a host name.
	Resolved string `json:"resolved,omitempty"`
	// RoundTrips holds the round-trip times of the probes, which are trivial requests at random times. Unanswered counts the
	// probes that timed out or had no connection.
	RoundTrips []int64 `json:"roundTrips,omitempty"`
	Unanswered int     `json:"unanswered,omitempty"`
	// Stats holds the runtime statistics that the broker provided, under the Stat keys.
	Stats map[string]float64 `json:"stats,omitempty"`
	// PutTimes counts the puts of the broker's latest period of statistics by their duration, as in "10~50ms".
	PutTimes map[string]int64 `json:"putTimes,omitempty"`
}

// The keys of NodeSample.Stats.
const (
	StatSendQueue     = "sendQueueSize"
	StatSendQueueWait = "sendQueueWaitMillis" // of the request at the head of the queue
	StatPullQueue     = "pullQueueSize"
	StatPullQueueWait = "pullQueueWaitMillis"
	StatPageCacheLock = "pageCacheLockMillis" // for how long the current append has held the commit log's lock
	StatUnflushed     = "unflushedBytes"
	StatUndispatched  = "undispatchedBytes"
	StatDiskUsage     = "diskUsedRatio" // of the commit log's file system
	StatLogEnd        = "commitLogBytes"
)

// Topology is what the routes and the workload say about the spread of the load.
type Topology struct {
	Masters []string        `json:"masters,omitempty"` // the sorted broker names of the cluster
	Topics  []TopicRoute    `json:"topics,omitempty"`  // none if routes cannot be read
	Groups  []GroupTopology `json:"groups,omitempty"`
}

// TopicRoute has the queues of a topic by broker name.
type TopicRoute struct {
	Name    string                 `json:"name"` // as in the workload
	Brokers map[string]QueueCounts `json:"brokers"`
}

// QueueCounts counts the queues that clients may use. A count is 0 if the permission is missing.
type QueueCounts struct {
	Write int `json:"write"`
	Read  int `json:"read"`
}

// GroupTopology describes a consumer group of the workload.
type GroupTopology struct {
	Name    string `json:"name"`
	Topic   string `json:"topic"`
	Members int    `json:"members"`
	Threads int    `json:"threads"` // of each member
	// Exclusive means that each queue is assigned to one member. Serial means that the messages of a queue are processed one
	// at a time.
	Exclusive bool `json:"exclusive,omitempty"`
	Serial    bool `json:"serial,omitempty"`
}

// Connections has the kernel's counters of some TCP connections in an interval.
type Connections struct {
	Sent          int64 `json:"sent"` // segments with data, like the next three
	Retransmitted int64 `json:"retransmitted,omitempty"`
	Received      int64 `json:"received"`
	OutOfOrder    int64 `json:"outOfOrder,omitempty"`
	MinRoundTrip  int64 `json:"minRoundTrip"`
}

// Plus returns the combined counters of c and o.
func (c Connections) Plus(o Connections) Connections {
	if c == (Connections{}) {
		return o
	}
	return Connections{
		c.Sent + o.Sent, c.Retransmitted + o.Retransmitted, c.Received + o.Received, c.OutOfOrder + o.OutOfOrder,
		min(c.MinRoundTrip, o.MinRoundTrip),
	}
}

// DeliverySample sums up the messages of one phase that a member received from a queue. Retries, delayed messages and
// messages of other senders are left out.
type DeliverySample struct {
	Phase  string `json:"phase"`
	Group  string `json:"group"`
	Member int    `json:"member"`
	Broker string `json:"broker"`
	Queue  int32  `json:"queue"` // -1 stands for several
	DeliveryTimes
}

// DeliveryTimes has sums over some deliveries, in microseconds.
type DeliveryTimes struct {
	Count      int64 `json:"count"`
	Latency    int64 `json:"latency"` // from the intended time to the handler
	Processing int64 `json:"processing"`
	// Waiting is the total time from the fetch to the handler, over a sample of Fetched messages. Both are 0 if the driver
	// does not report the time of the fetch.
	Fetched int64 `json:"fetched,omitempty"`
	Waiting int64 `json:"waiting,omitempty"`
	// UntilStored is the total time from the intended time to the store timestamp, over the Stored messages that have a
	// store timestamp. UntilStored and MinUntilStored include the offset of the broker's clock.
	Stored         int64 `json:"stored,omitempty"`
	UntilStored    int64 `json:"untilStored,omitempty"`
	MinUntilStored int64 `json:"minUntilStored,omitempty"`
}

// Add adds other deliveries.
func (t *DeliveryTimes) Add(o DeliveryTimes) {
	if o.Stored > 0 && (t.Stored == 0 || o.MinUntilStored < t.MinUntilStored) {
		t.MinUntilStored = o.MinUntilStored
	}

	t.Count += o.Count
	t.Latency += o.Latency
	t.Processing += o.Processing
	t.Fetched += o.Fetched
	t.Waiting += o.Waiting
	t.Stored += o.Stored
	t.UntilStored += o.UntilStored
}

// SendWindow says what limited a producer group with `arrivals: max` in a phase, in one generator.
type SendWindow struct {
	Phase string `json:"phase"`
	Group string `json:"group"`
	Max   int    `json:"max"` // sends in flight
	// ByTarget, ByGenerator and ByMax count the results of sends by what limited their round.
	ByTarget    int     `json:"byTarget"`
	ByGenerator int     `json:"byGenerator"`
	ByMax       int     `json:"byMax"`
	CPU         float64 `json:"cpu"`  // cores that the generator used
	CPUs        int     `json:"cpus"` // cores that the generator may use
}
