package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/profiles/daemon"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// state is all that a command has of the world around it, so that tests run
// whole commands in their own process.
type state struct {
	args           []string
	getenv         func(string) string
	stdout, stderr io.Writer
	// signals delivers interrupts from now on, until the function is called.
	signals func() (<-chan os.Signal, func())
	// exit ends the process at once, when it hangs after a second interrupt.
	exit func(code int)
	// mayDownload allows a check of settings to download the jars of a Java version.
	mayDownload bool

	stop    *interrupts // set by main
	noColor bool        // --no-color
	lang    language
}

// The exit codes, see docs/design.md.
const (
	exitFine         = 0
	exitFailed       = 1  // the target or the run failed
	exitUsage        = 2  // wrong usage or input
	exitInconclusive = 97 // gate: a regression was neither shown nor ruled out
	exitInvalid      = 98 // the run is not valid as a measurement
	exitThreshold    = 99
)

// exitError ends the program with a code. Without an error, all has been said.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// failed says that the target or the run failed.
func failed(err error) error { return &exitError{exitFailed, err} }

// wrong says that usage or input is wrong.
func wrong(err error) error { return &exitError{exitUsage, err} }

// codeOf returns the exit code that an error stands for.
func codeOf(err error) int {
	var ending *exitError
	switch {
	case err == nil:
		return exitFine
	case errors.As(err, &ending):
		return ending.code
	case errors.Is(err, runner.ErrUsage), errors.Is(err, daemon.ErrUsage):
		return exitUsage
	}
	return exitFailed
}

// isBroken reports whether an error ends a series of runs. One that is not valid or misses a
// threshold does not.
func isBroken(err error) bool { return codeOf(err) == exitFailed || codeOf(err) == exitUsage }

// main runs the command line and returns the exit code.
func (s *state) main(ctx context.Context) int {
	s.stdout, s.stderr = terminal.NewWriter(s.stdout), terminal.NewWriter(s.stderr)
	s.stop = s.newInterrupts(ctx)
	defer s.stop.release()
	root := newRoot(s)
	root.SetArgs(s.args)
	addExitCodes(root)
	err := root.ExecuteContext(ctx)
	var exit *exitError
	switch {
	case err == nil:
		return exitFine
	case errors.As(err, &exit):
	case errors.As(err, new(*fs.PathError)): // help could not be written
		exit = &exitError{exitFailed, err}
	default: // from cobra: an unknown command or flag
		exit = &exitError{exitUsage, fmt.Errorf("%w\nType `rmqbench help` for a list of commands", err)}
	}
	if exit.err != nil && !readerLeft(exit.err) {
		s.say("rmqbench: %v\n", exit.err)
	}
	return exit.code
}

// addExitCodes makes cmd and its subcommands return only exitErrors, which distinguishes their errors from cobra's.
func addExitCodes(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			err := run(cmd, args)
			if err == nil || errors.As(err, new(*exitError)) {
				return err
			}
			return &exitError{codeOf(err), err}
		}
	}
	for _, sub := range cmd.Commands() {
		addExitCodes(sub)
	}
}

// readerLeft reports whether the only error is that the reader of standard output has
// closed it, as head does. Nobody has to be told.
func readerLeft(err error) bool {
	for err != nil {
		if output, ok := err.(*fs.PathError); ok {
			return errors.Is(output, syscall.EPIPE)
		}
		if all, ok := err.(interface{ Unwrap() []error }); ok && len(all.Unwrap()) == 1 {
			err = all.Unwrap()[0]
		} else {
			err = errors.Unwrap(err) // nil where several things went wrong
		}
	}
	return false
}

// say writes to standard error; there is nobody to tell when that fails.
func (s *state) say(format string, args ...any) {
	_, _ = fmt.Fprintf(s.stderr, format, args...)
}

// note writes a line to standard error.
func (s *state) note(text string) { s.say("%s\n", text) }

func (s *state) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(s.stdout, format, args...)
	return err
}

func (s *state) printJSON(v any) error { return json.NewEncoder(s.stdout).Encode(v) }

// screen describes the terminal that w is, if it is one.
func (s *state) screen(w io.Writer) (opt tty.Options, isTerminal bool) {
	f, ok := terminal.Unwrap(w).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return tty.Options{Width: 100, Lang: s.language()}, false
	}
	return tty.Options{Width: terminalWidth(f), Color: !s.noColor && tty.ColorWanted(s.getenv), ControlTag: terminal.ControlTag, Lang: s.language()}, true
}

func terminalWidth(f *os.File) int {
	w, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 80
	}
	return w
}

// ending turns a verdict and thresholds into an exit code, with the one sentence
// that is worth repeating below the report.
func ending(run *results.Run) error {
	if run.Verdict.Status == results.Incomplete {
		return failed(errors.New(run.Verdict.Cause()))
	}
	if missed := missedBy(run); len(missed) > 0 {
		return &exitError{exitThreshold, fmt.Errorf("threshold failed: %s", strings.Join(missed, "; "))}
	}
	if run.Verdict.Status == results.Invalid {
		return &exitError{exitInvalid, fmt.Errorf("not valid as a measurement: %s", run.Verdict.Cause())}
	}
	return nil
}

// missedBy names the thresholds that a run missed. If the run is not valid as a
// measurement, only thresholds on counts are named: a lost message is not noise. For a
// shard there are none, because merge judges the whole load.
func missedBy(run *results.Run) (missed []string) {
	for _, t := range run.Thresholds {
		if !t.Passed && run.Shard == nil && run.Judges(t) {
			missed = append(missed, t.Miss())
		}
	}
	return missed
}

// worse returns the ending that weighs more: of a run that failed, of one that missed
// a threshold, of one that is not valid. Of two alike it is the first.
func worse(a, b error) error {
	if weight(b) > weight(a) {
		return b
	}
	return a
}

func weight(err error) int {
	switch codeOf(err) {
	case exitFine:
		return 0
	case exitInvalid:
		return 1
	case exitThreshold:
		return 2
	}
	return 3
}
