package i18n

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// NoValue stands for a number that is missing.
const NoValue = "–"

// Micros returns a time in microseconds as text, with three digits and a suitable unit:
// "850 µs", "12.3 ms", "1.20 s", "1 min 23 s". An exactly whole value has no decimals, because it was usually
// stored in that unit.
func Micros[T int64 | float64](micros T) string {
	us := float64(micros)
	if us < 0 {
		return "−" + Micros(-us)
	}

	for _, unit := range []struct {
		name      string
		size, end float64
	}{{" µs", 1, 1e3}, {" ms", 1e3, 1e6}, {" s", 1e6, 60e6}} {
		if v := Round3(us) / unit.size; Round3(us) < unit.end {
			decimals := 0
			if math.Mod(us, unit.size) != 0 && v < 100 {
				decimals = min(2, 3-len(strconv.Itoa(int(v))))
			}
			return strconv.FormatFloat(v, 'f', decimals, 64) + unit.name
		}
	}

	return LongDuration(time.Duration(us) * time.Microsecond)
}

// LongDuration formats a duration in whole seconds: "1 h 5 min", "1 min 23 s", "12 s".
func LongDuration(d time.Duration) string {
	d = d.Round(time.Second)
	h := int(d.Hours())
	m := int(d.Minutes()) % 60
	s := int(d.Seconds()) % 60
	switch {
	case h > 0:
		return fmt.Sprintf("%d h %d min", h, m)
	case m > 0:
		return fmt.Sprintf("%d min %d s", m, s)
	}

	return fmt.Sprintf("%d s", s)
}

// Tenths rounds a duration in a message to tenths of a second. A negative one becomes 0.
func Tenths(d time.Duration) time.Duration { return max(0, d).Round(100 * time.Millisecond) }

// Count returns a whole number as text with separators: "1,234,567".
func Count(n int64) string {
	s := strconv.FormatInt(n, 10)
	sign := ""
	if n < 0 {
		sign, s = "−", s[1:]
	}

	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}

	return sign + s
}

// Rate returns a number per second as text: "12,345/s", "3.25/s".
func Rate(perSecond float64) string {
	switch {
	case perSecond < 0:
		return NoValue
	case perSecond == 0 || perSecond >= 99.95:
		return Count(int64(math.Round(perSecond))) + "/s"
	}
	return Decimal(perSecond) + "/s"
}

// ByteRate returns bytes per second as text, always in megabytes of 1,000,000 bytes, as benchmarks publish them:
// "0.061 MB/s", "1,230 MB/s".
func ByteRate(perSecond float64) string {
	if perSecond < 0 {
		return NoValue
	}
	return Decimal(perSecond/1e6) + " MB/s"
}

// Percent returns a share as text: "12.3%". A share just above zero is "<0.01%", not "0%".
func Percent(share float64) string {
	switch p := share * 100; {
	case p == 0:
		return "0%"
	case p > 0 && p < 0.01:
		return "<0.01%"
	case p > 99.99 && p < 100:
		return ">99.99%"
	case p >= 99.95 && p < 100:
		return strconv.FormatFloat(p, 'f', 2, 64) + "%"
	default:
		return Decimal(p) + "%"
	}
}

// formatDigits formats a result of Round3: "1.20", "12.3", "123", "1,230". Whole numbers below ten have no
// decimals, and numbers below one have two significant digits.
func formatDigits(v float64) string {
	switch {
	case v == math.Trunc(v) && v < 10:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v > 0 && v < 0.1:
		return strconv.FormatFloat(v, 'f', 1-int(math.Floor(math.Log10(v))), 64)
	case v < 10:
		return strconv.FormatFloat(v, 'f', 2, 64)
	case v < 100:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}

	return Count(int64(math.Round(v)))
}

// Round3 rounds v to three significant digits.
func Round3(v float64) float64 {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return v
	}

	exp := 2 - math.Floor(math.Log10(math.Abs(v)))
	scale := math.Pow(10, math.Abs(exp)) // a power of ten above one is exact
	if exp < 0 {
		return math.Round(v/scale) * scale
	}

	return math.Round(v*scale) / scale
}

// Decimal formats v with three significant digits.
func Decimal(v float64) string { return formatDigits(Round3(v)) }
