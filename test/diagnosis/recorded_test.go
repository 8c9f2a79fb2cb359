package diagnosis

import (
	"path/filepath"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// TestRecordedTrials applies the current rules to all runs of one blind test. With -v, it prints their findings.
func TestRecordedTrials(t *testing.T) {
	archives, err := filepath.Glob(filepath.Join("testdata", "*"+results.ArchiveSuffix))
	if err != nil {
		t.Fatal(err)
	}

	all := make(outcomes, len(archives))
	t.Run("trial", func(t *testing.T) {
		for i, archive := range archives {
			t.Run(filepath.Base(archive), func(t *testing.T) {
				t.Parallel()

				all[i] = scoreArchive(t, archive)
			})
		}
	})

	all.printTables()
	all.checkLimits(t)
}

func scoreArchive(t *testing.T, archive string) outcome {
	record, err := results.OpenArchive(archive, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	run := &record.Run
	run.Diagnosis = runner.Diagnose(record)
	o := scoreTrial(readTruth(t, record.Dir), run)

	t.Logf("%s | found %s | %s", o.summary(), describeFindings(run.Diagnosis.Findings), describeTraffic(run, o.Where))
	return o
}
