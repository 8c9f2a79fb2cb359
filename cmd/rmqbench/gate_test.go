package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/language"
)

// TestGate creates a baseline, gates runs against it, and checks the message and exit code of each failure.
func TestGate(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, func(target string, run int, r *results.Run) { // the second target is slower, and the same otherwise
		r.Profile.Name = "go-single"
	})

	before := filepath.Join(root, "go-single-wire")
	slower := filepath.Join(root, "java-single-wire")
	dir := t.TempDir()
	file := func(name, body string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}

	base := filepath.Join(dir, "new", "base.json")
	stdout, stderr, code := execute(t, "gate", before, "--baseline", base, "--update")
	if code != 0 || !strings.Contains(stdout, "4 metrics from 5 runs") || !strings.Contains(stdout, base) {
		t.Fatalf("exit code %d\n%s%s", code, stdout, stderr)
	}

	kept, err := os.ReadFile(base)
	if err != nil {
		t.Fatal(err)
	}

	foreign := file("mine.md", "my notes\n")
	readme := file("README.md", "# How we use rmqbench\n")
	orders := file("orders.json", strings.Replace(string(kept), `"name":"w"`, `"name":"orders"`, 1))
	fewer := file("fewer.json", regexp.MustCompile(`(?m)^ *{"name":"rush.send.p50".*\n`).ReplaceAllString(string(kept), ""))
	gone := file("gone.json", strings.ReplaceAll(string(kept), `"name":"rush.`, `"name":"pause.`))
	damaged := filepath.Join(dir, "damaged")
	if err := os.MkdirAll(damaged, 0o755); err != nil {
		t.Fatal(err)
	}

	file("damaged/run.json", string(kept[:30]))
	page := filepath.Join(dir, "gate.html")
	junit := filepath.Join(dir, "gate.xml")
	markdown := filepath.Join(dir, "gate.md")
	for _, tt := range []struct {
		args           []string
		code           int
		stdout, stderr string
	}{
		{[]string{before, "--baseline", base}, 0, "No regression was found.", ""},
		{[]string{before}, 0, "There was no baseline", ""},
		{[]string{before, "--baseline", base, "--min-effect", "0.2%"}, 97, "INCONCLUSIVE",
			"cannot be ruled out in p50 send latency in rush"},
		{[]string{slower, "--baseline", base, "--html", page, "--junit", junit, "--markdown=" + markdown}, 99,
			"FAIL  p50 send latency in rush is worse than the baseline", "p50 send latency in rush is worse"},
		{[]string{slower, "--baseline", base, "--markdown"}, 99, "**✗ FAIL**", "p50 send latency in rush is worse"},
		{[]string{slower, "--baseline", base, "--annotate"}, 99, "\n::error title=Regression of w::p50 send", "is worse"},
		{[]string{slower, "--baseline", base, "--lang", "zh"}, 99, "FAIL  rush 的发送延迟 p50", "发送延迟 p50"},
		{[]string{filepath.Join(slower, "1"), "--baseline", base}, 97, "INCONCLUSIVE", "cannot show a regression"},
		{[]string{before, slower, "--baseline", base, "--min-effect", "x"}, 2, "", "--min-effect x: want a change"},
		{[]string{before, "--baseline", filepath.Join(dir, "none.json")}, 2, "", "create it from these runs with --update"},
		{[]string{before, "--baseline", file("old.json", strings.Replace(string(kept), "baseline/v3", "baseline/v9", 1))}, 2,
			"", `its schema is "rmqbench.baseline/v9"`},
		{[]string{before, "--baseline", file("torn.json", string(kept[:len(kept)/2]))}, 2, "", "torn.json: not a baseline"},
		{[]string{before, "--baseline", file("seed.json", strings.Replace(string(kept), `"seed":1`, `"seed":2`, 1))}, 2, "",
			"the seed: 1 here, 2 there"},
		{[]string{damaged, "--baseline", base}, 2, "", "damaged"},
		{[]string{dir + "/nowhere"}, 2, "", "nowhere does not exist"},
		{[]string{before, "--update"}, 2, "", "name its file with --baseline"},
		{[]string{before, "--baseline", ""}, 2, "", "--baseline names no file"},
		{[]string{before, "--junit="}, 2, "", "--junit names no file"},
		{[]string{before, "--spare", "-1"}, 2, "", "--spare wants a number of 0 or more"},
		{[]string{before, "--update", "--baseline", base, "--junit", junit}, 2, "", "--junit is for a decision"},
		{[]string{before, "--update", "--baseline", foreign}, 2, "", "it was not changed"},
		{[]string{before, "--baseline", base, "--min-effect", "5"}, 2, "", "--min-effect 5: want a change such as 5%"},
		{[]string{before, "--update", "--baseline", fewer}, 0, "fewer.json", "has no line for them: rush.send.p50."},
		{[]string{before, "--update", "--baseline", gone}, 97, "", "none of the metrics in " + gone},
		{[]string{before, "--baseline", gone}, 99, "", "it has no value in 5 of 5 runs"},
		{[]string{filepath.Join(before, "1"), "--update", "--baseline", filepath.Join(dir, "one.json")}, 2, "", "at least two runs"},
		{[]string{before, "--markdown=" + foreign}, 2, "", "was not made by rmqbench"},
		{[]string{before, "--markdown=" + readme}, 2, "", "was not made by rmqbench"},
		{[]string{before, "--junit", base}, 2, "", "was not made by rmqbench"},
		{[]string{before, "--html", junit}, 2, "", "was not made by rmqbench"},
		{[]string{before, "--update", "--baseline", orders}, 2, "",
			"orders.json is the baseline of orders on go-single with wire, but these are runs of w on"},
		{[]string{before, filepath.Join(before, "1"), "--baseline", base}, 2, "", "given twice"},
		{[]string{before, "--markdown", foreign}, 2, "", "type --markdown="},
		{nil, 2, "", "at least one RUN"},
	} {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			stdout, stderr, code := execute(t, append([]string{"gate"}, tt.args...)...)
			if code != tt.code || !strings.Contains(stdout, tt.stdout) || !strings.Contains(stderr, tt.stderr) {
				t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
			}
		})
	}

	for path, want := range map[string]string{
		page: "<svg", junit: "<failure message=\"p50 send", markdown: "<!-- rmqbench gate -->", foreign: "my notes\n",
	} {
		if body, err := os.ReadFile(path); err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s has no %q: %v", path, want, err)
		}
	}

	stdout, _, code = execute(t, "gate", slower, "--baseline", base, "--update")
	if code != 0 || !strings.Contains(stdout, "rush.send.p50") || !strings.Contains(stdout, "+9") {
		t.Errorf("an update ends with %d and says\n%s", code, stdout)
	}
}

