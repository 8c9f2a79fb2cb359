//go:build diagnosis

package diagnosis

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

var (
	failingSends = []results.Symptom{results.SymptomFailingSends}
	stalledSends = []results.Symptom{results.SymptomStalls, results.SymptomFailingSends}
	slowSends    = []results.Symptom{results.SymptomSlowSends, results.SymptomStalls, results.SymptomFailingSends}
	missingSends = []results.Symptom{results.SymptomNoSends, results.SymptomFailingSends}
	slowDelivery = []results.Symptom{results.SymptomSlowDelivery}
	// A fault of a link delays the responses to consumers as well as those to producers.
	slowTraffic = append([]results.Symptom{results.SymptomSlowDelivery}, slowSends...)
)

// developmentCauses are those with which the rules may be tuned. The trials of a layout run in this order.
var developmentCauses = []cause{
	{"frozenFileSystem", threeSizes, stalledSends, trueCauses{results.CauseDisk: nil}, freezeStore},
	{"fullCollections", threeSizes, stalledSends, trueCauses{results.CausePauses: nil}, collectFullHeap},
	{"dispatchStall", threeSizes, slowDelivery, trueCauses{results.CauseDispatch: nil, results.CauseDisk: nil}, stallDispatch},
	{"backlogReplay", threeSizes, slowTraffic, replayCauses, replayBacklog},
	{"packetLoss", threeSizes, slowTraffic, trueCauses{results.CausePacketLoss: nil}, losePackets},
	{"bandwidthLimit", allSizes, slowTraffic, trueCauses{results.CauseBandwidth: nil}, limitBandwidth},
	{"memoryLimit", allSizes, slowSends, trueCauses{"memory": nil}, limitMemory}, // no finding can name it
	{"fullDisk", threeSizes, failingSends, trueCauses{results.CauseDiskFull: nil}, fillDisk},
	{"unregistered", threeSizes, missingSends, trueCauses{results.CauseUnregistered: nil}, unregisterBroker},
	{"clockSkew", threeSizes, nil, trueCauses{results.CauseClock: nil}, skewClock},
	{"slowReplication", allSizes, slowSends, trueCauses{results.CauseReplication: nil}, slowDownReplication},
	{"slaveNotReplicating", threeSizes, failingSends, trueCauses{results.CauseReplication: nil}, blockReplication},
	{"slaveKilled", threeSizes, failingSends, trueCauses{results.CauseSlaveDown: nil}, killSlave},

	// These causes lie in the workload or were known beforehand, and have a single size.
	{"hotQueue", []size{moderate}, slowDelivery, trueCauses{results.CauseHotQueue: nil}, heatQueue},
	{"consumerThreads", []size{moderate}, slowDelivery, trueCauses{results.CauseConsumerThreads: nil}, limitConsumerThreads},
	{"slowMember", []size{moderate}, slowDelivery, trueCauses{results.CauseSlowMember: nil}, addSlowMember},
	{"idleMembers", []size{moderate}, slowDelivery, trueCauses{results.CauseIdleMembers: nil}, addIdleMembers},
	{"generator", []size{moderate}, slowTraffic, trueCauses{results.CauseGenerator: nil}, overworkGenerator},
	{"proxy", []size{moderate}, slowTraffic, trueCauses{results.CauseProxy: nil}, moveProxyAway},
	{"sendThreads", []size{overload}, slowSends, sendThreadCauses, limitSendThreads},

	// This one comes last, because it leaves a master that has recovered from a crash.
	{"masterCrash", threeSizes, missingSends, trueCauses{results.CauseNoResponse: nil}, killMaster},
}

var (
	replayCauses = trueCauses{
		results.CauseOtherTraffic: {otherTopic, otherGroup},
		results.CauseBandwidth:    {otherTopic, otherGroup},
	}
	sendThreadCauses = trueCauses{
		results.CauseSendThreads: nil,
		results.CauseSetting:     {"sendMessageThreadPoolNums", "asyncSendEnable"},
	}
)

