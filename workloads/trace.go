package workloads

import (
	"bufio"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"rmqbench/results/i18n"
)

// maxTrace is the largest number of arrivals from a trace in one phase.
const maxTrace = 5_000_000

// parsedTrace has the arrivals of a trace up to a length.
type parsedTrace struct {
	times  []time.Duration
	length time.Duration
}

// readTraceSpec reads the arrivals of the phase from a recorded trace.
func (d *decoder) readTraceSpec(n *node, path string, length time.Duration) []time.Duration {
	hint := i18n.Sprintf("for example `trace: {file: arrivals.csv, speed: 10}`")
	if t, ok := d.traces[n]; ok && t.length >= length {
		return t.times
	}
	o := d.object(n, path, i18n.Plain("`trace`"), "trace")
	speed := o.quantity("speed", numbers, 1, 1e-6, 1e6)
	_, file := o.requiredText("file", hint)
	if file == nil {
		return nil
	}
	f := d.openData(o, "file", file, hint)
	if f == nil {
		return nil
	}
	defer f.Close()
	times, err := readTrace(f, speed, length)
	if d.traces != nil {
		d.traces[n] = parsedTrace{times, length}
	}
	switch {
	case err != nil:
		d.Report(file.At, o.pathTo("file"), i18n.Sprintf("%s: %s", quote(file.Text), err),
			i18n.Sprintf(
				"write one time per line: seconds, Unix time or RFC 3339, and after a comma the number of messages if it is not 1"))
	case len(times) == 0 && length > 0:
		d.Report(file.At, o.pathTo("file"), i18n.Sprintf("%s has no arrivals within the phase", quote(file.Text)), i18n.None)
	}
	return times
}

// traceClock converts the first column of a trace to seconds from its start. The first line
// decides the format: RFC 3339, Unix milliseconds, Unix seconds, or seconds from any
// start.
type traceClock struct {
	rfc3339 bool
	unit    float64 // seconds
	zero    float64 // seconds, for numbers
	start   time.Time
}

func newTraceClock(first string) (*traceClock, error) {
	if t, ok := parseTimestamp(first); ok {
		return &traceClock{rfc3339: true, start: t}, nil
	}
	v, err := strconv.ParseFloat(first, 64)
	switch {
	case err != nil || math.IsNaN(v) || math.IsInf(v, 0):
		return nil, i18n.Errorf("the first column is not a time") // not quoted, because a workload may name any file
	case v >= 1e11: // as Unix seconds this would be after the year 5138
		return &traceClock{unit: 1e-3, zero: v}, nil
	case v >= 1e8: // as seconds from any start this would be more than three years
		return &traceClock{unit: 1, zero: v}, nil
	}
	return &traceClock{unit: 1}, nil
}

// parseTimestamp parses a time in RFC 3339. The T may be a space.
func parseTimestamp(text string) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02 15:04:05.999999999Z07:00"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

func (c *traceClock) seconds(text string) (float64, error) {
	if c.rfc3339 {
		t, ok := parseTimestamp(text)
		if !ok {
			return 0, i18n.Errorf("%s is not a time like those above it", quote(text))
		}
		return t.Sub(c.start).Seconds(), nil
	}
	v, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return 0, i18n.Errorf("%s is not a time like those above it", quote(text))
	}
	// Subtract before multiplying: the difference is small and exact.
	return (v - c.zero) * c.unit, nil
}

// readTrace reads arrivals until the end of the phase. The first line may be a header. Empty lines and comments
// (#) are skipped.
func readTrace(r io.Reader, speed float64, length time.Duration) ([]time.Duration, error) {
	const widest = 4096
	scan := bufio.NewScanner(r)
	scan.Buffer(make([]byte, widest), widest)
	var lines traceParser
	var times []time.Duration
	for line := 1; scan.Scan(); line++ {
		at, count, err := lines.next(scan.Text())
		if err != nil {
			return nil, i18n.Errorf("line %d: %w", line, err)
		}
		when := at / speed
		if when >= length.Seconds() {
			return times, nil
		}
		if len(times)+count > maxTrace {
			return nil, i18n.Errorf("line %d: more than %s arrivals in one phase", line, formatCount(maxTrace))
		}
		for range count {
			times = append(times, time.Duration(math.Round(when*1e9)))
		}
	}
	if err := scan.Err(); err != nil {
		return nil, i18n.Errorf("it is not a text file with short lines: %w", err)
	}
	return times, nil
}

// traceParser parses the lines of a trace, in order.
type traceParser struct {
	clock     *traceClock // nil before the first time
	last      float64
	sawHeader bool
}

// next returns when the messages of a line arrive, in seconds, and how many they are.
// That is 0 for a line without an arrival.
func (l *traceParser) next(text string) (at float64, count int, err error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if text == "" || strings.HasPrefix(text, "#") {
		return l.last, 0, nil
	}
	columns := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' || r == '\t' })
	for i := range columns {
		columns[i] = strings.Trim(strings.TrimSpace(columns[i]), `"`)
	}
	if len(columns) == 0 {
		return 0, 0, i18n.Errorf("there is no time")
	}
	if l.clock == nil {
		if l.clock, err = newTraceClock(columns[0]); err != nil && !l.sawHeader {
			l.sawHeader = true
			return 0, 0, nil
		}
	}
	if err == nil {
		at, err = l.clock.seconds(columns[0])
	}
	if err == nil && at < l.last {
		err = i18n.Errorf("%s is before the line above it", quote(columns[0]))
	}
	if err != nil {
		return 0, 0, err
	}
	l.last = at
	count, err = parseCount(columns)
	return at, count, err
}

// parseCount returns the second column: how many messages arrive at once.
func parseCount(columns []string) (int, error) {
	if len(columns) < 2 || columns[1] == "" {
		return 1, nil
	}
	n, err := strconv.Atoi(columns[1])
	if err != nil || n < 0 || n > maxTrace {
		return 0, i18n.Errorf("%s is not a number of messages", quote(columns[1]))
	}
	return n, nil
}
