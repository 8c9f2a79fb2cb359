package results

import "rmqbench/internal/i18n"

// Search is what a run has found that looked for the highest rate that its cluster sustains. Rates are in messages per second,
// and leave out the messages that the steps of chains publish.
type Search struct {
	End  SearchEnd `json:"end"`
	Rate float64   `json:"rate"` // 0 if no rate was sustained
	// HeldMillis is for how long Rate, or a higher one, was sustained without a break.
	HeldMillis int64 `json:"heldMillis"`
	// Miss is what keeps the rate from being higher. It is absent if nothing did.
	Miss  *Miss        `json:"miss,omitempty"`
	Steps []SearchStep `json:"steps"`
	// LastRate is the rate of the last phase with arrivals, even if the run was stopped in it.
	LastRate float64 `json:"lastRate,omitempty"`
}

// SearchEnd says why a search has ended.
type SearchEnd string

// The ends of a search.
const (
	SearchFound     SearchEnd = "found"     // a rate was sustained, and a higher one was not
	SearchMaxRate   SearchEnd = "maxRate"   // the highest rate that was allowed was sustained
	SearchOutOfTime SearchEnd = "outOfTime" // the rate, if there is one, is only a lower bound
	SearchNone      SearchEnd = "none"      // not even the lowest rate that was tried was sustained
	SearchStopped   SearchEnd = "stopped"   // the run was interrupted or aborted
)

// SearchStep is a phase in which a search has tried one rate.
type SearchStep struct {
	Phase      string  `json:"phase"`
	Rate       float64 `json:"rate"`
	FromMillis int64   `json:"fromMillis"` // since the start of the load
	Millis     int64   `json:"millis"`
	Hold       bool    `json:"hold,omitempty"` // the rate was to be sustained for long enough to become the result
	Miss       *Miss   `json:"miss,omitempty"` // absent if the step met all conditions
}

// Miss is a condition that a cluster has missed at some rate.
type Miss struct {
	Kind  MissKind `json:"kind"`
	Rate  float64  `json:"rate"`
	Phase string   `json:"phase,omitempty"`

	Group       string     `json:"group,omitempty"`       // of MissBacklog
	FailedShare float64    `json:"failedShare,omitempty"` // of MissFailedSends
	Threshold   *Threshold `json:"threshold,omitempty"`   // of MissThreshold

	// OfService says that an application's service has fallen behind, or has missed a threshold. With OfResults, Group is
	// not the service's own group, but the one that waited for its results.
	OfService bool `json:"ofService,omitempty"`
	OfResults bool `json:"ofResults,omitempty"`

	// Throughput is the rate that was managed during an overload, and OverloadMillis how long the overload lasted. A threshold
	// has the former if it was missed because consumers fell behind in the workload's own shape.
	Throughput     float64 `json:"throughput,omitempty"`
	OverloadMillis int64   `json:"overloadMillis,omitempty"`
}

// MissKind is the kind of a condition.
type MissKind string

// The kinds of conditions. The first three are overloads.
const (
	MissPendingSends MissKind = "pendingSends" // sends waited longer and longer for their responses
	MissFailedSends  MissKind = "failedSends"
	MissBacklog      MissKind = "backlog" // a consumer group fell behind
	MissThreshold    MissKind = "threshold"
	MissGenerator    MissKind = "generator" // the generator could not keep its schedule
)

// IsOverload reports whether more arrived than the cluster or its consumers managed.
func (m *Miss) IsOverload() bool { return m.Kind != MissThreshold && m.Kind != MissGenerator }

// UpperBound returns the lowest rate that the miss has shown to be too high.
func (m *Miss) UpperBound() float64 {
	if m.IsOverload() && m.Throughput > 0 {
		return m.Throughput
	}
	return m.Rate
}

// Message says what has happened, without the rate.
func (m *Miss) Message() i18n.Message {
	switch {
	case m.Kind == MissPendingSends:
		return i18n.Coded("miss.pendingSends", "sends piled up")
	case m.Kind == MissFailedSends:
		return i18n.Coded("miss.failedSends", "%s of the sends failed", i18n.Percent(m.FailedShare))
	case m.OfResults:
		return i18n.Coded("miss.results", "the service fell behind, as consumer group %s saw", m.Group)
	case m.Kind == MissBacklog:
		return i18n.Coded("miss.backlog", "consumer group %s fell behind", m.Group)
	case m.Threshold != nil:
		return i18n.Coded("miss.threshold", "the threshold %s was missed, with %s", m.Threshold.Expression, m.Threshold.Actual)
	}
	return i18n.Coded("miss.generator", "rmqbench could not send on time")
}

// Message returns the rate of the step, and how the step went.
func (s *SearchStep) Message() i18n.Message {
	rate := i18n.Rate(s.Rate)
	length := i18n.Micros(i18n.Tenths(fromMillis(s.Millis)).Microseconds())
	switch {
	case s.Miss == nil && s.Hold:
		return i18n.Sprintf("%s for %s: all conditions were met", rate, length)
	case s.Miss == nil: // so short a step may hide a slight overload
		return i18n.Sprintf("%s for %s: no condition is missed yet", rate, length)
	case s.Miss.IsOverload():
		return i18n.Sprintf("%s for %s: %s; the throughput was %s", rate, length, s.Miss.Message(), i18n.Rate(s.Miss.Throughput))
	}
	return i18n.Sprintf("%s for %s: %s", rate, length, s.Miss.Message())
}

// OverloadMillis returns for how long the search has overloaded the cluster or its consumers in all.
func (s *Search) OverloadMillis() (sum int64) {
	for _, step := range s.Steps {
		if step.Miss != nil {
			sum += step.Miss.OverloadMillis
		}
	}
	return sum
}
