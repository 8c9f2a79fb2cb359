package language

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/format"
)

// A measure is a kind of quantity with its units. Among units with the same factor the
// first one is preferred. Values are in the unit with factor 1.
type measure struct {
	name    i18n.Message
	example i18n.Message
	units   []unit
	// defaultUnit is the unit to suggest if there is none; "" means that none is needed.
	defaultUnit string
	// compound allows "1m30s".
	compound bool
}

type unit struct {
	name         string
	factor       float64  // below 0: values are divided by -factor, so that 70% is exactly 0.7
	misspellings []string // common misspellings, for suggestions; they are not accepted
}

// The measures of the language. Their base units are bytes, microseconds, per second and fractions of one.
var (
	sizes = measure{
		name:        i18n.Sprintf("a size"),
		example:     i18n.Sprintf("`1KiB` or `200B`"),
		defaultUnit: "B",
		units: []unit{
			{"B", 1, []string{"b", "byte", "bytes"}},
			{"KiB", 1 << 10, []string{"k", "kib", "ki"}},
			{"MiB", 1 << 20, []string{"m", "mib", "mi"}},
			{"GiB", 1 << 30, []string{"g", "gib", "gi"}},
			{"KB", 1e3, []string{"kb"}},
			{"MB", 1e6, []string{"mb"}},
		},
	}
	times = measure{
		name:        i18n.Sprintf("a time"),
		example:     i18n.Sprintf("`5s`, `200us` or `1m30s`"),
		defaultUnit: "s",
		compound:    true,
		units: []unit{
			{"ns", -1e3, []string{"nanos", "nanoseconds"}},
			{"us", 1, []string{"µs", "μs", "usec", "micros", "microseconds"}},
			{"ms", 1e3, []string{"msec", "millis", "milliseconds"}},
			{"s", 1e6, []string{"sec", "secs", "second", "seconds"}},
			{"m", 60e6, []string{"min", "mins", "minute", "minutes"}},
			{"h", 3600e6, []string{"hr", "hour", "hours"}},
		},
	}
	rates = measure{
		name:        i18n.Sprintf("a rate"),
		example:     i18n.Plain("`2000/s`"),
		defaultUnit: "/s",
		units: []unit{
			{"/s", 1, []string{"/sec", "/second", "ps", "tps", "qps", "msg/s", "msgs/s", "messages/s", "mps", "ops", "s", "hz"}},
			{"/m", -60, []string{"/min", "/minute", "rpm"}},
			{"/h", -3600, []string{"/hour"}},
			{"k/s", 1e3, []string{"k", "k/sec", "ktps"}},
		},
	}
	byteRates = measure{
		name:        i18n.Sprintf("a byte rate"),
		example:     i18n.Plain("`20MB/s`"),
		defaultUnit: "MB/s",
		units: []unit{
			{"B/s", 1, nil},
			{"KB/s", 1e3, []string{"kb/s", "kb"}},
			{"MB/s", 1e6, []string{"mb/s", "mb", "/s"}},
			{"GB/s", 1e9, []string{"gb/s", "gb"}},
			{"KiB/s", 1 << 10, []string{"kib/s", "kib"}},
			{"MiB/s", 1 << 20, []string{"mib/s", "mib"}},
		},
	}
	shares = measure{
		name:    i18n.Sprintf("a share"),
		example: i18n.Sprintf("`0.1%%` or `0.001`"),
		units: []unit{
			{"", 1, nil},
			{"%", -100, []string{"percent", "pct"}},
		},
	}
	numbers = measure{name: i18n.Sprintf("a number"), example: i18n.Plain("`8`"), units: []unit{{"", 1, nil}}}
)

// quantityError says that a text is not a quantity, and what to write instead.
type quantityError struct{ message, hint i18n.Message }

// parse parses text, "1.5KiB", and returns the value in the unit with factor 1.
func (m measure) parse(text string) (float64, *quantityError) {
	rest := strings.TrimSpace(text)
	if rest == "" {
		return 0, &quantityError{i18n.Sprintf("expected %s", m.name), i18n.Sprintf("for example %s", m.example)}
	}

	total, seen := 0., false
	for rest != "" {
		number, name, tail := splitQuantity(rest)
		value, err := strconv.ParseFloat(strings.ReplaceAll(number, "_", ""), 64)
		if (err != nil && !errors.Is(err, strconv.ErrRange)) || strings.HasPrefix(number, "_") {
			return 0, m.mismatchError(text)
		}
		if value < 0 {
			return 0, &quantityError{i18n.Sprintf("%s cannot be negative: %s", m.name, quote(text)),
				i18n.Sprintf("for example %s", m.example)}
		}

		factor, unitErr := m.factorOf(text, number, name, value)
		if unitErr != nil {
			return 0, unitErr
		}
		if seen && !m.compound {
			return 0, m.mismatchError(text)
		}

		if factor < 0 {
			value /= -factor
		} else {
			value *= factor
		}

		total += value
		rest = strings.TrimSpace(tail)
		seen = true
	}

	if math.IsInf(total, 0) || math.IsNaN(total) {
		return 0, &quantityError{i18n.Sprintf("%s is out of range", quote(text)), i18n.Sprintf("for example %s", m.example)}
	}
	return total, nil
}

