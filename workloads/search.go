package workloads

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/results"
)

// Search makes a run look for the highest rate that its cluster sustains. Rates are in messages per second, and leave out
// the messages that the steps of chains publish.
type Search struct {
	Start, Min, Max float64 // the first, the lowest and the highest rate
	Tolerance       float64 // the relative precision of the result
	// Target is held instead of a slightly lower rate, unless it is known to be too high. It may be 0.
	Target float64 `json:",omitempty"`

	Step time.Duration // how long a rate is tried
	Hold time.Duration // how long the result must be sustained
	Time time.Duration // of the load, after which no further step begins

	// Conditions must hold in addition to those of every search: neither sends nor deliveries may pile up.
	Conditions []Condition
	// Backlog is for how long the consumers are stopped at the end, so that the run measures how fast they catch up. It may be 0.
	Backlog time.Duration

	// Killed is a broker whose master is killed before the first step, and LeftOut one that gets no messages. Both may be empty.
	Killed  string `json:",omitempty"`
	LeftOut string `json:",omitempty"`
}

// Condition is a threshold that a search applies to its steps, whichever phase it names.
type Condition struct {
	Threshold
	// Share is the rate at which the threshold must hold, as a share of the result. It is below 1 for a threshold on a phase
	// that is quieter than the peak.
	Share float64
}

// MaxSteps bounds the steps of a search. Each takes two phases, and a message's identity has one byte for its phase.
const MaxSteps = 100

// searchDelay is the delay of all delayed messages in a search. With a longer one, a step would not see its own deliveries.
const searchDelay = time.Second

// The phases of a search besides its steps, in their order.
const (
	startPhase   = "start"
	WarmUpPhase  = "warm-up"
	BacklogPhase = "backlog"
	CatchUpPhase = "catch-up"
)

// StepPhase returns the name of the phase of a step, which is counted from 1.
func StepPhase(number int) string { return fmt.Sprint("step-", number) }

// PausePhase returns the name of the phase without arrivals that may follow a step, or the warm-up for 0.
func PausePhase(number int) string { return fmt.Sprint("pause-", number) }

// PeakPhase returns the phase with the highest rate that Intensity scales, and that rate. The phase is nil if no phase after
// the warm-up has such a rate.
func (p *Plan) PeakPhase() (busiest *Phase, peak float64) {
	for i := range p.Phases {
		phase := &p.Phases[i]
		if _, rate := phase.ScalableRates(); rate > peak && !phase.Warmup {
			busiest = phase
			peak = rate
		}
	}
	return busiest, peak
}

// Searching returns the plan of a search on the traffic of the peak phase, which p must have. The groups are as at the end of
// that phase, and never pause or leave. Delayed messages are due after a second. Overloads are part of this plan, so its
// only thresholds are the checks on lost and damaged messages, and those that are to stop the load.
func (p *Plan) Searching(s Search) *Plan {
	busiest, _ := p.PeakPhase()
	searching := *p
	searching.Search = &s
	searching.Drill = false
	searching.SkipFaultProbes = true
	searching.Producers = shortenDelays(p.Producers)
	searching.Consumers = p.consumersIn(busiest)
	searching.Phases = s.phases(peakArrivals(busiest), searching.Consumers)

	searching.Thresholds = nil
	for _, t := range p.Thresholds {
		// A search kills a broker only in a cluster of its own, where the failures are what it measures.
		stopsSteps := t.StopsSearch() && (t.Phase == "" || t.Phase == busiest.Name) && s.Killed == ""
		if stopsSteps {
			t.Phase = "" // every step stands for the peak phase
		}
		if stopsSteps || t.holdsAtAnyRate() {
			searching.Thresholds = append(searching.Thresholds, t)
		}
	}
	return &searching
}

// StopsSearch reports whether a capacity search ends when the threshold fails. A minimum of a count or
// a rate does not apply, because a search begins far below the workload's rate.
func (t Threshold) StopsSearch() bool {
	isMaximum := t.Cmp == "<" || t.Cmp == "<="
	return t.AbortOnFail && (isMaximum || !t.Def().Has(results.Volume))
}

// holdsAtAnyRate reports whether a threshold is a check on messages that no overload or killed broker may refute. Clients that
// retry cause duplicates then, and gaps and reordering with them. A workload that writes a default check itself has no other
// copy of it.
func (t Threshold) holdsAtAnyRate() bool {
	if !slices.Contains(results.ViolationCounts, t.Metric) {
		return false
	}

	followsFromRetries := slices.Contains([]string{
		results.KindDuplicated, results.KindOutOfOrder, results.MetricOutOfOrderInQueue, results.KindGap,
	}, t.Metric)
	isOfWholeRun := t.Phase == "" && t.Metric != results.KindNotReplayed
	return t.Default || t.ReplacesDefault || (isOfWholeRun && !followsFromRetries)
}

