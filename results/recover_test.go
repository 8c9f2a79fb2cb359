package results

import (
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The operations and rejections of a run whose generator died are rebuilt from the timeline.
func TestRecoverOperations(t *testing.T) {
	t.Parallel()

	w, err := Create(t.TempDir(), &Run{Started: t0})
	if err != nil {
		t.Fatal(err)
	}

	for i := range 2 {
		p := Point{EndMillis: int64(i+1) * 1000, SpanMillis: 1000, Phase: "rush", Ops: map[string]OpPoint{
			OpSend: {Planned: 30, Count: 30}, OpDelivery: {Count: 5},
		}, Rejections: map[string]int64{"2 [TIMEOUT_CLEAN_QUEUE]": 3, "14": int64(i), "odd": 1}}
		if err := w.Point(p); err != nil {
			t.Fatal(err)
		}

		for log, us := range map[string]int64{LogSend: 100, LogDelivery: 400} {
			h := NewHistogram()
			if err := errors.Join(h.RecordValue(us), w.Interval(log, second(i), second(i+1), h)); err != nil {
				t.Fatal(err)
			}
		}
	}

	r, err := Open(w.dir)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, o := range r.Run.Phases[0].Operations {
		got = append(got, fmt.Sprintf("%s: %d, %d samples up to %d", o.Name, o.Count, o.Latency.Count, o.Latency.Max))
	}

	for _, f := range r.Run.Rejections {
		got = append(got, fmt.Sprintf("%d %s: %d from %d to %d", f.Code, f.Kind, f.Count, f.FirstMillis, f.LastMillis))
	}

	want := []string{
		"send: 60, 2 samples up to 100", "delivery: 10, 2 samples up to 400",
		"2 [TIMEOUT_CLEAN_QUEUE]: 6 from 0 to 2000", "0 odd: 2 from 0 to 2000", "14 : 1 from 1000 to 2000",
	}
	if d := cmp.Diff(want, got); d != "" || len(r.Problems) > 0 {
		t.Error(d, r.Problems)
	}
}
