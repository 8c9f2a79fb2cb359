package broker

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// TestSlave follows topics, groups, messages and offsets to a slave, which is
// read from, also when its master is gone.
func TestSlave(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	master := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		c.BrokerRole = config.RoleSyncMaster
		c.InSyncReplicas = 2
	}))

	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		c.SlaveSyncInterval = 20
	}))

	eventually.True(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })

	for _, body := range []string{"one", "two", "three"} {
		master.Send("T", 1, body, "")
	}

	if _, err := master.b.tables.Topics.SetMapping(protocol.NewTopicConfig("Static"), &statictopic.Mapping{}, false); err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "a static topic on the slave", func() bool {
		static := slave.b.tables.Topics.Get("Static")
		return static != nil && static.Mapping != nil
	})

	master.PullAll("T", 1, 3)
	eventually.True(t, "messages from the master", func() bool {
		records, next, err := slave.b.replica.FetchCompacted("T", 1, 1)
		size, _ := protocol.RecordSize(records)
		return err == nil && next == 3 && len(records) > size && size > 0
	})

	if records, next, err := slave.b.replica.FetchCompacted("T", 1, 3); len(records) > 0 || next != store.NoLimit || err != nil {
		t.Errorf("after the last message: %d bytes, go on at %d, %v", len(records), next, err)
	}

	master.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "reader", "topic", "T", "queueId", "1", "commitOffset", "2"), nil)
	master.Send("T2", 0, "m", "")
	master.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "reader", "topic", "T2", "queueId", "0", "commitOffset", "1"), nil)

	eventually.True(t, "offsets on the slave", func() bool {
		return slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "reader"}, 1) == 2 &&
			slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T2", Group: "reader"}, 0) == 1
	})

	master.MustCall(protocol.CodeDeleteTopicInBroker, fields("topic", "T2"), nil)
	eventually.True(t, "no offset of a deleted topic on the slave", func() bool {
		return slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T2", Group: "reader"}, 0) == -1
	})

	if got := slave.TrySend(brokertest.SendHeader("T", 1, ""), "four"); got.Status != protocol.RespSystemBusy {
		t.Errorf("a send to the slave: code %d %s", got.Status, got.Remark)
	}
	if !master.b.ha.Status().Master || slave.b.ha.Status().Master {
		t.Error("who is master?")
	}

	eventually.True(t, "a consumer that is ahead of the slave is sent to the master", func() bool {
		return slave.Pull(brokertest.PullHeader("reader", "T", 1, 9, 0, "*")).Code == protocol.RespPullRetryImmediately
	})

	if got := slave.Pull(brokertest.PullHeader("reader", "T", 1, 3, time.Millisecond, "*")); got.Code != protocol.RespPullNotFound {
		t.Errorf("a consumer that has read everything gets code %d, want it to wait", got.Code)
	}

	master.close()
	if got := slave.PullAll("T", 1, 3); string(got[2].Body) != "three" {
		t.Errorf("the slave has %s", got[2].Body)
	}

	slave.checkNoOffsetCorrection()
	if m, s := master.bytesInMemory(), slave.bytesInMemory(); m <= 0 || m/40 != s/30 {
		t.Errorf("taken to be in memory: %d of the master, %d of the slave, want 40 to 30", m, s)
	}
}

// bytesInMemory returns how many bytes at the end of the log count as in memory.
func (p *connectedBroker) bytesInMemory() int {
	end := p.b.store.MaxPhysical()
	return sort.Search(1<<50, func(n int) bool { return !p.b.store.InMemory(end - int64(n)) }) - 1
}

// checkNoOffsetCorrection pulls messages that a slave lacks and its master may have. T has three in queue 1 and
// none in queue 2.
func (p *connectedBroker) checkNoOffsetCorrection() {
	p.T.Helper()
	eventually.True(p.T, "the master's end", func() bool { return !p.b.role.MasterReachable() })

	for _, row := range []struct {
		queue    int32
		at, next int64
		code     protocol.ResponseCode
		check    string // offsetCheckInSlave
	}{
		{1, 9, 9, protocol.RespPullNotFound, "false"},
		{2, 5, 5, protocol.RespPullNotFound, "false"},
		{1, -1, -1, protocol.RespPullNotFound, "false"}, // before the start of the queue
		{1, 9, 3, protocol.RespPullOffsetMoved, "true"},
		{2, 5, 0, protocol.RespPullOffsetMoved, "true"},
	} {
		p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("offsetCheckInSlave="+row.check+"\n"))
		got := p.Pull(brokertest.PullHeader("reader", "T", row.queue, row.at, 0, "*"))
		if got.Code != row.code || got.Header.NextBeginOffset != row.next {
			p.T.Errorf("%+v: code %d, next %d", row, got.Code, got.Header.NextBeginOffset)
		}
	}
}

