package present

import (
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// maxFindings is enforced here too, because a record is untrusted and a series joins the findings of its runs.
const maxFindings = 3

// Findings returns a numbered note for each of the first three findings.
func Findings(l locale.Language, all []results.Finding) (notes []doc.Note) {
	for i, f := range all[:min(len(all), maxFindings)] {
		title := l.Sprintf("Finding %d · %s: %s", i+1, FindingPlace(l, f), l.Message(f.What))
		if f.Phase != "" {
			title += " · " + l.Sprintf("phase %s", locale.Clean(f.Phase))
		}
		notes = append(notes, doc.Note{Title: title, Facts: doc.KnownFacts([]doc.Fact{
			{l.Sprintf("Evidence"), l.Message(f.Evidence)}, {l.Sprintf("Next step"), l.Message(f.NextStep)},
		})})
	}

	return notes
}

// FindingPlace returns where a finding is. Names are not translated, even if a consumer group is called "generator".
func FindingPlace(l locale.Language, f results.Finding) string {
	switch {
	case f.Cause == results.CauseGenerator:
		return l.Lower(l.Sprintf("Generator"))
	case f.Where == results.WholeCluster && !f.Cause.IsInLoad():
		return l.Lower(l.Sprintf("Cluster"))
	}
	return locale.Clean(f.Where)
}
