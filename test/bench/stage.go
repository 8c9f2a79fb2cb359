package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
