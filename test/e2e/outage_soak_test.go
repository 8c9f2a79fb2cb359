//go:build soak && java

package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/test/internal/harness"
)

// twoBrokers is a controller cluster without its kind.
const twoBrokers = `
name: two-brokers
settings: {allAckInSyncStateSet: true}
nodes:
  - {name: namesrv, role: namesrv}
  - {name: controller, role: controller}
  - {name: broker-a, role: broker, replicas: 2}
  - {name: broker-b, role: broker, replicas: 2}
`

func TestSoakOutages(t *testing.T) {
	for kind, more := range map[string]string{"go": "", "java": "java: {version: 5.3.3, heap: 512m}"} {
		t.Run(kind, func(t *testing.T) {
			profile := filepath.Join(t.TempDir(), "two-brokers.yaml")
			harness.Must(t, os.WriteFile(profile, []byte("kind: "+kind+twoBrokers+more), 0o600))
			cluster := startReplicated(t, profile)
			p := startProbe(t, cluster)
			t.Run("faults", func(t *testing.T) {
				harness.Must(t, runDrill(t, cluster, p, []disruption{
					{faults.Stop, "broker-a", 10 * time.Second}, {faults.Kill, "broker-a", 10 * time.Second},
					{faults.Freeze, "broker-a", 5 * time.Second}, {faults.Freeze, "broker-a", 20 * time.Second},
				}))
			})

			t.Run("rolling", func(t *testing.T) {
				harness.Must(t,
					runDrill(t, cluster, p, []disruption{{faults.Restart, "broker-a", 0}, {faults.Restart, "broker-b", 0}}, "--generators", "2"))
			})

			t.Run("stall", func(t *testing.T) {
				c := startDrill(t, cluster, "--set", "rate=300/s", "--set", "limits.drops=100%", "--set",
					"thresholds.1={threshold: send.errorRate <= 100%, replacesDefault: true}")
				for _, length := range []time.Duration{2 * time.Second, 5 * time.Second, 2 * time.Second} {
					signal(t, c.Process.Pid, syscall.SIGSTOP)
					time.Sleep(length)
					signal(t, c.Process.Pid, syscall.SIGCONT)
					p.awaitService(t, "broker-a")
				}

				if run := c.endDrill(t); len(run.Outages) > 0 {
					t.Errorf("outages %+v", run.Outages)
				}
			})

			t.Run("healthy", func(t *testing.T) {
				for i := range 30 {
					c := startDrill(t, cluster, "--set", "length=3s", "--set", "rate="+[]string{"5/s", "50/s", "200/s"}[i%3],
						"--driver", []string{"wire", "client-go"}[i%2])
					c.wait(t, 0)
					if run := c.record(t, "one").Run; len(run.Outages)+len(run.Events) > 0 || len(run.OutageTotals) != 2 {
						t.Errorf("run %d: outages %+v, events %+v, totals %+v", i, run.Outages, run.Events, run.OutageTotals)
					}
				}
			})
		})
	}
}