// TestSlaveDeletesOrphanQueues: a slave has made queues from records of a topic that its master has
// deleted meanwhile. It deletes these queues, and no others.
func TestSlaveDeletesOrphanQueues(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	master := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		c.BrokerRole = config.RoleSyncMaster
		c.InSyncReplicas = 2
	}))

	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		c.SlaveSyncInterval = 20
	}))

	eventually.True(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })
	master.Send("T", 0, "stays", "")
	master.Send("T", 0, "later", props("DELAY", "18"))
	m := &protocol.Message{Topic: "Gone", Body: []byte("m"), BornHost: master.b.store.Host(), StoreHost: master.b.store.Host()}
	if res := master.b.store.Append(m); res.Status != store.PutOK { // as of a topic whose settings are deleted
		t.Fatal(res.Status)
	}

	eventually.True(t, "the queue of the record", func() bool { return master.b.store.MaxOffset("Gone", 0) == 1 })
	eventually.True(t, "all but the forgotten topic", func() bool {
		return slave.b.store.Stats().Dispatched == master.b.store.MaxPhysical() &&
			slices.Equal(slave.b.store.Topics(), []string{protocol.TopicSchedule, "T"})
	})
}

// TestMasterWithoutItsStore: a master comes back without its directory config, and takes the tables of
// its slave. Then it comes back with an empty directory: the slave keeps the topics, messages and
// offsets that only it still has.
func TestMasterWithoutItsStore(t *testing.T) {
	t.Parallel()
	names := brokertest.StartNameServer(t)
	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.OwnAddress(t)(&cfg)
	cfg.NamesrvAddr = names.Addr().String()
	cfg.BrokerRole = config.RoleSyncMaster
	cfg.InSyncReplicas = 2
	master := startWith(t, cfg)
	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		c.SlaveSyncInterval = 20
	}))
	eventually.True(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })
	master.Send("T", 0, "m", "")
	master.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "TOOLS_CONSUMER", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	offset := func() int64 {
		return slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"}, 0)
	}
	eventually.True(t, "everything on the slave", func() bool { return offset() == 1 && slave.b.store.MaxOffset("T", 0) == 1 })
	master.close()

	if err := os.RemoveAll(cfg.ConfigDir()); err != nil {
		t.Fatal(err)
	}
	master = startWith(t, cfg)
	if at := master.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "TOOLS_CONSUMER"},
		0); master.b.tables.Topics.Get("T") == nil || at != 1 {
		t.Errorf("without its tables the master has topic %v and offset %d", master.b.tables.Topics.Get("T"), at)
	}
	master.close()

	cfg.StorePathRootDir = storetest.TempDir(t)
	startWith(t, cfg)
	for range 2 { // between two attempts to copy the log, the slave would copy the tables
		began := time.Now().UnixMilli()
		eventually.True(t, "the slave has told the master where its log ends", func() bool {
			return slave.b.ha.Status().Client.LastWrite > began
		})
	}
	if slave.b.tables.Topics.Get("T") == nil || slave.b.store.MaxOffset("T", 0) != 1 || offset() != 1 {
		t.Errorf("the slave has topic %v, %d messages and offset %d", slave.b.tables.Topics.Get("T"),
			slave.b.store.MaxOffset("T", 0), offset())
	}
}