// Each committed baseline matches the current text of its workload.
func TestBaselinesOfTheLibrary(t *testing.T) {
	t.Parallel()

	files, err := filepath.Glob("../../results/baselines/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no baselines: %v", err)
	}

	for _, file := range files {
		b, err := results.ReadBaseline(file)
		if err != nil {
			t.Fatal(err)
		}

		plan, err := language.Load(b.Workload.Name, language.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if plan.SHA256 != b.Workload.SHA256 {
			t.Errorf("%s is of another text of %s: regenerate it or, if only comments have changed, give it the hash %s", file,
				b.Workload.Name, plan.SHA256)
		}
	}
}

// A closed standard output affects neither the decision nor its files.
func TestGateWithoutAReader(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, func(_ string, _ int, r *results.Run) {
		r.Thresholds = []results.Threshold{{Expression: "lost == 0", Actual: i18n.Plain("3")}}
	})

	junit := filepath.Join(t.TempDir(), "gate.xml")
	var output bytes.Buffer
	s := &state{
		args: []string{"gate", filepath.Join(root, "go-single-wire"), "--junit", junit}, stdout: closedPipe{},
		stderr: &output, getenv: func(string) string { return "" },
	}
	if code := s.main(t.Context()); code != exitThreshold || !isFile(junit) {
		t.Errorf("exit code %d, a JUnit file: %t, said %s", code, isFile(junit), output.String())
	}
}

