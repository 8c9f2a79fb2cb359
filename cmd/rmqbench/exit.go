package main

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// Exit codes. Scripts rely on them; see docs/design.md.
const (
	exitOK           = 0
	exitFailed       = 1  // the command or the run did not finish
	exitUsage        = 2  // invalid usage or input
	exitInconclusive = 97 // nothing is refuted, but not everything is proven
	exitInvalid      = 98 // the run is not valid as a measurement
	exitThreshold    = 99 // a check is refuted
)

// exitCodeOf returns the exit code of a verdict, which is the same for every command.
func exitCodeOf(result results.Result) int {
	switch result {
	case results.ResultPass:
		return exitOK
	case results.ResultInconclusive:
		return exitInconclusive
	case results.ResultInvalid:
		return exitInvalid
	case results.ResultFail:
		return exitThreshold
	}

	return exitFailed
}

// resultOf is the inverse of exitCodeOf. Any error that is not a verdict means that the command did not finish.
func resultOf(err error) results.Result {
	for _, r := range []results.Result{results.ResultPass, results.ResultInconclusive, results.ResultInvalid, results.ResultFail} {
		if exitCodeOf(r) == exitCode(err) {
			return r
		}
	}
	return results.ResultIncomplete
}

// resultError ends a command with the exit code of a verdict, and with the closing message why. It returns nil for PASS.
func resultError(result results.Result, why error) error {
	if result == results.ResultPass {
		return nil
	}
	return &exitError{exitCodeOf(result), why}
}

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

// failureError forces the exit code exitFailed, whatever err wraps.
func failureError(err error) error { return &exitError{exitFailed, err} }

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

// endsSeries reports whether an outcome includes an error that ends a series. A verdict on a finished run does not.
func endsSeries(err error) bool {
	return resultOf(err) == results.ResultIncomplete || errors.As(err, new(failAndError))
}

// failAndError joins a FAIL, which decides the exit code, and an error that must still be reported.
type failAndError struct{ error }

func (e failAndError) Unwrap() error { return e.error }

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

// verdictError returns the exit code and the closing message for a run's verdict.
func verdictError(run *results.Run) error { return resultError(run.Result(), explainResult(run)) }

// explainResult says why a run did not pass.
func explainResult(run *results.Run) error {
	switch run.Result() {
	case results.ResultFail:
		var missed []i18n.Message
		for _, t := range run.MissedThresholds() {
			missed = append(missed, t.Miss())
		}
		return i18n.Errorf("threshold failed: %s", i18n.Join(missed, "; "))
	case results.ResultInconclusive:
		return i18n.Errorf("inconclusive: %s", run.UnknownThresholds()[0].Doubt())
	case results.ResultInvalid:
		return i18n.Errorf("not valid as a measurement: %s", run.Verdict.Cause())
	}

	return run.Verdict.Cause().Err()
}

// worseOutcome returns the outcome with the worse verdict, or a if they are equal.
func worseOutcome(a, b error) error {
	worse, other := a, b
	if resultOf(b).WorseThan(resultOf(a)) {
		worse, other = b, a
	}

	if resultOf(worse) == results.ResultFail && endsSeries(other) && !endsSeries(worse) {
		return resultError(results.ResultFail, failAndError{errors.Join(worse, other)})
	}
	return worse
}
