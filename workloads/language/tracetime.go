package language

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
)

// A traceClock converts the times of a trace to seconds from its start. The first time and its heading decide the
// format. A first time that could mean several things is refused, and so is a later one in another format.
type traceClock interface {
	// seconds returns false if the text is not in the clock's format.
	seconds(text string) (float64, bool)
}

// maxBareStart bounds the first time of a trace whose times are seconds only by default. From there on, a number may as
// well be a time of day (2000, 200000), a date of Excel (46337.83), or milliseconds.
const maxBareStart = 1000

var (
	// yearLast matches dates such as 11/12/2026 and 11-12 20:00, which differ from one country to the next.
	yearLast = regexp.MustCompile(`^\d\d?([/-]\d\d?([/-]\d{2,4})?|\.\d\d?\.\d{2,4})($|[ T,])`)
	// roundedNumber matches what a spreadsheet makes of a long number: 1.79443E+12.
	roundedNumber = regexp.MustCompile(`^\d(\.\d{0,8})?[eE]`)
	// paddedNumber matches a number with a leading zero, such as the time of day 0930.
	paddedNumber = regexp.MustCompile(`^0\d`)
	// minutesAndSeconds matches the words of a heading such as `mm:ss`, under which 00:30 is not half an hour.
	minutesAndSeconds = regexp.MustCompile(`\b(mm?|mins?|minutes?) (ss?|secs?|seconds?)\b|分钟? ?秒`)
)

// newTraceClock returns the clock for a trace with this first time. heading may be empty.
func newTraceClock(first, heading string) (traceClock, error) {
	if start, layout := parseTraceTimestamp(first); layout != "" {
		if layout == hourAndMinute && minutesAndSeconds.MatchString(wordsOf(heading)) {
			return nil, errUnknownTimeUnit
		}
		return timestampClock{start: start, layout: layout}, nil
	}
	if yearLast.MatchString(first) {
		return nil, i18n.Errorf("the date does not begin with the year, so its day and month cannot be told apart; " +
			"write times as `2026-11-11 20:00:00`, or as Unix time")
	}

	start, ok := parseFinite(first)
	if !ok {
		return nil, i18n.Errorf("the first column is not a time")
	}

	stated := timeUnitOf(heading)
	if unit := unixUnitOf(start); unit > 0 {
		return numberClock{unit: unit, zero: start, isUnix: true}, checkUnixTime(first, unit, stated)
	}

	// Unlike `ms`, a heading such as `hour` may only say how the rows were grouped.
	isUnitCertain := stated > 0 && stated <= 1
	if !isUnitCertain && (start >= maxBareStart || paddedNumber.MatchString(first)) {
		return nil, errUnknownTimeUnit
	}

	clock := numberClock{unit: stated}
	if start*stated >= 1e8 { // a Unix time before 2001, since nobody means to wait three years for the first message
		clock.zero = start
	}
	return clock, nil
}

var errUnknownTimeUnit = i18n.Errorf(
	"the unit of the times is not clear; give their column a heading such as `seconds` or `ms`, " +
		"or write them as `2026-11-11 20:00:00`")

// unixUnitOf returns the unit, in seconds, in which v is a Unix time between 2001 and 2049, or 0 if there is none.
func unixUnitOf(v float64) float64 {
	for _, unit := range []float64{1, 1e-3, 1e-6, 1e-9} {
		if seconds := v * unit; seconds >= 1e9 && seconds < 2.5e9 {
			return unit
		}
	}
	return 0
}

// checkUnixTime returns an error if a number that has the size of a Unix time in unit may be something else. stated is
// the unit in its heading, or 0.
func checkUnixTime(text string, unit, stated float64) error {
	const dateAndHour = "2006010215"
	_, err := time.Parse(dateAndHour, text[:min(len(text), len(dateAndHour))])
	isAlsoDate := err == nil && strings.HasPrefix(text, "20")

	switch {
	case roundedNumber.MatchString(text):
		return i18n.Errorf("the time has been rounded, as spreadsheets do with long numbers; export it with all of its digits")
	case stated == unit:
		return nil
	case stated > 0 && stated <= 1:
		return i18n.Errorf("the time has the size of a Unix time in another unit than its heading names; " +
			"correct the heading, or let the times start at 0")
	case isAlsoDate:
		return errUnknownTimeUnit
	}

	return nil
}

// numberClock reads times that are numbers.
type numberClock struct {
	unit   float64 // in seconds; 0 if the file names none, which means seconds
	zero   float64 // the number at which the trace starts
	isUnix bool
}

func (c numberClock) seconds(text string) (float64, bool) {
	v, ok := parseFinite(text)
	if !ok || (c.isUnix && unixUnitOf(v) != c.unit) {
		return 0, false
	}

	// The start is subtracted first, because the difference is small and exact.
	return (v - c.zero) * cmp.Or(c.unit, 1), true
}

func parseFinite(text string) (float64, bool) {
	v, err := strconv.ParseFloat(text, 64)
	return v, err == nil && !math.IsNaN(v) && !math.IsInf(v, 0)
}

// timestampClock reads dates and times of day.
type timestampClock struct {
	start  time.Time
	layout string // of the first time
}

func (c timestampClock) seconds(text string) (float64, bool) {
	t, layout := parseTraceTimestamp(text)

	// Times with and without a zone, or with and without a date, cannot be put on one axis.
	isComparable := hasZone(layout) == hasZone(c.layout) && hasDate(layout) == hasDate(c.layout)
	return t.Sub(c.start).Seconds(), layout != "" && isComparable
}

func hasZone(layout string) bool { return strings.Contains(layout, "Z07") }
func hasDate(layout string) bool { return strings.HasPrefix(layout, "2006") }

// compactLayouts are the dates without separators, by their length.
var compactLayouts = map[int]string{8: "20060102", 12: "200601021504", 14: "20060102150405", 18: "20060102150405.000"}

// parseTraceTimestamp is ParseTimestamp that also accepts compactLayouts. It returns the layout, or "" if none fits.
func parseTraceTimestamp(text string) (time.Time, string) {
	if _, isNumber := parseFinite(text); !isNumber {
		return parseInLayouts(text, time.UTC)
	}

	if len(text) == len("yyyyMMddHHmmssSSS") { // Go reads milliseconds only after a dot
		text = text[:14] + "." + text[14:]
	}

	// Up to 2012, the first four digits could also be a short year and a month.
	layout := compactLayouts[len(text)]
	if t, err := time.Parse(layout, text); err == nil && t.Year() > 2012 && t.Year() < 2100 {
		return t, layout
	}
	return time.Time{}, ""
}

const hourAndMinute = "15:04"

var timestampLayouts = []string{
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05", "2006-01-02 15:04Z07:00", "2006-01-02 15:04", "2006-01-02 15:04:05 Z0700",
	"2006/1/2 15:04:05", "2006/1/2 15:04", "2006-01-02", time.TimeOnly, hourAndMinute,
}

// ParseTimestamp parses a time in RFC 3339, in which the T may be a space, and the seconds and the zone may be missing. It also
// accepts slashes in the date, a date alone, and a time of day alone, whose year is then 0. zone applies if the text has none.
func ParseTimestamp(text string, zone *time.Location) (time.Time, bool) {
	t, layout := parseInLayouts(text, zone)
	return t, layout != ""
}

// parseInLayouts returns the time and the first of timestampLayouts that fits, or "" if none does.
func parseInLayouts(text string, zone *time.Location) (time.Time, string) {
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range timestampLayouts {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, layout
		}
	}
	return time.Time{}, ""
}
