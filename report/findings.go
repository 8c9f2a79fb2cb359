package report

import (
	"fmt"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// addFindings adds the findings of a run or a series to its summary. Those that most runs share come first, each
// with the evidence of the first run that has it. Below a PASS, a finding takes one line.
func addFindings(d *doc.Digest, result results.Result, recs ...*results.Record) {
	l := d.Options.Lang
	var all []results.Finding
	for _, rec := range recs {
		all = append(all, rec.Run.Diagnosis.Findings...)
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

	if result != results.ResultPass {
		d.Findings(notes)
		return
	}

	d.Section(l.Sprintf("Findings (the report has the evidence)"), func(w *doc.TextWriter) {
		for _, f := range all[:len(notes)] {
			w.Paragraph(briefFinding(l, f, d.Options.Columns()-2), "  ")
		}
	})
}

// briefFinding returns the place and the statement of a finding or, if those do not fit into a width, its symptom.
func briefFinding(l locale.Language, f results.Finding, width int) string {
	place := present.FindingPlace(l, f)
	line := l.Sprintf("%s: %s", place, l.Message(f.What))

	symptom := map[results.Symptom]string{
		results.SymptomFailingSends:  l.Sprintf("some sends failed"),
		results.SymptomSlowSends:     l.Sprintf("sends were slow"),
		results.SymptomStalls:        l.Sprintf("some sends stalled"),
		results.SymptomNoSends:       l.Sprintf("it stopped getting sends"),
		results.SymptomSlowDelivery:  l.Sprintf("deliveries were slow"),
		results.SymptomEarlyDelivery: l.Sprintf("messages arrived early"),
	}[f.Symptom]
	switch f.Cause {
	case results.CauseFallsBehind, results.CauseConsumerThreads:
		symptom = l.Sprintf("the group did not keep up")
		if f.Size != nil {
			symptom = describeSize(l, *f.Size)
		}
	case results.CauseEvent: // the symptom may be that of another broker
		symptom = l.Sprintf("after the interruption, %s", symptom)
	}

	switch {
	case tty.Width(line) <= width || symptom == "":
		return line
	case f.Phase == "":
		return l.Sprintf("%s: %s", place, symptom)
	}
	return l.Sprintf("%s: in phase %s, %s", place, locale.Clean(f.Phase), symptom)
}

func describeSize(l locale.Language, size results.Size) string {
	var needs []string
	if size.Queues > 0 {
		needs = append(needs, l.Sprintf("%d {queue|queues}", size.Queues))
	}
	if size.Members > 0 {
		needs = append(needs, l.Sprintf("%d {member|members}", size.Members))
	}
	if size.Threads > 0 {
		needs = append(needs, l.Sprintf("%d {thread|threads} in each member", size.Threads))
	}
	if size.Factor > 0 {
		needs = append(needs, l.Sprintf("%.1f times as many threads", size.Factor))
	}
	return l.Sprintf("the group needs %s", l.List(needs))
}
