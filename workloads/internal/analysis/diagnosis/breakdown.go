package diagnosis

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/results"
)

// minDivisible is the shortest time that store timestamps can divide. They are whole milliseconds.
const minDivisible = 2 * millisecond

// sendPath has the evidence about the sends to one broker in some intervals of a phase. The mean latency is generator +
// network + inside.
type sendPath struct {
	phase   *phaseEvidence
	samples *samples
	name    string // of the broker, or results.Unattributed
	sends   results.Operation

	master   *nodeEvidence
	slaves   []*nodeEvidence
	settings settings
	link     link
	ends     []*nodeEvidence // the nodes that the producers connect to
	received results.DeliveryTimes

	generator, network, inside float64
	// If isDivided, inside is beforeStore + afterStore, on either side of the store timestamp.
	isDivided               bool
	beforeStore, afterStore float64
}

// breakdowns returns the breakdown of each broker that has acknowledged sends.
func (p *phaseEvidence) breakdowns() (all []results.Breakdown) {
	for _, o := range p.Brokers {
		if o.Name == results.OpSend && o.Count > 0 && o.Latency.Count > 0 {
			path := p.newSendPath(&p.samples, o, p.receivedFrom(o.Broker))
			all = append(all, path.breakdown())
		}
	}
	return all
}

// receivedFrom returns the deliveries of the phase's messages from a broker, as fromFastestStore gives them.
func (p *phaseEvidence) receivedFrom(broker string) (sum results.DeliveryTimes) {
	for key, times := range p.deliveries {
		if covers(broker, key.broker) {
			sum.Add(p.run.fromFastestStore(key.broker, times))
		}
	}
	return sum
}

// fromFastestStore counts store timestamps from the fastest store of their broker, which removes the offset of its clock.
func (r *runEvidence) fromFastestStore(broker string, times results.DeliveryTimes) results.DeliveryTimes {
	times.UntilStored -= times.Stored * r.fastestStore[broker]
	times.MaxAfterStored += r.fastestStore[broker]
	return times
}

func (p *phaseEvidence) newSendPath(of *samples, sends results.Operation, received results.DeliveryTimes) *sendPath {
	s := &sendPath{phase: p, samples: of, name: sends.Broker, sends: sends, received: received}

	// Sends without a broker can only have gone to the single master.
	masters := p.nodesWith(results.RoleMaster)
	if s.name == results.Unattributed && len(masters) == 1 {
		s.name = masters[0].Name
	}

	isOfOtherBroker := func(n *nodeEvidence) bool { return !s.covers(n.Broker) }
	s.master = cmp.Or(of.nodes[s.name], new(nodeEvidence))
	s.settings = p.run.commonSettings(slices.DeleteFunc(masters, isOfOtherBroker))
	s.slaves = slices.DeleteFunc(of.nodesWith(results.RoleSlave), isOfOtherBroker)

	s.divideLatency()
	return s
}

// divideLatency divides the mean latency among the generator, the network and the inside of the broker.
func (s *sendPath) divideLatency() {
	latency := s.sends.Latency.Mean
	s.generator = min(s.samples.lateness[s.sends.Broker].value(), latency)
	s.network = min(s.measureLink(), latency-s.generator)
	s.inside = latency - s.generator - s.network

	// Truncation lowers the fastest store time by a millisecond, and the mean by half.
	waited := ratio(s.received.UntilStored, s.received.Stored) - millisecond/2 - s.generator
	clockMoved := waited > 2*s.inside && s.sends.Failures() == 0

	hasStoreTimestamps := s.phase.run.hasStoreTimestamps() && s.received.Stored > 0

	s.isDivided = hasStoreTimestamps && s.inside >= minDivisible && !clockMoved
	if s.isDivided {
		s.beforeStore = min(max(0, waited), s.inside)
		s.afterStore = s.inside - s.beforeStore
	}
}

func (s *sendPath) covers(broker string) bool { return covers(s.name, broker) }

// covers reports whether the results under a name include those of a broker.
func covers(name, broker string) bool { return name == broker || name == results.Unattributed }

func (r *runEvidence) isProxied() bool { return len(r.Profile.Endpoints) > 0 }

