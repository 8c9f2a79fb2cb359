// Package capacity presents a capacity search: whether the cluster is enough, its limit and its bottleneck, and a plan in which
// every value shows its formula, measurement and assumptions. It only formats a results.Capacity; package workloads/capacity
// runs the search.
package capacity

import (
	"io"
	"strings"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Summary returns the summary of a capacity search for a terminal. It ends with footer.
func Summary(c *results.Capacity, o tty.Options, footer ...string) string {
	v := newDocument(o.Lang, c)
	digest := doc.NewDigest(v, o)
	digest.Headlines(v.Headlines)
	digest.Sentences("", v.Reasons...)

	if plan := planSection(o.Lang, c); plan != nil {
		digest.Sentences(plan.Title, present.Map(plan.Notes, func(n doc.Note) string { return n.Title })...)
	}

	return digest.End(footer...)
}

// Markdown returns a capacity search as GitHub-flavoured Markdown.
func Markdown(c *results.Capacity, l locale.Language) string {
	return doc.Markdown(newDocument(l, c))
}

// Save writes the HTML page and the charts of a capacity search into dir. It returns the path of the page.
func Save(c *results.Capacity, dir string, l locale.Language) (string, error) {
	return doc.SavePage(dir, newDocument(l, c), c.Tested.Tool, newCharts(l, c))
}

// HTML writes the page of a capacity search.
func HTML(w io.Writer, c *results.Capacity, l locale.Language) error {
	return doc.WritePage(w, newDocument(l, c), c.Tested.Tool, newCharts(l, c))
}

// Conclusion returns how a search ended, for a list: as a colour, in a few words, and with its limit.
func Conclusion(c *results.Capacity, l locale.Language) (status results.Status, words string, limit doc.Headline) {
	a := newAnswer(l, c)
	return a.status, a.words, limitHeadline(l, c)
}

func newCharts(l locale.Language, c *results.Capacity) []*chart.Chart {
	return chart.NonNil([]*chart.Chart{stepsChart(l, c), latencyChart(l, c)})
}

func newDocument(l locale.Language, c *results.Capacity) *doc.Document {
	a := newAnswer(l, c)
	cluster := present.ClusterName(l, &c.Tested)
	document := &doc.Document{
		Lang:       l,
		Kind:       l.Sprintf("rmqbench capacity"),
		Title:      l.Sprintf("Capacity of %s for the workload %s", cluster, locale.Clean(c.Tested.Workload.Name)),
		Facts:      []doc.Fact{{l.Sprintf("Started"), c.Started.UTC().Format("2006-01-02 15:04:05 UTC")}},
		Status:     a.status,
		Mark:       a.mark,
		Verdict:    a.words,
		Sentence:   a.sentence,
		Headlines:  newHeadlines(l, c),
		Reasons:    explainLimit(l, c),
		Conditions: present.Conditions(l, &c.Tested),
		Charts:     []string{stepsChartName},
	}

	if c.IsAboutService() {
		document.Title = l.Sprintf("Capacity of the service on %s for the workload %s", cluster, locale.Clean(c.Tested.Workload.Name))
	}
	if took := c.Finished.Sub(c.Started); took > 0 { // negative until the search has ended
		document.Facts = append(document.Facts, doc.Fact{l.Sprintf("Duration"), locale.LongDuration(took)})
	}
	if size := c.Basis.BodyBytes; size > 0 {
		document.Conditions.Facts = append(document.Conditions.Facts, doc.Fact{l.Sprintf("Message size"), locale.Size(size)})
	}
	if len(c.Thresholds) > 0 {
		thresholds := doc.Fact{l.Sprintf("Thresholds"), "`" + locale.Clean(strings.Join(c.Thresholds, "`, `")) + "`"}
		document.Conditions.Facts = append(document.Conditions.Facts, thresholds)
	}

	document.Add(planSection(l, c), evidenceSection(l, c), stepsSection(l, c), latencySection(l, c))
	return document
}

// evidenceSection shows the finding that names the bottleneck, with its evidence.
func evidenceSection(l locale.Language, c *results.Capacity) *doc.Section {
	if c.Result.Finding == nil {
		return nil
	}

	return &doc.Section{
		ID:    "bottleneck",
		Title: l.Sprintf("Evidence for the bottleneck"),
		Brief: true,
		Notes: present.Findings(l, []results.Finding{*c.Result.Finding}),
	}
}
