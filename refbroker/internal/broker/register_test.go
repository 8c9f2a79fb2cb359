package broker

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/admin"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/protocol"
)

// route returns the queues that a name server has for a topic.
func (p *connectedBroker) route(names *namesrv.NameServer, topic string) (queues []protocol.QueueData) {
	p.T.Helper()
	resp, err := p.Conn.Invoke(context.Background(), names.Addr().String(), &protocol.Command{
		Code: protocol.CodeGetRouteInfoByTopic, Version: protocol.Version, Fields: fields("topic", topic),
	})
	if err != nil || resp.Status != protocol.RespSuccess {
		return nil
	}

	var data protocol.TopicRouteData
	if err := protocol.Unmarshal(resp.Body, &data); err != nil {
		p.T.Fatal(err)
	}
	if len(data.BrokerDatas) == 1 && data.BrokerDatas[0].BrokerAddrs[0] != p.b.Addr() {
		p.T.Errorf("name server says the broker is at %v, want %s", data.BrokerDatas[0].BrokerAddrs, p.b.Addr())
	}

	return data.QueueDatas
}

// TestRegistration follows topics to two name servers.
func TestRegistration(t *testing.T) {
	t.Parallel()

	one := brokertest.StartNameServer(t)
	two := brokertest.StartNameServer(t)
	began := time.Now()
	p := startConnected(t, func(c *Config) { c.NamesrvAddr = one.Addr().String() + ";" + two.Addr().String() })
	knows := func(topic string, limit time.Duration) { // by the time the broker responds, unless its wait has timed out
		t.Helper()

		gaveUp := time.Since(began) >= limit
		for i, n := range []*namesrv.NameServer{one, two} {
			if !gaveUp && p.route(n, topic) == nil {
				t.Errorf("name server %d does not know %s although the broker has responded", i, topic)
			}
			eventually.True(t, "the route of "+topic, func() bool { return p.route(n, topic) != nil })
		}

		began = time.Now()
	}

	knows(protocol.TopicAutoCreate, startupTimeout)
	p.Send("T", 0, "m", "")
	knows("T", peers.RouteWait)
	p.MustCall(protocol.CodeUpdateAndCreateTopic, fields("topic", "U", "defaultTopic", "TBW102", "readQueueNums", "3",
		"writeQueueNums", "5", "perm", "4", "topicFilterType", "SINGLE_TAG", "order", "false"), nil)
	knows("U", admin.RouteWait)

	want := protocol.QueueData{BrokerName: "broker-t", ReadQueueNums: 3, WriteQueueNums: 5, Perm: 4}
	for i, n := range []*namesrv.NameServer{one, two} {
		if got := p.route(n, "U"); !slices.Equal(got, []protocol.QueueData{want}) {
			t.Errorf("name server %d: %+v, want %+v", i, got, want)
		}
	}

	p.close()
	p = &connectedBroker{p.WithConn(p.member().c), p.b}
	eventually.True(t, "broker unregistered", func() bool { return p.route(one, "T") == nil && p.route(two, "T") == nil })
}

// TestZone: clients that want brokers of their zone alone find those. It sets the
// environment, so it runs before the parallel tests.
func TestZone(t *testing.T) {
	t.Setenv("ROCKETMQ_ZONE", "a")
	names := brokertest.StartNameServer(t)
	p := startConnected(t, func(c *Config) { c.NamesrvAddr = names.Addr().String() })
	eventually.True(t, "the broker in the routes", func() bool { return p.route(names, protocol.TopicAutoCreate) != nil })

	for zone, want := range map[string]int{"a": 1, "b": 0} {
		resp, err := p.Conn.Invoke(t.Context(), names.Addr().String(), &protocol.Command{
			Code: protocol.CodeGetRouteInfoByTopic, Fields: fields("topic", protocol.TopicAutoCreate, "__ZONE_MODE", "true",
				"__ZONE_NAME", zone),
		})
		if err != nil {
			t.Fatal(err)
		}

		var data protocol.TopicRouteData
		if err := protocol.Unmarshal(resp.Body, &data); err != nil || len(data.BrokerDatas) != want {
			t.Errorf("zone %s: brokers %+v, %v, want %d", zone, data.BrokerDatas, err, want)
		}
	}
}

// TestLateNameServer: a broker registers soon with a name server that starts after it, and again when that
// restarts.
func TestLateNameServer(t *testing.T) {
	t.Parallel()

	var own Config
	brokertest.OwnAddress(t)(&own) // where no other test listens
	p := startConnected(t, func(c *Config) { c.NamesrvAddr = fmt.Sprintf("%s:%d", own.BindAddress, own.ListenPort) })
	p.Send("T", 0, "m", "")
	names := brokertest.StartNameServerAt(t, own.BindAddress, own.ListenPort)
	eventually.True(t, "late name server knows the topic", func() bool { return p.route(names, "T") != nil })
	if err := names.Close(); err != nil {
		t.Fatal(err)
	}

	names = brokertest.StartNameServerAt(t, own.BindAddress, own.ListenPort)
	began := time.Now()
	eventually.True(t, "restarted name server knows the topic", func() bool { return p.route(names, "T") != nil })
	if d := time.Since(began); d > 25*time.Second { // the periodic registration would take 30
		t.Errorf("registered after %s", d)
	}
}

