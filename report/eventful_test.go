package report

import (
	"bytes"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/chart"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// eventful is a run with everything that a workload can do: groups, requests,
// delayed messages, a backlog, events, refusals, a closed loop, three generators and
// a machine whose limits are known.
func eventful() reporttest.Spec {
	m := reporttest.Healthy()
	m.Workload = "mixed"

	m.Point = func(p *results.Point) {
		if s := p.EndMillis / 1000; s >= 19 && s <= 21 {
			p.Rejections = map[string]int64{"2 [TIMEOUT_CLEAN_QUEUE]": 40 * (s - 18), "14": 3}
		}
		p.Backlog = max(0, 6_000-(p.EndMillis-20_000)*2/3)
	}

	m.Extra = func(w *results.Writer) error {
		rnd := rand.New(rand.NewPCG(7, 7))
		for s := range 30 {
			for _, log := range []string{results.LogReply, results.LogDelivery} {
				h := results.NewHistogram()
				for range 200 {
					if err := h.RecordValue(1_000 + rnd.Int64N(int64(2_000+200*s))); err != nil {
						return err
					}
				}

				from := reporttest.Epoch.Add(time.Duration(s) * time.Second)
				if err := w.Interval(log, from, from.Add(time.Second), h); err != nil {
					return err
				}
			}
		}

		return nil
	}

	m.Edit = func(r *results.Run) {
		withOperations(r)
		withEvents(r)
		withRejections(r)
		withMachine(r)
		withLedger(r)
	}
	return m
}

// latencyOf is a latency of n samples around us.
func latencyOf(n, us int64) results.Latency {
	h := results.NewHistogram()
	_ = h.RecordValues(us, n-n/50) // cannot fail: within the range
	_ = h.RecordValues(us*9, n/50)
	return results.LatencyOf(h)
}

func withOperations(r *results.Run) {
	rush := &r.Phases[4]
	for i, g := range []string{"checkout", "newsletter"} {
		n := int64(4_000 - 3_800*i)
		rush.Operations = append(rush.Operations,
			results.Operation{Name: results.OpSend, Group: g, Planned: n + 7, Count: n, Rate: float64(n) / 10,
				Errors: map[string]int64{"SYSTEM_BUSY": 7}, Latency: latencyOf(n, 900)})
	}

	for i, g := range []string{"orders", "audit"} {
		n := int64(8_000)
		rush.Operations = append(rush.Operations, results.Operation{
			Name: results.OpReceive, Group: g, Planned: n, Count: n, Rate: 800, Latency: latencyOf(n, int64(2_000*(i+1))),
		})
	}

	rush.Operations = append(rush.Operations,
		results.Operation{
			Name: results.OpReply, Planned: 500, Count: 480, Rate: 48, Errors: map[string]int64{"no reply": 20},
			Latency: latencyOf(480, 3_100),
		},
		results.Operation{Name: results.OpDelivery, Count: 1_200, NegativeTime: 3, Latency: latencyOf(1_200, 1_800)},
		results.Operation{
			Name: results.OpDelivery, Group: "reminders", Count: 1_000, NegativeTime: 3, Latency: latencyOf(1_000, 1_700),
		},
		results.Operation{Name: results.OpDelivery, Group: "expiry", Count: 200, Latency: latencyOf(200, 2_200)})

	r.Phases[1].Closed = true
	r.Phases[5].CatchUp = &results.CatchUp{Backlog: 6_000, Millis: 9_040, Received: 9_300, Rate: 1_029}
	r.Phases[4].CatchUp = &results.CatchUp{Backlog: 120, Millis: -1, Received: 70, Rate: 7}
}

func withEvents(r *results.Run) {
	r.Events = []results.Event{
		{AtMillis: 12_000, What: "members", Group: "orders", TookMillis: 340,
			Result: i18n.Plain("from 2 to 4 members; queues were spread again after 340 ms")},
		{AtMillis: 18_500, What: "pause", Group: "audit", TookMillis: 4_000, Result: i18n.Plain("nothing was taken for 4 s")},
		{AtMillis: 22_000, What: "rewind", Group: "audit", TookMillis: 95,
			Result: i18n.Plain("set to 10 s ago in 8 queues while 2 members were online"),
			Rewind: &results.Rewind{Queues: 8, Exact: 7, Expected: 4_310, Replayed: 4_308, FirstMillis: 210}},
		{AtMillis: 26_000, What: "freeze", Target: "broker-a", TookMillis: 1_500,
			Result: i18n.Plain("the process could not be stopped: operation not permitted"), Failed: true},
	}
}

func withRejections(r *results.Run) {
	r.Rejections = []results.Rejection{
		{Code: 2, Name: "SYSTEM_BUSY", Kind: "[TIMEOUT_CLEAN_QUEUE]", Count: 240, FirstMillis: 18_200, LastMillis: 20_940,
			Remark:  "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: 203ms, size of queue: 872",
			Meaning: "A send waited in the broker's queue for longer than it may, and was thrown out unsent.",
			Setting: "waitTimeMillsInSendQueue",
			Help:    "Find what the send threads wait for: a slow disk, SYNC_FLUSH, a page cache under pressure."},
		{Code: 14, Name: "SERVICE_NOT_AVAILABLE", Count: 9, FirstMillis: 18_900, LastMillis: 20_100,
			Remark: "service not available now. It may be caused by one of the following reasons: …"},
	}
}

func withMachine(r *results.Run) {
	r.Calibration = &results.Calibration{Measured: reporttest.Epoch.Add(-time.Hour), LoopbackPerSec: 41_200,
		LoopbackP50: 48, LoopbackP99: 190, AppendBytesSec: 310e6,
		SyncP50: 1_150, SyncP99: 4_800, SyncsPerSec: 790, TimerP50: 55, TimerP999: 310, RecordNanos: 118.4,
		Dir: "/var/tmp/bench", Cores: 2}
	r.Generator.GCMaxPauseMillis = 0.31
	r.Generator.GCCycles = 27
	r.Generator.MachineCPU = 0.734
	r.Generator.StealShare = 0.0021
	r.Generator.PeakBytes = 96 << 20

	for i, host := range []string{"load-0", "load-1", "load-2"} {
		g := results.GeneratorShare{Index: i, Host: host, ClockOffsetMicros: int64(120*i - 90), ClockUncertaintyMicros: 40}
		if i < 2 { // the last one has died
			g.ClockDriftMicros = new(int64(7 - 12*i))
			g.Usage = new(r.Generator)
		}
		r.Generators = append(r.Generators, g)
	}
}

func withLedger(r *results.Run) {
	l := &r.Ledger
	l.Retried = 120
	l.Replayed = 4_308
	l.Redelivered = 12
	l.NotReplayed = 2
	l.Dead = 3
	l.Early = 3
	l.RolledBack = 55
	l.UnknownReceived = 4
	l.Groups = []results.GroupLedger{
		{Name: "orders", Expected: l.Acked, Received: l.Acked, Retried: 120, Redelivered: 12, Dead: 3},
		{Name: "audit", Expected: l.Acked, Received: l.Acked, Replayed: 4_308, NotReplayed: 2},
	}
}

func TestEventfulReport(t *testing.T) {
	t.Parallel()

	rec := eventful().Open(t, "eventful")
	html := reporttest.CheckPage(t, "eventful", pageOf(t, rec))
	plain := strings.NewReplacer(`\`, "").Replace(Markdown(rec, locale.English))
	for _, want := range []string{
		"By group", "newsletter", "Requests and replies", "Precision of delayed messages", "Early", "Catching up",
		"✗ not in this phase",
		"queues were spread again", "7 of 8", "4,308", "✗ failed: the process could not be stopped",
		"SYSTEM_BUSY (2) [TIMEOUT_CLEAN_QUEUE]", "waitTimeMillsInSendQueue", "41,200/s", "Closed loop (calm)",
		"max 310 µs, in 27 cycles",
		"73.4% busy", "load-2", "−90 µs ± 40 µs", "−5 µs", "Dead letters", "Not replayed",
	} {
		for form, text := range map[string]string{
			"page": html, "Markdown": plain, "text": strings.Join(strings.Fields(Text(rec, tty.Options{Width: 200})), " "),
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %q", form, want)
			}
		}
	}

	var names []string
	for _, f := range newRunReport(locale.English, rec).newCharts() {
		names = append(names, f.Name)
		if f.Name == "latency" {
			svg := f.SVG(chart.Wide, f.Name, true)
			if !bytes.Contains(svg, []byte(">rejected<")) || !bytes.Contains(svg, []byte(">rewind audit<")) {
				t.Errorf("the latency plot marks no refusals or no events")
			}
		}
	}

	if got := strings.Join(names,
		" "); got != "latency rate end-to-end lag reply delivery backlog refusals percentiles histogram heatmap-send "+
		"heatmap-end-to-end cpu memory" {
		t.Errorf("plots: %s", got)
	}
}

// No format shows a p99.9 of 200 messages.
func TestSmallSamplesHaveNoTail(t *testing.T) {
	t.Parallel()

	rec := eventful().Open(t, "eventful")
	for _, l := range strings.Split(Text(rec, tty.Options{Width: 200}), "\n") {
		if strings.Contains(l, "newsletter") && strings.Contains(l, "µs") &&
			strings.Fields(l)[len(strings.Fields(l))-3] != locale.None {
			t.Errorf("p99.9 of 200 messages: %s", l)
		}
		if strings.Contains(l, "expiry") && strings.Contains(l, "ms") && strings.Fields(l)[len(strings.Fields(l))-5] != locale.None {
			t.Errorf("p99.9 of 200 deliveries: %q", l)
		}
	}

	few := results.NewHistogram()
	if err := few.RecordValues(5_000, 200); err != nil {
		t.Fatal(err)
	}

	// A gap is NaN.
	if c := timeline.NewLatencyColumn(few.Export().Counts); c.Percentile(99.9) == c.Percentile(99.9) || c.Percentile(99) < 5_000 {
		t.Errorf("a column of 200 samples: %v", c.Micros)
	}

	for failed, end := range map[int64]float64{0: 99.5, 200: 50} {
		if pts := timeline.PercentileCurve(few, failed); math.Abs(pts[len(pts)-1].X-chart.PercentileX(end)) > 1e-9 {
			t.Errorf("the curve of 200 samples and %d failed messages ends at %v", failed, pts[len(pts)-1].X)
		}
	}
}

// TestManyEventsStayReadable makes a run whose members come and go all the time.
func TestManyEventsStayReadable(t *testing.T) {
	t.Parallel()

	var r results.Run
	for i := range 5_000 {
		r.Events = append(r.Events, results.Event{AtMillis: int64(i) * 1000, What: "churn", Group: "g", Result: i18n.Plain("one left")})
	}

	s := eventsSection(locale.English, &r)
	if n := len(s.Tables[0].Rows); n != maxEvents || !strings.Contains(s.Tables[0].Caption, "of 5,000") {
		t.Errorf("%d rows: %s", n, s.Tables[0].Caption)
	}

	marks := (runReport{Timeline: &timeline.Timeline{End: 5000, Record: &results.Record{Run: r}}}).newMarkers(nil, false)
	named := 0
	for _, m := range marks {
		if m.Label != "" {
			named++
		}
	}

	if len(marks) != maxEvents || named != 1 {
		t.Errorf("%d marks, %d with names", len(marks), named)
	}
}

// A report says that the machine was not calibrated, and makes up no measurement that the run lacks.
func TestReportOfEmptyRun(t *testing.T) {
	t.Parallel()

	rec := &results.Record{Dir: t.TempDir()}
	if err := results.Decode([]byte(`{"schema":"`+results.Schema+`"}`), &rec.Run); err != nil {
		t.Fatal(err)
	}
	if text := reporttest.CheckPage(t, "empty", pageOf(t, rec)); !strings.Contains(text, "no message was sent") ||
		strings.Contains(text, "busy") {
		t.Error("what the run does not have is not said, or made up")
	}
}

// External nodes have no resource usage, and settings of individual nodes are listed apart from common ones.
func TestExternalNodes(t *testing.T) {
	t.Parallel()

	run := results.Run{Nodes: []results.Node{{Name: "broker-a", Role: "broker", Address: "10.0.0.1:10911"}}}
	s := nodesSection(locale.English, &results.Record{Run: run})
	if len(s.Tables) != 1 || s.Tables[0].Caption != "Nodes" || !strings.Contains(s.Lead[0], "they run elsewhere") {
		t.Errorf("%v %v", s.Lead, s.Tables)
	}

	run.Profile.Settings = map[string]string{"broker-a.listenPort": "10911", "flushDiskType": "ASYNC_FLUSH"}
	e := environmentSection(locale.English, &run)
	if len(e.Tables[0].Rows) != 1 || len(e.Code) != 1 || e.Code[0].Text != "broker-a.listenPort=10911" {
		t.Errorf("%v %v", e.Tables, e.Code)
	}
}

// The loopback limit applies to send requests, not to messages.
func TestSendsOfBatches(t *testing.T) {
	t.Parallel()
	for sends, want := range map[int64]float64{10: 400, 160: 6400, 0: 0} {
		if got := (&results.Operation{Count: 160, Rate: 6400, Sends: sends}).SendRate(); got != want {
			t.Errorf("%d sends: %v a second, want %v", sends, got, want)
		}
	}
}
