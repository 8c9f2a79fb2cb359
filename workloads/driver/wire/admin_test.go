package wire

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestRouteWithoutMaster: if a broker has no master at the moment, the number of its messages
// is not known, which is not the same as 0.
func TestRouteWithoutMaster(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	ignore := func(*driver.Received) {}
	if _, err := a.completeRoute(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}

	f.override(func(r *remoting.Request) bool { // another broker is left, and the slave of this one
		if r.Code != protocol.CodeGetRouteInfoByTopic {
			return false
		}

		slave := f.brokerData()
		slave.BrokerAddrs = map[int64]string{1: f.addr}
		other := f.brokerData()
		other.BrokerName = "broker-b"

		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.TopicRouteData{
			BrokerDatas: []protocol.BrokerData{slave, other},
			QueueDatas: []protocol.QueueData{
				{BrokerName: slave.BrokerName, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6}, {BrokerName: "broker-b",
					ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6},
			},
		})})
		return true
	})

	_, lag := a.Lag(t.Context(), "g", "orders")
	for what, err := range map[string]error{"messages": a.Messages(t.Context(), "orders", ignore), "lag": lag} {
		if err == nil || !strings.Contains(err.Error(), "broker-a has no master now") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// A read-back that began before the broker had made its messages readable would make them seem lost.
func TestMessagesAwaitsTheDispatch(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct{ behind, slaveAck int64 }{
		"the dispatcher is behind": {40, 100}, "a slave is behind": {0, 60},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFakeCluster(t)
			f.addTopic("orders", 1)

			var polls atomic.Int32
			f.override(func(r *remoting.Request) bool {
				switch r.Code {
				case protocol.CodeGetBrokerRuntimeInfo:
					if polls.Add(1) == 3 {
						c.behind = 0
						c.slaveAck = 100
					}
					table := map[string]string{"commitLogMaxOffset": "100", "dispatchBehindBytes": fmt.Sprint(c.behind)}
					r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.KVTable{Table: table})})
				case protocol.CodeGetBrokerHAStatus:
					slaves := []protocol.HAConnectionRuntimeInfo{{SlaveAckOffset: c.slaveAck, InSync: true}, {SlaveAckOffset: 1}}
					r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.HARuntimeInfo{HAConnectionInfo: slaves})})
				case protocol.CodeGetTopicStatsInfo:
					r.Reply(&protocol.Command{Body: protocol.Marshal(new(protocol.TopicStatsTable))})
				default:
					return false
				}

				return true
			})

			a, err := NewAdmin(f.options())
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			if err := a.Messages(t.Context(), "orders", func(*driver.Received) {}); err != nil || polls.Load() != 3 {
				t.Errorf("read after %d polls, want 3: %v", polls.Load(), err)
			}
		})
	}
}

// TestOneOfSeveralClusters: topics and groups are only created in the chosen cluster.
func TestOneOfSeveralClusters(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.override(func(r *remoting.Request) bool {
		table := map[string]protocol.BrokerData{}
		for name, cluster := range map[string]string{"a": "blue", "b": "blue", "c": "green"} {
			table[name] = protocol.BrokerData{Cluster: cluster, BrokerName: name, BrokerAddrs: map[int64]string{0: name + ":1"}}
		}
		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{BrokerAddrTable: table})})
		return true
	})

	for cluster, want := range map[string]string{
		"blue": "map[a:a:1 b:b:1]", "green": "map[c:c:1]", "": "several clusters, blue, green",
		"red": "no cluster red, only blue, green",
	} {
		opts := f.options()
		opts.Cluster = cluster
		names, err := newNameServers(&opts)
		if err != nil {
			t.Fatal(err)
		}
		defer names.client.Close()

		got, err := names.fetchMasters(t.Context())
		if said := fmt.Sprint(got, err); !strings.Contains(said, want) {
			t.Errorf("cluster %q: %s, want %q", cluster, said, want)
		}
	}
}