// TestOtherNameServers changes namesrvAddr while the broker runs.
func TestOtherNameServers(t *testing.T) {
	t.Parallel()

	old := brokertest.StartNameServer(t)
	kept := brokertest.StartNameServer(t)
	added := brokertest.StartNameServer(t)
	p := startConnected(t, func(c *Config) { c.NamesrvAddr = old.Addr().String() + ";" + kept.Addr().String() })
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, fmt.Appendf(nil, "namesrvAddr=%s;%s\n", kept.Addr(), added.Addr()))
	p.Send("T", 0, "m", "")

	eventually.True(t, "the name servers of now know the topic", func() bool {
		return p.route(kept, "T") != nil && p.route(added, "T") != nil
	})

	if p.route(old, "T") != nil {
		t.Error("the one that is left out is told of new topics")
	}
}

// TestNameServersOfAddressServer follows a list of name servers that changes.
func TestNameServersOfAddressServer(t *testing.T) {
	t.Parallel()

	one := brokertest.StartNameServer(t)
	two := brokertest.StartNameServer(t)
	var list atomic.Value
	list.Store("")

	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, map[string]any{"/rocketmq/nsaddr": list.Load()}[r.URL.Path])
	}))
	t.Cleanup(web.Close)

	p := startConnected(t, func(c *Config) {
		c.NamesrvAddr = ""
		c.ByAddressServer = true
		c.AddressServer = web.Listener.Addr().String()
		c.LocateInterval = 10
	})

	list.Store(one.Addr().String())
	eventually.True(t, "registered with the one that is listed", func() bool {
		return p.route(one, protocol.TopicAutoCreate) != nil
	})
	list.Store(one.Addr().String() + ";" + two.Addr().String() + "\n")
	eventually.True(t, "registered with the next", func() bool { return p.route(two, protocol.TopicAutoCreate) != nil })
	if got, want := p.b.registrar.Addresses(), []string{one.Addr().String(), two.Addr().String()}; !slices.Equal(got, want) {
		t.Errorf("registered with %v, want %v", got, want)
	}
}

// TestAddressServer: the broker's file names the address server, or else the options of the JVM do.
func TestAddressServer(t *testing.T) {
	t.Parallel()

	for file, want := range map[string]string{
		"":                                "jmenv.tbsite.net/nsaddr",
		"rmqAddressServerDomain=names:80": "names:80/nsaddr",
		"rocketmq.namesrv.domain=other\nrocketmq.namesrv.domain.subgroup=site":                       "other/site",
		"rmqAddressServerDomain=names\nrmqAddressServerSubGroup=site\nrocketmq.namesrv.domain=other": "names/site",
	} {
		c := DefaultConfig()
		p, err := conf.Parse("broker.conf", []byte(file))
		if err != nil {
			t.Fatal(err)
		}

		problems := conf.Apply(p, &c)
		if server, page := c.ListedAt(); server+"/"+page != want || len(problems) > 0 {
			t.Errorf("%q leads to %s/%s, want %s; %v", file, server, page, want, problems)
		}
	}
}

// TestRegisteredPermission: topics are registered without the rights that the broker does not have.
func TestRegisteredPermission(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	p := startConnected(t, func(c *Config) { c.NamesrvAddr = names.Addr().String() })
	p.Send("T", 0, "m", "")
	p.MustCall(protocol.CodeUpdateBrokerConfig, nil, []byte("brokerPermission=4\n"))

	eventually.True(t, "a route with perm 4", func() bool {
		got := p.route(names, "T")
		return len(got) == 1 && got[0].Perm == 4
	})

	if resp := p.Call(protocol.CodeUpdateBrokerConfig, nil,
		[]byte("brokerConfigPath=/x\n")); resp.Status != protocol.RespNoPermission {
		t.Errorf("blacklisted key: code %d", resp.Status)
	}
}

// TestLongRegistration: a registration that is too long for a frame is compressed.
func TestLongRegistration(t *testing.T) {
	t.Parallel()

	skipHugeIfShort(t)
	p := startConnected(t)

	var long []protocol.TopicConfig
	for digit := range 9 {
		long = append(long, protocol.NewTopicConfig(strings.Repeat(strconv.Itoa(digit), 1<<20)))
	}

	p.b.tables.Topics.Update(long...)
	all, _ := p.b.tables.Topics.Snapshot()
	cmd := p.b.registrar.RegisterCommand(nil)
	got, err := protocol.DecodeRegisterBrokerBody(cmd.Body, protocol.Version)
	if err != nil {
		t.Fatal(err)
	}

	if flag, _ := protocol.HeaderFields(cmd.Header).Get("compressed"); flag != "true" ||
		len(cmd.Body) > protocol.MaxFrame || len(got.TopicConfigs.TopicConfigTable) != len(all) {
		t.Errorf("compressed=%s, %d bytes with %d topics, want %d", flag, len(cmd.Body),
			len(got.TopicConfigs.TopicConfigTable), len(all))
	}
}
