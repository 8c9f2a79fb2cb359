package report

import (
	"slices"
	"strings"

	"rmqbench/results"
)

// view is a report without a format: the answer first, then sections. Text, Markdown
// and HTML are three ways to write it.
type view struct {
	Lang       Language
	Brand      string // what kind of page it is
	Title      string // workload and target
	Facts      []fact
	Status     results.Status
	Mark       string // a sign beside the word, so that colour is not alone
	Word       string
	Sentence   string
	Reasons    []string
	Thresholds *table
	Failures   *table // those of Thresholds that failed
	Passed     string // "All 2 thresholds passed."
	Failed     bool
	Numbers    []number
	Figure     string // of the first screen
	Beside     string // other files in the folder of the page
	Sections   []section
}

// number is one of the three figures of the first screen.
type number struct {
	Label, Value, Note string
	Bad                bool
}

type fact struct{ Name, Value string }

// section is one part of a report.
type section struct {
	ID, Title string
	Lead      []string // paragraphs
	Mind      []string // paragraphs that the short forms have too
	Tables    []table
	Figures   []string // names
	Facts     []fact
	Notes     []note
	Code      []code
	Brief     bool // the short forms for terminals have it too
}

// note explains one thing: a title, and what there is to say about it.
type note struct {
	Title string
	Facts []fact
}

// code is text to be copied.
type code struct {
	Title, Text string
	Folded      bool
}

// table has a head and rows; the first Left columns are text, the others numbers.
type table struct {
	Caption string
	Left    int
	Head    []string
	Rows    []row
	Folded  bool // closed on a page until the reader opens it
	Quiet   bool // caption and head are for screen readers only
}

type row struct {
	Cells []string
	Links []string // of each cell: the page that it leads to; missing or "": none
	Heat  []int    // of each cell: its shade, 1 to 5; nil or 0: none
	Bad   bool     // needs the reader's attention; a word in the row says why
}

func (t *table) add(cells ...string) { t.Rows = append(t.Rows, row{Cells: cells}) }

func (t *table) addIf(bad bool, cells ...string) {
	t.Rows = append(t.Rows, row{Cells: cells, Bad: bad})
}

// newView makes the report of a run.
func newView(g *gathered) *view {
	l, rec, run := g.l, g.rec, &g.rec.Run
	v := &view{
		Lang: l, Brand: l.say("rmqbench report"),
		Title: l.say("%[1]s against %[2]s", clean(run.Workload.Name), clean(run.Profile.Name)),
		Facts: headFacts(l, run), Status: run.Verdict.Status, Reasons: sentences(l, run.Verdict.Reasons),
		Numbers: numbers(l, rec), Figure: "latency",
		Beside: l.say("The figures are in run.json, the histograms in the *.hlog files beside this page."),
	}
	v.Mark, v.Word, v.Sentence = verdict(l, run)
	v.Thresholds, v.Passed, v.Failed = thresholds(l, run)
	if rec.Recovered && v.Thresholds == nil {
		v.Passed = l.say("The thresholds were not judged: the run did not reach its end.")
	}
	if run.Shard != nil { // it only has its share, and may have received messages of others
		v.Thresholds, v.Failed = nil, false
		v.Passed = l.say("The thresholds are for the whole load: `rmqbench merge` judges them.")
	}
	v.Failures = badRows(v.Thresholds)
	if v.Status == results.Valid && (v.Failed || lostNumber(l, rec).Bad) { // green would say that all is well
		v.Status = plainStatus
	}
	for _, s := range []*section{
		thresholdsSection(l, v.Thresholds), phasesSection(l, rec), groupsSection(l, run), replySection(l, run), endToEndSection(l, run),
		deliverySection(g), catchUpSection(l, run), percentileSection(g), ledgerSection(l, rec), faultsSection(l, run), stepsSection(l, run), eventsSection(l, run),
		refusalsSection(l, run), limitsSection(l, run), generatorSection(l, run), shardsSection(l, run), nodesSection(l, rec),
		environmentSection(l, run), reproduceSection(l, run), problemsSection(l, g.problems),
	} {
		if s != nil {
			v.Sections = append(v.Sections, *s)
		}
	}
	return v
}

