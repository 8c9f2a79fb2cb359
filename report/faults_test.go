package report

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/reporttest"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
)

// The report attributes the gap to cluster and clients, and lists the missing messages.
func TestFaultReport(t *testing.T) {
	t.Parallel()
	rec := reporttest.Failover().Open(t, "failover")
	want := []string{
		"Kill master of broker-a (broker-a-1): the producers were not served for 14.9 s. The cluster needed 402 ms, mostly to detect the failure; " +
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
	for _, f := range newRunReport(locale.English, rec).charts() {
		if f.Name != "fault-1" {
			continue
		}
		svg, err := f.SVG(chart.Wide, f.Name, true)
		for _, w := range []string{"a new producer", "a new consumer", "learn", "14.5 s", "sent to broker-a/7", "orders from broker-a/0"} {
			if err != nil || !strings.Contains(string(svg), w) {
				t.Errorf("the plot does not show %q (%v)", w, err)
			}
		}
		return
	}
	t.Error("the fault has no plot")
}

// TestManyFaults: each of them has its plot.
func TestManyFaults(t *testing.T) {
	t.Parallel()
	rec := reporttest.Failover().Open(t, "many faults")
	rec.Run.Faults = slices.Repeat(rec.Run.Faults[:1], 30)
	plots := newRunReport(locale.English, rec).charts()
	if !slices.ContainsFunc(plots, func(f *chart.Chart) bool { return f.Name == "fault-30" }) {
		t.Errorf("the last of 30 faults has no plot; there are %d", len(plots))
	}
}
