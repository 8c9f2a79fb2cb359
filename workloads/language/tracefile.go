package language

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/format"
)

// A workload may name any file, so no error quotes a file before a line of it has been recognized as a time.

// traceRow is one line of a CSV file, or one sample of a Prometheus series.
type traceRow struct {
	line    int     // from 1; for Prometheus, the number of the sample
	seconds float64 // since the first row; if the file has relative times, since their 0
	value   string  // as it is written, because only the whole column tells how to read it
}

// traceReader reads the rows of a trace in order, and checks that they are sorted.
type traceReader struct {
	column string // the heading of the values, or ""
	yield  func(traceRow) (more bool, err error)

	isJSON      bool
	separator   rune // 0 until a line has shown it
	headings    []string
	valueColumn int        // 0 if the rows have only times
	clock       traceClock // nil before the first time
	lastSeconds float64
}

// isCurve reports whether the rows have values. That is known from the first row on.
func (t *traceReader) isCurve() bool { return t.valueColumn > 0 }

// heading returns the heading of a column, or "".
func (t *traceReader) heading(column int) string {
	if column >= len(t.headings) {
		return ""
	}
	return t.headings[column]
}

// rowError returns err with the position of a row.
func (t *traceReader) rowError(line int, err error) error {
	if t.isJSON {
		return i18n.Errorf("sample %d: %w", line, err)
	}
	return i18n.Errorf("line %d: %w", line, err)
}

var errUnknownEncoding = i18n.Errorf("it is not text in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8")

// read calls yield for each row, until that has had enough.
func (t *traceReader) read(file io.Reader) error {
	// A byte order mark selects UTF-8 or UTF-16, in which Grafana exports for Excel. It is not part of the text.
	r := bufio.NewReader(transform.NewReader(file, unicode.BOMOverride(transform.Nop)))

	start, _ := r.Peek(64) // a shorter file is no error here, and the next read repeats any other
	if bytes.IndexByte(start, 0) >= 0 {
		return errUnknownEncoding
	}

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
			Result     []struct {
				Metric map[string]string
				Values [][2]json.RawMessage
			}
		}
	}

	err := json.NewDecoder(io.LimitReader(r, MaxContentSize)).Decode(&response)
	if response.ErrorType != "" {
		return i18n.Errorf("the query has failed: %s", quote(response.Error))
	}
	if err != nil || response.Data.ResultType != "matrix" {
		return i18n.Errorf("it is not the response to a range query of Prometheus, /api/v1/query_range")
	}

	if n := len(response.Data.Result); n != 1 {
		return i18n.Errorf("the query returned %d series; use one that returns exactly one, such as sum(rate(…[1m]))", n)
	}

	series := response.Data.Result[0]
	t.headings = []string{"", series.Metric["__name__"]}
	t.valueColumn = 1
	t.clock = numberClock{unit: 1} // Prometheus has Unix seconds

	for i, sample := range series.Values {
		more, err := t.addRow(i+1, []string{string(sample[0]), strings.Trim(string(sample[1]), `"`)})
		if err != nil {
			return t.rowError(i+1, err)
		}
		if !more {
			break
		}
	}

	return nil
}

// separatorLine matches the line with which a file tells Excel its separator.
var separatorLine = regexp.MustCompile(`^"?sep=([,;\t|])"?\s*$`)

// scanAnyLines is bufio.ScanLines, except that a carriage return alone also ends a line, as in Excel's "CSV (Macintosh)".
func scanAnyLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	isFollowedByText := end >= 0 && end+1 < len(data) && data[end+1] != '\n'
	if isFollowedByText && data[end] == '\r' {
		return end + 1, data[:end], nil
	}
	return bufio.ScanLines(data, atEOF)
}

// readCSV skips empty lines and comments (#). The first other line may have headings.
func (t *traceReader) readCSV(r io.Reader) error {
	const maxLineLength = 64 << 10
	scanner := bufio.NewScanner(r)
	scanner.Buffer(nil, maxLineLength)
	scanner.Split(scanAnyLines)

	for line := 1; scanner.Scan(); line++ {
		if t.separator == 0 && separatorLine.MatchString(scanner.Text()) {
			t.separator = rune(separatorLine.FindStringSubmatch(scanner.Text())[1][0])
			continue
		}

		// A tab at the start stays, because it follows an empty heading.
		text := strings.TrimLeft(strings.TrimRight(scanner.Text(), " \t\r"), " ")
		if text == "" || strings.HasPrefix(strings.TrimSpace(text), "#") {
			continue
		}

		more, err := t.addLine(line, text)
		if err != nil {
			return t.rowError(line, err)
		}
		if !more {
			return nil
		}
	}

	if err := scanner.Err(); err != nil {
		return i18n.Errorf("it is not a text file with short lines: %w", err)
	}
	return nil
}

