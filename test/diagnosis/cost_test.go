//go:build diagnosis

package diagnosis

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
)

// costWindow is the longest period of any sample.
const costWindow = time.Minute

// BenchmarkSamplingCost measures the CPU time that the samples of a run cost a master with a slave, as a percentage of its
// CPU time at 2,000 messages a second. The latter varies by more than that cost. So the cost is the difference between an idle
// master and one that gets a message every ten seconds, which also charges the clients' heartbeats and polls to the samples.
func BenchmarkSamplingCost(b *testing.B) {
	for name := range strings.SplitSeq(*targetsFlag, ",") {
		b.Run(name, func(b *testing.B) {
			text := target(name).profileHeader() + `name: pair
nodes:
- {name: namesrv, role: namesrv}
- {name: broker-a, role: broker}
- {name: broker-a-s, role: broker, settings: {brokerName: broker-a, brokerId: 1, brokerRole: SLAVE}}
`

			p := harness.Profile(b, writeFile(b, b.TempDir(), "pair.yaml", text), nil)
			c := &cluster{Cluster: harness.StartProfile(b, p, profiles.Options{})}
			master := c.node("broker-a").PID
			underLoad := func(rate string, warmUp, window time.Duration) float64 {
				workload := fmt.Sprintf("consumers: {billing: {}}\nphases: {load: {duration: 10m, arrivals: %s}}", rate)
				run := startRun(b, c, workload, filepath.Join(b.TempDir(), "run"), "--driver", "wire")
				defer run.Stop(syscall.SIGINT) //nolint:errcheck // an interrupted run exits with 1
				run.Await("achieved")
				time.Sleep(warmUp)
				return measureCPU(b, master, window)
			}

			loaded := underLoad("2000/s", 25*time.Second, 15*time.Second)
			sampled := underLoad("0.1/s", 15*time.Second, costWindow)
			idle := measureCPU(b, master, costWindow)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1000*loaded, "loaded-ms/s")
			b.ReportMetric(1000*idle, "idle-ms/s")
			b.ReportMetric(1000*sampled, "sampled-ms/s")
			b.ReportMetric(100*(sampled-idle)/loaded, "%")
		})
	}
}

// measureCPU returns the cores that a process uses during the next window.
func measureCPU(b *testing.B, pid int, window time.Duration) float64 {
	process, err := procfs.NewProc(pid)
	harness.Must(b, err)
	before, err := process.Stat()
	harness.Must(b, err)
	time.Sleep(window)
	after, err := process.Stat()
	harness.Must(b, err)
	return (after.CPUTime() - before.CPUTime()) / window.Seconds()
}
