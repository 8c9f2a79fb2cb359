package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

const (
	// maxHappenings caps "What happened" in a summary. It holds three failovers, or a rolling restart of six nodes.
	maxHappenings = 20
	// pollMillis is by how much the polls of the route and of the nodes may differ about one moment.
	pollMillis = 1000
	never      = math.MaxInt64
)

// happening is an event or an outage, in words.
type happening struct {
	atMillis       int64
	text           string
	isBad, isWorst bool
}

func happenedSection(l locale.Language, run *results.Run) *doc.Section {
	table := happenedTable(l, run)
	section := doc.Section{ID: "happened", Title: table.Caption, Brief: true}
	if len(table.Rows) > maxEvents {
		section.Caveats = []string{l.Sprintf("These are the first %d of %d entries. run.json has more.", maxEvents, len(table.Rows))}
		table.Rows = table.Rows[:maxEvents]
	}
	return section.With(*table)
}

// happenedTable has the faults, the other events and the outages of a run, in the order of time.
func happenedTable(l locale.Language, run *results.Run) *doc.Table {
	var all []happening
	for i := range run.Faults {
		all = append(all, describeInjection(l, run, &run.Faults[i]))
	}
	for i, e := range run.Events {
		if text := describeEvent(l, run, i); text != "" {
			all = append(all, happening{atMillis: e.AtMillis, text: text, isBad: e.Failed})
		}
	}

	for _, clients := range []string{results.Producers, results.Consumers} {
		worst := run.WorstOutage(func(o results.Outage) bool { return o.Clients == clients })
		for _, o := range run.Outages {
			if o.Clients == clients {
				from, _ := o.Extent()
				isWorst := o.AtMillis == worst.AtMillis
				all = append(all, happening{atMillis: from, text: describeOutage(l, o), isBad: o.Open, isWorst: isWorst})
			}
		}
	}

	// Within the second that is shown, causes stay before their effects. A gap can begin just before its fault.
	second := func(h happening) int64 { return max(0, h.atMillis+500) / 1000 }
	slices.SortStableFunc(all, func(a, b happening) int { return cmp.Compare(second(a), second(b)) })

	table := &doc.Table{Caption: l.Sprintf("What happened"), HiddenHead: true, Head: l.Headings("At", "Event")}
	for i, h := range all {
		table.AddIf(h.isBad, doc.Number(formatClock(second(h)), float64(i)), doc.Prose(h.text))
		table.Rows[i].Key = h.isWorst
	}
	return table
}

// formatClock formats a time of the run as 0:45 or 1:02:03.
func formatClock(seconds int64) string {
	if seconds >= 3600 {
		return fmt.Sprintf("%d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
	}
	return fmt.Sprintf("%d:%02d", seconds/60, seconds%60)
}

// describeInjection says what a fault has done to its node, and for how long.
func describeInjection(l locale.Language, run *results.Run, f *results.Fault) happening {
	node := l.Term(cmp.Or(f.Node, f.Target))
	if f.Node != "" && f.Node != f.Target {
		node = l.Sprintf("%s (%s)", node, l.Term(f.Target))
	}

	stop := map[string]string{
		"kill":      l.Sprintf("the run killed %s", node),
		"stop":      l.Sprintf("the run stopped %s", node),
		"restart":   l.Sprintf("the run restarted %s", node),
		"power-cut": l.Sprintf("the run cut the power of %s", node),
		"corrupt":   l.Sprintf("the run stopped %s and damaged its files", node),
	}[f.Action]
	other := map[string]string{
		"freeze":     l.Sprintf("the run froze %s", node),
		"partition":  l.Sprintf("the run cut the network of %s", node),
		"delay":      l.Sprintf("the run delayed the packets of %s", node),
		"loss":       l.Sprintf("the run dropped packets of %s", node),
		"fullDisk":   l.Sprintf("the run filled the disk of %s", node),
		"slowDisk":   l.Sprintf("the run slowed the disk of %s", node),
		"start":      l.Sprintf("the run started %s", node),
		"thaw":       l.Sprintf("the run thawed %s", node),
		"heal":       l.Sprintf("the run repaired the network and the disk of %s", node),
		results.Died: l.Sprintf("%s exited unexpectedly", node),
	}[f.Action]

	h := happening{atMillis: f.AtMillis, text: cmp.Or(stop, other, present.FaultName(l, f)), isBad: f.Action == results.Died}
	switch event := eventOfFault(run, f); {
	case event.Result.Code == "fault.recoveryFailed":
		h.text = l.Sprintf("%s, and the node did not recover", h.text)
		h.isBad = true
	case event.Failed: // for example, because the run was interrupted
		h.text = l.Sprintf("%s, and did not see the node recover", h.text)
		h.isBad = true
	case event.Result.Code == "fault.leftDown":
		h.text = l.Sprintf("%s, which lasted until the end", h.text)
	case stop != "" && returnMillis(run, f) > f.AtMillis:
		h.text = l.Sprintf("%s; the downtime was %s", h.text, doc.Millis(returnMillis(run, f)-f.AtMillis))
	case f.ForMillis > 0:
		h.text = l.Text(i18n.Coded("fault.lasted", "%s for %s", h.text, doc.Millis(f.ForMillis).Text))
	}
	return h
}

// isInjectionOf reports whether an event is the step of the plan that has injected a fault.
func isInjectionOf(e results.Event, f *results.Fault) bool {
	const rounding = 2 // milliseconds
	return e.What == f.Action && e.Target == f.Target && e.AtMillis <= f.AtMillis && f.AtMillis <= e.AtMillis+e.TookMillis+rounding
}

func eventOfFault(run *results.Run, f *results.Fault) results.Event {
	for _, e := range slices.Backward(run.Events) {
		if isInjectionOf(e, f) {
			return e
		}
	}
	return results.Event{}
}

// describeEvent returns the words for the event with an index, or "" if another line has it.
func describeEvent(l locale.Language, run *results.Run, index int) string {
	e := run.Events[index]
	group := locale.Clean(e.Group)
	result := l.Message(e.Result)

	switch {
	case slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return isInjectionOf(e, &f) }):
		return ""
	case e.Failed:
		return l.Sprintf("the event \"%s\" failed: %s", eventName(l, e), result)
	case e.What == "pause":
		return l.Sprintf("group %s paused for %s", group, doc.Millis(e.TookMillis))
	case e.What == "members":
		return l.Sprintf("group %s was resized: %s", group, result)
	case e.What == "processing" || e.What == "fail":
		return l.Sprintf("group %s now %s", group, result)
	case e.Group != "":
		return l.Sprintf("group %s: %s", group, result)
	case e.What == "down" || hasLeftRoute(e):
		return describeAbsence(l, run, index)
	case e.What == "up":
		return ""
	case e.What == "route" && slices.ContainsFunc(run.Events[:index], func(left results.Event) bool { return endsAbsence(e, left) }):
		return ""
	}
	return cmp.Or(result, eventName(l, e))
}

