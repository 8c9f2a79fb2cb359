package language

import (
	"strings"
	"testing"
)

func TestParseThreshold(t *testing.T) {
	t.Parallel()

	plan, err := Load("flashsale", Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ text, want, wantErr string }{
		{"outage <= 1s", "", "`outage.max`, `outage.total`"},
		{"outages.max <= 1s", "", "`outage.max`, `outage.total`"},
		{"outage.p99 <= 1s", "", "`outage.max`, `outage.total`"},
		{"outage.consumer.max <= 1s", "", "`outage.max`, `outage.total`"},
		{"rush.send.p99<=20ms", "rush.send.p99 <= 20ms", ""},
		{"  lost==0 ", "lost == 0", ""},
		{"rush.send.p99<=50ms per 10s", "rush.send.p99 <= 50ms per 10s", ""},
		{"orders-analytics.lost == 0", "orders-analytics.lost == 0", ""},
		{"ruhs.send.p99 <= 20ms", "", "there is no phase `ruhs`; did you mean `rush`?"},
		{"warm-up.send.p99 <= 20ms", "", "is a warm-up phase"},
		{"send.p99.99 <= 20ms", "send.p99.99 <= 20ms", ""}, // of a longer run
		{"rush.send.p99 <= 20", "", "a time needs a unit: `20`; did you mean `20ms`?"},
		{"rush.send.p98<=20ms", "rush.send.p98 <= 20ms", ""},
		{"rush.send@eu.broker-1.p99.95 <= 20ms", "rush.send@eu.broker-1.p99.95 <= 20ms", ""},
		{"send.byteRate >= 1.5MB/s", "send.byteRate >= 1.5MB/s", ""},
		{"send.byteRate >= 20", "", "did you mean `20MB/s`?"},
		{"send.byterate >= 20MB/s", "", "did you mean `byteRate`?"},
		{"send.p999 <= 20ms", "", "`p999` is not a percentile"},
		{"send.p99.90 <= 20ms", "", "`p99.90` is not a percentile"},
		{"send.p0 <= 20ms", "", "`p0` is not a percentile"},
		{"rush.broker-a.send.p99 <= 20ms", "", "write `send@broker-a.p99`"},
		{"send.p99@broker-a <= 20ms", "", "a broker goes between"},
		{"send@.p99 <= 20ms", "", "a broker goes between"},
		{"@a.lost == 0", "", "a broker goes between"},
		{"receive@a.errorRate < 1%", "", "is not known"},
		{"p99 <= 20ms", "", "`p99` needs an operation"},
		{"", "", "`` is not a threshold"},
		{"\x1b[31m <= 2", "", "there is no"},
		{"lost =< 0", "", "did you mean `<=`?"},
	} {
		got, err := ParseThreshold(plan, tt.text)
		switch {
		case tt.wantErr == "" && (err != nil || got.Text != tt.want):
			t.Errorf("%q is read as %q, %v", tt.text, got.Text, err)
		case tt.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tt.wantErr) || strings.Contains(err.Error(), "\x1b")):
			t.Errorf("%q: %v, wanted %q", tt.text, err, tt.wantErr)
		}
	}
}

// TestAtTheLimit checks that a value equal to the limit meets a threshold, in every unit.
func TestAtTheLimit(t *testing.T) {
	t.Parallel()

	plan, err := Load("flashsale", Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	for text, v := range map[string]float64{
		"send.errorRate <= 0.7%": 7. / 1000, "send.errorRate <= 0.07%": 7. / 10_000, "send.max <= 8.03s": 8_030_000,
		"send.p99 <= 2.01ms": 2010,
		"send.rate >= 100/m": 100. / 60, "acked >= 123456789": 123_456_789,
	} {
		if limit, err := ParseThreshold(plan, text); err != nil || !limit.Holds(v) {
			t.Errorf("%s is %v and is not met by %v: %v", text, limit.Value, v, err)
		}
	}
}
