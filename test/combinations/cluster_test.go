//go:build e2e

package combinations

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/tidwall/gjson"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// queues is the number of queues of every topic.
const queues = 2

// brokerFlags make the broker check open transactions several times in a short run, and keep it
// from rejecting sends on a busy machine. One file of the commit log holds all messages of a test.
var brokerFlags = []string{
	"--set", "broker.transactionTimeOut=500",
	"--set", "broker.transactionCheckInterval=500",
	"--set", "broker.transactionOpBatchInterval=100",
	"--set", "broker.brokerFastFailureEnable=false",
	"--set", "broker.osPageCacheBusyTimeOutMills=60000",
	"--set", "broker.mappedFileSizeCommitLog=5242880",
}

// cluster is a name server, a broker and a proxy that `rmqbench cluster up` has started, as in the
// guides. To a run, it is an external cluster.
type cluster struct {
	t   *testing.T
	dir string

	nameServerAddr, brokerAddr string
	grpcProxy, remotingProxy   string
	brokerPID                  int64

	nameServer, broker admin.Client
}

func startCluster(t *testing.T) *cluster {
	dir := shortTempDir(t)

	up := []string{"cluster", "up", "go-proxy", "--foreground", "--links=false", "--dir", dir}
	process := harness.Start(t, exec.Command(program(t), append(up, brokerFlags...)...))
	process.Await("is up at")
	t.Cleanup(func() { harness.Must(t, process.Stop(syscall.SIGINT)) })

	status, err := exec.Command(program(t), "cluster", "status", "--json", "--dir", dir).Output()
	harness.Must(t, err)
	field := func(node, path string) gjson.Result {
		return gjson.GetBytes(status, fmt.Sprintf("nodes.#(name==%q).%s", node, path))
	}

	client := remoting.NewClient(remoting.ClientOptions{Timeout: harness.Timeout})
	t.Cleanup(func() { client.Close() })

	c := &cluster{
		t:              t,
		dir:            dir,
		nameServerAddr: field("namesrv", "address").String(),
		brokerAddr:     field("broker-a", "address").String(),
		brokerPID:      field("broker-a", "pid").Int(),
		grpcProxy:      field("proxy", "endpoints.gRPC").String(),
		remotingProxy:  field("proxy", "endpoints.remoting").String(),
	}
	c.nameServer = admin.At(client, c.nameServerAddr)
	c.broker = admin.At(client, c.brokerAddr)
	return c
}

// shortTempDir is t.TempDir without the test's name, which is too long for the path of a socket.
func shortTempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "combinations")
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, os.RemoveAll(dir)) })
	return dir
}

func (c *cluster) createTopic(name, messageType string) {
	harness.Must(c.t, c.broker.CreateTopic(c.t.Context(), &protocol.CreateTopicRequestHeader{
		Topic:           name,
		ReadQueueNums:   queues,
		WriteQueueNums:  queues,
		Perm:            protocol.PermRead | protocol.PermWrite,
		TopicFilterType: "SINGLE_TAG",
		Attributes:      protocol.Some("+message.type=" + messageType),
	}))
	eventually.NoError(c.t, func() error {
		_, err := c.nameServer.Route(c.t.Context(), name)
		return err
	})
}

func (c *cluster) createGroup(name string, isOrderly bool) {
	group := protocol.NewSubscriptionGroupConfig(name)
	group.ConsumeMessageOrderly = isOrderly
	group.RetryMaxTimes = 11 // not the default, so that it shows if a run creates the group again
	harness.Must(c.t, c.broker.CreateGroup(c.t.Context(), &group))
}

func (c *cluster) commitOffsets(group, topic string, offset int64) {
	for queue := range int32(queues) {
		_, err := c.broker.CommitOffset(c.t.Context(), &protocol.UpdateConsumerOffsetRequestHeader{
			ConsumerGroup: group, Topic: topic, QueueID: queue, CommitOffset: offset,
		})
		harness.Must(c.t, err)
	}
}

