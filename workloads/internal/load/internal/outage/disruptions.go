package outage

import (
	"maps"
	"slices"
	"time"

	"rmqbench/results"
)

// A drill does not know its faults. It infers one from the outages of the brokers, and then follows the individual clients as it
// would after an injected fault.

// disruption is what a drill knows of a fault that it has inferred.
type disruption struct {
	broker  string             // of the first outage
	isOut   map[outageKey]bool // whether an outage has been announced, and has not ended
	lastEnd time.Duration
}

type outageKey struct{ clients, broker string }

// inferFaults assigns the outage of each event to a fault, which is new if no known one explains the outage. It must precede
// the replay of the clients' marks, because a mark counts only for faults that are known.
func (d *Detector) inferFaults(events []results.LiveEvent) {
	for _, ev := range events {
		o := ev.Detail
		key := outageKey{o.Clients, o.Broker}
		start := fromMillis(o.AtMillis)

		f := d.explainingFault(key, start)
		if f == nil {
			f = d.watchClients(start)
			f.inferred = &disruption{broker: o.Broker, isOut: map[outageKey]bool{}}
		}

		// The outage that is detected first need not be the one that began first.
		if start < f.at {
			f.onset.from -= f.at - start
			f.at = start
		}

		known := f.inferred
		known.isOut[key] = ev.Kind != results.LiveServed
		known.lastEnd = max(known.lastEnd, fromMillis(o.EndMillis()))

		f.onset.to = known.lastEnd + RecoveryQuietPeriod
		if slices.Contains(slices.Collect(maps.Values(known.isOut)), true) {
			f.onset.to = never
		}
	}
}

// explainingFault returns the inferred fault to which an outage belongs, or nil.
func (d *Detector) explainingFault(key outageKey, start time.Duration) *faultEffects {
	faults := d.clients.faults
	if len(faults) == 0 {
		return nil
	}
	if i := slices.IndexFunc(faults, func(f *faultEffects) bool { return f.inferred.isOut[key] }); i >= 0 {
		return faults[i]
	}

	// A broker may stay down for good. That must not hide the later faults of other brokers.
	last := faults[len(faults)-1]
	known := last.inferred
	isOfSameBroker := known.isOut[outageKey{results.Producers, key.broker}] || known.isOut[outageKey{results.Consumers, key.broker}]
	followsClosely := start <= known.lastEnd+RecoveryQuietPeriod

	// While few clients are served, the broker may seem to fail again and again.
	if isOfSameBroker || followsClosely || d.awaitsClients(last, results.Consumers) {
		return last
	}
	return nil
}

// Disruptions returns the faults that the detector has inferred, without their ranges. It must follow Finish.
func (d *Detector) Disruptions() (all []results.Disruption) {
	for _, f := range d.clients.faults {
		if f.inferred != nil {
			all = append(all, results.Disruption{AtMillis: f.at.Milliseconds(), Broker: f.inferred.broker})
		}
	}
	return all
}