// freezeStore blocks the writes to a broker's file system again and again, as snapshots and a stalling disk do.
func freezeStore(tr *trial) {
	const period = 4 * time.Second
	length := bySize[time.Duration](tr, 250, 500, 1500) * time.Millisecond

	tr.describe("frozen for %s every %s", length, period)
	tr.addStep(time.Second, func(t *testing.T, c *cluster) {
		freezePeriodically(t, c.dataDir(tr.broker), length, period)
	})
}

func collectFullHeap(tr *trial) {
	const period = 3 * time.Second
	objects := bySize(tr, 600_000, 2_000_000, 5_000_000)
	start := bySize(tr, throughout, throughout, time.Second)

	var broker jvm
	tr.describe("a full collection every %s with %d more live objects, %s", period, objects, describeStart(start))
	tr.addStep(throughout, func(t *testing.T, c *cluster) {
		broker = attachJVM(t, c.node(tr.broker).PID)
		broker.fillHeap(t, objects)
	})
	tr.addStep(start, func(t *testing.T, _ *cluster) { repeat(t, period, broker.collect) })
}

// stallDispatch blocks the writes to the disk of the consume queues. The commit log is on another one, so sends go on.
func stallDispatch(tr *trial) {
	const period = 4 * time.Second
	length := bySize[time.Duration](tr, 500, 1500, 3000) * time.Millisecond

	tr.drain = 4 * time.Second
	tr.describe("consume queues frozen for %s every %s", length, period)
	tr.addStep(time.Second, func(t *testing.T, c *cluster) {
		freezePeriodically(t, filepath.Join(c.dataDir(tr.broker), consumeQueueDir), length, period)
	})
}

// replayBacklog lets another group read old messages as fast as a broker's link allows. Both masters have the same link,
// which is ample for the run alone.
func replayBacklog(tr *trial) {
	const bitsPerSecond, bodySize = 40_000_000, 32 << 10
	members := bySize(tr, 2, 4, 12)
	start := bySize(tr, throughout, 3*time.Second, throughout)

	tr.describe("%d members of %s replay %s over 40 Mbit/s, %s", members, otherGroup, otherTopic, describeStart(start))
	tr.addStep(throughout, func(t *testing.T, c *cluster) {
		// The backlog outlasts the run.
		const messages = 20 * bitsPerSecond / 8 / bodySize
		c.createOtherTopic(t, tr.broker, members)
		harness.Must(t, c.newProducer(t, tr.broker, otherTopic, members, bodySize).sendAll(t.Context(), messages, 8))

		for _, m := range masters {
			c.limitLink(t, m, fromPort, c.port(m), bitsPerSecond, 500*time.Millisecond)
		}
	})
	tr.addStep(start, func(t *testing.T, c *cluster) { c.startOtherGroup(t, tr.broker, members) })
}

func losePackets(tr *trial) {
	share := bySize(tr, 0.02, 0.06, 0.15)
	start := bySize(tr, throughout, throughout, 3*time.Second)

	tr.describe("%.0f%% each way, %s", 100*share, describeStart(start))
	tr.addFault(start, faults.Fault{Action: faults.Loss, Target: tr.broker, Peers: clients, Share: share})
}

const largeBody = 16 << 10

// useLargeBodies returns the bits per second of the bodies that each master gets.
func (s *scenario) useLargeBodies() (bitsPerSecond float64) {
	s.producerKeys = append(s.producerKeys, fmt.Sprintf("size: %dB", largeBody))
	return float64(s.rate * largeBody * 8 / len(masters))
}

// limitBandwidth narrows the link to a broker. Except under overload, the link carries the mean rate, but not the bursts.
func limitBandwidth(tr *trial) {
	tr.process = "poisson"
	factor := bySize(tr, 1.3, 1.18, 1.1, 0.6)
	limit := factor * tr.useLargeBodies()

	tr.describe("%.1f Mbit/s, or %.0f%% of the bodies' rate", limit/1e6, 100*factor)
	tr.addStep(throughout, func(t *testing.T, c *cluster) {
		c.limitLink(t, tr.broker, toPort, c.port(tr.broker), limit, 500*time.Millisecond)
	})
}

