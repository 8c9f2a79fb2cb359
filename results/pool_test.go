package results

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"rmqbench/internal/setting/settingtest"
)

// Responses during a phase may belong to the previous one.
func TestSamplesOfASilentPhase(t *testing.T) {
	t.Parallel()

	run := &Run{
		Started: t0, Finished: t0.Add(2 * time.Second), Phases: []Phase{
			{Name: "calm", EndMillis: 1000}, {Name: "rush", StartMillis: 1000, EndMillis: 2000},
		},
	}

	w, err := Create(t.TempDir(), run)
	if err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(w.Interval(LogSend, second(1), second(2), histogram(t, "rush", 900)),
		w.Interval(LogPhases, second(0), second(1), histogram(t, PhaseTag(LogSend, "", "calm"), 900)), w.Save(run),
		w.Close()); err != nil {
		t.Fatal(err)
	}

	r, err := Open(w.dir)
	if err != nil {
		t.Fatal(err)
	}

	for phase, want := range map[string]int64{"calm": 1, "rush": 0} {
		if got := r.Samples(LogSend, "", func(p string) bool { return p == phase }).TotalCount(); got != want {
			t.Errorf("%s has %d samples, want %d", phase, got, want)
		}
	}
}

// TestPool puts a fast and a slow run together: the percentiles are those of all
// messages, far from the mean of the two.
func TestPool(t *testing.T) {
	t.Parallel()

	recorded := func(id string, n, micros int64) *Record {
		run := &Run{
			ID: id, Started: t0, Workload: Workload{Name: "w"}, Profile: Profile{Name: "p"}, Verdict: Verdict{Status: Valid},
			Ledger: Ledger{Sent: n, Acked: n, Lost: 1}, Nodes: []Node{{Name: "a", CPUSeconds: 1, PeakAnonBytes: micros}},
		}
		h := NewHistogram()
		if err := h.RecordValues(micros, n); err != nil {
			t.Fatal(err)
		}

		run.Phases = []Phase{{Name: "rush", StartMillis: 1000, EndMillis: 3000, Operations: []Operation{
			{Name: OpSend, Planned: n, Count: n, Completed: n, Rate: float64(n) / 2, Latency: LatencyOf(h)},
		}}}
		run.Finished = t0.Add(3 * time.Second)
		w, err := Create(t.TempDir(), run)
		if err != nil {
			t.Fatal(err)
		}

		h.SetTag(PhaseTag(LogSend, "", "rush"))
		if err := errors.Join(w.Interval(LogPhases, second(1), second(3), h), w.Save(run), w.Close()); err != nil {
			t.Fatal(err)
		}

		r, err := Open(w.dir)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}

	fast := recorded("1", 9900, 1000)
	slow := recorded("2", 100, 2_000_000)
	slow.Run.Finished = t0.Add(time.Hour)
	all, err := Pool([]*Record{fast, slow})
	if err != nil {
		t.Fatal(err)
	}

	o := all.Run.Phases[0].Operations[0]
	if o.Count != 10_000 || o.Rate != 2500 || *o.Latency.P90 != 1000 || *o.Latency.P99 != 1000 ||
		*o.Latency.P999 < 1_999_000 || o.Latency.Count != 10_000 {
		t.Errorf("%+v, p90 %d, p99 %d, p99.9 %d", o, *o.Latency.P90, *o.Latency.P99, *o.Latency.P999)
	}
	if !all.Run.Finished.Equal(slow.Run.Finished) {
		t.Errorf("all runs together ended at %v", all.Run.Finished)
	}
	if n := all.Run.Nodes[0]; all.Run.Ledger.Lost != 2 || n.CPUSeconds != 2 || n.PeakAnonBytes != 2_000_000 {
		t.Errorf("%+v %+v", all.Run.Ledger, n)
	}

	tag := PhaseTag(LogSend, "", all.Run.Phases[0].Name)
	if s := all.PhaseSamples(); len(s) != 1 || s[tag].TotalCount() != 10_000 {
		t.Errorf("%+v", s)
	}
	if n := fast.PhaseSamples()[tag].TotalCount(); n != 9900 {
		t.Errorf("a run that was pooled has %d samples now", n)
	}

	other := recorded("3", 1, 1)
	flushed := recorded("4", 1, 1)
	plain := recorded("5", 1, 1)
	edited := recorded("6", 1, 1)
	plain.Run.Profile.Settings = map[string]string{"flushDiskType": "ASYNC_FLUSH"}
	edited.Run.Profile.Settings = map[string]string{"flushDiskType": "SYNC_FLUSH"}
	other.Run.Workload.SHA256 = "another"
	flushed.Run.Workload.Set = settingtest.Recorded("broker.flushDiskType=SYNC_FLUSH")
	moved := recorded("8", 1, 1)
	moved.Run.Environment.CPU = "another"

	for _, recs := range [][]*Record{nil, {fast, moved}, {fast, fast}, {fast, other}, {fast, flushed}, {plain, edited}} {
		if _, err := Pool(recs); !errors.Is(err, ErrNoPool) {
			t.Errorf("%d runs: %v", len(recs), err)
		}
	}
}

