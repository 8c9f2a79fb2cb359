// Package usage marks the errors that the input of a run causes, and tells a program which options they concern.
//
// Every message is written once, for the command line, with its flags as arguments from package option. A program
// that calls package runner has no flags, so WithOptions adds the fields that stand for them.
//
// The package has no state.
package usage

import (
	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

// Err is wrapped by errors that invalid input causes. Retrying with the same input cannot succeed.
var Err = target.ErrUsage

// Wrap returns an error with the text of err that wraps both err and Err, or nil if err is nil.
func Wrap(err error) error { return target.UsageError(err) }

// Errorf is i18n.Errorf for an error that wraps Err.
func Errorf(format string, args ...any) error { return Wrap(i18n.Errorf(format, args...)) }
