// Command rmqbench runs scripted load against RocketMQ, and ends with a report, a comparison or an exit code.
//
// This package only parses flags, handles signals, prints, and chooses the exit code. The work is done by
// workloads/runner (runs and series), workloads/capacity (the capacity search), profiles/daemon
// (long-lived clusters) and report.
//
// Commands reach the process only through a state, so that tests run them in-process and in parallel. All
// output passes through a terminal.Writer. Results go to standard output, and progress to standard error. Notes
// and live views are spooled, so that a run never waits for a held terminal or a full pipe.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/term"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/workloads/runner"
)

func main() {
	// With SIGPIPE handled, a closed pipe (| head) fails the write instead of killing the process in the middle
	// of a run. signal.Ignore would do the same, but the nodes would inherit it.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	log.SetOutput(terminal.NewWriter(os.Stderr)) // used by libraries and by slog's default logger
	code := processState().main(context.Background())
	removeTempFiles()
	os.Exit(code)
}

func processState() *state {
	return &state{
		args:   os.Args[1:],
		getenv: os.Getenv,
		stdin:  os.Stdin,
		stdout: os.Stdout,
		stderr: os.Stderr,
		signals: func() (<-chan os.Signal, func()) {
			c := make(chan os.Signal, 2)
			signal.Notify(c, terminationSignals()...)
			return c, func() { signal.Stop(c) }
		},
		exit:        os.Exit,
		mayDownload: true,
		clusterWait: time.Minute, // Java's broker needs up to half of that to start, and repeats a failed registration after 30 s
	}
}

// terminationSignals returns the signals that end a command. SIGHUP is left out if it is ignored, as under
// nohup, because listening for it would undo that.
func terminationSignals() []os.Signal {
	all := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		all = append(all, syscall.SIGHUP)
	}
	return all
}

// state is a command's only access to the process and its environment, so that tests can run whole commands
// in-process.
type state struct {
	args           []string
	getenv         func(string) string
	stdin          *os.File // may be nil
	stdout, stderr io.Writer
	// signals starts delivering termination signals; the returned function stops it.
	signals func() (<-chan os.Signal, func())
	// exit ends the process if an abort hangs.
	exit func(code int)
	// mayDownload allows downloading Java jars to validate settings against.
	mayDownload bool
	// clusterWait is runner.Options.ClusterWait.
	clusterWait time.Duration

	stop    *interrupts     // set by main
	display *spool.Queue    // of notes and live views; set by main
	bugs    *bug.Recorder   // decides the exit code, whatever the verdict is; set by main
	summary string          // printed last, after any error
	noColor bool            // --no-color
	verbose bool            // --verbose
	yes     bool            // --yes
	lang    locale.Language // --lang

	runs      *runner.History // set by main
	confirmed []string        // what the user has consented to
}

// maxDisplayUpdates bounds the notes and intervals that wait for the reader of the output.
const maxDisplayUpdates = 1000

// main runs the command line and returns the exit code.
func (s *state) main(ctx context.Context) int {
	s.stdout = terminal.NewWriter(s.stdout)
	s.stderr = terminal.NewWriter(s.stderr)
	s.stop = s.newInterrupts(ctx)
	defer s.stop.release()
	s.bugs = new(bug.Recorder)
	s.runs = new(runner.History)
	s.display = spool.New(maxDisplayUpdates)
	defer s.display.Flush()

	s.findLanguage(s.args)
	root := newRoot(s)
	if s.language() != locale.English {
		translateHelp(root, s.translate)
	}
	root.SetArgs(s.args)
	addExitCodes(root)

	// Commands stop their nodes and generators in deferred calls, which also run after a panic.
	err := bug.Catch(func() error { return root.ExecuteContext(ctx) })
	s.display.Flush() // a full queue would skip the closing message

	s.bugs.Record(err)
	s.bugs.Record(s.display.Err())
	if panicked := s.bugs.Err(); panicked != nil {
		if !errors.Is(err, panicked) {
			err = errors.Join(panicked, err)
		}
		err = failureError(err)
	}
	return s.printOutcome(asExitError(err))
}

