package report

import (
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// maxEvents bounds the table of events. A group with member churn produces thousands in a long run.
const maxEvents = 100

func eventsSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Events) == 0 {
		return nil
	}

	shown := run.Events[:min(len(run.Events), maxEvents)]
	table := doc.Table{
		Caption:     l.Sprintf("Events and their results"),
		TextColumns: 2,
		Head:        l.Headings("Event", "Subject", "At", "Duration", "Result"),
	}

	for _, e := range shown {
		result := l.Message(e.Result)
		if e.Failed {
			result = l.Sprintf("✗ failed: %s", result)
		}
		table.AddIf(e.Failed, l.Term(e.What), eventSubject(l, e), doc.Millis(e.AtMillis), doc.Millis(e.TookMillis), doc.Prose(result))
	}

	if len(shown) < len(run.Events) {
		table.Caption = l.Sprintf("Events and their results (the first %d of %s; all are in run.json)", maxEvents,
			locale.Count(int64(len(run.Events))))
	}

	s := &doc.Section{ID: "events", Title: l.Sprintf("Events"), Tables: []doc.Table{table}, Brief: true}
	if r := rewindTable(l, shown); len(r.Rows) > 0 {
		s.Tables = []doc.Table{r, table}
		s.Lead = []string{
			l.Sprintf("A rewind is exact if every queue was reset to the requested offset. History counts the messages after " +
				"that offset that the group had already received."),
		}
	}

	return s
}

// eventName returns the chart label of an event, such as "rewind readers".
func eventName(l locale.Language, e results.Event) string {
	if e.Group == "" && e.Target == "" {
		return l.Term(e.What)
	}
	return l.Sprintf("%s %s", l.Term(e.What), eventSubject(l, e))
}

func eventSubject(l locale.Language, e results.Event) string {
	switch {
	case e.Group == "" && e.Target == "":
		return locale.None
	case e.Group == "" || e.Target == "":
		return l.Term(e.Group + e.Target)
	}
	return locale.Clean(e.Group + ", " + e.Target)
}

func rewindTable(l locale.Language, events []results.Event) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Rewinds"),
		TextColumns: 1,
		Head:        l.Headings("Group", "At", "Queues", "Exact", "History", "Replayed", "Not replayed", "First replay after"),
	}

	for _, e := range events {
		r := e.Rewind
		if r == nil {
			continue
		}

		first := doc.Plain(l.Sprintf("never"))
		if r.FirstMillis >= 0 {
			first = doc.Millis(r.FirstMillis)
		}

		missing := max(0, r.Expected-r.Replayed)
		table.AddIf(r.Exact < r.Queues || missing > 0, locale.Clean(e.Group), doc.Millis(e.AtMillis), doc.Int(r.Queues),
			doc.Number(l.Sprintf("%d of %d", r.Exact, r.Queues), float64(r.Exact)), doc.Count(r.Expected), doc.Count(r.Replayed),
			doc.Count(missing), first)
	}

	return table
}

// rejectionsSection lists and explains the sends that brokers rejected.
func rejectionsSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Rejections) == 0 {
		return nil
	}

	section := &doc.Section{
		ID:     "refusals",
		Title:  l.Sprintf("Rejections"),
		Brief:  true,
		Charts: []string{"refusals"},
		Lead: []string{
			l.Sprintf("Sends that a broker rejected, by response code and kind of remark. None of them was retried.")},
	}
	if run.Ledger.Resent > 0 {
		section.Lead[0] = l.Sprintf(
			"Attempts that were rejected, by response code and kind of remark. The client retried sends on its own.")
	}

	t := doc.Table{Caption: l.Sprintf("Rejected sends"), TextColumns: 1, Head: l.Headings("Rejection", "Count", "First", "Last")}
	for _, r := range run.Rejections {
		t.Add(rejectionName(l, r), doc.Count(r.Count), doc.Millis(r.FirstMillis), doc.Millis(r.LastMillis))
		if n := rejectionNote(l, r); len(n.Facts) > 0 {
			section.Notes = append(section.Notes, n)
		}
	}

	section.Tables = []doc.Table{t}
	return section
}

// rejectionName returns a name such as "SYSTEM_BUSY (2) [TIMEOUT_CLEAN_QUEUE]".
func rejectionName(l locale.Language, r results.Rejection) string {
	name := l.Sprintf("code %s", strconv.Itoa(int(r.Code)))
	if r.Name != "" {
		name = locale.Clean(r.Name) + " (" + strconv.Itoa(int(r.Code)) + ")"
	}
	if r.Kind != "" {
		name += " " + locale.Clean(r.Kind)
	}
	return name
}

func rejectionNote(l locale.Language, r results.Rejection) doc.Note {
	explain := func(part, english string) string {
		return l.Text(i18n.Message{Code: "rejection." + r.Explanation + "." + part, Text: english})
	}
	return doc.Note{Title: rejectionName(l, r), Facts: doc.KnownFacts([]doc.Fact{
		{l.Sprintf("Meaning"), explain("meaning", r.Meaning)}, {l.Sprintf("Setting"), r.Setting},
		{l.Sprintf("Remedy"), explain("help", r.Help)}, {l.Sprintf("Remark"), r.Remark},
	})}
}
