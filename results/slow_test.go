//go:build e2e

package results

import (
	"testing"
	"time"
)

// A timeline longer than maxPoints loses no counts.
func TestLongTimeline(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	w, err := Create(dir, &Run{Started: t0})
	if err != nil {
		t.Fatal(err)
	}

	const n = 2*maxPoints + 77
	for i := range n {
		phase := "calm"
		if i >= n/3 {
			phase = "rush"
		}

		p := Point{EndMillis: int64(i+1) * 1000, SpanMillis: 1000, Phase: phase,
			Ops: map[string]OpPoint{OpSend: {Count: 2, Max: int64(i)}},
			Lag: map[string]int64{"g": int64(i % 1000)}, Nodes: map[string]NodePoint{"a": {CPU: 0.5, RSSBytes: 7, ReadBytes: 1}}}
		if err := w.Point(p); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	r, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}

	var sent, span, read int64
	var last time.Duration
	for _, p := range r.Points {
		sent += p.Ops[OpSend].Count
		span += p.SpanMillis
		read += p.Nodes["a"].ReadBytes
		if at := fromMillis(p.EndMillis - p.SpanMillis); at != last || p.Nodes["a"].CPU < 0.499 || p.Nodes["a"].CPU > 0.501 {
			t.Fatalf("after %v comes %+v", last, p)
		}
		last = fromMillis(p.EndMillis)
	}

	if len(r.Points) > maxPoints || sent != 2*n || span != n*1000 || read != n || r.highestLag() != 999 || len(r.Problems) > 0 {
		t.Errorf("%d points, %d sent, %d ms, %d read, lag %d, %v", len(r.Points), sent, span, read, r.highestLag(), r.Problems)
	}
	if p := r.Run.Phases; len(p) != 2 || p[0].EndMillis != n/3*1000 || p[1].EndMillis != n*1000 {
		t.Errorf("%+v", p)
	}
}