// limitMemory leaves a broker so little page cache that it cannot store a message until older ones are written back and
// their pages reclaimed. The broker flushes twice a second, so less than half a second of messages is an overload.
func limitMemory(tr *trial) {
	seconds := bySize(tr, 1.4, 1.1, 0.7, 0.35)
	cache := int64(seconds * tr.useLargeBodies() / 8)

	tr.describe("%d KiB of page cache, or %.2f s of bodies, from 2s on", cache>>10, seconds)
	tr.addStep(2*time.Second, func(t *testing.T, c *cluster) {
		// The limit ends with the load, because the run would take a minute to delete its topic.
		t.Run("limit", func(t *testing.T) {
			limitPageCache(t, c.node(tr.broker).PID, cache)
			time.Sleep(tr.duration - 2*time.Second)
		})
	})
}

// fillDisk lets another file take the space on a broker's disk. A run does not start on a disk that is full already.
func fillDisk(tr *trial) {
	start := bySize[time.Duration](tr, 8, 5, 1) * time.Second

	tr.args = append(tr.args, "--set", "maxDisk=100%")
	tr.describe("93%% full %s", describeStart(start))
	tr.addStep(throughout, func(t *testing.T, c *cluster) {
		awaitUptime(t, c.node(tr.broker).PID, 65*time.Second) // Java does not look at its disk during the first minute
	})
	tr.addStep(start, func(t *testing.T, c *cluster) { occupyDisk(t, c.dataDir(tr.broker), 0.93) })
}

// unregisterBroker cuts a running broker off from the name server, which then drops it. The name server would do so after
// two minutes, or at once when a connection is reset or a stale request to unregister arrives. The test sends that request.
func unregisterBroker(tr *trial) {
	start := bySize[time.Duration](tr, 6, 4, 1) * time.Second

	tr.useJavaClient()
	tr.describe("not in the route %s", describeStart(start))
	tr.addStep(start, func(t *testing.T, c *cluster) {
		config, err := c.admin(tr.broker).Config(t.Context(), admin.Broker)
		harness.Must(t, err)

		t.Cleanup(func() { // a broker registers whenever this key is set
			eventually.NoError(t, func() error {
				return c.admin(tr.broker).UpdateConfig(context.Background(), admin.Broker, "brokerPermission", "6")
			})
		})
		c.inject(t, faults.Fault{Action: faults.Partition, Target: tr.broker, Peers: []string{"namesrv"}})

		_, err = c.admin("namesrv").Do(t.Context(), protocol.NewRequest(protocol.CodeUnregisterBroker,
			&protocol.UnregisterBrokerRequestHeader{
				ClusterName: config["brokerClusterName"], BrokerName: tr.broker, BrokerAddr: c.node(tr.broker).Address,
			}))
		harness.Must(t, err)
	})
}

// skewClock sets a broker's clock, so that its timers expire too early or too late.
func skewClock(tr *trial) {
	offset := bySize[time.Duration](tr, 3, -4, 6) * time.Second
	start := bySize(tr, 5*time.Second, throughout, throughout)

	tr.layout = ownClocks
	tr.useTimers()
	tr.Symptoms = []results.Symptom{results.SymptomEarlyDelivery}
	if offset < 0 {
		tr.Symptoms = slowDelivery
	}

	tr.describe("clock off by %s %s", offset, describeStart(start))
	tr.addStep(start, func(t *testing.T, c *cluster) { c.shiftClock(t, tr.broker, offset) })
}

// slowDownReplication moves a synchronous slave far away. Under overload, the link to the slave is too narrow instead.
func slowDownReplication(tr *trial) {
	tr.layout = replicated
	if tr.Size == overload {
		limit := 0.7 * tr.useLargeBodies()
		tr.Causes = trueCauses{results.CauseReplication: nil, results.CauseBandwidth: {"slave", "replica"}}
		tr.describe("%.1f Mbit/s to the slave, or 70%% of the bodies' rate", limit/1e6)
		tr.addStep(throughout, func(t *testing.T, c *cluster) {
			c.limitLink(t, tr.broker, fromPort, c.replicationPort(tr.broker), limit, 100*time.Millisecond)
		})
		return
	}

	delay := bySize[time.Duration](tr, 10, 30, 100) * time.Millisecond
	start := bySize(tr, throughout, 4*time.Second, throughout)
	tr.describe("%s each way to the slave, %s", delay, describeStart(start))
	tr.addFault(start, faults.Fault{Action: faults.Delay, Target: tr.broker, Peers: []string{slaveOf(tr.broker)}, By: delay})
}