// sentences turns reasons that a run was stored with into sentences, with a capital and a
// full stop. Several errors in one reason have a line each, and the last lines of a node's log
// are indented below its own.
func sentences(l Language, reasons []string) []string {
	var out []string
	for _, reason := range reasons {
		for r := range strings.SplitSeq(strings.ReplaceAll(reason, "\n ", " "), "\n") {
			r = capital(oneLine(r))
			if r == "" {
				continue
			}
			if !strings.ContainsAny(r[len(r)-1:], ".!?>") {
				r += "."
			}
			out = append(out, l.stored(r))
		}
	}
	return out
}

func verdict(l Language, run *results.Run) (mark, word, sentence string) {
	switch {
	case run.Verdict.Status == results.Valid:
		return "✓", l.say("Valid"), l.say("The measurement is valid.")
	case run.Verdict.Status == results.Invalid:
		return "✗", l.say("Not valid"), l.say("The measurement itself failed: do not rely on these figures.")
	case len(run.Merged) > 0: // its shards may all have reached their end
		return "…", l.say("Incomplete"), l.say("Parts of the load are missing: these figures cover the rest.")
	}
	return "…", l.say("Incomplete"), l.say("The run did not reach its end: these figures cover what was measured until then.")
}

// thresholds returns the results of the thresholds. If the run did not reach its end, a
// threshold can only have failed, not passed.
func thresholds(l Language, run *results.Run) (t *table, sentence string, failed bool) {
	all, early := run.Thresholds, run.Verdict.Status == results.Incomplete
	if len(all) == 0 {
		return nil, l.say("The workload sets no thresholds."), false
	}
	t = &table{Caption: l.say("Thresholds"), Left: 3, Quiet: true, Head: l.heads("", "Demand", "Measured")}
	bad := 0
	for _, th := range all {
		word, missed := l.say("✓ passed"), !th.Passed && (!early || run.Judges(th))
		switch {
		case missed:
			word = l.say("✗ failed")
			bad++
		case !th.Passed:
			word = l.say("– missed so far")
		case early:
			word = l.say("– held so far")
		}
		t.addIf(missed, word, clean(th.Expression), l.say("measured %s", l.stored(clean(th.Actual))))
	}
	switch {
	case bad > 0 && len(all) == 1:
		return t, l.say("The threshold failed."), true
	case bad > 0:
		return t, l.say("%d of %s failed.", bad, l.plural(int64(len(all)), "threshold")), true
	case early && len(run.Merged) > 0:
		return t, l.say("The thresholds were not judged, because parts of the load are missing."), false
	case early:
		return t, l.say("The thresholds were not judged, because the run did not reach its end."), false
	case len(all) == 1:
		return t, l.say("The threshold passed."), false
	}
	return t, l.say("All %d thresholds passed.", len(all)), false
}

// badRows returns the rows of t that need attention, nil when there are none.
func badRows(t *table) *table {
	if t == nil {
		return nil
	}
	out := *t
	out.Rows = slices.DeleteFunc(slices.Clone(t.Rows), func(r row) bool { return !r.Bad })
	if len(out.Rows) == 0 {
		return nil
	}
	return &out
}

// thresholdsSection is for the page, whose first screen only has the failures.
func thresholdsSection(l Language, t *table) *section {
	if t == nil {
		return nil
	}
	return &section{ID: "thresholds", Title: l.say("Thresholds"), Tables: []table{*t}}
}

func headFacts(l Language, run *results.Run) []fact {
	took := l.say("not finished")
	if !run.Finished.IsZero() {
		took = longTime(run.Finished.Sub(run.Started))
	}
	kind := map[string]string{"go": l.say("Go nodes"), "java": l.say("Java nodes"), "external": l.say("external cluster")}[run.Profile.Kind]
	if kind == "" {
		kind = clean(run.Profile.Kind)
	}
	return []fact{
		{l.say("Target"), kind},
		{l.say("Driver"), clean(run.Driver)},
		{l.say("Started"), run.Started.UTC().Format("2006-01-02 15:04:05 UTC")},
		{l.say("Took"), took},
	}
}

