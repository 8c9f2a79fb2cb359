package service

import (
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// TestRecordedServices applies the current analysis to the histories of the recorded trials.
func TestRecordedServices(t *testing.T) {
	archives, _ := filepath.Glob(archivePath("*"))
	if len(archives) == 0 {
		t.Fatal("no trial is recorded")
	}

	for _, archive := range archives {
		name := strings.TrimSuffix(filepath.Base(archive), results.ArchiveSuffix)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkRecordedTrial(t, name)
		})
	}
}

func checkRecordedTrial(t *testing.T, name string) {
	record, want := openTrial(t, name)

	// The analysis must not pass by leaving the run's own conclusions in place.
	record.Run.Thresholds = nil
	record.Run.Verdict = results.Verdict{}
	record.Run.Diagnosis = results.Diagnosis{}
	if err := runner.Reanalyse(record); err != nil {
		t.Fatal(err)
	}

	advice := checkRun(t, want, &record.Run)
	if want.Role != "" || !want.IsSaturated {
		return
	}

	// Advice is known to work only if a recorded trial has followed it.
	for i, advised := range advice {
		_, followed := openTrial(t, name+"-"+followUpName(advisedSize, i))
		if followed.Size != want.Size.with(advised) {
			t.Errorf("the advice is %+v, but %+v was tried: record the trial again", advised, followed.Size)
		}
	}
}

// followUpName names a trial that follows the piece of advice with an index.
func followUpName(role string, index int) string { return role + strings.Repeat("-next", index) }

func archivePath(name string) string { return filepath.Join("testdata", name+results.ArchiveSuffix) }

func openTrial(t *testing.T, name string) (*results.Record, *truth) {
	record, err := results.OpenArchive(archivePath(name), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return record, readTruth(t, record.Dir)
}
