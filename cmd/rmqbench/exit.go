package main

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/runner"
)

// Exit codes. Scripts rely on them; see docs/design.md.
const (
	exitOK           = 0
	exitFailed       = 1  // the target or the run failed
	exitUsage        = 2  // invalid usage or input
	exitInconclusive = 97 // gate: a regression was neither shown nor ruled out
	exitInvalid      = 98 // the run is not valid as a measurement
	exitThreshold    = 99
)

// exitError ends the program with a code. err is nil if the reason has been printed already.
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

// failure forces the exit code exitFailed, whatever err wraps.
func failure(err error) error { return &exitError{exitFailed, err} }

func usageError(err error) error { return &exitError{exitUsage, err} }

func usagef(format string, args ...any) error { return usageError(i18n.Errorf(format, args...)) }

// exitCode returns the exit code for an error. The outermost exitError decides.
func exitCode(err error) int {
	var exit *exitError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &exit):
		return exit.code
	case errors.Is(err, runner.ErrUsage):
		return exitUsage
	}
	return exitFailed
}

// endsSeries reports whether a run's outcome ends its series. An invalid run or a missed threshold does not.
func endsSeries(err error) bool { return exitCode(err) == exitFailed || exitCode(err) == exitUsage }

// addExitCodes makes cmd and its subcommands return only exitErrors, which distinguishes their errors from cobra's.
func addExitCodes(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			err := run(cmd, args)
			if err == nil || errors.As(err, new(*exitError)) {
				return err
			}
			return &exitError{exitCode(err), err}
		}
	}
	for _, sub := range cmd.Commands() {
		addExitCodes(sub)
	}
}

// isBrokenPipe reports whether the only error is that the reader closed standard output, as head does. That
// error is not printed.
func isBrokenPipe(err error) bool {
	for err != nil {
		if output, ok := err.(*fs.PathError); ok {
			return errors.Is(output, syscall.EPIPE)
		}
		if all, ok := err.(interface{ Unwrap() []error }); ok && len(all.Unwrap()) == 1 {
			err = all.Unwrap()[0]
		} else {
			err = errors.Unwrap(err) // nil for several joined errors
		}
	}
	return false
}

// verdictError returns the exit code and the closing message for a run's verdict and thresholds.
func verdictError(run *results.Run) error {
	switch run.Result() {
	case results.ResultIncomplete:
		return failure(run.Verdict.Cause().Err())
	case results.ResultFail:
		return &exitError{exitThreshold, i18n.Errorf("threshold failed: %s", i18n.Join(missedThresholds(run), "; "))}
	case results.ResultInvalid:
		return &exitError{exitInvalid, i18n.Errorf("not valid as a measurement: %s", run.Verdict.Cause())}
	}
	return nil
}

// missedThresholds describes the thresholds that a run missed.
func missedThresholds(run *results.Run) (missed []i18n.Message) {
	for _, t := range run.MissedThresholds() {
		missed = append(missed, t.Miss())
	}
	return missed
}

// worseOutcome returns the more severe outcome, or a if they are equal. A failure ranks above a missed
// threshold, and that above an invalid run.
func worseOutcome(a, b error) error {
	severity := map[int]int{exitOK: 0, exitInvalid: 1, exitThreshold: 2, exitFailed: 3, exitUsage: 3}
	if severity[exitCode(b)] > severity[exitCode(a)] {
		return b
	}
	return a
}
