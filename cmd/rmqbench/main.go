// Command rmqbench runs scripted load against RocketMQ, and ends with a report, a comparison or an exit code.
//
// This package only parses flags, handles signals, prints, and chooses the exit code. The work is done by
// workloads/runner (runs and series), workloads/capacity (the capacity search), profiles/daemon
// (long-lived clusters) and report.
//
// Commands reach the process only through a state, so that tests run them in-process and in parallel. All
// output passes through a terminal.Writer. Results go to standard output, and progress to standard error.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"rmqbench/cmd/internal/terminal"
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
		args: os.Args[1:], getenv: os.Getenv,
		stdout: os.Stdout, stderr: os.Stderr,
		signals: func() (<-chan os.Signal, func()) {
			c := make(chan os.Signal, 2)
			signal.Notify(c, terminationSignals()...)
			return c, func() { signal.Stop(c) }
		},
		exit: os.Exit, mayDownload: true,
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
