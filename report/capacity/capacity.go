// Package capacity presents a capacity search: the highest rate that met the thresholds, the bottleneck, and a
// sizing plan in which every value shows its formula, measurement and assumptions. It only formats a
// results.Capacity; package workloads/capacity runs the search.
package capacity

import (
	"cmp"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"gonum.org/v1/plot/plotter"

	"rmqbench/internal/tty"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// The outcomes of steps in capacity.json.
const (
	stepMet     = "met"
	stepMissed  = "missed"
	stepInvalid = "invalid"
	stepShort   = "short"

	stepInconclusive = "inconclusive"
)

// Summary returns at most 30 lines about a capacity search, for a terminal. They end with footer.
func Summary(c *results.Capacity, o tty.Options, footer ...string) string {
	v := newDocument(o.Lang, c)
	digest := doc.NewDigest(v, o)
	digest.Headlines(v.Headlines, len(v.Headlines))
	addCurve(digest, c)
	digest.Notes(doc.Essential, doc.Essential, append([]string{v.Summary}, v.Reasons...)...)
	digest.Findings(v.Findings[:min(1, len(v.Findings))]) // the others would displace the plan

	if plan := planSection(o.Lang, c); plan != nil {
		t := &doc.Table{TextColumns: 1, Head: []string{plan.Title}}
		for _, n := range plan.Notes {
			t.Add(n.Title)
		}
		digest.Table(plan.Title, t)
	}

	return digest.End(footer...)
}

// Markdown returns a capacity search as GitHub-flavoured Markdown.
func Markdown(c *results.Capacity, l locale.Language) string {
	return doc.Markdown(newDocument(l, c))
}

// Save writes the HTML page and the chart of a capacity search into dir. It returns the path of the page.
func Save(c *results.Capacity, dir string, l locale.Language) (string, error) {
	return doc.SavePage(dir, newDocument(l, c), c.Tool, chart.NonNil([]*chart.Chart{latencyChart(l, c)}))
}

// HTML writes the page of a capacity search.
func HTML(w io.Writer, c *results.Capacity, l locale.Language) error {
	return doc.WritePage(w, newDocument(l, c), c.Tool, chart.NonNil([]*chart.Chart{latencyChart(l, c)}))
}

// Conclusion returns how a search ended, for a list: as a colour, as a word, and with its highest rate.
func Conclusion(c *results.Capacity, l locale.Language) (status results.Status, word string, highest doc.Headline) {
	status, _, word, _ = describeVerdict(l, c)
	return status, word, newHeadlines(l, c)[0]
}

func newDocument(l locale.Language, c *results.Capacity) *doc.Document {
	document := &doc.Document{
		Lang:  l,
		Kind:  l.Sprintf("rmqbench capacity"),
		Title: l.Sprintf("Capacity of %s for %s", locale.Clean(c.Profile.Name), locale.Clean(c.Workload.Name)),
		Facts: []doc.Fact{
			{l.Sprintf("Thresholds"), locale.Clean(strings.Join(c.Thresholds, " · "))},
			{l.Sprintf("Driver"), locale.Clean(c.DriverLabel())},
			{l.Sprintf("Started"), c.Started.UTC().Format("2006-01-02 15:04:05 UTC")},
			{l.Sprintf("Steps"), strconv.Itoa(len(c.Steps))},
		},
		Headlines: newHeadlines(l, c),
		Charts:    []string{"capacity"},
	}

	document.Status, document.Mark, document.Verdict, document.Sentence = describeVerdict(l, c)
	document.Summary = describeBottleneck(l, c)
	document.Reasons = describeMoreBrokers(l, c)
	document.Findings = present.Findings(l, c.Findings)
	if c.Result.LowerBound && c.Result.Rate > 0 {
		document.Reasons = append(document.Reasons, l.Sprintf("This is a lower bound: the target may sustain more."))
	}

	document.Add(planSection(l, c), resourcesSection(l, c), stepsSection(l, c), machineSection(l, c), reproduceSection(l, c))
	return document
}

// describeVerdict describes the result of the search.
func describeVerdict(l locale.Language, c *results.Capacity) (status results.Status, mark, word, sentence string) {
	status, mark, word, sentence = describeEnd(l, c)
	switch result := c.Verdict(); {
	case !c.Violation.IsZero():
		violation := l.Sprintf("Messages were lost or damaged: %s.", l.Message(c.Violation))
		return results.Invalid, "✗", string(result), l.Paragraph(violation, sentence)
	case result == results.ResultInconclusive:
		return doc.StatusWarning, "?", string(result), sentence
	case result == results.ResultPass && c.SendsOnly:
		sentence = l.Paragraph(present.SendsOnly(l), sentence)
	}

	return status, mark, word, sentence
}

// describeEnd describes how the search ended.
func describeEnd(l locale.Language, c *results.Capacity) (status results.Status, mark, word, sentence string) {
	result := c.Result
	phase := locale.Clean(c.Phase)
	rate := locale.Rate(result.Rate)
	switch result.End {
	case "found":
		return results.Valid, "✓", l.Sprintf("Found"),
			l.Sprintf("In %s, the thresholds are met at up to %s, and missed at %s.", phase, rate, locale.Rate(result.Missed))
	case "max":
		return results.Valid, "✓", l.Sprintf("Found"),
			l.Sprintf("In %s, the thresholds are met at %s, the highest rate that was allowed.", phase, rate)
	case "unmeasurable":
		return results.Valid, "✓", l.Sprintf("Found"),
			l.Sprintf("In %s, the thresholds are met at %s; at %s nothing could be measured.",
				phase, rate, locale.Rate(result.Unmeasurable))
	case "none":
		return results.Invalid, "✗", l.Sprintf("No rate"), l.Sprintf("In %s, the thresholds are missed even at %s.", phase,
			locale.Rate(result.Missed))
	case "blind":
		return results.Invalid, "✗", l.Sprintf("Not measured"),
			l.Sprintf("In %s, nothing could be measured even at %s.", phase, locale.Rate(result.Unmeasurable))
	case "short":
		return results.Invalid, "✗", l.Sprintf("Not measured"), l.Sprintf("No step can be long enough to evaluate the thresholds.")
	}

	if result.Rate == 0 {
		return results.Incomplete, "…", l.Sprintf("Incomplete"), l.Sprintf("The search was aborted before any rate met the thresholds.")
	}

	return results.Incomplete, "…", l.Sprintf("Incomplete"),
		l.Sprintf("The search was aborted: in %s, the thresholds have been met at %s so far.", phase, rate)
}

func newHeadlines(l locale.Language, c *results.Capacity) []doc.Headline {
	result := c.Result
	top := doc.Headline{
		Label: l.Sprintf("Highest rate"),
		Value: locale.None,
		Note:  l.Sprintf("of messages in %s", locale.Clean(c.Phase)),
	}

	if result.Rate > 0 {
		top.Value = locale.Rate(result.Rate)
		if result.LowerBound {
			top.Value = "≥ " + top.Value
		}

		if result.Held {
			top.Note = l.Sprintf("in %s, confirmed by a longer run", locale.Clean(c.Phase))
		} else {
			top.Note = l.Sprintf("in %s, not yet confirmed by a longer run", locale.Clean(c.Phase))
		}
	}

	of := c.LimitingLatency()
	latency := doc.Headline{Label: latencyName(l, of), Value: locale.None}
	if s := c.PlanStep(); s != nil {
		latency.Value, latency.Note = present.Latency(l, of.Operation, of.Of(s), of.Metric).Text, l.Sprintf("at that rate")
		if of.Bound > 0 {
			latency.Note += l.Sprintf("; limit %s", locale.Micros(of.Bound))
		}
		top.Note += l.Sprintf("; throughput %s", locale.Rate(s.Achieved))
	}

	brokers := doc.Headline{Label: l.Sprintf("Brokers"), Value: locale.None, Note: l.Sprintf("no rate was found to plan with")}
	if p := c.Plan; p != nil {
		brokers.Value = formatNodes(l, p, 1)
		brokers.Note = l.Sprintf("for %s: %d with %s headroom, plus one spare", locale.Rate(p.Target), p.Needed,
			locale.Percent(c.Inputs.Headroom))
		if p.MaxBrokers > p.Brokers {
			brokers.Note += l.Sprintf("; up to %d in all, because the runs varied", p.MaxBrokers)
		}
		if p.Needed > c.Brokers {
			brokers.Note += l.Sprintf("; extrapolated from %s", l.Plural(int64(max(1, c.Brokers)), "broker"))
		}
	} else if !c.NoPlan.IsZero() {
		brokers.Note = l.Message(c.NoPlan)
	}

	return []doc.Headline{top, latency, kneeHeadline(l, c), brokers}
}

// formatNodes returns the range of a plan's nodes, if each broker has that many replicas.
func formatNodes(l locale.Language, p *results.CapacityPlan, replicas int) string {
	low := strconv.Itoa(p.MinBrokers * replicas)
	high := strconv.Itoa(max(p.Brokers, p.MaxBrokers) * replicas)
	if p.UpperBound {
		return l.Sprintf("at most %s", high)
	} else if p.MinBrokers < p.MaxBrokers {
		return l.Sprintf("%s to %s", low, high)
	}
	return high
}

// latencyName names a latency of a search: "p99 send latency".
func latencyName(l locale.Language, of results.CapacityLatency) string {
	metric := locale.Clean(of.Metric)
	switch of.Operation {
	case results.OpReceive:
		return l.Sprintf("%s receive latency", metric)
	case results.OpReply:
		return l.Sprintf("%s reply latency", metric)
	case results.OpDelivery:
		return l.Sprintf("%s delivery latency", metric)
	}

	return l.Sprintf("%s send latency", metric)
}

// stepsSection lists every run, including invalid ones.
func stepsSection(l locale.Language, c *results.Capacity) *doc.Section {
	of := c.LimitingLatency()
	table := doc.Table{
		Caption:     l.Sprintf("All runs in chronological order, with their %s", latencyName(l, of)),
		TextColumns: 1,
		Head:        l.Headings("Run", "Offered", "Throughput", "p50", "", "Result"),
	}

	table.Head[4] = locale.Clean(of.Metric)
	if of.Metric == "p50" {
		table.Head[4] = "p90"
	}

	for _, s := range c.Steps {
		name := locale.Clean(s.Dir)
		if s.Hold {
			name = l.Sprintf("%s, hold", name)
		}
		table.AddIf(s.Outcome != stepMet, name, doc.Rate(s.Rate), doc.Rate(s.Achieved),
			present.Latency(l, of.Operation, of.Of(&s), table.Head[3]), present.Latency(l, of.Operation, of.Of(&s), table.Head[4]),
			doc.Prose(outcomeText(l, s)))
	}

	if len(table.Rows) == 0 {
		return &doc.Section{ID: "runs", Title: l.Sprintf("Runs"), Lead: []string{l.Sprintf("No run finished.")}, Brief: true}
	}

	return &doc.Section{
		ID:     "runs",
		Title:  l.Sprintf("Runs"),
		Brief:  true,
		Tables: []doc.Table{table},
		Lead: []string{
			l.Sprintf("A rate passes once it was met one time more than missed, and fails once it was missed two times more " +
				"than met. An invalid run says nothing about the target and is repeated. Each run is stored in the directory of its name.")},
	}
}

func outcomeText(l locale.Language, s results.CapacityStep) string {
	word := map[string]string{stepMet: l.Sprintf("✓ met"), stepMissed: l.Sprintf("✗ missed"), stepInvalid: l.Sprintf("– invalid"),
		stepShort: l.Sprintf("– too short"), stepInconclusive: l.Sprintf("? not proven")}[s.Outcome]
	if s.Reason.IsZero() {
		return word
	}
	return l.Sprintf("%s: %s", word, l.Message(s.Reason.Problem()))
}

func machineSection(l locale.Language, c *results.Capacity) *doc.Section {
	e := c.Environment
	if e.Cores == 0 {
		return nil
	}

	return &doc.Section{
		ID:    "machine",
		Title: l.Sprintf("Machine"),
		Facts: []doc.Fact{
			{l.Sprintf("CPU"), locale.Clean(e.CPU)}, {l.Sprintf("Cores"), strconv.Itoa(e.Cores)}, {l.Sprintf("Memory"),
				present.Memory(l, e.MemoryBytes)},
			{l.Sprintf("System"), locale.Clean(e.OS)}, {l.Sprintf("Kernel"), locale.Clean(e.Kernel)},
			{l.Sprintf("File system"), present.OrUnknown(l, e.Filesystem)},
		},
	}
}

// reproduceSection shows the command that repeats the search.
func reproduceSection(l locale.Language, c *results.Capacity) *doc.Section {
	words := []string{"rmqbench", "capacity", c.Workload.File, "--profile", present.ProfileArg(c.Profile), "--driver", c.Driver}
	words = append(words, present.FleetArgs(c.Generators, c.Image)...)
	for _, o := range c.Thresholds {
		words = append(words, "--threshold", o)
	}

	for _, s := range c.Workload.Set.Strings() {
		words = append(words, "--set", s)
	}

	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	length := func(seconds float64) string { return time.Duration(seconds * float64(time.Second)).String() }
	if c.MaxRate > 0 {
		words = append(words, "--max-rate", number(c.MaxRate)+"/s")
	}
	if c.Inputs.Target > 0 {
		words = append(words, "--target", number(c.Inputs.Target)+"/s")
	}

	words = append(words, "--tolerance", number(c.Tolerance), "--headroom", number(c.Inputs.Headroom),
		"--retention", length(c.Inputs.Retention), "--backlog", number(c.Inputs.Backlog), "--outage", length(c.Inputs.Outage))
	s := &doc.Section{
		ID:    "reproduce",
		Title: l.Sprintf("How to reproduce this search"),
		Code:  []doc.Code{{Title: l.Sprintf("Command"), Text: present.Command(words)}},
	}
	if took := c.Finished.Sub(c.Started); took > 0 { // negative until the search has ended
		s.Lead = []string{l.Sprintf("It took %s.", locale.LongDuration(took))}
	}

	return s
}

// rateLatency has the latencies at one rate.
type rateLatency struct {
	rate     float64
	p50, at  float64 // µs, from one run; at is the percentile of the threshold
	min, max float64 // of at, over all valid runs at the rate
	planned  bool    // the plan is based on this run
}

// latencyCurve returns the latencies of the valid steps by rate. Percentiles are never averaged: of several
// runs at one rate it takes the median run (the slower of two), and at the resulting rate the run that the plan
// is based on.
func latencyCurve(c *results.Capacity) []rateLatency {
	byRate := map[float64][]rateLatency{}
	result := c.PlanStep()
	of := c.LimitingLatency()
	for _, s := range c.Steps {
		median := of.Of(&s).P50
		top, ok := of.Of(&s).Value(of.Metric)
		if s.Outcome == stepInvalid || median == nil || !ok || math.IsInf(top, 1) {
			continue
		}
		byRate[s.Rate] = append(byRate[s.Rate],
			rateLatency{rate: s.Rate, p50: float64(*median), at: top, planned: result != nil && s.Dir == result.Dir})
	}

	var all []rateLatency
	for _, rate := range slices.Sorted(maps.Keys(byRate)) {
		runs := byRate[rate]
		slices.SortFunc(runs, func(a, b rateLatency) int { return cmp.Compare(a.at, b.at) })
		p := runs[len(runs)/2]
		if i := slices.IndexFunc(runs, func(r rateLatency) bool { return r.planned }); i >= 0 {
			p = runs[i]
		}

		p.min = runs[0].at
		p.max = runs[len(runs)-1].at
		all = append(all, p)
	}

	return all
}

// latencyChart draws rate against latency, with the outcome of each run, the latency limit and the rate that was
// found. It returns nil if nothing was measured.
func latencyChart(l locale.Language, c *results.Capacity) *chart.Chart {
	curve := latencyCurve(c)
	if len(curve) == 0 {
		return nil
	}

	of := c.LimitingLatency()
	high := chart.Series{Label: locale.Clean(of.Metric), Style: chart.StatisticStyle(of.Metric)}
	low := chart.Series{Label: "p50", Style: chart.StatisticStyle("p50")}
	for _, p := range curve {
		high.Points = append(high.Points, plotter.XY{X: p.rate, Y: max(1, p.at)})
		low.Points = append(low.Points, plotter.XY{X: p.rate, Y: max(1, p.p50)})
	}

	ch := &chart.Chart{Name: "capacity", Title: l.Sprintf("%s by offered rate", latencyName(l, of)), Series: []chart.Series{high}}
	if of.Metric != "p50" {
		ch.Series = append(ch.Series, low)
	}

	from, to := rateRange(c)

	for _, kind := range []struct {
		outcome, label string
		style          int
	}{
		{stepMet, l.Sprintf("thresholds met"), chart.Met}, {stepMissed, l.Sprintf("thresholds missed"), chart.Failure},
		{stepInvalid, l.Sprintf("invalid"), chart.Invalid}, {stepInconclusive, l.Sprintf("inconclusive"), chart.Invalid},
	} {
		dots := chart.Series{Label: kind.label, Style: kind.style, Dots: true, Large: true}
		for _, s := range c.Steps {
			if v, ok := of.Of(&s).Value(of.Metric); ok && !math.IsInf(v, 1) && s.Outcome == kind.outcome {
				dots.Points = append(dots.Points, plotter.XY{X: s.Rate, Y: max(1, v)})
			}
		}

		if len(dots.Points) > 0 {
			ch.Series = append(ch.Series, dots)
		}
	}

	if of.Bound > 0 {
		ch.Series = append(ch.Series, chart.Series{
			Label:  l.Sprintf("limit on %s", locale.Clean(of.Metric)),
			Style:  chart.Reference,
			Points: plotter.XYs{{X: from, Y: of.Bound}, {X: to, Y: of.Bound}},
		})
	}

	if knee, _, ok := kneeRange(c); ok {
		ch.Series = append(ch.Series,
			chart.Series{
				Label:  l.Sprintf("knee at %s", locale.Rate(knee.rate)),
				Style:  chart.Reference,
				Dots:   true,
				Rings:  true,
				Points: plotter.XYs{{X: knee.rate, Y: max(1, knee.at)}},
			})
	}

	if c.Result.Rate > 0 {
		ch.Markers = []chart.Marker{{At: c.Result.Rate, Label: l.Sprintf("highest rate %s", locale.Rate(c.Result.Rate))}}
		ch.Shades = []chart.Shade{{
			Label:   l.Sprintf("rates that meet the thresholds"),
			Style:   chart.Met,
			Opacity: 0.12,
			Boxes:   []chart.Box{{From: from, To: c.Result.Rate}},
		}}
	}

	ch.X = func(ticks int) chart.Scale { return chart.RateScale(from, to, ticks) }
	ch.Y = chart.LatencyScale(chart.Range(ch.Series))
	ch.Description = chart.Describe(l, ch.Series[:1], locale.Micros)
	return ch
}

// rateRange returns the range of all rates that were tried, with some room.
func rateRange(c *results.Capacity) (from, to float64) {
	from = math.Inf(1)
	for _, s := range c.Steps {
		from = min(from, s.Rate)
		to = max(to, s.Rate)
	}
	return from / 1.1, to * 1.1
}

// addCurve draws one latency bar for each rate, and marks the limit and the knee. The logarithmic scale spans a
// factor of at least 100, so that small differences are not exaggerated.
func addCurve(d *doc.Digest, c *results.Capacity) {
	o := d.Options
	all := latencyCurve(c)
	room := o.Columns() - 44
	if len(all) < 2 || room < 8 {
		return
	}

	low := math.Inf(1)
	high := 1.
	for _, p := range all {
		low = min(low, max(1, p.at))
		high = max(high, p.at)
	}

	l := o.Lang
	of := c.LimitingLatency()
	title := l.Sprintf("%s by offered rate (logarithmic)", latencyName(l, of))
	if of.Bound > 0 {
		title += l.Sprintf("; limit %s", locale.Micros(of.Bound)) + " ┊"
		low = min(low, max(1, of.Bound))
		high = max(high, of.Bound)
	}

	length := func(us float64) int {
		return 1 + int(math.Round(float64(room-1)*math.Log(max(1, us)/low)/math.Log(max(100, high/low))))
	}

	d.Block(l.Sprintf("Rates"), true)
	d.Lines(doc.Essential, o.Paint(tty.Bold, tty.Truncate(title, o.Columns())))

	knee, _, bends := kneeRange(c)
	for _, p := range all {
		bar := strings.Repeat("█", length(p.at))
		rank := doc.Detail
		if of.Bound > 0 && p.at > of.Bound {
			bar = o.Paint(tty.Bad, bar)
			rank = doc.Failure
		} else if of.Bound > 0 {
			bar = tty.Pad(bar, length(of.Bound)) + "┊"
		}

		if p.rate == c.Result.Rate {
			bar += " ← " + l.Lower(l.Sprintf("Highest rate"))
			rank = doc.Essential
		}
		if bends && p.rate == knee.rate {
			bar += " ← " + l.Lower(l.Sprintf("Knee"))
			rank = doc.Essential
		}

		d.Lines(rank, tty.Pad(locale.Rate(p.rate), -11)+tty.Pad(locale.Micros(p.at), -9)+" "+bar)
	}
}
