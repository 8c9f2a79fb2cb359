package report

import (
	"fmt"
	"strings"
	"testing"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

// The header has the chart of the run's question, no section repeats it, and the question's section comes first.
func TestPageLeadsWithItsQuestion(t *testing.T) {
	t.Parallel()

	ordered := func(rec *results.Record) {
		for i := range rec.Run.Ledger.Groups {
			rec.Run.Ledger.Groups[i].Unordered = false
		}
		rec.Run.Ledger.NotChecked = nil
		rec.Run.Ledger.OutOfOrder = 1
		for i := range rec.Points {
			rec.Points[i].Ledger = map[string]int64{results.KindOutOfOrder: int64(min(1, i/5))}
		}
	}

	for _, c := range []struct {
		edit           func(*results.Record)
		chart, section string
	}{
		{func(rec *results.Record) { reporttest.Failover().Edit(&rec.Run) }, "rate", "outages"},
		{ordered, "order", "ledger"},
		{func(rec *results.Record) { rec.Run.Phases[0].Closed = true }, "rate", "phases"},
		{func(rec *results.Record) {
			rec.Run.Events = []results.Event{{What: "rewind", Group: "g", Rewind: &results.Rewind{Queues: 4, Exact: 4}}}
		}, "rate", "events"},
	} {
		rec := runs()["one phase"].Open(t, "one phase")
		c.edit(rec)
		header, main, _ := strings.Cut(string(pageOf(t, rec)), "<main>")
		id := fmt.Sprintf(`id="%s-wide-title"`, c.chart)
		if !strings.Contains(header, id) || strings.Contains(main, id) {
			t.Errorf("%s: the chart %q is not in the header alone", c.section, c.chart)
		}
		if want := fmt.Sprintf("\n<section id=%q", c.section); !strings.HasPrefix(main, want) {
			t.Errorf("the page begins with %.40q, want %q", main, want)
		}
	}
}

// However many thresholds fail, the header shows a few and folds the others, so that its chart stays in view.
func TestHeaderFoldsLongLists(t *testing.T) {
	t.Parallel()

	v := &doc.Document{Lang: locale.English, Thresholds: &doc.Table{TextColumns: 1, Head: []string{""}}}
	for i := range 12 {
		v.Thresholds.AddIf(true, fmt.Sprint("threshold ", i))
		v.Reasons = append(v.Reasons, fmt.Sprint("reason ", i))
	}

	var b strings.Builder
	if err := doc.WritePage(&b, v, results.Tool{}, nil); err != nil {
		t.Fatal(err)
	}

	rest := b.String()
	for _, want := range []string{
		"threshold 3", "<summary>8 more", "threshold 4", "threshold 11", "reason 1", "<summary>10 more", "reason 2", "reason 11",
	} {
		var found bool
		_, rest, found = strings.Cut(rest, want)
		if !found {
			t.Fatalf("%q is missing or out of order", want)
		}
	}
}
