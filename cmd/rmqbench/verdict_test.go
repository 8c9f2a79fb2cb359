package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// A target that rejects sends fails a quick run and its gate, and both give the broker's reason.
func TestRejectedSendsFail(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		every                    int64
		duration, summary, junit string
	}{
		"half": {2, "300ms", "50.0% of the sends were not acknowledged. The limit is 1%.", `failures="2"`},
		"all":  {1, "1m", "most sends had failed for 1s", "per 1s (default)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = cluster.Stop() })
			var sends atomic.Int64
			cluster.Intercept(protocol.CodeSendMessageV2, func(r *remoting.Request) bool {
				if sends.Add(1)%c.every != 0 {
					return false
				}
				r.Error(protocol.RespSystemError, "disk-full")
				return true
			})

			dir := filepath.Join(t.TempDir(), "run")
			junit := filepath.Join(t.TempDir(), "gate.xml")
			stdout, stderr, code := execute(t, "run", "--rate", "100/s", "--duration", c.duration, "--driver", "wire", "--out", dir,
				"--namesrv", cluster.NameServer(), "--set", "limits={lateness: 1m, abortAfter: 1s}", "--set", "producers.producer.timeout=1m")
			if text := strings.Join(strings.Fields(stdout), " "); code != exitThreshold || !strings.HasPrefix(text, "FAIL") ||
				!strings.Contains(text, c.summary) || !strings.Contains(text, "disk-full") {
				t.Errorf("exit code %d: %s%s", code, stdout, stderr)
			}

			_, _, code = execute(t, "gate", dir, "--junit", junit)
			if xml, err := os.ReadFile(junit); code != exitThreshold || !strings.Contains(string(xml), c.junit) ||
				!strings.Contains(string(xml), "disk-full.</failure>") {
				t.Errorf("gate: exit code %d, %v: %s", code, err, xml)
			}
		})
	}
}
