package report

import (
	"strings"
	"testing"

	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// summaryWith returns the summary of a failover with ranges, as one line.
func summaryWith(t *testing.T, edit func(*results.Run)) string {
	rec := reporttest.Failover().Open(t, "failover")
	rec.Run.Faults[0].Ranges = map[string]results.OutageRange{
		results.Producers: {Clients: 15, MinMillis: 1200, MedianMillis: 8000, MaxMillis: 14_900},
		results.Consumers: {Clients: 14, MinMillis: 1300, MedianMillis: 8100, MaxMillis: 15_213},
	}
	edit(&rec.Run)
	return strings.Join(strings.Fields(Summary(rec, tty.Options{})), " ")
}

func TestSummaryOfRanges(t *testing.T) {
	t.Parallel()

	for want, edit := range map[string]func(*results.Run){
		"Outage for producers 14.9 s longest of 15 clients, median 8 s, shortest 1.20 s; cluster 402 ms": func(*results.Run) {},
		"consumers 14 1.30 s 8.10 s 15.2 s": func(*results.Run) {},
		"Outage for producers none no send failed or hung, although broker-a was out for 14.9 s": func(r *results.Run) {
			r.Faults[0].Ranges[results.Producers] = results.OutageRange{Clients: 15}
			r.Faults[0].Gap[results.GapClient] = 0
		},
		"Outage for producers ≥ 40 s longest of 15 clients, median 8 s": func(r *results.Run) {
			r.Faults[0].Ranges[results.Producers] = results.OutageRange{Clients: 15, Open: 1, MedianMillis: 8000, MaxMillis: 40_000}
		},
		"shortest 1.20 s; kill": func(r *results.Run) { // the longest outage began after that of a new client
			for _, part := range results.GapParts[:clusterParts] {
				r.Faults[0].Gap[part] = 0
			}
		},
		"those of Apache's Java client (rocketmq-client 5.3.3, remoting).": func(r *results.Run) {
			r.Driver = "client-java"
			r.Client = "rocketmq-client 5.3.3"
			r.Protocol = "remoting"
		},
		"those of Apache's Go client.":     func(r *results.Run) { r.Driver = "client-go" },
		"does not predict an application.": func(r *results.Run) { r.Driver = "wire" },
	} {
		if got := summaryWith(t, edit); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

// The outage of a broker that never recovers, and the longest outage of its consumers, are the same outage.
func TestUnrecoveredOutageCountsOnce(t *testing.T) {
	t.Parallel()

	got := summaryWith(t, func(r *results.Run) {
		for i := range r.Outages {
			r.Outages[i].Open = true
			r.Outages[i].Unrecovered = true
		}
	})
	if !strings.Contains(got, "Outage for consumers") || strings.Contains(got, "longest of 2 outages") {
		t.Errorf("want one outage for consumers in:\n%s", got)
	}
}

func TestSummaryOfDisruption(t *testing.T) {
	t.Parallel()

	got := summaryWith(t, func(r *results.Run) {
		r.Disruptions = []results.Disruption{{AtMillis: 2000, Broker: "broker-a", Ranges: r.Faults[0].Ranges}}
		r.Faults = nil
		for i := range r.Outages {
			r.Outages[i].Fault = nil
			r.Outages[i].Disruption = new(0)
		}
	})

	for _, want := range []string{
		"Outage for producers 14.9 s longest of 15 clients, median 8 s, shortest 1.20 s; broker-a, from 2 s on",
		"broker-a, from 2 s on consumers 14 1.30 s 8.10 s 15.2 s",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
