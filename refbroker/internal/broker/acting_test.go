package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestActingMaster kills a master with delayed messages and a half message. Its slave
// delivers them to another broker. When the master is back, it does not deliver them again.
func TestActingMaster(t *testing.T) {
	t.Parallel()
	names := startNames(t)
	acting := func(c *Config) {
		c.EnableSlaveActingMaster, c.EnableRemoteEscape = true, true
		c.SyncBrokerMemberGroupPeriod, c.SlaveSyncInterval, c.BrokerHeartbeatInterval = 50, 20, 50
		c.TransactionTimeOut, c.TransactionCheckInterval, c.TransactionCheckMax = 100, 100, 10_000
		c.MessageDelayLevel, c.TimerFlushIntervalMs = "15s", 20 // the slave has to know of them before
	}
	other := startPeer(t, of(names, func(c *Config) { c.BrokerName = "broker-u" }))
	other.send("T", 0, "first", "")
	cfg := testConfig(storetest.TempDir(t))
	of(names, acting)(&cfg)
	master := startWith(t, cfg)
	slave := startPeer(t, of(names, func(c *Config) { slaveOf(c); acting(c) }))
	eventually(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })

	due := time.Now().Add(15 * time.Second)
	master.send("Only", 0, "of a topic that no other broker has", props("DELAY", "1"))
	master.send("T", 0, "delayed", props("DELAY", "1"))
	master.send("T", 0, "timed", props("TIMER_DELIVER_MS", number(due.UnixMilli())))
	master.send("T", 0, "half", props("TRAN_MSG", "true", "PGROUP", "P", "UNIQ_KEY", protocol.NewUniqKey()))
	eventually(t, "the slave has it all", func() bool {
		return slave.b.store.MaxPhysical() == master.b.store.MaxPhysical() && slave.b.tables.Topics.Get("T") != nil && slave.b.timer.Checkpoint().MasterTimerQueueOffset == 1
	})
	if minID, alive := slave.b.role.MemberGroup(); minID != protocol.MasterID || alive != 2 {
		t.Errorf("the slave sees lowest id %d, %d alive", minID, alive)
	}
	if got := slave.pop("G", "T"); got.code != protocol.RespServiceNotAvailable {
		t.Errorf("a pop from the slave of a living master: code %d %s", got.code, got.remark)
	}
	master.kill()

	want := []string{"first", "delayed", "timed"}
	var got []string
	eventually(t, fmt.Sprint(want, " on the other broker"), func() bool {
		got = nil
		for q := range int32(4) {
			for _, m := range other.pull(pullHeader("reader", "T", q, 0, 0, "*")).messages {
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
	eventually(t, "a topic that only the master had, on the other broker", func() bool {
		return slices.ContainsFunc([]int32{0, 1, 2, 3}, func(q int32) bool { return other.b.store.MaxOffset("Only", q) == 1 })
	})
	eventually(t, "the half message on the other broker", func() bool { return other.b.store.MaxOffset(protocol.TopicHalf, 0) >= 1 })
	if resp := slave.trySend(sendHeader("T", 0, ""), "m"); resp.Status != protocol.RespServiceNotAvailable {
		t.Errorf("a send to the acting slave: code %d %s", resp.Status, resp.Remark)
	}

	if got := slave.pop("G", "T"); got.code != protocol.RespPollingTimeout {
		t.Errorf("a pop from the acting slave: code %d %s", got.code, got.remark)
	}

	master = startWith(t, cfg)
	eventually(t, "the slave follows again", func() bool {
		minID, _ := slave.b.role.MemberGroup()
		return master.b.ha.Status().InSync == 1 && minID == protocol.MasterID
	})
	master.send("T", 0, "last", "")
	if all := master.pullAll("T", 0, 1); string(all[0].Body) != "last" {
		t.Errorf("the master delivers %s again", all[0].Body)
	}
}

// TestMasterLostByNames: the name servers have lost a master that lives, so its slave acts as master.
// Consumers wait there for new messages, and it keeps their offsets, though it still copies the log.
func TestMasterLostByNames(t *testing.T) {
	t.Parallel()
	names := startNames(t)
	acting := func(c *Config) {
		c.EnableSlaveActingMaster, c.SyncBrokerMemberGroupPeriod, c.SlaveSyncInterval = true, 20, 20
	}
	master := startPeer(t, of(names, acting))
	slave := startPeer(t, of(names, func(c *Config) { slaveOf(c); acting(c) }))
	master.send("T", 0, "one", "")
	master.b.tables.Groups.GetOrCreate("reader")
	eventually(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 0) == 1 && slave.b.tables.Topics.Get("T") != nil && slave.b.tables.Groups.Get("reader") != nil
	})
	if resp, err := master.c.Invoke(t.Context(), names.Addr().String(), master.b.registrar.NewCommand(protocol.CodeUnregisterBroker)); err != nil || resp.Status != protocol.RespSuccess {
		t.Fatal(resp, err)
	}
	eventually(t, "the slave acts", func() bool { return slave.b.role.ActingMaster() })

	slave.ok(protocol.CodeUpdateConsumerOffset, fields("consumerGroup", "reader", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	if got := slave.pull(pullHeader("reader", "T", 0, 1, 500*time.Millisecond, "*")); got.code != protocol.RespPullNotFound {
		t.Errorf("a pull after the last message: code %d", got.code)
	}
	if at := slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "reader"}, 0); at != 1 {
		t.Errorf("the offset on the slave is %d, want 1", at)
	}
	if _, alive := master.b.role.MemberGroup(); alive != 2 {
		t.Errorf("the master sees %d alive, want itself and the slave alive", alive)
	}
}

// actsSoon lets a slave act for its master soon after that died.
func actsSoon(c *Config) {
	quickTimer(c)
	c.EnableSlaveActingMaster, c.SlaveReadEnable = true, true
	c.SyncBrokerMemberGroupPeriod, c.SlaveSyncInterval, c.BrokerHeartbeatInterval = 50, 20, 50
}

// TestPopActingMaster pops from a slave that acts as master. The broker of another name in the same
// container has the checkpoints, and delivers again what was not acknowledged.
func TestPopActingMaster(t *testing.T) {
	t.Parallel()
	names := startNames(t)
	acting := func(c *Config) { actsSoon(c); byHand(c) }
	other := startPeer(t, of(names, func(c *Config) { c.BrokerName = "broker-u"; quickTimer(c); byHand(c) }))
	other.sendAll("T", "first")
	other.popAll("G", "T", 1, func(_ *protocol.Message, info *protocol.PopInfo) {
		other.ok(protocol.CodeAckMessage, ackFields("G", "T", info), nil)
	})
	cfg := testConfig(storetest.TempDir(t))
	of(names, acting)(&cfg)
	master := startWith(t, cfg)
	slave := startPeer(t, of(names, func(c *Config) {
		slaveOf(c)
		acting(c)
		c.Beside = func() []string { return []string{other.b.Addr()} }
	}))
	eventually(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })
	master.b.tables.Groups.GetOrCreate("G")
	master.sendAll("T", "a1", "a2", "b3", "b4")
	eventually(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 3) == 1 && slave.b.tables.Topics.Get("T") != nil && slave.b.tables.Groups.Get("G") != nil
	})
	master.kill()
	eventually(t, "the slave acts", func() bool { return slave.b.pop.ReviveLags() != nil })

	slave.popAll("G", "T", 4, func(m *protocol.Message, info *protocol.PopInfo) {
		if m.Body[0] == 'a' {
			slave.ok(protocol.CodeAckMessage, ackFields("G", "T", info), nil)
		}
	}, "invisibleTime", "1000")
	other.revived("%RETRY%G_T", 2)
	other.popAll("G", "T", 2, func(m *protocol.Message, info *protocol.PopInfo) {
		if m.Body[0] != 'b' || info.Retry == protocol.PopNormal || m.ReconsumeTimes != 1 {
			t.Errorf("%s comes again, delivered %d times before, %s", m.Body, m.ReconsumeTimes, info)
		}
	})
}