// What no run could check is not checked in the pool either.
func TestPoolWithoutLoss(t *testing.T) {
	t.Parallel()

	var recs []*Record
	for _, id := range []string{"1", "2"} {
		recs = append(recs, &Record{
			Dir: t.TempDir(), Run: Run{
				ID: id, Ledger: Ledger{Sent: 9, Acked: 9, Received: 9, Groups: []GroupLedger{{Name: "g", Expected: -1}}},
			},
		})
	}

	all, err := Pool(recs)
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range all.Metrics() {
		if m.Name == "lost" {
			t.Errorf("%v messages are lost, of a group of which only the broker knows what it was to get", m.Value)
		}
	}
}

// A pool has the sum of every count, and one entry for each consumer group.
func TestPoolAddsAllCounts(t *testing.T) {
	t.Parallel()

	var recs []*Record
	for _, n := range []int64{1, 2} {
		recs = append(recs, &Record{Dir: t.TempDir(), Run: Run{
			ID: strconv.FormatInt(n, 10), Phases: []Phase{{Name: "rush", Operations: []Operation{{Name: OpSend, OneWay: n}}}},
			Ledger: Ledger{Early: n, Visible: n, Groups: []GroupLedger{{Name: "g", Expected: 9, Lost: n}}},
		}})
	}

	all, err := Pool(recs)
	if err != nil {
		t.Fatal(err)
	}

	l := all.Run.Ledger
	if l.Early != 3 || l.Visible != 3 || !slices.Equal(l.Groups, []GroupLedger{{Name: "g", Expected: 18, Lost: 3}}) {
		t.Errorf("got %+v", l)
	}
	if n := all.Run.Phases[0].Operations[0].OneWay; n != 3 {
		t.Errorf("%d messages were sent one-way, want 3", n)
	}
}

// A pool shows what went wrong in any of its runs, and not only in the first.
func TestPoolKeepsFailuresOfLaterRuns(t *testing.T) {
	t.Parallel()

	healthy := Run{ID: "1", Faults: []Fault{{}}, Thresholds: []Threshold{{Passed: true}}, Verdict: Verdict{Status: Valid}}
	broken := Run{
		ID: "2", Faults: []Fault{{}}, Thresholds: []Threshold{{Passed: false}}, Verdict: Verdict{Status: Valid},
		Unrecovered: []string{"broker-a"},
		Outages:     []Outage{{Broker: "broker-a", Events: []OutageEvent{{Fault: new(0)}}}, {Broker: "broker-b", Missing: Counted(7)}},
	}

	all, err := Pool([]*Record{{Dir: t.TempDir(), Run: healthy}, {Dir: t.TempDir(), Run: broken}})
	if err != nil {
		t.Fatal(err)
	}
	if got := all.Run.Result(); got != ResultFail {
		t.Errorf("the result is %s, want %s", got, ResultFail)
	}
	if got := all.Run.Unrecovered; !slices.Equal(got, []string{"broker-a"}) {
		t.Fatalf("the unrecovered brokers are %q, want broker-a", got)
	}
	if missing, fault := all.Run.CountMissing(), *all.Run.Outages[0].Events[0].Fault; missing != Counted(7) || fault != 1 {
		t.Errorf("%v messages are missing and the outage belongs to fault %d, want 7 and 1", missing, fault)
	}
}

// Runs cannot be pooled if one of them lacks its histograms.
func TestPoolWithoutHistograms(t *testing.T) {
	t.Parallel()

	bare := &Record{
		Dir: t.TempDir(), Run: Run{
			Phases: []Phase{{Name: "rush", Operations: []Operation{{Name: OpSend, Count: 9, Latency: Latency{Count: 9}}}}},
		},
	}
	if _, err := Pool([]*Record{bare}); !errors.Is(err, ErrNoPool) {
		t.Errorf("a run that has only its summary: %v", err)
	}
}
