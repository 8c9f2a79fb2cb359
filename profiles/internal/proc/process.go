// Package proc runs child processes that cannot outlive this one, even if it is killed.
//
// Children are never in the terminal's process group. Ctrl-C therefore reaches only this process,
// and the nodes keep serving while the messages in flight are drained.
package proc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// outputTimeout is how long to read the output of a process after it has exited. A grandchild may
// keep the pipe open. A shorter limit would lose the last lines on an overloaded machine.
const outputTimeout = 10 * time.Second

// Run runs a program until it exits or ctx ends, and returns its standard output and standard
// error. env is added to the environment.
func Run(ctx context.Context, program string, args []string, env ...string) (string, error) {
	runtime.LockOSThread() // see startChild
	defer runtime.UnlockOSThread()
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, outputTimeout
	wait, err := startChild(cmd)
	if err == nil {
		err = wait()
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return out.String(), err
}

// LastLines returns the last n lines of a program's output.
func LastLines(output string, n int) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Config describes a server process.
type Config struct {
	Name      string   // for error messages
	Argv, Env []string // Env is added to the environment
	Dir       string   // working directory
	LogFile   string   // receives standard output and standard error
	AppendLog bool     // keep the output of an earlier process
	ReadyLine string   // part of the line that the process prints once it serves
	// OnThread runs its argument on the OS thread whose namespaces the process is to inherit. That
	// thread must outlive the process.
	OnThread func(func())
}

// Process is a server process that was started. It is safe for concurrent use.
type Process struct {
	Log *Log

	name    string
	cmd     *exec.Cmd
	started time.Time
	exited  chan struct{}
	err     error // set before exited is closed
}

// Start starts a process. It does not wait until the process is ready.
func Start(c Config) (*Process, error) {
	log, err := openLog(c)
	if err != nil {
		return nil, fmt.Errorf("creating the log of %s: %w", c.Name, err)
	}
	cmd := exec.Command(c.Argv[0], c.Argv[1:]...)
	cmd.Env, cmd.Dir = append(os.Environ(), c.Env...), c.Dir
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = log, log, outputTimeout
	p := &Process{Log: log, name: c.Name, cmd: cmd, started: time.Now(), exited: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // see startChild
		defer runtime.UnlockOSThread()
		var wait func() error
		c.OnThread(func() { wait, p.err = startChild(cmd) })
		if started <- p.err; p.err == nil {
			p.err = wait()
		}
		_ = log.file.Close()
		close(p.exited)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting %s: %w", c.Name, err)
	}
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal. It fails only if the process has exited.
func (p *Process) Signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// Exited returns a channel that is closed when the process has exited and its output is in the log.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// HasExited reports whether Exited is closed.
func (p *Process) HasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// AwaitReady waits until the process has printed its ready line and, unless it is nil, reachable is
// closed. It returns the time from the start to the ready line. Errors quote the end of the log.
func (p *Process) AwaitReady(ctx context.Context, timeout time.Duration, reachable <-chan struct{}) (time.Duration, error) {
	expired := time.After(timeout)
	for _, signal := range []<-chan struct{}{p.Log.ready, reachable} {
		if signal == nil {
			continue
		}
		select {
		case <-signal:
		case <-p.exited:
			return 0, fmt.Errorf("%s did not start: %w; %s", p.name, p.ExitError(), p.Log.Excerpt())
		case <-expired:
			return 0, fmt.Errorf("%s was not ready within %s; %s", p.name, timeout, p.Log.Excerpt())
		case <-ctx.Done():
			return 0, fmt.Errorf("start of %s interrupted: %w", p.name, context.Cause(ctx))
		}
	}
	return p.Log.readyAt.Sub(p.started), nil
}

// ExitError describes how the process exited, also if it succeeded. It must have exited.
func (p *Process) ExitError() error {
	how := "exited unexpectedly (exit code 0)"
	if exit, ok := errors.AsType[*exec.ExitError](p.err); ok {
		how = fmt.Sprintf("ended with exit code %d", exit.ExitCode())
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			how = fmt.Sprintf("was killed by signal %d (%s)", status.Signal(), status.Signal())
		}
	} else if p.err != nil {
		how = p.err.Error()
	}
	return fmt.Errorf("process %d %s", p.PID(), how)
}

// AwaitExit waits for a process that was told to exit, and kills it after grace or when ctx ends.
// It reports whether the process exited without being killed.
func (p *Process) AwaitExit(ctx context.Context, grace time.Duration) (graceful bool) {
	select {
	case <-p.exited:
		return true
	case <-time.After(grace):
	case <-ctx.Done():
	}
	p.Kill()
	return false
}

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL)
	<-p.exited
}
