package compare

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// ErrNoMetric reports a metric that the runs do not have.
var ErrNoMetric = errors.New("no run has this metric")

// CheckMetric returns an ErrNoMetric that suggests similar names, unless metrics contains name.
func CheckMetric(name string, metrics []results.Metric) error {
	if slices.ContainsFunc(metrics, func(m results.Metric) bool { return m.Name == name }) {
		return nil
	}
	distance := func(m results.Metric) int { return levenshtein.ComputeDistance(name, m.Name) }
	all := slices.Clone(metrics)
	slices.SortStableFunc(all, func(a, b results.Metric) int { return distance(a) - distance(b) })
	var near []string
	for _, m := range all[:min(3, len(all))] {
		near = append(near, locale.Clean(m.Name))
	}
	return fmt.Errorf("%w: %s; similar names are %s", ErrNoMetric, locale.Clean(name), locale.English.List(near))
}

// withDirection appends an arrow that points in the better direction.
func withDirection(l locale.Language, label string, better results.Direction) string {
	switch better {
	case results.Lower:
		return l.Sprintf("%s ↓", label)
	case results.Higher:
		return l.Sprintf("%s ↑", label)
	}
	return label
}

// principalMetrics are the metrics of a phase that every format shows.
var principalMetrics = []string{
	"send.p50", "send.p99", "send.p99.9", "send.serviceTime.p99", "send.rate", "send.offeredRate", "send.errorRate",
	"receive.p50", "receive.p99", "reply.p50", "reply.p99", "delivery.p99", "catchUp", "drainRate",
}

func isPrincipal(m results.Metric) bool {
	if m.Phase == "" {
		return true
	}
	return slices.Contains(principalMetrics, strings.TrimPrefix(m.Name, m.Phase+"."))
}

// headlineMetric returns the requested metric if possible, else the outage of new producers if there were
// faults, else the send latency in the busiest phase.
func (c *Comparison) headlineMetric() (m results.Metric, ok bool) {
	busy := c.BusiestPhase()
	for _, fits := range []func(results.Metric) bool{
		func(m results.Metric) bool { return m.Name == c.opt.Metric },
		func(m results.Metric) bool { return m.Name == "kill."+results.GapServer },
		func(m results.Metric) bool { return strings.HasSuffix(m.Name, "."+results.GapServer) && m.Phase == "" },
		func(m results.Metric) bool { return m.Name == busy+".send.p99" },
		func(m results.Metric) bool { return m.Name == busy+".send.p50" },
		func(m results.Metric) bool { return m.Name == busy+".send.rate" },
		func(results.Metric) bool { return true },
	} {
		i := slices.IndexFunc(c.metrics, func(m results.Metric) bool { return fits(m) && c.allVariantsHave(m.Name) })
		if i >= 0 {
			return c.metrics[i], true
		}
	}
	return results.Metric{}, false
}

// allVariantsHave reports whether every variant has the metric, and at least one has a finite median.
func (c *Comparison) allVariantsHave(name string) bool {
	silent := 0
	for _, s := range c.variants {
		if len(s.values[name]) == 0 {
			return false
		}
		if math.IsInf(stats.Median(s.values[name]), 1) {
			silent++
		}
	}
	return silent < len(c.variants)
}

func (c *Comparison) metric(name string) (results.Metric, bool) {
	i := slices.IndexFunc(c.metrics, func(m results.Metric) bool { return m.Name == name })
	if i < 0 {
		return results.Metric{}, false
	}
	return c.metrics[i], true
}
