//go:build diagnosis

package diagnosis

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/runner"
)

var (
	targetsFlag = flag.String("targets", "refbroker,5.3.3,4.9.7,5.5.0",
		"for the benchmark: refbroker and versions of Apache RocketMQ, with commas")

	asideFlag   = flag.Bool("aside", false, "run the causes that are set aside instead of the others; with -rescore, include them")
	causesFlag  = flag.String("causes", "", "the causes to run, with commas, or none (default: all)")
	sizesFlag   = flag.String("sizes", "", "some of mild, moderate, severe and overload, with commas (default: all)")
	healthyFlag = flag.Int("healthy", -1, "healthy runs, every third on a busy machine; -1: 30, or 0 with -aside or -causes")
	seedFlag    = flag.Int("seed", 1, "draws the broker and the workload of each trial; also the number of the first healthy run")
	keepFlag    = flag.String("keep", "", "the directory that keeps each run, as CAUSE-SIZE-SEED")
	rescoreFlag = flag.String("rescore", "", "run nothing, but apply the current rules to the runs that were kept in this directory")
	programFlag = flag.String("program", "", "the rmqbench to test (default: build it)")
	harmFlag    = flag.Bool("harm-only", false, "only check that the injections do harm, and neither show nor keep any finding")
)

// trialTarget is the version on which the causes are reproduced.
const trialTarget target = "5.3.3"

// TestBlind runs one trial at a time, because each would be a cause of slowness for the others. After an interrupt, it
// finishes the current trial, so that it can undo the injection.
func TestBlind(t *testing.T) {
	var all outcomes
	if *rescoreFlag != "" {
		all = rescore(t, *rescoreFlag)
	} else {
		all = runTrials(t, selectTrials(t))
	}

	if !*harmFlag {
		all.printTables()
		all.checkLimits(t)
	}
}

// parseSelection returns the items of a flag's list, or all known ones if it is empty.
func parseSelection[T ~string](t *testing.T, list string, known []T) (selected []T) {
	switch list {
	case "":
		return known
	case "none":
		return nil
	}

	for item := range strings.SplitSeq(list, ",") {
		harness.Must(t, harness.Expect(slices.Contains(known, T(item)), "%q is none of %v", item, known))
		selected = append(selected, T(item))
	}
	return selected
}

func selectTrials(t *testing.T) (trials []*trial) {
	healthy := *healthyFlag
	if healthy < 0 && !*asideFlag && *causesFlag == "" {
		healthy = 30
	}
	for i := range healthy {
		trials = append(trials, newHealthyTrial(*seedFlag+i))
	}

	set, causes := developmentSet, developmentCauses
	if *asideFlag {
		set, causes = asideSet, asideCauses
	}

	var names []string
	for _, c := range causes {
		names = append(names, c.name)
	}
	names = parseSelection(t, *causesFlag, names)
	sizes := parseSelection(t, *sizesFlag, allSizes)

	for _, c := range causes {
		for _, z := range c.sizes {
			if slices.Contains(names, c.name) && slices.Contains(sizes, z) {
				trials = append(trials, newTrial(set, c, z, *seedFlag))
			}
		}
	}

	return trials
}

func runTrials(t *testing.T, trials []*trial) (all outcomes) {
	if *programFlag != "" {
		program, err := filepath.Abs(*programFlag)
		harness.Must(t, err)
		harness.Prebuilt["rmqbench"] = program
	}

	keep, err := filepath.Abs(cmp.Or(*keepFlag, t.TempDir()))
	harness.Must(t, err)
	harness.Must(t, harness.Expect(!*harmFlag || *keepFlag == "", "-harm-only keeps no runs: leave out -keep"))
	t.Setenv("TMPDIR", "/dev/shm") // a real disk may be slow in a run that counts as healthy

	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	for _, l := range []layout{plain, replicated, ownClocks, durable, oneThread, proxied} {
		ofLayout := slices.DeleteFunc(slices.Clone(trials), func(tr *trial) bool { return tr.layout != l })
		if len(ofLayout) > 0 && ctx.Err() == nil {
			all = append(all, runLayout(ctx, t, ofLayout, keep)...)
		}
	}

	return all
}

