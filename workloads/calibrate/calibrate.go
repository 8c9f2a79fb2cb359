// Package calibrate measures the limits of a machine without a broker. With them a run
// can tell whether its load reached the limit of the loopback or of the disk: then it
// has measured the machine, not the broker.
//
// The result is kept in a file, with one entry for each machine, and is used
// for thirty days.
//
// Files:
//
//	calibrate.go  what is measured, in which order   echo.go  the server that only answers
//	loopback.go   sends to that server               disk.go  appends and syncs
//	file.go       where the result is kept
package calibrate

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/load"
)

// Options say how to measure, and where.
type Options struct {
	Folder string // an existing folder on the disk that brokers would use
	Quick  bool   // takes only a few seconds, and is less exact
	// Command starts a process that calls ServeEcho: a server that only answers.
	Command []string
	Notice  func(string) // is called with what is measured next; may be nil
}

// effort is how long each part may take.
type effort struct {
	turn   time.Duration // of sends, with a fixed number in flight
	leadIn time.Duration
	append time.Duration // of sequential writes
	bytes  int64         // most bytes that they write
	sync   time.Duration
	sleeps int
	record int // messages
}

var (
	full  = effort{2 * time.Second, 500 * time.Millisecond, 8 * time.Second, 2 << 30, 6 * time.Second, 5000, 3_000_000}
	quick = effort{500 * time.Millisecond, 200 * time.Millisecond, time.Second, 256 << 20, time.Second, 1000, 300_000}
)

// sleep is the length of the sleeps that are measured: about what a pacer sleeps at some
// thousand messages a second.
const sleep = time.Millisecond

// Measure measures one limit after the other. If the disk writes at least 100 MB a
// second, it takes less than a minute, and some seconds with Quick. The methods:
//
//   - loopback: the driver wire sends messages of 1 KiB to a server in another process, which
//     only answers, with 1, 64, 256 and 1024 in flight. The highest rate counts. One in flight
//     gives the latency.
//   - disk, append: writes of 1 MiB to a growing file, with fdatasync once a second and at the
//     end. The last fdatasync is part of the time.
//   - disk, sync: writes of 4 KiB, each followed by fdatasync, into blocks that are allocated
//     already, as in a broker.
//   - timer: sleeps of 1 ms, as the load makes them, and how late they end.
//   - recording: what it takes to record a message that is sent, acknowledged and received.
func Measure(ctx context.Context, o Options) (*results.Calibration, error) {
	how := full
	if o.Quick {
		how = quick
	}
	return measure(ctx, o, how)
}

func measure(ctx context.Context, o Options, how effort) (*results.Calibration, error) {
	if o.Notice == nil {
		o.Notice = func(string) {}
	}
	folder, err := filepath.Abs(o.Folder)
	if err != nil {
		return nil, fmt.Errorf("folder %s: %w", o.Folder, err)
	}
	c := &results.Calibration{Measured: time.Now().UTC().Truncate(time.Second), Dir: folder, Cores: runtime.NumCPU()}
	for _, part := range []struct {
		name string
		do   func() error
	}{
		{"loopback", func() error { return loopback(ctx, o.Command, how, c) }},
		{"disk", func() error { return disk(ctx, folder, how, c) }},
		{"timer", func() error { timer(how, c); return nil }},
		{"recording", func() error { c.RecordNanos = load.RecordNanos(how.record); return nil }},
	} {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		o.Notice("measuring the " + part.name + " …")
		if err := part.do(); err != nil {
			if ctx.Err() != nil { // whichever part was running
				err = fmt.Errorf("interrupted: %w", context.Cause(ctx))
			}
			return nil, fmt.Errorf("measuring the %s: %w", part.name, err)
		}
	}
	return c, nil
}

func timer(how effort, c *results.Calibration) {
	late := load.SleepLateness(how.sleeps, sleep)
	c.TimerP50, c.TimerP999 = results.ValueAtPercentile(late, 50), results.ValueAtPercentile(late, 99.9)
}
