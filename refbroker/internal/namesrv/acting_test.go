package namesrv

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestActingMaster: a master leaves and comes back. Meanwhile consumers find the slave in
// its place. Both times the slave is told which broker has the lowest id.
func TestActingMaster(t *testing.T) {
	t.Parallel()
	g := start(t, func(c *Config) {
		c.SupportActingMaster = true
		c.NotifyMinBrokerIDChanged = true
	})
	told := make(chan string, 4)
	server := remoting.NewServer(remoting.ServerOptions{})
	server.Handle(protocol.CodeNotifyMinBrokerIDChange, func(r *remoting.Request) {
		var all []string
		for _, f := range r.Fields {
			all = append(all, f.Key+"="+f.Value)
		}
		slices.Sort(all)
		told <- strings.Join(all, " ")
		r.Ignore()
	}, remoting.Inline())
	at, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() }) //nolint:errcheck // the test is over
	// The name server sends a notification only once, and connects within 300 ms or not at all.
	eventually.True(t, "a connection to the slave", func() bool {
		_, err := g.ns.client.Invoke(t.Context(), at.String(), &protocol.Command{})
		return err == nil
	})

	acting := []string{"enableActingMaster=true"}
	master := brokerA
	slave := broker{cluster: "C", name: "a", addr: at.String(), id: 1, extra: acting}
	master.extra = acting
	hear := func(want string) {
		t.Helper()

		select {
		case got := <-told:
			if got != want {
				t.Errorf("told %s\nwant %s", got, want)
			}
		case <-time.After(20 * time.Second):
			t.Fatal("the slave is told nothing")
		}
	}
	g.mustRegister(master, slave)
	g.call(protocol.CodeUnregisterBroker, "", master.fields()...)
	hear("minBrokerAddr=" + slave.addr + " minBrokerId=1 offlineBrokerAddr=" + master.addr)
	if got := g.addrs("T"); got[0] != slave.addr || len(got) != 1 {
		t.Errorf("without its master the group is at %v", got)
	}
	g.mustRegister(master)
	hear("haBrokerAddr=ha-" + master.addr + " minBrokerAddr=" + master.addr + " minBrokerId=0")
	if got := g.addrs("T"); got[0] != master.addr || got[1] != slave.addr {
		t.Errorf("with its master the group is at %v", got)
	}
}

// addrs returns where the first group of a topic's route is.
func (g *rig) addrs(topic string) map[int64]string {
	g.t.Helper()
	resp := g.call(protocol.CodeGetRouteInfoByTopic, "", "topic="+topic, "acceptStandardJsonOnly=true")
	var route protocol.TopicRouteData
	if err := protocol.Unmarshal(resp.Body, &route); err != nil || len(route.BrokerDatas) == 0 {
		g.t.Fatalf("route of %s: code %d %s %v", topic, resp.Status, resp.Body, err)
	}
	return route.BrokerDatas[0].BrokerAddrs
}

// TestZones: a client gets the brokers of its zone, and those that have no master.
func TestZones(t *testing.T) {
	t.Parallel()

	led := map[int64]string{masterID: "a:1"}
	d := &protocol.TopicRouteData{
		BrokerDatas: []protocol.BrokerData{
			{BrokerName: "near", ZoneName: "East", BrokerAddrs: led}, {BrokerName: "far", ZoneName: "west", BrokerAddrs: led},
			{BrokerName: "bereft", ZoneName: "west", BrokerAddrs: map[int64]string{1: "b:1"}},
		},
		QueueDatas: []protocol.QueueData{{BrokerName: "far"}, {BrokerName: "near"}, {BrokerName: "bereft"}},
	}

	filterByZone("east", d)
	if len(d.BrokerDatas) != 2 || d.BrokerDatas[0].BrokerName != "near" || len(d.QueueDatas) != 2 ||
		d.QueueDatas[0].BrokerName != "near" {
		t.Errorf("%+v", d)
	}
}
