package load

import (
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
)

// stalledSink is a results disk whose first write takes a given time.
type stalledSink struct {
	memorySink
	stall time.Duration
}

func (s *stalledSink) Point(p results.Point) error {
	if len(s.points) == 0 {
		time.Sleep(s.stall)
	}
	return s.memorySink.Point(p)
}

// A threshold stops the run on time while the display and the disk are stalled, and both get every interval later.
func TestStalledOutputDelaysNothing(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	tg.service = 600 * ms
	cfg := configOf(tg, parsePlan(t, `
consumers: {c: }
phases: {load: {duration: 20s, arrivals: 100/s}}
thresholds: [{threshold: send.p90 <= 500ms per 1s, abortOnFail: true}]`))

	sink := &stalledSink{stall: time.Hour}
	shown := 0
	cfg.Out = sink
	cfg.Progress = func(results.Snapshot) {
		time.Sleep(time.Hour)
		shown++
	}

	run(t, cfg, tg, func(r *results.Run) {
		if end := r.Phases[0].EndMillis; end > 3000 || r.Thresholds[0].Passed {
			t.Errorf("the run ended after %d ms with %+v", end, r.Thresholds[0])
		}
		if shown < 2 || shown != len(sink.points) {
			t.Errorf("%d intervals were shown, and %d written", shown, len(sink.points))
		}
	})
}

func TestStalledDisplayIsToldWhatItMissed(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	sink := new(memorySink)
	cfg := configOf(tg, simplePlan(10, 2*time.Second))
	cfg.Plan.Limits.Interval = 10 * ms
	cfg.Out = sink

	var shown int
	var notice i18n.Message
	cfg.Notice = func(m i18n.Message) { notice = m }
	cfg.Progress = func(results.Snapshot) {
		time.Sleep(time.Hour)
		shown++
	}

	run(t, cfg, tg, func(*results.Run) {
		if want := spool.DescribeSkipped(len(sink.points) - shown); notice.Text != want.Text {
			t.Errorf("got %q, want %q", notice.Text, want.Text)
		}
	})
}

// The files have no gap, and memory stays bounded, so a disk that stalls for too long ends the run.
func TestStalledDiskEndsTheRun(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	sink := &stalledSink{stall: time.Hour}
	cfg := configOf(tg, simplePlan(10, time.Minute))
	cfg.Plan.Limits.Interval = 10 * ms
	cfg.Out = sink

	run(t, cfg, tg, func(r *results.Run) {
		if !strings.Contains(strings.Join(results.Texts(r.Verdict.Reasons), "\n"), "results are waiting for the disk") {
			t.Errorf("verdict %+v", r.Verdict)
		}

		var end int64
		for _, p := range sink.points {
			if p.EndMillis-p.SpanMillis > end+1 {
				t.Errorf("the timeline has a gap after %d ms", end)
			}
			end = p.EndMillis
		}
		if end < r.Phases[0].EndMillis || end > 2000 {
			t.Errorf("the timeline ends at %d ms, and the load at %d ms", end, r.Phases[0].EndMillis)
		}
	})
}
