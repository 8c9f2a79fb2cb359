package wire

import (
	"errors"
	"sync/atomic"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// replicatedCluster is a name server, and a master and a slave that both have one queue of the topic orders.
type replicatedCluster struct {
	nameServer, master, slave *fakeCluster
	routed                    atomic.Pointer[replicaSet]
}

func newReplicatedCluster(t *testing.T) *replicatedCluster {
	c := &replicatedCluster{nameServer: newFakeCluster(t), master: newFakeCluster(t), slave: newFakeCluster(t)}
	c.master.addTopic("orders", 1)
	c.slave.addTopic("orders", 1)
	c.routed.Store(&replicaSet{0: c.master.addr, 1: c.slave.addr})

	c.nameServer.override(func(r *remoting.Request) bool {
		if get(r, "topic") != "orders" {
			return false
		}

		route := protocol.TopicRouteData{
			QueueDatas:  []protocol.QueueData{{BrokerName: "broker-a", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6}},
			BrokerDatas: []protocol.BrokerData{{Cluster: "c", BrokerName: "broker-a", BrokerAddrs: *c.routed.Load()}},
		}
		r.Reply(&protocol.Command{Body: route.Marshal(false)})
		return true
	})
	return c
}

func (c *replicatedCluster) killMaster() {
	c.routed.Store(&replicaSet{1: c.slave.addr})
	_ = c.master.server.Close()
}

func TestSlaveServesWithoutMaster(t *testing.T) {
	t.Parallel()

	for name, mode := range map[string]driver.Mode{"push": driver.Push, "pull": driver.Pull, "orderly": driver.Orderly} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newReplicatedCluster(t)
			fill(c.master, 3, "")
			fill(c.slave, 5, "")
			handled := &transcript{}
			joinAs(t, c.nameServer, driver.ConsumerConfig{Mode: mode, Handle: handled.take})
			eventually.True(t, "the master's messages arrive", func() bool { return len(handled.all()) == 3 })

			c.killMaster()
			eventually.True(t, "the slave has the offset", func() bool { return c.slave.offset("cg", "orders", 0) == 5 })
			if len(handled.all()) != 5 || c.slave.count(protocol.CodeLockBatchMQ) > 0 {
				t.Errorf("handled %q, with %d locks at the slave", handled.all(), c.slave.count(protocol.CodeLockBatchMQ))
			}
		})
	}
}

// A new member gets its offset from the slave, and a failed message, which only a master takes back, holds up no other.
func TestMemberJoinsWithoutMaster(t *testing.T) {
	t.Parallel()

	c := newReplicatedCluster(t)
	c.killMaster()
	fill(c.slave, 5, "")
	c.slave.offsets["cg|orders|0"] = 2

	handled := &transcript{}
	joinAs(t, c.nameServer, driver.ConsumerConfig{Threads: 1, Handle: func(r *driver.Received) error {
		if r.Offset == 2 {
			return errors.New("failed")
		}
		return handled.take(r)
	}})

	eventually.True(t, "the later messages arrive", func() bool { return len(handled.all()) == 2 })
	if n := c.slave.count(protocol.CodeConsumerSendMsgBack); n > 0 {
		t.Errorf("%d messages were sent back to the slave", n)
	}
}

func TestBrokerSuggestsItsSlave(t *testing.T) {
	t.Parallel()

	c := newReplicatedCluster(t)
	fill(c.slave, 5, "")
	c.master.override(func(r *remoting.Request) bool {
		if r.Code != protocol.CodePullMessage || number(r, "queueOffset") > 0 {
			return false
		}
		r.Reply(&protocol.Command{
			Status: protocol.RespPullRetryImmediately, Header: &protocol.PullMessageResponseHeader{SuggestWhichBrokerID: 1},
		})
		return true
	})
	fill(c.master, 8, "")

	handled := &transcript{}
	joinAs(t, c.nameServer, driver.ConsumerConfig{Handle: handled.take})
	eventually.True(t, "the master has the offset", func() bool { return c.master.offset("cg", "orders", 0) == 8 })
	if pulls := c.slave.count(protocol.CodePullMessage); pulls != 1 || len(handled.all()) != 8 {
		t.Errorf("%d pulls from the slave, want 1; handled %q", pulls, handled.all())
	}
}

func TestReplicaForPull(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		replicas  replicaSet
		suggested int64
		want      string
	}{
		{replicaSet{0: "m", 1: "s"}, 0, "m"},
		{replicaSet{0: "m", 1: "s"}, 1, "s"},
		{replicaSet{0: "m", 2: "s"}, 1, "s"},
		{replicaSet{0: "m", 3: "s"}, 1, "m"},
		{replicaSet{2: "s", 3: "t"}, 0, "s"},
	} {
		if got := c.replicas.forPull(c.suggested); got != c.want {
			t.Errorf("%v with the suggestion %d: got %s, want %s", c.replicas, c.suggested, got, c.want)
		}
	}
}

func TestRebalanceWithoutNameServer(t *testing.T) {
	t.Parallel()

	c := newReplicatedCluster(t)
	d := open(t, c.nameServer)
	b := &inbox{got: map[string]int{}}
	first := join(t, d, b, "a", "*")
	second := join(t, d, b, "b", "*")
	defer closeWithin(t, second)

	_ = c.nameServer.server.Close()
	closeWithin(t, first)
	fill(c.master, 3, "")
	eventually.True(t, "the other member takes the queue", func() bool { return b.member("b") == 3 })
}

func TestProducerStartsWithOneMasterDown(t *testing.T) {
	t.Parallel()

	up := newFakeCluster(t)
	down := newFakeCluster(t)
	_ = down.server.Close()
	up.addTopic("orders", 1)
	up.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeGetRouteInfoByTopic {
			replyRoute(r, map[string]string{"broker-a": down.addr, "broker-b": up.addr})
		}
		return r.Code == protocol.CodeGetRouteInfoByTopic
	})

	p, done := newProducer(t, open(t, up), testTimeout)
	p.Send(&driver.Message{Topic: "orders", Queue: 1})
	if result := await(t, done).r; result.Outcome != driver.Acked {
		t.Errorf("got %+v", result)
	}
}

func TestStandIn(t *testing.T) {
	t.Parallel()

	c := newReplicatedCluster(t)
	fill(c.slave, 1, "")
	a, err := NewAdmin(c.nameServer.options())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	if addr, _, err := a.StandIn(t.Context(), "orders", "broker-a"); addr != "" || err != nil {
		t.Errorf("with a master: %q, %v", addr, err)
	}

	c.killMaster()
	addr, isActingMaster, err := a.StandIn(t.Context(), "orders", "broker-a")
	if addr != c.slave.addr || isActingMaster || err != nil || a.Pull(t.Context(), addr, "orders", "broker-a") != nil {
		t.Errorf("without a master: %q, acting %t, %v", addr, isActingMaster, err)
	}

	c.slave.override(respondWith(protocol.RespSystemBusy))
	if err := a.Pull(t.Context(), addr, "orders", "broker-a"); err == nil {
		t.Error("a slave that refuses pulls counts as serving")
	}
}
