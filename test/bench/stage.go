package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// bench is one run.
type bench struct {
	options
	dir string // for all data, and the refbroker binary
}

// newBench creates the directory and builds refbroker in it. Running this program as the broker would add the
// benchmark's memory to the broker's.
func newBench(ctx context.Context, o options) (*bench, error) {
	o.loadBefore = loadAverage()
	dir, err := os.MkdirTemp(o.dir, "bench-")
	if err != nil {
		return nil, fmt.Errorf("creating a directory for the brokers' data: %w; choose one with -dir", err)
	}
	if output, err := exec.CommandContext(ctx, "go", "build", "-o", dir, "rmqbench/cmd/refbroker").CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("building refbroker: %w\n%s", err, output), os.RemoveAll(dir))
	}
	return &bench{options: o, dir: dir}, nil
}

// line is the result of a row: the samples of each target, by name.
type line struct {
	row     row
	samples map[string][]sample
}

// limitName is the name of the target that shows the upper limit of the machine.
const limitName = "limit"

// runStage sets up the brokers, measures all rounds of the stage's rows, and removes the brokers.
func (b *bench) runStage(ctx context.Context, s *stage) (lines []line, err error) {
	targets, err := b.prepareTargets(ctx, s)
	defer func() {
		for _, t := range targets {
			t.remove()
		}
	}()
	if err != nil {
		return nil, err
	}
	for i := range s.rows {
		lines = append(lines, line{s.rows[i], map[string][]sample{}})
	}
	for round := range b.rounds {
		for i := range lines {
			if err := b.measureRound(ctx, &lines[i], targets, round); err != nil {
				return lines, err
			}
		}
	}
	return lines, nil
}

// prepareTargets prepares the brokers and the limit of a stage. With an error it also returns those that the
// caller must remove.
func (b *bench) prepareTargets(ctx context.Context, s *stage) ([]*target, error) {
	names := []string{"go"}
	if b.java {
		names = append(names, "java")
	}
	var targets []*target
	for _, name := range names {
		t := &target{name: name, dir: filepath.Join(b.dir, s.name+"-"+name), node: filepath.Join(b.dir, "refbroker"), settings: s.settings}
		targets = append(targets, t)
		fmt.Fprintf(os.Stderr, "%s: preparing %s\n", s.name, name)
		if s.prepare == nil {
			continue
		}
		if err := s.prepare(ctx, b, t); err != nil {
			return targets, fmt.Errorf("preparing %s: %w", name, err)
		}
	}
	if s.limit == nil {
		return targets, nil
	}
	t, err := s.limit(ctx, b)
	if err != nil {
		return targets, fmt.Errorf("preparing the limit: %w", err)
	}
	return append(targets, t), nil
}