// measureLink sets ends and link, and returns the round trip to the ends, or 0 if it is not known.
func (s *sendPath) measureLink() float64 {
	links := s.samples.links
	s.ends = []*nodeEvidence{s.master}
	if s.phase.run.isProxied() {
		s.ends = s.samples.nodesWith(results.RoleProxy)
	}

	for _, n := range s.ends {
		s.link = s.link.plus(links[cmp.Or(n.Resolved, n.Address)])
	}

	// Without samples of nodes, the busiest address is taken for that of the load.
	if len(s.phase.nodes) == 0 {
		for _, address := range sortedKeys(links) {
			if links[address].Sent > s.link.Sent {
				s.link = links[address]
			}
		}
	}

	return s.baseRoundTrip()
}

// baseRoundTrip returns the round trip to the ends while they are ready to respond, or 0 if it is not known.
func (s *sendPath) baseRoundTrip() float64 {
	var base mean
	for _, n := range s.ends {
		base = base.plus(n.baseRoundTrip(), min(1, n.roundTrips.meanFrom(0).weight))
	}
	return cmp.Or(base.value(), float64(s.link.MinRoundTrip))
}

// mayWaitForSlave reports whether an acknowledgement may have waited for replication.
func (s *sendPath) mayWaitForSlave() bool {
	return !s.phase.run.reachesBrokers || (len(s.slaves) > 0 && s.settings.mayReplicateSynchronously())
}

func (s *sendPath) breakdown() results.Breakdown {
	return results.Breakdown{Phase: s.phase.Name, Broker: s.name, Send: s.sendParts(), Receive: s.receiveParts()}
}

// sendParts divides the mean send latency. Each part lists all stages that may have a share in it.
func (s *sendPath) sendParts() []results.LatencyPart {
	parts := []results.LatencyPart{newPart(s.generator, results.StageGenerator)}
	if s.network > 0 {
		parts = append(parts, newPart(s.network, results.StageNetwork))
	}

	anywhere := s.stagesOnEitherSide()
	before := slices.Concat(anywhere, []results.Stage{results.StageQueue})
	after := []results.Stage{results.StageStore}
	if s.mayWaitForSlave() {
		after = append(after, results.StageReplication)
	}

	if !s.isDivided {
		return append(parts, newPart(s.inside, slices.Concat(before, after)...))
	}

	// Without a flush, storing is a copy to memory, which takes microseconds. A longer time is then due to the slave, or else
	// responses have waited.
	if !s.settings.mayFlushSynchronously() && s.afterStore >= minDivisible {
		after = []results.Stage{results.StageQueue, results.StageStore}
		if s.mayWaitForSlave() {
			after = []results.Stage{results.StageReplication}
		}
	}

	return append(parts, newPart(s.beforeStore, before...), newPart(s.afterStore, slices.Concat(anywhere, after)...))
}

// stagesOnEitherSide returns the stages that may have a share in the time both before and after the store timestamp.
func (s *sendPath) stagesOnEitherSide() (stages []results.Stage) {
	// A generator that is late or short of CPU also reads responses late.
	if s.phase.pacerLateness() >= minDelay || (s.phase.isMachineBusy() && s.inside >= minDivisible) {
		stages = append(stages, results.StageGenerator)
	}
	if s.network == 0 || s.isLossy() {
		stages = append(stages, results.StageNetwork)
	}
	if s.phase.run.isProxied() {
		stages = append(stages, results.StageProxy)
	}
	return stages
}

// receiveParts begins at the acknowledgement. A message that is delivered before that has no time in delivery.
func (s *sendPath) receiveParts() []results.LatencyPart {
	var endToEnd mean // of first deliveries, unlike s.received
	for _, o := range s.phase.Brokers {
		if o.Name == results.OpReceive && s.covers(o.Broker) {
			endToEnd = endToEnd.plus(o.Latency.Mean, float64(o.Latency.Count))
		}
	}

	times := s.received
	untilHandler := max(0, endToEnd.value()-s.sends.Latency.Mean)
	processing := newPart(ratio(times.Processing, times.Count), results.StageProcessing)
	switch {
	case times.Count == 0 || endToEnd.weight == 0:
		return nil
	case times.Fetched == 0:
		return []results.LatencyPart{newPart(untilHandler, results.StageDelivery, results.StageConsumer), processing}
	}

	waiting := min(ratio(times.Waiting, times.Fetched), untilHandler)
	return []results.LatencyPart{
		newPart(untilHandler-waiting, results.StageDelivery),
		newPart(waiting, results.StageConsumer),
		processing,
	}
}

func newPart(micros float64, stages ...results.Stage) results.LatencyPart {
	return results.LatencyPart{Stages: stages, Micros: int64(math.Round(micros))}
}