// operation returns an operation of a phase for all groups together. If only one group
// was recorded, it returns that.
func operation(p results.Phase, name string) *results.Operation {
	var only *results.Operation
	for i := range p.Operations {
		o := &p.Operations[i]
		switch {
		case o.Name != name:
		case o.Group == "":
			return o
		case only != nil:
			return nil
		default:
			only = o
		}
	}
	return only
}

// plannedRate is what the schedule asked for, per second of the phase.
func plannedRate(p results.Phase, o *results.Operation) float64 {
	return results.PerSecond(o.Planned, p.Length())
}

// offered writes the offered rate for a column whose head names the unit. It is unknown for
// a group whose messages only the broker's filter selects.
func offered(p results.Phase, o *results.Operation) string {
	if o.Planned == 0 && o.Count > 0 {
		return none
	}
	return perSec(plannedRate(p, o))
}

// busiest returns the phase with the highest planned send rate. It returns a warm-up
// only if there is no other phase.
func busiest(run *results.Run) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		o := operation(p, results.OpSend)
		if o == nil || o.Planned == 0 {
			continue
		}
		better := plannedRate(p, o) > 0 && (op == nil || plannedRate(p, o) > plannedRate(best, op))
		if op == nil || best.Warmup && !p.Warmup || better && best.Warmup == p.Warmup {
			best, op = p, o
		}
	}
	return best, op
}

func numbers(l Language, rec *results.Record) []number {
	p, o := busiest(&rec.Run)
	if o == nil {
		nothing := l.say("no message was sent")
		return []number{{l.say("p99 send latency"), none, nothing, false}, {l.say("Acknowledged rate"), none, nothing, false}, lostNumber(l, rec)}
	}
	latency := number{Label: l.say("p99 send latency"), Value: latencyAt(l, &o.Latency, "p99"),
		Note: l.say("busiest phase, %s, from the intended time", clean(p.Name))}
	switch {
	case o.Latency.NoAnswer("p99"):
		share := float64(o.Latency.Failed) / float64(o.Latency.Failed+o.Latency.Count)
		latency.Note, latency.Bad = l.say("busiest phase, %s: %s of the messages had errors", clean(p.Name), Percent(share)), true
	case o.Latency.P99 == nil:
		latency.Note = l.say("busiest phase, %s: %s, p99 needs 100", clean(p.Name), l.plural(o.Latency.Count, "sample"))
	case o.ServiceTime.P99 != nil:
		latency.Note += l.say("; from the call %s", percentile(o.ServiceTime.P99))
	}
	want := plannedRate(p, o)
	rate := number{Label: l.say("Acknowledged rate"), Value: Rate(o.Rate), Bad: o.Rate < 0.95*want,
		Note: l.say("of %s offered in %s", Rate(want), clean(p.Name))}
	if want > 0 {
		rate.Note += l.say(" (%s)", Percent(o.Rate/want))
	}
	return []number{latency, rate, lostNumber(l, rec)}
}

