// Package calibrate measures the limits of a machine without a broker: loopback throughput, disk appends and
// syncs, timer precision and the cost of recording. A run that reaches one of these limits has measured the
// machine, not the broker.
//
// Results are cached in a file with one entry per machine, and are valid for MaxAge. Only one measurement
// should run on a machine at a time.
package calibrate

import (
	"context"
	"path/filepath"
	"runtime"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/load"
)

// Options configure Measure.
type Options struct {
	Dir   string // an existing directory on the disk that brokers would use
	Quick bool   // takes only a few seconds, and is less precise
	// Command starts a process that calls ServeEcho.
	Command []string
	Notice  func(i18n.Message) // receives progress messages; may be nil
}

// effort is the size of each measurement.
type effort struct {
	round  time.Duration // of sends, for each concurrency level
	leadIn time.Duration
	append time.Duration // of sequential writes
	bytes  int64         // maximum that they write
	sync   time.Duration
	sleeps int
	record int // messages
}

var (
	fullEffort = effort{
		round:  2 * time.Second,
		leadIn: 500 * time.Millisecond,
		append: 8 * time.Second,
		bytes:  2 << 30,
		sync:   6 * time.Second,
		sleeps: 5000,
		record: 3_000_000,
	}
	quickEffort = effort{
		round:  500 * time.Millisecond,
		leadIn: 200 * time.Millisecond,
		append: time.Second,
		bytes:  256 << 20,
		sync:   time.Second,
		sleeps: 1000,
		record: 300_000,
	}
)

// pacerSleep is about what a pacer sleeps at a few thousand messages a second.
const pacerSleep = time.Millisecond

// Measure measures the limits one after another. If the disk writes at least 100 MB/s, it takes less than a minute.
//
//   - loopback: the wire driver sends 1 KiB messages to an echo server in another process, with 1, 64, 256 and
//     1024 in flight. The highest rate counts; one in flight gives the latency.
//   - disk append: 1 MiB writes to a growing file, with fdatasync once a second and at the end.
//   - disk sync: 4 KiB writes into preallocated blocks, each followed by fdatasync, as in a broker.
//   - timer: how late the pacer's sleeps of 1 ms end.
//   - recording: the cost of recording a message that is sent, acknowledged and received.
func Measure(ctx context.Context, o Options) (*results.Calibration, error) {
	size := fullEffort
	if o.Quick {
		size = quickEffort
	}
	return measureLimits(ctx, o, size)
}

func measureLimits(ctx context.Context, o Options, size effort) (*results.Calibration, error) {
	if o.Notice == nil {
		o.Notice = func(i18n.Message) {}
	}

	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, i18n.Errorf("directory %s: %w", o.Dir, err)
	}

	c := &results.Calibration{Measured: time.Now().UTC().Truncate(time.Second), Dir: dir, Cores: runtime.NumCPU()}
	for _, part := range []struct {
		name i18n.Message
		do   func() error
	}{
		{i18n.Sprintf("loopback"), func() error { return measureLoopback(ctx, o.Command, size, c) }},
		{i18n.Sprintf("disk"), func() error { return measureDisk(ctx, dir, size, c) }},
		{i18n.Sprintf("timer"), func() error {
			measureTimer(size, c)
			return nil
		}},
		{i18n.Sprintf("recording"), func() error {
			c.RecordNanos = load.RecordNanos(size.record)
			return nil
		}},
	} {
		if ctx.Err() != nil {
			return nil, interruptedError(ctx)
		}

		o.Notice(i18n.Sprintf("measuring the %s …", part.name))

		if err := part.do(); err != nil {
			if ctx.Err() != nil {
				err = interruptedError(ctx)
			}
			return nil, i18n.Errorf("measuring the %s: %w", part.name, err)
		}
	}

	return c, nil
}

func measureTimer(size effort, c *results.Calibration) {
	late := load.SleepLateness(size.sleeps, pacerSleep)
	c.TimerP50 = results.ValueAtPercentile(late, 50)
	c.TimerP999 = results.ValueAtPercentile(late, 99.9)
}

func interruptedError(ctx context.Context) error {
	return i18n.Errorf("interrupted: %w", context.Cause(ctx))
}

// LoadAverage returns the one-minute load average, or 0 on a system without /proc, which therefore counts as quiet.
func LoadAverage() float64 {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}

	average, err := proc.LoadAvg()
	if err != nil {
		return 0
	}
	return average.Load1
}
