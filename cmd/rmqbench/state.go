package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/term"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/report/tty"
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
		return exitOK
	case errors.As(err, &exit):
	case errors.As(err, new(*fs.PathError)): // help could not be written
		exit = &exitError{exitFailed, err}
	default: // from cobra: an unknown command or flag
		exit = &exitError{exitUsage, fmt.Errorf("%w\nType `rmqbench help` for a list of commands", err)}
	}
	if exit.err != nil && !isBrokenPipe(exit.err) {
		s.logf("rmqbench: %v\n", exit.err)
	}
	return exit.code
}

// logf writes to standard error; there is nobody to tell when that fails.
func (s *state) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.stderr, format, args...)
}

// note writes a line to standard error.
func (s *state) note(text string) { s.logf("%s\n", text) }

func (s *state) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(s.stdout, format, args...)
	return err
}

func (s *state) printJSON(v any) error { return json.NewEncoder(s.stdout).Encode(v) }

// terminalOptions describes the terminal that w is, if it is one.
func (s *state) terminalOptions(w io.Writer) (opt tty.Options, isTerminal bool) {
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