func lostNumber(l Language, rec *results.Record) number {
	sum, label, unknown := rec.Run.Ledger, l.say("Messages lost"), l.say("not known")
	n := number{Label: label, Value: Count(sum.Lost), Bad: sum.Lost > 0 || sum.Corrupt > 0}
	switch {
	case rec.Recovered && sum.Sent == 0:
		return number{Label: label, Value: unknown, Note: l.say("the ledger was lost with the generator")}
	case rec.Recovered:
		return number{Label: label, Value: unknown, Note: l.say("the ledger was last saved some time before the generator was killed")}
	case rec.Run.Shard != nil:
		return number{Label: label, Value: unknown, Note: l.say("one generator of several: `rmqbench merge` joins their ledgers")}
	case !rec.Run.HasConsumers():
		return number{Label: label, Value: l.say("not checked"), Note: l.say("no consumer group: nothing was received back")}
	case sum.Sent == 0:
		return number{Label: label, Value: l.say("not checked"), Note: l.say("nothing was sent")}
	case rec.Run.Coverage("", "lost") == results.NotChecked:
		return number{Label: label, Value: l.say("not checked"), Note: l.say("no acknowledged message was meant for a consumer group")}
	case len(sum.Groups) > 0 && !slices.ContainsFunc(sum.Groups, func(g results.GroupLedger) bool { return g.Expected >= 0 }):
		return number{Label: label, Value: unknown, Note: l.say("only the broker can tell what the SQL expressions of its groups let through")}
	case sum.Left > 0 && sum.Lost == 0:
		n.Value = unknown
		n.Note = l.say("%s had not been consumed when the run ended, ", Count(sum.Left))
		if len(rec.Run.Merged) > 0 && rec.Run.Verdict.Status == results.Incomplete { // a generator without a ledger may have got them
			n.Note = l.say("what became of %s is not known, ", Count(sum.Left))
		}
	}
	n.Note += l.say("of %s acknowledged", Count(sum.Acked))
	if unread := unsubscribed(&sum); unread > 0 {
		n.Note += l.say(", at least %s not checked (no group subscribes to them)", Count(unread))
	}
	for _, c := range []struct {
		text string
		n    int64
	}{{l.say(", %s duplicated", Count(sum.Duplicated)), sum.Duplicated}, {l.say(", %s out of order", Count(sum.OutOfOrder)), sum.OutOfOrder},
		{l.say(", %s corrupt", Count(sum.Corrupt)), sum.Corrupt}, {l.say(", %s unknown", Count(sum.Unknown)), sum.Unknown}} {
		if c.n > 0 {
			n.Note += c.text
		}
	}
	return n
}

// unsubscribed returns a lower bound of the acknowledged messages that no group was to receive.
func unsubscribed(sum *results.Ledger) int64 {
	if len(sum.Groups) == 0 || len(sum.Untold()) > 0 {
		return 0
	}
	n := sum.Acked
	for _, g := range sum.Groups {
		n -= g.Expected
	}
	return max(0, n)
}

func phaseName(l Language, p results.Phase) string {
	name := clean(p.Name)
	if p.Warmup && !strings.Contains(strings.ToLower(p.Name), "warm") {
		name = l.say("%s (warm-up)", name)
	}
	if p.Closed {
		name = l.say("%s (closed loop)", name)
	}
	return name
}

func phasesSection(l Language, rec *results.Record) *section {
	run := &rec.Run
	s := &section{ID: "phases", Title: l.say("Phases"), Brief: true, Figures: []string{"rate"}}
	sent := table{Caption: l.say("Sent"), Left: 1, Head: l.heads("Phase", "Planned", "Acked", "Errors", "Offered/s", "Acked/s")}
	intended := latencyTable(l, l.say("Send latency, from the intended time"))
	service := latencyTable(l, l.say("Send latency, from the call (service time)"))
	failed := latencyTable(l, l.say("Latency of sends with an error"))
	kind := table{Caption: l.say("Errors"), Left: 3, Head: l.heads("Phase", "Outcome", "Kind", "Count", "Share")}
	if run.Ledger.RolledBack > 0 { // the ledger counts these apart from the acknowledged ones
		sent.Head[slices.Index(sent.Head, l.say("Acked"))] = l.say("Acked or rolled back")
	}
	var negative, failures int64
	for _, p := range run.Phases {
		o := operation(p, results.OpSend)
		if o == nil {
			continue
		}
		bad := sumOf(o.Errors)
		sent.addIf(bad > 0, phaseName(l, p), Count(o.Planned), Count(o.Count), Count(bad), perSec(plannedRate(p, o)), perSec(o.Rate))
		addLatency(l, &intended, p, o.Latency)
		addLatency(l, &service, p, o.ServiceTime)
		if o.ErrorLatency.Count > 0 {
			addLatency(l, &failed, p, o.ErrorLatency)
		}
		addKinds(l, &kind, p, o)
		negative += o.NegativeTime
		failures += o.Latency.Failed
	}
	if len(sent.Rows) == 0 {
		s.Lead = []string{l.say("No phase sent anything.")}
		return s
	}
	belongs := l.say("Counts and latencies are of the messages that were due in a phase. Acked/s is the throughput: the acknowledgements that came during the phase, divided by its length.")
	if rec.Recovered {
		belongs = l.say("The summary was lost with the generator. These figures are from the timeline and the histogram logs, where a message counts in the phase in which it was answered.")
	}
	s.Lead = append(s.Lead, l.paragraph(belongs, l.say("A dash stands for a percentile whose sample is too small to carry it.")))
	if failures > 0 {
		s.Lead = append(s.Lead, l.say("Messages with an error rank slower than all others: a percentile that falls among them has no answer."))
	}
	s.Mind = closedLoops(l, run.Phases)
	if run.RatesByDueTime {
		s.Lead = s.Lead[1:]
		s.Mind = append(s.Mind, l.say("An older rmqbench recorded this run. Its rates count a message in the phase in which it was due, however late it was answered: they are not throughput."))
	}
	if negative > 0 {
		s.Mind = append(s.Mind, l.say("%s seen, left out of every latency: the clock was set back.", l.plural(negative, "impossible (negative) time")))
	}
	for _, t := range []table{sent, kind, intended, service, failed} {
		if len(t.Rows) > 0 {
			s.Tables = append(s.Tables, t)
		}
	}
	return s
}

