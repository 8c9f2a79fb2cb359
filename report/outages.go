package report

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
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

// outages returns those of results.Producers or results.Consumers that overlap the charts.
func (g runReport) outages(who string) (all []outage) {
	for _, o := range g.Run.Outages {
		split := math.NaN()
		if share, ok := clusterShare(&g.Run, o); ok {
			split = seconds(o.AtMillis + share)
		}
		if o.Clients == who {
			all = append(all, outage{seconds(o.AtMillis), split, seconds(o.EndMillis()), o.Open})
		}
	}

	return slices.DeleteFunc(all, func(o outage) bool { return o.to <= g.From || o.from >= g.End })
}

func labelsOutage(run *results.Run, f *results.Fault, clients string) bool {
	return slices.ContainsFunc(run.Outages, func(o results.Outage) bool { return run.FaultOf(o) == f && o.Clients == clients })
}

// gapOf names, by clients, the gap of a fault that has the length of their outage.
var gapOf = map[string]string{results.Producers: results.GapClient, results.Consumers: results.GapConsume}

// clusterShare returns how many milliseconds of an outage were due to the cluster. That is known only for the worst outage
// of a fault, and only for the broker that was probed.
func clusterShare(run *results.Run, o results.Outage) (millis int64, ok bool) {
	f := run.FaultOf(o)
	if f == nil || !f.Probed() || (o.Broker != f.Broker && o.Broker != results.Unattributed) {
		return 0, false
	}

	worst := run.WorstOutage(func(other results.Outage) bool { return other.Clients == o.Clients && run.FaultOf(other) == f })
	return min(o.Millis, clusterMillis(f, gapOf[o.Clients])), worst.AtMillis == o.AtMillis && worst.Broker == o.Broker
}

func outagesSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Outages) == 0 {
		return nil
	}

	return &doc.Section{
		ID:     "outages",
		Title:  l.Sprintf("Outages"),
		Brief:  true,
		Tables: []doc.Table{*outageTable(l, run)},
		Lead: []string{
			l.Sprintf("In an outage, a broker served none of the workload's producers, or delivered nothing to a consumer " +
				"group that was waiting. Its start and its end are each uncertain by the resolution, which a higher rate " +
				"improves. Missing messages were acknowledged, and in no queue after the run.")},
	}
}

func outageTable(l locale.Language, run *results.Run) *doc.Table {
	t := &doc.Table{
		Caption:     l.Sprintf("Outages by broker"),
		TextColumns: 3,
		Head:        l.Headings("Outage for", "Broker", "Fault", "At", "Duration", "Resolution", "Missing"),
	}
	if len(run.Outages) > maxFaultRows {
		t.Caption = l.Sprintf("Outages by broker (the worst %d; run.json has more)", maxFaultRows)
	}

	worstFirst := slices.SortedStableFunc(slices.Values(run.Outages), func(a, b results.Outage) int {
		switch {
		case a.IsWorse(b):
			return -1
		case b.IsWorse(a):
			return 1
		}
		return 0
	})
	for _, o := range worstFirst[:min(len(worstFirst), maxFaultRows)] {
		clients := l.Term(o.Clients)
		if o.Group != "" && len(run.Ledger.Groups) > 1 {
			clients = l.Sprintf("%s (%s)", clients, locale.Clean(o.Group))
		}

		fault := locale.None
		if f := run.FaultOf(o); f != nil {
			fault = l.Term(f.Action)
		}
		hasLoss := o.Missing != nil && *o.Missing > 0
		t.AddIf(o.Open || hasLoss, clients, l.Message(o.BrokerName()), fault, doc.Millis(o.AtMillis),
			doc.Millis(o.Millis).WithText(o.Length()), doc.Millis(o.ResolutionMillis), doc.Optional(o.Missing, doc.Count))
	}
	return t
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

// withConsumerOutages adds the consumers' outages to a fitted chart of both sends and deliveries, which may be nil. They
// are a strip along the top of the plot, because the producers' outages fill its height at nearly the same times.
func (g runReport) withConsumerOutages(c *chart.Chart) *chart.Chart {
	if c == nil {
		return nil
	}

	whole := g.outages(results.Consumers)
	for i := range whole {
		whole[i].split = math.NaN() // the strip is too thin for the shares, which the charts of deliveries show
	}

	for _, s := range g.outageShades(results.Consumers, whole) {
		s.Style = chart.Receive
		s.Opacity = 0.45
		for i := range s.Boxes {
			s.Boxes[i].Low = 0.92 * c.Y.Max
			s.Boxes[i].High = c.Y.Max
		}
		c.Shades = append(c.Shades, s)
	}

	return c
}

// outageShades returns the bands of the outages. Each label has the sum of its bands.
func (g runReport) outageShades(who string, all []outage) (shades []chart.Shade) {
	name := g.Lang.Sprintf("producer outage")
	if who == results.Consumers {
		name = g.Lang.Sprintf("consumer outage")
	}

	add := func(label string, style int, part func(outage) (from, to float64)) {
		s := chart.Shade{Style: style, Opacity: 0.28}
		sum := 0.0
		atLeast := ""
		if style == chart.Client { // it is hatched too
			s.Opacity /= 2
		}

		for _, o := range all {
			if from, to := part(o); to > from && to > g.From && from < g.End {
				s.Boxes = append(s.Boxes, chart.Box{From: from, To: to})
				sum = sum + to - from
				if o.open && to == o.to {
					atLeast = "≥ "
				}
			}
		}

		s.Label = label + " " + atLeast + locale.Micros(math.Round(sum*1e6))
		if len(s.Boxes) > 1 {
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
			all = append(all, chart.Marker{Label: label, At: at})
			kinds = append(kinds, kind)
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
		if len(all) < maxEvents && e.What != "route" && !slices.ContainsFunc(g.Run.Faults, isFault) {
			add(e.What, eventName(g.Lang, e), seconds(e.AtMillis))
		}
	}

	for e := range g.liveEvents {
		if e.Kind == results.LiveUndone {
			back(e.Subject, e.AtMillis)
		} else if e.Kind == results.LiveFault || (e.Kind == results.LiveAction && len(all) < maxEvents) {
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
