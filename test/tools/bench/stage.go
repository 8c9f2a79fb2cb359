package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

// bench is one run.
type bench struct {
	options
	dir     string // for all data and programs
	root    string // the top of the repository
	machine results.Environment
	jvm     string // the name and version of the JVM, once one was started

	kept []*target // the brokers of the last stage, for one that follows it
}

// newBench creates the directory and builds refbroker in it. Running this program as the broker would add the
// benchmark's memory to the broker's.
func newBench(ctx context.Context, o options) (*bench, error) {
	if load := calibrate.LoadAverage(); load > quietLoad*float64(runtime.NumCPU()) {
		fmt.Fprintf(os.Stderr, "The machine is not quiet: it has a load average of %.1f on %d CPUs.\n", load, runtime.NumCPU())
	}

	parent, err := filepath.Abs(cmp.Or(o.dir, os.TempDir()))
	if err != nil {
		return nil, err
	}

	dir, err := os.MkdirTemp(parent, "bench-")
	if err != nil {
		return nil, fmt.Errorf("creating a directory for the brokers' data: %w; choose one with -dir", err)
	}

	b := &bench{options: o, dir: dir, machine: results.Probe(dir)}
	if err := b.build(ctx); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return b, nil
}

// close removes the brokers and all data.
func (b *bench) close() {
	removeTargets(b.kept)
	os.RemoveAll(b.dir) //nolint:errcheck // temporary
}

func removeTargets(targets []*target) {
	for _, t := range targets {
		t.remove()
	}
}

// quietLoad is the load average per CPU up to which a machine counts as quiet.
const quietLoad = 0.3

// build builds the refbroker of the working tree, and that of the commit of -old.
func (b *bench) build(ctx context.Context) (err error) {
	if b.root, err = output(ctx, "", "go", "list", "-m", "-f", "{{.Dir}}"); err != nil {
		return err
	}
	if _, err := output(ctx, b.root, "go", "build", "-o", b.program(goName), "./cmd/refbroker"); err != nil || b.old == "" {
		return err
	}

	source := filepath.Join(b.dir, "source")
	if _, err := output(ctx, b.root, "git", "archive", "--prefix=source/", "-o", source+".tar", b.old); err != nil {
		return err
	}
	if _, err := output(ctx, b.dir, "tar", "-xf", source+".tar"); err != nil {
		return err
	}

	// Without -trimpath, the build cache would be of no use in a new directory.
	_, err = output(ctx, source, "go", "build", "-trimpath", "-buildvcs=false", "-o", b.program(oldName), "./cmd/refbroker")
	return err
}

// program returns the path of the refbroker of a target.
func (b *bench) program(target string) string { return filepath.Join(b.dir, "refbroker-"+target) }

// output runs a command in a directory, and returns what it prints.
func output(ctx context.Context, dir string, argv ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, &stderr)
	}

	return strings.TrimSpace(string(out)), nil
}

// runStage measures all rounds of a stage's rows. With an error it returns what it has measured until then.
func (b *bench) runStage(ctx context.Context, s *stage) (lines []line, err error) {
	for _, r := range s.rows {
		lines = append(lines, line{r, map[string][]sample{}})
	}

	if len(b.kept) == 0 || b.kept[0].stage.name != s.follows {
		removeTargets(b.kept)
		b.kept = b.brokers(s)
	}

	for _, t := range b.kept {
		t.stage = s
	}

	defer func() {
		if err != nil {
			removeTargets(b.kept)
			b.kept = nil
		}
	}()

	targets := slices.Clone(b.kept)
	if s.limit != nil {
		limit, err := s.limit(ctx, b)
		if err != nil {
			return nil, fmt.Errorf("preparing the limit: %w", err)
		}
		targets = append(targets, limit)
		defer limit.stopLimit()
		defer limit.remove()
	}

	together := len(targets)
	if s.serial {
		together = 1
	}

	for group := range slices.Chunk(targets, together) {
		if err := b.measureTogether(ctx, s, group, lines); err != nil {
			return lines, err
		}
		if s.serial {
			removeTargets(group)
		}
	}

	return lines, nil
}

// brokers returns the targets of a stage other than the limit. They are not started.
func (b *bench) brokers(s *stage) []*target {
	all := []*target{{name: goName, kind: profiles.Go}}
	if b.old != "" && !s.long {
		all = append(all, &target{name: oldName, kind: profiles.Go})
	}

	versions := b.java
	switch {
	case s.goOnly:
		versions = nil
	case s.oneJava:
		versions = versions[:min(1, len(versions))]
	}

	for _, version := range versions {
		all = append(all, &target{name: javaPrefix + version, kind: profiles.Java, version: version})
	}

	for _, t := range all {
		t.bench = b
		t.stage = s
		t.dir = filepath.Join(b.dir, s.name+"-"+t.name)
		t.liveJavaTargets = len(versions)
		t.settings = s.settings
		if s.serial {
			t.liveJavaTargets = 1
		}
	}

	return all
}