// perSec is Rate for a column whose head names the unit.
func perSec(v float64) string { return strings.TrimSuffix(Rate(v), "/s") }

func sumOf(m map[string]int64) int64 {
	var n int64
	for _, v := range m {
		n += v
	}
	return n
}

func addKinds(l Language, t *table, p results.Phase, o *results.Operation) {
	outcomes := map[results.Outcome]string{
		results.OutcomeFailed: l.say("Failed"), results.OutcomeUnknown: l.say("Unknown"), results.OutcomeDropped: l.say("Dropped"), "": none,
	}
	for _, k := range sortedKeys(o.Errors) {
		if n := o.Errors[k]; n > 0 {
			t.add(phaseName(l, p), outcomes[results.OutcomeOf(k)], l.stored(clean(k)), Count(n), Percent(float64(n)/float64(max(o.Planned, n))))
		}
	}
}

func latencyTable(l Language, caption string) table {
	return table{Caption: caption, Left: 1, Head: l.heads("Phase", "p50", "p90", "p99", "p99.9", "Max")}
}

func addLatency(l Language, t *table, p results.Phase, of results.Latency) {
	row := []string{phaseName(l, p)}
	for _, name := range []string{"p50", "p90", "p99", "p99.9", "max"} {
		row = append(row, latencyAt(l, &of, name))
	}
	t.add(row...)
}

func endToEndSection(l Language, run *results.Run) *section {
	s := &section{ID: "end-to-end", Title: l.say("End to end"), Brief: true, Figures: []string{"end-to-end", "lag"}}
	got := table{Caption: l.say("Received"), Left: 1, Head: l.heads("Phase", "Expected", "Received", "Not received", "Offered/s", "Received/s")}
	lat := latencyTable(l, l.say("From the intended send time to the consumer"))
	for _, p := range run.Phases {
		if o := operation(p, results.OpReceive); o != nil {
			n, _ := p.Missing(o.Name, "")
			missing := Count(n)
			switch {
			case run.Shared():
				n, missing = 0, none
			case n == 0 && o.Count > o.Planned: // more came than was known to be expected
				missing = none
			}
			got.addIf(n > 0, phaseName(l, p), Count(o.Planned), Count(o.Count), missing, offered(p, o), perSec(o.Rate))
			addLatency(l, &lat, p, o.Latency)
		}
	}
	if len(got.Rows) == 0 {
		return nil
	}
	s.Lead = []string{l.say("Expected are the acknowledged messages, and others that turned out to be stored, once for each consumer group.")}
	s.Tables = []table{got, lat}
	return s
}

func percentileSection(g *gathered) *section {
	if g.percentileChart() == nil {
		return nil
	}
	return &section{ID: "percentiles", Title: g.l.say("Latency by percentile"), Figures: []string{"percentiles"}, Lead: []string{
		g.l.say("Each nine takes the same room, so the rare slow messages on the right can be read as well as the many on the left. " +
			"Where the line from the intended time leaves the one from the call, messages waited for their turn to be sent.")}}
}
