//go:build e2e

package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// TestActingMaster kills a master with delayed messages and a half message. Its slave
// delivers them to another broker. When the master is back, it does not deliver them again.
func TestActingMaster(t *testing.T) {
	t.Parallel()
	names := brokertest.StartNameServer(t)
	acting := func(c *Config) {
		c.EnableSlaveActingMaster = true
		c.EnableRemoteEscape = true
		c.SyncBrokerMemberGroupPeriod = 50
		c.SlaveSyncInterval = 20
		c.BrokerHeartbeatInterval = 50
		c.TransactionTimeOut = 100
		c.TransactionCheckInterval = 100
		c.TransactionCheckMax = 10_000
		c.MessageDelayLevel, c.TimerFlushIntervalMs = "15s", 20 // the slave must have their offsets before the master dies
	}
	other := startConnected(t, brokertest.WithNameServer(names, func(c *Config) { c.BrokerName = "broker-u" }))
	other.Send("T", 0, "first", "")
	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.WithNameServer(names, acting)(&cfg)
	master := startWith(t, cfg)
	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		acting(c)
	}))
	eventually.True(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })

	due := time.Now().Add(15 * time.Second)
	master.Send("Only", 0, "of a topic that no other broker has", props("DELAY", "1"))
	master.Send("T", 0, "delayed", props("DELAY", "1"))
	master.Send("T", 0, "timed", props("TIMER_DELIVER_MS", number(due.UnixMilli())))
	master.Send("T", 0, "half", props("TRAN_MSG", "true", "PGROUP", "P", "UNIQ_KEY", protocol.NewUniqKey()))
	eventually.True(t, "the slave has it all", func() bool {
		return slave.b.store.MaxPhysical() == master.b.store.MaxPhysical() && slave.b.tables.Topics.Get("T") != nil &&
			slave.b.timer.Checkpoint().MasterTimerQueueOffset == 1
	})
	if minID, alive := slave.b.role.MemberGroup(); minID != protocol.MasterID || alive != 2 {
		t.Errorf("the slave sees lowest id %d, %d alive", minID, alive)
	}
	if got := slave.Pop("G", "T"); got.Code != protocol.RespServiceNotAvailable {
		t.Errorf("a pop from the slave of a living master: code %d %s", got.Code, got.Remark)
	}
	master.kill()

	want := []string{"first", "delayed", "timed"}
	var got []string
	eventually.True(t, fmt.Sprint(want, " on the other broker"), func() bool {
		got = nil
		for q := range int32(4) {
			for _, m := range other.Pull(brokertest.PullHeader("reader", "T", q, 0, 0, "*")).Messages {
				got = append(got, string(m.Body))
			}
		}
		return len(got) >= len(want)
	})
	for _, body := range want {
		if n := strings.Count(strings.Join(got, " "), body); n != 1 {
			t.Errorf("%q came %d times: %q", body, n, got)
		}
	}
	eventually.True(t, "a topic that only the master had, on the other broker", func() bool {
		return slices.ContainsFunc([]int32{0, 1, 2, 3}, func(q int32) bool { return other.b.store.MaxOffset("Only", q) == 1 })
	})
	eventually.True(t, "the half message on the other broker", func() bool {
		return other.b.store.MaxOffset(protocol.TopicHalf, 0) >= 1
	})
	if resp := slave.TrySend(brokertest.SendHeader("T", 0, ""), "m"); resp.Status != protocol.RespServiceNotAvailable {
		t.Errorf("a send to the acting slave: code %d %s", resp.Status, resp.Remark)
	}

	if got := slave.Pop("G", "T"); got.Code != protocol.RespPollingTimeout {
		t.Errorf("a pop from the acting slave: code %d %s", got.Code, got.Remark)
	}

	master = startWith(t, cfg)
	eventually.True(t, "the slave follows again", func() bool {
		minID, _ := slave.b.role.MemberGroup()
		return master.b.ha.Status().InSync == 1 && minID == protocol.MasterID
	})
	master.Send("T", 0, "last", "")
	if all := master.PullAll("T", 0, 1); string(all[0].Body) != "last" {
		t.Errorf("the master delivers %s again", all[0].Body)
	}
}

