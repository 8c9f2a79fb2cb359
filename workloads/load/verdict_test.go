package load

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads/load/internal/recorder"
)

// check wants a reason with the words, or none at all.
func check(t *testing.T, name string, reason any, words ...string) {
	t.Helper()
	got := fmt.Sprint(reason)
	if len(words) == 0 && got != "" {
		t.Errorf("%s: %q, want nothing", name, got)
	}
	for _, w := range words {
		if !strings.Contains(got, w) {
			t.Errorf("%s: %q, want %q in it", name, got, w)
		}
	}
}

// latenessHistogram returns a histogram of n samples of micros and one of worst.
func latenessHistogram(n int64, micros, worst int64) *hdrhistogram.Histogram {
	h := results.NewHistogram()
	_ = h.RecordValues(micros, n)
	_ = h.RecordValue(worst)
	return h
}

// recorded is lates as a recorder.Histogram.
func recorded(n int64, micros, worst int64) *recorder.Histogram {
	var t recorder.Tally
	t.Record(recorder.Lateness, time.Duration(micros)*time.Microsecond, n)
	t.Record(recorder.Lateness, time.Duration(worst)*time.Microsecond, 1)
	return t.Hist[recorder.Lateness]
}
