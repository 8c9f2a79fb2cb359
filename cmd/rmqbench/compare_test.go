package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

// writeTwoSeries writes the runs of two targets in the layout of an interleaved comparison.
func writeTwoSeries(t *testing.T, edit func(target string, run int, r *results.Run)) string {
	t.Helper()

	root := t.TempDir()
	us := func(v int64) *int64 { return &v }
	for i, target := range []string{"go-single", "java-single"} {
		for run := range 5 {
			p50 := int64(1000*(1+i) + 10*run)
			r := results.Run{
				Started: testNow.Add(time.Duration(2*run+(i+run)%2) * time.Minute), Driver: "wire", Profile: results.Profile{
					Name: target, Kind: "go",
				},
				Workload:    results.Workload{Name: "w", SHA256: strings.Repeat("ab", 32), Seed: 1},
				Environment: results.Environment{Cores: 2, CPU: "x"}, Verdict: results.Verdict{Status: results.Valid},
				Phases: []results.Phase{{Name: "rush", EndMillis: 1000,
					Operations: []results.Operation{{Name: results.OpSend, Planned: 200, Count: 200, Rate: 200,
						Latency: results.Latency{Count: 200, P50: us(p50), P99: us(2 * p50), Max: 3 * p50}}}}},
			}

			r.Finished = r.Started.Add(time.Second)
			if edit != nil {
				edit(target, run+1, &r)
			}

			w, err := results.Create(filepath.Join(root, target+"-wire", string(rune('1'+run))), &r)
			if err != nil {
				t.Fatal(err)
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}

	return root
}

// A finished comparison can be compared again by its directory.
func TestCompareSeries(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, nil)
	if err := os.Mkdir(filepath.Join(root, "go-single-wire", "6-incomplete"), 0o755); err != nil {
		t.Fatal(err)
	}

	// Only this run gets a report.
	if err := os.WriteFile(filepath.Join(root, "go-single-wire", "1", results.ReportFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	page := filepath.Join(root, "page.html")
	for _, tt := range []struct {
		flag string
		want []string
	}{
		{"--metric=rush.send.p99", []string{
			"java-single's p99 send latency in rush is 1.9", "Worse java-single's",
			"Worse in 2 metrics: p50 send latency in rush and p99 send latency in rush.",
			"and so are excluded: 1.",
		}},
		{"--quiet", []string{"java-single's p99 send latency in rush is 1.9"}},
		{"--markdown", []string{"## go-single against java-single", "| Send p50 ↓ | 1.02 ms | 2.02 ms | 1.98×"}},
		{"--json", []string{
			`"variants":["go-single","java-single"]`, `"metric":"rush.send.p50"`, `"median":2020,`, `"ratio":1.98`, `"result":"worse"`,
		}},
		{"--csv", []string{"side,Target,metric", "java-single,java-single,rush.send.p50,rush,us,lower,5,2020,1.98"}},
	} {
		stdout, stderr, code := execute(t, "compare", root, "--out", page, tt.flag)
		text := strings.Join(strings.Fields(stdout), " ")
		for _, want := range tt.want {
			if code != 0 || !strings.Contains(text, want) {
				t.Errorf("%s: exit code %d, no %q in\n%s%s", tt.flag, code, want, stdout, stderr)
			}
		}

		if tt.flag == "--quiet" && strings.Count(stdout+stderr, "\n") != 1 {
			t.Errorf("more than a line: %s%s", stdout, stderr)
		}
	}

	body, err := os.ReadFile(page)
	if err != nil || !strings.Contains(string(body), "<svg") {
		t.Errorf("the page: %v", err)
	}

	links := regexp.MustCompile(`<a href="[^#"$]+">`).FindAllString(string(body), -1)
	if want := `<a href="go-single-wire/1/report.html">`; len(links) != 1 || links[0] != want {
		t.Errorf("links %q, want one, %s", links, want)
	}
}

// Archives in one directory form a series, like the directories of runs.
func TestSeriesOfArchives(t *testing.T) {
	t.Parallel()

	runs := writeTwoSeries(t, func(_ string, _ int, r *results.Run) { r.Profile.Name = "ours" })
	kept := t.TempDir()
	for series, day := range map[string]string{"go-single-wire": "monday", "java-single-wire": "tuesday"} {
		if err := os.Mkdir(filepath.Join(kept, day), 0o755); err != nil {
			t.Fatal(err)
		}

		for _, run := range []string{"1", "2", "3", "4", "5"} {
			if _, stderr, code := execute(t, "export", filepath.Join(runs, series, run), "--format", "archive", "--out",
				filepath.Join(kept, day, run+results.ArchiveSuffix)); code != 0 {
				t.Fatal(stderr)
			}
		}
	}

	archives, _ := filepath.Glob(filepath.Join(kept, "*", "*"))
	for _, args := range [][]string{archives, {kept}, {filepath.Join(kept, "monday"), filepath.Join(kept, "tuesday")}} {
		stdout, stderr, code := execute(t, slices.Concat([]string{"compare", "--quiet", "--out", os.DevNull}, args)...)
		if code != 0 || !strings.Contains(stdout, "ours tuesday's p99 send latency in rush is 1.9") {
			t.Errorf("%v: exit code %d: %s%s", args, code, stdout, stderr)
		}
	}

	if stdout, stderr, code := execute(t, "trend", kept); code != 0 || !strings.Contains(stdout, "runs 10 ") {
		t.Errorf("trend: exit code %d: %s%s", code, stdout, stderr)
	}
	if err := os.Rename(kept, filepath.Join(runs, "copies")); err != nil {
		t.Fatal(err)
	}
	if found, _ := results.Find(runs); len(found) != 10 {
		t.Errorf("copies of runs count as runs: %v", found)
	}
}

// Links to runs count as runs, unless they are beside real ones.
func TestLinksToRuns(t *testing.T) {
	t.Parallel()

	series := filepath.Join(writeTwoSeries(t, nil), "go-single-wire")
	links := t.TempDir()
	for dir, want := range map[string]int{links: 1, series: 5} {
		if err := os.Symlink(filepath.Join(series, "5"), filepath.Join(dir, "latest")); err != nil {
			t.Fatal(err)
		}
		if recs, _, err := openRuns([]string{dir}); err != nil || len(recs) != want {
			t.Errorf("%d runs, want %d: %v", len(recs), want, err)
		}
	}
}

// Bad input gives one error and the right exit code, and changes no file.
func TestCompareBadInput(t *testing.T) {
	t.Parallel()

	good := writeTwoSeries(t, nil)
	seeds := writeTwoSeries(t, func(target string, _ int, r *results.Run) { r.Workload.Seed = uint64(len(target)) })
	broken := writeTwoSeries(t, nil)
	if err := os.WriteFile(filepath.Join(broken, "go-single-wire", "3", results.RunFile), []byte(`{"schema":"rmq`),
		0o600); err != nil {
		t.Fatal(err)
	}

	headless := writeTwoSeries(t, nil)
	if err := os.Remove(filepath.Join(headless, "go-single-wire", "4", results.RunFile)); err != nil {
		t.Fatal(err)
	}

	silent := writeTwoSeries(t, func(_ string, _ int, r *results.Run) { r.Phases = nil })
	twins := t.TempDir()
	for _, dir := range []string{"a", "b"} {
		if err := os.MkdirAll(filepath.Join(twins, dir), 0o755); err != nil {
			t.Fatal(err)
		}

		text, err := os.ReadFile("../../profiles/library/go-single.yaml")
		if err == nil {
			err = os.WriteFile(filepath.Join(twins, dir, "go-single.yaml"), text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	foreign := filepath.Join(t.TempDir(), "compare.html")
	if err := os.WriteFile(foreign, []byte("<html>my own</html>"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		want string
		args []string
	}{
		{"The seeds differ (9 / 11)", []string{seeds}},
		{"--force", []string{seeds}},
		{filepath.Join("3", results.RunFile), []string{broken}},
		{filepath.Join("4", results.RunFile), []string{headless}},
		{"was not made by rmqbench", []string{good, "--out", foreign}},
		{"at least two runs, got 1", []string{filepath.Join(good, "go-single-wire", "1"), "--out", foreign + ".new"}},
		{"have no metric in common", []string{silent, "--out", foreign + ".new"}},
		{"are both called go-single", []string{"smoke.yaml", "--profiles", twins + "/a/go-single.yaml," + twins + "/b/go-single.yaml"}},
		{"holds no run", []string{t.TempDir()}},
		{"--repeat is for new runs", []string{good, "--repeat", "3"}},
		{"want a change such as 5%", []string{good, "--min-effect", "much"}},
		{"rush.send.p99", []string{good, "--metric", "rsh.send.p99"}},
		{"an A/A comparison needs runs of one cluster", []string{good, "--aa"}},
		{"there is nothing to compare", []string{"smoke.yaml"}},
		{"two workloads would be saved in one directory", []string{"smoke.yaml", "smoke", "--profiles", "go-single,java-single"}},
		{"nosuch is neither a run nor a workload", []string{"smoke", "nosuch", "--profiles", "go-single,java-single"}},
		{"--resume continues a series", []string{"smoke", "steady", "--profiles", "go-single,java-single", "--resume"}},
		{"go-single is named twice", []string{"smoke.yaml", "--profiles", "go-single,go-single"}},
		{"go-single is named twice", []string{"smoke.yaml", "--profile", "go-single", "--profiles", "go-single"}},
		{"name one cluster, and vary nothing", []string{"smoke.yaml", "--aa", "--driver", "wire,client-go"}},
		{"did you mean flushDiskType?", []string{"smoke.yaml", "--vary", "flushDisktype=ASYNC_FLUSH,SYNC_FLUSH"}},
		{"want KEY=VALUE,VALUE", []string{"smoke.yaml", "--vary", "flushDiskType=ASYNC_FLUSH"}},
		{"is listed twice", []string{"smoke.yaml", "--vary", "seed=1,1"}},
		{"did you mean `rush`?", []string{"smoke.yaml", "--vary", "phases.rsh.duration=1s,2s"}},
		{"seed", []string{"smoke.yaml", "--vary", "seed=x,y"}},
		{"The seeds differ (1 / 2)", []string{"smoke.yaml", "--vary", "seed=1,2", "--dry-run"}},
	} {
		stdout, stderr, code := execute(t, append([]string{"compare"}, tt.args...)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, tt.want) {
			t.Errorf("%v: exit code %d, no %q in %s%s", tt.args, code, tt.want, stdout, stderr)
		}
	}

	if body, _ := os.ReadFile(foreign); string(body) != "<html>my own</html>" {
		t.Error("somebody else's file was written over")
	}
	if _, stderr, code := execute(t, "compare", seeds, "--force", "--out", filepath.Join(t.TempDir(), "x.html")); code != 0 {
		t.Errorf("forced: %d %s", code, stderr)
	}
}

// --out may be /dev/null or an empty file.
func TestNoPage(t *testing.T) {
	t.Parallel()

	root := writeTwoSeries(t, nil)
	for _, out := range []string{os.DevNull, writeFile(t, t.TempDir(), "page", "")} {
		if stdout, stderr, code := execute(t, "compare", root, "--quiet", "--out", out); code != 0 ||
			!strings.Contains(stdout, "java-single's") {
			t.Errorf("--out %s: exit code %d: %s%s", out, code, stdout, stderr)
		}
	}

	if !isStream(os.DevNull) {
		t.Errorf("%s is a page now", os.DevNull)
	}
}

// --profile and --driver may be repeated.
func TestTargetsOneByOne(t *testing.T) {
	t.Parallel()

	stdout, stderr, code := execute(t, "compare", "smoke.yaml", "--dry-run", "--repeat", "1", "--profile", "go-single",
		"--profile", "java-single", "--driver", "wire", "--driver", "client-go")
	if code != 0 || !strings.HasPrefix(stdout, "4 runs, 1 of each variant, of up to 16s each; about 4m10s including the start") ||
		!strings.Contains(stdout, "into go-single-wire\n") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
}

// --vary gives every combination of broker settings and workload values its own directory.
func TestVary(t *testing.T) {
	t.Parallel()

	stdout, stderr, code := execute(t, "compare", "smoke.yaml", "--dry-run", "--repeat", "2", "--out", "m", "--profiles",
		"go-single,java-single", "--driver", "wire",
		"--vary", "flushDiskType=ASYNC_FLUSH,SYNC_FLUSH", "--vary",
		"producers.shop.size={distribution: uniform, from: 1KiB, to: 2KiB},4KiB")
	for _, want := range []string{
		"8  java-single", "broker.flushDiskType=SYNC_FLUSH producers.shop.size=4KiB",
		"go-single-wire-flushDiskType=ASYNC_FLUSH-producers.shop.size=4KiB",
	} {
		if !strings.Contains(stdout, want) {
			t.Errorf("exit code %d, no %q in\n%s%s", code, want, stdout, stderr)
		}
	}
}

// Workloads that can share a start of the brokers follow each other.
func TestGroupBySettings(t *testing.T) {
	t.Parallel()

	stdout, stderr, code := execute(t, "compare", "mixed", "smoke", "transaction", "steady", "--dry-run", "--profiles",
		"go-single,java-single", "--out", "all")
	var order []string
	for _, m := range regexp.MustCompile(`into all/(\w+)/go-single`).FindAllStringSubmatch(stdout, -1) {
		order = append(order, m[1])
	}

	if want := []string{"mixed", "transaction", "smoke", "steady"}; code != 0 || !slices.Equal(order, want) {
		t.Errorf("exit code %d, order %q, want %q\n%s%s", code, order, want, stdout, stderr)
	}
}

// A `run` with several variants starts nothing, and shows the command that compares them.
func TestRunRefersToCompare(t *testing.T) {
	t.Parallel()

	for _, flags := range []string{
		"--profile go-single,java-single", "--profiles go-single,java-single", "--driver wire --driver client-go",
		"--vary flushDiskType=ASYNC_FLUSH,SYNC_FLUSH --cool-down 0s --percentiles p75 --csv", "--aa --pprof --ui",
		"--vary=seed=1,2 --force --lang en",
	} {
		expectOutput(t, "run smoke --dry-run "+flags, exitUsage, "\n  rmqbench compare smoke --dry-run "+flags+"\n")
		expectOutput(t, "compare smoke --dry-run "+flags, exitOK, "Nothing was started.")
	}

	for line, want := range map[string]string{
		"run smoke --aa --out a;b":               "compare smoke --aa --out 'a;b'\n",
		"run --rate 5/s --driver wire,client-go": "rmqbench compare WORKLOAD --profiles A,B",
		"run smoke --profiles go-single":         "did you mean --profile?",
	} {
		expectOutput(t, line, exitUsage, want)
	}
}
