package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// runsByVerdict has a run of each kind, from the best to the worst.
var runsByVerdict = []struct {
	status results.Status
	check  results.Threshold
	result results.Result
	code   int
}{
	{results.Valid, results.Threshold{Passed: true}, results.ResultPass, 0},
	{results.Valid, results.Threshold{Open: true}, results.ResultInconclusive, 97},
	{results.Invalid, results.Threshold{Open: true}, results.ResultInvalid, 98},
	{results.Incomplete, results.Threshold{Open: true}, results.ResultIncomplete, 1},
	{results.Valid, results.Threshold{}, results.ResultFail, 99},
	{results.Invalid, results.Threshold{}, results.ResultFail, 99},
	{results.Incomplete, results.Threshold{}, results.ResultFail, 99},
}

// saveRunOfKind saves one of runsByVerdict, and returns its directory.
func saveRunOfKind(t *testing.T, kind, minute int, profile string) string {
	t.Helper()
	check := runsByVerdict[kind].check
	check.Expression = "send.errorRate <= 0.1%"
	started := time.Date(2025, 1, 1, 0, minute, 0, 0, time.UTC)
	sends := results.Operation{
		Name: results.OpSend, Planned: 10, Count: 10, Rate: 10, Latency: results.Latency{Count: 10, P50: new(int64(500))},
	}
	run := &results.Run{
		ID: fmt.Sprint("run-", minute), Started: started, Finished: started.Add(time.Second), Profile: results.Profile{Name: profile},
		Verdict: results.Verdict{Status: runsByVerdict[kind].status}, Thresholds: []results.Threshold{check},
		Phases: []results.Phase{{Name: "rush", EndMillis: 1000, Operations: []results.Operation{sends}}},
	}

	dir := filepath.Join(t.TempDir(), run.ID)
	w, err := results.Create(dir, run)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.Save(run), w.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Every command has the verdict of its worst run, however many others pass. A worse run thus never gives a better result.
func TestCommandsFollowTheWorstRun(t *testing.T) {
	t.Parallel()
	var passing, first, second []string
	for i := range 3 {
		passing = append(passing, saveRunOfKind(t, 0, i, "a"))
	}
	other := saveRunOfKind(t, 0, 5, "b")
	for kind := range runsByVerdict {
		first = append(first, saveRunOfKind(t, kind, 10+kind, "a"))
		second = append(second, saveRunOfKind(t, kind, 20+kind, "a"))
	}

	for i, a := range runsByVerdict {
		for j, b := range runsByVerdict {
			worst := runsByVerdict[max(i, j)]
			spared := runsByVerdict[0]
			for _, kind := range []int{min(i, j), max(i, j)} {
				if code := runsByVerdict[kind].code; code != exitInvalid && code != exitFailed {
					spared = runsByVerdict[kind]
				}
			}

			check := func(result results.Result, want int, args ...string) {
				stdout, stderr, code := execute(t, append(append(args, first[i], second[j]), passing...)...)
				if code != want || !strings.Contains(stdout, string(result)) {
					t.Errorf("%s of %+v and %+v: exit code %d, want %d and %s\n%s%s", args, a, b, code, want, result, stdout, stderr)
				}
			}
			check(worst.result, worst.code, "gate")
			check(spared.result, spared.code, "gate", "--spare", "2")
			check("", worst.code, "gate", "--update", "--baseline", filepath.Join(t.TempDir(), "baseline.json"))
			if i == 0 { // a comparison draws a page, which takes longer
				check(worst.result, worst.code, "compare", "--json", "--out", filepath.Join(t.TempDir(), "page.html"), other)
			}

			series := worseOutcome(resultError(a.result, errors.New("a")), resultError(b.result, errors.New("b")))
			if exitCode(series) != worst.code {
				t.Errorf("a series of %s and %s: exit code %d, want %d", a.result, b.result, exitCode(series), worst.code)
			}
		}
	}
}

// An error does not hide a FAIL, and a FAIL does not hide the error.
func TestFailAndError(t *testing.T) {
	t.Parallel()
	fail := resultError(results.ResultFail, errors.New("lost"))
	err := worseOutcome(worseOutcome(fail, errors.New("disk full")), fail)
	if exitCode(err) != exitThreshold || !endsSeries(err) || endsSeries(fail) || err.Error() != "lost\ndisk full" {
		t.Errorf("exit code %d: %v", exitCode(err), err)
	}
}