// TestPopActingMasterOfOtherTopics: the broker that has the checkpoints does not have the topic. What
// was not acknowledged is redelivered on a broker that has it.
func TestPopActingMasterOfOtherTopics(t *testing.T) {
	t.Parallel()
	names := startNames(t)
	other := startPeer(t, of(names, func(c *Config) { c.BrokerName = "broker-u"; actsSoon(c) }))
	third := startPeer(t, of(names, func(c *Config) { c.BrokerName = "broker-v"; actsSoon(c) }))
	third.send("T", 0, "first", "")
	cfg := testConfig(storetest.TempDir(t))
	of(names, actsSoon)(&cfg)
	master := startWith(t, cfg)
	slave := startPeer(t, of(names, func(c *Config) {
		slaveOf(c)
		actsSoon(c)
		c.Beside = func() []string { return []string{other.b.Addr()} }
	}))
	master.b.tables.Groups.GetOrCreate("G")
	master.send("T", 0, "again", "")
	eventually(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 0) == 1 && slave.b.tables.Topics.Get("T") != nil && slave.b.tables.Groups.Get("G") != nil
	})
	master.kill()
	eventually(t, "the slave acts", func() bool { return slave.b.pop.ReviveLags() != nil })
	slave.popAll("G", "T", 1, func(*protocol.Message, *protocol.PopInfo) {}, "invisibleTime", "1000")
	if got := third.until("%RETRY%G_T", 1); string(got[0].Body) != "again" {
		t.Errorf("%s comes again", got[0].Body)
	}
	if other.b.tables.Topics.Get("%RETRY%G_T") != nil {
		t.Error("a retry topic is where nobody looks for it")
	}
}

// TestAckDuringPromotion: an acting slave becomes master while it looks for another broker
// to store an acknowledgement. The client still gets a response.
func TestAckDuringPromotion(t *testing.T) {
	t.Parallel()
	asked, answer := make(chan struct{}, 10), make(chan struct{})
	names := remoting.NewServer(remoting.ServerOptions{})
	names.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) {
		asked <- struct{}{}
		<-answer
		r.Error(protocol.RespTopicNotExist, "none")
	})
	at, err := names.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close() //nolint:errcheck // the test is over
	cfg := testConfig(storetest.TempDir(t))
	p := startWith(t, cfg)
	p.sendAll("T", "a")
	got := p.pop("G", "T")
	p.close()

	slaveOf(&cfg)
	cfg.NamesrvAddr, cfg.EnableSlaveActingMaster, cfg.EnableRemoteEscape = at.String(), true, true
	p = startWith(t, cfg)
	p.b.role.SetMemberGroup(1, 1)
	acked := make(chan error, 1)
	ack := &protocol.Command{Code: protocol.CodeAckMessage, Fields: ackFields("G", "T", &got.info[0])}
	err = p.c.GoTimeout(p.b.Addr(), ack, time.Minute, func(_ *protocol.Command, err error) { acked <- err })
	if err != nil {
		t.Fatal(err)
	}
	<-asked
	slave := p.b.role.Tenure()
	p.b.role.SetTenure(role.NewTenure(true, protocol.MasterID))
	close(answer)
	if err := <-acked; err != nil {
		t.Error(err)
	}
	p.b.role.SetTenure(slave)
}
