//go:build diagnosis

package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

// score counts the outcomes on one target.
type score struct {
	matrix                map[string]map[string]int // by the injected cause, and then by the first finding
	singles, right, wrong int
	healthy, falseAlarms  int
	pairs, bothFound      int
}

// add counts a case, and returns its outcome in a word.
func (sc *score) add(s *scenario, findings []results.Finding) (outcome string) {
	row := "healthy"
	column := "none"
	outcome = "right"
	if len(findings) > 0 {
		column = string(findings[0].Cause)
	}

	switch len(s.Causes) {
	case 0:
		sc.healthy++
		if s.Busy {
			row = "healthy, busy machine"
		}

		if i := slices.IndexFunc(findings, func(f results.Finding) bool { return !f.Cause.IsInLoad() }); i >= 0 {
			sc.falseAlarms++
			column = string(findings[i].Cause)
			outcome = "WRONG"
		}
	case 1:
		sc.singles++
		want := s.Causes[0]
		row = string(want.Cause)
		switch {
		case len(findings) == 0 || (findings[0].Cause == results.CauseUnexplained && findings[0].Where == want.Where):
			outcome = "MISSED"
		case want.matches(findings[0]):
			sc.right++
		default:
			sc.wrong++
			outcome = "WRONG"
			if column == row || findings[0].Cause == results.CauseUnexplained {
				column = "wrong place"
			}
		}
	default:
		sc.pairs++
		if !s.isFoundIn(findings) {
			return "MISSED"
		}
		sc.bothFound++
		return outcome
	}

	if sc.matrix[row] == nil {
		sc.matrix[row] = map[string]int{}
	}

	sc.matrix[row][column]++
	return outcome
}

// formatMatrix returns the confusion matrix in Markdown.
func (sc *score) formatMatrix() string {
	found := map[string]int{}
	for _, row := range sc.matrix {
		maps.Copy(found, row)
	}

	columns := slices.Sorted(maps.Keys(found))
	text := "| injected / found | " + strings.Join(columns, " | ") + " |\n|---|" + strings.Repeat("--:|", len(columns)) + "\n"
	for _, row := range slices.Sorted(maps.Keys(sc.matrix)) {
		text += "| " + row + " |"
		for _, column := range columns {
			text += fmt.Sprintf(" %.0d |", sc.matrix[row][column]) // the precision leaves 0 blank
		}
		text += "\n"
	}

	return text
}

func (sc *score) checkLimits(t *testing.T) {
	if sc.singles+sc.healthy+sc.pairs == 0 {
		t.Error("no case has run")
	}

	check := func(what string, n, of, minPercent, maxPercent int) {
		fmt.Printf("- %s: %d of %d\n", what, n, of)
		if 100*n < minPercent*of || 100*n > maxPercent*of {
			t.Errorf("%s: want %d%% to %d%%", what, minPercent, maxPercent)
		}
	}

	check("the first finding is right", sc.right, sc.singles, 90, 100)
	check("the first finding is wrong", sc.wrong, sc.singles, 0, 3)
	check("a healthy run has a finding against the cluster", sc.falseAlarms, sc.healthy, 0, 0)
	check("both of two causes are found", sc.bothFound, sc.pairs, 70, 100)
}
