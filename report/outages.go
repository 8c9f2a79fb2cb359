package report

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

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

// visibleOutages returns those of results.Producers or results.Consumers that overlap the charts.
func (g runReport) visibleOutages(who string) (all []outage) {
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

func labelsOutage(run *results.Run, fault int, clients string) bool {
	return slices.ContainsFunc(run.Outages, func(o results.Outage) bool { return o.HasFault(fault) && o.Clients == clients })
}

// clusterShare returns how many milliseconds of an outage were due to the cluster. That is known only for the outage whose
// length is the gap of its fault, and only for the broker that was probed.
func clusterShare(run *results.Run, o results.Outage) (millis int64, ok bool) {
	f := run.FaultOf(o)
	gap := results.LongestGapOf(o.Clients)
	if f == nil || !hasShares(f, gap) || (o.Broker != f.Broker && o.Broker != results.Unattributed) {
		return 0, false
	}

	return clusterMillis(f, gap), o.Millis == f.Gap[gap]
}

func outagesSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Outages) == 0 {
		return nil
	}

	return &doc.Section{
		ID:     "outages",
		Title:  l.Sprintf("Outages"),
		Brief:  true,
		Charts: []string{"availability"},
		Tables: []doc.Table{*outageTable(l, run), *gapTable(l, run)},
		Lead: []string{
			l.Sprintf("A path is a producer and a broker, or a consumer group and a queue. It has a gap while it has work " +
				"and makes no progress. An outage is a set of overlapping gaps, and is as long as the longest of them. " +
				"Missing messages were acknowledged, and in no queue after the run."),
		},
	}
}

// outageTable lists the outages of a run, the worst first.
func outageTable(l locale.Language, run *results.Run) *doc.Table {
	table := &doc.Table{
		Caption:     l.Sprintf("Each outage"),
		TextColumns: 3,
		Head:        l.Headings("Outage for", "Where", "Events", "At", "Duration", "Missing"),
	}
	if len(run.Outages) > maxFaultRows {
		table.Caption = l.Sprintf("Outages (the worst %d; run.json has more)", maxFaultRows)
	}

	for _, o := range worstOutages(run.Outages) {
		hasLoss := o.Missing.IsPositive()
		table.AddIf(o.Open || hasLoss, outageClients(l, run, o), outagePlace(l, o), cmp.Or(outageEvents(l, run, o), locale.None),
			doc.Millis(o.AtMillis), lengthCell(o.Millis, o.Open), doc.CountIfKnown(o.Missing))
	}
	return table
}

// gapTable has the paths and the messages that each outage has affected.
func gapTable(l locale.Language, run *results.Run) *doc.Table {
	table := &doc.Table{
		Caption:     l.Sprintf("Gaps of the affected paths"),
		TextColumns: 1,
		Head:        l.Headings("Outage for", "At", "Paths", "Shortest", "Median", "Longest", "Failed", "Delayed"),
	}

	for _, o := range worstOutages(run.Outages) {
		if o.Gaps.Paths == 0 { // the timeline of an unfinished run has only the beginning of this outage
			continue
		}

		paths := doc.Int(o.Gaps.Paths).WithText(l.Sprintf("%d of %d", o.Gaps.Paths, o.PathsInUse))
		table.AddIf(o.Open, outageClients(l, run, o), doc.Millis(o.AtMillis), paths, lengthCell(o.Gaps.Shortest()),
			lengthCell(o.Gaps.Median()), lengthCell(o.Millis, o.Open), doc.Count(o.Failed), doc.Count(o.Delayed))
	}
	return table
}

// lengthCell returns the length of a gap, as a lower bound if it is open.
func lengthCell(millis int64, open bool) doc.Cell {
	return doc.Millis(millis).WithText(results.Outage{Millis: millis, Open: open}.Length())
}

