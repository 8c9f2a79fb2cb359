package workloads

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Duration returns how long the phases take, a drain phase at its longest.
func (p *Plan) Duration() time.Duration {
	var total time.Duration
	for _, phase := range p.Phases {
		total += phase.Duration
	}
	return total
}

// Mean returns the mean of d, in its own unit.
func (d Dist) Mean() float64 {
	switch d.Kind {
	case DistUniform:
		return (d.A + d.B) / 2
	case DistExponential:
		return d.exponentialMean()
	case DistLogNormal:
		return d.logNormalMean()
	case DistEmpirical:
		sum, weights := 0., 0.
		for _, v := range d.Values {
			sum += v.Value * v.Weight
			weights += v.Weight
		}
		return sum / max(weights, math.SmallestNonzeroFloat64)
	}
	return d.A
}

// exponentialMean returns the mean of the samples between Min and Max. An exponential
// distribution has no memory: samples above Min exceed it by A on average, less what
// Max cuts off.
func (d Dist) exponentialMean() float64 {
	if d.Max == 0 {
		return d.Min + d.A
	}
	width := d.Max - d.Min
	if width <= d.A*1e-6 {
		return d.Min + width/2 // the formula below would lose all digits by rounding
	}
	return d.Min + d.A - width/math.Expm1(width/d.A)
}

// logNormalMean returns the mean of the samples between Min and Max. It uses that a
// log-normal distribution, weighted by size, is again log-normal, with its logarithm
// shifted by the variance.
func (d Dist) logNormalMean() float64 {
	between := func(moved float64) float64 {
		below := func(bound float64) float64 {
			return math.Erfc((moved-math.Log(bound/d.A)/d.B)/math.Sqrt2) / 2
		}
		if d.Max == 0 {
			return 1 - below(d.Min)
		}
		return below(d.Max) - below(d.Min)
	}
	share := between(0)
	if !(share > 1e-9) { // hardly any sample is within the bounds: all get the nearest bound
		return max(d.Min, min(d.A, cmp.Or(d.Max, d.A)))
	}
	return d.A * math.Exp(d.B*d.B/2) * between(d.B) / share
}

// Summary describes what a run of the plan would do: the phases with planned counts and
// rates, events, groups, settings of brokers, thresholds, duration, number of messages
// and volume.
func (p *Plan) Summary() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s", p.Name)
	if p.Description != "" {
		fmt.Fprintf(&b, ": %s", p.Description)
	}
	b.WriteString("\n\n")
	messages, bytes, peak := p.writePhaseTable(&b)
	b.WriteString("\n")
	p.writeEvents(&b)
	p.writeGroups(&b)
	if len(p.Thresholds) > 0 {
		b.WriteString("thresholds\n")
		for _, t := range p.Thresholds {
			fmt.Fprintf(&b, "  %s\n", t.Text)
		}
		b.WriteString("\n")
	}
	fmt.Fprintf(&b, "In all %s messages%s, about %s of bodies, %s at most; peak %s; seed %d.\n",
		formatCount(messages), p.loopsToo(), formatSize(bytes), p.Duration(), formatRate(peak), p.Seed)
	fmt.Fprintf(&b, "The run is invalid when the generator is later than %s (p99) or drops more than %g%% of the messages.\n",
		p.Limits.LatenessP99, p.Limits.DropShare*100)
	return b.String()
}

// writePhaseTable writes one line for each phase, and returns the totals.
func (p *Plan) writePhaseTable(b *strings.Builder) (messages, bytes, peak float64) {
	size := map[string]float64{}
	for _, producer := range p.Producers {
		size[producer.Name] = producer.Size.Mean()
	}
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "phase\tduration\tmessages\tarrivals")
	for _, phase := range p.Phases {
		n, at := 0., 0.
		var demands []string
		for _, a := range phase.Arrivals {
			planned := a.Planned(phase.Duration)
			n += planned
			at += a.Peak()
			bytes += planned * size[a.Producer]
			demands = append(demands, a.describe(len(p.Producers) > 1, phase.Duration))
		}
		messages += n
		peak = max(peak, at)
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", phase.Name, phase.formatDuration(), phase.formatMessageCount(n), phase.describeArrivals(demands))
	}
	_ = w.Flush() // cannot fail: it writes to memory
	return messages, bytes, peak
}

