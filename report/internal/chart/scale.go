package chart

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"gonum.org/v1/plot"

	"rmqbench/report/locale"
)

// Scale is one axis of a chart: its range, where its ticks are and what they
// are called.
type Scale struct {
	Min, Max float64
	Log      bool
	ticks    []plot.Tick
	title    string
	Format   func(float64) string // formats a value for tooltips; may be nil

	time *TimeAxis // of which this is the scale, if any
	runs int       // on a RunScale
}

// Unit says how values are written, and which axis suits a range of them.
type Unit struct {
	Format func(float64) string
	Axis   func(low, high float64) Scale
}

// The units that several charts share.
var (
	Latencies = Unit{locale.Micros[float64], LatencyScale}
	Rates     = Unit{locale.Rate, linearAxis(ShortRate)}
	ByteRates = Unit{locale.ByteRate, linearAxis(locale.ByteRate)}
	Sizes     = Unit{locale.Size, BytesScale}
	Counts    = Unit{locale.Whole, func(_, high float64) Scale { return CountScale(RoundTop(high), 5) }}
)

// Cores returns the unit of CPU usage, whose axis shows at least one core.
func Cores(l locale.Language) Unit {
	return Unit{func(v float64) string { return l.Sprintf("%s {core|cores}", locale.Decimal(v)) },
		func(low, high float64) Scale { return linearAxis(ShortCount)(low, max(1/Headroom, high)) }}
}

func linearAxis(tick func(float64) string) func(low, high float64) Scale {
	return func(_, high float64) Scale { return LinearScale(RoundTop(high), 5, tick) }
}

// Normalize implements plot.Normalizer.
func (s Scale) Normalize(lo, hi, v float64) float64 {
	if s.Log {
		floor := math.SmallestNonzeroFloat64
		return math.Log(max(v, floor)/lo) / math.Log(hi/lo)
	}
	return (v - lo) / (hi - lo)
}

// Ticks implements plot.Ticker.
func (s Scale) Ticks(_, _ float64) []plot.Tick { return s.ticks }

// LinearScale returns an axis from zero to at least top, with about n labelled ticks
// of round distance.
func LinearScale(top float64, n int, name func(float64) string) Scale {
	return steppedScale(top, n, name, niceStep)
}

// CountScale is LinearScale with whole-numbered ticks.
func CountScale(top float64, n int) Scale {
	return steppedScale(max(top, float64(n)-0.5), n, ShortCount, func(v float64) float64 { return math.Ceil(niceStep(v)) })
}

// Headroom is the factor by which an axis extends beyond its maximum value.
const Headroom = 1.04

// RoundTop returns a top that makes LinearScale and CountScale end at 1, 2, 3 or 5 times a power of ten, so
// that the charts of similar runs have the same axis.
func RoundTop(high float64) float64 {
	if high <= 0 || math.IsNaN(high) || math.IsInf(high, 0) {
		return high
	}
	return roundUp(high*Headroom, 1, 2, 3, 5) / Headroom
}

// steppedScale is LinearScale with a function that rounds the tick distance up.
func steppedScale(top float64, n int, name func(float64) string, round func(float64) float64) Scale {
	if top <= 0 || math.IsNaN(top) || math.IsInf(top, 0) {
		top = 1
	}

	step := round(top / float64(n))
	s := Scale{Max: math.Ceil(top*Headroom/step-1e-9) * step, Format: name}
	for i := 0; float64(i)*step <= s.Max*(1+1e-9); i++ {
		v := float64(i) * step
		s.ticks = append(s.ticks, plot.Tick{Value: v, Label: Tick(name(v))})
	}

	return s
}

// roundUp returns the smallest of the ascending multiples of a power of ten that is at least v.
func roundUp(v float64, multiples ...float64) float64 {
	for _, m := range multiples {
		if m*decadeOf(v) >= v*(1-1e-9) {
			return m * decadeOf(v)
		}
	}
	return 10 * decadeOf(v)
}

// decadeOf rounds v down to a power of ten.
func decadeOf(v float64) float64 { return math.Pow(10, math.Floor(math.Log10(v))) }

func niceStep(v float64) float64 { return roundUp(v, 1, 2, 2.5, 5) }

// LatencyScale returns an axis for microseconds, which is logarithmic if the range exceeds a factor of ten.
func LatencyScale(low, high float64) Scale {
	low, high = max(low, 1), max(high, 1)
	if high <= 10*low {
		return LinearScale(high, 5, locale.Micros)
	}
	return LogLatencyScale(low, high, 9)
}

// LogLatencyScale returns a logarithmic axis for microseconds, with about n labels at most.
func LogLatencyScale(low, high float64, n int) Scale {
	s := Scale{Log: true, Min: logFloor(low), Max: roundUp(high, 1, 2, 5), Format: locale.Micros[float64]}
	wide := math.Log10(s.Max/s.Min) > float64(n)/3
	if wide { // only decades are labelled, so end the axis on decades
		s.Min = decadeOf(s.Min)
		s.Max = math.Pow(10, math.Ceil(math.Log10(s.Max)))
	}
	return s.withLogTicks(wide, func(v float64) string { return Tick(s.Format(v)) })
}

// LogCountScale returns a logarithmic axis for positive counts, with a label at each power of ten.
func LogCountScale(low, high float64) Scale {
	return Scale{Log: true, Min: low / 1.3, Max: high * 1.3, Format: locale.Whole}.withLogTicks(true, ShortCount)
}

