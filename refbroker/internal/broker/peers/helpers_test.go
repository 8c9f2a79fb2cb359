package peers

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/store/storetest"
)

// testConfig returns settings with small files in dir.
func testConfig(dir string) config.Config {
	c := config.Default()
	c.BrokerName, c.NamesrvAddr, c.StorePathRootDir = "broker-t", "", dir
	c.MappedFileSizeCommitLog, c.MappedFileSizeConsumeQueue, c.MaxHashSlotNum, c.MaxIndexNum = 8<<20, 20*1000, 100, 400
	return c
}

func testLog(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
}

// eventually waits for a condition.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not in time: %s", what)
}

func StartNameServer(t *testing.T) *namesrv.NameServer {
	t.Helper()
	return StartNameServerAt(t, "127.0.0.1", 0)
}

// StartNameServerAt starts a name server on a port, 0 for any.
func StartNameServerAt(t *testing.T, host string, port int) *namesrv.NameServer {
	t.Helper()
	cfg := namesrv.DefaultConfig()
	cfg.BindAddress, cfg.ListenPort = host, port
	dir := storetest.TempDir(t)
	cfg.KVConfigPath, cfg.ConfigStorePath = dir+"/kvConfig.json", dir+"/namesrv.properties"
	n := namesrv.New(cfg, testLog(t))
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() }) //nolint:errcheck // closed twice in some tests
	return n
}

// StartClosingServer listens at an address, and ends each connection at once.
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
