package session

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// startingNameServer knows a master once hasMaster is set.
type startingNameServer struct {
	address   string
	hasMaster atomic.Bool
}

func startNameServer(t *testing.T) *startingNameServer {
	t.Helper()

	n := new(startingNameServer)
	server := remoting.NewServer(remoting.ServerOptions{})
	server.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) { r.Reply(&protocol.Command{}) })
	server.Handle(protocol.CodeGetBrokerClusterInfo, func(r *remoting.Request) {
		info := protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{}}
		if n.hasMaster.Load() {
			info.BrokerAddrTable["a"] = protocol.BrokerData{Cluster: "c", BrokerName: "a", BrokerAddrs: map[int64]string{0: "a:1"}}
		}
		r.Reply(&protocol.Command{Body: protocol.Marshal(&info)})
	})

	address, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })

	n.address = address.String()
	return n
}

func newStartup(t *testing.T, nameServers, endpoints []string, timeout time.Duration, note func(string)) Startup {
	t.Helper()

	p, err := profiles.Load("external")
	if err != nil {
		t.Fatal(err)
	}
	p.NameServers = nameServers
	p.Endpoints = endpoints

	return Startup{Profile: p, Timeout: timeout, Note: func(m i18n.Message) { note(m.Text) }}
}

func TestStartupGivesUp(t *testing.T) {
	t.Parallel()

	const closed = "127.0.0.1:1"
	empty := startNameServer(t)
	ready := startNameServer(t)
	ready.hasMaster.Store(true)

	for want, c := range map[string]struct{ nameServers, endpoints []string }{
		"no name server is reachable": {nameServers: []string{closed}},
		"no master has registered":    {nameServers: []string{closed, empty.address}},
		"no endpoint is reachable":    {nameServers: []string{ready.address}, endpoints: []string{closed}},
	} {
		err := newStartup(t, c.nameServers, c.endpoints, time.Nanosecond, func(string) {}).Await(t.Context())
		if !errors.Is(err, ErrNotReady) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestStartupWaitsForBroker(t *testing.T) {
	t.Parallel()

	n := startNameServer(t)
	var notes []string
	startBroker := func(note string) {
		notes = append(notes, note)
		n.hasMaster.Store(true)
	}

	err := newStartup(t, []string{n.address}, nil, time.Hour, startBroker).Await(t.Context())
	if err != nil || len(notes) != 1 || !strings.HasSuffix(notes[0], "for a broker to register with "+n.address) {
		t.Errorf("error %v, notes %q", err, notes)
	}
}

// Docker accepts and closes the connections to a published port while nothing listens in the container.
func TestPublishedPortIsNotUp(t *testing.T) {
	t.Parallel()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Close()
		}
	}()

	missing := newStartup(t, []string{listener.Addr().String()}, nil, time.Hour, nil).findMissing(t.Context())
	if missing == nil || !strings.HasPrefix(missing.what.Text, "a name server at") {
		t.Errorf("missing: %+v", missing)
	}
}
