package report

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func warnClosedLoops(l locale.Language, phases []results.Phase) []string {
	var names []string
	for _, p := range phases {
		if p.Closed {
			names = append(names, locale.Clean(p.Name))
		}
	}

	if len(names) == 0 {
		return nil
	}

	return []string{
		l.Sprintf("Closed loop (%s): each sender waits for a response before it sends again, so a slow cluster gets fewer "+
			"requests. Latency is measured from the call and omits queueing delay (coordinated omission). Do not compare it "+
			"with an open loop.", l.List(names)),
	}
}

// groupOperations returns the per-group operations with a name.
func groupOperations(p results.Phase, name string) []results.Operation {
	return slices.DeleteFunc(slices.Clone(p.Operations), func(o results.Operation) bool { return o.Name != name || o.Group == "" })
}

func groupNames(run *results.Run, name string) []string {
	var out []string
	for _, o := range run.Operations {
		if o.Name == name && o.Group != "" && !slices.Contains(out, o.Group) {
			out = append(out, o.Group)
		}
	}
	return out
}

// groupsSection shows the metrics of each group, if there is more than one.
func groupsSection(l locale.Language, rec *results.Record) *doc.Section {
	section := &doc.Section{
		ID:    "groups",
		Title: l.Sprintf("By group"),
		Brief: true,
		Lead: []string{
			l.Sprintf("The same messages as above, by producer group and by consumer group. " +
				"Latencies count from the intended send time.")},
	}

	for _, kind := range []struct{ op, caption, planned string }{
		{results.OpSend, l.Sprintf("Sent, by producer group"), l.Sprintf("Planned")},
		{results.OpReceive, l.Sprintf("Received, by consumer group"), l.Sprintf("Expected")},
		{results.OpReply, l.Sprintf("Replies, by producer group"), l.Sprintf("Requested")},
	} {
		if len(groupNames(&rec.Run, kind.op)) > 1 {
			section.Tables = append(section.Tables, groupTables(l, rec, kind.op, kind.caption, kind.planned)...)
		}
	}

	return section.With()
}

// groupTables returns the counts and rates of an operation by group, and its latencies.
func groupTables(l locale.Language, rec *results.Record, op, caption, planned string) []doc.Table {
	table := doc.Table{
		Caption:     caption,
		TextColumns: 2,
		Head:        l.Headings("Phase", "Group", "", "Done", "Errors", "Offered/s", "Done/s", "MB/s"),
	}

	times := latencyTable(l, rec, l.Sprintf("%s: latency", caption), table.Head[1])
	table.Head[2] = planned
	times.Collapsed = true

	for _, p := range rec.Run.Phases {
		for _, o := range groupOperations(p, op) {
			bad := o.Failures()
			want := doc.Count(o.Planned).If(knowsPlanned(&o))
			table.AddIf(bad > 0, phaseName(l, p), locale.Clean(o.Group), want, doc.Count(o.Count+o.OneWay), doc.Count(bad),
				offeredRate(p, &o), ratePerSecond(o.Rate).If(!o.IsOneWay()), megabytesCell(&o))
			addLatency(l, rec, &times, o.Name, o.Latency, phaseName(l, p), locale.Clean(o.Group))
		}
	}

	if op == results.OpReceive { // deliveries have no errors
		table.DeleteColumns(4, 5)
	}
	return []doc.Table{table, times}
}

// prioritiesSection shows the end-to-end latency of each priority, the highest first.
func prioritiesSection(l locale.Language, rec *results.Record) *doc.Section {
	t := latencyTable(l, rec, l.Sprintf("From the intended send time to the consumer"), l.Headings("Priority", "Received")...)
	t.TextColumns--

	for _, p := range rec.Run.Phases {
		if o := present.Operation(p, results.OpReceive); o != nil {
			for _, one := range slices.Backward(o.Priorities) {
				addLatency(l, rec, &t, o.Name, one.Latency, phaseName(l, p), strconv.Itoa(one.Priority), doc.Count(one.Latency.Count))
			}
		}
	}

	return doc.Section{
		ID:    "priorities",
		Title: l.Sprintf("By priority"),
		Brief: true,
		Lead: []string{
			l.Sprintf("Priorities take effect only while messages wait in the broker. " +
				"Messages that were never received have no latency.")},
	}.With(t)
}

