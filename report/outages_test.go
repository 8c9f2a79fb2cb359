package report

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// summaryWith returns the summary of a failover with ranges, as one line.
func summaryWith(t *testing.T, edit func(*results.Run)) string {
	rec := reporttest.Failover().Open(t, "failover")
	rec.Run.Outages[0].Gaps = results.OutageRange{Paths: 15, MinMillis: 1200, MedianMillis: 8000, MaxMillis: 14_900}
	edit(&rec.Run)
	return strings.Join(strings.Fields(Summary(rec, tty.Options{})), " ")
}

func TestSummaryOfRanges(t *testing.T) {
	t.Parallel()

	for want, edit := range map[string]func(*results.Run){
		"Outage for producers 14.9 s longest of 15 gaps, median 8 s, shortest 1.20 s; cluster 402 ms": func(*results.Run) {},
		"Outage for producers ≥ 14.9 s longest of 15 gaps, median 8 s": func(r *results.Run) {
			r.Outages[0].Open = true
		},
		"Outage for consumers 15.2 s queue 2 of broker-a, from 24 s on": func(r *results.Run) {
			r.Outages[1].Events = nil
			r.Outages[1].Places[0].Queues = []int{2}
		},
		"broker-a-1 went down": func(r *results.Run) { r.Events = []results.Event{{What: "down", Target: "broker-a-1"}} },
		"shortest 1.20 s; kill": func(r *results.Run) { // the longest outage began after that of a new client
			for _, part := range results.GapParts[:clusterParts] {
				r.Faults[0].Gap[part] = 0
			}
		},
		"Apache's Java client (rocketmq-client 5.3.3, remoting)": func(r *results.Run) {
			r.Driver = "client-java"
			r.Client = "rocketmq-client 5.3.3"
			r.Protocol = "remoting"
		},
		"Apache's Go client":              func(r *results.Run) { r.Driver = "client-go" },
		"does not predict an application": func(r *results.Run) { r.Driver = "wire" },
	} {
		if got := summaryWith(t, edit); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestAvailabilityChart(t *testing.T) {
	t.Parallel()

	rec := reporttest.Failover().Open(t, "failover")
	for i := range rec.Points {
		rec.Points[i].Received = map[string]int64{"fulfilment": 1}
	}
	report := newRunReport(locale.English, rec)
	if first := newDocument(report).KeyChart; first != "availability" {
		t.Errorf("the first chart is %s", first)
	}

	figure := report.availabilityChart()
	stateAt := func(row string, second float64) (states string) {
		middle := float64(len(figure.Rows)-slices.Index(figure.Rows, row)) - 0.5
		for _, shade := range figure.Shades {
			for _, box := range shade.Boxes {
				if box.From < second && second < box.To && box.Low < middle && middle < box.High {
					states += shade.Label
				}
			}
		}
		return states
	}

	got := []string{stateAt("sends to broker-a", 30), stateAt("group fulfilment", 20), stateAt("group fulfilment", 30)}
	if want := []string{"failing", "being served", "waiting"}; !slices.Equal(got, want) || len(figure.Markers) == 0 {
		t.Errorf("the states are %q, want %q; markers %v", got, want, figure.Markers)
	}
}
