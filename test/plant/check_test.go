//go:build e2e || java || soak

package main

import (
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
)

// correctReport returns the correct report for s when ten of a hundred messages are affected.
func (s *scenario) correctReport() *report {
	b := groundTruth{Sends: 100}
	for i := range int64(10) {
		b.plant(message{0, 10 * i}, time.Second)
	}

	b.Reordered = b.Planted
	r := &report{run: &results.Run{Ledger: s.expected(&b)}, truth: b}
	r.driver = wire.Name
	r.run.Ledger.Consistency = results.Consistency{
		OffsetMismatches: new(int64), OffsetConflicts: new(int64),
		ConsumerOrder: results.ConsumerOrder{SkippedOffsets: new(int64), BackwardSteps: new(int64)},
	}
	if s.fault.anomaly == lose { // the run reads back
		r.run.Ledger.Disappeared = new(int64)
	}

	if s.kind != "" {
		for _, m := range b.Planted {
			r.run.Ledger.Violations = append(r.run.Ledger.Violations,
				results.Violation{Kind: s.kind, Producer: m.Producer, Sequence: m.Sequence})
		}
	}

	if s.fault.anomaly == reject {
		r.run.Rejections = []results.Rejection{
			{Code: rejectionCode, Kind: rejectionKind, Remark: rejectionRemark, Count: 10, FirstMillis: 1000, LastMillis: 1000},
		}
	}

	return r
}

// TestDifferencesAreSeen: a report that is right passes, and no wrong one does.
func TestDifferencesAreSeen(t *testing.T) {
	t.Parallel()

	lies := map[string]func(*results.Ledger){
		"acked":           func(l *results.Ledger) { l.Acked-- },
		"lost":            func(l *results.Ledger) { l.Lost++ },
		"duplicated":      func(l *results.Ledger) { l.Duplicated++ },
		"out of order":    func(l *results.Ledger) { l.OutOfOrder++ },
		"corrupt":         func(l *results.Ledger) { l.Corrupt++ },
		"unknown":         func(l *results.Ledger) { l.Unknown++ },
		"failed":          func(l *results.Ledger) { l.Failed++ },
		"offsetConflicts": func(l *results.Ledger) { l.OffsetConflicts = new(int64(1)) },
		"backwardSteps":   func(l *results.Ledger) { l.BackwardSteps = nil },
		"disappeared":     func(l *results.Ledger) { l.Disappeared = new(int64(1)) },
		"was not planted": func(l *results.Ledger) {
			l.Violations = append(l.Violations, results.Violation{Kind: "foreign"})
		},
	}

	for _, s := range countScenarios() {
		if diffs := s.diffCounts(s.correctReport()); len(diffs) > 0 {
			t.Errorf("%s: the truth is called wrong: %v", s.name, diffs)
		}

		for what, lie := range lies {
			r := s.correctReport()
			lie(&r.run.Ledger)
			if diffs := s.diffCounts(r); len(diffs) != 1 || !strings.Contains(diffs[0], what) {
				t.Errorf("%s: a wrong count of %s was found as %v", s.name, what, diffs)
			}
		}

		if s.kind == "" {
			continue
		}

		r := s.correctReport()
		r.run.Ledger.Violations[3].Sequence++
		if diffs := s.diffCounts(r); len(diffs) != 1 || !strings.Contains(diffs[0], "named") {
			t.Errorf("%s: a wrong name was found as %v", s.name, diffs)
		}
	}
}

// TestOnlyTheFirstAreNamed: beyond a hundred the names need only be true.
func TestOnlyTheFirstAreNamed(t *testing.T) {
	t.Parallel()

	s := scenario{kind: "lost", fault: fault{anomaly: lose}}
	r := &report{run: &results.Run{}}
	for i := range int64(150) {
		r.truth.plant(message{0, i}, 0)
		if i >= 50 {
			r.run.Ledger.Violations = append(r.run.Ledger.Violations, results.Violation{Kind: "lost", Sequence: i})
		}
	}

	if diffs := s.diffViolations(r); len(diffs) > 0 {
		t.Errorf("true names are called wrong: %v", diffs)
	}

	r.run.Ledger.Violations[7].Sequence = 1000
	if diffs := s.diffViolations(r); len(diffs) == 0 {
		t.Error("a false name was not found")
	}

	r.run.Ledger.Violations = r.run.Ledger.Violations[:20]
	if diffs := s.diffViolations(r); len(diffs) == 0 {
		t.Error("eighty names too few were not found")
	}
}

func TestNear(t *testing.T) {
	t.Parallel()

	const base = time.Millisecond
	for _, c := range []struct {
		got, want time.Duration
		near      bool
	}{
		{495, 495, true}, {486, 495, true}, {484, 495, false}, {505, 495, true}, {507, 495, false},
		{0, 0, true}, {30, 0, true}, {60, 0, false},
	} {
		if near(c.got*time.Millisecond, c.want*time.Millisecond, base) != c.near {
			t.Errorf("%d ms for %d ms by hand: want near %v", c.got, c.want, c.near)
		}
	}
}

func TestRejectionsAreCompared(t *testing.T) {
	t.Parallel()

	s := scenario{fault: fault{anomaly: reject}}
	right := results.Rejection{Code: rejectionCode, Kind: rejectionKind, Remark: rejectionRemark, Count: 10, FirstMillis: 1010, LastMillis: 1090}
	for name, c := range map[string]struct {
		change func(*results.Rejection)
		wrong  bool
	}{
		"right": {func(*results.Rejection) {}, false},
		"count": {func(r *results.Rejection) { r.Count++ }, true},
		"kind":  {func(r *results.Rejection) { r.Kind = "" }, true},
		"early": {func(r *results.Rejection) { r.FirstMillis = 100 }, true},
		"late":  {func(r *results.Rejection) { r.LastMillis = 5000 }, true},
	} {
		refusal := right
		c.change(&refusal)
		r := s.correctReport()
		r.run.Rejections = []results.Rejection{refusal}
		if got := s.diffRejections(r); len(got) > 0 != c.wrong {
			t.Errorf("%s: %v", name, got)
		}
	}

	r := s.correctReport()
	r.run.Rejections = nil
	if len(s.diffRejections(r)) == 0 {
		t.Error("no refusals were no difference")
	}
}
