package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// pageJob produces docs/java.md, which compares Go and Java on the workloads of the library and the rows of
// this program. It stores what it has measured, so that it can resume after an interruption.
type pageJob struct {
	bench    options
	only     string
	repeat   int
	driver   string
	scale    string
	runsDir  string        // directory of all series
	failover string        // directory of the runs of `make failover`, which it shares
	page     string        // the Markdown file
	program  string        // rmqbench
	limit    time.Duration // no comparison is started that would end later
	dry      bool
}

// part is one comparison of the page.
type part struct {
	name     string // flashsale/single, bench/sync
	workload string // either this and topology, or stage
	stage    *stage
	topology *topology
}

// topology is a pair of equivalent profiles, one in Java and one in Go.
type topology struct{ name, title, javaProfile, goProfile string }

var topologies = []topology{
	{"single", "one broker", "java-single", "go-single"},
	{"replicated", "two masters, a slave each, ASYNC_MASTER", "java-2m-2s-async", "go-2m-2s-async"},
	{"elected", "two replicas, whose master is elected", "java-controller", "go-controller"},
}

// priority lists the most informative parts, which run first in case time runs out.
var priority = []string{"flashsale/single", "bench/boot", "bench/sync", "bench/async", "bench/recovery", "bench/million",
	"bench/queues", "bench/backlog",
	"flashsale/replicated", "flashsale/elected", "failover/elected", "backlog/single"}

// excluded are the workloads that are not compared. Smoke is for tests. Chaos has a fault every 25 s, which is
// as long as Java's broker needs to restart; failover has the same faults with more time between them. Power-cut
// needs root, and measures no speed.
var excluded = []string{"smoke", "chaos", "power-cut"}

// unscaled are the workloads that keep their length. Most have faults, which a shorter run could not hold.
// Steady is short already.
var unscaled = []string{"catchup", "flashsale-pressure", "orderstream", "soak", "steady", "failover"}

// allParts returns all comparisons. Only the elected topology survives failover. Beside that it runs just
// flashsale, which shows the cost of controller mode without faults.
func allParts() []part {
	var all []part
	for i := range stages {
		all = append(all, part{name: "bench/" + stages[i].name, stage: &stages[i]})
	}
	for i := range topologies {
		for _, entry := range workloads.Library() {
			name := strings.TrimSuffix(entry.Name, ".yaml")
			elected := topologies[i].name == "elected"
			if slices.Contains(excluded, name) || (name == "failover") != elected && !(elected && name == "flashsale") {
				continue
			}
			all = append(all, part{name: name + "/" + topologies[i].name, workload: name, topology: &topologies[i]})
		}
	}
	rank := func(p part) int {
		if i := slices.Index(priority, p.name); i >= 0 {
			return i
		}
		return len(priority)
	}
	slices.SortStableFunc(all, func(a, b part) int { return rank(a) - rank(b) })
	return all
}

// runPage implements `bench page`.
func runPage(ctx context.Context, args []string) error {
	s := pageJob{bench: options{duration: 3 * time.Second, warm: 20 * time.Second, java: true}}
	flags := flag.NewFlagSet("page", flag.ExitOnError)
	flags.StringVar(&s.only, "only", "*", "which comparisons, by name or pattern (flashsale, */single, bench/sync), separated by commas")
	flags.IntVar(&s.repeat, "repeat", 5, "runs on each broker; fewer than 4 can show no difference")
	flags.StringVar(&s.driver, "driver", "wire", "driver of the workloads")
	flags.StringVar(&s.scale, "scale", "1", "factor on the length of the workloads' phases")
	flags.StringVar(&s.runsDir, "kept", "results/runs/java", "directory in which the runs are stored")
	flags.StringVar(&s.failover, "failover", "results/runs/failover", "directory of the failover runs, those of `make failover`")
	flags.StringVar(&s.page, "page", "docs/java.md", "the page")
	flags.StringVar(&s.program, "program", "bin/rmqbench", "the rmqbench to run")
	flags.DurationVar(&s.limit, "for", 0, "start nothing that would end later than this from now; 0: no limit")
	flags.BoolVar(&s.dry, "dry-run", false, "print what would be run, without running it")
	flags.StringVar(&s.bench.dir, "dir", "", "directory for the data of the brokers in bench/* comparisons")
	if err := flags.Parse(args); err != nil {
		return err
	}
	s.bench.rounds = s.repeat
	chosen, err := s.selectedParts()
	if err != nil {
		return err
	}
	began := time.Now()
	for _, group := range s.groupParts(chosen) {
		if s.limit > 0 {
			group = s.fitInto(group, s.limit-time.Since(began))
		}
		if len(group) == 0 {
			continue
		}
		fmt.Fprintf(os.Stderr, "%s: about %s\n", names(group), s.estimateDuration(group).Round(time.Minute))
		if s.dry {
			continue
		}
		if err = s.run(ctx, group); err != nil || ctx.Err() != nil {
			break
		}
		if err = s.write(); err != nil { // after each, so that the page is up to date
			return err
		}
	}
	if s.dry {
		return nil
	}
	return errors.Join(err, s.write())
}

