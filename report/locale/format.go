// Package locale formats numbers and translates messages. English is the source language: the embedded zh.json
// maps the code of each i18n.Message, which is usually its English format, to Chinese. A text without a translation
// stays English, and TestChineseCatalog in cmd/rmqbench finds such texts. Everything is safe for concurrent use.
package locale

import (
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"rmqbench/internal/i18n"
)

// None stands for a missing value, for example a percentile with too few samples.
const None = i18n.NoValue

// The formatters that reports share with thresholds; package i18n describes them.
var (
	LongDuration = i18n.LongDuration
	Count        = i18n.Count
	Rate         = i18n.Rate
	ByteRate     = i18n.ByteRate
	Percent      = i18n.Percent
	Decimal      = i18n.Decimal
	Round3       = i18n.Round3
)

// Micros is i18n.Micros.
func Micros[T int64 | float64](micros T) string { return i18n.Micros(micros) }

// Sampled formats a latency of results.OpPoint.Significant, which is 0 if there are too few samples. Requests have none
// either: they count as sends, but have no send latency.
func Sampled(us int64) string {
	if us == 0 {
		return None
	}
	return Micros(us)
}

// Clock formats a time as 01:28 or 1:02:03.
func Clock(d time.Duration) string {
	s := int(max(d, 0).Round(time.Second).Seconds())
	if s >= 3600 {
		return fmt.Sprintf("%d:%02d:%02d", s/3600, s/60%60, s%60)
	}
	return fmt.Sprintf("%02d:%02d", s/60, s%60)
}

// Whole is Count for a value of a chart.
func Whole(v float64) string { return Count(int64(math.Round(v))) }

// Size is Bytes for a value of a chart.
func Size(bytes float64) string { return Bytes(int64(math.Round(bytes))) }

// Bytes returns a size as text: "512 B", "1.50 GiB".
func Bytes(n int64) string {
	if n < 0 {
		return None
	}

	v := float64(n)
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if v < 1000 {
			return Decimal(v) + " " + unit
		}
		v /= 1024
	}

	return Decimal(v) + " TiB"
}

// Ratio returns a factor as text: "1.25×".
func Ratio(r float64) string {
	if math.IsNaN(r) || math.IsInf(r, 0) {
		return None
	}
	if r > 0 && r < 0.01 {
		return "<0.01×"
	}
	return Decimal(r) + "×"
}

// Capitalize makes the first letter upper case.
func Capitalize(s string) string {
	first, n := utf8.DecodeRuneInString(s)
	if n == 0 {
		return s
	}
	return string(unicode.ToUpper(first)) + s[n:]
}

// Clean replaces control and format characters with "?", so that an untrusted name cannot drive a terminal.
func Clean(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
			return '?'
		}
		return r
	}, s)
}

// OneLine is Clean for a text whose lines are to be joined.
func OneLine(s string) string { return Clean(strings.Join(strings.Fields(s), " ")) }