// TestOnlineRewindNeedsServerSideReset: a broker that leaves resets to its clients is
// not sent a reset to an offset.
func TestOnlineRewindNeedsServerSideReset(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 2)

	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeGetBrokerConfig {
			r.Reply(&protocol.Command{Body: []byte("a=b\nuseServerSideResetOffset=false\n")})
			return true
		}
		return false
	})

	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	if _, err := a.Rewind(t.Context(), "cg", "orders", driver.Place{Offset: 3}, true); err == nil ||
		!strings.Contains(err.Error(), "useServerSideResetOffset=true") {
		t.Errorf("error %v", err)
	}
	if n := f.count(protocol.CodeInvokeBrokerToResetOffset); n != 0 {
		t.Errorf("%d resets were requested", n)
	}

	fill(f, 10, "")
	got, err := a.Rewind(t.Context(), "cg", "orders", driver.Place{Offset: 3}, false)
	if err != nil || got[driver.Queue{Broker: "broker-a"}] != 3 || f.offset("cg", "orders", 1) != 3 {
		t.Errorf("offline: %v, %v", got, err)
	}
	if clocks, err := a.Clocks(t.Context()); err == nil || len(clocks) != 0 {
		t.Errorf("a broker that does not list its producers has a clock: %v", clocks)
	}
}

// TestClocks: each master's clock is read separately.
func TestClocks(t *testing.T) {
	t.Parallel()

	two := []*fakeCluster{newFakeCluster(t), newFakeCluster(t)}
	for i, f := range two {
		var client atomic.Value
		f.override(func(r *remoting.Request) bool {
			switch r.Code {
			case protocol.CodeGetBrokerClusterInfo:
				other := protocol.BrokerData{Cluster: "c", BrokerName: "broker-b", BrokerAddrs: map[int64]string{0: two[1].addr}}
				r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{
					BrokerAddrTable:  map[string]protocol.BrokerData{"broker-a": f.brokerData(), "broker-b": other},
					ClusterAddrTable: map[string][]string{"c": {"broker-a", "broker-b"}},
				})})
			case protocol.CodeHeartBeat:
				var beat protocol.HeartbeatData
				if err := protocol.Unmarshal(r.Body, &beat); err != nil {
					t.Error(err)
				}
				client.Store(beat.ClientID)
				r.Reply(&protocol.Command{})
			case protocol.CodeGetAllProducerInfo:
				id, _ := client.Load().(string)
				at := time.Now().Add(time.Duration(i) * time.Hour).UnixMilli()
				r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ProducerTable{
					Data: map[string][]protocol.ProducerInfo{clockGroup: {{ClientID: id, LastUpdateTimestamp: at}}},
				})})
			default:
				return false
			}

			return true
		})
	}

	a, err := NewAdmin(two[0].options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	clocks, err := a.Clocks(t.Context())
	if err != nil || len(clocks) != 2 || clocks[0].Ahead.Round(time.Hour) != 0 || clocks[1].Ahead.Round(time.Hour) != time.Hour {
		t.Errorf("the clocks are %v, %v", clocks, err)
	}
}

// TestTopicOnAReadOnlyBroker: a broker that is being drained does not prevent creating a topic.
func TestTopicOnAReadOnlyBroker(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	var made atomic.Int32
	f.override(func(r *remoting.Request) bool {
		other := f.brokerData()
		other.BrokerName = "broker-b"

		switch {
		case r.Code == protocol.CodeGetBrokerClusterInfo:
			r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{
				BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": f.brokerData(), "broker-b": other},
			})})
		case r.Code == protocol.CodeUpdateAndCreateTopic:
			made.Add(1)
			f.ok(r)
		case r.Code == protocol.CodeGetRouteInfoByTopic && made.Load() == 2:
			d := protocol.TopicRouteData{BrokerDatas: []protocol.BrokerData{f.brokerData(), other}, QueueDatas: []protocol.QueueData{
				{BrokerName: "broker-a", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite},
				{BrokerName: "broker-b", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead},
			}}
			r.Reply(&protocol.Command{Body: d.Marshal(false)})
		default:
			return false
		}

		return true
	})

	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	if exists, err := a.CreateTopic(t.Context(), "orders", 1, ""); exists || err != nil {
		t.Errorf("%v, %v", exists, err)
	}
}