// groupParts groups the parts that one command can run, because their profiles and settings are equal. It
// leaves out stages that are already measured.
func (s *pageJob) groupParts(all []part) [][]part {
	var groups [][]part
	for _, p := range all {
		i := slices.IndexFunc(groups, func(g []part) bool {
			return p.stage == nil && g[0].stage == nil && p.topology == g[0].topology && slices.Equal(s.sets(p), s.sets(g[0]))
		})
		switch {
		case s.isMeasured(p):
			fmt.Fprintf(os.Stderr, "%s: already measured\n", p.name)
		case i < 0:
			groups = append(groups, []part{p})
		default:
			groups[i] = append(groups[i], p)
		}
	}
	return groups
}

// fitInto returns as many parts of a group as there is time for.
func (s *pageJob) fitInto(group []part, left time.Duration) []part {
	for n := len(group); n > 0; n-- {
		if s.estimateDuration(group[:n]) <= left {
			return group[:n]
		}
		fmt.Fprintf(os.Stderr, "%s: no time left for it\n", group[n-1].name)
	}
	return nil
}

func names(group []part) string {
	var all []string
	for _, p := range group {
		all = append(all, p.name)
	}
	return strings.Join(all, " ")
}

// selectedParts returns the parts that -only selects.
func (s *pageJob) selectedParts() ([]part, error) {
	var chosen []part
	all, unmatched := allParts(), strings.Split(s.only, ",")
	for _, p := range all {
		group, _, _ := strings.Cut(p.name, "/")
		matches := func(pattern string) bool {
			whole, _ := path.Match(pattern, p.name)
			of, _ := path.Match(pattern, group)
			return whole || of
		}
		if slices.ContainsFunc(strings.Split(s.only, ","), matches) {
			chosen = append(chosen, p)
		}
		unmatched = slices.DeleteFunc(unmatched, matches)
	}
	if len(unmatched) > 0 {
		return nil, fmt.Errorf("no comparison is called %q; there are %s", unmatched[0], names(all))
	}
	return chosen, nil
}

// estimateDuration returns about how long a group of parts takes.
func (s *pageJob) estimateDuration(group []part) time.Duration {
	if stage := group[0].stage; stage != nil {
		return 90*time.Second + time.Duration(s.repeat*len(stage.rows)*3)*s.bench.duration
	}
	const around, warmUp = 12 * time.Second, 90 * time.Second // start, stop and pause; the first warm-up of Java's nodes
	total := time.Duration(s.repeat) * warmUp
	for _, p := range group {
		if plan, err := workloads.Load(p.workload, workloads.Options{Set: s.sets(p)}); err == nil {
			total += time.Duration(2*s.repeat) * (plan.Duration() + around)
		}
	}
	return total
}

// sets returns the --set values of a workload. Failover has those of `make failover`, because Java's replicas
// need that time between faults to get back in sync.
func (s *pageJob) sets(p part) []string {
	if p.workload == "failover" {
		return []string{"stop=63s", "freeze=127s", "round=190s", "length=570s"}
	}
	var sets []string
	if rate := p.rate(); rate != "" {
		sets = append(sets, "phases.warm-up.arrivals="+rate, "phases.steady.arrivals="+rate)
	}
	if scale := s.scaleOf(p); scale != "1" {
		sets = append(sets, "scale="+scale)
	}
	return sets
}

// scaleOf returns the factor for the length of a part's phases.
func (s *pageJob) scaleOf(p part) string {
	if p.stage != nil || slices.Contains(unscaled, p.workload) {
		return "1"
	}
	return s.scale
}