func (m measure) mismatchError(text string) *quantityError {
	what := m.name
	if strings.HasPrefix(what.Text, "`") {
		what = i18n.Sprintf("a number for %s", what)
	}
	return &quantityError{i18n.Sprintf("expected %s, found %s", what, quote(text)), i18n.Sprintf("for example %s", m.example)}
}

// splitQuantity splits s into a number, its unit and the rest.
func splitQuantity(s string) (number, unit, rest string) {
	m := quantityPattern.FindStringSubmatch(s)
	return m[1], strings.TrimSpace(m[2]), s[len(m[0]):]
}

var quantityPattern = regexp.MustCompile(`^((?:[-+0-9._][0-9._]*(?:[eE][-+]?[0-9]+)?)?)([^-0-9.]*)`)

// factorOf returns the factor of a unit. For an unknown unit, the error says which one
// was meant.
func (m measure) factorOf(text, number, name string, value float64) (float64, *quantityError) {
	if i := slices.IndexFunc(m.units, func(u unit) bool { return u.name == name }); i >= 0 {
		return m.units[i].factor, nil
	}
	if name == "" && value == 0 {
		return 1, nil
	}
	if name == "" {
		return 0, &quantityError{i18n.Sprintf("%s needs a unit: %s", m.name, quote(text)),
			i18n.Sprintf("did you mean `%s%s`?", number, m.defaultUnit)}
	}

	var names []string
	for _, u := range m.units {
		if strings.EqualFold(u.name, name) || slices.Contains(u.misspellings, strings.ToLower(name)) {
			if u.name == "" {
				break
			}
			return 0, &quantityError{i18n.Sprintf("%s is not a unit of %s", quote(name), m.name),
				i18n.Sprintf("did you mean `%s%s`?", number, u.name)}
		}

		if u.name != "" {
			names = append(names, u.name)
		}
	}

	if len(names) == 0 {
		return 0, &quantityError{i18n.Sprintf("%s is a number without a unit, found %s", m.name, quote(text)),
			i18n.Sprintf("did you mean `%s`?", number)}
	}
	return 0, &quantityError{i18n.Sprintf("%s is not a unit of %s", quote(name), m.name), format.OneOf(names)}
}

// asDuration turns microseconds into a Duration.
func asDuration(micros float64) time.Duration {
	return time.Duration(math.Round(micros * 1e3))
}

// format formats a value for an error message.
func (m measure) format(v float64) string {
	switch m.name.Text {
	case sizes.name.Text:
		return format.Size(v)
	case times.name.Text:
		return format.Micros(v)
	case rates.name.Text:
		return format.Rate(v)
	case byteRates.name.Text:
		return format.Size(v) + "/s"
	case shares.name.Text:
		return fmt.Sprintf("%g%%", v*100)
	}

	return format.Number(v)
}

func asMicros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// ParseRate parses a rate, "200k/s", and returns messages per second.
func ParseRate(text string) (float64, error) { return parseQuantity(rates, text) }

// ParseShare parses a share, "5%", and returns it as a fraction.
func ParseShare(text string) (float64, error) { return parseQuantity(shares, text) }

// ParseTime parses a time that may be long, "30m" or "3d", and returns seconds.
func ParseTime(text string) (float64, error) {
	long := times
	long.units = append(slices.Clip(long.units), unit{"d", 86400e6, []string{"day", "days"}})
	long.example = i18n.Sprintf("`30m`, `72h` or `3d`")
	micros, err := parseQuantity(long, text)
	return micros / 1e6, err
}

func parseQuantity(m measure, text string) (float64, error) {
	v, err := m.parse(text)
	if err != nil {
		return 0, errorWithHint(err.message, err.hint)
	}
	return v, nil
}

func errorWithHint(message, hint i18n.Message) error {
	return message.And(hint).Err()
}
