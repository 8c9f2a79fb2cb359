package brokertest

import (
	"net"
	"testing"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/store/storetest"
)

// StartNameServer starts a name server on a free port of 127.0.0.1.
func StartNameServer(t *testing.T) *namesrv.NameServer {
	t.Helper()
	return StartNameServerAt(t, "127.0.0.1", 0)
}

// StartNameServerAt starts a name server on a port, 0 for any.
func StartNameServerAt(t *testing.T, host string, port int) *namesrv.NameServer {
	t.Helper()

	cfg := namesrv.DefaultConfig()
	cfg.BindAddress = host
	cfg.ListenPort = port
	dir := storetest.TempDir(t)
	cfg.KVConfigPath = dir + "/kvConfig.json"
	cfg.ConfigStorePath = dir + "/namesrv.properties"
	n := namesrv.New(cfg, Log(t))
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() }) //nolint:errcheck // closed twice in some tests
	return n
}

// StartClosingServer starts a server that closes each connection at once, and returns its address.
func StartClosingServer(t *testing.T) string {
	t.Helper()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() }) //nolint:errcheck // of no use

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			conn.Close() //nolint:errcheck // of no use
		}
	}()
	return listener.Addr().String()
}

// Group is the controller and the name server for the replicas of one broker name.
type Group struct {
	T          *testing.T
	NameServer *namesrv.NameServer
	Settings   controller.Config
	Controller *controller.Controller
}

// StartGroup starts a Group. change may adjust the controller's settings.
func StartGroup(t *testing.T, change ...func(*controller.Config)) *Group {
	t.Helper()

	g := &Group{T: t, NameServer: StartNameServer(t), Settings: controller.DefaultConfig()}
	cfg := &g.Settings
	cfg.BindAddress = "127.0.0.1"
	cfg.Peers = "n0-127.0.0.1:0"
	cfg.SelfID = "n0"
	cfg.StorePath = storetest.TempDir(t)

	for _, f := range change {
		f(cfg)
	}

	g.StartController()
	return g
}

// StartController starts the controller, or restarts it after it was closed.
func (g *Group) StartController() {
	g.T.Helper()
	c := controller.New(g.Settings, Log(g.T))
	if err := c.Start(); err != nil {
		g.T.Fatal(err)
	}
	g.T.Cleanup(func() { c.Close() }) //nolint:errcheck // closed twice in some tests
	g.Controller = c
}

// ReplicaConfig returns the settings of a replica.
func (g *Group) ReplicaConfig(change ...func(*config.Config)) config.Config {
	cfg := Config(storetest.TempDir(g.T))
	cfg.EnableControllerMode = true
	cfg.ControllerAddr = g.Controller.Addr().String()
	cfg.NamesrvAddr = g.NameServer.Addr().String()
	cfg.AllAckInSyncStateSet = true
	cfg.SlaveSyncInterval = 50
	cfg.SlaveTimeout = 60_000

	for _, f := range change {
		f(&cfg)
	}

	return cfg
}
