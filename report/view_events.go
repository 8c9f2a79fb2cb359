package report

import (
	"strconv"

	"rmqbench/results"
)

// maxEvents bounds the rows of the table of events: a group whose members come
// and go each ten seconds makes thousands in a long run.
const maxEvents = 100

// eventsSection lists the events of the workload.
func eventsSection(l Language, run *results.Run) *section {
	if len(run.Events) == 0 {
		return nil
	}
	shown := run.Events[:min(len(run.Events), maxEvents)]
	t := table{Caption: l.say("What the workload did, and what came of it"), Left: 2, Head: l.heads("What", "Whom", "At", "Took", "Result")}
	for _, e := range shown {
		result := l.stored(oneLine(e.Result))
		if e.Failed {
			result = l.say("✗ failed: %s", result)
		}
		t.addIf(e.Failed, l.stored(clean(e.What)), eventSubject(l, e), atMillis(e.AtMillis), Micros(e.TookMillis*1000), result)
	}
	if len(shown) < len(run.Events) {
		t.Caption = l.say("What the workload did, and what came of it (the first %d of %s; all are in run.json)", maxEvents, Count(int64(len(run.Events))))
	}
	s := &section{ID: "events", Title: l.say("Events"), Tables: []table{t}, Brief: true}
	if r := rewinds(l, shown); len(r.Rows) > 0 {
		s.Tables = append(s.Tables, r)
		s.Lead = []string{l.say("A rewind is exact when every queue was set to the offset that was asked for. History is what the group had already received after that offset.")}
	}
	return s
}

// eventName is "rewind readers" on a plot.
func eventName(l Language, e results.Event) string {
	if e.Group == "" && e.Target == "" {
		return l.stored(clean(e.What))
	}
	return l.say("%s %s", l.stored(clean(e.What)), eventSubject(l, e))
}

func eventSubject(l Language, e results.Event) string {
	switch {
	case e.Group == "" && e.Target == "":
		return none
	case e.Group == "" || e.Target == "":
		return l.stored(clean(e.Group + e.Target))
	}
	return clean(e.Group + ", " + e.Target)
}

// atMillis writes a moment of the run.
func atMillis(ms int64) string { return micros(float64(ms) * 1000) }

func rewinds(l Language, events []results.Event) table {
	t := table{Caption: l.say("Rewinds"), Left: 1, Head: l.heads("Group", "At", "Queues", "Exact", "History", "Came again", "Did not come", "First after")}
	for _, e := range events {
		r := e.Rewind
		if r == nil {
			continue
		}
		first := l.say("never")
		if r.FirstMillis >= 0 {
			first = Micros(r.FirstMillis * 1000)
		}
		missing := max(0, r.Expected-r.Replayed)
		t.addIf(r.Exact < r.Queues || missing > 0, clean(e.Group), atMillis(e.AtMillis), strconv.Itoa(r.Queues),
			l.say("%d of %d", r.Exact, r.Queues), Count(r.Expected), Count(r.Replayed), Count(missing), first)
	}
	return t
}

// refusalsSection groups what brokers refused, and explains it.
func refusalsSection(l Language, run *results.Run) *section {
	if len(run.Refusals) == 0 {
		return nil
	}
	s := &section{ID: "refusals", Title: l.say("Refusals"), Brief: true, Figures: []string{"refusals"}, Lead: []string{
		l.say("Sends that a broker turned away, by response code and kind of remark. None of them was tried again.")}}
	t := table{Caption: l.say("What brokers refused"), Left: 1, Head: l.heads("Refusal", "Count", "First", "Last")}
	for _, r := range run.Refusals {
		t.add(refusalName(l, r), Count(r.Count), atMillis(r.First), atMillis(r.Last))
		if n := refusalNote(l, r); len(n.Facts) > 0 {
			s.Notes = append(s.Notes, n)
		}
	}
	s.Tables = []table{t}
	return s
}

// refusalName is "SYSTEM_BUSY (2) [TIMEOUT_CLEAN_QUEUE]".
func refusalName(l Language, r results.Refusal) string {
	name := l.say("code %s", strconv.Itoa(int(r.Code)))
	if r.Name != "" {
		name = clean(r.Name) + " (" + strconv.Itoa(int(r.Code)) + ")"
	}
	if r.Kind != "" {
		name += " " + clean(r.Kind)
	}
	return name
}

func refusalNote(l Language, r results.Refusal) note {
	n := note{Title: refusalName(l, r)}
	for _, f := range []fact{{l.say("Meaning"), r.Meaning}, {l.say("Setting"), r.Setting}, {l.say("What helps"), r.Help}, {l.say("As sent"), r.Remark}} {
		if f.Value != "" {
			n.Facts = append(n.Facts, fact{f.Name, l.stored(clean(f.Value))})
		}
	}
	return n
}
