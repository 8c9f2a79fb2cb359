// Command bugs tests rmqbench against released bugs of Apache RocketMQ, and prints the table of docs/internals/bugs.md.
//
//	go run ./test/tools/bugs -rmqbench bin/rmqbench
//
// A run gets only the version, the topology and the settings of a bug. The bug is found if the unchanged chaos.yaml or
// upgrade.yaml refutes one of the checks that its symptom concerns, within maxTime, and does not refute that check on the
// fixed version. Each run has a directory below -out. The command skips the runs that are finished, so it resumes.
package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/goccy/go-yaml"
	"golang.org/x/sync/errgroup"

	"rmqbench/internal/child"
	"rmqbench/results"
)

// maxTime is how long the load of a run may take to find a bug, with its drain.
const maxTime = 10 * time.Minute

var (
	//go:embed bugs.yaml
	knownBugs []byte
	//go:embed aside.yaml
	bugsSetAside []byte

	// anySymptom stands for the symptom of a bug that names none.
	anySymptom = append([]string{results.MetricOutOfOrderInQueue, "outage.consumers.max"}, results.ViolationCounts...)

	workloads = []string{"chaos", "upgrade"}
)

// bug is an entry of bugs.yaml or aside.yaml.
type bug struct {
	Issue    int
	Title    string
	Affected string
	Fixed    string
	Profile  string
	Driver   string
	Protocol string // empty: remoting
	InClient bool   `yaml:"inClient"` // the Java client must have the version too
	Broker   map[string]string
	Shows    []string // the metrics of the checks that the symptom can refute; empty: anySymptom
}

// trial is one run. Bugs that need the same trial share it.
type trial struct {
	workload string
	args     []string
	name     string
}

func (b bug) trial(workload, version string) trial {
	settings := []string{"java.version=" + version}
	if b.InClient {
		settings = append(settings, "client.version="+version)
	}
	if b.Protocol != "" {
		settings = append(settings, "protocol="+b.Protocol)
	}
	for _, key := range slices.Sorted(maps.Keys(b.Broker)) {
		settings = append(settings, "broker."+key+"="+b.Broker[key])
	}

	t := trial{workload: workload, args: []string{"--profile", b.Profile, "--driver", b.Driver}}
	t.name = strings.Join(append([]string{workload, b.Profile, b.Driver}, settings...), ",")
	for _, setting := range settings {
		t.args = append(t.args, "--set", setting)
	}
	return t
}

// symptoms returns the values of a run's refuted checks that the bug can explain, by metric.
func (b bug) symptoms(run *results.Run) map[string]string {
	shows := b.Shows
	if len(shows) == 0 {
		shows = anySymptom
	}

	all := map[string]string{}
	for _, check := range run.Thresholds {
		metric, _, _ := strings.Cut(check.Expression, " ")
		_, ofGroup, _ := strings.Cut(metric, ".")
		if check.State() == results.Refuted && (slices.Contains(shows, metric) || slices.Contains(shows, ofGroup)) {
			all[metric] = check.Actual.Text
		}
	}
	return all
}

// describe returns the verdict of a run and its symptoms, such as "FAIL, lost 12".
func (b bug) describe(run *results.Run) string {
	text := string(run.Result())
	symptoms := b.symptoms(run)
	for _, metric := range slices.Sorted(maps.Keys(symptoms)) {
		text += ", " + metric + " " + symptoms[metric]
	}
	if len(symptoms) == 0 {
		text += " without the symptom"
	}
	return text
}

// outcome is a row of the table.
type outcome struct {
	isFound bool
	isOpen  bool // a run that it needs has not been made
	text    string
}

// errNotRun means that a trial has no record, and that none was to be made.
var errNotRun = errors.New("not run")

// judge tries the workloads on the affected version until one shows the bug, and then tries that one on the fixed version.
func (b bug) judge(run func(trial) (*results.Run, error)) outcome {
	var misses []string
	var isOpen bool
	for _, workload := range workloads {
		affected, err := run(b.trial(workload, b.Affected))
		if err != nil {
			isOpen = isOpen || errors.Is(err, errNotRun)
			misses = append(misses, fmt.Sprintf("%s: %v", workload, err))
			continue
		}

		took := time.Duration(affected.Phases[len(affected.Phases)-1].EndMillis) * time.Millisecond
		seen := fmt.Sprintf("%s: %s, in %s", workload, b.describe(affected), took.Round(time.Second))
		symptoms := b.symptoms(affected)
		if len(symptoms) == 0 {
			misses = append(misses, seen)
			continue
		}

		fixed, err := run(b.trial(workload, b.Fixed))
		if err != nil {
			isOpen = isOpen || errors.Is(err, errNotRun)
			misses = append(misses, fmt.Sprintf("%s; fixed version: %v", seen, err))
			continue
		}

		for metric := range b.symptoms(fixed) {
			delete(symptoms, metric)
		}

		seen += "; fixed version: " + b.describe(fixed)
		if len(symptoms) > 0 && took <= maxTime {
			return outcome{isFound: true, text: seen}
		}
		misses = append(misses, seen)
	}

	return outcome{isOpen: isOpen, text: strings.Join(misses, ". ")}
}

