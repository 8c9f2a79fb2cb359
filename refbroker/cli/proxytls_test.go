package cli

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

// A proxy looks for its certificate in the same place as mqproxy.
func TestProxyCertificate(t *testing.T) {
	home := t.TempDir()
	t.Setenv("RMQ_PROXY_HOME", home)
	dir := filepath.Join(home, "conf", "tls")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"rocketmq.key", "rocketmq.crt"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	cfg, err := new(proxyFlags).config(slog.New(slog.DiscardHandler))
	if err != nil || cfg.TLSKeyPath != filepath.Join(dir, "rocketmq.key") || cfg.TLSCertPath != filepath.Join(dir, "rocketmq.crt") {
		t.Errorf("key %q, certificate %q, %v", cfg.TLSKeyPath, cfg.TLSCertPath, err)
	}
}
