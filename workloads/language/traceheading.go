package language

import (
	"cmp"
	"regexp"
	"strings"
	"unicode"

	"rmqbench/internal/i18n"
)

// A heading is free text: a word, a legend such as `In (MB/s)`, or a whole query. It is searched for the words that name
// a unit. Where they leave a doubt, the trace is refused: a heading is easy to correct, and a wrong load is hard to notice.

// The values of the key `values`.
const (
	valuesAreCounts = "counts" // the messages until the next row
	valuesAreRates  = "rates"
)

// valueUnit is what a heading, or the text after a number, says about a value.
type valueUnit struct {
	values string  // valuesAreCounts, valuesAreRates, or "" if it does not tell
	period float64 // the seconds to which a rate refers: 60 for `msg/min`; 0 if it names none
}

// timeUnits has the length of each unit of time in seconds.
var timeUnits = map[string]float64{
	"ns": 1e-9, "nanos": 1e-9, "nanosecond": 1e-9, "nanoseconds": 1e-9, "纳秒": 1e-9,
	"us": 1e-6, "µs": 1e-6, "μs": 1e-6, "usec": 1e-6, "micros": 1e-6, "microsecond": 1e-6, "microseconds": 1e-6, "微秒": 1e-6,
	"ms": 1e-3, "msec": 1e-3, "millis": 1e-3, "millisecond": 1e-3, "milliseconds": 1e-3, "毫秒": 1e-3,
	"s": 1, "sec": 1, "secs": 1, "second": 1, "seconds": 1, "秒": 1,
	"m": 60, "min": 60, "mins": 60, "minute": 60, "minutes": 60, "分": 60, "分钟": 60,
	"h": 3600, "hr": 3600, "hour": 3600, "hours": 3600, "小时": 3600,
	"d": 86400, "day": 86400, "days": 86400, "天": 86400,
	"week": 7 * 86400, "weeks": 7 * 86400,
}

var (
	// notUnits matches the labels and ranges of a query, the percent signs in RocketMQ's topic names, and the region `-us`.
	notUnits = regexp.MustCompile(`\{.*\}|\[\d\w*\]|%(RETRY|DLQ)%|\b%\b|-us\b`)
	// spelledOut has the symbols and the Chinese words that need no space around them.
	spelledOut = strings.NewReplacer("/", " per ", "%", " percent ", "(B)", " bytes ", "[B]", " bytes ",
		"每秒", " per s ", "每分钟", " per min ", "每小时", " per h ", "每天", " per d ")
	// rateAbbreviation matches `tps`, `rpm` and the like.
	rateAbbreviation = regexp.MustCompile(`\b[tqrm]p([sm])\b`)

	// periodPattern matches what follows `per` in a rate: `s`, `5min` or `10 seconds`.
	periodPattern = regexp.MustCompile(`^(\d*) ?(\pL+)`)
	// countedThing matches what is one message each: a usual abbreviation, or a plural such as `orders`.
	countedThing = regexp.MustCompile(`^(|msg|message|req|request|ops?|c|wr|count|rate|条|次|[a-z]{3,}s)$`)

	// otherQuantity matches the units of data and of shares, and the metrics of RocketMQ and of its exporter that count
	// bytes without saying so.
	otherQuantity = regexp.MustCompile(`\b((kilo|mega|giga|[kmgt]i?)?(bytes?|bits?|octets?|bps)|[kmgt]i?b|b per)\b|` +
		`\b(percent(age)?|pct)\b|字节|比特|百分比|\brocketmq (throughput (in|out)|\w+ message size)\b`)
	// scaleFactor matches what says that the values are thousands or millions.
	scaleFactor = regexp.MustCompile(`\b(\d*k|thousands?|mil|millions?|x?10{3,}s?)\b|[万千]|` +
		`\b([km](msgs?|reqs?|ops|[tqr]ps)|m (per|msgs?|reqs?|ops))\b`)
)

// wordsOf reduces a heading to lower-case words with single spaces: `BytesIn (MB/s)` gives `bytes in mb per s`.
func wordsOf(heading string) string {
	runes := []rune(spelledOut.Replace(notUnits.ReplaceAllString(heading, " ")))

	var text strings.Builder
	for i, r := range runes {
		// A capital at the end of a word belongs to it, as in KiB.
		startsWord := i > 0 && i+1 < len(runes) && unicode.IsLower(runes[i-1]) && unicode.IsUpper(r) && unicode.IsLetter(runes[i+1])
		if startsWord {
			text.WriteByte(' ')
		}
		text.WriteRune(unicode.ToLower(r))
	}

	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	words := strings.Join(strings.FieldsFunc(text.String(), isSeparator), " ")
	return rateAbbreviation.ReplaceAllString(words, "msg per $1")
}

// timeUnitOf returns the unit of time that the heading of the times names, in seconds, or 0.
func timeUnitOf(heading string) (unit float64) {
	for word := range strings.FieldsSeq(wordsOf(heading)) {
		unit = cmp.Or(timeUnits[word], unit)
	}
	return unit
}

// valueUnitOf returns what the heading of the values says about them. It is an error if they are not messages.
func valueUnitOf(heading string) (valueUnit, error) {
	words := wordsOf(heading)
	rate := rateUnitOf(words)

	switch {
	case otherQuantity.MatchString(words), rate.period == 0 && endsInUnitOfLatency(words):
		return valueUnit{}, i18n.Errorf("the heading %s says that the values are not numbers of messages; "+
			"export a series of messages, or correct the heading", quote(heading))
	case scaleFactor.MatchString(words):
		return valueUnit{}, i18n.Errorf("the heading %s says that the values are scaled; "+
			"export plain numbers of messages, or correct the heading", quote(heading))
	case words == "count":
		return valueUnit{values: valuesAreCounts}, nil
	case words == "rate":
		return valueUnit{values: valuesAreRates}, nil
	}

	return rate, nil
}

// rateUnitOf returns the unit of a rate in the words of a heading, or the zero value if they have none.
func rateUnitOf(words string) valueUnit {
	thing := "" // what is counted: `messages` in `messages in per sec`
	all := strings.Fields(words)
	for i, word := range all {
		period := parsePeriod(strings.Join(all[i+1:min(i+3, len(all))], " "))
		switch {
		case word == "per" && period > 0 && countedThing.MatchString(thing):
			return valueUnit{values: valuesAreRates, period: period}
		case word == "per" && period > 0:
			return valueUnit{period: period} // only the workload can tell that these are messages
		case word != "in" && word != "out":
			thing = word
		}
	}

	return valueUnit{}
}

// parsePeriod returns the time at the start of words in seconds, or 0 if there is none.
func parsePeriod(words string) float64 {
	match := periodPattern.FindStringSubmatch(words)
	if match == nil {
		return 0
	}

	multiple, ok := parseFinite(cmp.Or(match[1], "1"))
	if !ok {
		return 0
	}
	return multiple * timeUnits[match[2]]
}

// endsInUnitOfLatency reports whether the last word is a second or a part of one, as in `p99 (ms)`.
func endsInUnitOfLatency(words string) bool {
	unit := timeUnits[words[strings.LastIndexByte(words, ' ')+1:]]
	return unit > 0 && unit <= 1
}