// measureRound measures every target once at a row, in reverse order in odd rounds, so that drift of the
// machine affects all alike.
func (b *bench) measureRound(ctx context.Context, l *line, targets []*target, round int) error {
	for i := range targets {
		t := targets[i]
		if round%2 == 1 {
			t = targets[len(targets)-1-i]
		}
		if t.name == limitName && !l.row.limited || l.row.linux && !onLinux {
			continue
		}
		s, err := l.row.measure(ctx, b, t, round)
		if err != nil {
			return fmt.Errorf("%s at %s: %w", t.name, l.row.name, err)
		}
		fmt.Fprintf(os.Stderr, "round %d  %-13s %-5s %12s %-9s  p50 %-8s p99 %-8s %s\n", round+1, l.row.name, t.name,
			formatNumber(s.value, l.row.unit.digits), l.row.unit.name, formatLatency(s.p50), formatLatency(s.p99), s.note)
		l.samples[t.name] = append(l.samples[t.name], s)
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// retryUntil repeats f until it is done, or the timeout expires.
func retryUntil(ctx context.Context, timeout time.Duration, f func() (done bool, err error)) error {
	for end := time.Now().Add(timeout); ; {
		done, err := f()
		if done {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("not within %s: %w", timeout, err)
		}
		if stopErr := sleep(ctx, 5*time.Millisecond); stopErr != nil {
			return stopErr
		}
	}
}

// unit is the unit of a row's values.
type unit struct {
	name   string
	lower  bool // lower is better
	digits int  // after the decimal point
}

var (
	perSecond = unit{name: "msg/s"}
	queries   = unit{name: "queries/s"}
	gigabytes = unit{name: "GB/s", digits: 2}
	megabytes = unit{name: "MB", lower: true}
	millis    = unit{name: "ms", lower: true}
	micros    = unit{name: "µs", lower: true}
)

// sample is one measurement of one target at one row.
type sample struct {
	value    float64
	p50, p99 time.Duration // of one request; 0: the row has none
	rejected int64         // requests rejected with SYSTEM_BUSY, which are retried
	note     string        // shown in the table
}

// row is one line of the table.
type row struct {
	name    string // for -rows
	title   string
	unit    unit
	limited bool // the stage's limit is measured too
	linux   bool // it can only be measured on Linux
	measure func(ctx context.Context, b *bench, t *target, round int) (sample, error)
}

// stage is one setup of the brokers. Its rows share the broker processes, or start their own.
type stage struct {
	name     string
	settings map[string]string // of both brokers, besides the defaults
	limit    func(ctx context.Context, b *bench) (*target, error)
	prepare  func(ctx context.Context, b *bench, t *target) error // called once for each broker, before the first round
	rows     []row
}

// sendRow returns a row that measures sends.
func sendRow(name, title string, l load) row {
	return row{name: name, title: title, unit: perSecond, limited: true,
		measure: func(ctx context.Context, b *bench, t *target, _ int) (sample, error) {
			return t.measureSends(ctx, l, b.duration)
		}}
}

var stages = []stage{
	{
		name: "boot",
		rows: []row{{name: "boot", title: "start to `boot success`, empty store", unit: millis, measure: measureBoot}},
	},
	{
		name: "sync", settings: map[string]string{"flushDiskType": "SYNC_FLUSH"}, limit: bareDisk, prepare: warmUpSends,
		rows: []row{
			sendRow("sync-1", "SYNC_FLUSH, 1 KiB, 1 in flight", load{shape{1, 1}, 1024, 0}),
			sendRow("sync-16", "SYNC_FLUSH, 1 KiB, 16 in flight", load{shape{16, 1}, 1024, 0}),
			sendRow("sync-256", "SYNC_FLUSH, 1 KiB, 256 in flight", load{shape{8, 32}, 1024, 0}),
		},
	},
	{
		name: "async", settings: map[string]string{"flushDiskType": "ASYNC_FLUSH"}, limit: startLimit, prepare: warmUpSends,
		rows: []row{
			sendRow("async-1", "ASYNC_FLUSH, 1 KiB, 1 in flight", load{shape{1, 1}, 1024, 0}),
			sendRow("async-16", "ASYNC_FLUSH, 1 KiB, 16 in flight", load{shape{16, 1}, 1024, 0}),
			sendRow("async-256", "ASYNC_FLUSH, 1 KiB, 256 in flight", load{shape{8, 32}, 1024, 0}),
			sendRow("async-128B", "ASYNC_FLUSH, 128 B, 256 in flight", load{shape{8, 32}, 128, 0}),
			sendRow("async-16K", "ASYNC_FLUSH, 16 KiB, 256 in flight", load{shape{8, 32}, 16 << 10, 0}),
			sendRow("batch", "ASYNC_FLUSH, batches of 32 × 128 B, 32 in flight", load{shape{8, 4}, 128, 32}),
		},
	},
	{
		// Files of 64 MiB, because recovery reads the last three at startup.
		name: "backlog", settings: map[string]string{"mappedFileSizeCommitLog": fmt.Sprint(64 << 20)}, prepare: prepareBacklog,
		rows: []row{
			{name: "pull-cold", title: "pull of a cold backlog, 1 KiB, 8 queues", unit: perSecond, linux: true, measure: pullCold},
			{name: "pull-warm", title: "pull of a warm backlog, 1 KiB, 8 queues", unit: perSecond, measure: pullWarm},
			{name: "lookup", title: "look-up by key, 8 at once", unit: queries, measure: measureLookup},
		},
	},
	{
		name: "recovery", prepare: prepareRecovery,
		rows: []row{
			{name: "recovery", title: "recovery after kill -9 of 1 GiB, start to readable", unit: gigabytes, measure: measureRecovery},
			{name: "recovery-net", title: "… minus the start time of an empty broker", unit: gigabytes, measure: measureNetRecovery},
		},
	},
	{
		name: "million",
		rows: []row{
			{name: "million-anon", title: "anonymous RSS at 1,000,000 messages", unit: megabytes, linux: true, measure: measureAnonRSS(fillMillion)},
			{name: "million-file", title: "mapped files (RssFile) at 1,000,000 messages", unit: megabytes, linux: true, measure: measureFileRSS},
		},
	},
	{
		name: "queues",
		rows: []row{
			{name: "queues-anon", title: "anonymous RSS at 5,000 queues", unit: megabytes, linux: true, measure: measureAnonRSS(fillQueues)},
			{name: "queues-file", title: "mapped files (RssFile) at 5,000 queues", unit: megabytes, linux: true, measure: measureFileRSS},
		},
	},
}

// choose returns the stages with those of their rows whose names match.
func choose(all []stage, patterns string) ([]stage, error) {
	var chosen []stage
	unmatched := strings.Split(patterns, ",")
	for _, s := range all {
		rows := s.rows
		s.rows = nil
		for _, r := range rows {
			matches := func(pattern string) bool { ok, _ := path.Match(pattern, r.name); return ok }
			if slices.ContainsFunc(strings.Split(patterns, ","), matches) {
				s.rows = append(s.rows, r)
			}
			unmatched = slices.DeleteFunc(unmatched, matches)
		}
		if len(s.rows) > 0 {
			chosen = append(chosen, s)
		}
	}
	if len(unmatched) > 0 {
		return nil, fmt.Errorf("no row is called %q; -list shows them all", unmatched[0])
	}
	return chosen, nil
}

func listRows(w io.Writer, all []stage) {
	for _, s := range all {
		for _, r := range s.rows {
			fmt.Fprintf(w, "%-13s %s\n", r.name, r.title)
		}
	}
}