func replySection(l locale.Language, rec *results.Record) *doc.Section {
	section := &doc.Section{
		ID:     "replies",
		Title:  l.Sprintf("Requests and replies"),
		Brief:  true,
		Charts: []string{"reply"},
		Lead: []string{
			l.Sprintf("From the intended time of a request until its reply arrived. This includes both trips through the " +
				"broker and the work of the consumer that replied.")},
	}

	got := doc.Table{
		Caption:     l.Sprintf("Requests"),
		TextColumns: 1,
		Head:        l.Headings("Phase", "Requested", "Replied", "No reply", "Offered/s", "Replies/s"),
	}

	lat := latencyTable(l, rec, l.Sprintf("Reply latency, from the intended time of the request"))
	for _, p := range rec.Run.Phases {
		if o := present.Operation(p, results.OpReply); o != nil {
			missing := max(0, o.Planned-o.Count)
			got.AddIf(missing > 0, phaseName(l, p), doc.Count(o.Planned), doc.Count(o.Count), doc.Count(missing),
				offeredRate(p, o), ratePerSecond(o.Rate))
			addLatency(l, rec, &lat, o.Name, o.Latency, phaseName(l, p))
		}
	}

	return section.With(got, lat)
}

func deliverySection(g runReport) *doc.Section {
	l, run := g.Lang, &g.Run
	section := &doc.Section{
		ID:     "delivery",
		Title:  l.Sprintf("Precision of delayed messages"),
		Brief:  true,
		Charts: []string{"delivery"},
		Lead: []string{
			l.Sprintf("Lateness is the time from when a message was due until the consumer received it. Early messages are " +
				"counted separately and excluded from the percentiles.")},
	}

	table := doc.Table{
		Caption:     l.Sprintf("Delayed messages"),
		TextColumns: 2,
		Head:        l.Headings("Phase", "Group", "Delivered", "Early"),
	}
	late := latencyTable(l, g.Record, l.Sprintf("How late messages were delivered"), table.Head[1])
	known := !run.CannotTellEarly()
	add := func(p results.Phase, group string, o *results.Operation) {
		table.AddIf(known && countEarly(o) > 0, phaseName(l, p), group, doc.Count(o.Count), doc.Count(countEarly(o)).If(known))
		addLatency(l, g.Record, &late, o.Name, o.Latency, phaseName(l, p), group)
	}

	var early int64
	for _, p := range run.Phases {
		all := groupOperations(p, results.OpDelivery)
		if o := present.Operation(p, results.OpDelivery); o != nil {
			add(p, l.Sprintf("all"), o)
			early += countEarly(o)
		}
		if len(all) < 2 {
			continue
		}

		for i := range all {
			add(p, locale.Clean(all[i].Group), &all[i])
		}
	}

	early = max(early, run.Ledger.Early)
	if known && early > 0 {
		section.Caveats = append(section.Caveats, l.Sprintf("%s arrived too early.", l.Plural(early, "message")))
		if by := results.LatencyOf(g.Histogram(results.LogEarly, nil)); by.Count > 0 {
			section.Caveats = append(section.Caveats, l.Sprintf("They were early by %s at most, p50 %s, p99 %s.",
				locale.Micros(by.Max), present.OptionalMicros(by.P50), present.OptionalMicros(by.P99)))
		}
	}

	return section.With(table, late)
}

// countEarly counts the deliveries that arrived before they were due, and so have no lateness.
func countEarly(o *results.Operation) int64 { return max(o.NegativeTime, o.Count-o.Latency.Count, 0) }

func catchUpSection(l locale.Language, run *results.Run) *doc.Section {
	table := doc.Table{
		Caption:     l.Sprintf("Backlogs at the start of a phase"),
		TextColumns: 1,
		Head:        l.Headings("Phase", "Backlog", "Caught up", "Received", "Drained/s", "Sent/s"),
	}

	for _, p := range run.Phases {
		c := p.CatchUp
		if c == nil {
			continue
		}

		after := doc.Plain(l.Sprintf("✗ not in this phase"))
		if c.Millis >= 0 {
			after = doc.Millis(c.Millis)
		}

		sent := doc.NoValue
		if o := present.Operation(p, results.OpSend); o != nil {
			sent = ratePerSecond(o.Rate)
		}

		table.AddIf(c.Millis < 0, phaseName(l, p), doc.Count(c.Backlog), after, doc.Count(c.Received), ratePerSecond(c.Rate), sent)
	}

	return doc.Section{
		ID:     "catch-up",
		Title:  l.Sprintf("Catching up"),
		Brief:  true,
		Charts: []string{"backlog"},
		Lead: []string{
			l.Sprintf("The backlog counts the messages that were acknowledged and due, but not yet received, when a phase " +
				"began. “Caught up” is how long the consumers needed for it. The drain rate is that of the slowest group. It " +
				"counts all first deliveries in that time, including those of new messages, so the backlog shrank by the drain " +
				"rate minus the send rate.")},
	}.With(table)
}

