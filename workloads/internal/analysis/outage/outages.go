package outage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// Recent returns the outages of the reordering window, in order. Its cost does not grow with the run.
func (f *Finder) Recent() []results.Outage { return f.joinGaps(f.gapsOf(f.recent)) }

// All returns the outages so far, in order.
func (f *Finder) All() []results.Outage { return f.joinGaps(f.gapsOf(f.recent, f.settled)) }

// Describe sets the outages of a run and their totals. The run must have its phases and its ledger.
func (f *Finder) Describe(run *results.Run) {
	// Nobody waits for a message that is lost, or that a rewind has skipped. Only the ledger's result shows that.
	awaitsLostMessages := func(g gap) bool {
		hasOnlyLosses := func(group results.GroupLedger) bool {
			return group.Name == f.groupOf(g.span.Path) && group.Lost+group.Skipped > 0 && group.Left == 0
		}
		return g.isOpen && slices.ContainsFunc(run.Ledger.Groups, hasOnlyLosses)
	}
	run.Outages = f.joinGaps(slices.DeleteFunc(f.gapsOf(f.recent, f.settled), awaitsLostMessages))
	run.OutageTotals = f.sumOutages(run)

	if len(run.Outages) > results.MaxOutages {
		slices.SortStableFunc(run.Outages, func(a, b results.Outage) int { return cmp.Compare(b.Millis, a.Millis) })
		run.Outages = run.Outages[:results.MaxOutages]
		slices.SortStableFunc(run.Outages, compareStarts)
	}
}

// IsCapped reports whether the history was too large, so that later outages are not known.
func (f *Finder) IsCapped() bool { return f.isCapped }

// sumOutages returns totals only for the clients whose outages the run could see.
func (f *Finder) sumOutages(run *results.Run) map[string]results.OutageTotals {
	totals := map[string]results.OutageTotals{}
	if f.isCapped {
		return totals
	}

	if slices.ContainsFunc(f.setup.Plan.Producers, func(p workloads.Producer) bool { return !p.OneWay }) {
		totals[results.Producers] = results.OutageTotals{LimitMillis: stallLimit.Milliseconds()}
	}
	for i, subscriber := range f.setup.Subscribers {
		if subscriber.SeesWork {
			limit := f.limitOf(history.Path{Consumes: true, Client: i})
			totals[results.Consumers] = totals[results.Consumers].Plus(results.OutageTotals{LimitMillis: limit.Milliseconds()})
		}
	}

	measured := slices.IndexFunc(run.Phases, func(p results.Phase) bool { return !p.Warmup && p.Length() > 0 })
	for _, o := range run.Outages {
		if _, endMillis := o.Extent(); measured >= 0 && endMillis > run.Phases[measured].StartMillis {
			one := results.OutageTotals{Count: 1, MaxMillis: o.Millis, TotalMillis: o.Millis, Open: o.Open}
			totals[o.Clients] = totals[o.Clients].Plus(one)
		}
	}
	return totals
}

func (f *Finder) gapsOf(sets ...map[spanKey]*history.Span) (gaps []gap) {
	for _, spans := range sets {
		for _, span := range spans {
			gaps = f.appendGaps(gaps, span)
		}
	}
	return gaps
}

// joinGaps returns an outage for each set of overlapping gaps of the producers, or of the consumers.
func (f *Finder) joinGaps(gaps []gap) (outages []results.Outage) {
	slices.SortFunc(gaps, func(a, b gap) int {
		return cmp.Or(cmp.Compare(a.clients(), b.clients()), cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to),
			cmp.Compare(a.span.Client, b.span.Client), cmp.Compare(a.span.Broker, b.span.Broker),
			cmp.Compare(a.span.Queue, b.span.Queue))
	})

	for len(gaps) > 0 {
		extent := gaps[0].period
		n := 1
		for ; n < len(gaps) && gaps[n].clients() == gaps[0].clients() && gaps[n].from < extent.to; n++ {
			extent = extent.join(gaps[n].period)
		}

		outages = append(outages, f.newOutage(gaps[:n], extent))
		gaps = gaps[n:]
	}

	slices.SortStableFunc(outages, compareStarts)
	return dropLesser(outages)
}

// dropLesser removes the outages below the stall limit that are not the longest of any event. Those count
// only to tell what an event has cost, and a node that stops or starts often causes some slow sends too.
func dropLesser(outages []results.Outage) []results.Outage {
	type key struct {
		clients string
		event   results.OutageEvent
	}

	longest := map[key]int64{}
	for _, o := range outages {
		for _, event := range o.Events {
			longest[key{o.Clients, event}] = max(longest[key{o.Clients, event}], o.Millis)
		}
	}

	return slices.DeleteFunc(outages, func(o results.Outage) bool {
		isLongestOf := func(event results.OutageEvent) bool { return longest[key{o.Clients, event}] == o.Millis }
		return !o.Open && fromMillis(o.Millis) < stallLimit && !slices.ContainsFunc(o.Events, isLongestOf)
	})
}

func compareStarts(a, b results.Outage) int {
	return cmp.Or(cmp.Compare(a.AtMillis, b.AtMillis), cmp.Compare(b.Clients, a.Clients))
}

func compareLengths(a, b gap) int { return cmp.Compare(a.length(), b.length()) }

func clientsOf(path history.Path) string {
	if path.Consumes {
		return results.Consumers
	}
	return results.Producers
}

func (g gap) clients() string { return clientsOf(g.span.Path) }
func (g gap) broker() string  { return cmp.Or(g.span.Broker, results.Unattributed) }
func (g gap) millis() int64   { return g.to.Milliseconds() - g.from.Milliseconds() }

