package workloads

import (
	"slices"
	"time"

	"rmqbench/profiles/faults"
)

// Phase is a named part of the run. Phases follow each other without a break. A drain
// phase (Drain) has no arrivals. It ends when the consumers have caught up, or after
// Duration.
type Phase struct {
	Name     string
	Duration time.Duration
	// Messages is how many messages all groups together send; 0: as many as Duration allows. Duration is the time
	// that they take, unless the phase is OpenEnded.
	Messages int64 `json:",omitempty"`
	Warmup   bool  // excluded from thresholds and comparisons
	Drain    bool
	// Steered means that the plan's Search decides when the phase begins and ends, if it takes place at all, and by which factor its
	// rates are multiplied.
	Steered bool `json:",omitempty"`
	// Sequential means that the events happen one after another, and that the phase ends with the last of them. A fault or a
	// rolling restart is over when the cluster is healthy again, and any other event as soon as it has begun. Each At then
	// counts from the end of the previous event, Duration is MaxDuration, and the rates are constant.
	Sequential bool `json:",omitempty"`

	Arrivals []Arrivals // at most one for each producer group; a group without one sends nothing
	Events   []Event    // in the order in which they happen
}

// DrainName is the name of the drain phase, unless the workload gives it another.
const DrainName = "drain"

// OpenEnded reports whether the target decides when the phase ends: it has a number of messages and a closed loop.
// Its Duration is then an upper bound.
func (ph Phase) OpenEnded() bool { return ph.Messages > 0 && ph.HasClosedLoop() }

// MayEndEarly reports whether Duration is only an upper bound, so that the times of later phases are not known in advance.
func (ph Phase) MayEndEarly() bool { return ph.Steered || ph.Sequential || ph.OpenEnded() }

// Unbounded reports whether the Duration of the phase says nothing about its length: it is steered or sequential, or it is
// open-ended and was given no duration.
func (ph Phase) Unbounded() bool {
	return ph.Steered || ph.Sequential || (ph.OpenEnded() && ph.Duration == MaxDuration)
}

// KnownDuration is Duration or, for an unbounded phase, the time that it takes at least.
func (ph Phase) KnownDuration() (known time.Duration) {
	if !ph.Unbounded() {
		return ph.Duration
	}
	if !ph.Sequential {
		return 0
	}

	for _, e := range ph.Events {
		known += e.At
		if e.Fault != nil {
			known += e.Fault.For
		}
	}
	return known
}

// Planned returns the number of messages that a, one of the phase's arrivals, plans.
// The groups of an open-ended phase are assumed to send equal shares. For a sequential phase, it is a lower bound.
func (ph Phase) Planned(a Arrivals) float64 {
	if ph.Sequential {
		return a.Planned(ph.KnownDuration())
	}
	if ph.OpenEnded() {
		return float64(ph.Messages) / float64(len(ph.Arrivals))
	}
	return a.Planned(ph.Duration)
}

// HasClosedLoop reports whether a producer group waits for responses, so that the target decides its rate.
func (ph Phase) HasClosedLoop() bool {
	return slices.ContainsFunc(ph.Arrivals, func(a Arrivals) bool { return a.Process == Closed })
}

// ScalableRates returns the mean and peak rate per second of those arrivals in the phase that Intensity scales,
// which excludes traces of single arrivals, and closed loops.
func (ph Phase) ScalableRates() (mean, peak float64) {
	for _, a := range ph.Arrivals {
		if a.Process == Constant || a.Process == Poisson {
			mean += a.Planned(ph.Duration) / ph.Duration.Seconds()
			peak += a.Peak()
		}
	}
	return mean, peak
}

// Event is something that happens at the time At of its phase. Exactly one of the fields after Drawn
// is set.
type Event struct {
	At      time.Duration
	Drawn   bool           // At is random, determined by the seed
	Members map[string]int // consumer group → members from now on
	Rewind  *Rewind
	Pause   *Pause
	Fault   *faults.Fault

	Crash          *Crash                 `json:",omitempty"`
	RollingRestart *faults.RollingRestart `json:",omitempty"`

	Processing map[string]Dist `json:",omitempty"` // consumer group → Consumer.Processing from now on
	Fail       map[string]Fail `json:",omitempty"` // consumer group → Consumer.Fail from now on
}

// Rewind resets the offsets of a consumer group. Exactly one of First, Last, Offset, Back and Phase is set.
type Rewind struct {
	Group  string
	First  bool
	Last   bool
	Offset *int64        // this offset in each queue
	Back   time.Duration // the offsets at this time before the event
	Phase  string        // the start of this phase
}

// Pause stops all members of a group from consuming.
type Pause struct {
	Group string
	For   time.Duration
}

// Crash ends the oldest members of a group as kill -9 would: they commit, acknowledge and unlock nothing, and do not unregister.
type Crash struct {
	Group   string
	Members int           // at least 1
	For     time.Duration // after which new members replace them; 0: never
}

// Faults lists the faults of the plan, in the order of the phases. A rolling restart counts as the restart of a master.
func (p *Plan) Faults() []*faults.Fault {
	var all []*faults.Fault
	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			if e.Fault != nil {
				all = append(all, e.Fault)
			}
			if e.RollingRestart != nil {
				all = append(all, &faults.Fault{Action: faults.Restart, Target: "any master"})
			}
		}
	}

	return all
}

// RollingRestarts lists the rolling restarts of the plan, in the order in which they happen.
func (p *Plan) RollingRestarts() (all []*faults.RollingRestart) {
	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			if e.RollingRestart != nil {
				all = append(all, e.RollingRestart)
			}
		}
	}
	return all
}

// HasFault reports whether the plan has a fault with this action.
func (p *Plan) HasFault(action faults.Action) bool {
	return slices.ContainsFunc(p.Faults(), func(f *faults.Fault) bool { return f.Action == action })
}

// clonePhases returns a copy whose lists of arrivals and events may be changed.
func clonePhases(phases []Phase) []Phase {
	all := slices.Clone(phases)
	for i := range all {
		all[i].Arrivals = slices.Clone(all[i].Arrivals)
		all[i].Events = slices.Clone(all[i].Events)
	}
	return all
}
