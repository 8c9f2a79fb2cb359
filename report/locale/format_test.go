package locale

import (
	"math"
	"testing"
	"time"
)

func TestMicros(t *testing.T) {
	t.Parallel()

	for us, want := range map[int64]string{
		0: "0 µs", 7: "7 µs", 53: "53 µs", 850: "850 µs", 999: "999 µs", 1000: "1 ms", 1234: "1.23 ms", 9_999: "10.0 ms",
		12_345: "12.3 ms", 123_456: "123 ms", 999_499: "999 ms", 999_600: "1.00 s", 3001: "3.00 ms", 11_000: "11 ms",
		1_200_000: "1.20 s", 59_940_000: "59.9 s",
		59_990_000: "1 min 0 s", 83_000_000: "1 min 23 s", 1_234_000_000: "20 min 34 s", 3_600_000_000: "1 h 0 min", -1500: "−1.50 ms",
	} {
		if got := Micros(us); got != want {
			t.Errorf("%d: %q, want %q", us, got, want)
		}
	}
}

func TestFormats(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ got, want string }{
		{Micros(4.551), "4.55 µs"}, {Micros(0.3), "0.30 µs"},
		{Count(0), "0"}, {Count(999), "999"}, {Count(1000), "1,000"}, {Count(1234567), "1,234,567"}, {Count(-12345), "−12,345"},
		{Count(math.MaxInt64), "9,223,372,036,854,775,807"},
		{Rate(0), "0/s"}, {Rate(0.5), "0.50/s"}, {Rate(3.254), "3.25/s"}, {Rate(99.96), "100/s"}, {Rate(12345.4), "12,345/s"},
		{Rate(-1), "–"},
		{Bytes(0), "0 B"}, {Bytes(512), "512 B"}, {Bytes(1 << 20), "1 MiB"}, {Bytes(3 << 29), "1.50 GiB"}, {Bytes(5 << 40),
			"5 TiB"}, {Bytes(-1), "–"},
		{Percent(0), "0%"}, {Percent(0.00001), "<0.01%"}, {Percent(0.1234), "12.3%"}, {Percent(0.9996), "99.96%"},
		{Percent(0.99999), ">99.99%"},
		{Percent(1), "100%"}, {Percent(2.5), "250%"},
		{Ratio(1), "1×"}, {Ratio(1.2345), "1.23×"}, {Ratio(0.001), "<0.01×"}, {Ratio(math.Inf(1)), "–"}, {Ratio(1234), "1,230×"},
		{Clock(88 * time.Second), "01:28"}, {Clock(3723 * time.Second), "1:02:03"}, {Clock(-time.Second), "00:00"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
