package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/results"
)

const tinySale = `
producers: {shop: {maxInFlight: 20000, timeout: 30s}}
consumers: {fulfilment: }
phases:
  rush: {duration: 1s, arrivals: 200/s}
  drain: {duration: 1m}
limits: {interval: 100ms, lateness: 30s, drops: 100%}
`

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Invalid input is reported before anything is started or written.
func TestCapacityInput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sale := writeFile(t, dir, "sale.yaml", tinySale)
	closed := writeFile(t, dir, "closed.yaml", "phases: {rush: {duration: 1s, arrivals: {closedLoop: 4}}}")
	two := writeFile(t, dir, "two.yaml", `
producers: {shop: , desk: }
phases:
  warm-up: {duration: 1s, arrivals: {shop: 200/s}}
  calm: {duration: 1s, arrivals: {shop: 200/s, desk: 200/s}}
  rush: {duration: 1s, arrivals: {shop: 400/s}}
`)
	empty := filepath.Join(dir, "out")
	other, damaged := t.TempDir(), t.TempDir()
	writeFile(t, other, "precious.txt", "mine")
	writeFile(t, damaged, results.CapacityFile, `{"schema":"rmqbench.capacity/v2","steps":[`)
	const struck = "phases.steady.events.0.fault={kill: any master}"
	tests := []struct {
		name, want string
		args       []string
	}{
		{"no workload", "want WORKLOAD", nil},
		{"a phase that is not there", "there is no phase `ruhs`; did you mean `rush`?", []string{sale, "--threshold", "ruhs.send.p99<=20ms"}},
		{"a lag with a limit", "the threshold for a lag is `lag bounded`", []string{sale, "--threshold", "rush.lag<=1000"}},
		{"a trend of a phase that is not there", "there is no phase `ruhs`", []string{sale, "--threshold", "ruhs.lag bounded"}},
		{"no threshold", "give one with --threshold", []string{sale}},
		{"no open loop", "traces, closed loops and `max` have no rate to set", []string{closed, "--threshold", "send.p99<=20ms"}},
		{"no samples of replies", "`reply` needs requests, and no producer group sends any", []string{sale, "--threshold", "rush.reply.p99<=20ms"}},
		{"no samples of a silent phase", "nothing is sent in phase `drain`, so `p99` has no value there", []string{sale, "--threshold", "drain.send.p99<=20ms"}},
		{"no samples of a silent group", "no message of group `desk` is sent in phase `rush`", []string{two, "--threshold", "rush.desk.send.p99<=20ms"}},
		{"a warm-up", "`warm-up` is a warm-up phase", []string{two, "--threshold", "warm-up.send.p99<=20ms"}},
		{"the lag of a warm-up", "`warm-up` is a warm-up", []string{two, "--threshold", "warm-up.lag bounded"}},
		{"no retention", "--retention 0s: want a time above 0", []string{sale, "--threshold", "lost==0", "--retention", "0s"}},
		{"no backlog of a silent phase", "there would be no backlog: nothing is sent in phase drain", []string{sale, "--threshold", "drain.lag bounded"}},
		{"a window with too few messages", "at 300/s, the highest rate allowed, a threshold `per` window has too few messages", []string{sale, "--threshold", "rush.send.p99<=20ms per 100ms", "--max-rate", "300/s"}},
		{"no consumers", "there would be no backlog: the workload has no consumers", []string{"steady", "--threshold", "lag bounded"}},
		{"a fault that nobody makes", "needs a fault `kill`, and no phase has one", []string{sale, "--threshold", "kill.server<=5s"}},
		{"a fault that nobody consumes after", "needs a consumer group, and there is none", []string{"steady", "--set", struck, "--threshold", "kill.consume<=5s"}},
		{"a fault without consumers", "one step takes up to", []string{"steady", "--set", struck, "--threshold", "kill.server<=5s", "--max-time", "2s"}},
		{"an external target without a bound", "add --max-rate", []string{sale, "--threshold", "lost==0", "--profile", "external", "--set", "namesrv=127.0.0.1:1"}},
		{"a rate that is none", "--max-rate 20: a rate needs a unit: `20`; did you mean `20/s`?", []string{sale, "--threshold", "lost==0", "--max-rate", "20"}},
		{"a target that nobody has", "--target 1e300/s: want a rate above 0 and up to a billion", []string{sale, "--threshold", "lost==0", "--target", "1e300/s"}},
		{"a tolerance that is none", "--tolerance 0%: want a share", []string{sale, "--threshold", "lost==0", "--tolerance", "0%"}},
		{"a headroom that leaves nothing", "--headroom 100%: want a share", []string{sale, "--threshold", "lost==0", "--headroom", "100%"}},
		{"a retention without a unit", "--retention 3: a time needs a unit", []string{sale, "--threshold", "lost==0", "--retention", "3"}},
		{"an outage without an end", "--outage 4000d: want a time of up to ten years", []string{sale, "--threshold", "lost==0", "--outage", "4000d"}},
		{"too little time", "one step takes up to", []string{sale, "--threshold", "lost==0", "--max-time", "2s"}},
		{"a directory of somebody else", "holds other files and no search", []string{sale, "--threshold", "lost==0", "--out", other}},
		{"a damaged search", "not a capacity search that this rmqbench can read", []string{sale, "--threshold", "lost==0", "--out", damaged, "--resume"}},
		{"nothing to resume", "add its --out", []string{sale, "--threshold", "lost==0", "--resume"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			args := append([]string{"capacity"}, tt.args...)
			if !strings.Contains(strings.Join(args, " "), "--out") && tt.name != "nothing to resume" {
				args = append(args, "--out", empty)
			}
			stdout, stderr, code := execute(t, args...)
			if code != exitUsage || !strings.Contains(stderr, tt.want) || stdout != "" {
				t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
			}
		})
	}
	t.Cleanup(func() {
		if isDir(empty) {
			t.Error("invalid input has created the directory of a search")
		}
		for dir, n := range map[string]int{other: 1, damaged: 1} {
			if entries, err := os.ReadDir(dir); err != nil || len(entries) != n {
				t.Errorf("%s holds %v, %v", dir, entries, err)
			}
		}
	})
}