// shortenDelays returns producers whose delayed messages are due after searchDelay, which is the first of the default levels.
func shortenDelays(producers []Producer) []Producer {
	all := slices.Clone(producers)
	for i := range all {
		switch delay := &all[i].Delay; {
		case delay.Level > 0:
			delay.Level = 1
		case delay.Enabled():
			*delay = Delay{After: Dist{Kind: DistFixed, A: float64(searchDelay.Microseconds())}, Share: delay.Share}
		}
	}
	return all
}

// SearchDelayOf returns for how long the brokers hold back a topic's messages in a search, on average.
func (p *Plan) SearchDelayOf(topic string) time.Duration {
	var shares, producers float64
	for _, producer := range p.Producers {
		if producer.Topic != topic {
			continue
		}

		producers++
		if producer.Delay.Enabled() {
			shares += producer.Delay.Share
		}
	}
	return time.Duration(shares / max(1, producers) * float64(searchDelay))
}

// peakArrivals returns the arrivals of a phase that have a rate, each at its highest rate throughout.
func peakArrivals(phase *Phase) (all []Arrivals) {
	for _, a := range phase.Arrivals {
		if a.Process == Constant || a.Process == Poisson {
			all = append(all, Arrivals{Producer: a.Producer, Process: a.Process, Rate: []RatePoint{{PerSecond: a.Peak()}}})
		}
	}
	return all
}

// consumersIn returns the consumer groups as the events up to the end of a phase leave them. A group that has no members then
// gets the most that it ever has.
func (p *Plan) consumersIn(last *Phase) []Consumer {
	all := slices.Clone(p.Consumers)
	for i := range all {
		c := &all[i]
		c.Pause = Every{}
		c.Churn = Every{}

		most := max(1, c.Members)
		isPast := false
		for k := range p.Phases {
			for _, event := range p.Phases[k].Events {
				most = max(most, event.Members[c.Name])
				if !isPast {
					c.applyEvent(&event)
				}
			}
			isPast = isPast || &p.Phases[k] == last
		}

		if c.Members == 0 {
			c.Members = most
		}
	}
	return all
}

func (c *Consumer) applyEvent(event *Event) {
	if members, ok := event.Members[c.Name]; ok {
		c.Members = members
	}
	if processing, ok := event.Processing[c.Name]; ok {
		c.Processing = processing
	}
	if fail, ok := event.Fail[c.Name]; ok {
		c.Fail = fail
	}
}

// phases returns every phase that the search may need. It skips the others.
func (s *Search) phases(arrivals []Arrivals, consumers []Consumer) (all []Phase) {
	// The search ends each phase itself, so this duration only has to be longer than any.
	steered := func(name string, events ...Event) Phase {
		return Phase{Name: name, Steered: true, Duration: 2*s.Time + time.Minute, Arrivals: arrivals, Events: events}
	}

	// The first phase begins by itself, and therefore has no arrivals.
	all = []Phase{steered(startPhase), steered(WarmUpPhase), steered(PausePhase(0))}
	for i := range all {
		all[i].Warmup = true
	}

	if s.Killed != "" {
		master := faults.Role{Name: faults.Master, Group: s.Killed}
		kill := &faults.Fault{Action: faults.Kill, Target: master.String(), For: MaxDuration}
		all[0].Events = []Event{{Fault: kill}}
	}

	for number := 1; number <= MaxSteps; number++ {
		all = append(all, steered(StepPhase(number)), steered(PausePhase(number)))
	}

	if s.Backlog > 0 {
		leave := Event{Members: map[string]int{}}
		rejoin := Event{Members: map[string]int{}}
		for _, c := range consumers {
			if c.KeepsBacklog() {
				leave.Members[c.Name] = 0
				rejoin.Members[c.Name] = c.Members
			}
		}
		all = append(all, steered(BacklogPhase, leave), steered(CatchUpPhase, rejoin))
	}

	// The search has already waited for the consumers.
	return append(all, Phase{Name: DrainName, Drain: true, Duration: s.Step})
}

// KeepsBacklog reports whether the brokers keep the run's messages for the group while it has no members.
func (c *Consumer) KeepsBacklog() bool { return !c.Broadcast && c.Match == nil }

// LeftOutBroker returns the broker that is to get no messages, or "".
func (p *Plan) LeftOutBroker() string {
	if p.Search == nil {
		return ""
	}
	return p.Search.LeftOut
}