// In GitHub Actions, the Markdown is appended to the job summary, and annotations are on by default.
func TestGateInActions(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, func(_ string, _ int, r *results.Run) {
		r.Thresholds = []results.Threshold{{Expression: "lost == 0", Actual: i18n.Plain("3")}}
	})

	summary := filepath.Join(t.TempDir(), "summary.md")
	if err := os.WriteFile(summary, []byte("before\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	var out, errs bytes.Buffer
	s := &state{args: []string{"gate", filepath.Join(root, "go-single-wire")}, stdout: &out, stderr: &errs,
		getenv: func(name string) string {
			return map[string]string{"GITHUB_ACTIONS": "true", "GITHUB_STEP_SUMMARY": summary}[name]
		}}
	if code := s.main(t.Context()); code != exitThreshold {
		t.Errorf("exit code %d: %s", code, errs.String())
	}
	if !strings.Contains(out.String(),
		"::error title=Regression of w::3 acknowledged messages were lost. The limit is 0. "+
			"That check failed in 5 of 5 runs.") {
		t.Errorf("no annotation in\n%s", out.String())
	}

	base := filepath.Join(t.TempDir(), "base.json")
	if _, output, code := execute(t, "gate", filepath.Join(root, "go-single-wire"), "--update", "--baseline",
		base); code != exitThreshold || !strings.Contains(output, "was not changed") {
		t.Errorf("a baseline of runs that miss a threshold ends with %d: %s", code, output)
	}

	if body, err := os.ReadFile(summary); err != nil ||
		(!strings.HasPrefix(string(body), "before\n<!-- rmqbench gate -->\n## Gate: w against go\\-single") &&
			!strings.Contains(string(body), "## Gate: w against go-single")) {
		t.Errorf("%v, the summary is\n%s", err, body)
	}
}

func TestTrendCommand(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, nil)
	for name, body := range map[string]string{"other": "{", "newer": `{"schema":"rmqbench.run/v7"}`} {
		if err := os.MkdirAll(filepath.Join(root, name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name, results.RunFile), []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	search := filepath.Join(root, "search") // its steps are not a series
	if err := errors.Join(os.CopyFS(filepath.Join(search, "01"), os.DirFS(goldenRun)),
		new(results.Capacity).Save(search)); err != nil {
		t.Fatal(err)
	}

	page := filepath.Join(t.TempDir(), "trend.html")
	invalid := writeTwoSeries(t, func(_ string, _ int, r *results.Run) { r.Verdict.Status = results.Invalid })
	for _, tt := range []struct {
		args           []string
		code           int
		stdout, stderr string
	}{
		{[]string{root}, 0, "w against java-single with wire", ""},
		{[]string{root, "--out", page}, 0, "Trend: " + page, ""},
		{[]string{root}, 0, `its schema is "rmqbench.run/v7"`, ""},
		{[]string{root + "/", "--markdown"}, 0, "## Trend of 2 series", ""},
		{[]string{root}, 0, "Excluded: the runs of the capacity search", ""},
		{[]string{search}, 0, "Trend: smoke against go-single", ""},
		{[]string{root, "--json"}, 0, `{"schema":"rmqbench.trend/v1","series":[{`, ""},
		{[]string{root, "--metric", "frob"}, 2, "", "no run has a metric called frob"},
		{[]string{filepath.Join(root, "other")}, 2, "", "no valid run"},
		{[]string{t.TempDir()}, 2, "", "holds no run"},
		{[]string{invalid}, 2, "", "is invalid and is excluded"},
		{[]string{"/nowhere"}, 2, "", "/nowhere does not exist"},
		{nil, 2, "", "there are no runs in results/runs: make some"},
	} {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			stdout, stderr, code := execute(t, append([]string{"trend"}, tt.args...)...)
			if code != tt.code || !strings.Contains(stdout, tt.stdout) || !strings.Contains(stderr, tt.stderr) {
				t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
			}
		})
	}
}
