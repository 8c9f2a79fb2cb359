package protocol

import (
	"math"
	"time"
)

// Clients may send any number, and often send the largest one to mean "unlimited". The functions here
// saturate, so that such a number does not wrap around before its range is checked.

// maxMillis is about 200 years. It fits a time.Duration, and sums of such values fit an int64.
const maxMillis = 200 * 365 * 24 * 3600 * 1000

// ClampMillis limits a duration in ms, or a time in ms since 1970, to about ±200 years.
func ClampMillis(ms int64) int64 { return min(max(ms, -maxMillis), maxMillis) }

// SecondsToMillis converts seconds to ms, limited as by ClampMillis.
func SecondsToMillis(seconds int64) int64 { return ClampMillis(ClampMillis(seconds) * 1000) }

// Millis converts ms to a duration, limited as by ClampMillis.
func Millis(ms int64) time.Duration { return time.Duration(ClampMillis(ms)) * time.Millisecond }

// Increment returns n+1, or n if that is the largest int32.
func Increment(n int32) int32 { return min(n, math.MaxInt32-1) + 1 }
