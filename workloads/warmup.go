package workloads

import (
	"slices"
	"time"
)

// maxInitialWarmUpRate is the highest rate at which WarmUp begins, in messages a second. Nodes whose
// code is not compiled yet need most of two processors for it, and so do their compilers.
const maxInitialWarmUpRate = 2000.

// WarmUp returns the loads that nodes get before a run of p, one after the other, so that they
// have done before all that the run asks for. Each has a single phase, in which the producer
// groups send at the mean rates of their busiest phases, and every consumer group is there from
// the start. If that is more than 2,000 messages a second together, the first load is lowered to
// it, and a second one has the full rates: under them, nodes run other code.
func (p *Plan) WarmUp(length time.Duration) []*Plan {
	full := p.warmUp(length)
	mean, _ := full.Phases[0].ScalableRates()
	if mean <= maxInitialWarmUpRate {
		return []*Plan{full}
	}
	slow := p.warmUp(length)
	slow.Phases[0].scaleRates(maxInitialWarmUpRate / mean)
	return []*Plan{slow, full}
}

func (p *Plan) warmUp(length time.Duration) *Plan {
	warm := *p
	warm.Thresholds = nil
	warm.Phases = []Phase{{Name: "warm-up", Duration: length, Warmup: true, Arrivals: p.busiestArrivals()}}
	warm.Consumers = slices.Clone(p.Consumers)
	for i := range warm.Consumers {
		c := &warm.Consumers[i]
		c.Members = max(1, c.Members)
		c.Pause, c.Slow, c.Churn = Every{}, Slow{}, Every{}
	}
	return &warm
}

// busiestArrivals returns the arrivals of each producer group at the mean rate of its busiest
// phase. A group that has only closed loops keeps the first one.
func (p *Plan) busiestArrivals() []Arrivals {
	var all []Arrivals
	for _, ph := range p.Phases {
		for _, a := range ph.Arrivals {
			if a.Process != Closed {
				a = Arrivals{Producer: a.Producer, Process: Constant, Rate: []RatePoint{{PerSecond: a.Planned(ph.Duration) / ph.Duration.Seconds()}}}
			}
			i := slices.IndexFunc(all, func(b Arrivals) bool { return b.Producer == a.Producer })
			switch {
			case i < 0:
				all = append(all, a)
			case a.Peak() > all[i].Peak():
				all[i] = a
			}
		}
	}
	return all
}

// scaleRates changes all rates of the phase.
func (ph *Phase) scaleRates(factor float64) {
	for _, a := range ph.Arrivals {
		for k := range a.Rate {
			a.Rate[k].PerSecond *= factor
		}
	}
}
