package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func latencyPart(micros int64, stages ...results.Stage) results.LatencyPart {
	return results.LatencyPart{Stages: stages, Micros: micros}
}

// diagnosed returns a run in which broker-1 stores slowly, and broker-2 has joined stages and slow consumers.
func diagnosed(phases, brokers int) *results.Record {
	rec := sale(phases)
	d := &rec.Run.Diagnosis
	d.Limitation = i18n.Plain("admin rights would show the brokers' queues")

	d.Findings = []results.Finding{
		{Cause: results.CauseDisk, Where: "broker-1", Phase: "step-0", What: i18n.Plain("its disk is slow"),
			Evidence: i18n.Plain(
				"storing and flushing take 63 ms per send (broker-0: 2 ms); its network round trip is 210 µs; flushDiskType=SYNC_FLUSH"),
			NextStep: i18n.Plain("check the disk with iostat -x; flushDiskType=ASYNC_FLUSH would confirm it")},
		{Cause: results.CausePacketLoss, Where: results.WholeCluster, What: i18n.Plain("packets are lost"),
			Evidence: i18n.Plain("3% were retransmitted"), NextStep: i18n.Plain("run mtr")},
		{Cause: results.CauseGenerator, Where: "generator", What: i18n.Plain("it is short of CPU"),
			Evidence: i18n.Plain("it used 2 of 2 cores"), NextStep: i18n.Plain("add generators")},
	}

	for _, p := range rec.Run.Phases {
		for i := range brokers {
			b := results.Breakdown{Phase: p.Name, Broker: fmt.Sprint("broker-", i),
				Send: []results.LatencyPart{
					latencyPart(1000, "generator"), latencyPart(4000, "network"), latencyPart(3000, "queue"), latencyPart(2000, "store"),
				},
				Receive: []results.LatencyPart{latencyPart(9e6, "delivery"), latencyPart(8e6, "consumer"), latencyPart(3e6, "processing")}}

			switch i {
			case 1:
				b.Send[3].Micros = 63_000
			case 2:
				b.Send = []results.LatencyPart{latencyPart(0, "generator"), latencyPart(9000, "queue", "store")}
				b.Receive = []results.LatencyPart{latencyPart(70e6, "delivery", "consumer"), latencyPart(3e6, "processing")}
			}

			d.Breakdown = append(d.Breakdown, b)
		}
	}

	return rec
}

func TestFindingsInSummary(t *testing.T) {
	t.Parallel()

	rec := diagnosed(30, 1)
	reporttest.Golden(t, "summary-findings.txt", Summary(rec, tty.Options{}, "Report: x"))
	wantAll(t, Summary(rec, tty.Options{Lang: locale.Chinese}), "集群：", "压测端：")
	addThresholds(&rec.Run, 90, func(int) bool { return false })

	for _, width := range []int{50, 80, 120} {
		text := Summary(rec, tty.Options{Width: width}, "Report: x")
		wantAll(t, text, "=SYNC_FLUSH", "would confirm it", "Finding 3", "✗")
	}

	healthy := diagnosed(2, 2)
	healthy.Run.Diagnosis.Findings = nil
	if got := Summary(healthy, tty.Options{}); got != Summary(sale(2), tty.Options{}) {
		t.Errorf("without findings:\n%s", got)
	}
}

func TestFindingsOfSeries(t *testing.T) {
	t.Parallel()
	recs := []*results.Record{sale(1), diagnosed(1, 1), diagnosed(1, 1)}
	recs[2].Run.Diagnosis.Findings = recs[2].Run.Diagnosis.Findings[1:2]
	addThresholds(&recs[1].Run, 1, func(int) bool { return false })
	wantAll(t, SeriesSummary(recs, 3, tty.Options{}), "Finding 1 · cluster: packets are lost · in 2 of 3 runs",
		"step-0 · in 1 of 3 runs")
}

func TestDiagnosisInFullReports(t *testing.T) {
	t.Parallel()

	rec := *runs()["healthy"].Open(t, "healthy")
	rec.Run.Diagnosis = diagnosed(2, 3).Run.Diagnosis
	const hostile = "\x1b[2J<blink>"
	d := &rec.Run.Diagnosis
	m := i18n.Plain(hostile)
	d.Findings[2] = results.Finding{Where: hostile, Phase: hostile, What: m, Evidence: m, NextStep: m}
	d.Breakdown = append(d.Breakdown,
		results.Breakdown{Phase: hostile, Broker: hostile, Receive: []results.LatencyPart{latencyPart(-1, hostile), {}}})

	page := pageOf(t, &rec)
	markdown := Markdown(&rec, locale.English)
	for _, text := range []string{Text(&rec, tty.Options{Width: 140}), markdown, reporttest.CheckPage(t, "diagnosed", page)} {
		wantAll(t, text, "broker-1: its disk is slow", "iostat -x", "Admin rights", "Broker")
		if strings.Contains(text, "\x1b") {
			t.Errorf("an escape in %q", text)
		}
	}

	wantAll(t, markdown, "| broker-2 | 9 ms | 0 µs | – | – | 9 ms | – |")
	beforeCharts, _, _ := strings.Cut(string(page), "<figure")
	wantAll(t, beforeCharts, "iostat -x", "&lt;blink&gt;")
}

func TestBreakdownOfLargeRuns(t *testing.T) {
	t.Parallel()

	for _, phases := range []int{1, 5, 30} {
		d := &diagnosed(phases, 50).Run.Diagnosis
		d.Breakdown[len(d.Breakdown)-1].Receive[0].Micros = 1e9
		c := breakdownChart(locale.English, d)
		if len(c.Rows) > maxBreakdowns || !slices.Contains(c.Rows, "step-0 · broker-1") ||
			!slices.Contains(c.Rows, fmt.Sprintf("step-%d · broker-49", phases-1)) {
			t.Errorf("%d phases: %q", phases, c.Rows)
		}

		for _, s := range c.Shades {
			if isJoined := s.Label == "Broker" || strings.Contains(s.Label, " and "); s.Hatched != isJoined {
				t.Errorf("%+v", s)
			}
		}

		wantAll(t, string(c.SVG(chart.Narrow, "x", false)), ">71 ms<", ">10 ms<")
		if n := len(breakdownSection(locale.English, d).Tables[2].Rows); n != 50*phases {
			t.Errorf("the full table has %d rows", n)
		}
	}
}