// runLayout runs trials on one cluster. Those that do not get as far as a score are void.
func runLayout(ctx context.Context, t *testing.T, trials []*trial, keep string) (all outcomes) {
	for _, tr := range trials {
		all = append(all, outcome{truth: tr.truth, isVoid: true})
	}

	l := trials[0].layout
	t.Run(string(l), func(t *testing.T) {
		defer printIfSkipped(t)

		began := time.Now()
		c := startWarmCluster(t, l)
		fmt.Printf("the cluster %s is ready after %.0f s\n", l, time.Since(began).Seconds())

		for i, tr := range trials {
			if ctx.Err() != nil {
				t.Fatal("interrupted")
			}
			if i > 0 && trials[i-1].restartsNode {
				c.warmUp(t, l)
			}

			c.awaitHealthy(t)
			t.Run(tr.id, func(t *testing.T) {
				defer printIfSkipped(t)
				all[i] = runTrial(t, c, tr, filepath.Join(keep, tr.id))
			})
		}
	})

	return all
}

func printIfSkipped(t *testing.T) {
	if t.Skipped() {
		fmt.Printf("VOID: %s was skipped; -test.v shows why\n", t.Name())
	}
}

// startWarmCluster gives each node a network of its own, and each broker its own disks.
func startWarmCluster(t *testing.T, l layout) *cluster {
	options := profiles.Options{Faults: []faults.Action{faults.Partition, faults.FullDisk}}
	switch l {
	case oneThread:
		options.Faults = append(options.Faults, faults.SlowDisk)
	case ownClocks:
		options.Env = ownClockEnv(t)
	}

	c := startCluster(t, trialTarget, l, options)
	c.equipMasters(t)
	c.updateTopic(t, healthTopic, masters, 1, 1)
	c.warmUp(t, l)
	return c
}

// warmUp loads the cluster until the JVMs have compiled the code that the trials use.
func (c *cluster) warmUp(t *testing.T, l layout) {
	load := func(driver string, rate int, duration time.Duration, producerKeys ...string) {
		s := newScenario("warm-up")
		s.layout = l
		s.driver = driver
		s.rate = rate
		s.duration = duration
		s.processing = 0
		s.producerKeys = producerKeys
		s.run(t, c, t.TempDir())
	}

	c.awaitHealthy(t)
	if l == proxied { // a proxy allows only one type of message in a topic
		load("wire", 600, 4*time.Second)
		load("wire-grpc", 400, 10*time.Second)
		return
	}
	load("wire", 1000, 3*time.Second, "delay: {after: 1s, share: 20%}")
}

func runTrial(t *testing.T, c *cluster, tr *trial, dir string) outcome {
	began := time.Now()
	run := tr.run(t, c, dir)

	text, err := json.MarshalIndent(tr.truth, "", "  ")
	harness.Must(t, err)
	writeFile(t, dir, truthFile, string(text)+"\n")

	return reportTrial(fmt.Sprintf("%s (%.0f s)", tr.id, time.Since(began).Seconds()), tr.truth, run)
}

// reportTrial scores a trial, and prints a line about it.
func reportTrial(label string, want truth, run *results.Run) outcome {
	o := scoreTrial(want, run)
	injected := strings.TrimPrefix(want.Where+": "+want.Injected, ": ")
	measured := describeTraffic(run, want.Where)

	if *harmFlag {
		fmt.Printf("void=%-5t %s | %s | %s | %s\n", o.isVoid, label, run.Driver, injected, measured)
	} else {
		fmt.Printf("%-11s %s | %s | found %s | %s\n", o.summary(), label, injected, describeFindings(run.Diagnosis.Findings), measured)
	}

	return o
}

// rescore diagnoses the runs in a directory again, and leaves their files as they are.
func rescore(t *testing.T, dir string) (all outcomes) {
	files, err := filepath.Glob(filepath.Join(dir, "*", truthFile))
	harness.Must(t, err)

	for _, file := range files {
		want := readTruth(t, filepath.Dir(file))
		isSelected := *causesFlag == "" || slices.Contains(strings.Split(*causesFlag, ","), want.Name)
		if !isSelected || (want.Set == asideSet && !*asideFlag) {
			continue
		}

		record, err := runner.Open(filepath.Dir(file))
		harness.Must(t, err)
		record.Run.Diagnosis = runner.Diagnose(record)
		all = append(all, reportTrial(filepath.Base(record.Dir), want, &record.Run))

		if testing.Verbose() {
			for _, f := range record.Run.Diagnosis.Findings {
				fmt.Println("   ", f.Message().Text)
			}
		}
	}

	return all
}
