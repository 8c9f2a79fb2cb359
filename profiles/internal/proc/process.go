// Package proc runs child processes that cannot outlive this one, even if it is killed.
//
// Children are never in the terminal's process group. Ctrl-C therefore reaches only this process,
// and the nodes keep serving while the messages in flight are drained.
package proc

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
)

// outputTimeout is how long to read the output of a process after it has exited. A grandchild may
// keep the pipe open. A shorter limit would lose the last lines on an overloaded machine.
const outputTimeout = 10 * time.Second

// Run runs a program until it exits or ctx ends, and returns its standard output and standard
// error. env is added to the environment, which has no secrets otherwise.
func Run(ctx context.Context, program string, args []string, env ...string) (string, error) {
	cmd := child.Command(ctx, program, args...)
	cmd.Env = append(cmd.Env, env...)
	return runCommand(ctx, cmd)
}

// RunWithLogins is Run with the environment of child.CommandWithLogins.
func RunWithLogins(ctx context.Context, program string, args []string) (string, error) {
	return runCommand(ctx, child.CommandWithLogins(ctx, program, args...))
}

func runCommand(ctx context.Context, cmd *exec.Cmd) (string, error) {
	runtime.LockOSThread() // see startChild
	defer runtime.UnlockOSThread()

	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.WaitDelay = outputTimeout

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
	// Files become the descriptors 3, 4 and so on of the process.
	Files []*os.File
	// Filter removes secrets from the output. It may be nil.
	Filter *strings.Replacer
	// OwnLogs is a pattern, relative to Dir, for the log files that the process writes itself. Their errors are
	// copied to LogFile if it exits before it is ready, without having printed an exception.
	OwnLogs string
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
		return nil, i18n.Errorf("creating the log of %s: %w", c.Name, err)
	}

	cmd := child.Command(context.Background(), c.Argv[0], c.Argv[1:]...)
	cmd.Env = append(cmd.Env, c.Env...)
	cmd.Dir = c.Dir
	cmd.ExtraFiles = c.Files
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.WaitDelay = outputTimeout

	p := &Process{Log: log, name: c.Name, cmd: cmd, started: time.Now(), exited: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // see startChild
		defer runtime.UnlockOSThread()

		var wait func() error
		var earlier map[string]int64
		c.OnThread(func() {
			earlier = fileSizes(c.Dir, c.OwnLogs)
			wait, p.err = startChild(cmd)
		})

		started <- p.err
		if p.err == nil {
			p.err = wait()
			c.OnThread(func() { log.copyErrors(c.Dir, c.OwnLogs, earlier) }) // Dir may be mounted only there
		}

		_ = log.file.Close()
		close(p.exited)
	}()

	if err := <-started; err != nil {
		return nil, i18n.Errorf("starting %s: %w", c.Name, err)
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
// closed. It returns the time from the start to the ready line. Errors quote the cause from the log.
func (p *Process) AwaitReady(ctx context.Context, timeout time.Duration, reachable <-chan struct{}) (time.Duration, error) {
	expired := time.After(timeout)
	for _, signal := range []<-chan struct{}{p.Log.ready, reachable} {
		if signal == nil {
			continue
		}

		select {
		case <-signal:
		case <-p.exited:
			return 0, i18n.Errorf("%s did not start: %w; %s", p.name, p.ExitError(), p.Log.Excerpt())
		case <-expired:
			return 0, i18n.Errorf("%s was not ready within %s; %s", p.name, timeout, p.Log.Excerpt())
		case <-ctx.Done():
			return 0, i18n.Errorf("start of %s interrupted: %w", p.name, context.Cause(ctx))
		}
	}

	return p.Log.readyAt.Sub(p.started), nil
}

// ExitError describes how the process exited, also if it succeeded. It must have exited.
func (p *Process) ExitError() error {
	how := i18n.Sprintf("exited unexpectedly (exit code 0)")
	if exit, ok := errors.AsType[*exec.ExitError](p.err); ok {
		how = i18n.Sprintf("ended with exit code %d", exit.ExitCode())
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			how = i18n.Sprintf("was killed by signal %d (%s)", status.Signal(), status.Signal())
		}
	} else if p.err != nil {
		how = i18n.MessageOf(p.err)
	}

	return i18n.Errorf("process %d %s", p.PID(), how)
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

const (
	// TailLines is the number of lines of output that an error quotes.
	TailLines = 6

	maxLineLength = 64 << 10 // bytes; the start of a longer line is only written to the file
)

// Log writes the output of a process to a file, watches for the ready line, and keeps the last
// lines. It ignores write errors (a full disk), because a process whose output is not read blocks.
type Log struct {
	file      *os.File
	filter    *strings.Replacer
	readyLine string
	ready     chan struct{}

	mu      sync.Mutex
	readyAt time.Time // constant once ready is closed
	partial []byte
	last    []string
	causes  []string // see addCause
}

func openLog(c Config) (*Log, error) {
	mode := os.O_TRUNC
	if c.AppendLog {
		mode = os.O_APPEND
	}
	file, err := os.OpenFile(c.LogFile, os.O_CREATE|os.O_WRONLY|mode, 0o644)
	return &Log{file: file, filter: cmp.Or(c.Filter, strings.NewReplacer()), readyLine: c.ReadyLine, ready: make(chan struct{})}, err
}

// Write implements io.Writer. It never fails.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	_, _ = l.file.WriteString(l.filter.Replace(string(b)))
	l.partial = append(l.partial, b...)
	for {
		line, rest, complete := bytes.Cut(l.partial, []byte("\n"))
		if !complete {
			break
		}
		l.addLine(string(line))
		l.partial = rest
	}

	if len(l.partial) > maxLineLength {
		l.partial = nil
	}
	return len(b), nil
}

