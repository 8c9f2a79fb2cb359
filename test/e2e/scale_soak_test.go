//go:build soak

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/test/internal/harness"

	"github.com/prometheus/procfs"
)

const scaleWorkload = `
topics: {orders: {%s}}
producers: {shop: {count: 2}}
consumers: {billing: {members: 2}}
phases:
  run: {duration: 25s, arrivals: 1000/s}
  drain: {drain: true, duration: 2m}
thresholds: ["lost == 0", "send.errorRate == 0"]
limits: {lateness: 1m}
`

// TestSoakScale runs 10,000 topics and 10,000 queues with both drivers: on go-single, and on a running cluster, from
// which the run has to remove its topics. It prints the set-up time and the generator's peak RSS. It needs a quiet machine.
func TestSoakScale(t *testing.T) {
	for _, target := range []string{"go-single", "external"} {
		for _, size := range []string{"count: 10000", "queues: 10000"} {
			for _, driver := range []string{"wire", "client-go"} {
				name, _, _ := strings.Cut(size, ":")
				t.Run(target+"/"+name+"/"+driver, func(t *testing.T) { runAtScale(t, target, size, driver) })
			}
		}
	}
}

// peakRSS waits until a process has exited, and returns its highest RSS in bytes. The process's resource usage would
// include the brokers that it started.
func peakRSS(t *testing.T, pid int) (peak uint64) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		t.Skipf("the RSS cannot be read: %v", err)
	}

	for ; ; time.Sleep(100 * time.Millisecond) {
		status, err := process.NewStatus()
		if err != nil || status.VmHWM == 0 {
			return peak
		}
		peak = status.VmHWM
	}
}

func runAtScale(t *testing.T, target, size, driver string) {
	args := []string{"run", "scale.yaml", "--out", "one", "--driver", driver, "--profile", target}
	if target == "external" {
		cluster := harness.StartCluster(t, "go-single", nil)
		args = append(args, "--set", "namesrv="+cluster.NameServers()[0])
		defer func() {
			for _, name := range storedTopics(t, cluster.Nodes()[1].Data) {
				if strings.Contains(name, "rmqbench-") {
					t.Fatalf("topic %s was left behind", name)
				}
			}
		}()
	}

	c := rmqbench(t, args...)
	if err := os.WriteFile(filepath.Join(c.dir, "scale.yaml"), fmt.Appendf(nil, scaleWorkload, size), 0o600); err != nil {
		t.Fatal(err)
	}

	began := time.Now()
	c.start(t)
	peak := peakRSS(t, c.Process.Pid)
	c.wait(t, 0)
	r := c.record(t, "one").Run
	setUp := r.Started.Sub(began)
	t.Logf("set-up %.1f s, clean-up %.1f s, peak RSS %d MiB, generator CPU %.1f s, received %d of %d, lost %d", setUp.Seconds(),
		time.Since(r.Finished).Seconds(), peak>>20, r.Generator.CPUSeconds, r.Ledger.Received, r.Ledger.Sent, r.Ledger.Lost)
	if setUp > time.Minute || peak > 1<<30 || r.Ledger.Received != r.Ledger.Sent {
		t.Error("want a set-up within 60 s, at most 1 GiB, and all messages received")
	}
}