// rate returns the rate for steady, and "" for other workloads. With the brokers on the same machine, the
// generator cannot keep its schedule at 20,000 messages per second.
func (p part) rate() string {
	switch {
	case p.workload != "steady":
		return ""
	case p.topology.name == "single":
		return "5000/s"
	}
	return "2000/s"
}

// partDir returns the directory for the runs of a part.
func (s *pageJob) partDir(p part) string {
	switch {
	case p.workload == "failover":
		return s.failover
	case p.stage != nil:
		return filepath.Join(s.runsDir, strings.ReplaceAll(p.name, "/", "-"))
	}
	return filepath.Join(s.groupDir(p), p.workload)
}

// groupDir returns the directory of the parts that run together.
func (s *pageJob) groupDir(p part) string {
	name := p.topology.name
	if scale := s.scaleOf(p); scale != "1" {
		name += "-scale-" + scale
	}
	return filepath.Join(s.runsDir, name)
}

// unsupportedFile says why a part cannot be compared.
const unsupportedFile = "refused.txt"

// isMeasured reports whether a stage has enough rounds. For workloads, `rmqbench compare --resume` knows what
// is missing.
func (s *pageJob) isMeasured(p part) bool {
	if p.stage == nil {
		return false
	}
	rows, err := readRows(s.rowsFile(p))
	return err == nil && rows.Rounds >= s.repeat
}

func (s *pageJob) rowsFile(p part) string { return s.partDir(p) + ".json" }

// run measures a group of parts.
func (s *pageJob) run(ctx context.Context, group []part) error {
	if group[0].stage != nil {
		return s.runStage(ctx, group[0])
	}
	var supported []part
	for _, p := range group {
		ok, err := s.checkSupported(ctx, p)
		if err != nil {
			return err
		}
		if ok {
			supported = append(supported, p)
		}
	}
	if len(supported) == 0 {
		return nil
	}
	out := s.partDir(supported[0])
	if len(supported) > 1 { // each gets a subdirectory
		out = s.groupDir(supported[0])
	}
	err := s.compare(ctx, supported, out, os.Stderr)
	if errors.As(err, new(*exec.ExitError)) { // invalid and failed runs are shown on the page
		return nil
	}
	return err
}

// checkSupported reports whether the profiles can run a workload. If not, it stores the reason.
func (s *pageJob) checkSupported(ctx context.Context, p part) (bool, error) {
	var output strings.Builder
	err := s.compare(ctx, []part{p}, s.partDir(p), &output, "--dry-run")
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 2 {
		return err == nil, err
	}
	if err := os.MkdirAll(s.partDir(p), 0o755); err != nil {
		return false, err
	}
	return false, os.WriteFile(filepath.Join(s.partDir(p), unsupportedFile), []byte(output.String()), 0o644)
}

// compare runs `rmqbench compare` with the workloads of some parts.
func (s *pageJob) compare(ctx context.Context, group []part, out string, output io.Writer, more ...string) error {
	args := []string{"compare"}
	for _, p := range group {
		args = append(args, p.workload)
	}
	args = append(args, "--profiles", group[0].topology.javaProfile+","+group[0].topology.goProfile, "--driver", s.driver,
		"--repeat", fmt.Sprint(s.repeat), "--out", out)
	if s.repeat > 1 {
		args = append(args, "--resume")
	}
	for _, set := range s.sets(group[0]) {
		args = append(args, "--set", set)
	}
	cmd := exec.CommandContext(ctx, s.program, append(args, more...)...)
	cmd.Stdout, cmd.Stderr = output, output
	// In our process group it would get Ctrl-C twice, and the second one aborts a run.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) } // it keeps what it has measured
	cmd.WaitDelay = time.Minute
	return cmd.Run()
}

// runStage measures the rows of a stage and keeps their samples.
func (s *pageJob) runStage(ctx context.Context, p part) error {
	if err := os.MkdirAll(s.runsDir, 0o755); err != nil {
		return err
	}
	b, err := newBench(ctx, s.bench)
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir) //nolint:errcheck // temporary
	one := *p.stage
	one.limit = nil // the page does not show it
	lines, err := b.runStage(ctx, &one)
	if err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return writeJSON(s.rowsFile(p), stageRecord{Measured: time.Now().UTC(), Rounds: b.rounds, Machine: results.Probe(b.dir), Rows: samplesOf(lines)})
}
