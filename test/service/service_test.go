//go:build java

package service

import (
	"bytes"
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

var (
	trialsFlag  = flag.Int("trials", 0, "how many trials run at a time; with 0, they are skipped")
	keepFlag    = flag.String("keep", "", "the directory that keeps the run, logs and truth of each trial")
	programFlag = flag.String("program", "", "the absolute path of the rmqbench to test")
	recordFlag  = flag.Bool("record", false, "write an archive of each trial into testdata")
)

func TestMain(m *testing.M) { harness.Main(m, 2) }

// TestTrials has a subtest BROKER-KIND-SCENARIO for each trial. The trials on one kind of broker
// share a cluster, in which each has its own topic and group.
func TestTrials(t *testing.T) {
	if *trialsFlag == 0 {
		t.Skip("run `make test-service`")
	}
	if *programFlag != "" {
		harness.Prebuilt["rmqbench"] = *programFlag
	}

	keep := cmp.Or(*keepFlag, t.TempDir())
	clusters := &clusterPool{owner: t, started: map[string]*cluster{}}
	slots := make(chan struct{}, *trialsFlag)

	// Parallel subtests would start in any order, and the long trials should come first.
	var running sync.WaitGroup
	for _, s := range allScenarios() {
		for _, broker := range []string{"java", "go"} {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()

				t.Run(broker+"-"+s.kind+"-"+s.name, func(t *testing.T) {
					tryScenario(t, clusters.get(t, broker, s.hasTwoMasters), s, keep)
				})
			})
		}
	}
	running.Wait()
}

// tryScenario runs a trial, and then the trials that test its advice.
func tryScenario(t *testing.T, c *cluster, s scenario, keep string) {
	name := strings.Join(strings.Split(t.Name(), "/")[1:], "-")
	tr := &trial{
		scenario: s, t: t, cluster: c,
		group: name, topic: "orders-" + name, dir: filepath.Join(keep, name),
	}

	want, record := tr.run()
	advice := checkRun(t, want, &record.Run)
	if s.intended != "" && want.Condition != s.intended {
		t.Fatalf("the trial is void: the service was to be %s, but was %s", s.intended, want.Condition)
	}
	if *recordFlag {
		recordTrial(t, name, record.Dir)
	}
	if s.role != "" || !want.IsSaturated {
		return
	}

	for i, advised := range advice {
		for _, next := range followUps(s, advised) {
			t.Run(followUpName(next.role, i), func(t *testing.T) { tryScenario(t, c, next, keep) })
		}
	}
}

// followUps returns the scenario with the advised size, and with half of it. If half is no more
// than the original size, the original trial has shown that it fails.
func followUps(original scenario, advice size) []scenario {
	advised := original
	advised.intended = ""
	advised.role = advisedSize
	advised.size = original.size.with(advice)

	half := advised
	half.role = halfSize
	half.size = size{
		Members: max(original.size.Members, advice.Members/2),
		Threads: max(original.size.Threads, advice.Threads/2),
		Queues:  max(original.size.Queues, advice.Queues/2),
	}

	if half.size == original.size {
		return []scenario{advised}
	}
	return []scenario{advised, half}
}

// absolutePath matches the paths of this machine in the settings of the nodes.
var absolutePath = regexp.MustCompile(`: "/[^"\\]*"`)

// recordTrial archives the truth, and the files of a run that the analysis needs.
func recordTrial(t *testing.T, name, runDir string) {
	dir := filepath.Join(t.TempDir(), name)
	harness.Must(t, os.Mkdir(dir, 0o755))

	files := []string{truthFile, results.RunFile, results.HistoryFile, results.TimelineFile, "phases.hlog"}
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(runDir, file))
		harness.Must(t, err)
		if file == results.RunFile {
			content = absolutePath.ReplaceAll(content, []byte(`: "/data"`))
		}
		harness.Must(t, os.WriteFile(filepath.Join(dir, file), content, 0o644))
	}

	var archive bytes.Buffer
	harness.Must(t, results.Archive(&archive, dir))
	harness.Must(t, os.WriteFile(archivePath(name), archive.Bytes(), 0o644))
}