func TestAdmin(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	ctx := t.Context()
	if err := a.Ping(ctx); err != nil {
		t.Error(err)
	}

	for _, exists := range []bool{false, true} {
		if got, err := a.CreateTopic(ctx, "orders", 3, ""); err != nil || got != exists {
			t.Errorf("create topic: exists %v, %v; want %v", got, err, exists)
		}
		if got, err := a.CreateGroup(ctx, driver.GroupConfig{Name: "cg"}); err != nil || got != exists {
			t.Errorf("create group: exists %v, %v; want %v", got, err, exists)
		}
	}

	fill(f, 30, "")
	f.offsets["cg|orders|1"] = 4
	if lag, err := a.Lag(ctx, "cg", "orders"); err != nil || lag != 26 {
		t.Errorf("lag %d, %v; want 26", lag, err)
	}
	if err := a.DeleteTopic(ctx, "orders"); err != nil || f.topics["orders"] != nil {
		t.Errorf("delete topic: %v", err)
	}
	if err := a.DeleteGroup(ctx, "cg"); err != nil || f.known["cg"] {
		t.Errorf("delete group: %v", err)
	}
	if err := f.server.Close(); err != nil {
		t.Fatal(err)
	}
	if err := a.Ping(ctx); err == nil {
		t.Error("Ping of a stopped cluster succeeds")
	}
}

func TestDeletionWaitsOnceForAFrozenMaster(t *testing.T) {
	t.Parallel()

	healthy := newFakeCluster(t)
	frozen := newFakeCluster(t)
	frozen.override(func(*remoting.Request) bool { return true })
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()

	healthy.override(func(r *remoting.Request) bool {
		if r.Code != protocol.CodeGetBrokerClusterInfo {
			giveUp() // the deletion has reached this master
			return false
		}

		other := frozen.brokerData()
		other.BrokerName = "frozen"
		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{
			BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": healthy.brokerData(), "frozen": other},
		})})
		return true
	})

	a, err := NewAdmin(healthy.options())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	began := time.Now()
	first := a.DeleteTopic(ctx, "orders")
	second := a.DeleteGroup(t.Context(), "g")
	if took := time.Since(began); first == nil || second == nil || took >= bulkTimeout {
		t.Errorf("after %s: %v; %v", took, first, second)
	}
}

// Before 5.3.1, the timer's topic has no config, so a broker refuses to pull from it.
func TestHeldRecordsOfTopicWithoutConfig(t *testing.T) {
	t.Parallel()

	const recordSize = 100
	f := newFakeCluster(t)
	f.override(func(r *remoting.Request) bool {
		switch r.Code {
		case protocol.CodePullMessage:
			r.Reply(&protocol.Command{Status: protocol.RespTopicNotExist})
		case protocol.CodeQueryConsumeQueue:
			var body protocol.ConsumeQueueBody
			for i := range number(r, "count") {
				body.QueueData = append(body.QueueData, protocol.ConsumeQueueData{PhysicOffset: (number(r, "index") + i) * recordSize})
			}
			r.Reply(&protocol.Command{Body: protocol.Marshal(&body)})
		case protocol.CodeViewMessageByID:
			record := protocol.Message{Topic: protocol.TopicTimer, QueueOffset: number(r, "offset") / recordSize}
			record.BornHost = fakeHost
			record.StoreHost = fakeHost
			r.Reply(&protocol.Command{Body: protocol.AppendMessage(nil, &record)})
		default:
			return false
		}
		return true
	})

	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	const from, end = 5, 5 + 2*viewBatch + 1
	next := int64(from)
	queue := heldQueue{routedQueue: routedQueue{Addr: f.options().NameServers[0]}, from: from}
	queue.add = func(m *protocol.Message, _ string) error {
		if m.QueueOffset != next {
			t.Errorf("record %d, want %d", m.QueueOffset, next)
		}
		next++
		return nil
	}

	if err := (&heldReader{admin: a}).readRange(t.Context(), queue, end); err != nil || next != end {
		t.Errorf("read up to %d of %d, error %v", next, end, err)
	}
}
