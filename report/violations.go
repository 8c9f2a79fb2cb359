package report

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// maxViolationRows is how many violations a report lists; results.ViolationsFile has more.
const maxViolationRows = 20

// violationTable has one sentence for each example. Columns for all details would fit no terminal.
func violationTable(l locale.Language, all []results.Violation) doc.Table {
	if len(all) > maxViolationRows {
		all = firstOfEachKind(all, maxViolationRows)
	}

	table := doc.Table{Caption: l.Sprintf("Examples of violations"), TextColumns: 2, Head: l.Headings("Kind", "Example")}
	for i := range all {
		table.Add(l.Lower(violationLabel(l, all[i].Kind)), doc.Prose(present.ExampleSentence(l, &all[i])))
	}
	return table
}

func violationLabel(l locale.Language, kind string) string {
	switch kind {
	case results.KindMissing:
		return l.Sprintf("Missing")
	case results.CountNoResult:
		return l.Sprintf("No result")
	case results.CountSeveralResults:
		return l.Sprintf("Several results")
	}
	return ledgerLabel(l, kind)
}

// firstOfEachKind returns n violations: the first of each kind, then the second of each, and
// so on, in their original order.
func firstOfEachKind(all []results.Violation, n int) (out []results.Violation) {
	seen := map[string]int{}
	ranks := make([]int, len(all))
	for i := range all {
		ranks[i] = seen[all[i].Kind]*len(all) + i
		seen[all[i].Kind]++
	}

	last := slices.Sorted(slices.Values(ranks))[n-1]
	for i := range all {
		if ranks[i] <= last {
			out = append(out, all[i])
		}
	}

	return out
}
