package report

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// The report attributes the gap to cluster and clients, and lists the missing messages.
func TestFaultReport(t *testing.T) {
	t.Parallel()

	rec := reporttest.Failover().Open(t, "failover")
	want := []string{
		"Kill master of broker-a (broker-a-1): the producers were not served for 14.9 s. The cluster needed 402 ms, mostly " +
			"to detect the failure; " +
			"then the clients needed 14.5 s to recover. 1 message was acknowledged before the fault and missing afterwards.",
		"broker-a/3", "9120", "4711",
	}

	text := strings.Join(strings.Fields(Text(rec, tty.Options{Width: 100})), " ")
	for _, w := range append(want, "Learn", "201 ms") {
		if !strings.Contains(text, w) {
			t.Errorf("the text does not say %q:\n%s", w, text)
		}
	}

	markdown := Markdown(rec, locale.English)
	for _, w := range want {
		if !strings.Contains(markdown, w) {
			t.Errorf("the Markdown does not say %q", w)
		}
	}

	for _, f := range newRunReport(locale.English, rec).newCharts() {
		if f.Name != "fault-1" {
			continue
		}

		svg := f.SVG(chart.Wide, f.Name, true)
		for _, w := range []string{
			"a new producer", "a new consumer", "cluster: detect", "client: learn", "14.5 s", "the producers", "the consumers",
		} {
			if !strings.Contains(string(svg), w) {
				t.Errorf("the plot does not show %q", w)
			}
		}

		return
	}

	t.Error("the fault has no plot")
}

// Without probes, the report blames neither the cluster nor the clients.
func TestUnprobedFault(t *testing.T) {
	t.Parallel()

	rec := reporttest.Failover().Open(t, "unprobed")
	rec.Run.Faults[0].Gap = map[string]int64{results.GapClient: 14_900, results.GapConsume: 15_000}
	page := string(pageOf(t, rec))
	if !strings.Contains(page, "How much of that was due to the cluster was not observed") {
		t.Error("the page does not say that the cluster's share is unknown")
	}

	for _, claim := range []string{"What the producers waited for", "+ client", "outage: client", "polls name servers"} {
		if strings.Contains(page, claim) {
			t.Errorf("the page says %q", claim)
		}
	}
}

// TestManyFaults: each of them has its plot.
func TestManyFaults(t *testing.T) {
	t.Parallel()

	rec := reporttest.Failover().Open(t, "many faults")
	rec.Run.Faults = slices.Repeat(rec.Run.Faults[:1], 30)
	plots := newRunReport(locale.English, rec).newCharts()
	if !slices.ContainsFunc(plots, func(f *chart.Chart) bool { return f.Name == "fault-30" }) {
		t.Errorf("the last of 30 faults has no plot; there are %d", len(plots))
	}
	if page := string(pageOf(t, rec)); !strings.Contains(page, "<summary>28 more</summary>") ||
		!strings.Contains(page, "fault-30-wide") {
		t.Error("the page does not fold all but two of the plots")
	}
}

// The worst outage comes first, even after a routine restart.
func TestWorstOutageLeads(t *testing.T) {
	t.Parallel()
	rec := reporttest.Failover().Open(t, "restart")
	rec.Run.Faults[0].Action = "restart"
	if lead := Conclusions(rec, locale.English)[0].Headlines[0]; lead.Label != "Outage for consumers" || lead.Value != "15.2 s" {
		t.Errorf("the summary begins with %+v", lead)
	}
}
