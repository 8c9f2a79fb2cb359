//go:build e2e || java || soak

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestInterleavedRuns interleaves the runs of two drivers. Each gets its own series, the series are compared,
// and --resume repeats nothing.
func TestInterleavedRuns(t *testing.T) {
	t.Parallel()

	args := smoke("--profile", "go-single", "--driver", "wire,client-go", "--repeat", "2", "--out", "turns", "--resume",
		"--set", "scale=0.2")
	args = append([]string{"compare", "--cool-down", "0s"}, args[1:]...)
	c := rmqbench(t, args...)
	c.start(t)

	_ = c.Wait() // a busy machine makes runs invalid, which does not matter here
	var before []os.FileInfo
	for _, run := range []string{"go-single-wire/1", "go-single-wire/2", "go-single-client-go/1", "go-single-client-go/2"} {
		if rec := c.record(t, "turns/"+run); rec.Run.Ledger.Acked == 0 ||
			rec.Run.Driver != strings.TrimPrefix(filepath.Dir(run), "go-single-") {
			t.Errorf("%s: driver %s, ledger %+v", run, rec.Run.Driver, rec.Run.Ledger)
		}

		info, err := os.Stat(filepath.Join(c.dir, "turns", run, "run.json"))
		if err != nil {
			t.Fatal(err)
		}

		before = append(before, info)
	}

	for _, w := range []string{"go-single wire", "go-single client-go", "Send latency"} {
		if !strings.Contains(c.stdout.String(), w) {
			t.Errorf("the comparison does not say %q:\n%s", w, c.stdout.String())
		}
	}

	if _, err := os.Stat(filepath.Join(c.dir, "turns", "compare.html")); err != nil {
		t.Error(err)
	}

	again := rmqbench(t, args...)
	again.Dir = c.dir
	again.start(t)
	_ = again.Wait()

	for i, run := range []string{"go-single-wire/1", "go-single-wire/2", "go-single-client-go/1", "go-single-client-go/2"} {
		if info, err := os.Stat(filepath.Join(c.dir, "turns", run, "run.json")); err != nil ||
			!info.ModTime().Equal(before[i].ModTime()) {
			t.Errorf("%s was made again (%v)", run, err)
		}
	}
}

// TestWorkloadsShareTarget compares two workloads. Each gets its own comparison, and each target is started
// once for both.
func TestWorkloadsShareTarget(t *testing.T) {
	t.Parallel()

	c := rmqbench(t, "compare", "smoke", "request", "--profiles", "go-single,go-2m-2s-async", "--driver", "wire",
		"--repeat", "1", "--cool-down", "0s",
		"--out", "both", "--set", "scale=0.1")
	c.start(t)

	_ = c.Wait() // a busy machine makes runs invalid, which does not matter here
	for _, target := range []string{"go-single", "go-2m-2s-async"} {
		if n := strings.Count(c.stderr.String(), "Starting "+target+" …"); n != 1 {
			t.Errorf("%s was started %d times, want once:\n%s", target, n, c.stderr)
		}

		var nodes [2]string
		for i, workload := range []string{"smoke", "request"} {
			run := &c.record(t, filepath.Join("both", workload, target+"-wire")).Run
			if run.Ledger.Acked == 0 || run.Ledger.Lost > 0 {
				t.Errorf("%s on %s: %+v", workload, target, run.Ledger)
			}
			nodes[i] = run.Nodes[0].Address
			if _, err := os.Stat(filepath.Join(c.dir, "both", workload, "compare.html")); err != nil {
				t.Error(err)
			}
		}

		if nodes[0] != nodes[1] {
			t.Errorf("%s: the name server is at %s, then at %s", target, nodes[0], nodes[1])
		}
	}

	if left := processes(t, c.dir); len(left) > 0 {
		t.Errorf("processes were left behind: %v", left)
	}
}
