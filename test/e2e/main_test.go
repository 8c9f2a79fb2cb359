//go:build e2e || java || soak

// Package e2e tests the programs from outside, as processes and in real time. `make test-e2e` runs the tests that need
// only Go. The build tags java and soak add those of `make test-java` and `make soak`, which are in this package
// because they run the same scenarios on Java's nodes, or for longer.
package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// waitTimeout bounds every wait for a condition. It is longer than any stall of a busy machine, and only a
// failing test reaches it.
const waitTimeout = 5 * time.Minute

// program is the rmqbench that the tests run, built once.
var program string

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "kubectl" {
		fakeKubectl()
	}
	dir, err := os.MkdirTemp("", "rmqbench-test-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	program = filepath.Join(dir, "rmqbench")
	build := exec.Command("go", slices.Concat([]string{"build"}, buildFlags, []string{"-o", program, "rmqbench/cmd/rmqbench"})...)
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building rmqbench: %v\n%s", err, out)
		os.Exit(1)
	}
	// The user's environment must choose neither the target nor the language.
	_, _ = os.Unsetenv("NAMESRV_ADDR"), os.Setenv("LC_MESSAGES", "C")
	// The tests mostly wait, so run more of them than there are CPUs.
	flag.Parse()
	if n := flag.Lookup("test.parallel"); n.Value.String() == n.DefValue {
		_ = n.Value.Set(strconv.Itoa(4 * runtime.GOMAXPROCS(0)))
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// children starts processes from one thread, which lives as long as the tests:
// the kernel ends a child with the thread that made it.
var children = sync.OnceValue(func() chan func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// startChild starts a process in its own process group. On Linux it does not outlive the tests, however they
// end.
func startChild(cmd *exec.Cmd) error {
	cmd.SysProcAttr = childAttributes()
	result := make(chan error)
	children() <- func() { result <- cmd.Start() }
	return <-result
}

// command is one invocation of rmqbench, in a directory of its own.
type command struct {
	*exec.Cmd
	dir            string
	stdout, stderr *output
}

// output collects what the program writes, and notifies waiters when their pattern appears.
type output struct {
	text  bytes.Buffer
	await chan waiter
	write chan []byte
	all   chan string
}

type waiter struct {
	what *regexp.Regexp
	seen chan struct{}
}

func newOutput(t *testing.T) *output {
	o := &output{await: make(chan waiter), write: make(chan []byte), all: make(chan string)}
	go o.loop(t.Context())
	return o
}

func (o *output) loop(ctx context.Context) {
	var waiting []waiter
	for {
		select {
		case b := <-o.write:
			o.text.Write(b)
		case w := <-o.await:
			waiting = append(waiting, w)
		case o.all <- o.text.String():
			continue
		case <-ctx.Done():
			return
		}
		left := waiting[:0]
		for _, w := range waiting {
			if w.what.MatchString(o.text.String()) {
				close(w.seen)
			} else {
				left = append(left, w)
			}
		}
		waiting = left
	}
}

func (o *output) Write(b []byte) (int, error) {
	o.write <- bytes.Clone(b)
	return len(b), nil
}

func (o *output) String() string { return <-o.all }

// relaxedLimits keep a run valid on a machine that is too busy to keep the schedule, which these tests are not
// about.
var relaxedLimits = []string{"--set", "limits.lateness=1m", "--set", "limits.drops=100%", "--set", "thresholds.1=send.errorRate <= 100%", "--set", "phases.drain.duration=5m"}

// rmqbench prepares the program with a working directory that also holds its temporary files.
func rmqbench(t *testing.T, args ...string) *command {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "tmp"), 0o755); err != nil {
		t.Fatal(err)
	}
	c := &command{Cmd: exec.Command(program, args...), dir: dir, stdout: newOutput(t), stderr: newOutput(t)}
	c.Dir, c.Stdout, c.Stderr = dir, c.stdout, c.stderr
	c.Env = append(os.Environ(), "TMPDIR="+filepath.Join(dir, "tmp"))
	c.WaitDelay = 5 * time.Second
	return c
}

func (c *command) start(t *testing.T) {
	t.Helper()
	if err := startChild(c.Cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if c.ProcessState == nil {
			_ = c.Process.Kill()
			_ = c.Wait()
		}
	})
}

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

var (
	loading  = regexp.MustCompile(`achieved [1-9]`)
	stopping = regexp.MustCompile("Stopping")
)

// awaitLoad waits until a progress line shows acknowledged messages.
func (c *command) awaitLoad(t *testing.T) {
	t.Helper()
	seen := make(chan struct{})
	c.stderr.await <- waiter{loading, seen}
	select {
	case <-seen:
	case <-time.After(waitTimeout):
		t.Fatalf("no load\nstdout: %s\nstderr: %s", c.stdout, c.stderr)
	}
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

// runConcurrently runs subtests n at a time, within one of go test's parallel slots. As parallel tests they
// would queue behind other tests while their shared cluster idles, and an idle Java broker uses a third of a
// core.
func runConcurrently[F any](t *testing.T, n int, parts map[string]F, run func(*testing.T, F)) {
	var all sync.WaitGroup
	slots := make(chan struct{}, n)
	for name, part := range parts {
		all.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) { run(t, part) })
		})
	}
	all.Wait()
}

// attempt runs a scenario that races against a timeout of the code under test until it succeeds,
// at most five times. A stalled machine spoils single attempts; a defect fails all of them.
func attempt(t *testing.T, scenario func() error) {
	t.Helper()
	const maxAttempts = 5
	for n := 1; ; n++ {
		err := scenario()
		if err == nil {
			return
		}
		if n == maxAttempts {
			t.Fatalf("all %d attempts failed, the last: %v", n, err)
		}
		t.Logf("attempt %d: %v", n, err)
	}
}

// goCluster starts a Go cluster of processes for a test.
func goCluster(t *testing.T) profiles.Cluster {
	t.Helper()
	return goClusterWith(t, nil)
}

// goClusterWith is goCluster with settings for the broker.
func goClusterWith(t *testing.T, settings map[string]string) profiles.Cluster {
	t.Helper()
	p, err := profiles.Load("go-single")
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(p.Settings, settings)
	return startProfile(t, p)
}

func startProfile(t testing.TB, p *profiles.Profile) profiles.Cluster {
	t.Helper()
	c, err := p.Start(t.Context(), profiles.Options{Dir: t.TempDir(), Data: t.TempDir(), Command: []string{program, "node"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx := context.Background()
		if p.Kind == profiles.Java {
			ctx = t.Context() // already canceled, so Java is killed: a clean stop takes half a minute
		}
		if err := c.Stop(ctx); err != nil {
			t.Error(err)
		}
	})
	return c
}

// broker returns the address of the cluster's broker.
func broker(t *testing.T, c profiles.Cluster) string {
	t.Helper()
	for _, n := range c.Nodes() {
		if n.Role == profiles.RoleBroker {
			return n.Address
		}
	}
	t.Fatal("the cluster has no broker")
	return ""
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
