package report

import (
	"fmt"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/results"
)

// addFindings adds the findings of a run or a series to its summary, with the limitation that qualifies them. Those
// that most runs share come first, each with the evidence of the first run that has it.
func addFindings(d *doc.Digest, recs ...*results.Record) {
	l := d.Options.Lang
	var all []results.Finding
	var limitation i18n.Message
	for _, rec := range recs {
		own := &rec.Run.Diagnosis
		all = append(all, own.Findings...)

		// The limitation is about the stages in the brokers, which say nothing about an application's group.
		needsStages := slices.ContainsFunc(own.Findings, func(f results.Finding) bool { return f.Cause != results.CauseFallsBehind })
		if needsStages && limitation.IsZero() {
			limitation = own.Limitation
		}
	}

	notes := present.Findings(l, all)
	if len(recs) > 1 {
		key := func(f results.Finding) string { return fmt.Sprintf("%q %q %q", f.Cause, f.Where, f.Part) }
		runs := map[string]int{}
		for _, rec := range recs {
			for _, k := range present.Distinct(rec.Run.Diagnosis.Findings, key) {
				runs[k]++
			}
		}

		all = present.Map(present.Group(all, key), func(alike []results.Finding) results.Finding { return alike[0] })
		slices.SortStableFunc(all, func(a, b results.Finding) int { return runs[key(b)] - runs[key(a)] })

		notes = present.Findings(l, all)
		for i := range notes {
			notes[i].Title += " · " + l.Sprintf("in %d of %d {run|runs}", runs[key(all[i])], len(recs))
		}
	}

	d.Findings(notes)
	d.Notes(doc.Explanation, doc.Detail, l.Sentences([]i18n.Message{limitation})...)
}
