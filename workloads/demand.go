package workloads

import (
	"errors"
	"slices"
	"strings"
)

// ParseThreshold parses a threshold that is not in the workload, for example one from the
// command line. It may name the phases and groups of p. Its Text has single spaces
// around the comparison, as in a file. The error is one sentence. It is an error if p never
// has such a figure, but not if p has too few messages for it: the caller may make p longer.
func (p *Plan) ParseThreshold(text string) (Threshold, error) {
	d := &decoder{plan: p}
	t, ok := d.readThreshold(&node{Kind: scalarNode, Text: text}, "", "")
	if errs := d.Errors(); errs != nil {
		return t, errorWithHint(errs.List[0].Message, errs.List[0].Suggestion)
	} else if !ok {
		return t, errors.New(quote(text) + " is not a threshold")
	}
	if message, hint := d.explainUnmeasurable(t); message != "" {
		return t, errorWithHint(message, hint)
	}
	m := thresholdPattern.FindStringSubmatch(text)
	t.Text = strings.Join([]string{m[1], t.Cmp, strings.Join(strings.Fields(m[3]), " ")}, " ")
	return t, nil
}

// ParseRate parses a rate, "200k/s", and returns messages per second.
func ParseRate(text string) (float64, error) { return parseQuantity(rates, text) }

// ParseShare parses a share, "5%", and returns it as part of one.
func ParseShare(text string) (float64, error) { return parseQuantity(shares, text) }

// ParseTime parses a time that may be long, "30m" or "3d", and returns seconds.
func ParseTime(text string) (float64, error) {
	long := times
	long.units = append(slices.Clip(long.units), unit{"d", 86400e6, []string{"day", "days"}})
	long.example = "`30m`, `72h` or `3d`"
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

func errorWithHint(message, hint string) error {
	return errors.New(strings.TrimSuffix(message+"; "+hint, "; "))
}

// ScalableRates returns the mean and the highest rate of a phase, per second, for the
// arrivals that Intensity changes. Traces and closed loops do not belong to them.
func (ph Phase) ScalableRates() (mean, peak float64) {
	for _, a := range ph.Arrivals {
		if a.Process == Constant || a.Process == Poisson {
			mean += a.Planned(ph.Duration) / ph.Duration.Seconds()
			peak += a.Peak()
		}
	}
	return mean, peak
}
