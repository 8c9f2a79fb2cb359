package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
)

const root = "../../../"

func TestListOfBugs(t *testing.T) {
	t.Parallel()

	known, aside, err := parseBugLists()
	if err != nil || len(known) < 15 {
		t.Fatalf("%d bugs, error %v", len(known), err)
	}

	for _, b := range slices.Concat(known, aside) {
		if _, err := profiles.Load(b.Profile); err != nil || b.Affected == b.Fixed || len(b.Shows) == 0 {
			t.Errorf("issue %d: %v", b.Issue, err)
		}
	}
}

func TestPageShowsTheRecord(t *testing.T) {
	t.Parallel()

	known, aside, _ := parseBugLists() // TestListOfBugs checks them
	saved, err := readRecord(root + recordPath)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(root + pagePath)
	if err != nil {
		t.Fatal(err)
	}

	if want, err := replaceTables(page, saved, known, aside); err != nil || !bytes.Equal(page, want) {
		t.Errorf("%s is out of date (%v); run go run ./test/tools/bugs -table", pagePath, err)
	}
}

func TestViolationsAreListedByGroup(t *testing.T) {
	t.Parallel()

	got := resultOf(&results.Run{
		Phases: []results.Phase{{EndMillis: 90_000}},
		Ledger: results.Ledger{
			Duplicated: 3,
			Lost:       3,
			Groups:     []results.GroupLedger{{Name: "expiry", Duplicated: 3}, {Name: "pop", Lost: 3, LostAsPermitted: 2}},
		},
		Thresholds: []results.Threshold{
			{Expression: "duplicated == 0", Actual: i18n.Plain("3")},
			{Expression: "lost == 0", Actual: i18n.Plain("1, not counting what the settings permit (2)")},
			{Expression: "corrupt == 0", Open: true},
		},
	})
	if diff := cmp.Diff(map[string]string{"expiry.duplicated": "3", "pop.lost": "1"}, got.Refuted); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestJudge(t *testing.T) {
	t.Parallel()

	fails := func(metric string, minutes int64) result {
		return result{Verdict: results.ResultFail, Seconds: 60 * minutes, Refuted: map[string]string{metric: "3"}}
	}

	b := bug{Affected: "1", Fixed: "2", Shows: []string{"lost", "pop.duplicated"}}
	for _, tt := range []struct {
		name    string
		runs    map[string]result // by workload and version; the others pass
		isFound bool
	}{
		{"only the affected version", map[string]result{"chaos 1": fails("lost", 5)}, true},
		{"the second workload", map[string]result{"upgrade 1": fails("lost", 5), "upgrade 2": fails("corrupt", 5)}, true},
		{"both versions", map[string]result{"chaos 1": fails("lost", 5), "chaos 2": fails("lost", 5)}, false},
		{"a group and the sum", map[string]result{"chaos 1": fails("pop.lost", 5), "chaos 2": fails("lost", 5)}, false},
		{"another group", map[string]result{"chaos 1": fails("expiry.duplicated", 5)}, false},
		{"too late", map[string]result{"chaos 1": fails("lost", 11)}, false},
		{"no control", map[string]result{"chaos 1": fails("lost", 5), "chaos 2": {Verdict: notStarted}}, false},
	} {
		got := b.judge(func(run trial) (result, bool) {
			return tt.runs[run.workload+" "+strings.TrimPrefix(run.settings[0], "java.version=")], true
		})
		if got.isFound != tt.isFound {
			t.Errorf("%s: %+v", tt.name, got)
		}
	}

	b.Coincidence = "It has another cause."
	got := b.judge(func(run trial) (result, bool) {
		return map[string]result{"java.version=1": fails("lost", 5)}[run.settings[0]], true
	})
	if got.isFound || !strings.Contains(got.text, b.Coincidence) {
		t.Errorf("a coincidence: %+v", got)
	}
}
