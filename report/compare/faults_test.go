package compare

import (
	"strings"
	"testing"

	"rmqbench/report"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// TestUnobservedGapIsNotZero: a fault without a consumers' gap has no value in a comparison.
func TestUnobservedGapIsNotZero(t *testing.T) {
	t.Parallel()

	rec := &results.Record{
		Run: results.Run{
			Faults: []results.Fault{{Action: "kill", Steps: make([]results.FaultStep, 1), Gap: map[string]int64{results.GapClient: 5}}},
		},
	}

	s := &variant{runs: []*timeline.Timeline{{Record: rec}}}
	if part := s.gapValues("", results.GapElect); len(part) != 0 {
		t.Errorf("without probes the election took %v", part)
	}

	rec.Run.Faults[0].Gap[results.GapServer] = 5
	if whole, part := s.gapValues("", results.GapConsume), s.gapValues("", results.GapElect); len(whole) != 0 || len(part) != 1 {
		t.Errorf("consumers waited %v, the election took %v", whole, part)
	}
}

// A gap that did not end is unbounded, however long it was observed.
func TestGapThatDidNotEnd(t *testing.T) {
	t.Parallel()

	other := reporttest.Failover()
	other.Profile = "java-controller"
	ended := reporttest.Failover().Open(t, "gap that ended")
	open := other.Open(t, "gap that did not end")
	open.Run.Faults[0].Open = []string{results.GapClient}
	c, err := New([]*results.Record{ended, open}, Options{Metric: "kill.client"})
	if err != nil {
		t.Fatal(err)
	}

	text := strings.Join(strings.Fields(report.Text(open, tty.Options{Width: 200})+c.Text(tty.Options{Width: 200})), " ")
	for _, w := range []string{
		"the producers were still not served after 14.9 s, when they last tried.", "≥ 14.9 s",
		"java-controller has no outage for producers after kill, because clients were not served again; " +
			"that of go-single is 14.9 s.",
		"Producers ↓ 14.9 s not over –",
	} {
		if !strings.Contains(text, w) {
			t.Errorf("no %q in\n%s", w, text)
		}
	}
}

// Faults of one kind are compared by the median of each run, so one run gives no interval.
func TestCompareFaults(t *testing.T) {
	t.Parallel()

	index := func(profile string, server ...int64) reporttest.Spec {
		m := reporttest.Healthy()
		m.Profile = profile

		m.Edit = func(r *results.Run) {
			for i, ms := range server {
				r.Faults = append(r.Faults, results.Fault{
					Action: "kill", Target: "any master", Role: "master", AtMillis: int64(i+1) * 10_000,
					Gap:   map[string]int64{"server": ms, "client": 15_000, "learn": 15_000 - ms},
					Steps: []results.FaultStep{{Name: "served", AfterMicros: ms * 1000, Source: "new client"}},

					MissingCount: results.Counted(0),
				})
			}
			r.Faults = append(r.Faults, results.Fault{Action: "died", Target: "broker-a", Gap: map[string]int64{}}) // not observed
		}
		return m
	}

	brokenOff := index("go-controller", 9000).Open(t, "fault when a run was broken off")
	brokenOff.Run.ID = "broken off"
	brokenOff.Run.Verdict.Status = results.Incomplete
	java := index("java-controller", 900, 300, 600).Open(t, "faults of java")
	java.Run.Faults[1].MissingCount = results.Count{}
	c, err := New([]*results.Record{index("go-controller", 20, 40, 30).Open(t, "faults of go"), brokenOff, java}, Options{})
	if err != nil {
		t.Fatal(err)
	}

	text := strings.Join(strings.Fields(c.Faults(tty.Options{Width: 100})), " ")
	for _, w := range []string{
		"kill master go-controller java-controller Ratio", "Faults 3 3", "New producer ↓ 30 ms 600 ms 20.0× Producers",
		"… learn ↓ 15.0 s 14.4 s", "Missing messages ↓ 0 –",
	} {
		if !strings.Contains(text, w) {
			t.Errorf("the comparison does not say %q:\n%s", w, text)
		}
	}

	if strings.Contains(text, "died") {
		t.Error("a death that nobody watched is compared")
	}
	if strings.Contains(text, "… elect") {
		t.Errorf("a part that no fault had is compared:\n%s", text)
	}
	if c, err = New([]*results.Record{reporttest.Healthy().Open(t, "no faults"), reporttest.Healthy().Open(t, "no faults")},
		Options{Force: true}); err != nil || c.Faults(tty.Options{}) != "" {
		t.Errorf("runs without faults: %v, %q", err, c.Faults(tty.Options{}))
	}
}

// A comparison of clients leads with the outage of the clients, shows its range, and says whose client each variant has.
func TestCompareClients(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for i, driver := range []string{"client-go", "wire"} {
		rec := reporttest.Failover().Open(t, "outage with "+driver)
		rec.Run.Driver = driver
		rec.Run.ID += driver
		rec.Run.Faults[0].Ranges = map[string]results.OutageRange{
			results.Producers: {Paths: 15, MinMillis: 1200, MedianMillis: int64(8100 + i*100), MaxMillis: 14_900},
		}
		recs = append(recs, rec)
	}

	c, err := New(recs, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if m, _ := c.headlineMetric(); m.Name != "kill.client" {
		t.Errorf("the comparison leads with %s", m.Name)
	}

	text := strings.Join(strings.Fields(c.Summary(tty.Options{Width: 200}, "")), " ")
	for _, want := range []string{
		"Producers, median ↓ 8.10 s 8.20 s", "client-go are those of Apache's Go client.", "wire are those of rmqbench's own client",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}