// TestDelayedMessagesAcrossFailover: a master gets delayed messages and delivers some of them. Its successor
// delivers the others, and none twice.
func TestDelayedMessagesAcrossFailover(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	soon := func(c *Config) {
		c.MessageDelayLevel = "1s 8s"
		c.SlaveSyncInterval = 20
	}

	master := startWith(t, g.ReplicaConfig(soon))
	slave := startWith(t, g.ReplicaConfig(soon))
	master.awaitInSync(2)

	send := func(when, level string, after time.Duration) {
		master.Send("T", 0, "delayed "+when, props("DELAY", level))
		master.Send("T", 0, "timed "+when,
			props("TIMER_DELIVER_MS", number(time.Now().Add(after).UnixMilli()), "UNIQ_KEY", protocol.NewUniqKey()))
	}

	send("early", "1", time.Second)
	want := []string{"delayed early", "delayed late", "timed early", "timed late"}
	eventually.True(t, "the early ones", func() bool { return master.b.store.MaxOffset("T", 0) == 2 })

	eventually.True(t, "the slave knows that", func() bool {
		next, _ := slave.b.delay.Progress(0)
		return next == 1 && slave.b.timer.Checkpoint().MasterTimerQueueOffset == 1
	})

	send("late", "2", 8*time.Second)
	master.kill()
	eventually.True(t, "another master", slave.isMaster)
	eventually.True(t, "the late ones", func() bool { return slave.b.store.MaxOffset("T", 0) >= 4 })
	time.Sleep(100 * time.Millisecond) // time for duplicates to arrive

	var got []string
	for _, m := range slave.Pull(brokertest.PullHeader("reader", "T", 0, 0, 0, "*")).Messages {
		got = append(got, string(m.Body))
	}

	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}

// TestBlackHoleNameServer: a broker starts although a name server never responds. Consumers
// do not wait for that name server one after the other, which would take minutes.
func TestBlackHoleNameServer(t *testing.T) {
	t.Parallel()

	hole, err := net.Listen("tcp", "127.0.0.1:0") // never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer hole.Close() //nolint:errcheck // of no use

	good := brokertest.StartNameServer(t)
	began := time.Now()

	p := startConnected(t, func(c *Config) {
		c.NamesrvAddr = hole.Addr().String() + ";" + good.Addr().String()
		c.RegisterBrokerTimeoutMills = 600_000 // so that any wait for it fails the test
	})

	if d := time.Since(began); d > startupTimeout+time.Minute {
		t.Errorf("started after %s", d)
	}

	eventually.True(t, "the good name server knows the broker", func() bool {
		return p.route(good, protocol.TopicAutoCreate) != nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second) // a second for each group would be 100
	defer cancel()

	ask := func(code protocol.RequestCode, body any) string {
		t.Helper()
		resp, err := p.Conn.Invoke(ctx, p.b.Addr(),
			&protocol.Command{Code: code, Version: protocol.Version, Body: protocol.Marshal(body)})
		if err != nil || resp.Status != protocol.RespSuccess {
			t.Fatal(resp, err)
		}
		return string(resp.Body)
	}

	beat := &protocol.HeartbeatData{ClientID: "a"}
	for i := range 100 {
		beat.ConsumerDataSet = append(beat.ConsumerDataSet,
			protocol.ConsumerData{GroupName: fmt.Sprint("g", i), MessageModel: "CLUSTERING"})
	}

	ask(protocol.CodeHeartBeat, beat)
	if got := p.consumers("g99"); len(got) != 1 {
		t.Errorf("members of the last group: %v", got)
	}

	q := &protocol.QueryAssignmentBody{
		Topic: "%RETRY%g0", ConsumerGroup: "g0", ClientID: "a", StrategyName: "AVG", MessageModel: "CLUSTERING",
	}
	for ask(protocol.CodeQueryAssignment, q) == "{}" { // until the working name server has been queried
	}
}

// TestDeliveryWaitsForReplicas: a delayed message counts as delivered when all in
// sync have it under its own topic.
func TestDeliveryWaitsForReplicas(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	master := startWith(t, g.ReplicaConfig())
	startWith(t, g.ReplicaConfig())
	master.awaitInSync(2)
	master.Send("T", 0, "later", props("DELAY", "2")) // 5 s: not before the set has changed
	set, epoch := master.b.ha.SyncStateSet()
	master.b.ha.SetSyncStateSet(append(slices.Clone(set), 99), epoch+1) // a replica that never responds
	before := master.b.store.MaxPhysical()
	eventually.True(t, "a delivery", func() bool { return master.b.store.MaxPhysical() > before })

	for end := time.Now().Add(100 * time.Millisecond); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if next, _ := master.b.delay.Progress(1); next != 0 {
			t.Fatal("it counts as delivered before all in sync have it")
		}
	}

	master.b.ha.SetSyncStateSet(set, epoch+2)
	eventually.True(t, "the end of the delivery", func() bool {
		next, _ := master.b.delay.Progress(1)
		return next == 1
	})

	master.WantBodies([]string{"later"})
}

