// Command rmqbench runs scripted load against RocketMQ, and ends with a report, a
// comparison and an exit code.
//
// # Files of the package
//
// To follow a run, begin with run.go, which checks the flags and makes a job of them. attempt.go
// carries the job out.
//
//	state.go         what a command has of the world; root.go: the commands, arguments.go: what they take
//	complete.go      what the shell offers; language.go: --lang, view.go: what shows while a run goes on
//	interrupts.go    Ctrl-C, once and twice
//	node.go          this program as a node
//
// A run:
//
//	run.go           flags and job; sets.go: --set, shard.go: --shard, access.go: users and TLS, sql.go: filters
//	needs.go         what the target does not offer; dryrun.go: what a run would do
//	attempt.go       one run, from nothing to its report
//	target.go        clients and faults of the target; identity.go, settings.go: what it is and how it is set
//	warmup.go        load before the run; deaths.go: nodes that die, metrics.go: Prometheus
//	abandoned.go     data of runs that were killed
//
// Several runs:
//
//	series.go        --repeat and --resume
//	turns.go         targets that take turns; quiet.go waits until the machine is quiet, host.go keeps a target up
//	compare.go       the command compare; compare_runs.go finds finished runs, vary.go: --vary
//	merge.go         the shards of a load; mergewindows.go: thresholds in windows
//	gate.go          pass or fail
//	history.go       since when
//
// The search for the highest rate:
//
//	capacity.go      its flags; capacity_ask.go: objectives and bounds, capacity_dry.go: how long it takes
//	capacity_run.go  the search; capacity_step.go judges a run, capacity_use.go: what it used
//	capacity_drain.go  how fast a backlog goes down; capacity_queue.go: whether sends queue up
//
// Other commands:
//
//	report.go        report; export.go, with unpacked.go for archives
//	cluster.go       cluster; clusterup.go starts one, clusterhold.go keeps it up
//	calibrate.go     calibrate
//	validate.go      validate; list.go, schema.go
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
	// A reader that goes away (| head) is an error of the write that finds out, not
	// the end of the process in the middle of a run. Not ignored: nodes would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	log.SetOutput(terminal.NewWriter(os.Stderr)) // of libraries, and of slog's default logger
	code := processState().main(context.Background())
	removeUnpacked()
	os.Exit(code)
}

// processState is the state of the real process.
func processState() *state {
	return &state{
		args: os.Args[1:], getenv: os.Getenv,
		stdout: os.Stdout, stderr: os.Stderr,
		signals: func() (<-chan os.Signal, func()) {
			c := make(chan os.Signal, 2)
			signal.Notify(c, endings()...)
			return c, func() { signal.Stop(c) }
		},
		exit: os.Exit, mayDownload: true,
	}
}

// endings are the signals that end a command. To listen for one is to ignore it no
// longer: what nohup started stays when its terminal is closed.
func endings() []os.Signal {
	all := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		all = append(all, syscall.SIGHUP)
	}
	return all
}
