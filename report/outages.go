package report

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// maxMarkers is the number of faults and events that a chart labels. More labels would hide its lines.
const maxMarkers = 12

// outage is a time in which producers or consumers were not served, in seconds since the start. It was the
// cluster's until split, and then the client's. If that is not known, split is NaN.
type outage struct {
	from, split, to float64
	open            bool // it had not ended
}

func seconds(millis int64) float64 { return float64(millis) / 1000 }

// outages returns those of results.Producers or results.Consumers that overlap the charts. An unfinished run has
// them only in its timeline.
func (g runReport) outages(who string) (all []outage) {
	for i := range g.Run.Faults {
		f := &g.Run.Faults[i]
		gap, end := results.GapClient, f.Step(results.StepAcknowledged)
		if who == results.Consumers {
			gap, end = results.GapConsume, f.Step(results.StepConsumed)
		}
		from, length := seconds(f.AtMillis), f.Gap[gap]
		if end != nil {
			from += seconds(end.AfterMicros/1000 - length)
		}
		split := math.NaN()
		if f.Probed() {
			split = from + seconds(clusterMillis(f, gap))
		}
		if length >= noticeableGap {
			all = append(all, outage{from, split, from + seconds(length), slices.Contains(f.Open, gap)})
		}
		if again := f.Step(results.StepAgain); again != nil && who == results.Producers {
			from = seconds(f.AtMillis + again.AfterMicros/1000)
			all = append(all, outage{from, math.NaN(), from + seconds(f.Gap[results.GapAgain]), false})
		}
	}
	for e := range g.liveEvents {
		switch {
		case e.Subject != who:
		case e.Kind == results.LiveOutage:
			all = append(all, outage{seconds(e.AtMillis), math.NaN(), g.End, true})
		case e.Kind == results.LiveServed:
			all = slices.DeleteFunc(all, func(o outage) bool { return o.open })
			if e.Outage >= noticeableGap {
				all = append(all, outage{seconds(e.AtMillis - e.Outage), math.NaN(), seconds(e.AtMillis), false})
			}
		}
	}
	return slices.DeleteFunc(all, func(o outage) bool { return o.to <= g.From || o.from >= g.End })
}

// liveEvents yields the events of the timeline, unless the run has its final faults and events.
func (g runReport) liveEvents(yield func(results.LiveEvent) bool) {
	for i := 0; i < len(g.Points) && len(g.Run.Faults)+len(g.Run.Events) == 0; i++ {
		for _, e := range g.Points[i].Events {
			if !yield(e) {
				return
			}
		}
	}
}

// outageShades returns the bands of the outages. Each label has the sum of its bands.
func (g runReport) outageShades(who string, all []outage) (shades []chart.Shade) {
	name := g.Lang.Sprintf("producer outage")
	if who == results.Consumers {
		name = g.Lang.Sprintf("consumer outage")
	}
	add := func(label string, style int, part func(outage) (from, to float64)) {
		s, sum, atLeast := chart.Shade{Style: style, Opacity: 0.28}, 0.0, ""
		if style == chart.Client { // it is hatched too
			s.Opacity /= 2
		}
		for _, o := range all {
			if from, to := part(o); to > from && to > g.From && from < g.End {
				s.Boxes, sum = append(s.Boxes, chart.Box{From: from, To: to}), sum+to-from
				if o.open && to == o.to {
					atLeast = "≥ "
				}
			}
		}
		if s.Label = label + " " + atLeast + locale.Micros(math.Round(sum*1e6)); len(s.Boxes) > 1 {
			s.Label = g.Lang.Sprintf("%s in total", s.Label)
		}
		if sum > 0 {
			shades = append(shades, s)
		}
	}
	add(g.Lang.Sprintf("%s: cluster", name), chart.Cluster, func(o outage) (float64, float64) { return o.from, o.split })
	client := g.Lang.Sprintf("%s: client", name)
	if len(shades) > 0 {
		client = g.Lang.Sprintf("client")
	}
	add(client, chart.Client, func(o outage) (float64, float64) { return o.split, o.to })
	add(name, chart.Failure, func(o outage) (float64, float64) {
		if math.IsNaN(o.split) {
			return o.from, o.to
		}
		return 0, 0
	})
	return shades
}

// markers returns the faults, the returns of their nodes, the recoveries from outages and the events within the
// charts. If there are many, only the first of each kind is labelled.
func (g runReport) markers(outages []outage) []chart.Marker {
	var all []chart.Marker
	var kinds []string
	add := func(kind, label string, at float64) {
		if at >= g.From && at <= g.End {
			all, kinds = append(all, chart.Marker{Label: label, At: at}), append(kinds, kind)
		}
	}
	back := func(node string, at int64) {
		add(results.LiveUndone, g.Lang.Sprintf("%s back", g.Lang.Term(node)), seconds(at))
	}
	for _, f := range g.Run.Faults {
		add(f.Action, present.FaultName(g.Lang, &f), seconds(f.AtMillis))
		at := f.AtMillis + f.ForMillis
		for _, e := range g.Run.Events { // its event lasts until the node serves again
			if e.What == f.Action && e.Target == f.Target && e.AtMillis <= f.AtMillis && e.AtMillis+e.TookMillis > at {
				at = e.AtMillis + e.TookMillis
			}
		}
		if f.ForMillis > 0 {
			back(cmp.Or(f.Node, f.Target), at)
		}
	}
	for _, e := range g.Run.Events {
		isFault := func(f results.Fault) bool { return f.Action == e.What && f.Target == e.Target }
		if len(all) < maxEvents && !slices.ContainsFunc(g.Run.Faults, isFault) {
			add(e.What, eventName(g.Lang, e), seconds(e.AtMillis))
		}
	}
	for e := range g.liveEvents {
		if e.Kind == results.LiveUndone {
			back(e.Subject, e.AtMillis)
		} else if e.Kind == results.LiveFault || e.Kind == results.LiveAction && len(all) < maxEvents {
			add(e.Action, eventName(g.Lang, results.Event{What: e.Action, Target: e.Subject}), seconds(e.AtMillis))
		}
	}
	for _, o := range outages {
		if !o.open {
			add(results.LiveServed, g.Lang.Sprintf("recovered"), o.to)
		}
	}
	for i, kind := range kinds {
		if len(all) > maxMarkers && slices.Index(kinds, kind) < i {
			all[i].Label = ""
		}
	}
	return all
}
