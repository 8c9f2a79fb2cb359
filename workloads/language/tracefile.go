package language

import (
	"bufio"
	"encoding/csv"
	"encoding/json"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/format"
)

// A workload may name any file, so no error quotes a file before a line of it has been recognized as a time.

// traceRow is one line of a CSV file, or one sample of a Prometheus series.
type traceRow struct {
	line      int     // from 1; for Prometheus, the number of the sample
	seconds   float64 // since the first row; if the file has relative times, as they are written
	value     float64
	hasValue  bool
	perSecond bool // the file says that the value is a rate
	isCount   bool // the file says that the value is a number of messages
}

// traceReader reads the rows of a trace in order, and checks that they are sorted.
type traceReader struct {
	column string // the heading of the values, or ""
	yield  func(traceRow) (more bool, err error)

	isJSON   bool
	clock    *traceClock // nil before the first time
	last     float64
	headings []string
	comma    rune
	index    int // of the column with the values; 0 if there is none
}

// rowError returns err with the position of a row.
func (t *traceReader) rowError(line int, err error) error {
	if t.isJSON {
		return i18n.Errorf("sample %d: %w", line, err)
	}
	return i18n.Errorf("line %d: %w", line, err)
}

// read calls yield for each row, until that has had enough.
func (t *traceReader) read(file io.Reader) error {
	r := bufio.NewReader(file)
	const byteOrderMark = "\ufeff"
	if start, _ := r.Peek(len(byteOrderMark)); string(start) == byteOrderMark {
		_, _ = r.Discard(len(start)) // they are in the buffer
	}

	start, _ := r.Peek(64) // a shorter file is no error here, and the next read repeats any other
	t.isJSON = strings.HasPrefix(strings.TrimSpace(string(start)), "{")
	if t.isJSON {
		return t.readPrometheus(r)
	}

	return t.readCSV(r)
}

// readPrometheus reads the response to a range query: https://prometheus.io/docs/prometheus/latest/querying/api/#range-queries.
func (t *traceReader) readPrometheus(r io.Reader) error {
	var response struct {
		ErrorType, Error string
		Data             struct {
			ResultType string
			Result     []struct{ Values [][2]json.RawMessage }
		}
	}

	err := json.NewDecoder(io.LimitReader(r, MaxContentSize)).Decode(&response)
	if response.ErrorType != "" {
		return i18n.Errorf("the query has failed: %s", quote(response.Error))
	} else if err != nil || response.Data.ResultType != "matrix" {
		return i18n.Errorf("it is not the response to a range query of Prometheus, /api/v1/query_range")
	}

	if n := len(response.Data.Result); n != 1 {
		return i18n.Errorf("the query returned %d series; use one that returns exactly one, such as sum(rate(…[1m]))", n)
	}

	t.index = 1

	for i, sample := range response.Data.Result[0].Values {
		if more, err := t.addRow(i+1, []string{string(sample[0]), strings.Trim(string(sample[1]), `"`)}); err != nil {
			return t.rowError(i+1, err)
		} else if !more {
			break
		}
	}

	return nil
}

// readCSV skips empty lines, comments (#) and Excel's "sep=". The first other line may have headings.
func (t *traceReader) readCSV(r io.Reader) error {
	const widest = 64 << 10
	scan := bufio.NewScanner(r)
	scan.Buffer(nil, widest)

	for line := 1; scan.Scan(); line++ {
		text := strings.TrimSpace(scan.Text())
		if text == "" || strings.HasPrefix(text, "#") || (t.comma == 0 && strings.HasPrefix(text, "sep=")) {
			continue
		}

		if more, err := t.addLine(line, text); err != nil {
			return t.rowError(line, err)
		} else if !more {
			return nil
		}
	}

	if err := scan.Err(); err != nil {
		return i18n.Errorf("it is not a text file with short lines: %w", err)
	}
	return nil
}

