package language

import (
	"math"
	"slices"
	"sort"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

func sumPlanned(all []workloads.Arrivals, length time.Duration) (n float64) {
	for _, a := range all {
		n += a.Planned(length)
	}
	return n
}

// countSlack absorbs floating-point error in a number of messages.
const countSlack = 1e-6

// readCounted reads the number of messages and the arrivals of a phase, and derives its duration from them.
func (d *decoder) readCounted(o *object, phase *workloads.Phase) {
	written := float64(o.integer("messages", 1, 1, workloads.MaxMessages))
	phase.Messages = max(1, int64(math.Ceil(written*d.scale-countSlack)))

	hasDuration := o.has("duration")
	if !hasDuration {
		phase.Duration = d.lengthFor(o, phase.Messages)
	}

	d.lengthDerived = !hasDuration
	phase.Arrivals = d.readArrivals(o, phase.Duration)
	d.lengthDerived = false

	planned := sumPlanned(phase.Arrivals, phase.Duration) + countSlack
	switch {
	case d.HasErrorIn(o.path):
	case len(phase.Arrivals) == 0:
		o.required("arrivals", i18n.Sprintf("for example `arrivals: max` or `arrivals: 500/s`"))
	case phase.OpenEnded():
		changesRate := func(a workloads.Arrivals) bool { return len(a.Rate) > 1 }
		if !hasDuration && slices.ContainsFunc(phase.Arrivals, changesRate) {
			o.required("duration", i18n.Sprintf("beside `max` or a closed loop, a rate that changes needs it"))
		}
	case !hasDuration && planned < float64(phase.Messages):
		o.reject("messages", i18n.Sprintf("the arrivals have only %s {message|messages} within %s",
			format.Count(planned), workloads.MaxDuration),
			i18n.Sprintf("lower `messages`, or give the phase a `duration`"))
	default:
		// With both limits, the phase ends at whichever comes first.
		phase.Messages = min(phase.Messages, int64(planned))
		if hasDuration && phase.Messages > 0 {
			phase.Duration = shortestLength(phase.Duration, func(t time.Duration) bool {
				return sumPlanned(phase.Arrivals, t)+countSlack >= float64(phase.Messages)
			})
		}
		apportionMessages(phase)
	}
}

// lengthFor returns how long the arrivals of a phase take for n messages, or MaxDuration if that is not known. Forms such
// as a ramp stretch over the phase, so they are read for each length that is tried. Errors are left to the caller.
func (d *decoder) lengthFor(o *object, n int64) time.Duration {
	trial, phase := d.newTrial(o)
	if (workloads.Phase{Arrivals: trial.readArrivals(phase, time.Millisecond)}).HasClosedLoop() {
		return workloads.MaxDuration
	}

	isEnough := func(t time.Duration) bool {
		return sumPlanned(trial.readArrivals(phase, t), t)+countSlack >= float64(n)
	}

	length := time.Millisecond
	for length < workloads.MaxDuration && !isEnough(length) {
		length = min(2*length, workloads.MaxDuration)
	}

	return shortestLength(length, isEnough)
}

// shortestLength returns the first whole number of microseconds, from a millisecond on, that is enough, or else limit.
func shortestLength(limit time.Duration, isEnough func(time.Duration) bool) time.Duration {
	n := sort.Search(int(limit/time.Microsecond), func(i int) bool { return isEnough(time.Duration(i) * time.Microsecond) })
	return max(time.Millisecond, time.Duration(n)*time.Microsecond)
}

// apportionMessages divides the messages of a phase among its groups in proportion to their rates. A group without a share
// has no arrivals.
func apportionMessages(ph *workloads.Phase) {
	total := sumPlanned(ph.Arrivals, ph.Duration)
	sum := 0.
	var given int64

	// Rounding the running sum, and not each share, makes the shares add up exactly.
	for i := range ph.Arrivals {
		a := &ph.Arrivals[i]
		sum += a.Planned(ph.Duration)
		if total > 0 {
			a.Messages = int64(math.Round(sum/total*float64(ph.Messages))) - given
		}
		given += a.Messages
	}

	ph.Arrivals = slices.DeleteFunc(ph.Arrivals, func(a workloads.Arrivals) bool { return a.Messages == 0 })
}
