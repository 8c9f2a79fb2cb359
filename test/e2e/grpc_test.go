//go:build e2e || java || soak

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"rmqbench/test/internal/harness"
)

const grpcWorkload = `
topics: {orders: {queues: 2}, payments: {queues: 1}, clicks: {queues: 2}, reminders: {queues: 1}, photos: {count: 2, queues: 1}}
producers:
  orders: {topic: orders, timeout: 1m, ordered: true, keys: {kind: uniform, count: 3}}
  payments: {topic: payments, timeout: 1m, transaction: {commit: 50%, rollback: 50%}}
  clicks: {topic: clicks, timeout: 1m, batch: 2}
  reminders: {topic: reminders, timeout: 1m, delay: {level: 1}, size: 16B, tags: [up, down]}
  photos: {topic: photos, timeout: 1m, size: 100KiB, compression: zlib}
consumers:
  tracking: {topic: orders, mode: orderly, members: 2}
  accounting: {topic: payments, mode: pop}
  analytics: {topic: clicks, mode: pull}
  calendar: {topic: reminders, tags: [down]}
  archive: {topic: reminders}
  gallery: {topic: photos}
phases:
  load: {duration: 1s, arrivals: {orders: 20/s, payments: 10/s, clicks: 20/s, reminders: 16/s, photos: 4/s}}
  drain: {duration: 5m}
thresholds: [lost == 0, corrupt == 0, outOfOrder == 0, visible == 0, early == 0,
  {threshold: send.errorRate < 100%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%}
`

// runGRPCWorkload sends and receives every type of message with the driver wire over gRPC.
func runGRPCWorkload(t *testing.T, target ...string) {
	t.Helper()

	file := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(file, []byte(grpcWorkload), 0o600); err != nil {
		t.Fatal(err)
	}

	harness.Attempt(t, func() error { // a proxy's requests to the broker may time out on a busy machine
		cmd := rmqbench(t, append([]string{"run", file, "--out", "out", "--driver", "wire"}, target...)...)
		cmd.start(t)

		err := cmd.Wait()
		if err == nil {
			for _, g := range cmd.record(t, "out").Run.Ledger.Groups {
				if g.Expected == 0 || g.Received < g.Expected {
					err = errors.Join(err, fmt.Errorf("group %s received %d of %d", g.Name, g.Received, g.Expected))
				}
			}
		}
		if err != nil {
			return fmt.Errorf("%w: %s%s", err, cmd.stdout, cmd.stderr)
		}
		return nil
	})
}

func TestDriverGRPC(t *testing.T) {
	t.Parallel()
	runGRPCWorkload(t, "--profile", "go-proxy-local", "--set", "protocol=grpc")
}