// blockReplication closes the replication port in a firewall. The slave goes on running, and stays in the route.
func blockReplication(tr *trial) {
	start := bySize(tr, 8*time.Second, 4*time.Second, throughout)

	tr.layout = replicated
	tr.describe("replication port blocked %s", describeStart(start))
	tr.addStep(start, func(t *testing.T, c *cluster) { c.blockPort(t, tr.broker, c.replicationPort(tr.broker)) })
}

func killSlave(tr *trial) {
	start := bySize(tr, 8*time.Second, 4*time.Second, throughout)

	tr.layout = replicated
	tr.restartsNode = true
	tr.describe("synchronous slave dead %s", describeStart(start))
	tr.addFault(start, faults.Fault{Action: faults.Kill, Target: slaveOf(tr.broker)})
}

func killMaster(tr *trial) {
	start := bySize[time.Duration](tr, 8, 5, 1) * time.Second

	tr.restartsNode = true
	tr.describe("dead %s", describeStart(start))
	tr.addFault(start, faults.Fault{Action: faults.Kill, Target: tr.broker})
}

// heatQueue gives the first key half of the messages, while the consumer can handle 30% of them in one queue.
func heatQueue(tr *trial) {
	tr.Where = tr.topic
	tr.consumerKeys = []string{"mode: orderly"}
	tr.processing = time.Second / time.Duration(tr.rate*30/100)
	tr.producerKeys = []string{"ordered: true", "keys: {kind: zipf, count: 1000, exponent: 1.8}"}
	tr.describe("ordered keys with the exponent 1.8")
}

func limitConsumerThreads(tr *trial) {
	tr.Where = tr.group
	tr.threads = pick(tr.scenario, 1, 2, 4, 8)
	tr.overloadMembers(tr.members, 1.5)
	tr.describe("the threads get 150%% of what they can handle")
}

func addSlowMember(tr *trial) {
	tr.Where = tr.group
	tr.slowDownMember()
	tr.describe("one of %d members is slow", tr.members)
}

// addIdleMembers makes a group that would keep up if all its members had a queue.
func addIdleMembers(tr *trial) {
	tr.Where = tr.group
	tr.queues = pick(tr.scenario, 1, 2)
	tr.threads = pick(tr.scenario, 2, 4, 8)

	active := tr.queues * len(masters)
	tr.members = 2 * active
	tr.overloadMembers(active, 1.4)
	tr.describe("%d members for %d queues", tr.members, active)
}

// overworkGenerator gives the generator one CPU, and more to compress than that can do.
func overworkGenerator(tr *trial) {
	tr.Where = "generator"
	tr.driver = "wire"
	tr.env = []string{"GOMAXPROCS=1"}
	tr.producerKeys = []string{"size: 1MiB", "compression: zlib", "content: zero"}
	tr.describe("one CPU compresses %d MiB/s", tr.rate)
}

// moveProxyAway puts a long way between the proxy and the brokers.
func moveProxyAway(tr *trial) {
	const delay = 30 * time.Millisecond

	tr.useProxy()
	tr.describe("%s each way between the proxy and the brokers", delay)
	tr.addStep(throughout, func(_ *testing.T, c *cluster) { tr.Where = tr.endpoint(c) })
	tr.addFault(throughout, faults.Fault{Action: faults.Delay, Target: "proxy", Peers: masters, By: delay})
}

// limitSendThreads gives both masters an ordinary disk, which is fast enough if several threads share each flush.
func limitSendThreads(tr *trial) {
	const flush = 4 * time.Millisecond

	tr.layout = oneThread
	tr.Where = "broker-b"
	tr.rate = 600
	tr.threads = 20
	tr.describe("one send thread, which waits %s for each flush", flush)
	for _, m := range masters {
		tr.addFault(throughout, faults.Fault{Action: faults.SlowDisk, Target: m, By: flush})
	}
}