func (c *cluster) readLag(group, topic string) (lag int64) {
	stats, err := c.broker.ConsumeStats(c.t.Context(), group, topic)
	harness.Must(c.t, err)
	for _, queue := range stats.OffsetTable {
		lag += queue.BrokerOffset - queue.ConsumerOffset
	}
	return lag
}

// readCommitLog returns all that the broker has stored, also in topics that a run has deleted.
func (c *cluster) readCommitLog() (messages []protocol.Message) {
	log, err := os.ReadFile(filepath.Join(c.dir, "data/broker-a/store/commitlog/00000000000000000000"))
	harness.Must(c.t, err)

	for {
		var message protocol.Message
		size, err := protocol.DecodeMessage(log, &message)
		if err != nil { // the rest of the file is not written yet
			return messages
		}
		messages = append(messages, message)
		log = log[size:]
	}
}

// anyTopic includes the system topics in which timers and open transactions wait.
const anyTopic = ""

// listLoad returns the key of each of the workload's messages in a topic, to whose name a run may
// have added a prefix and a suffix.
func (c *cluster) listLoad(topic string) (keys []string) {
	for _, message := range c.readCommitLog() {
		key := keyOf(message)
		if strings.HasPrefix(key, loadKeyPrefix) && strings.Contains(message.Topic, topic) {
			keys = append(keys, key)
		}
	}
	return keys
}

// countLoad counts the workload's messages in a topic, without their copies.
func (c *cluster) countLoad(topic string) int64 {
	keys := c.listLoad(topic)
	slices.Sort(keys)
	return int64(len(slices.Compact(keys)))
}

func keyOf(message protocol.Message) string {
	key, _ := protocol.Property(message.Properties, "KEYS")
	return strings.TrimSpace(key)
}

// settings has what no run may change, by descriptions such as "topic orders".
type settings map[string]any

func (c *cluster) readSettings() settings {
	ctx := c.t.Context()
	config, configErr := c.broker.Config(ctx, admin.Broker)
	topics, topicsErr := c.broker.TopicConfigs(ctx)
	groups, groupsErr := c.broker.GroupConfigs(ctx)
	offsets, offsetsErr := c.broker.ConsumerOffsets(ctx)
	modes, modesErr := c.broker.Do(ctx, protocol.NewRequest(protocol.CodeGetAllMessageRequestMode, nil))
	harness.Must(c.t, errors.Join(configErr, topicsErr, groupsErr, offsetsErr, modesErr))

	all := settings{"broker config": config}
	for name, topic := range topics.TopicConfigTable {
		all["topic "+name] = topic
		all["offsets of "+idleGroup+" in "+name] = offsets.OffsetTable[name+"@"+idleGroup]
	}
	for name, group := range groups.SubscriptionGroupTable {
		all["group "+name] = group
		all["request mode of "+name] = gjson.GetBytes(modes.Body,
			"messageRequestModeMap.@values.#."+name+".mode").Value()
	}
	return all
}

// checkUnchanged ignores new topics and groups, since the broker creates some on demand.
func (c *cluster) checkUnchanged(before settings) error {
	var changes []error
	after := c.readSettings()
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if diff := cmp.Diff(before[name], after[name]); diff != "" {
			changes = append(changes, fmt.Errorf("%s changed (-before +after):\n%s", name, diff))
		}
	}
	return errors.Join(changes...)
}

// listRunResources returns the topics and groups that runs have created, and not yet deleted.
func (c *cluster) listRunResources() []string {
	topics, topicsErr := c.broker.TopicConfigs(c.t.Context())
	groups, groupsErr := c.broker.GroupConfigs(c.t.Context())
	harness.Must(c.t, errors.Join(topicsErr, groupsErr))

	all := slices.Collect(maps.Keys(topics.TopicConfigTable))
	all = slices.AppendSeq(all, maps.Keys(groups.SubscriptionGroupTable))
	return slices.DeleteFunc(all, func(name string) bool {
		return !strings.Contains(name, "rmqbench-")
	})
}
