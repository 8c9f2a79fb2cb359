//go:build e2e || diagnosis

// Package diagnosis tests the findings of rmqbench from outside. It slows a cluster down in a known way, gives a run
// only the cluster's address, and compares the findings with the truth. It knows nothing of the rules behind them.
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
	"rmqbench/results"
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

func (t target) supports(cause results.Cause) bool {
	version4 := strings.HasPrefix(string(t), "4.")
	if cause == results.CauseSendThreads { // elsewhere a send thread never waits, so that one is enough at a low rate
		return t != refbroker && !version4
	}
	return cause != results.CauseProxy || !version4
}

// layout is what a running cluster cannot change. All cases with the same layout share a cluster.
type layout string

const (
	plain   layout = "plain"   // ASYNC_FLUSH, and a proxy if the target has one
	durable layout = "durable" // SYNC_FLUSH, and a slave for each master

	// In these two, a send thread waits for the flush. Broker-b has a single one, or both masters have.
	oneThreadOnB   layout = "oneThreadOnB"
	oneThreadOnAll layout = "oneThreadOnAll"
)

var masters = []string{"broker-a", "broker-b"}

func slaveOf(master string) string { return master + "-s" }

func loadProfile(t *testing.T, on target, l layout) *profiles.Profile {
	settings := map[string]string{"flushDiskType": "SYNC_FLUSH", "mappedFileSizeCommitLog": "134217728"}
	text := on.profileHeader() +
		"name: blind\nnodes:\n- {name: namesrv, role: namesrv}\n- {name: broker-a, role: broker}\n- {name: broker-b, role: broker}\n"
	switch l {
	case plain:
		settings["flushDiskType"] = "ASYNC_FLUSH"
		if on.supports(results.CauseProxy) {
			text += "- {name: proxy, role: proxy}\n"
		}
	case durable:
		settings["brokerRole"] = "SYNC_MASTER"
		settings["inSyncReplicas"] = "2"
		for _, m := range masters {
			text += fmt.Sprintf("- {name: %s, role: broker, settings: {brokerName: %s, brokerId: 1, brokerRole: SLAVE}}\n", slaveOf(m), m)
		}
	case oneThreadOnB, oneThreadOnAll:
		settings["asyncSendEnable"] = "false"
		settings["sendMessageThreadPoolNums"] = "1"
	}

	p := harness.Profile(t, writeFile(t, t.TempDir(), "blind.yaml", text), settings)
	if l == oneThreadOnB {
		p.Nodes[1].Settings = map[string]string{"sendMessageThreadPoolNums": "16"}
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

// injectedFaults put each node into a network namespace of its own, and intercept the brokers' sync calls.
var injectedFaults = []faults.Action{faults.Delay, faults.Loss, faults.SlowDisk}

// startCluster skips the test if the machine cannot inject the faults.
func startCluster(t *testing.T, on target, l layout, actions ...faults.Action) *cluster {
	p := loadProfile(t, on, l)
	for _, a := range actions {
		if why := p.Unsupported(string(a)); !why.IsZero() {
			t.Skip(why)
		}
	}

	access, err := wire.NewAccess("", "", false, "")
	harness.Must(t, err)
	return &cluster{harness.StartProfile(t, p, profiles.Options{Admin: access, Faults: actions}), access}
}

func (c *cluster) node(name string) profiles.Node {
	nodes := c.Nodes()
	return nodes[slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Name == name })]
}

func (c *cluster) admin(node string) admin.Client { return admin.At(c.access, c.node(node).Address) }

// awaitMessages waits until a run has stored n messages in a topic of its workload, and returns the longest queue.
func (c *cluster) awaitMessages(t *testing.T, run *harness.Process, topic string, n int64) (longest string) {
	eventually.NoError(t, func() error {
		if run.Exited() {
			t.Fatalf("the run ended before it had sent %d messages:\n%s", n, run.Output)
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

		var total, maxLength int64
		for _, m := range masters {
			stats, err := c.admin(m).TopicStats(ctx, topics[i])
			if err != nil {
				return err
			}

			for q, offsets := range stats.OffsetTable {
				total += offsets.MaxOffset
				if offsets.MaxOffset > maxLength {
					maxLength = offsets.MaxOffset
					longest = fmt.Sprintf("%s/%d", m, q.QueueID)
				}
			}
		}

		return harness.Expect(total >= n, "%d of %d messages are stored", total, n)
	})
	return longest
}