// TestSyncMasterAlone: a synchronous master without a slave stores a message, and the response says that no slave has it.
func TestSyncMasterAlone(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) {
		c.BrokerRole = config.RoleSyncMaster
		c.InSyncReplicas = 2
		c.SlaveTimeout = 50
	})
	if got := p.TrySend(brokertest.SendHeader("T", 0, ""), "alone"); got.Status != protocol.RespFlushSlaveTimeout {
		t.Errorf("code %d %s, want %d", got.Status, got.Remark, protocol.RespFlushSlaveTimeout)
	}

	p.Send("T", 0, "does not wait", props(protocol.PropWait, "false"))
	got := p.PullAll("T", 0, 2)
	if string(got[0].Body) != "alone" {
		t.Errorf("stored %s", got[0].Body)
	}
	if got := p.sendBack(&got[0], "g", 3); got.Status != protocol.RespSuccess {
		t.Errorf("sent back: code %d %s, and the consumer stores it once more", got.Status, got.Remark)
	}

	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("brokerRole=ASYNC_MASTER\n"))
	p.Send("T", 0, "asynchronous", "")
	if got := p.Call(protocol.CodeUpdateBrokerConfig, nil,
		[]byte("brokerRole=ASYNC\n")); got.Status != protocol.RespInvalidParameter {
		t.Errorf("a role that is none: code %d", got.Status)
	}
	if got := p.Call(protocol.CodeUpdateBrokerConfig, nil,
		[]byte("brokerRole=SLAVE\n")); got.Status != protocol.RespInvalidParameter {
		t.Errorf("a master becomes slave by a setting: code %d %s", got.Status, got.Remark)
	}
}

// TestLeavingMaster: a master that hands over acknowledges nothing that a replica in sync lacks,
// because that one may be its successor.
func TestLeavingMaster(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig(func(c *Config) {
		c.AllAckInSyncStateSet = false
		c.SlaveTimeout = 50
		c.RecallMessageEnable = true
	}))

	other := startWith(t, g.ReplicaConfig())
	p.awaitInSync(2)
	p.Send("T", 0, "m", "")
	end := p.b.store.MaxPhysical()
	eventually.True(t, "the message on a replica", func() bool { return other.b.store.MaxPhysical() >= end })
	set, epoch := p.b.ha.SyncStateSet()
	p.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1) // a replica that is already master, and no longer replicates
	p.b.role.BeginHandover()
	kept := make(put.StatusChan, 1)
	p.b.ha.AwaitAcks(end, p.b.role.EffectiveAcks(0), kept)
	if got := <-kept; got != store.FlushSlaveTimeout {
		t.Errorf("the successor lacks the message, and it gets the response %s", got)
	}
	if p.b.role.CanAck(store.FlushSlaveTimeout) {
		t.Error("the successor may lack a recall, and it is acknowledged")
	}
	if got := p.Call(protocol.CodeRecallMessage, fields("topic", "T", "recallHandle", "x"),
		nil); got.Status != protocol.RespServiceNotAvailable {
		t.Errorf("a recall: code %d %s", got.Status, got.Remark)
	}
}

// TestSendBackHoldsNoWorker: while a slave is away, neither a message that was sent back
// nor a recall blocks the only worker. The consumer is answered before it gives up.
func TestSendBackHoldsNoWorker(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withFineTimer, func(c *Config) {
		c.BrokerRole = config.RoleSyncMaster
		c.InSyncReplicas = 2
		c.SlaveTimeout = 600_000
		c.SendMessageThreads = 1
		c.RecallMessageEnable = true
		c.BrokerFastFailureEnable = false
	})

	timed := p.Send("T", 0, "timed", props(protocol.PropWait, "false", protocol.PropTimerDelaySec, "1000"))
	p.Send("T", 0, "m", props(protocol.PropWait, "false"))

	m := p.PullAll("T", 0, 1)[0]
	back := fields("group", "g", "offset", number(m.PhysicalOffset), "delayLevel", "3")
	for _, cmd := range []*protocol.Command{
		{Code: protocol.CodeRecallMessage, Fields: fields("topic", "T", "recallHandle", timed.RecallHandle)},
		{Code: protocol.CodeConsumerSendMsgBack, Fields: back},
	} {
		if err := p.Conn.Oneway(p.b.Addr(), cmd); err != nil {
			t.Fatal(err)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	resp, err := p.Conn.Invoke(ctx, p.b.Addr(), &protocol.Command{Code: protocol.CodeConsumerSendMsgBack, Fields: back})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatal(resp, err)
	}

	eventually.True(t, "both that were sent back", func() bool { return p.b.store.MaxOffset(protocol.TopicSchedule, 2) == 2 })
}