// asExitError gives an exit code to the outcome of a command line, including the errors that cobra returns itself.
func asExitError(err error) *exitError {
	var exit *exitError
	switch {
	case err == nil:
		return &exitError{code: exitOK}
	case errors.As(err, &exit):
		return exit
	case errors.As(err, new(*fs.PathError)): // help could not be written
		return &exitError{exitFailed, err}
	}

	// The command or a flag is unknown.
	return &exitError{exitUsage, i18n.Errorf("%w\nType `rmqbench help` for a list of commands", err)}
}

// printOutcome prints the closing message and the summary, and returns the exit code.
func (s *state) printOutcome(exit *exitError) int {
	// Where both streams are read together, the summary says why a verdict is not PASS.
	areReadTogether := s.summary != "" && isSameFile(s.stdout, s.stderr)
	summaryExplains := areReadTogether && !endsSeries(exit)
	if exit.err != nil && !isBrokenPipe(exit.err) && !summaryExplains {
		s.logf("rmqbench: %v\n", i18n.MessageOf(exit.err).Map(s.concealArguments))
	}
	if areReadTogether {
		s.logf("\n")
	}

	if s.summary == "" {
		return exit.code
	}
	if err := s.printf("%s", s.summary); err != nil && !isBrokenPipe(err) { // a closed pipe changes no verdict
		s.logf("rmqbench: %v\n", err)
		return exitFailed
	}
	return exit.code
}

// isSameFile reports whether two streams go to the same terminal, pipe or file.
func isSameFile(a, b io.Writer) bool {
	stat := func(w io.Writer) (info fs.FileInfo) {
		if f, ok := terminal.Unwrap(w).(*os.File); ok {
			info, _ = f.Stat() // nil differs from every file
		}
		return info
	}
	return os.SameFile(stat(a), stat(b))
}

// summaryScreen is screen for a summary, which in a pipe must fit the narrowest usual terminal.
func (s *state) summaryScreen() tty.Options {
	opt, isTerminal := s.terminalOptions(s.stdout)
	if !isTerminal {
		opt.Width = 80
	}
	return opt
}

// sprintf is i18n.Sprintf in the user's language. logf and printf translate too.
func (s *state) sprintf(format string, args ...any) string {
	return s.language().Text(i18n.Sprintf(format, args...))
}

// logf writes to standard error. It does not wait for the write, and ignores errors.
func (s *state) logf(format string, args ...any) {
	stderr := s.stderr
	text := s.sprintf(format, args...)
	s.display.Offer(
		func() { _, _ = io.WriteString(stderr, text) },
		func(n int) { _, _ = io.WriteString(stderr, s.sprintf("%s\n", spool.DescribeSkipped(n))) })
}

// note writes a line to standard error.
func (s *state) note(text i18n.Message) { s.logf("%s\n", text) }

// printf writes a result to standard output. Like printJSON, it waits for the reader, so a run must not call it.
func (s *state) printf(format string, args ...any) error {
	s.display.Flush()
	_, err := io.WriteString(s.stdout, s.sprintf(format, args...))
	return err
}

func (s *state) printJSON(v any) error {
	s.display.Flush()
	return json.NewEncoder(s.stdout).Encode(v)
}

// terminalOptions returns the rendering options for w, and whether w is a terminal.
func (s *state) terminalOptions(w io.Writer) (opt tty.Options, isTerminal bool) {
	f, ok := terminal.Unwrap(w).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return tty.Options{Width: 100, Lang: s.language()}, false
	}

	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		width = 80
	}

	return tty.Options{
		Width:      width,
		Color:      !s.noColor && tty.ColorWanted(s.getenv),
		ControlTag: terminal.ControlTag,
		Lang:       s.language(),
	}, true
}

// screen returns the rendering options for standard output.
func (s *state) screen() tty.Options {
	opt, _ := s.terminalOptions(s.stdout)
	return opt
}
