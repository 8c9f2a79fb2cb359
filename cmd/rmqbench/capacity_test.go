package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
	other := t.TempDir()
	damaged := t.TempDir()
	writeFile(t, other, "precious.txt", "mine")
	writeFile(t, damaged, results.CapacityFile, `{"schema":"rmqbench.capacity/v4","thresholds":[`)
	const struck = "phases.steady.events.0.fault={kill: any master}"
	tests := []struct {
		name, want string
		args       []string
	}{
		{"no workload", "want WORKLOAD", nil},
		{"a phase that is not there", "there is no phase `ruhs`; did you mean `rush`?",
			[]string{sale, "--threshold", "ruhs.send.p99<=20ms"}},
		{"a lag with a limit", "`lag.growth`, `lag bounded`", []string{sale, "--threshold", "rush.lag<=1000"}},
		{"a trend of a phase that is not there", "there is no phase `ruhs`", []string{sale, "--threshold", "ruhs.lag bounded"}},
		{"no open loop", "traces, closed loops and `max` have no rate to set", []string{closed, "--threshold", "send.p99<=20ms"}},
		{"no samples of replies", "`reply` needs requests, and no producer group sends any",
			[]string{sale, "--threshold", "rush.reply.p99<=20ms"}},
		{"no samples of a silent phase", "nothing is sent in phase `drain`, so `p99` has no value there",
			[]string{sale, "--threshold", "drain.send.p99<=20ms"}},
		{"no samples of a silent group", "no message of group `desk` is sent in phase `rush`",
			[]string{two, "--threshold", "rush.desk.send.p99<=20ms"}},
		{"a warm-up", "`warm-up` is a warm-up phase", []string{two, "--threshold", "warm-up.send.p99<=20ms"}},
		{"the lag of a warm-up", "`warm-up` is a warm-up", []string{two, "--threshold", "warm-up.lag bounded"}},
		{"no retention", "--retention 0s: want a time above 0", []string{sale, "--threshold", "lost==0", "--retention", "0s"}},
		{"no backlog of a silent phase", "there would be no backlog: nothing is sent in phase drain",
			[]string{sale, "--threshold", "drain.lag bounded"}},
		{"no consumers", "`lag bounded` needs a consumer group, and there is none", []string{"steady", "--threshold", "lag bounded"}},
		{"a fault that nobody makes", "needs a fault `kill`, and no phase has one", []string{sale, "--threshold", "kill.server<=5s"}},
		{"a fault that nobody consumes after", "needs a consumer group, and there is none",
			[]string{"steady", "--set", struck, "--threshold", "kill.consume<=5s"}},
		{"an external target without a bound", "add --max-rate",
			[]string{sale, "--threshold", "lost==0", "--profile", "external", "--set", "namesrv=127.0.0.1:1"}},
		{"a rate that is none", "--max-rate 20: a rate needs a unit: `20`; did you mean `20/s`?",
			[]string{sale, "--threshold", "lost==0", "--max-rate", "20"}},
		{"a target that nobody has", "--target 1e300/s: want a rate above 0 and up to a billion",
			[]string{sale, "--threshold", "lost==0", "--target", "1e300/s"}},
		{"a tolerance that is none", "--tolerance 0%: want a share", []string{sale, "--threshold", "lost==0", "--tolerance", "0%"}},
		{"a headroom that leaves nothing", "--headroom 100%: want a share",
			[]string{sale, "--threshold", "lost==0", "--headroom", "100%"}},
		{"a retention without a unit", "--retention 3: a time needs a unit",
			[]string{sale, "--threshold", "lost==0", "--retention", "3"}},
		{"an outage without an end", "--outage 4000d: want a time of up to ten years",
			[]string{sale, "--threshold", "lost==0", "--outage", "4000d"}},
		{"an average above the peak", "--average-rate 2k/s is above --target 1k/s",
			[]string{sale, "--target", "1k/s", "--average-rate", "2k/s"}},
		{"an average without a unit", "--average-rate 20: a rate needs a unit", []string{sale, "--average-rate", "20"}},
		{"a broker down that the driver cannot leave out", "only the driver wire can do",
			[]string{sale, "--namesrv", "127.0.0.1:1", "--max-rate", "1k/s", "--driver", "client-go", "--broker-down"}},
		{"too little time", "--max-time 2s is too short", []string{sale, "--threshold", "lost==0", "--max-time", "2s"}},
		{"a directory of somebody else", "holds other files and no search", []string{sale, "--threshold", "lost==0", "--out", other}},
		{"a damaged search", "not a capacity search that this rmqbench can read",
			[]string{sale, "--threshold", "lost==0", "--out", damaged, "--resume"}},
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

// undisturbedSearch calls search, which writes to out, and returns its record. A cluster that stalls for half a second has really
// missed that step. If that has happened, the search is repeated a few times.
func undisturbedSearch(t *testing.T, out string, search func()) *results.Capacity {
	t.Helper()

	for try := 1; ; try++ {
		search()
		c, err := results.OpenCapacity(out)
		if err != nil {
			t.Fatal(err)
		}

		isUndisturbed := func(s results.Search) bool { return s.End == results.SearchMaxRate }
		if try == 5 || (c.Limit != nil && isUndisturbed(c.Limit.Search) && (c.BrokerDown == nil ||
			isUndisturbed(c.BrokerDown.Search))) {
			return c
		}

		t.Logf("the machine disturbed the search: %+v, %+v", c.Limit, c.BrokerDown)
		if err := os.RemoveAll(out); err != nil {
			t.Fatal(err)
		}
	}
}

// A dry run says what the search would do to the cluster, and for how long.
func TestCapacityDryRun(t *testing.T) {
	t.Parallel()

	out := filepath.Join(t.TempDir(), "search")
	for most, begins := range map[string]string{
		"50k/s": "begins at 62.5/s, and may go up to 50,000/s",
		"5/s":   "begins at 5/s, and may go up to 5/s",
	} {
		stdout, stderr, code := execute(t, "capacity", "flashsale", "--threshold", "lost==0", "--max-rate", most, "--out", out,
			"--dry-run")
		for _, want := range []string{
			"go-single", "by wire", "Thresholds: lost == 0", begins, "for 50s",
			"-RUNID: create", "Nothing was started.",
		} {
			if code != exitOK || !strings.Contains(stdout, want) {
				t.Errorf("exit code %d, lacks %q: %s%s", code, want, stdout, stderr)
			}
		}
	}

	if isDir(out) {
		t.Error("it has made its directory")
	}
}

// A result that cannot be saved is still printed.
func TestCapacityUnsaved(t *testing.T) {
	t.Parallel()
	s := &state{getenv: func(string) string { return "" }}
	c := &results.Capacity{Limit: new(results.CapacityLimit), Result: results.CapacityResult{Rate: 38_400}}
	err := s.printCapacity(c, filepath.Join(t.TempDir(), "gone"), new(capacityFlags))
	if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(s.summary, "38,400/s") ||
		strings.Contains(s.summary, "Report:") {
		t.Errorf("%v, printed %s", err, s.summary)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