// TestSecondMaster: a broker does not start as a second master of a name, until the first
// one has stopped.
func TestSecondMaster(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	first := startConnected(t, brokertest.WithNameServer(names, func(*Config) {}))
	eventually.True(t, "the name server knows it", func() bool { return first.b.Known(t.Context()) })
	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.NamesrvAddr = names.Addr().String()
	second, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	second.topologyWait = time.Minute
	if err := second.Start(); err == nil || !strings.Contains(err.Error(), "has a master already, at "+first.b.Addr()) {
		t.Errorf("started: %v", err)
	}

	first.close()
	startWith(t, cfg)
}

// TestSlaveOfAnotherCluster: a slave does not start, and so stays out of the routes, if the master
// with its name belongs to another cluster.
func TestSlaveOfAnotherCluster(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	master := startConnected(t, brokertest.WithNameServer(names, brokertest.OwnAddress(t)))
	eventually.True(t, "the name server knows it", func() bool { return master.b.Known(t.Context()) })
	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.AsSlave(&cfg)
	cfg.NamesrvAddr = names.Addr().String()
	cfg.BrokerClusterName = "another"
	foreign, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	foreign.topologyWait = time.Minute
	if err := foreign.Start(); !errors.Is(err, ErrTopology) ||
		!strings.Contains(err.Error(), "is broker-t of cluster DefaultCluster") {
		t.Errorf("started: %v", err)
	}
}

// TestManyTopics: a slave gets a table of more than one page from its master.
func TestManyTopics(t *testing.T) {
	skipHugeIfShort(t) // on a busy machine, encoding a page may then take longer than the slave's timeout
	t.Parallel()

	names := brokertest.StartNameServer(t)
	master := startConnected(t, brokertest.WithNameServer(names, func(*Config) {}))

	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		c.SlaveSyncInterval = 20
	}))

	many := brokertest.NumberedTopics(0, meta.PageSize)
	master.b.tables.Topics.Update(slices.Collect(maps.Values(many))...)

	eventually.True(t, "all topics on the slave", func() bool {
		known := slave.b.tables.Topics.Names()
		maps.DeleteFunc(many, func(name string, _ protocol.TopicConfig) bool { return known[name] })
		return len(many) == 0
	})
}

// TestPageTotal: only a request for a page gets the size of the table.
func TestPageTotal(t *testing.T) {
	t.Parallel()
	p := startConnected(t)
	for want, request := range map[string]protocol.Fields{"": nil, number(p.b.tables.Topics.Count()): fields("topicSeq", "1")} {
		if total, _ := p.MustCall(protocol.CodeGetAllTopicConfig, request, nil).Fields.Get("totalTopicNum"); total != want {
			t.Errorf("%v: total %q, want %q", request, total, want)
		}
	}
}

// A former master that has lost its config directory must not tell its successor that there are no topics.
func TestLostTopicsAreNotServed(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	p.SendAll("T", "kept")
	p.close()
	if err := os.RemoveAll(cfg.ConfigDir()); err != nil {
		t.Fatal(err)
	}

	brokertest.AsSlave(&cfg)
	if resp := startWith(t, cfg).Call(protocol.CodeGetAllTopicConfig, nil, nil); resp.Status != protocol.RespSystemError {
		t.Errorf("%v: %s", resp.Status, resp.Body)
	}
}

// TestSetShrinksDuringSend: a message is not acknowledged if the slave that it waits for leaves the SyncStateSet, and
// fewer than minInSyncReplicas remain. It waits for another slave until slaveTimeout.
func TestSetShrinksDuringSend(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig(func(c *Config) {
		c.MinInSyncReplicas = 2
		c.SlaveTimeout = 500
	}))

	p.Send("T", 0, "creates the topic", props(protocol.PropWait, "false"))
	set, epoch := p.b.ha.SyncStateSet()
	p.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1)
	before := p.b.store.MaxPhysical()
	var sender sync.WaitGroup
	defer sender.Wait()

	sender.Go(func() {
		if resp := p.TrySend(brokertest.SendHeader("T", 0, ""), "m"); resp.Status != protocol.RespFlushSlaveTimeout {
			t.Errorf("only the master has the message, and the response is %s %s", resp.Status, resp.Remark)
		}
	})

	eventually.True(t, "the message is appended", func() bool { return p.b.store.MaxPhysical() > before })
	p.b.ha.SetSyncStateSet(set, epoch+2)
}
