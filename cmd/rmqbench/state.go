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

// state is a command's only access to the process and its environment, so that tests can run whole commands
// in-process.
type state struct {
	args           []string
	getenv         func(string) string
	stdout, stderr io.Writer
	// signals starts delivering termination signals; the returned function stops it.
	signals func() (<-chan os.Signal, func())
	// exit ends the process if an abort hangs.
	exit func(code int)
	// mayDownload allows downloading Java jars to validate settings against.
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

// logf writes to standard error, and ignores errors.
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

// terminalOptions returns the rendering options for w, and whether w is a terminal.
func (s *state) terminalOptions(w io.Writer) (opt tty.Options, isTerminal bool) {
	f, ok := terminal.Unwrap(w).(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return tty.Options{Width: 100, Lang: s.language()}, false
	}
	return tty.Options{Width: terminalWidth(f), Color: !s.noColor && tty.ColorWanted(s.getenv),
		ControlTag: terminal.ControlTag, Lang: s.language()}, true
}

func terminalWidth(f *os.File) int {
	w, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 80
	}
	return w
}