func (t *traceReader) addLine(line int, text string) (more bool, err error) {
	isFirst := t.comma == 0
	if isFirst {
		t.comma = findSeparator(text)
	}

	columns, err := splitColumns(text, t.comma)
	if err != nil {
		return false, err
	}

	if t.clock == nil {
		if _, err := newTraceClock(columns[0]); err != nil && isFirst {
			t.headings = columns
			return true, nil
		} else if err != nil {
			return false, err
		}

		if err := t.chooseColumn(max(len(columns), len(t.headings))); err != nil {
			return false, err
		}
	}

	if width := max(t.index+1, len(t.headings)); len(columns) > width {
		return false, i18n.Errorf("it has more columns than the first line")
	}
	return t.addRow(line, columns)
}

// findSeparator returns the first separator outside of quotes.
func findSeparator(line string) rune {
	quoted := false
	for _, r := range line {
		quoted = quoted != (r == '"')
		if !quoted && strings.ContainsRune(",;\t", r) {
			return r
		}
	}
	return ','
}

func splitColumns(line string, comma rune) (columns []string, err error) {
	columns = strings.Split(line, string(comma))
	if strings.Contains(line, `"`) {
		r := csv.NewReader(strings.NewReader(line))
		r.Comma = comma
		r.LazyQuotes = true
		r.TrimLeadingSpace = comma != '\t'
		if columns, err = r.Read(); err != nil {
			return nil, i18n.Errorf("it is not valid CSV")
		}
	}

	for i := range columns {
		columns[i] = strings.TrimSpace(columns[i])
	}

	return columns, nil
}

// chooseColumn finds the values among n columns.
func (t *traceReader) chooseColumn(n int) error {
	t.index = n - 1
	switch {
	case t.column == "" && n <= 2:
	case t.headings == nil:
		return i18n.Errorf("the file has %d columns and no headings; add a line with headings, and name one as `column`", n)
	case t.column == "":
		return i18n.Errorf("the file has several series; name one as `column`; %s", format.OneOf(t.headings[1:]))
	default:
		t.index = slices.Index(t.headings[1:], t.column) + 1
		if t.index == 0 {
			return i18n.Errorf("there is no column %s", quote(t.column))
		}
	}

	return nil
}

// rateHeading matches the headings that leave no doubt that the values are rates.
var rateHeading = regexp.MustCompile(`(?i)^(rate|tps|qps|.*/s)$`)

func (t *traceReader) addRow(line int, columns []string) (more bool, err error) {
	if t.clock == nil {
		if t.clock, err = newTraceClock(columns[0]); err != nil {
			return false, err
		}
	}

	row := traceRow{line: line, hasValue: t.index > 0}
	if row.seconds, err = t.clock.seconds(columns[0]); err != nil {
		return false, err
	} else if row.seconds < t.last && t.clock.isTimestamp && t.clock.start.Year() == 0 {
		return false, i18n.Errorf("%s is before the time above it; a trace that passes midnight needs dates", quote(columns[0]))
	} else if row.seconds < t.last {
		return false, i18n.Errorf("%s is before the time above it", quote(columns[0]))
	}

	t.last = row.seconds
	if !row.hasValue {
		return t.yield(row)
	}
	if t.index >= len(columns) {
		return false, errNoTraceValue
	}

	row.value, row.perSecond, err = parseTraceValue(columns[t.index], t.comma == ';')
	if err != nil {
		return false, err
	}
	if t.index < len(t.headings) && !row.perSecond {
		row.perSecond = rateHeading.MatchString(t.headings[t.index])
		row.isCount = strings.EqualFold(t.headings[t.index], "count")
	}

	return t.yield(row)
}

