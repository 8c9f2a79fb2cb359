//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/test/internal/harness"
)

// BenchmarkCoordinatorShare measures the CPU time of a coordinator as a share of that of its 8 generators. An iteration is
// one second of a steady load.
func BenchmarkCoordinatorShare(b *testing.B) {
	for name, arrivals := range map[string]string{"2000": "2000/s", "20000": "20000/s", "max": "max"} {
		b.Run(name, func(b *testing.B) {
			cmd := exec.Command(harness.Program(b, "rmqbench"), "run", "share.yaml", "--driver", "wire", "--generators", "8")
			cmd.Dir = b.TempDir()
			workload := "producers: {p: {size: 256B}}\nconsumers: {c: {members: 8}}\nphases: {load: {duration: 1m, arrivals: %s}}"
			harness.Must(b, os.WriteFile(filepath.Join(cmd.Dir, "share.yaml"), fmt.Appendf(nil, workload, arrivals), 0o600))
			run := harness.Start(b, cmd)
			run.Await(`achieved [1-9]`)
			coordinatorBefore, generatorsBefore := readCPUSeconds(b, cmd.Process.Pid)

			for b.Loop() {
				time.Sleep(time.Second)
			}

			coordinator, generators := readCPUSeconds(b, cmd.Process.Pid)
			if generators <= generatorsBefore {
				b.Fatalf("the generators are not running:\n%s", run.Output)
			}

			b.ReportMetric((coordinator-coordinatorBefore)/(generators-generatorsBefore), "coordinator/generators")
			_ = run.Stop(syscall.SIGINT) // an interrupted run exits with 1
		})
	}
}

// readCPUSeconds returns the CPU time of the coordinator with a PID, and that of all its generators.
func readCPUSeconds(b *testing.B, pid int) (coordinator, generators float64) {
	all, err := procfs.AllProcs()
	harness.Must(b, err)

	for _, p := range all {
		stat, _ := p.Stat() // both are zero for a process that has just ended
		args, _ := p.CmdLine()
		if stat.PID == pid {
			coordinator = stat.CPUTime()
		} else if stat.PPID == pid && slices.Contains(args, "generator") {
			generators += stat.CPUTime()
		}
	}

	return coordinator, generators
}
