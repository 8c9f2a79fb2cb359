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

	var all outcomes
	for _, archive := range archives {
		record, err := results.OpenArchive(archive, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}

		run := &record.Run
		run.Diagnosis = runner.Diagnose(record)
		o := scoreTrial(readTruth(t, record.Dir), run)
		all = append(all, o)

		t.Logf("%s: %s | found %s | %s", filepath.Base(archive), o.summary(),
			describeFindings(run.Diagnosis.Findings), describeTraffic(run, o.Where))
	}

	all.printTables()
	all.checkLimits(t)
}