func (ph Phase) formatDuration() string {
	if ph.Drain {
		return "≤ " + ph.Duration.String()
	}
	return ph.Duration.String()
}

func (ph Phase) describeArrivals(demands []string) string {
	switch {
	case ph.Drain:
		return "none: waits until consumers have caught up and faults are over"
	case len(demands) == 0:
		return "none"
	case ph.Warmup:
		return strings.Join(demands, ", ") + " (warm-up, not judged)"
	}
	return strings.Join(demands, ", ")
}

// hasClosedLoop reports whether the phase has a closed loop, so that answers decide how many
// messages it has.
func (ph Phase) hasClosedLoop() bool {
	return slices.ContainsFunc(ph.Arrivals, func(a Arrivals) bool { return a.Process == Closed })
}

// formatMessageCount returns the number of messages of a phase as text. The number for closed
// loops is not known.
func (ph Phase) formatMessageCount(n float64) string {
	switch {
	case !ph.hasClosedLoop():
		return formatCount(n)
	case n == 0:
		return "unknown"
	}
	return formatCount(n) + " +"
}

// loopsToo returns the part about closed loops of the sentence with the number of messages.
func (p *Plan) loopsToo() string {
	if slices.ContainsFunc(p.Phases, Phase.hasClosedLoop) {
		return " and those of the closed loops"
	}
	return ""
}

// describe returns arrivals in a few words: "200/s → 2,000/s, poisson".
func (a Arrivals) describe(name bool, length time.Duration) string {
	var b strings.Builder
	if name {
		b.WriteString(a.Producer + " ")
	}
	switch {
	case a.Process == Closed:
		fmt.Fprintf(&b, "closed loop of %s", plural(a.Concurrency, "sender"))
		if a.Think.Kind != "" {
			b.WriteString(", think " + a.Think.describe(formatMicros))
		}
		return b.String()
	case a.Process == Trace:
		fmt.Fprintf(&b, "a recorded trace, up to %s", formatRate(a.Peak()))
		return b.String()
	case !a.few():
		fmt.Fprintf(&b, "%s to %s in %d points, mean %s", formatRate(a.least()), formatRate(a.Peak()), len(a.Rate), formatRate(a.Planned(length)/length.Seconds()))
	default:
		a.rates(&b)
	}
	if a.Process == Poisson {
		b.WriteString(", poisson")
	}
	return b.String()
}

// maxListedRates is how many rates are listed at most.
const maxListedRates = 6

// few reports whether the rates can be listed.
func (a Arrivals) few() bool {
	changes, last := 0, math.NaN()
	for _, r := range a.Rate {
		if r.PerSecond != last {
			changes++
		}
		last = r.PerSecond
	}
	return changes <= maxListedRates
}

func (a Arrivals) rates(b *strings.Builder) {
	last := math.NaN()
	for i, r := range a.Rate {
		if r.PerSecond == last {
			continue
		}
		if i > 0 {
			b.WriteString(a.arrow(i))
		}
		last = r.PerSecond
		b.WriteString(formatRate(last))
	}
}

func (a Arrivals) least() float64 {
	minimum := math.Inf(1)
	for _, r := range a.Rate {
		minimum = min(minimum, r.PerSecond)
	}
	return minimum
}

// arrow returns the sign between a point and the previous one, for a step or a ramp.
func (a Arrivals) arrow(i int) string {
	if a.Rate[i].At == a.Rate[i-1].At {
		return " | "
	}
	return " → "
}

func (d Dist) describe(format func(float64) string) string {
	switch d.Kind {
	case DistUniform:
		return format(d.A) + " to " + format(d.B)
	case DistExponential:
		return "exponential, mean " + format(d.A)
	case DistLogNormal:
		return fmt.Sprintf("log-normal, median %s, sigma %g", format(d.A), d.B)
	case DistEmpirical:
		minimum, maximum := math.Inf(1), 0.
		for _, v := range d.Values {
			minimum, maximum = min(minimum, v.Value), max(maximum, v.Value)
		}
		return fmt.Sprintf("%s from %s to %s", plural(len(d.Values), "measured value"), format(minimum), format(maximum))
	}
	return format(d.A)
}