var (
	errNoTraceValue = i18n.Errorf("the value is missing; write 0 if nothing was sent then")

	// traceValue is a number as Grafana formats it, such as "1.2 K req/s".
	traceValue      = regexp.MustCompile(`^([0-9.,]+(?:[eE][-+]?[0-9]+)?) *(K|k|Mil|M)? *((?:req|ops|msg|msgs|c|wr)?/s|mps)?$`)
	groupedByCommas = regexp.MustCompile(`^[1-9][0-9]{0,2}(,[0-9]{3})+(\.[0-9]*)?$`)
	oneGroup        = regexp.MustCompile(`^[1-9][0-9]{0,2}[.,][0-9]{3}$`)
	valueFactors    = map[string]float64{"": 1, "K": 1e3, "k": 1e3, "M": 1e6, "Mil": 1e6}
)

// parseTraceValue returns a count or a rate, and whether its unit says that it is a rate. Files that separate their
// columns by semicolons may have a decimal comma.
func parseTraceValue(text string, decimalComma bool) (v float64, perSecond bool, err error) {
	if slices.Contains([]string{"", "null", "undefined", "NaN"}, text) {
		return 0, false, errNoTraceValue
	}

	if m := traceValue.FindStringSubmatch(text); m != nil {
		number := m[1]
		switch {
		case decimalComma && oneGroup.MatchString(number):
			return 0, false, i18n.Errorf(
				"%s may have a decimal mark or a thousands separator; export unformatted numbers, with commas between the columns",
				quote(text))
		case decimalComma && strings.Contains(number, ","):
			whole, fraction, _ := strings.Cut(number, ",")
			number = strings.ReplaceAll(whole, ".", "") + "." + fraction
		case groupedByCommas.MatchString(number):
			number = strings.ReplaceAll(number, ",", "")
		}

		if v, err = strconv.ParseFloat(number, 64); err == nil {
			return v * valueFactors[m[2]], m[3] != "", nil
		}
	}

	return 0, false, i18n.Errorf("%s is neither a number of messages nor a rate per second", quote(text))
}

// traceClock converts the times of a trace to seconds from its start. The first time decides the format: a timestamp, Unix
// milliseconds, Unix seconds, or seconds from any start.
type traceClock struct {
	isTimestamp bool
	unit        float64 // seconds
	zero        float64 // for numbers
	start       time.Time
}

func newTraceClock(first string) (*traceClock, error) {
	if t, ok := ParseTimestamp(first, time.UTC); ok {
		return &traceClock{isTimestamp: true, start: t}, nil
	}

	v, err := strconv.ParseFloat(first, 64)
	switch {
	case err != nil || math.IsNaN(v) || math.IsInf(v, 0):
		return nil, i18n.Errorf("the first column is not a time")
	case v >= 1e11: // as Unix seconds this would be after the year 5138
		return &traceClock{unit: 1e-3, zero: v}, nil
	case v >= 1e8: // as seconds from any start this would be more than three years
		return &traceClock{unit: 1, zero: v}, nil
	}

	return &traceClock{unit: 1}, nil
}

func (c *traceClock) seconds(text string) (float64, error) {
	if c.isTimestamp {
		if t, ok := ParseTimestamp(text, time.UTC); ok {
			return t.Sub(c.start).Seconds(), nil
		}
	} else if v, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(v) && !math.IsInf(v, 0) {
		return (v - c.zero) * c.unit, nil // subtracted first, because the difference is small and exact
	}
	return 0, i18n.Errorf("%s is not a time like those above it", quote(text))
}

var timestampLayouts = []string{
	"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05", "2006-01-02 15:04Z07:00", "2006-01-02 15:04", "2006-01-02 15:04:05 Z0700",
	"2006/1/2 15:04:05", "2006/1/2 15:04", "2006-01-02", time.TimeOnly, "15:04",
}

// ParseTimestamp parses a time in RFC 3339, in which the T may be a space, and the seconds and the zone may be missing. It also
// accepts slashes in the date, a date alone, and a time of day alone, whose year is then 0. zone applies if the text has none.
func ParseTimestamp(text string, zone *time.Location) (time.Time, bool) {
	text = strings.Replace(text, "T", " ", 1)
	for _, layout := range timestampLayouts {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