// undisturbedSearch calls search, which writes to out, and returns its record. A target that stalls
// during a phase of one second has really missed that step, and the backlog run then has no full
// backlog. If that has decided the search, it is repeated a few times.
func undisturbedSearch(t *testing.T, out string, search func()) *results.Capacity {
	t.Helper()
	for try := 1; ; try++ {
		search()
		c, err := results.OpenCapacity(out)
		if err != nil {
			t.Fatal(err)
		}
		noBacklog := c.Inputs.Outage > 0 && !c.Finished.IsZero() && (c.Drain == nil || c.Drain.Backlog < 200)
		if try == 5 || c.Result.Missed == 0 && c.Result.Unmeasurable == 0 && !noBacklog {
			return c
		}
		t.Logf("the machine disturbed the search: %+v, %+v", c.Result, c.Drain)
		if err := os.RemoveAll(out); err != nil {
			t.Fatal(err)
		}
	}
}

// A search on a real cluster reaches a --max-rate that any machine sustains. Resuming it computes a new plan
// without starting anything.
func TestCapacity(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := filepath.Join(dir, "search")
	args := []string{"capacity", writeFile(t, dir, "sale.yaml", tinySale), "--driver", "wire", "--out", out, "--max-rate", "300/s",
		"--threshold", "rush.send.p50<=10s", "--threshold", "lost==0", "--outage", "10s"}
	var stdout, stderr string
	var code int
	c := undisturbedSearch(t, out, func() { stdout, stderr, code = execute(t, args...) })
	if code != exitOK || !strings.Contains(stdout, "the thresholds are met at 300/s") || !strings.Contains(stdout, "≥ 300/s") {
		t.Fatalf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
	}
	last := c.Steps[len(c.Steps)-1]
	if !c.Result.Held || c.Result.Rate != 300 || !last.Hold || last.Use.StoredBytes < 1024 || c.Plan.Brokers != 3 {
		t.Errorf("result %+v, plan %+v, last step %+v", c.Result, c.Plan, last)
	}
	if d := c.Drain; d == nil || d.PerMessage != 1 || !d.Done || d.Backlog < 200 || c.Plan.DrainRate <= 0 {
		t.Errorf("the consumers were away for a phase of 300 messages: %+v, plan %+v", d, c.Plan)
	}
	for _, s := range c.Steps {
		rec, err := results.Open(filepath.Join(out, s.Dir))
		if err != nil || slices.IndexFunc(rec.Run.Thresholds, func(t results.Threshold) bool { return t.Default }) != 2 {
			t.Errorf("step %s is no ordinary run with the thresholds as thresholds: %v", s.Dir, err)
		}
	}

	_, stderr, code = execute(t, args...)
	if code != exitUsage || !strings.Contains(stderr, "continue it with --resume") {
		t.Errorf("a second search in the same directory: exit code %d, %s", code, stderr)
	}
	_, stderr, code = execute(t, append(args, "--resume", "--threshold", "rush.send.p50<=20s")...)
	if code != exitUsage || !strings.Contains(stderr, "it differs in its thresholds") {
		t.Errorf("another search in the same directory: exit code %d, %s", code, stderr)
	}
	c.Environment.CPU = "another"
	if err := c.Save(out); err != nil {
		t.Fatal(err)
	}
	_, stderr, code = execute(t, append(args, "--resume", "--max-rate", "600/s")...)
	if code != exitUsage || !strings.Contains(stderr, "was made on another machine (another, ") {
		t.Errorf("more steps on another machine: exit code %d, %s", code, stderr)
	}
	stdout, stderr, code = execute(t, append(args, "--resume", "--outage", "0", "--target", "3k/s", "--retention", "6d12h", "--markdown")...)
	if code != exitOK || !strings.Contains(stdout, "Plan for 3,000/s") || !strings.Contains(stdout, "× 6.5") || strings.Contains(stderr, "Step") {
		t.Errorf("planning again: exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
	}
}

// A dry run says what the search would do to the target, and for how long.
func TestCapacityDryRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out, sale := filepath.Join(dir, "search"), writeFile(t, dir, "sale.yaml", tinySale)
	for most, begins := range map[string]string{
		"1k/s":  "begins with rush at 200/s, and may go up to 1,000/s at any moment",
		"100/s": "begins with rush at 100/s, and may go up to 100/s at any moment",
	} {
		stdout, stderr, code := execute(t, "capacity", sale, "--threshold", "lost==0", "--max-rate", most, "--out", out, "--dry-run")
		for _, want := range []string{"go-single", "Thresholds: lost == 0", begins, "runs, which take ", "Nothing was started."} {
			if code != exitOK || !strings.Contains(stdout, want) {
				t.Errorf("exit code %d, lacks %q: %s%s", code, want, stdout, stderr)
			}
		}
	}
	// Every window needs a hundred messages, however low the rate is.
	stdout, stderr, code := execute(t, "capacity", sale, "--threshold", "rush.send.p99<=20ms per 100ms", "--out", out, "--dry-run")
	if code != exitOK || !strings.Contains(stdout, "begins with rush at 1,010/s") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
	if isDir(out) {
		t.Error("it has made its directory")
	}
}

