//go:build java

package service

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

const twoMastersProfile = `
name: two-masters
kind: %s
nodes:
  - {name: namesrv, role: namesrv}
  - {name: broker-a, role: broker}
  - {name: broker-b, role: broker}
`

type cluster struct {
	profiles.Cluster
	admin   *wire.Admin
	masters []admin.Client
}

// clusterPool starts a cluster when the first trial needs it, and keeps it until its owner ends.
type clusterPool struct {
	owner   *testing.T
	mu      sync.Mutex
	started map[string]*cluster
}

// get returns the shared cluster of a kind. A cluster with two masters is for one trial only.
func (p *clusterPool) get(t *testing.T, kind string, hasTwoMasters bool) *cluster {
	p.mu.Lock()
	defer p.mu.Unlock()

	if hasTwoMasters {
		text := fmt.Appendf(nil, twoMastersProfile, kind)
		if kind == "java" {
			text = fmt.Appendf(text, "java: {version: %s, heap: 512m}\n", javadist.DefaultVersion)
		}

		profile := filepath.Join(t.TempDir(), "profile.yaml")
		harness.Must(t, os.WriteFile(profile, text, 0o600))
		return startCluster(t, profile)
	}

	if p.started[kind] == nil {
		p.started[kind] = startCluster(p.owner, kind+"-proxy")
	}
	return p.started[kind]
}

func startCluster(t *testing.T, profile string) *cluster {
	started := harness.StartCluster(t, profile, nil)
	operator, err := wire.NewAdmin(wire.Options{NameServers: started.NameServers()})
	harness.Must(t, err)
	t.Cleanup(func() { _ = operator.Close() })

	c := &cluster{Cluster: started, admin: operator}
	for _, node := range started.Nodes() {
		if node.Role == profiles.RoleBroker {
			c.masters = append(c.masters, operator.Node(node.Address))
		}
	}
	return c
}

func (tr *trial) queuesPerMaster() int32 { return int32(tr.size.Queues / len(tr.cluster.masters)) }

// provision creates the topic and the group, as they are when a service has run for a while.
func (tr *trial) provision() {
	ctx := tr.t.Context()
	tr.createTopic(tr.topic, tr.queuesPerMaster())

	// A heartbeat would create this topic too, but the client would find it up to 30 s later.
	if !tr.usesGRPC() && tr.kind != "broadcast" {
		tr.createTopic(protocol.PrefixRetry+tr.group, 1)
	}

	config := protocol.NewSubscriptionGroupConfig(tr.group)
	if tr.usesGRPC() && !tr.hasDefaultRetries {
		config.RetryMaxTimes = 1
	}

	for _, master := range tr.cluster.masters {
		harness.Must(tr.t, master.CreateGroup(ctx, &config))
		if tr.kind == "pop" {
			mode, err := json.Marshal(protocol.MessageRequestMode{Topic: tr.topic, ConsumerGroup: tr.group, Mode: "POP"})
			harness.Must(tr.t, err)
			_, err = master.Do(ctx, &protocol.Command{Code: protocol.CodeSetMessageRequestMode, Body: mode})
			harness.Must(tr.t, err)
		}

		if tr.kind == "broadcast" {
			continue
		}

		// Without offsets, a new group could skip the first pings.
		for queue := range tr.queuesPerMaster() {
			_, err := master.CommitOffset(ctx, &protocol.UpdateConsumerOffsetRequestHeader{
				ConsumerGroup: tr.group, Topic: tr.topic, QueueID: queue,
			})
			harness.Must(tr.t, err)
		}
	}
}

func (tr *trial) createTopic(topic string, queuesPerMaster int32) {
	ctx := tr.t.Context()
	for _, master := range tr.cluster.masters {
		harness.Must(tr.t, master.CreateTopic(ctx, &protocol.CreateTopicRequestHeader{
			Topic: topic, DefaultTopic: protocol.TopicAutoCreate, TopicFilterType: "SINGLE_TAG",
			ReadQueueNums: queuesPerMaster, WriteQueueNums: queuesPerMaster,
			Perm: protocol.PermRead | protocol.PermWrite,
		}))
	}

	nameServer := tr.cluster.admin.Node(tr.cluster.NameServers()[0])
	eventually.NoError(tr.t, func() error {
		route, err := nameServer.Route(ctx, topic)
		return harness.Expect(len(route.QueueDatas) == len(tr.cluster.masters), "%s has no route (%v)", topic, err)
	})
}

// sendToEachQueue sends messages of another producer, and returns their keys.
func (tr *trial) sendToEachQueue(keyPrefix string) (keys []string) {
	for _, master := range tr.cluster.masters {
		for queue := range tr.queuesPerMaster() {
			tr.sent++
			key := fmt.Sprint(keyPrefix, "-", tr.sent)
			keys = append(keys, key)

			properties := protocol.AppendProperty(nil, protocol.PropKeys, key)
			properties = protocol.AppendProperty(properties, protocol.PropTags, subscribedTag)
			properties = protocol.AppendProperty(properties, "UNIQ_KEY", fmt.Sprintf("%032X", tr.sent))
			_, err := master.Do(tr.t.Context(), &protocol.Command{
				Code: protocol.CodeSendMessageV2,
				Body: []byte("{}"),
				Header: &protocol.SendMessageRequestHeader{
					ProducerGroup: "other", Topic: tr.topic, QueueID: queue,
					DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
					BornTimestamp: time.Now().UnixMilli(), Properties: string(properties),
				},
			})
			harness.Must(tr.t, err)
		}
	}
	return keys
}

// message is a message in the topic or in the dead letter queue.
type message struct {
	key    string
	stored int64 // in Unix milliseconds
}

func (tr *trial) readTopic() []message { return tr.read(tr.cluster.admin.Messages, tr.topic) }

func (tr *trial) readDeadLetters() []message { return tr.read(tr.cluster.admin.DeadLetters, tr.group) }

type messageReader func(ctx context.Context, name string, f func(*driver.Received)) error

// read returns the messages that the service subscribes to. It begins again after an error, because
// a request may time out while other trials keep the broker busy.
func (tr *trial) read(from messageReader, name string) (all []message) {
	eventually.NoError(tr.t, func() error {
		all = nil
		return from(tr.t.Context(), name, func(r *driver.Received) {
			if r.Tag != filteredTag {
				all = append(all, message{strings.Clone(r.Key), r.Stored.UnixMilli()})
			}
		})
	})
	return all
}
