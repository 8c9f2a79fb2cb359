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
		d.updateOnsets()
	}
}

// updateOnsets ends the onset of each fault shortly after its last outage, or else with the next fault. A broker may stay down
// for good, and must not be charged with the later faults of other brokers.
func (d *Detector) updateOnsets() {
	nextOnset := never
	for _, f := range slices.Backward(d.clients.faults) {
		f.onset.to = nextOnset
		if !slices.Contains(slices.Collect(maps.Values(f.inferred.isOut)), true) {
			f.onset.to = min(nextOnset, f.inferred.lastEnd+RecoveryQuietPeriod)
		}
		nextOnset = f.onset.from
	}
}

// explainingFault returns the inferred fault to which an outage belongs, or nil.
func (d *Detector) explainingFault(key outageKey, start time.Duration) *faultEffects {
	var last *faultEffects // an outage may be detected long after it began, when a later fault is already known
	for _, f := range d.clients.faults {
		if f.inferred.isOut[key] {
			return f
		}
		if f.at <= start+RecoveryQuietPeriod {
			last = f
		}
	}
	if last == nil {
		return nil
	}

	known := last.inferred
	producersAreOut, hasHitProducers := known.isOut[outageKey{results.Producers, key.broker}]
	consumersAreOut, hasHitConsumers := known.isOut[outageKey{results.Consumers, key.broker}]
	followsClosely := start <= known.lastEnd+RecoveryQuietPeriod

	// While few clients are served, the broker may seem to fail again and again.
	hasHitBroker := hasHitProducers || hasHitConsumers || key.broker == results.Unattributed
	isRelapse := hasHitBroker && d.awaitsClients(last, results.Consumers)

	if producersAreOut || consumersAreOut || followsClosely || isRelapse {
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