// withLogTicks adds a tick at each multiple of a power of ten. It labels 1, and unless the axis is wide, 2 and 5.
func (s Scale) withLogTicks(wide bool, name func(float64) string) Scale {
	for decade := decadeOf(s.Min); decade <= s.Max; decade *= 10 {
		for m := 1.0; m < 10; m++ {
			t := plot.Tick{Value: decade * m}
			if m == 1 || (!wide && (m == 2 || m == 5)) {
				t.Label = name(t.Value)
			}
			if t.Value >= s.Min*0.999 && t.Value <= s.Max*1.001 {
				s.ticks = append(s.ticks, t)
			}
		}
	}

	return s
}

// SharedLatencyScale is a LatencyScale that covers at least 100 µs to 1 s, so that the charts of most runs
// have the same axis.
func SharedLatencyScale(low, high float64) Scale {
	return LatencyScale(min(low, 100), max(high, 1e6))
}

// logFloor rounds v down to 1, 2 or 5 times a power of ten.
func logFloor(v float64) float64 {
	power := decadeOf(v)
	for _, m := range []float64{5, 2} {
		if m*power <= v {
			return m * power
		}
	}
	return power
}

// PercentileX returns the position of percentile q (0 to 100) on an axis on which each additional nine is
// equally wide.
func PercentileX(q float64) float64 { return -math.Log10(1 - q/100) }

// formatPercentileX formats a place on the axis of percentiles, with a digit for
// each nine.
func formatPercentileX(x float64) string {
	return strconv.FormatFloat(100*(1-math.Pow(10, -x)), 'f', max(0, int(x)), 64) + "%"
}

// PercentileScale returns an axis up to the highest percentile that n samples support.
func PercentileScale(n int64) Scale {
	s := Scale{Max: max(1, math.Log10(float64(max(n, 1)))), Format: formatPercentileX}
	for _, q := range []float64{0, 50, 90, 99, 99.9, 99.99, 99.999, 99.9999} {
		if at := PercentileX(q); at <= s.Max+1e-9 {
			s.ticks = append(s.ticks, plot.Tick{Value: at, Label: strconv.FormatFloat(q, 'f', -1, 64) + "%"})
		}
	}
	s.ticks[0].Label = "" // it would touch that of 50%
	return s
}

// formatTick formats three significant digits without trailing zeros.
func formatTick(v float64) string { return strconv.FormatFloat(locale.Round3(v), 'f', -1, 64) }

var trailingZeros = regexp.MustCompile(`(\.\d*[1-9])0+\b|\.0+\b`)

// Tick removes the trailing zeros of a formatted value, because that of a tick is exact: "2.50 ms" becomes "2.5 ms".
func Tick(value string) string {
	if !strings.Contains(value, ".") {
		return value
	}
	return trailingZeros.ReplaceAllString(value, "$1")
}

// ShortCount formats the number of a tick: "500", "20k", "1.5M".
func ShortCount(v float64) string {
	switch {
	case v >= 1e9:
		return formatTick(v/1e9) + "G"
	case v >= 1e6:
		return formatTick(v/1e6) + "M"
	case v >= 1e4:
		return formatTick(v/1e3) + "k"
	case v >= 1e3:
		return locale.Count(int64(v))
	}

	return formatTick(v)
}

// ShortRate is ShortCount for a rate.
func ShortRate(v float64) string { return ShortCount(v) + "/s" }

// BytesScale returns an axis of bytes up to high, whose ticks are round in a binary unit.
func BytesScale(_, high float64) Scale {
	unit := math.Pow(1024, math.Floor(math.Log(max(1, 2*high))/math.Log(1024)))
	return steppedScale(RoundTop(max(high, 4)/unit)*unit, 5, locale.Size, func(v float64) float64 { return niceStep(v/unit) * unit })
}

// RateScale returns an axis of rates, which is logarithmic if the range exceeds a factor of four.
func RateScale(from, to float64, n int) Scale {
	s := Scale{Min: from, Max: to, Log: to > 4*from, Format: locale.Rate}
	if s.Log {
		return s.withLogTicks(math.Log10(to/from) > max(2, float64(n)/3), ShortRate)
	}

	step := niceStep((to - from) / float64(max(2, n/2)))
	for v := math.Ceil(from/step) * step; v <= to; v += step {
		s.ticks = append(s.ticks, plot.Tick{Value: v, Label: ShortRate(v)})
	}

	return s
}

// RunScale is an axis of numbered runs, with room at either end.
func RunScale(runs, ticks int) Scale {
	s := Scale{Min: 0.5, Max: float64(runs) + 0.5, Format: func(n float64) string { return "#" + strconv.Itoa(int(n)) }}
	s.runs = runs
	for i := 1; i <= runs; i += (runs + ticks - 1) / ticks {
		s.ticks = append(s.ticks, plot.Tick{Value: float64(i), Label: strconv.Itoa(i)})
	}
	return s
}

// Relabel replaces the label of each tick.
func (s Scale) Relabel(label func(float64) string) Scale {
	for i, t := range s.ticks {
		s.ticks[i].Label = label(t.Value)
	}
	return s
}

// ElapsedScale is the time after a fault, in microseconds, with room for the label
// of the longest bar.
func ElapsedScale(last float64, ticks int) Scale {
	s := LinearScale(last, ticks, locale.Micros)
	s.Max = max(1, last) * 1.1
	s.ticks = slices.DeleteFunc(s.ticks, func(t plot.Tick) bool { return t.Value > s.Max })
	s.ticks[0].Label = "0"
	return s
}

// RowScale has a tick for each row, in its middle.
func RowScale(rows []string) Scale {
	s := Scale{Max: float64(len(rows))}
	for i, name := range rows {
		s.ticks = append(s.ticks, plot.Tick{Value: s.Max - float64(i) - 0.5, Label: name})
	}
	return s
}
