//go:build e2e || diagnosis

package diagnosis

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

func TestMain(m *testing.M) { harness.Main(m, 4) }

// target is refbroker, or a version of Apache RocketMQ.
type target string

const refbroker target = "refbroker"

// profileHeader returns the first lines of a profile whose nodes are the target's.
func (t target) profileHeader() string {
	if t == refbroker {
		return "kind: go\n"
	}
	return fmt.Sprintf("kind: java\njava: {version: %s, heap: 512m}\n", t)
}

// layout is what a running cluster cannot change. All trials with the same layout share a cluster.
type layout string

const (
	plain      layout = "plain"      // two masters with ASYNC_FLUSH
	replicated layout = "replicated" // ASYNC_FLUSH, and a synchronous slave for each master
	durable    layout = "durable"    // SYNC_FLUSH, and an asynchronous slave for each master
	proxied    layout = "proxied"    // plain, behind a proxy
	ownClocks  layout = "ownClocks"  // plain, and each node has a clock that the test can set
	oneThread  layout = "oneThread"  // SYNC_FLUSH, for which the send threads wait; broker-b has a single one
)

func slaveOf(master string) string { return master + "-s" }

func loadProfile(t *testing.T, on target, l layout) *profiles.Profile {
	settings := map[string]string{"flushDiskType": "ASYNC_FLUSH", "mappedFileSizeCommitLog": "134217728"}
	text := on.profileHeader() +
		"name: blind\nnodes:\n- {name: namesrv, role: namesrv}\n- {name: broker-a, role: broker}\n- {name: broker-b, role: broker}\n"
	if l == replicated || l == durable {
		for _, m := range masters {
			text += fmt.Sprintf("- {name: %s, role: broker, settings: {brokerName: %s, brokerId: 1, brokerRole: SLAVE}}\n", slaveOf(m), m)
		}
	}

	switch l {
	case replicated:
		settings["brokerRole"] = "SYNC_MASTER"
		settings["inSyncReplicas"] = "2"
	case durable:
		settings["flushDiskType"] = "SYNC_FLUSH"
	case proxied:
		text += "- {name: proxy, role: proxy}\n"
	case oneThread:
		settings["flushDiskType"] = "SYNC_FLUSH"
		settings["asyncSendEnable"] = "false"
		settings["sendMessageThreadPoolNums"] = "1"
	}

	p := harness.Profile(t, writeFile(t, t.TempDir(), "blind.yaml", text), settings)
	if l == oneThread {
		p.Nodes[1].Settings = map[string]string{"sendMessageThreadPoolNums": "16"}
	}

	if on != refbroker {
		// A production broker rejects sends when it is busy, and writes its GC log to memory and not to its disk.
		delete(p.Settings, "brokerFastFailureEnable")
		delete(p.Settings, "osPageCacheBusyTimeOutMills")
		p.Java.Options = append(p.Java.Options, "-Xlog:disable")
		p.Settings["cleanResourceInterval"] = "500" // by default, a broker may not look at its disk during a short run
	}

	return p
}

func writeFile(t testing.TB, dir, name, text string) (path string) {
	path = filepath.Join(dir, name)
	harness.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

type cluster struct {
	profiles.Cluster
	access wire.Access
}

// startCluster prepares the nodes for the faults in the options. It skips the test if the machine cannot inject them.
func startCluster(t *testing.T, on target, l layout, options profiles.Options) *cluster {
	p := loadProfile(t, on, l)
	for _, a := range options.Faults {
		if why := p.Unsupported(string(a)); !why.IsZero() {
			t.Skip(why)
		}
	}

	access, err := wire.NewAccess("", "", false, "")
	harness.Must(t, err)

	options.Admin = access
	return &cluster{harness.StartProfile(t, p, options), access}
}

// inject starts a fault, which ends with t.
func (c *cluster) inject(t *testing.T, f faults.Fault) {
	effect, err := c.Fault(t.Context(), f)
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, effect.Undo(context.Background())) })
}

func (c *cluster) node(name string) profiles.Node {
	nodes := c.Nodes()
	return nodes[slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Name == name })]
}

func (c *cluster) admin(node string) admin.Client { return admin.At(c.access, c.node(node).Address) }

// awaitFirstMessage waits until a run has stored a message in a topic of its workload.
func (c *cluster) awaitFirstMessage(t *testing.T, run *harness.Process, topic string) {
	eventually.NoError(t, func() error {
		if run.Exited() {
			t.Fatalf("the run ended before it had sent a message:\n%s", run.Output)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		topics, err := c.admin("namesrv").Topics(ctx)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(topics, func(name string) bool { return strings.Contains(name, topic) && name[0] != '%' })
		if i < 0 {
			return fmt.Errorf("%s is not among the topics %v", topic, topics)
		}

		for _, m := range masters {
			if stored, err := c.countMessages(ctx, m, topics[i]); err != nil || stored > 0 {
				return err
			}
		}

		return fmt.Errorf("%s is empty", topics[i])
	})
}

// countMessages returns the number of messages in the consume queues of a topic.
func (c *cluster) countMessages(ctx context.Context, broker, topic string) (n int64, err error) {
	stats, err := c.admin(broker).TopicStats(ctx, topic)
	for _, offsets := range stats.OffsetTable {
		n += offsets.MaxOffset
	}
	return n, err
}

// updateTopic creates or changes a topic, and waits until its route has all the brokers.
func (c *cluster) updateTopic(t *testing.T, topic string, brokers []string, write, read int32) {
	for _, b := range brokers {
		harness.Must(t, c.admin(b).CreateTopic(t.Context(), &protocol.CreateTopicRequestHeader{
			Topic: topic, WriteQueueNums: write, ReadQueueNums: read, Perm: protocol.PermRead | protocol.PermWrite,
			TopicFilterType: "SINGLE_TAG",
		}))
	}

	eventually.NoError(t, func() error {
		route, err := c.admin("namesrv").Route(t.Context(), topic)
		return harness.Expect(err == nil && len(route.QueueDatas) == len(brokers), "route %+v: %v", route, err)
	})
}