// A result that cannot be saved is still printed.
func TestCapacityUnsaved(t *testing.T) {
	t.Parallel()
	s := &state{getenv: func(string) string { return "" }}
	c := &results.Capacity{Phase: "rush", Result: results.CapacityResult{End: "found", Rate: 2000, Missed: 2100}}
	err := s.printCapacity(c, filepath.Join(t.TempDir(), "gone"), new(capacityFlags))
	if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(s.summary, "met at up to 2,000/s") || strings.Contains(s.summary, "Report:") {
		t.Errorf("%v, printed %s", err, s.summary)
	}
}

// An external cluster gets no more than --max-rate, and the record has only what can be observed of it.
func TestCapacityExternal(t *testing.T) {
	t.Parallel()
	encrypted := map[string]string{"tls.server.mode": "enforcing"}
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Dir: t.TempDir(), Broker: encrypted, NameServer: encrypted})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // its directory is removed
	dir := t.TempDir()
	out, profile := filepath.Join(dir, "search"), writeFile(t, dir, "prod.yaml", "{name: external, kind: external, tls: true}")
	var stdout, stderr string
	var code int
	c := undisturbedSearch(t, out, func() {
		stdout, stderr, code = execute(t, "capacity", writeFile(t, dir, "sale.yaml", tinySale), "--driver", "wire", "--out", out, "--json",
			"--profile", profile, "--set", "namesrv="+cluster.NameServer(), "--max-rate", "300/s", "--threshold", "lost==0", "--outage", "0")
	})
	if code != exitOK || c.Result.Rate != 300 || c.Plan.StoredBytes < 1024 || c.NodeCores != 0 || c.Profile.File != profile {
		t.Fatalf("exit code %d, kept %+v\n%s", code, c, stderr)
	}
	if e := c.Environment; e.Cores == 0 || e.Filesystem != "" || e.Disk != (results.Disk{}) {
		t.Errorf("the disk of the generator is taken for that of the cluster: %+v", e)
	}
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	if len(lines) != len(c.Steps)+1 || !strings.HasPrefix(lines[len(lines)-1], `{"event":"result"`) {
		t.Errorf("%d lines of JSON for %d steps: %s", len(lines), len(c.Steps), stdout)
	}
}

