package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/sysmon"
)

const (
	benchTopic  = "bench"
	benchQueues = 8
)

// Names of targets.
const (
	goName     = "go"    // the refbroker of the working tree
	oldName    = "old"   // that of the commit of -old
	javaPrefix = "java-" // followed by the version
	limitName  = "limit" // shows the upper limit of the machine
)

// target is one broker with the other nodes of its profile, or the limit.
type target struct {
	name            string
	kind            profiles.Kind     // "" for the limit
	version         string            // of Java's RocketMQ
	heap            string            // of each Java broker and proxy from the next start on, "2g"; "": see defaultHeap
	liveJavaTargets int               // how many Java targets are alive at the same time
	dir             string            // its data
	settings        map[string]string // of its brokers from the next start on; at first those of the stage
	bench           *bench
	stage           *stage // nil for the limit

	cluster profiles.Cluster // nil while it is stopped
	broker  profiles.Node    // the first one
	driver  driver.Driver
	admin   *wire.Admin
	client  *remoting.Client // for administrative requests

	label   string           // the row and the round that are being measured
	warming bool             // the measurement belongs to the warm-up
	notWarm []string         // rows whose warm-up reached its time limit
	freeze  *profiles.Effect // nil unless the broker is frozen

	disk      *os.File // of the limit that is a bare disk
	stopLimit func()   // stops the limit

	bareLoop *bareLoop // of clientStage

	checkpoint      []byte        // the file from which each round of the recovery row starts; nil: there is none
	timerScheduling time.Duration // how long the last measurement of the timer row took to schedule its messages
}

func (t *target) isJava() bool { return t.kind == profiles.Java }

// nodes returns the nodes that are running.
func (t *target) nodes() []profiles.Node {
	if t.cluster == nil {
		return nil
	}
	return t.cluster.Nodes()
}

// profile returns the target's profile for its stage.
func (t *target) profile() (*profiles.Profile, error) {
	p, err := profiles.Load(string(t.kind) + "-" + cmp.Or(t.stage.profile, "single"))
	if err != nil {
		return nil, err
	}
	if t.stage.adjust != nil {
		t.stage.adjust(p)
	}
	if !t.isJava() {
		return p, nil
	}

	servers := len(p.Nodes) - 1 // all but the name server
	if servers == 1 {
		keepRegistered(p)
	}

	p.Java.Heap = cmp.Or(t.heap, defaultHeap(t.bench.machine.MemoryBytes, t.liveJavaTargets*servers))
	return p, p.Java.SetVersion(t.version)
}

// defaultHeap returns the heap for each of a number of JVMs. It is the 8 GiB of runbroker.sh, unless the heaps would take
// more than half of the memory: they are touched at startup, and every broker depends on the page cache.
func defaultHeap(memory int64, jvms int) string {
	return fmt.Sprintf("%dg", max(1, min(8, memory/2/int64(jvms)>>30)))
}

// start starts the nodes on the target's directory.
func (t *target) start(ctx context.Context) error {
	p, err := t.profile()
	if err != nil {
		return err
	}

	o := profiles.Options{
		Command:   []string{t.bench.program(t.name)},
		Data:      t.dir,
		Overrides: t.settings,
		Pprof:     t.isProfiled(),
	}
	if len(p.Nodes) > 2 { // with Admin, a proxy or a slave starts only after the master has registered
		o.Admin = wire.Access{}
	}
	if t.cluster, err = p.Start(ctx, o); err != nil {
		return err
	}

	t.bench.jvm = cmp.Or(t.cluster.Settings()["java.machine"], t.bench.jvm)
	nodes := t.nodes()
	t.broker = nodes[slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Role == profiles.RoleBroker })]
	return t.connect(t.cluster.NameServers())
}

// startWithTopic starts the broker unless it is running, and returns when a topic of benchQueues queues is in its route.
func (t *target) startWithTopic(ctx context.Context, topic string) error {
	if t.cluster == nil {
		if err := t.start(ctx); err != nil {
			return err
		}
	}
	return t.createTopic(ctx, topic, benchQueues)
}