// TestLostConfigWithAbsentReplica: a master that has lost its tables gets a topic without messages back from a replica
// that returns only after the promotion, and after another restart of the master.
func TestLostConfigWithAbsentReplica(t *testing.T) {
	o := newOutage(t, 2)
	o.peers[0].b.tables.Topics.Update(protocol.NewTopicConfig("Empty"))
	o.peers[1].b.tables.Topics.Update(protocol.NewTopicConfig("Empty"))
	o.peers[1].close()
	o.peers[0].awaitInSync(1)
	o.peers[0].close()
	if err := os.RemoveAll(o.path(0, "config")); err != nil {
		t.Fatal(err)
	}

	master := o.restart(0)
	eventually.True(t, "a master", master.isMaster)
	master.close()
	master = o.restart(0)
	eventually.True(t, "a master", master.isMaster)
	slave := o.restart(1)
	eventually.True(t, "a complete table", func() bool { return !master.b.tables.Topics.IsLost() })
	if master.b.tables.Topics.Get("Empty") == nil || slave.b.tables.Topics.Get("Empty") == nil {
		t.Error("the topic is lost")
	}
}

// A consumer whose offset is reset sends a smaller offset directly after the last one.
func TestOffsetsStayInOrder(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.MustCall(protocol.CodeUpdateAndCreateSubscriptionGroup, nil, map[string]any{"groupName": "g"})

	commit := func(offset int) {
		t.Helper()
		err := p.Conn.Oneway(p.b.Addr(), &protocol.Command{Code: protocol.CodeUpdateConsumerOffset,
			Fields: fields("consumerGroup", "g", "topic", "T", "queueId", "0", "commitOffset", strconv.Itoa(offset))})
		if err != nil {
			t.Fatal(err)
		}
	}
	for range 200 {
		for offset := 9; offset >= 0; offset-- {
			commit(offset)
		}
		resp := p.MustCall(protocol.CodeQueryConsumerOffset, fields("consumerGroup", "g", "topic", "T", "queueId", "0"), nil)
		if at, _ := resp.Fields.Get("offset"); at != "0" {
			t.Fatalf("the group is at %s", at)
		}
	}
}

// TestStartOnFullDiskAfterRepair: a master that cannot dispatch what follows the damage finishes its start, so that it can be
// stopped, and takes its role when there is room. The start takes 30 s, because the store retries for that long before
// it gives up.
func TestStartOnFullDiskAfterRepair(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	withRepairSettings(&cfg)
	p := startWith(t, cfg)
	p.Send("T", 0, "damaged", "")
	p.Send("T", 1, "intact", "")
	p.kill()
	if err := errors.Join(removeCheckpoint(cfg.StorePathRootDir),
		os.RemoveAll(filepath.Join(cfg.StorePathRootDir, "consumequeue"))); err != nil {
		t.Fatal(err)
	}

	flipBit(t, &cfg, bodyOffset)
	var hasRoom atomic.Bool
	cfg.FS = vfstest.Inject(vfs.OS, func(op vfstest.Op, path string) error {
		if op.Modifies() && strings.Contains(path, filepath.Join("consumequeue", "T", "1")) && !hasRoom.Load() {
			return syscall.ENOSPC
		}
		return nil
	})

	b, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	b.roleWait /= 100
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	p = newConnected(t, b)
	hasRoom.Store(true)
	eventually.True(t, "the broker is the master", p.isMaster)
	if got := p.PullAll("T", 1, 1); string(got[0].Body) != "intact" {
		t.Errorf("queue 1 has %q", got[0].Body)
	}
}
