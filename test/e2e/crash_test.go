//go:build e2e || java || soak

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
)

// In crashWorkload, the handlers are never idle, so a member always holds messages when it crashes.
const crashWorkload = `
consumers:
  billing: {members: 2, threads: 16, processing: 500ms, %s}
phases:
  load:
    duration: 3s
    arrivals: 20/s
    events: [{at: 2s, crash: {group: billing, members: 2, for: 500ms}}]
  drain: {duration: 2m}
thresholds: [duplicated == 0, retried == 0, redelivered > 0, {threshold: send.errorRate < 100%%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%%}
`

const (
	crashOfPOP = "mode: pop, invisible: 10s"
	overGRPC   = " --profile go-proxy-local --set protocol=grpc"
)

// runCrash checks that a group gets again what its crashed members held, and that this counts as redelivered.
func runCrash(t *testing.T, consumer, args string, env ...string) {
	t.Helper()

	file := filepath.Join(t.TempDir(), "w.yaml")
	harness.Must(t, os.WriteFile(file, fmt.Appendf(nil, crashWorkload, consumer), 0o600))

	harness.Attempt(t, func() error { // on a busy machine, an invisible time may pass without a crash
		cmd := rmqbench(t, append([]string{"run", file, "--out", "out"}, strings.Fields(args)...)...)
		cmd.Env = append(cmd.Env, env...)
		cmd.start(t)

		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%w: %s%s", err, cmd.stdout, cmd.stderr)
		}
		return nil
	})
}

func TestConsumersCrash(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct{ consumer, args string }{
		"push": {consumer: "mode: push"},
		"pull": {consumer: "mode: pull"},
		"pop":  {consumer: crashOfPOP},
		"grpc": {consumer: crashOfPOP, args: overGRPC},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runCrash(t, c.consumer, "--driver wire"+c.args)
		})
	}
}

func TestDriverWithoutCrashesIsRefused(t *testing.T) {
	t.Parallel()

	file := filepath.Join(t.TempDir(), "w.yaml")
	harness.Must(t, os.WriteFile(file, fmt.Appendf(nil, crashWorkload, "mode: push"), 0o600))

	cmd := rmqbench(t, "run", file, "--driver", "client-go")
	cmd.run(t, 2)
	cmd.wantStderrLine(t, "needs consumers that crash")
}
