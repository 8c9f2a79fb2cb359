package results

import (
	"encoding/json"
	"math"
	"testing"
)

// TestPercentilesEqualJava compares with getValueAtPercentile of Java's HdrHistogram 2.2.2,
// for the samples 1², 2², …, n².
func TestPercentilesEqualJava(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		n    int64
		want [5]int64 // p50, p90, p99, p99.9, p99.99
	}{
		{1, [5]int64{1, 1, 1, 1, 1}},
		{3, [5]int64{4, 9, 9, 9, 9}},
		{101, [5]int64{2601, 8287, 10007, 10207, 10207}},
		{149, [5]int64{5627, 18239, 21919, 22207, 22207}},
		{1000, [5]int64{250111, 810495, 980479, 998399, 1000447}},
		{1001, [5]int64{251007, 812031, 982527, 1000447, 1002495}},
		{1449, [5]int64{525823, 1703935, 2059263, 2097151, 2101247}},
		{10000, [5]int64{25001983, 81002495, 98041855, 99811327, 100007935}},
		{14999, [5]int64{56262655, 182321151, 220594175, 224657407, 225050623}},
	} {
		h := NewHistogram()
		for i := int64(1); i <= c.n; i++ {
			if err := h.RecordValue(i * i); err != nil {
				t.Fatal(err)
			}
		}

		l := LatencyOf(h)
		for i, name := range []string{"p50", "p90", "p99", "p99.9", "p99.99"} {
			if q, _ := Percentile(name); c.n >= MinSamples(q) && *l.At(name) != c.want[i] {
				t.Errorf("%s of %d samples is %d, Java has %d", name, c.n, *l.At(name), c.want[i])
			}
		}
	}
}

func TestAnyPercentile(t *testing.T) {
	t.Parallel()

	h := NewHistogram()
	for us := range int64(990) {
		if err := h.RecordValue(us + 1); err != nil {
			t.Fatal(err)
		}
	}

	const none = -1
	for name, want := range map[string]float64{
		"p0.1": 1, "p33.3": 333, "p75": 750, "p95": 950, "p99": 990, "p99.05": math.Inf(1), "p100": math.Inf(1), "mean": math.Inf(1),
		"p99.95": none, "p0": none, "p101": none, "p99.0": none, "p095": none, "p1e1": none,
	} {
		l := LatencyOfDue(h, 10, name)
		if v, ok := l.Value(name); ok != (want != none) || (ok && v != want) {
			t.Errorf("%s is %v, %v; want %v", name, v, ok, want)
		}
	}

	for q, want := range map[float64]int64{70: 4, 95: 20, 99.9: 1000, 99.99: 10_000, 99.9999: 1_000_000} {
		if got := MinSamples(q); got != want {
			t.Errorf("p%v needs %d samples, want %d", q, got, want)
		}
	}
}

func TestUnmeasuredIsNull(t *testing.T) {
	t.Parallel()
	text, err := json.Marshal(OpPoint{Planned: 31, Count: 30, P50: 5, P95: 8, P99: 9, Max: 9, Mean: 6})
	if want := `{"planned":31,"count":30,"errors":0,"p50":5,"p95":8,"p99":null,"p999":null,"max":9,"mean":6,"bytes":null}`; err !=
		nil || string(text) != want {
		t.Errorf("%s, %v", text, err)
	}
}
