package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestZone: a proxy says in which zone it is, so that name servers leave out the brokers of others.
func TestZone(t *testing.T) {
	t.Parallel()

	started := make(chan string, 1)
	names := remoting.NewServer(remoting.ServerOptions{})
	names.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) {
		var h protocol.GetRouteInfoRequestHeader
		if h.Decode(r.Fields) == nil && h.Topic == "T" { // the proxy may look for others by itself
			started <- h.ZoneName.Or("none") + " " + h.ZoneMode.Or("none")
		}
		r.Error(protocol.RespTopicNotExist, "so it is")
	})

	at, err := names.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = names.Close() })

	for mode, want := range map[string]string{"true": "east true", "": "none none"} {
		p := startProxy(t, at.String(), func(c *Config) {
			c.Zone = "east"
			c.ZoneMode = mode
		})
		if _, err := p.fetchRoute(t.Context(), "T"); !protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			t.Error(err)
		}
		if got := <-started; got != want {
			t.Errorf("mode %q: the name server is told %q, want %q", mode, got, want)
		}
	}
}

// startNames starts a name server for brokers by name. While down holds a code, it responds with that.
func startNames(t *testing.T, brokers map[string]string) (addr string, down *atomic.Int32) {
	t.Helper()

	var data protocol.TopicRouteData
	for name, addr := range brokers {
		data.QueueDatas = append(data.QueueDatas, protocol.QueueData{BrokerName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6})
		data.BrokerDatas = append(data.BrokerDatas, protocol.BrokerData{BrokerName: name, BrokerAddrs: map[int64]string{0: addr}})
	}

	down = new(atomic.Int32)
	s := remoting.NewServer(remoting.ServerOptions{})
	s.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) {
		if code := protocol.ResponseCode(down.Load()); code != 0 {
			r.Error(code, "so it is")
			return
		}
		r.Reply(&protocol.Command{Body: protocol.Marshal(&data)})
	})

	at, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return at.String(), down
}

// A proxy gets its name servers from an address server.
func TestAddressServer(t *testing.T) {
	t.Parallel()

	names, _ := startNames(t, map[string]string{"broker-a": "127.0.0.1:1"})
	var list atomic.Pointer[string]
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if at := list.Load(); at != nil && r.URL.Path == "/rocketmq/nsaddr" {
			fmt.Fprintln(w, *at)
			return
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(web.Close)

	p := startProxy(t, "", func(c *Config) {
		c.NamesrvDomain = web.Listener.Addr().String()
		c.NamesrvPage = "nsaddr"
	})
	if _, err := p.fetchRoute(t.Context(), "T"); !errors.Is(err, errNoNameServer) {
		t.Errorf("without a list: %v", err)
	}

	list.Store(&names)
	p.findNameServers()
	if _, err := p.fetchRoute(t.Context(), "T"); err != nil {
		t.Error(err)
	}
}

// A route is kept while no name server has a newer one.
func TestNoNameServer(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	names, down := startNames(t, map[string]string{"broker-a": f.addr})
	c := dial(t, startProxy(t, names, nil).Addr(), "c")
	for i := range 3 {
		responses := make(chan *v2.SendMessageResponse, 1)
		go func() {
			response, _ := c.SendMessage(context.Background(), send(message("T", "a", nil)))
			responses <- response
		}()

		select {
		case r := <-f.requests:
			r.Error(protocol.RespServiceNotAvailable, "so it is")
		case response := <-responses:
			t.Fatalf("message %d did not reach the broker: %v", i, response)
		}

		<-responses
		down.Store(int32(protocol.RespSystemError))
	}
}

// A restarted name server does not know all brokers yet, so the next one is queried.
func TestNameServerRestart(t *testing.T) {
	t.Parallel()

	first, down := startNames(t, map[string]string{"broker-a": "127.0.0.1:1"})
	second, _ := startNames(t, map[string]string{"broker-a": "127.0.0.1:1"})
	p := startProxy(t, first+";"+second, nil)
	for range 2 {
		if _, err := p.fetchRoute(t.Context(), "T"); err != nil {
			t.Fatal(err)
		}
		down.Store(int32(protocol.RespTopicNotExist))
		p.nameServer.Load().conn.Close()
	}
}