// knowsPlanned reports whether o.Planned is known. It is not for a group whose filter only the broker can evaluate.
func knowsPlanned(o *results.Operation) bool { return o.Planned != 0 || o.Count == 0 }

// offeredRate returns the offered rate without its unit.
func offeredRate(p results.Phase, o *results.Operation) doc.Cell {
	return ratePerSecond(present.OfferedRate(p, o)).If(knowsPlanned(o))
}

func phaseName(l locale.Language, p results.Phase) string {
	name := locale.Clean(p.Name)
	if p.Warmup && !strings.Contains(strings.ToLower(p.Name), "warm") {
		name = l.Sprintf("%s (warm-up)", name)
	}
	if p.Closed {
		name = l.Sprintf("%s (closed loop)", name)
	}
	return name
}

func phasesSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	section := &doc.Section{
		ID:     "phases",
		Title:  l.Sprintf("Phases"),
		Brief:  true,
		Charts: []string{"rate", "latency", "throughput", "errors"},
	}

	sent := doc.Table{
		Caption:     l.Sprintf("Sent"),
		TextColumns: 1,
		Head:        l.Headings("Phase", "Planned", "Acked", "Errors", "Offered/s", "Acked/s", "MB/s"),
	}

	intended := latencyTable(l, rec, l.Sprintf("Send latency, from the intended time"))
	service := latencyTable(l, rec, l.Sprintf("Send service time (from the actual call)"))
	failed := latencyTable(l, rec, l.Sprintf("Latency of sends with an error"))
	service.Collapsed = true
	failed.Collapsed = true
	kind := doc.Table{Caption: l.Sprintf("Errors"), TextColumns: 3, Head: l.Headings("Phase", "Outcome", "Kind", "Count", "Share")}
	if run.Ledger.RolledBack > 0 { // the ledger counts these apart from the acknowledged ones
		sent.Head[slices.Index(sent.Head, l.Sprintf("Acked"))] = l.Sprintf("Acked or rolled back")
	}

	var failures int64
	for _, p := range run.Phases {
		o := present.Operation(p, results.OpSend)
		if o == nil {
			continue
		}

		bad := o.Failures()
		sent.AddIf(bad > 0, phaseName(l, p), doc.Count(o.Planned), doc.Count(o.Count), doc.Count(bad),
			ratePerSecond(present.OfferedRate(p, o)), ratePerSecond(o.Rate).If(!o.IsOneWay()), megabytesCell(o))
		if !o.IsOneWay() {
			addLatency(l, rec, &intended, o.Name, o.Latency, phaseName(l, p))
			addLatency(l, rec, &service, o.Name, o.ServiceTime, phaseName(l, p))
		}
		if o.ErrorLatency.Count > 0 {
			addLatency(l, rec, &failed, o.Name, o.ErrorLatency, phaseName(l, p))
		}

		addErrorKinds(l, &kind, p, o)
		failures += o.Latency.Failed
	}

	if len(sent.Rows) == 0 {
		section.Lead = []string{l.Sprintf("No messages were sent.")}
		return section
	}

	belongs := l.Sprintf("Counts and latencies refer to the messages that were due in a phase. Acked/s is the " +
		"throughput: the acknowledgements received during the phase, divided by its length.")
	if rec.Recovered {
		belongs = l.Sprintf("The run ended before it saved its summary. These results come from the timeline and the " +
			"histogram logs, which count a message in the phase in which its response arrived.")
	}

	section.Lead = append(section.Lead,
		l.Paragraph(belongs, l.Sprintf("A dash means that there are too few samples for the percentile.")))
	if failures > 0 {
		section.Lead = append(section.Lead,
			l.Sprintf("Messages with an error rank as slower than all others. A percentile that falls among them is shown as n/a."))
	}

	section.Caveats = warnClosedLoops(l, run.Phases)
	section.AddTables(sent, kind, intended, service, failed)
	return section
}

// ratePerSecond returns a rate without its unit, for a column whose heading has it.
func ratePerSecond(v float64) doc.Cell {
	return doc.Number(strings.TrimSuffix(locale.Rate(v), "/s"), v)
}

