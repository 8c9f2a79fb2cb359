package main

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
)

func TestListOfBugs(t *testing.T) {
	t.Parallel()

	bugs, err := parseBugs(slices.Concat(knownBugs, bugsSetAside), "")
	if err != nil || len(bugs) < 15 {
		t.Fatalf("%d bugs, error %v", len(bugs), err)
	}

	for _, b := range bugs {
		if _, err := profiles.Load(b.Profile); err != nil || b.Affected == b.Fixed {
			t.Errorf("issue %d: %v", b.Issue, err)
		}
	}
}

func TestJudge(t *testing.T) {
	t.Parallel()

	b := bug{Affected: "1.0.0", Fixed: "2.0.0", Shows: []string{"lost"}}
	for _, tt := range []struct {
		name    string
		refuted map[string]string // the check that fails, by workload and version
		minutes int64
		isFound bool
	}{
		{"only the affected version", map[string]string{"chaos 1.0.0": "lost == 0"}, 5, true},
		{"the second workload", map[string]string{"upgrade 1.0.0": "lost == 0", "upgrade 2.0.0": "duplicated == 0"}, 5, true},
		{"both versions", map[string]string{"chaos 1.0.0": "lost == 0", "chaos 2.0.0": "lost == 0"}, 5, false},
		{"another symptom", map[string]string{"chaos 1.0.0": "duplicated == 0"}, 5, false},
		{"too late", map[string]string{"chaos 1.0.0": "lost == 0"}, 11, false},
	} {
		got := b.judge(func(run trial) (*results.Run, error) {
			version := run.name[strings.LastIndex(run.name, "=")+1:]
			return &results.Run{
				Phases:     []results.Phase{{EndMillis: tt.minutes * 60_000}},
				Thresholds: []results.Threshold{{Expression: tt.refuted[run.workload+" "+version], Actual: i18n.Plain("3")}},
			}, nil
		})
		if got.isFound != tt.isFound {
			t.Errorf("%s: %+v", tt.name, got)
		}
	}
}
