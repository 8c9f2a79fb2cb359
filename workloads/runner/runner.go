// Package runner runs workloads. It is the library behind `rmqbench run` and `rmqbench compare`:
//
//	job, err := runner.Prepare(ctx, runner.Options{Workload: "smoke"})
//	…
//	record, err := job.Run(ctx, nil)
//
// [Prepare] does every check that needs no running target, so that bad input starts nothing and creates no file.
// [Job.Run] starts the target, warms it up, drives the load, saves the result and stops the target. [Series] repeats and
// interleaves runs, and [Open] reads a run from disk. docs/examples/library is a whole program with a driver of its own.
//
// The package prints nothing and renders no report; progress goes to an [Observer]. A missed threshold or an invalid
// measurement is part of the record, not an error. Brokers are reached only through a driver.
//
// The nodes of a Go profile are child processes, for which a run starts the calling program again. That process becomes a
// node while its packages are initialized, and never reaches main; see [NodeOptions].
//
// A Job does not change after Prepare, and can be run repeatedly. Each run starts a target of its own.
package runner

import (
	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/usage"
)

// Message is a text for the user, which can be translated. Its field Text, and its method String, give the English.
type Message = i18n.Message

// ErrUsage is wrapped by errors that invalid input causes. Retrying with the same input cannot succeed.
var ErrUsage = usage.Err

// OptionError wraps an error that names flags of rmqbench; use errors.As to get it. Each element of its field Options has
// a Flag, such as "--out", and the Field that a program sets in its place, such as "Options.Out". Its text names both.
type OptionError = usage.OptionError

// UsageError returns an error with the text of err that wraps both err and ErrUsage, or nil if err is nil.
func UsageError(err error) error { return usage.Wrap(err) }

const (
	// DefaultDriver is the official Go client, which measures what applications see.
	DefaultDriver = drivers.Default
	// AutoDriver selects the driver by the profile's system. For RocketMQ it selects DefaultDriver, or the driver wire if
	// the run speaks gRPC.
	AutoDriver = drivers.Auto
)

// Drivers returns the names of the built-in drivers, RocketMQ's first.
func Drivers() []string { return drivers.Names() }

// BuiltInDriver returns the driver that has one of the names of Drivers.
func BuiltInDriver(name string) (spec driver.Spec, ok bool) {
	spec, err := drivers.Find(name)
	return spec, err == nil && name != AutoDriver
}

// Tool identifies this binary by its build information. A build without version control has no commit.
func Tool() results.Tool { return build.Tool() }