// runner makes each trial at most once.
type runner struct {
	program, out string
	onlyReads    bool
	trials       sync.Map // of func() (*results.Run, error), by name
}

func (r *runner) run(ctx context.Context, t trial) (*results.Run, error) {
	once, _ := r.trials.LoadOrStore(t.name, sync.OnceValues(func() (*results.Run, error) { return r.resume(ctx, t) }))
	return once.(func() (*results.Run, error))()
}

// resume returns the record of a trial, and makes the run unless an earlier one has ended by itself.
func (r *runner) resume(ctx context.Context, t trial) (*results.Run, error) {
	dir := filepath.Join(r.out, t.name)
	output := dir + ".txt" // exists once the run has ended by itself
	if _, err := os.Stat(output); err != nil {
		if r.onlyReads || ctx.Err() != nil {
			return nil, errNotRun
		}
		if err := r.execute(ctx, t, dir, output); err != nil {
			return nil, err
		}
	}

	record, err := results.Open(dir)
	if err != nil || len(record.Run.Thresholds) == 0 {
		return nil, errors.New("the run did not start")
	}
	return &record.Run, nil
}

func (r *runner) execute(ctx context.Context, t trial, dir, output string) error {
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(r.out, 0o755)); err != nil {
		return err
	}

	// A test of correctness needs no warm JVM, and a small heap lets several clusters share a machine.
	args := []string{"run", "library:" + t.workload, "--out", dir, "--set", "java.warmUp=false", "--set", "java.heap=512m"}
	command := child.Command(ctx, r.program, append(args, t.args...)...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGINT) } // it then stops its nodes

	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), t.name)
	printed, err := command.CombinedOutput()
	if ctx.Err() != nil {
		return errNotRun
	}
	if command.ProcessState == nil { // the exit code is only the verdict
		return err
	}
	return os.WriteFile(output, printed, 0o644)
}

func writeTable(w io.Writer, bugs []bug, outcomes []outcome) {
	var rows bytes.Buffer
	var found, open int
	for i, b := range bugs {
		verdict := "no"
		if outcomes[i].isFound {
			found++
			verdict = "**yes**"
		} else if outcomes[i].isOpen {
			open++
			verdict = "not known"
		}

		setup := []string{b.Profile, b.Driver}
		for _, key := range slices.Sorted(maps.Keys(b.Broker)) {
			setup = append(setup, "`"+key+"="+b.Broker[key]+"`")
		}

		fmt.Fprintf(&rows, "| [%[1]d](https://github.com/apache/rocketmq/issues/%[1]d) | %s | %s → %s | %s | %s | %s |\n",
			b.Issue, b.Title, b.Affected, b.Fixed, strings.Join(setup, ", "), verdict, outcomes[i].text)
	}

	fmt.Fprintf(w, "Of %d bugs, %d were found, %d were missed, and the runs of %d are not finished.\n\n", len(bugs), found,
		len(bugs)-found-open, open)
	fmt.Fprintf(w, "| issue | bug | affected → fixed | set-up | found | result |\n|---|---|---|---|---|---|\n%s\n", &rows)
}

func parseBugs(list []byte, only string) (bugs []bug, _ error) {
	if err := yaml.UnmarshalWithOptions(list, &bugs, yaml.Strict()); err != nil {
		return nil, err
	}

	isLeftOut := func(b bug) bool {
		return only != "" && !slices.Contains(strings.Split(only, ","), strconv.Itoa(b.Issue))
	}
	return slices.DeleteFunc(bugs, isLeftOut), nil
}

func main() {
	r := new(runner)
	flag.StringVar(&r.program, "rmqbench", "bin/rmqbench", "the `program` to test")
	flag.StringVar(&r.out, "out", "results/runs/bugs", "the `directory` of the runs")
	flag.BoolVar(&r.onlyReads, "table", false, "print the table of the finished runs, and make no run")
	only := flag.String("only", "", "the `issues` to try, with commas between them; default: all")
	parallel := flag.Int("parallel", 2, "how many clusters run at once; each needs about half a core")
	aside := flag.Bool("aside", false, "try the bugs that were set aside, in place of the known ones")
	flag.Parse()

	list := knownBugs
	if *aside {
		list = bugsSetAside
	}

	bugs, err := parseBugs(list, *only)
	if err != nil {
		fmt.Fprintln(os.Stderr, "reading the list of bugs:", err)
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	var judging errgroup.Group
	judging.SetLimit(max(1, *parallel))
	outcomes := make([]outcome, len(bugs))
	for i, b := range bugs {
		judging.Go(func() error {
			outcomes[i] = b.judge(func(t trial) (*results.Run, error) { return r.run(ctx, t) })
			return nil
		})
	}
	_ = judging.Wait() // a row has its own errors

	writeTable(os.Stdout, bugs, outcomes)
}