func TestCapacityNoRateMeetsThresholds(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, stderr, code := execute(t, "capacity", writeFile(t, dir, "sale.yaml", strings.Replace(tinySale, "200/s", "3/s", 1)), "--driver", "wire",
		"--out", filepath.Join(dir, "search"), "--threshold", "send.mean<=1us", "--max-rate", "3/s")
	if code != exitThreshold || !strings.Contains(stderr, "no rate meets the thresholds: at 1/s, send.mean <= 1us (it was ") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// An interrupt during a step keeps the earlier steps, and the search can be resumed with as many generators.
func TestCapacityInterrupted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := filepath.Join(dir, "search")
	args := []string{"capacity", writeFile(t, dir, "sale.yaml", tinySale), "--driver", "wire", "--out", out, "--threshold", "lost==0", "--max-rate", "300/s",
		"--generators", "2"}
	var stderr bytes.Buffer
	var code int
	c := undisturbedSearch(t, out, func() {
		stderr.Reset()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		watched := writerFunc(func(p []byte) (int, error) {
			if strings.Contains(stderr.String(), "rush at 300/s") { // the second rate: its target is starting
				interrupt()
			}
			return stderr.Write(p)
		})
		s := &state{
			args: args, getenv: func(string) string { return "" }, stdout: io.Discard, stderr: watched,
			signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
		}
		code = s.main(ctx)
	})
	if code != exitFailed || c.Steps[len(c.Steps)-1].Rate != 200 || len(c.Interrupted) != 1 || c.Result.Rate != 200 || !c.Finished.IsZero() {
		t.Fatalf("exit code %d, kept %+v\n%s", code, c, stderr.String())
	}
	if !strings.Contains(stderr.String(), "rush at 200/s has met the thresholds so far; continue with --resume") {
		t.Errorf("standard error: %s", stderr.String())
	}
	_, errs, code := execute(t, append(args, "--resume", "--generators", "1")...)
	if code != exitUsage || !strings.Contains(errs, "its number of generators (2, requested 1)") {
		t.Errorf("going on with one generator: exit code %d\n%s", code, errs)
	}
	text, errs, code := execute(t, append(args, "--resume", "--outage", "0")...)
	if code != exitOK || !strings.Contains(text, "confirmed by a longer run") {
		t.Errorf("going on: exit code %d\n%s\n%s", code, text, errs)
	}
	before, err := results.OpenCapacity(out)
	if err != nil || before.Finished.IsZero() {
		t.Fatalf("a search that is over: %+v, %v", before, err)
	}
	execute(t, append(args, "--resume", "--outage", "0", "--target", "1k/s")...)
	if resume, err := results.OpenCapacity(out); err != nil || !resume.Finished.Equal(before.Finished) {
		t.Errorf("planned with again, the search ends at %v, not at %v: %v", resume.Finished, before.Finished, err)
	}
}
