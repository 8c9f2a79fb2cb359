package broker

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
)

// TestJavaSettings: a broker starts with the settings of a Java broker.
func TestJavaSettings(t *testing.T) {
	t.Parallel()
	cfg := testConfig(storetest.TempDir(t))
	cfg.BrokerName, cfg.BrokerClusterName = "mq1.example.com", "all.of.us"
	cfg.BrokerIP1, cfg.BrokerIP2 = "[fd00::5]", "[fd00::6]"
	cfg.ServerChannelMaxIdleSeconds, cfg.MaxMessageSize = 0, 20<<20
	var said bytes.Buffer
	b, err := New(cfg, slog.New(slog.NewTextHandler(&said, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(b.Addr(), "[fd00::5]:") || !strings.HasPrefix(b.role.HAAddr(), "[fd00::6]:") || b.storeHost.Addr() != netip.MustParseAddr("fd00::5") {
		t.Errorf("addresses %s, %s and %s", b.Addr(), b.role.HAAddr(), b.storeHost)
	}
	if b.transport.Idle >= 0 {
		t.Errorf("idle connections are closed after %s", b.transport.Idle)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(said.String(), "maxMessageSize=20971520") {
		t.Errorf("no word about messages longer than a frame: %s", said.String())
	}
	if strings.Contains(said.String(), "set brokerIP1") {
		t.Errorf("a broker with an address is told to get one: %s", said.String())
	}
}

// TestLoopbackAddressWarning: a broker that advertises a loopback address to other hosts logs a warning.
func TestLoopbackAddressWarning(t *testing.T) {
	t.Parallel()
	cfg := testConfig(storetest.TempDir(t))
	for bind, want := range map[string]bool{"127.0.0.1": false, "0.0.0.0": true} {
		cfg.BindAddress = bind
		var said bytes.Buffer
		b, err := New(cfg, slog.New(slog.NewTextHandler(&said, nil)))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if strings.Contains(said.String(), "set brokerIP1") != want {
			t.Errorf("a broker on 127.0.0.1 that listens at %s said: %s", bind, said.String())
		}
	}
}