// noise matches the lines that explain nothing: the frames of a Java stack trace, and what a JVM prints around the
// reason why it cannot start.
var noise = regexp.MustCompile(
	`^\s+(at |\.\.\. \d+ )|^#$|^Error(: Could not create the Java|: A fatal exc| occurred during init)`)

func (l *Log) addLine(line string) {
	if l.readyAt.IsZero() && strings.Contains(line, l.readyLine) {
		l.readyAt = time.Now()
		l.causes = nil // it has survived them
		close(l.ready)
	}

	if strings.TrimSpace(line) != "" && !noise.MatchString(line) {
		line = l.filter.Replace(line)
		l.addCause(line)
		l.last = append(l.last, line)
		l.last = l.last[max(0, len(l.last)-TailLines):]
	}
}

// The lines of Java's logs: the start of an entry with its level, and an exception.
var (
	logEntry  = regexp.MustCompile(`^\d{4}-\d\d-\d\d \S+ (\w*)`)
	exception = regexp.MustCompile(`\w(Exception|Error)\b`)
)

// fileSizes returns the size of each file in dir that matches pattern, by name.
func fileSizes(dir, pattern string) map[string]int64 {
	sizes := map[string]int64{}
	names, _ := fs.Glob(os.DirFS(dir), pattern)
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			sizes[name] = info.Size()
		}
	}
	return sizes
}

// copyErrors implements Config.OwnLogs. It skips the bytes that earlier processes have written to each file.
func (l *Log) copyErrors(dir, pattern string, earlier map[string]int64) {
	l.mu.Lock()
	wasReady := !l.readyAt.IsZero()
	l.mu.Unlock()

	if wasReady || slices.ContainsFunc(l.Tail(), exception.MatchString) {
		return
	}

	names, _ := fs.Glob(os.DirFS(dir), pattern) // an empty pattern matches nothing
	for _, name := range names {
		file, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			continue // the exit code is still reported
		}

		_, _ = file.Seek(earlier[name], io.SeekStart) // or else it has some errors too many
		isError := false                              // an entry goes on until the next one begins
		for lines := bufio.NewScanner(file); lines.Scan(); {
			if entry := logEntry.FindStringSubmatch(lines.Text()); entry != nil {
				isError = entry[1] == "ERROR"
			}
			if isError {
				_, _ = fmt.Fprintln(l, lines.Text())
			}
		}

		_ = file.Close()
	}
}

// Tail returns the last lines that are neither blank nor stack frames, including an unfinished one.
func (l *Log) Tail() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := slices.Clone(l.last)
	if len(l.partial) > 0 {
		last = append(last, l.filter.Replace(string(l.partial)))
	}
	return last
}