func addErrorKinds(l locale.Language, t *doc.Table, p results.Phase, o *results.Operation) {
	outcomes := map[results.ErrorClass]string{
		results.ErrorFailed: l.Sprintf("Failed"), results.ErrorUnknown: l.Sprintf("Unknown"),
		results.ErrorDropped: l.Sprintf("Dropped"), "": locale.None,
	}
	for _, k := range slices.Sorted(maps.Keys(o.Errors)) {
		if n := o.Errors[k]; n > 0 {
			t.Add(phaseName(l, p), outcomes[results.OutcomeOf(k)], l.Term(k), doc.Count(n),
				doc.Percent(float64(n)/float64(max(o.Planned, n))))
		}
	}
}

// megabytesCell returns the byte rate of an operation for a column of MB/s.
func megabytesCell(o *results.Operation) doc.Cell {
	v, ok := o.ByteRate()
	return doc.Number(strings.TrimSuffix(locale.ByteRate(v), " MB/s"), v).If(ok)
}

// percentileColumns returns the usual percentiles and those that were asked for. A table with more columns than
// the phase before them has no room for p90.
func percentileColumns(rec *results.Record, before int) []string {
	names := append([]string{"p50", "p95", "p99", "p99.9"}, rec.Percentiles...)
	if before == 1 {
		names = append(names, "p90")
	}
	return results.SortPercentiles(names)
}

// latencyTable returns a table whose rows are named by the phase and by further columns.
func latencyTable(l locale.Language, rec *results.Record, caption string, further ...string) doc.Table {
	head := append(l.Headings("Phase"), further...)
	return doc.Table{
		Caption:     caption,
		TextColumns: len(head),
		Head:        slices.Concat(head, percentileColumns(rec, len(head)), l.Headings("Max", "Mean")),
	}
}

// addLatency adds a row to a latencyTable, after the cells that name it. Only the first value that errors have
// taken away says so, which keeps the row narrow.
func addLatency(l locale.Language, rec *results.Record, t *doc.Table, op string, of results.Latency, row ...any) {
	explained := false
	for _, name := range append(percentileColumns(rec, len(row)), "max", "mean") {
		cell := present.Latency(l, op, &of, name)
		if explained && of.AmongFailures(name) {
			cell = doc.Plain(l.Sprintf("n/a"))
		}
		row = append(row, cell)
		explained = explained || of.AmongFailures(name)
	}

	t.Add(row...)
}

func endToEndSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	section := &doc.Section{ID: "end-to-end", Title: l.Sprintf("End to end"), Brief: true, Charts: []string{"end-to-end", "lag"}}

	got := doc.Table{
		Caption:     l.Sprintf("Received"),
		TextColumns: 1,
		Head:        l.Headings("Phase", "Expected", "Received", "Not received", "Offered/s", "Received/s", "MB/s"),
	}

	lat := latencyTable(l, rec, l.Sprintf("From the intended send time to the consumer"))
	for _, p := range run.Phases {
		if o := present.Operation(p, results.OpReceive); o != nil {
			n, _ := p.Missing(o.Name, "")
			missing := doc.Count(n).If(n > 0 || o.Count <= o.Planned) // otherwise the expected count is incomplete
			got.AddIf(n > 0, phaseName(l, p), doc.Count(o.Planned), doc.Count(o.Count), missing, offeredRate(p, o),
				ratePerSecond(o.Rate), megabytesCell(o))
			addLatency(l, rec, &lat, o.Name, o.Latency, phaseName(l, p))
		}
	}

	section.Lead = []string{
		l.Sprintf("Expected counts the acknowledged messages, and others that turned out to be stored, once for each consumer group."),
	}
	if run.Ledger.ConsumesOnly {
		section.Lead = []string{
			l.Sprintf("A message belongs to the phase in which it was received. Only the messages of an rmqbench run have a latency."),
		}
		got = *consumptionRows(l, run)
		got.Caption = l.Sprintf("Received")
	}

	return section.With(got, lat)
}

func percentileSection(g runReport) *doc.Section {
	if len(g.sampledDistributions()) == 0 {
		return nil
	}

	return &doc.Section{
		ID:     "percentiles",
		Title:  g.Lang.Sprintf("Latency distribution"),
		Charts: []string{"percentiles", "histogram", "heatmap-send", "heatmap-end-to-end"},
		Lead: []string{
			g.Lang.Sprintf(
				"The axis is logarithmic in the tail, so each additional nine is equally wide. Where the latency from the " +
					"intended time rises above the service time, messages waited before they were sent.")},
	}
}
