//go:build e2e || java || soak

// Package e2e tests rmqbench from outside, as a process and in real time.
package e2e

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "kubectl" {
		fakeKubectl()
	}
	harness.Main(m, 4*runtime.GOMAXPROCS(0))
}

// command is one invocation of rmqbench, in a directory of its own.
type command struct {
	*exec.Cmd
	dir            string
	process        *harness.Process // nil until start
	stdout, stderr *harness.Output
}

// relaxedLimits keep a run valid on a machine that is too busy to keep the schedule, which these tests are not
// about.
var relaxedLimits = []string{
	"--set", "limits.lateness=1m", "--set", "limits.drops=100%", "--set",
	"thresholds.1={threshold: send.errorRate <= 100%, replacesDefault: true}", "--set", "phases.drain.duration=5m",
}

// rmqbench prepares the program with a working directory that also holds its temporary files.
func rmqbench(t *testing.T, args ...string) *command {
	t.Helper()

	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "tmp"), 0o755); err != nil {
		t.Fatal(err)
	}

	c := &command{Cmd: exec.Command(harness.Program(t, "rmqbench"), args...), dir: dir, stdout: new(harness.Output)}
	c.Dir = dir
	c.Stdout = c.stdout
	c.Env = append(os.Environ(), "TMPDIR="+filepath.Join(dir, "tmp"))
	return c
}

func (c *command) start(t *testing.T) {
	t.Helper()
	c.process = harness.Start(t, c.Cmd)
	c.stderr = c.process.Output
}

func (c *command) Wait() error { return c.process.Wait() }

// wait waits for the program to exit. It checks the exit code, and that no process and no temporary file was
// left behind.
func (c *command) wait(t *testing.T, code int) {
	t.Helper()
	err := c.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Errorf("waiting for the program: %v", err)
	}
	c.wantCleanExit(t, code)
}

// wantCleanExit checks the exit code of a program that has ended, and that it left nothing behind.
func (c *command) wantCleanExit(t *testing.T, code int) {
	t.Helper()

	if strings.Contains(c.stderr.String(), "DATA RACE") {
		t.Errorf("race in the program:\n%s", c.stderr)
	}
	if got := c.ProcessState.ExitCode(); got != code {
		t.Errorf("exit code %d, want %d\nstdout: %s\nstderr: %s", got, code, c.stdout, c.stderr)
	}

	for pid, line := range processes(t, c.dir) {
		t.Errorf("process %d was left behind: %s", pid, line)
	}

	if left, _ := os.ReadDir(filepath.Join(c.dir, "tmp")); len(left) != 0 {
		t.Errorf("temporary files were left behind: %v", left)
	}
}

// run runs the program to its end.
func (c *command) run(t *testing.T, code int) {
	t.Helper()
	c.start(t)
	c.wait(t, code)
}

// awaitLoad waits until a progress line shows acknowledged messages.
func (c *command) awaitLoad(t *testing.T) {
	t.Helper()
	c.process.Await(`achieved [1-9]`)
}

// awaitNoProcesses waits until the processes that the program has started are gone.
func (c *command) awaitNoProcesses(t *testing.T) {
	t.Helper()
	eventually.NoError(t, func() error {
		left := processes(t, c.dir)
		return harness.Expect(len(left) == 0, "left behind: %v", left)
	})
}

// processes returns the command lines that contain dir, by process id.
func processes(t *testing.T, dir string) map[int]string {
	t.Helper()
	lines, err := commandLines()
	if err != nil {
		t.Fatal(err)
	}
	maps.DeleteFunc(lines, func(_ int, line string) bool { return !strings.Contains(line, dir) })
	return lines
}

// node returns the process of a node of a running program.
func (c *command) node(t *testing.T, role string) int {
	t.Helper()
	for pid, line := range processes(t, c.dir) {
		if strings.Contains(line, " node "+role+" ") {
			return pid
		}
	}
	t.Fatalf("there is no %s among %v", role, processes(t, c.dir))
	return 0
}

// record reads the run in a subdirectory of the program's directory.
func (c *command) record(t *testing.T, name string) *results.Record {
	t.Helper()
	rec, err := runner.Open(filepath.Join(c.dir, name))
	if err != nil {
		t.Fatalf("%v\nstdout: %s\nstderr: %s", err, c.stdout, c.stderr)
	}
	return rec
}

// wantStderrLine checks that one line of standard error contains all the words.
func (c *command) wantStderrLine(t *testing.T, words ...string) {
	t.Helper()

	for line := range strings.Lines(c.stderr.String()) {
		all := true
		for _, w := range words {
			all = all && strings.Contains(line, w)
		}
		if all {
			return
		}
	}

	t.Errorf("no line of standard error has %q:\n%s", words, c.stderr)
}

// wantPartialRecord checks that an incomplete run has kept its measurements.
func (c *command) wantPartialRecord(t *testing.T, name string) *results.Record {
	t.Helper()

	rec := c.record(t, name)
	if rec.Run.Verdict.Status != results.Incomplete || len(rec.Run.Verdict.Reasons) == 0 {
		t.Errorf("verdict %+v, want incomplete with a reason", rec.Run.Verdict)
	}

	var acked int64
	for _, p := range rec.Run.Phases {
		for _, o := range p.Operations {
			if o.Name == results.OpSend {
				acked += o.Count
			}
		}
	}

	if acked == 0 || len(rec.Points) == 0 {
		t.Errorf("%d acknowledged sends and %d points of the timeline were kept", acked, len(rec.Points))
	}
	return rec
}

func signal(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Fatal(err)
	}
}

// jsonLines reads one JSON object a line.
func jsonLines(t *testing.T, text string) []map[string]any {
	t.Helper()

	var all []map[string]any
	for line := range strings.Lines(text) {
		var one map[string]any
		if err := json.Unmarshal([]byte(line), &one); err != nil {
			t.Fatalf("not JSON: %v\n%s", err, line)
		}
		all = append(all, one)
	}

	return all
}
