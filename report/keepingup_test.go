package report

import (
	"regexp"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestWatchedGroupLeadsTheSummary(t *testing.T) {
	t.Parallel()

	rec := recordOf(nil, timed(results.OpSend, "", 1000, 1000, 1))
	rec.Run.Phases[0].Groups = []results.GroupProgress{
		{Name: "audit", Watched: true, Trend: &results.Trend{Inflow: 500, Rate: 499}},
		{Name: "payment", Watched: true, Trend: &results.Trend{Inflow: 100, Rate: 70}, Overload: &results.Overload{Rise: 50}},
	}
	checkContains(t, Summary(rec, tty.Options{}), "Consumption rate 499/s by audit, of 500/s that arrived in sale")

	rec.Run.Phases[0].Groups[1].Overload = &results.Overload{Open: true, Rise: 300, Inflow: 140, Rate: 80}
	rec.Run.Diagnosis.Findings = []results.Finding{{Cause: results.CauseFallsBehind, Where: "payment"}}
	rec.Run.Diagnosis.Limitation = i18n.Sprintf("no store timestamps")

	summary := Summary(rec, tty.Options{})
	checkContains(t, summary, "Consumption rate 80.0/s by payment, of 140/s that arrived while it fell behind in sale")
	if strings.Contains(summary, "store timestamps") {
		t.Errorf("a finding about an application needs no stages of the broker:\n%s", summary)
	}
}

func TestWatchedGroupInTables(t *testing.T) {
	t.Parallel()

	rec := recordOf(nil, timed(results.OpSend, "", 1000, 1000, 1))
	rec.Run.Phases[0].Groups = []results.GroupProgress{{
		Name:    "payment",
		Watched: true,
		MaxLag:  new(int64(340)),
		Trend:   &results.Trend{Inflow: 500, Rate: 470, Growth: &results.Growth{Rate: 30}},
		CatchUp: &results.CatchUp{Backlog: 40, Millis: -1},
		Members: &results.MemberRange{Min: 2, Max: 3},
		Offsets: &results.OffsetReads{CommitMillis: 5000, UnreadMillis: 2000},
	}}

	checkContains(t, Summary(rec, tty.Options{}), "payment sale 500 470 340 – 2–3")

	text := regexp.MustCompile(`<[^>]*>`).ReplaceAllString(string(pageOf(t, rec)), " ")
	checkContains(t, text, "sale payment 500 470 340 30 not seen", "sale payment 2–3 – – – 5")
}