func (f *Finder) groupOf(path history.Path) string {
	if !path.Consumes {
		return ""
	}
	return f.setup.Subscribers[path.Client].Group
}

func (f *Finder) newOutage(gaps []gap, extent period) results.Outage {
	longest := slices.MaxFunc(gaps, compareLengths)
	o := results.Outage{
		Clients:  longest.clients(),
		Broker:   longest.broker(),
		Group:    f.groupOf(longest.span.Path),
		AtMillis: longest.from.Milliseconds(),
		Millis:   longest.millis(),
	}
	if !longest.span.Consumes && !longest.isOpen {
		o.ResumedMillis = o.EndMillis()
		if longest.to == longest.span.NextProgress {
			o.ResumedMillis = max(longest.from, longest.span.Resumed).Milliseconds()
		}
	}

	// A path may have several gaps in one outage, and a span several gaps.
	worst := map[history.Path]gap{}
	isCounted := map[*history.Span]bool{}
	silence := extent
	for _, g := range gaps {
		if earlier, has := worst[g.span.Path]; !has || g.length() > earlier.length() {
			worst[g.span.Path] = g
		}
		if !isCounted[g.span] {
			o.Failed += g.span.Failed
			o.Delayed += g.span.Delayed
			isCounted[g.span] = true
		}
		o.Open = o.Open || g.isOpen
		silence.from = min(silence.from, g.span.LastProgress)
	}

	o.Gaps = summarizeGaps(slices.Collect(maps.Values(worst)))
	o.Places = f.listPlaces(gaps, worst)
	o.Events = f.listEvents(silence, extent.from, o.Places)
	for path, inUse := range f.served {
		if _, isAffected := worst[path]; path.Consumes == longest.span.Consumes && (isAffected || inUse.overlaps(extent)) {
			o.PathsInUse++
		}
	}
	return o
}

// summarizeGaps ranks the longest gaps of the paths. One that is open ranks above all others, however
// short its known part is.
func summarizeGaps(gaps []gap) results.OutageRange {
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Or(compareLengths(a, b), cmp.Compare(b.from, a.from)) })
	ended := slices.DeleteFunc(slices.Clone(gaps), func(g gap) bool { return g.isOpen })
	longest := gaps[len(gaps)-1].millis()
	millisAt := func(rank int) int64 {
		if rank < len(ended) {
			return min(longest, ended[rank].millis())
		}
		return min(longest, gaps[rank].millis())
	}

	return results.OutageRange{
		Paths:        len(gaps),
		Open:         len(gaps) - len(ended),
		MinMillis:    millisAt(0),
		MedianMillis: millisAt(len(gaps) / 2),
		MaxMillis:    longest,
	}
}

// listPlaces joins the overlapping gaps of each broker and group. The gaps are in order of their starts.
func (f *Finder) listPlaces(gaps []gap, worst map[history.Path]gap) (places []results.OutagePlace) {
	type placeKey struct{ broker, group string }
	latest := map[placeKey]int{}

	for _, g := range gaps {
		key := placeKey{g.broker(), f.groupOf(g.span.Path)}
		if i, has := latest[key]; !has || places[i].ToMillis < g.from.Milliseconds() {
			latest[key] = len(places)
			places = append(places, results.OutagePlace{Broker: key.broker, Group: key.group, FromMillis: g.from.Milliseconds()})
		}

		place := &places[latest[key]]
		place.ToMillis = max(place.ToMillis, g.to.Milliseconds())
		place.Failing = place.Failing || g.span.State == history.Failing
		place.Open = place.Open || g.isOpen
		if g.span.Consumes && !g.span.IsCoarse() {
			place.AddQueue(int(g.span.Queue))
		}

		// A broker may serve a path once more before it fails for longer, which is no recovery.
		failsAgain := worst[g.span.Path].from > g.from
		if served := g.span.NextProgress; served != history.Never && !failsAgain {
			place.ServedMillis = min(cmp.Or(place.ServedMillis, served.Milliseconds()), served.Milliseconds())
		}
	}
	return places
}

// listEvents returns the events that overlap the time in which the paths of an outage made no progress.
// An event takes up to the stall limit to reach the clients. But a fault that was over when the outage began
// gives way to one that was not, because a postponed fault begins as soon as the previous one is undone.
func (f *Finder) listEvents(silence period, began time.Duration, places []results.OutagePlace) (events []results.OutageEvent) {
	wasOver := func(e history.Event) bool { return e.Kind == history.Fault && e.To < began+history.Resolution }
	hasCurrentFault := slices.ContainsFunc(f.events, func(e history.Event) bool {
		return e.Kind == history.Fault && !wasOver(e) && e.NotBefore <= silence.to
	})

	for _, event := range f.events {
		if (hasCurrentFault && wasOver(event)) || event.Kind == history.NewVersion {
			continue
		}

		isOfGroup := func(place results.OutagePlace) bool { return place.Group == event.Subject }
		isOfOthers := event.Kind == history.GroupStep && !slices.ContainsFunc(places, isOfGroup)
		if isOfOthers || !silence.overlaps(period{event.NotBefore, event.To + stallLimit}) {
			continue
		}

		listed := results.OutageEvent{AtMillis: event.From.Milliseconds(), What: cmp.Or(event.Action, string(event.Kind))}
		if event.Kind == history.GroupStep {
			listed.Group = event.Subject
		} else {
			listed.Node = event.Subject
		}
		events = append(events, listed)
	}

	slices.SortStableFunc(events, func(a, b results.OutageEvent) int { return cmp.Compare(a.AtMillis, b.AtMillis) })
	return events
}

func fromMillis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