// measureTogether prepares some targets, and measures them in interleaved rounds.
func (b *bench) measureTogether(ctx context.Context, s *stage, targets []*target, lines []line) error {
	for _, t := range targets {
		if err := b.prepare(ctx, s, t); err != nil {
			return fmt.Errorf("preparing %s: %w", t.name, err)
		}
	}

	order := slices.Clone(targets)
	for round := range min(b.rounds, cmp.Or(s.rounds, b.rounds)) {
		for i := range lines {
			for _, t := range order {
				if err := b.addSample(ctx, lines, &lines[i], t, round); err != nil {
					return fmt.Errorf("%s at %s: %w", t.name, lines[i].row.name, err)
				}
			}
		}
		slices.Reverse(order) // so that a drift of the machine affects all alike
	}

	return nil
}

// prepare sets a target up, and warms it up for each row.
func (b *bench) prepare(ctx context.Context, s *stage, t *target) error {
	fmt.Fprintf(os.Stderr, "%s %s: preparing %s\n", time.Now().Format(time.TimeOnly), s.name, t.name)
	if err := t.resume(ctx); err != nil {
		return err
	}

	if s.prepare != nil && t.name != limitName {
		if err := s.prepare(ctx, t); err != nil {
			return err
		}
	}

	rows := slices.DeleteFunc(slices.Clone(s.rows), func(r row) bool { return !r.warm || !r.applies(t) })
	if t.isJava() && len(rows) > 1 {
		// A new kind of load makes the JVM discard code that it has compiled for the earlier ones.
		rows = slices.Concat(rows, rows[:len(rows)-1])
	}

	for _, r := range rows {
		if err := b.warmUp(ctx, &r, t); err != nil {
			return fmt.Errorf("warming up for %s: %w", r.name, err)
		}
	}

	return t.pause(ctx)
}

// applies reports whether the row is measured on a target.
func (r *row) applies(t *target) bool {
	return r.measure != nil && (r.limited || t.name != limitName) && (onLinux || !r.linux)
}

// warmUp repeats a row until a JVM is warm, or the time of -warm is over. Other targets need only one measurement, in
// which they create their files.
func (b *bench) warmUp(ctx context.Context, r *row, t *target) error {
	t.warming = true
	defer func() { t.warming = false }()

	warming, cancel := context.WithTimeout(ctx, b.warm)
	defer cancel()

	began := time.Now()
	isWarm := make(chan bool, 1)
	if cluster := t.cluster; t.isJava() {
		go func() { isWarm <- runner.AwaitWarm(warming, cluster) }()
	}

	for over := false; !over; over = len(isWarm) > 0 {
		if _, err := r.measure(ctx, t, warmUpRound); err != nil {
			return err
		}
		if err := t.discardLog(ctx); err != nil || !t.isJava() {
			return err
		}
	}

	warm := <-isWarm
	fmt.Fprintf(os.Stderr, "warm-up  %-20s %-10s %s, warm: %t\n", r.name, t.name, time.Since(began).Round(time.Second), warm)
	t.notWarm = slices.DeleteFunc(t.notWarm, func(name string) bool { return name == r.name })
	if !warm {
		t.notWarm = append(t.notWarm, r.name)
	}

	return nil
}

// addSample measures a target once, and adds the sample to l and those derived from it to their lines.
func (b *bench) addSample(ctx context.Context, lines []line, l *line, t *target, round int) error {
	if !l.row.applies(t) {
		return nil
	}
	if err := t.resume(ctx); err != nil {
		return err
	}

	t.label = fmt.Sprintf("%s.%d", l.row.name, round+1)
	s, err := l.row.measure(ctx, t, round)
	if err != nil {
		return err
	}
	if slices.Contains(t.notWarm, l.row.name) {
		s.Note = strings.TrimSuffix("was still warming up, "+s.Note, ", ")
	}

	fmt.Fprintf(os.Stderr, "round %d  %-20s %-10s %12s %-9s  %-13s %-13s %s\n", round+1, l.row.name, t.name,
		formatNumber(s.Value, l.row.unit.digits), l.row.unit.name, ifMeasured("CPU", s.CPU), ifMeasured("p99", s.P99), s.Note)
	l.samples[t.name] = append(l.samples[t.name], s)

	for _, other := range lines {
		if derived, ok := s.derived[other.row.name]; ok {
			other.samples[t.name] = append(other.samples[t.name], derived)
		}
	}

	if err := t.discardLog(ctx); err != nil {
		return err
	}
	return t.pause(ctx)
}

// ifMeasured returns a duration of a sample with its name, or "" if the row does not measure it.
func ifMeasured(name string, d time.Duration) string {
	if d == 0 {
		return ""
	}
	return name + " " + d.String()
}

// advantage returns the factor by which a value is better than another.
func (u unit) advantage(value, other float64) float64 {
	if u.lower {
		return other / value
	}
	return value / other
}

func sleep(ctx context.Context, d time.Duration) error {
	driver.Sleep(ctx, d)
	return ctx.Err()
}

// retry repeats f until it succeeds, or readyTimeout expires.
func retry(ctx context.Context, f func() error) error {
	for end := time.Now().Add(readyTimeout); ; {
		err := f()
		if err == nil {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("not within %s: %w", readyTimeout, err)
		}
		if stopErr := sleep(ctx, 5*time.Millisecond); stopErr != nil {
			return stopErr
		}
	}
}