func outageClients(l locale.Language, run *results.Run, o results.Outage) string {
	isOfOtherGroup := func(p results.OutagePlace) bool { return p.Group != o.Group }
	if o.Group == "" || len(run.Ledger.Groups) < 2 || slices.ContainsFunc(o.Places, isOfOtherGroup) {
		return l.Term(o.Clients)
	}
	return l.Sprintf("%s (%s)", l.Term(o.Clients), locale.Clean(o.Group))
}

// maxNamed is the number of brokers, queues or events that one cell names.
const maxNamed = 3

// outagePlace names the brokers of an outage, and the queues if only a few of one broker have waited.
func outagePlace(l locale.Language, o results.Outage) string {
	brokers := []string{l.Message(o.BrokerName())}
	var queues []string
	for _, place := range o.Places {
		brokers = appendNew(brokers, l.Message(results.Outage{Broker: place.Broker}.BrokerName()))
		for _, id := range place.Queues {
			queues = appendNew(queues, strconv.Itoa(id))
		}
	}

	switch {
	case len(brokers) > 1 || len(queues) == 0 || len(queues) > maxNamed:
		return listFew(l, brokers)
	case len(queues) == 1:
		return l.Sprintf("queue %s of %s", queues[0], brokers[0])
	}
	return l.Sprintf("queues %s of %s", listFew(l, queues), brokers[0])
}

// outageEvents names the events of an outage. Injected faults stand for the changes of the route that they cause.
func outageEvents(l locale.Language, run *results.Run, o results.Outage) string {
	var injected, observed []string
	for _, e := range o.Events {
		switch {
		case e.Fault != nil && uint(*e.Fault) < uint(len(run.Faults)):
			injected = appendNew(injected, present.FaultName(l, &run.Faults[*e.Fault]))
		case e.What == "down":
			observed = appendNew(observed, l.Sprintf("%s down", locale.Clean(e.Node)))
		case e.What == "unrouted":
			observed = appendNew(observed, l.Sprintf("%s not writable", locale.Clean(e.Node)))
		case e.What == "master":
			observed = appendNew(observed, l.Sprintf("new master of %s", locale.Clean(e.Node)))
		default:
			injected = appendNew(injected, eventName(l, results.Event{What: e.What, Target: e.Node, Group: e.Group}))
		}
	}

	if run.FaultOf(o) != nil {
		return listFew(l, injected)
	}
	return listFew(l, append(observed, injected...))
}

