package harness

import (
	"cmp"
	"io"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
)

// Output collects what a process writes. It is safe for concurrent use.
type Output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// Process is a child process in its own process group. On Linux it does not outlive the tests, however they end.
type Process struct {
	*exec.Cmd
	Output *Output // standard error, and standard output unless the command directs it elsewhere

	t      testing.TB
	exited chan struct{}
	err    error // set before exited is closed
}

// Start starts a command, which is killed when the test ends.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()

	p := &Process{Cmd: cmd, Output: new(Output), t: t, exited: make(chan struct{})}
	cmd.Stdout = cmp.Or[io.Writer](cmd.Stdout, p.Output)
	cmd.Stderr = p.Output
	cmd.WaitDelay = 5 * time.Second
	cmd.SysProcAttr = childAttributes()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the kernel ends a child with the thread that made it
		started <- cmd.Start()
		p.err = cmd.Wait()
		close(p.exited)
	}()

	Must(t, <-started)
	t.Cleanup(p.Kill)
	return p
}

// StartNode starts a Go or Java node, and waits until it is ready.
func StartNode(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := Start(t, cmd)
	p.Await("boot success")
	return p
}

// Await waits until the output matches a regular expression, and returns the match and its groups. It ends the test if
// the process exits first.
func (p *Process) Await(pattern string) (match []string) {
	p.t.Helper()
	re := regexp.MustCompile(pattern)
	eventually.NoError(p.t, func() error {
		exited := p.Exited()
		match = re.FindStringSubmatch(p.Output.String())
		return Expect(match != nil || exited, "no %s in the output:\n%s", pattern, p.Output)
	})

	if match == nil {
		p.t.Fatalf("%s has exited (%v) without printing %s:\n%s", p.Args[0], p.err, pattern, p.Output)
	}
	return match
}

// Exited reports whether the process is gone.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Wait is exec.Cmd.Wait, but may be called repeatedly.
func (p *Process) Wait() error {
	<-p.exited
	return p.err
}

// Stop sends a signal, and waits for the process to exit. It ends the test after Timeout.
func (p *Process) Stop(s syscall.Signal) error {
	p.t.Helper()
	Must(p.t, Expect(p.Process.Signal(s) == nil, "%s is already gone:\n%s", p.Args[0], p.Output))
	return p.AwaitExit()
}

// AwaitExit is Wait for a process that should exit soon. It ends the test after Timeout.
func (p *Process) AwaitExit() error {
	p.t.Helper()
	eventually.NoError(p.t, func() error { return Expect(p.Exited(), "%s does not exit:\n%s", p.Args[0], p.Output) })
	return p.err
}

// Kill ends the process with SIGKILL, if it runs, and waits until it is gone.
func (p *Process) Kill() {
	_ = p.Process.Kill()
	<-p.exited
}
