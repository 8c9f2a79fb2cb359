package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/child"
	"rmqbench/results"
)

// frugalJVM saves CPU time in JVMs that live for a minute, and changes no setting of a broker. The optimizing compiler is
// kept for the hottest loops, such as the one with which a broker compares its timer wheel every second.
var frugalJVM = []string{
	"-XX:Tier4InvocationThreshold=500000", "-XX:Tier4MinInvocationThreshold=500000",
	"-XX:Tier4CompileThreshold=5000000", "-XX:Tier4BackEdgeThreshold=5000000",
	"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	"-Dtls.server.mode=disabled", // generating a key takes seconds
}

// trial is one run. Bugs that need the same trial share it.
type trial struct {
	workload, profile, driver string
	settings                  []string
}

func (t trial) name() string {
	return strings.Join(append([]string{t.workload, t.profile, t.driver}, t.settings...), ",")
}

func isJava(profile string) bool { return strings.HasPrefix(profile, "java") }

// arguments returns the command line of a run that saves its files in dir.
func (t trial) arguments(dir string) []string {
	settings := t.settings
	if isJava(t.profile) {
		// A test of correctness needs no warm JVM, and a small heap lets several clusters share a machine.
		settings = append([]string{"java.warmUp=false", "java.heap=512m"}, settings...)
	}

	arguments := []string{"run", "library:" + t.workload, "--out", dir, "--profile", t.profile, "--driver", t.driver}
	for _, setting := range settings {
		arguments = append(arguments, "--set", setting)
	}
	return arguments
}

// notStarted is the verdict of a run that ended before its load.
const notStarted results.Result = "not started"

// result is what the tables need of a run.
type result struct {
	Verdict results.Result `json:"verdict"`
	Seconds int64          `json:"seconds,omitempty"` // of the load and the drain
	// Refuted has the values of the refuted checks, by their metrics. Several bugs of one version may cause duplicates or
	// losses, so these are listed for each consumer group, as in "expiry.duplicated". Losses that the settings
	// permit are left out.
	Refuted map[string]string `json:"refuted,omitempty"`
}

func resultOf(run *results.Run) result {
	if len(run.Phases) == 0 || len(run.Thresholds) == 0 {
		return result{Verdict: notStarted}
	}

	r := result{Verdict: run.Result(), Seconds: run.Phases[len(run.Phases)-1].EndMillis / 1000, Refuted: map[string]string{}}
	for _, check := range run.Thresholds {
		if metric, _, _ := strings.Cut(check.Expression, " "); check.State() == results.Refuted {
			r.Refuted[metric], _, _ = strings.Cut(check.Actual.Text, ", not counting")
		}
	}

	// The total remains if the groups do not add up to it, as when a message is missing from a topic that no group consumes.
	splitByGroup := func(metric string, countOf func(results.GroupLedger) int64) {
		parts := map[string]string{}
		var total int64
		for _, group := range run.Ledger.Groups {
			if count := countOf(group); count > 0 {
				parts[group.Name+"."+metric] = strconv.FormatInt(count, 10)
				total += count
			}
		}

		if r.Refuted[metric] == strconv.FormatInt(total, 10) {
			delete(r.Refuted, metric)
			maps.Copy(r.Refuted, parts)
		}
	}

	splitByGroup(results.KindDuplicated, func(g results.GroupLedger) int64 { return g.Duplicated })
	splitByGroup(results.KindLost, func(g results.GroupLedger) int64 { return g.Lost - g.LostAsPermitted })
	return r
}

func (r result) took() time.Duration { return time.Duration(r.Seconds) * time.Second }

// maxQuoted is the number of values that a cell of a table has room for.
const maxQuoted = 3

// describe returns a text such as "FAIL in 4m9s (`lost` 12, 2 more)". It quotes the first of some refuted metrics, and counts
// all others.
func (r result) describe(quoted map[string]string) string {
	if r.Verdict == notStarted {
		return string(notStarted)
	}

	var parts []string
	for _, metric := range slices.Sorted(maps.Keys(quoted))[:min(len(quoted), maxQuoted)] {
		parts = append(parts, fmt.Sprintf("`%s` %s", metric, quoted[metric]))
	}
	if others := len(r.Refuted) - len(parts); others > 0 && len(parts) > 0 {
		parts = append(parts, fmt.Sprint(others, " more"))
	} else if others > 0 {
		parts = append(parts, "without the symptom")
	}

	text := fmt.Sprintf("%s in %s", r.Verdict, r.took())
	if len(parts) > 0 {
		text += " (" + strings.Join(parts, ", ") + ")"
	}
	return text
}

// record has the results of the finished trials by their names.
type record map[string]result

func readRecord(path string) (r record, _ error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(content, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

func (r record) lookUp(t trial) (result, bool) {
	found, hasRun := r[t.name()]
	return found, hasRun
}

// runner makes each trial at most once. It is safe for concurrent use.
type runner struct {
	program, out string
	onlyReads    bool
	attempts     sync.Map // of *sync.Once, by the name of a trial

	mu     sync.Mutex
	record record
	err    error
}

// run returns the result of a trial, and reports whether there is one.
func (r *runner) run(ctx context.Context, t trial) (result, bool) {
	once, _ := r.attempts.LoadOrStore(t.name(), new(sync.Once))
	once.(*sync.Once).Do(func() {
		if _, hasRun := r.lookUp(t); hasRun {
			return
		}

		if err := r.complete(ctx, t); err != nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.err = errors.Join(r.err, fmt.Errorf("%s: %w", t.name(), err))
		}
	})
	return r.lookUp(t)
}

func (r *runner) lookUp(t trial) (result, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record.lookUp(t)
}

// complete adds a trial to the record. It makes the run unless an earlier one has ended by itself.
func (r *runner) complete(ctx context.Context, t trial) error {
	dir := filepath.Join(r.out, t.name())
	output := dir + ".txt" // exists once the run has ended by itself
	if _, err := os.Stat(output); err != nil {
		if r.onlyReads || ctx.Err() != nil {
			return nil
		}
		if err := r.execute(ctx, t, dir, output); err != nil || ctx.Err() != nil {
			return err
		}
	}

	finished := result{Verdict: notStarted}
	if saved, err := results.Open(dir); err == nil { // a run that was refused has no files, and output says why
		finished = resultOf(&saved.Run)
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.record[t.name()] = finished
	content, err := json.MarshalIndent(r.record, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(recordPath, append(content, '\n'), 0o644)
}

// execute makes a run, and saves what it prints in the file output unless ctx ends first.
func (r *runner) execute(ctx context.Context, t trial, dir, output string) error {
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(r.out, 0o755)); err != nil {
		return err
	}

	command := child.Command(ctx, r.program, t.arguments(dir)...)
	command.Env = append(command.Environ(), "JAVA_TOOL_OPTIONS="+strings.Join(frugalJVM, " "))
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGINT) } // it then stops its nodes

	fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), t.name())
	printed, err := command.CombinedOutput()
	if ctx.Err() != nil {
		return nil
	}
	if command.ProcessState == nil { // the exit code is only the verdict
		return err
	}
	return os.WriteFile(output, printed, 0o644)
}