func hasLeftRoute(e results.Event) bool { return e.Result.Code == "route.left" }

// endsAbsence reports whether an event is the return of a node or a broker that went away in another.
func endsAbsence(e, away results.Event) bool {
	isBack := e.What == "up" && away.What == "down"
	isRouted := (e.What == "route" || e.What == "master") && hasLeftRoute(away)
	return e.Target == away.Target && (isBack || isRouted)
}

// describeAbsence says for how long a node was down, or a broker was not in the route. It returns ""
// for a broker that was out of the route only during a fault or while it was down.
func describeAbsence(l locale.Language, run *results.Run, index int) string {
	away := run.Events[index]
	name := locale.Clean(away.Target)
	end := endOfAbsence(run, index)

	switch {
	case !hasLeftRoute(away) && end == never:
		return l.Sprintf("%s went down, and did not return", name)
	case !hasLeftRoute(away):
		return l.Sprintf("%s was down for %s", name, doc.Millis(end-away.AtMillis))
	case wasDownThroughout(run, away.Target, away.AtMillis+pollMillis, end-pollMillis):
		return ""
	case end == never:
		return l.Sprintf("%s left the producers' route, and did not return", name)
	}
	return l.Sprintf("%s was out of the producers' route for %s", name, doc.Millis(end-away.AtMillis))
}

// endOfAbsence returns when the node or broker of the event with an index returned, or never.
func endOfAbsence(run *results.Run, index int) int64 {
	for _, e := range run.Events[index+1:] {
		if endsAbsence(e, run.Events[index]) {
			return e.AtMillis
		}
	}
	return never
}

func wasDownThroughout(run *results.Run, broker string, fromMillis, toMillis int64) bool {
	for i, e := range run.Events {
		if e.What == "down" && e.Target == broker && e.AtMillis <= fromMillis && toMillis <= endOfAbsence(run, i) {
			return true
		}
	}

	return slices.ContainsFunc(run.Faults, func(f results.Fault) bool {
		return f.Broker == broker && f.AtMillis <= fromMillis && toMillis <= returnMillis(run, &f)
	})
}

func describeOutage(l locale.Language, o results.Outage) string {
	length := o.Length()
	if o.Gaps.Paths > 1 && !o.Open {
		length = l.Sprintf("up to %s", length)
	}

	place := outagePlace(l, o)
	groups := []string{locale.Clean(o.Group)}
	for _, p := range o.Places {
		groups = appendNew(groups, locale.Clean(p.Group))
	}

	var text string
	switch {
	case o.Clients == results.Consumers && len(groups) == 1 && maxNamed < o.Gaps.Paths && o.Gaps.Paths < o.PathsInUse:
		text = l.Sprintf("group %s received nothing from %d queues of %s for %s", groups[0], o.Gaps.Paths, place, length)
	case o.Clients == results.Consumers && len(groups) == 1:
		text = l.Sprintf("group %s received nothing from %s for %s", groups[0], place, length)
	case o.Clients == results.Consumers:
		text = l.Sprintf("groups %s received nothing from %s for %s", listFew(l, groups), place, length)
	case o.Failed > 0:
		text = l.Sprintf("producers could not send to %s for %s (%s {error|errors})", place, length, locale.Count(o.Failed))
	default:
		text = l.Sprintf("sends to %s waited for %s", place, length)
	}

	if o.Open {
		return l.Sprintf("%s, which lasted until the end", text)
	}
	return text
}
