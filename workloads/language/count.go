package workloads

import (
	"math"
	"slices"
	"sort"
	"time"

	"rmqbench/internal/i18n"
)

// OpenEnded reports whether the target decides when the phase ends: it has a number of messages and a closed loop.
// Its Duration is then an upper bound.
func (ph Phase) OpenEnded() bool { return ph.Messages > 0 && ph.hasClosedLoop() }

// Unbounded reports whether the phase is open-ended, and was given no duration.
func (ph Phase) Unbounded() bool { return ph.OpenEnded() && ph.Duration == maxPhase }

// KnownDuration is Duration, or 0 for an unbounded phase.
func (ph Phase) KnownDuration() time.Duration {
	if ph.Unbounded() {
		return 0
	}
	return ph.Duration
}

// plannedOf is a.Planned for the phase. The groups of an open-ended phase are assumed to send equal shares.
func (ph Phase) plannedOf(a Arrivals) float64 {
	if ph.OpenEnded() {
		return float64(ph.Messages) / float64(len(ph.Arrivals))
	}
	return a.Planned(ph.Duration)
}

func sumPlanned(all []Arrivals, length time.Duration) (n float64) {
	for _, a := range all {
		n += a.Planned(length)
	}
	return n
}

// countSlack absorbs floating-point error in a number of messages.
const countSlack = 1e-6

// readCounted reads the number of messages and the arrivals of a phase, and derives its duration from them.
func (d *decoder) readCounted(o *object, p *Phase) {
	p.Messages = max(1, int64(math.Ceil(float64(o.integer("messages", 1, 1, MaxMessages))*d.scale-countSlack)))
	bounded := o.has("duration")
	if !bounded {
		p.Duration = d.lengthFor(o, p.Messages)
	}

	d.lengthDerived = !bounded
	p.Arrivals = d.readArrivals(o, p.Duration)
	d.lengthDerived = false

	planned := sumPlanned(p.Arrivals, p.Duration) + countSlack
	switch {
	case d.HasErrorIn(o.path):
	case len(p.Arrivals) == 0:
		o.required("arrivals", i18n.Sprintf("for example `arrivals: max` or `arrivals: 500/s`"))
	case p.OpenEnded():
		if !bounded && slices.ContainsFunc(p.Arrivals, func(a Arrivals) bool { return len(a.Rate) > 1 }) {
			o.required("duration", i18n.Sprintf("beside `max` or a closed loop, a rate that changes needs it"))
		}
	case !bounded && planned < float64(p.Messages):
		o.reject("messages", i18n.Sprintf("the arrivals have only %s messages within %s", formatCount(planned), maxPhase),
			i18n.Sprintf("lower `messages`, or give the phase a `duration`"))
	default:
		p.Messages = min(p.Messages, int64(planned))
		if bounded && p.Messages > 0 {
			p.Duration = shortestLength(p.Duration, func(t time.Duration) bool {
				return sumPlanned(p.Arrivals, t)+countSlack >= float64(p.Messages)
			})
		}
		p.apportion()
	}
}

// lengthFor returns how long the arrivals of a phase take for n messages, or maxPhase if that is not known. Forms such
// as a ramp stretch over the phase, so they are read for each length that is tried. Errors are left to the caller.
func (d *decoder) lengthFor(o *object, n int64) time.Duration {
	trial, phase := d.newTrial(o)
	if (Phase{Arrivals: trial.readArrivals(phase, time.Millisecond)}).hasClosedLoop() {
		return maxPhase
	}

	enough := func(t time.Duration) bool {
		return sumPlanned(trial.readArrivals(phase, t), t)+countSlack >= float64(n)
	}

	length := time.Millisecond
	for length < maxPhase && !enough(length) {
		length = min(2*length, maxPhase)
	}

	return shortestLength(length, enough)
}

// shortestLength returns the first whole number of microseconds, from a millisecond on, that is enough, or else limit.
func shortestLength(limit time.Duration, enough func(time.Duration) bool) time.Duration {
	n := sort.Search(int(limit/time.Microsecond), func(i int) bool { return enough(time.Duration(i) * time.Microsecond) })
	return max(time.Millisecond, time.Duration(n)*time.Microsecond)
}

// apportion divides the messages of a phase among its groups in proportion to their rates. A group without a share
// has no arrivals.
func (ph *Phase) apportion() {
	total := sumPlanned(ph.Arrivals, ph.Duration)
	sum := 0.
	given := int64(0)
	for i := range ph.Arrivals {
		a := &ph.Arrivals[i]
		sum += a.Planned(ph.Duration)
		if total > 0 {
			a.Messages = int64(math.Round(sum/total*float64(ph.Messages))) - given
		}
		given += a.Messages
	}

	ph.Arrivals = slices.DeleteFunc(ph.Arrivals, func(a Arrivals) bool { return a.Messages == 0 })
}
