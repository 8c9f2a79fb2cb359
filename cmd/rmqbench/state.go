package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/term"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/report"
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

	noColor bool // --no-color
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
	}
	return exitFailed
}

// isBroken reports whether an error ends a series of runs. One that is not valid or misses a
// threshold does not.
func isBroken(err error) bool { return codeOf(err) == exitFailed || codeOf(err) == exitUsage }

// main runs the command line and returns the exit code.
func (s *state) main(ctx context.Context) int {
	s.stdout, s.stderr = terminal.NewWriter(s.stdout), terminal.NewWriter(s.stderr)
	root := newRoot(s)
	root.SetArgs(s.args)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitFine
	}
	var ending *exitError
	var output *fs.PathError
	switch {
	case errors.As(err, &ending):
	case errors.As(err, &output): // standard output cannot be written
		ending = &exitError{exitFailed, err}
	default: // cobra's own: an unknown command or flag
		ending = &exitError{exitUsage, fmt.Errorf("%w\nType `rmqbench help` for a list of commands", err)}
	}
	if ending.err != nil && !readerLeft(ending.err) {
		s.say("rmqbench: %v\n", ending.err)
	}
	return ending.code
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

// screen describes the terminal that w is, if it is one.
func (s *state) screen(w io.Writer) (opt report.Options, isTerminal bool) {
	f, ok := terminal.Unwrap(w).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return report.Options{Width: 100, Lang: s.language()}, false
	}
	return report.Options{Width: terminalWidth(f), Color: !s.noColor && report.ColorWanted(s.getenv), ControlTag: terminal.ControlTag, Lang: s.language()}, true
}

func terminalWidth(f *os.File) int {
	w, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 80
	}
	return w
}
