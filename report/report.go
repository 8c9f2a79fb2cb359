// Package report presents one run as terminal text, Markdown or a self-contained HTML page. Its subpackages
// present comparisons, gates and histories, capacity searches, and a run in progress.
//
// A report is a function of a results.Record: nothing is measured here, and nothing is omitted because it looks
// bad. A value that was not measured is never shown as 0. Every format uses the same order: the
// verdict, the thresholds, the conclusion about the run's leading question, lost messages, and then the details. All
// functions are safe for concurrent use on different records.
//
// To show a new metric, add a row or fact to the function that builds its section, and the Chinese text of its
// label to locale/zh.json.
package report

import (
	"io"
	"slices"
	"strings"
	"time"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Save writes report.html, and each chart as NAME.svg, into the run's directory. It returns the path of the
// page. The time axes have the wall-clock time of zone, unless zone is nil.
func Save(rec *results.Record, l locale.Language, zone *time.Location) (string, error) {
	g := runReport{Timeline: timeline.Read(l, rec), zone: zone}
	return doc.SavePage(rec.Dir, newDocument(g), rec.Run.Tool, g.newPageCharts())
}

// HTML writes the page that Save saves.
func HTML(w io.Writer, rec *results.Record, l locale.Language) error {
	g := newRunReport(l, rec)
	return doc.WritePage(w, newDocument(g), rec.Run.Tool, g.newPageCharts())
}

// Line summarises a run in one line: the verdict, the conclusion about its leading question, and the lost messages. It adds
// the cause and the send error of a run that has not passed, the first warning, and what the user has to clean up.
func Line(rec *results.Record, o tty.Options) string {
	l, run := o.Lang, &rec.Run
	v := VerdictOf(run, l)
	parts := []string{strings.TrimRight(v.Sentence, ".。")}
	if run.Result().IsRepeatable() {
		parts = append(parts, l.Message(run.Verdict.Cause()))
	}

	for _, n := range leadHeadlines(l, rec) {
		parts = append(parts, l.Lower(n.Label)+" "+n.Value)
	}
	if run.Result() != results.ResultPass {
		parts = append(parts, l.All(run.ExplainSendErrors())...)
	}
	if warning := present.BriefWarning(l, run); warning != "" {
		parts = append(parts, l.Sprintf("warning: %s", warning))
	}
	for _, reason := range run.Verdict.Reasons {
		if isAboutCleanup(reason) {
			parts = append(parts, l.Message(reason))
		}
	}

	return o.Paint(doc.StatusStyle(v.Style), string(v.Result)) + " " + l.Sprintf("%s against %s: %s",
		locale.Clean(run.Workload.Name), present.ClusterName(l, run), strings.Join(parts, " · "))
}

// Markdown returns the report of a run as GitHub-flavoured Markdown, short
// enough for a pull request or the summary of a CI job.
func Markdown(rec *results.Record, l locale.Language) string {
	return doc.Markdown(newDocument(newRunReport(l, rec)))
}

// Text returns the report of a run for a terminal.
func Text(rec *results.Record, o tty.Options) string { return newRunReport(o.Lang, rec).renderText(o) }

func (g runReport) renderText(o tty.Options) string {
	return newDocument(g).Text(o, func(w *doc.TextWriter) { writeTrends(w, g) })
}

// runReport builds the document and the charts of one run.
type runReport struct {
	*timeline.Timeline
	hidden []string // as in ViewOptions
	zone   *time.Location

	overview *timeline.Timeline // that Timeline refines, in the charts for zooming; otherwise nil
}

func newRunReport(l locale.Language, rec *results.Record) runReport {
	return runReport{Timeline: timeline.Read(l, rec)}
}

func problemsSection(l locale.Language, problems []string) *doc.Section {
	if len(problems) == 0 {
		return nil
	}
	return &doc.Section{ID: "problems", Title: l.Sprintf("Unreadable files"), Lead: problems, Brief: true}
}

// leads has, for each question, the charts of the header and the sections that come first.
var leads = map[Question]struct {
	charts, sections []string
}{
	QuestionOutage:     {[]string{"availability", "rate"}, []string{"outages", "faults"}},
	QuestionRewind:     {[]string{"rate"}, []string{"events"}},
	QuestionBacklog:    {[]string{"backlog"}, []string{"catch-up"}},
	QuestionFlow:       {[]string{"summary", "rate"}, []string{"flow", "processing"}},
	QuestionKeepingUp:  {[]string{"lag"}, []string{"keeping-up"}},
	QuestionOrder:      {[]string{"order", "rate"}, []string{"ledger"}},
	QuestionThroughput: {[]string{"rate"}, []string{"phases"}},
	QuestionLateness:   {[]string{"summary", "rate"}, []string{"delivery"}},
	QuestionLatency:    {[]string{"summary", "rate"}, []string{"phases"}},
}

func newDocument(g runReport) *doc.Document {
	l := g.Lang
	rec := g.Record
	run := &g.Run
	lead := leads[Conclusions(rec, l)[0].Question]
	_, reasons := present.SplitReasons(run)
	reasons = append(reasons, run.ExplainNegativeTimes()...)
	reasons = slices.Insert(reasons, min(1, len(reasons)), run.ExplainSendErrors()...) // the page folds all but the first two
	document := &doc.Document{
		Lang:       l,
		Kind:       l.Sprintf("rmqbench report"),
		Title:      present.RunTitle(l, run),
		Facts:      headFacts(l, run),
		Reasons:    l.Sentences(reasons),
		Headlines:  leadHeadlines(l, rec),
		Findings:   present.Findings(l, run.Diagnosis.Findings),
		Conditions: present.Conditions(l, run),
		Charts:     lead.charts,
		Footer:     l.Sprintf("The metrics are in run.json, and the histograms in the *.hlog files next to this page."),
	}

	if len(run.Outages) > 0 {
		document.KeyChart = "availability"
	}
	if present.ReportsOutages(run) {
		document.Reasons = slices.Insert(document.Reasons, min(1, len(document.Reasons)), present.OutageClient(l, run))
	}

	verdict := VerdictOf(run, l)
	document.Status = verdict.Style
	document.Mark = verdict.Mark
	document.Verdict = string(verdict.Result)
	document.Sentence = verdict.Sentence
	document.Thresholds, document.Summary, document.Failed = thresholdTable(l, run)
	if rec.Recovered && document.Thresholds == nil {
		document.Summary = l.Sprintf("The thresholds were not evaluated: the run did not finish.")
	}
	if strings.Contains(document.Sentence, document.Summary) {
		document.Summary = ""
	}

	document.Add(happenedSection(l, run), thresholdsSection(l, document.Thresholds), phasesSection(l, rec),
		outagesSection(l, run), faultsSection(l, run), eventsSection(l, run),
		breakdownSection(l, &run.Diagnosis),
		rejectionsSection(l, run), keepingUpSection(l, run), catchUpSection(l, run),
		replySection(l, rec), deliverySection(g), endToEndSection(l, rec),
		processingSection(l, rec), flowSection(l, rec),
		prioritiesSection(l, rec), percentileSection(g), brokersSection(l, rec), groupsSection(l, rec), ledgerSection(l, rec),
		nodesSection(l, rec), generatorSection(l, run),
		fleetSection(l, run), limitsSection(l, run), environmentSection(l, run), reproduceSection(l, run), problemsSection(l,
			g.Problems))

	if run.Workload.ObservesOnly {
		isOfClients := func(s doc.Section) bool { return slices.Contains([]string{"phases", "ledger", "generator"}, s.ID) }
		document.Sections = slices.DeleteFunc(document.Sections, isOfClients)
	}

	for _, id := range slices.Backward(lead.sections) {
		if i := slices.IndexFunc(document.Sections, func(s doc.Section) bool { return s.ID == id }); i > 0 {
			document.Sections = slices.Concat(document.Sections[i:i+1], document.Sections[:i], document.Sections[i+1:])
		}
	}

	return document
}
