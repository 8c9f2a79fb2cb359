//go:build soak

package systems

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

const failoverWorkload = `
topics: {orders: {queues: 3}}
producers: {shop: {}}
consumers: {billing: {}}
phases:
  load:
    duration: 50s
    arrivals: 50/s
    events: [{at: 5s, fault: {ACTION: master of broker-a, for: 20s}}]
  drain: {duration: 3m}
thresholds: [lost == 0, corrupt == 0]
limits: {lateness: 1m, drops: 100%}
`

// TestSoakOtherSystemFailover checks that each fault of the leader has a measured outage that ends, and loses nothing.
func TestSoakOtherSystemFailover(t *testing.T) {
	requireServers(t)

	for _, profile := range []string{"kafka-3", "rabbitmq-3", "artemis-ha"} {
		for _, action := range []string{"kill", "stop"} {
			t.Run(profile+"/"+action, func(t *testing.T) {
				c := newLightRun(t, strings.Replace(failoverWorkload, "ACTION", action, 1), profile, "--set", "durability=replicated")
				c.run(0)
				faults := c.wantDelivered(1).Faults
				if len(faults) != 1 || faults[0].Role != "master" || len(faults[0].Open) > 0 {
					t.Fatalf("faults: %+v", faults)
				}
				if _, measured := faults[0].Gap[results.GapClient]; !measured {
					t.Errorf("the gaps are %v", faults[0].Gap)
				}
			})
		}
	}
}

// TestSoakOtherSystemOrphans checks that no process survives kill -9 of rmqbench.
func TestSoakOtherSystemOrphans(t *testing.T) {
	eachSystem(t, func(t *testing.T, p *otherSystem) {
		c := newLightRun(t, strings.Replace(smokeWorkload, "duration: 1s", "duration: 1h", 1), p.system+"-single")
		log, err := os.Create(filepath.Join(c.Dir, "output"))
		harness.Must(t, err)
		defer log.Close()

		c.Stdout = log
		c.Stderr = log
		harness.Must(t, c.Start())

		eventually.NoError(t, func() error {
			output, _ := os.ReadFile(log.Name())
			return harness.Expect(strings.Contains(string(output), "achieved "), "no load: %s", output)
		})

		harness.Must(t, c.Process.Kill())
		_ = c.Wait()
		eventually.NoError(t, c.findProcesses)
	})
}
