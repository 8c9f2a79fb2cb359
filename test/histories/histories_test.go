package histories

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// recordedCase is a YAML file in testdata. The test uses Expect and Steps; the other keys tell a reader how the run was made.
type recordedCase struct {
	Done      string      `yaml:"done"`
	Corrected string      `yaml:"corrected"` // why the expectation was changed after the run
	Cluster   string      `yaml:"cluster"`
	Flags     string      `yaml:"flags"`
	Steps     []string    `yaml:"steps"` // what was done from outside the run, and when
	Workload  string      `yaml:"workload"`
	Expect    expectation `yaml:"expect"`
}

func TestRecordedHistories(t *testing.T) {
	archives, err := filepath.Glob(filepath.Join("testdata", "*"+results.ArchiveSuffix))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives in testdata: %v", err)
	}

	for _, archive := range archives {
		base := strings.TrimSuffix(archive, results.ArchiveSuffix)
		t.Run(filepath.Base(base), func(t *testing.T) {
			t.Parallel()

			recorded := readCase(t, base+".yaml")
			want := recorded.Expect
			run := reanalyse(t, archive)

			checkSummary(t, run)
			checkVerdict(t, run, want)
			checkOutages(t, run, results.Producers, want.Producers)
			checkOutages(t, run, results.Consumers, want.Consumers)
			checkLengthsAgree(t, run)
			checkBlame(t, run, recorded)
		})
	}
}

func readCase(t *testing.T, file string) recordedCase {
	t.Helper()

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var c recordedCase
	if err := yaml.UnmarshalWithOptions(text, &c, yaml.Strict()); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return c
}

func reanalyse(t *testing.T, archive string) *results.Run {
	t.Helper()

	rec, err := results.OpenArchive(archive, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	clearConclusions(&rec.Run)
	if err := runner.Reanalyse(rec); err != nil {
		t.Fatal(err)
	}
	return &rec.Run
}

// clearConclusions removes what the run itself has concluded, so that the analysis cannot pass by leaving it in place.
func clearConclusions(run *results.Run) {
	run.Outages = nil
	run.OutageTotals = nil
	run.Unrecovered = nil
	run.Thresholds = nil
	run.Verdict = results.Verdict{}
	run.Diagnosis = results.Diagnosis{}

	for i := range run.Faults {
		run.Faults[i].Gap = nil
		run.Faults[i].Open = nil
		run.Faults[i].Ranges = nil
	}
}
