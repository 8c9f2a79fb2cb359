package language

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
)

// traceValue is the value in one row of a rate curve.
type traceValue struct {
	number float64
	unit   valueUnit // from the text after the number, or else from the heading
}

var (
	errNoTraceValue = i18n.Errorf("the value is missing; write 0 if nothing was sent then")

	// valuePattern matches a value as Grafana formats it, such as "1.2 K req/s". Its groups are the digits, the exponent,
	// the factor and the unit.
	valuePattern = regexp.MustCompile(`^([0-9.,]+)([eE][-+]?[0-9]+)? *(K|k|Mil|M)? *` +
		`((?:req|ops|msgs?|c|wr)?/(?:s|sec|m|min|h)|[tqrm]p[sm])?$`)
	valueFactors = map[string]float64{"": 1, "K": 1e3, "k": 1e3, "M": 1e6, "Mil": 1e6}

	// The digits of a number with each of the decimal marks. The other mark may separate thousands.
	withDecimalPoint = regexp.MustCompile(`^([1-9][0-9]{0,2}(,[0-9]{3})+|[0-9]*)(\.[0-9]*)?$`)
	withDecimalComma = regexp.MustCompile(`^([1-9][0-9]{0,2}(\.[0-9]{3})+|[0-9]*)(,[0-9]*)?$`)

	// counterName matches the name of a counter of Prometheus, as opposed to a query of its rate.
	counterName = regexp.MustCompile(`^[\w:]+_total(\{.*\})?$`)
)

// parseValues returns the value of each row.
func (t *traceReader) parseValues(rows []traceRow) ([]traceValue, error) {
	heading := t.heading(t.valueColumn)
	unit, err := valueUnitOf(heading)
	if err != nil {
		return nil, err
	}

	parser := valueParser{unit: unit, decimalMark: findDecimalMark(rows), isPointDecimal: t.isJSON || t.separator == ','}
	values := make([]traceValue, len(rows))
	for i, row := range rows {
		if values[i], err = parser.parse(row.value); err != nil {
			return nil, t.rowError(row.line, err)
		}
	}

	if counterName.MatchString(heading) && onlyGrows(values) {
		return nil, i18n.Errorf("%s is a counter, whose values are running totals; export its rate, such as sum(rate(…[1m]))",
			quote(heading))
	}
	return values, nil
}

func onlyGrows(values []traceValue) bool {
	byNumber := func(a, b traceValue) int { return cmp.Compare(a.number, b.number) }
	return slices.IsSortedFunc(values, byNumber) && values[0].number < values[len(values)-1].number
}

// findDecimalMark returns the decimal mark of the first value that can have only one, or "" if there is no such value.
// 12,5 and 1.250,5 tell what 1,250 in the same column means.
func findDecimalMark(rows []traceRow) string {
	for _, row := range rows {
		match := valuePattern.FindStringSubmatch(row.value)
		if match == nil {
			continue
		}

		fitsPoint := withDecimalPoint.MatchString(match[1])
		fitsComma := withDecimalComma.MatchString(match[1])
		switch {
		case fitsPoint && !fitsComma:
			return "."
		case fitsComma && !fitsPoint:
			return ","
		}
	}

	return ""
}

// valueParser parses the values of one column.
type valueParser struct {
	unit        valueUnit // of the heading
	decimalMark string    // "" if no value shows it
	// isPointDecimal is set for JSON and for commas between the columns. Programs that group thousands by points
	// separate columns by semicolons or tabs.
	isPointDecimal bool
}

func (p valueParser) parse(text string) (traceValue, error) {
	if slices.Contains([]string{"", "null", "undefined", "NaN"}, text) {
		return traceValue{}, errNoTraceValue
	}

	// K/s and M/s are also common ways to write kilobytes and megabytes per second.
	match := valuePattern.FindStringSubmatch(text)
	if match == nil || (strings.HasPrefix(match[4], "/") && (match[3] == "K" || match[3] == "M")) {
		return traceValue{}, notTraceValueError(text)
	}

	digits, err := p.normalizeDigits(match[1], text)
	if err != nil {
		return traceValue{}, err
	}
	number, err := strconv.ParseFloat(digits+match[2], 64)
	if err != nil {
		return traceValue{}, notTraceValueError(text)
	}

	value := traceValue{number: number * valueFactors[match[3]], unit: p.unit}
	if match[4] != "" {
		value.unit = rateUnitOf(wordsOf(match[4]))
	}
	if p.unit.period > 0 && p.unit.period != value.unit.period {
		return traceValue{}, i18n.Errorf("%s has another unit than its heading; correct one of them", quote(text))
	}
	return value, nil
}

// normalizeDigits returns the digits of the value text with a decimal point, and without thousands separators.
func (p valueParser) normalizeDigits(digits, text string) (string, error) {
	fitsPoint := withDecimalPoint.MatchString(digits)
	fitsComma := withDecimalComma.MatchString(digits)
	isAmbiguous := strings.Contains(digits, ",") || (strings.Contains(digits, ".") && !p.isPointDecimal)

	switch {
	case !fitsPoint && !fitsComma:
		return "", notTraceValueError(text)
	case p.decimalMark == "" && isAmbiguous:
		return "", i18n.Errorf(
			"%s may have a decimal mark or a thousands separator; export unformatted numbers, with commas between the columns",
			quote(text))
	case p.decimalMark == "," && fitsComma:
		return strings.Replace(strings.ReplaceAll(digits, ".", ""), ",", ".", 1), nil
	case p.decimalMark != "," && fitsPoint:
		return strings.ReplaceAll(digits, ",", ""), nil
	}

	return "", i18n.Errorf("%s has another decimal mark than the values above it; export unformatted numbers", quote(text))
}

func notTraceValueError(text string) error {
	return i18n.Errorf("%s is neither a number of messages nor a rate of messages; export a series of messages, unformatted",
		quote(text))
}