func appendNew(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

func listFew(l locale.Language, names []string) string {
	if len(names) > maxNamed {
		return l.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}

// worstOutages returns the outages for which a table has room, the worst first.
func worstOutages(outages []results.Outage) []results.Outage {
	worstFirst := slices.SortedStableFunc(slices.Values(outages), func(a, b results.Outage) int {
		switch {
		case a.IsWorse(b):
			return -1
		case b.IsWorse(a):
			return 1
		}
		return 0
	})
	return worstFirst[:min(len(worstFirst), maxFaultRows)]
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

	whole := g.visibleOutages(results.Consumers)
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

	shades = g.shadeParts(g.Lang.Sprintf("%s: cluster", name), chart.Cluster, all, outage.clusterPart)

	clientLabel := g.Lang.Sprintf("%s: client", name)
	if len(shades) > 0 { // the label before it has the name
		clientLabel = g.Lang.Sprintf("client")
	}

	return slices.Concat(shades,
		g.shadeParts(clientLabel, chart.Client, all, outage.clientPart),
		g.shadeParts(name, chart.Failure, all, outage.undividedPart))
}

func (o outage) clusterPart() (from, to float64) { return o.from, o.split }
func (o outage) clientPart() (from, to float64)  { return o.split, o.to }

// undividedPart returns the whole outage if the shares of cluster and client are not known, and otherwise nothing.
func (o outage) undividedPart() (from, to float64) {
	if math.IsNaN(o.split) {
		return o.from, o.to
	}
	return 0, 0
}

// shadeParts returns one shade with a band for a part of each outage, or none if no such part is within the charts.
func (g runReport) shadeParts(label string, style int, all []outage, part func(outage) (from, to float64)) []chart.Shade {
	shade := chart.Shade{Style: style, Opacity: 0.28}
	if style == chart.Client { // it is hatched too
		shade.Opacity /= 2
	}

	var sum float64
	var atLeast string
	for _, o := range all {
		from, to := part(o)
		isVisible := to > from && to > g.From && from < g.End // false for NaN
		if !isVisible {
			continue
		}

		shade.Boxes = append(shade.Boxes, chart.Box{From: from, To: to})
		sum += to - from
		if o.open && to == o.to {
			atLeast = "≥ "
		}
	}

	if len(shade.Boxes) == 0 {
		return nil
	}

	shade.Label = label + " " + atLeast + locale.Micros(math.Round(sum*1e6))
	if len(shade.Boxes) > 1 {
		shade.Label = g.Lang.Sprintf("%s in total", shade.Label)
	}
	return []chart.Shade{shade}
}

// newMarkers returns the faults, the returns of their nodes, the recoveries from outages and the events within the
// charts. If there are many, only the first of each kind is labelled.
func (g runReport) newMarkers(outages []outage, withRoutes bool) []chart.Marker {
	list := markerList{lang: g.Lang, from: g.From, end: g.End}
	list.addFaults(&g.Run)
	list.addEvents(&g.Run, withRoutes)
	for event := range g.liveEvents {
		list.addLiveEvent(event)
	}

	for _, o := range outages {
		if !o.open {
			list.add(results.LiveServed, g.Lang.Sprintf("recovered"), o.to)
		}
	}

	if len(list.markers) > maxMarkers {
		list.removeRepeatedLabels()
	}
	return list.markers
}

// markerList collects the markers between two times, in seconds since the start.
type markerList struct {
	lang      locale.Language
	from, end float64
	markers   []chart.Marker
	kinds     []string // of each marker
}

func (m *markerList) add(kind, label string, at float64) {
	if at >= m.from && at <= m.end {
		m.markers = append(m.markers, chart.Marker{Label: label, At: at})
		m.kinds = append(m.kinds, kind)
	}
}

func (m *markerList) addReturn(node string, atMillis int64) {
	m.add(results.LiveUndone, m.lang.Sprintf("%s back", m.lang.Term(node)), seconds(atMillis))
}

func (m *markerList) addFaults(run *results.Run) {
	for _, f := range run.Faults {
		m.add(f.Action, present.FaultName(m.lang, &f), seconds(f.AtMillis))
		if f.ForMillis > 0 {
			m.addReturn(cmp.Or(f.Node, f.Target), returnMillis(run, &f))
		}
	}
}

// returnMillis returns when the node of a fault served again. The fault's event lasts until then.
func returnMillis(run *results.Run, f *results.Fault) int64 {
	at := f.AtMillis + f.ForMillis
	for _, e := range run.Events {
		if e.What == f.Action && e.Target == f.Target && e.AtMillis <= f.AtMillis {
			at = max(at, e.AtMillis+e.TookMillis)
		}
	}
	return at
}

// addEvents adds the events other than faults.
func (m *markerList) addEvents(run *results.Run, withRoutes bool) {
	for _, e := range run.Events {
		isFault := func(f results.Fault) bool { return f.Action == e.What && f.Target == e.Target }
		if len(m.markers) < maxEvents && (withRoutes || e.What != "route") && !slices.ContainsFunc(run.Faults, isFault) {
			m.add(e.What, eventName(m.lang, e), seconds(e.AtMillis))
		}
	}
}

func (m *markerList) addLiveEvent(e results.LiveEvent) {
	switch {
	case e.Kind == results.LiveUndone:
		m.addReturn(e.Subject, e.AtMillis)
	case e.Kind == results.LiveFault, e.Kind == results.LiveAction && len(m.markers) < maxEvents:
		m.add(e.Action, eventName(m.lang, results.Event{What: e.Action, Target: e.Subject}), seconds(e.AtMillis))
	}
}

func (m *markerList) removeRepeatedLabels() {
	for i, kind := range m.kinds {
		if slices.Index(m.kinds, kind) < i {
			m.markers[i].Label = ""
		}
	}
}