// startsLikeTime matches a first column that is no heading. Skipping it as one would drop a row without a word.
var startsLikeTime = regexp.MustCompile(`^[-+.]?\d`)

func (t *traceReader) addLine(line int, text string) (more bool, err error) {
	if t.separator == 0 {
		t.separator = findSeparator(text)
	}

	columns, err := splitColumns(text, t.separator)
	if err != nil {
		return false, err
	}

	isFirstRow := t.clock == nil
	if isFirstRow && t.headings == nil && !startsLikeTime.MatchString(columns[0]) {
		// In another encoding, such as GBK, a unit in the headings would be overlooked.
		if !utf8.ValidString(text) {
			return false, errUnknownEncoding
		}
		t.headings = columns
		return true, nil
	}

	if isFirstRow {
		if t.clock, err = newTraceClock(columns[0], t.heading(0)); err != nil {
			return false, err
		}
		if t.valueColumn, err = t.chooseColumn(max(len(columns), len(t.headings))); err != nil {
			return false, err
		}
	}

	if width := max(t.valueColumn+1, len(t.headings)); len(columns) > width {
		return false, errMoreColumns
	}
	return t.addRow(line, columns)
}

var errMoreColumns = i18n.Errorf("it has more columns than the first line")

// findSeparator returns the first separator outside of quotes.
func findSeparator(line string) rune {
	inQuotes := false
	for _, r := range line {
		if r == '"' {
			inQuotes = !inQuotes
		}
		if !inQuotes && strings.ContainsRune(",;\t", r) {
			return r
		}
	}
	return ','
}

func splitColumns(line string, separator rune) (columns []string, err error) {
	columns = strings.Split(line, string(separator))
	if strings.Contains(line, `"`) {
		r := csv.NewReader(strings.NewReader(line))
		r.Comma = separator
		r.LazyQuotes = true
		r.TrimLeadingSpace = separator != '\t'
		if columns, err = r.Read(); err != nil {
			return nil, i18n.Errorf("it is not valid CSV")
		}
	}

	for i := range columns {
		columns[i] = strings.TrimSpace(columns[i])
	}

	return columns, nil
}

// chooseColumn returns the index of the values among n columns, or 0 if there are only times.
func (t *traceReader) chooseColumn(n int) (int, error) {
	switch {
	case t.column == "" && n <= 2:
		return n - 1, nil
	case t.headings == nil:
		return 0, i18n.Errorf("the file has %d {column|columns} and no headings; add a line with headings, and name one as `column`", n)
	case n > len(t.headings):
		return 0, errMoreColumns
	case t.column == "":
		return 0, i18n.Errorf("the file has several series; name one as `column`; %s", format.OneOf(t.headings[1:]))
	}

	i := slices.Index(t.headings[1:], t.column)
	if i < 0 {
		return 0, i18n.Errorf("there is no column %s", quote(t.column))
	}
	return i + 1, nil
}

func (t *traceReader) addRow(line int, columns []string) (more bool, err error) {
	seconds, ok := t.clock.seconds(columns[0])
	if !ok {
		return false, i18n.Errorf("%s is not a time like those above it", quote(columns[0]))
	}
	if seconds < t.lastSeconds {
		return false, t.outOfOrderError(columns[0])
	}
	t.lastSeconds = seconds

	row := traceRow{line: line, seconds: seconds}
	if t.isCurve() && t.valueColumn < len(columns) {
		row.value = columns[t.valueColumn]
	}
	return t.yield(row)
}

func (t *traceReader) outOfOrderError(text string) error {
	if clock, ok := t.clock.(timestampClock); ok && !hasDate(clock.layout) {
		return i18n.Errorf("%s is before the time above it; a trace that passes midnight needs dates", quote(text))
	}
	return i18n.Errorf("%s is before the time above it", quote(text))
}
