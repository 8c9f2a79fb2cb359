package broker

import (
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestNameServersLoseMaster: the name servers have dropped a live master, so its slave acts as master. The
// slave holds long polls and keeps consumer offsets, although it still replicates.
func TestNameServersLoseMaster(t *testing.T) {
	t.Parallel()
	names := brokertest.StartNameServer(t)
	acting := func(c *Config) {
		c.EnableSlaveActingMaster = true
		c.SyncBrokerMemberGroupPeriod = 20
		c.SlaveSyncInterval = 20
	}
	master := startConnected(t, brokertest.WithNameServer(names, acting))
	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		acting(c)
	}))
	master.Send("T", 0, "one", "")
	master.b.tables.Groups.GetOrCreate("reader")
	eventually.True(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 0) == 1 && slave.b.tables.Topics.Get("T") != nil &&
			slave.b.tables.Groups.Get("reader") != nil
	})
	if resp, err := master.Conn.Invoke(t.Context(), names.Addr().String(),
		master.b.registrar.NewCommand(protocol.CodeUnregisterBroker)); err != nil || resp.Status != protocol.RespSuccess {
		t.Fatal(resp, err)
	}
	eventually.True(t, "the slave acts", func() bool { return slave.b.role.ActingMaster() })

	slave.MustCall(protocol.CodeUpdateConsumerOffset,
		fields("consumerGroup", "reader", "topic", "T", "queueId", "0", "commitOffset", "1"), nil)
	if got := slave.Pull(brokertest.PullHeader("reader", "T", 0, 1, 500*time.Millisecond,
		"*")); got.Code != protocol.RespPullNotFound {
		t.Errorf("a pull after the last message: code %d", got.Code)
	}
	if at := slave.b.tables.Offsets.Query(protocol.TopicGroup{Topic: "T", Group: "reader"}, 0); at != 1 {
		t.Errorf("the offset on the slave is %d, want 1", at)
	}
	if _, alive := master.b.role.MemberGroup(); alive != 2 {
		t.Errorf("the master sees %d alive, want itself and the slave alive", alive)
	}
}

// withFastActingMaster makes a slave act as master soon after its master has died.
func withFastActingMaster(c *Config) {
	brokertest.WithFastRevive(c)
	c.EnableSlaveActingMaster = true
	c.SlaveReadEnable = true
	c.SyncBrokerMemberGroupPeriod = 50
	c.SlaveSyncInterval = 20
	c.BrokerHeartbeatInterval = 50
}

// TestPopActingMaster pops from a slave that acts as master. The broker of another name in the same
// container has the checkpoints, and delivers again what was not acknowledged.
func TestPopActingMaster(t *testing.T) {
	t.Parallel()
	names := brokertest.StartNameServer(t)
	acting := func(c *Config) {
		withFastActingMaster(c)
		withManualRevive(c)
	}
	other := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		c.BrokerName = "broker-u"
		brokertest.WithFastRevive(c)
		withManualRevive(c)
	}))
	other.SendAll("T", "first")
	other.PopAll("G", "T", 1, func(_ *protocol.Message, info *protocol.PopInfo) {
		other.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", info), nil)
	})
	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.WithNameServer(names, acting)(&cfg)
	master := startWith(t, cfg)
	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		acting(c)
		c.ContainerMasters = func() []string { return []string{other.b.Addr()} }
	}))
	eventually.True(t, "slave connected", func() bool { return master.b.ha.Status().InSync == 1 })
	master.b.tables.Groups.GetOrCreate("G")
	master.SendAll("T", "a1", "a2", "b3", "b4")
	eventually.True(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 3) == 1 && slave.b.tables.Topics.Get("T") != nil && slave.b.tables.Groups.Get("G") != nil
	})
	master.kill()
	eventually.True(t, "the slave acts", func() bool { return slave.b.pop.ReviveLags() != nil })

	slave.PopAll("G", "T", 4, func(m *protocol.Message, info *protocol.PopInfo) {
		if m.Body[0] == 'a' {
			slave.MustCall(protocol.CodeAckMessage, brokertest.AckFields("G", "T", info), nil)
		}
	}, "invisibleTime", "1000")
	other.reviveUntil("%RETRY%G_T", 2)
	other.PopAll("G", "T", 2, func(m *protocol.Message, info *protocol.PopInfo) {
		if m.Body[0] != 'b' || info.Retry == protocol.PopNormal || m.ReconsumeTimes != 1 {
			t.Errorf("%s comes again, delivered %d times before, %s", m.Body, m.ReconsumeTimes, info)
		}
	})
}

// TestPopActingMasterOfOtherTopics: the broker that has the checkpoints does not have the topic. What
// was not acknowledged is redelivered on a broker that has it.
func TestPopActingMasterOfOtherTopics(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	other := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		c.BrokerName = "broker-u"
		withFastActingMaster(c)
	}))

	third := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		c.BrokerName = "broker-v"
		withFastActingMaster(c)
	}))

	third.Send("T", 0, "first", "")
	cfg := brokertest.Config(storetest.TempDir(t))
	brokertest.WithNameServer(names, withFastActingMaster)(&cfg)
	master := startWith(t, cfg)

	slave := startConnected(t, brokertest.WithNameServer(names, func(c *Config) {
		brokertest.AsSlave(c)
		withFastActingMaster(c)
		c.ContainerMasters = func() []string { return []string{other.b.Addr()} }
	}))

	master.b.tables.Groups.GetOrCreate("G")
	master.Send("T", 0, "again", "")

	eventually.True(t, "the slave has it all", func() bool {
		return slave.b.store.MaxOffset("T", 0) == 1 && slave.b.tables.Topics.Get("T") != nil && slave.b.tables.Groups.Get("G") != nil
	})

	master.kill()
	eventually.True(t, "the slave acts", func() bool { return slave.b.pop.ReviveLags() != nil })
	slave.PopAll("G", "T", 1, func(*protocol.Message, *protocol.PopInfo) {}, "invisibleTime", "1000")
	if got := third.awaitMessages("%RETRY%G_T", 1); string(got[0].Body) != "again" {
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
	asked := make(chan struct{}, 10)
	response := make(chan struct{})
	names := remoting.NewServer(remoting.ServerOptions{})
	names.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) {
		asked <- struct{}{}
		<-response
		r.Error(protocol.RespTopicNotExist, "none")
	})
	at, err := names.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer names.Close() //nolint:errcheck // the test is over
	cfg := brokertest.Config(storetest.TempDir(t))
	p := startWith(t, cfg)
	p.SendAll("T", "a")
	got := p.Pop("G", "T")
	p.close()

	brokertest.AsSlave(&cfg)
	cfg.NamesrvAddr = at.String()
	cfg.EnableSlaveActingMaster = true
	cfg.EnableRemoteEscape = true
	p = startWith(t, cfg)
	p.b.role.SetMemberGroup(1, 1)
	acked := make(chan error, 1)
	ack := &protocol.Command{Code: protocol.CodeAckMessage, Fields: brokertest.AckFields("G", "T", &got.Info[0])}
	err = p.Conn.GoTimeout(p.b.Addr(), ack, time.Minute, func(_ *protocol.Command, err error) { acked <- err })
	if err != nil {
		t.Fatal(err)
	}
	<-asked
	slave := p.b.role.Tenure()
	p.b.role.SetTenure(role.NewTenure(true, protocol.MasterID))
	close(response)
	if err := <-acked; err != nil {
		t.Error(err)
	}
	p.b.role.SetTenure(slave)
}