// newClient returns a client with the header encoding of the measured requests.
func (t *target) newClient() *remoting.Client {
	encoding := protocol.JSON
	if t.bench.binary {
		encoding = protocol.Binary
	}
	return remoting.NewClient(remoting.ClientOptions{Encoding: encoding})
}

func (t *target) connect(names []string) (err error) {
	t.client = remoting.NewClient(remoting.ClientOptions{Encoding: protocol.Binary, Timeout: time.Minute})
	if t.driver, err = wire.New(wire.Options{NameServers: names, JSONHeaders: !t.bench.binary}); err != nil {
		return err
	}
	t.admin, err = wire.NewAdmin(wire.Options{NameServers: names})
	return err
}

// stopTimeout bounds a graceful shutdown, which flushes the broker's data.
const stopTimeout = 60 * time.Second

// stop stops the broker gracefully, and keeps its data.
func (t *target) stop() error { return t.stopWithin(stopTimeout) }

// stopWithin stops the nodes, and kills those that take longer.
func (t *target) stopWithin(timeout time.Duration) error {
	if t.bareLoop != nil {
		t.bareLoop.stop()
		t.bareLoop = nil
	}

	if t.client != nil {
		t.client.Close()
		t.driver.Close() //nolint:errcheck // no request is outstanding
		t.admin.Close()  //nolint:errcheck // the same
		t.client = nil
	}

	if t.cluster == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	err := t.cluster.Stop(ctx)
	t.cluster = nil
	t.freeze = nil
	return err
}

// kill ends the broker with SIGKILL, and keeps its data.
func (t *target) kill() error {
	if err := syscall.Kill(t.broker.PID, syscall.SIGKILL); err != nil {
		return fmt.Errorf("killing the broker: %w", err)
	}
	return t.stop()
}

// remove kills the target and deletes its data.
func (t *target) remove() {
	t.stopWithin(0) //nolint:errcheck // its data is not needed
	if t.dir != "" {
		os.RemoveAll(t.dir) //nolint:errcheck // it is in a temporary directory
	}
}

// readyTimeout is how long a broker may take to register with its name server, or to dispatch its messages.
const readyTimeout = 60 * time.Second

// createTopic creates a topic. It retries, because a broker that has just started may be slow, or not registered yet.
func (t *target) createTopic(ctx context.Context, name string, queues int) error {
	return retry(ctx, func() error {
		_, err := t.admin.CreateTopic(ctx, name, queues, "")
		return err
	})
}

// countMessages returns how many messages a broker has ever stored in the queues of a topic.
func (t *target) countMessages(ctx context.Context, broker profiles.Node, topic string, queues int) (sum int64, _ error) {
	for q := range int32(queues) {
		end, err := admin.At(t.client, broker.Address).MaxOffset(ctx, &protocol.TopicQueueRequestHeader{Topic: topic, QueueID: q})
		if err != nil {
			return 0, err
		}
		sum += end
	}
	return sum, nil
}

// awaitReadable waits until the queues of a topic hold exactly this many messages, on the master and on any slave.
func (t *target) awaitReadable(ctx context.Context, topic string, queues int, messages int64) error {
	for _, n := range t.nodes() {
		if n.Role != profiles.RoleBroker {
			continue
		}

		err := retry(ctx, func() error {
			sum, err := t.countMessages(ctx, n, topic, queues)
			if err == nil && sum != messages {
				err = fmt.Errorf("%s has %d messages, not %d", n.Name, sum, messages)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("waiting until all messages of %s are readable: %w", topic, err)
		}
	}

	return nil
}

// diskReads returns the bytes that the broker has read from the disk since a monitor's last sample, through its mappings too.
func (t *target) diskReads(usage *sysmon.Monitor) int64 {
	return usage.Sample()[t.broker.Name].ReadBytes
}

// memory returns the broker's anonymous and file-backed RSS, in MB.
func (t *target) memory() (anon, file float64, err error) {
	n := sysmon.New(t.servers).Nodes()[0]
	if n.RSSBytes == 0 {
		err = fmt.Errorf("the RSS of %s cannot be read", n.Name)
	}
	return float64(n.AnonBytes) / 1e6, float64(n.FileBytes) / 1e6, err
}
