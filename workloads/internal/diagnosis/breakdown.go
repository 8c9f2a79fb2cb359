package diagnosis

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/results"
)

// minDivisible is the shortest time that store timestamps can divide. They are whole milliseconds.
const minDivisible = 2 * millisecond

// sendPath has the evidence about the sends to one broker in a phase. The mean latency is generator + network + inside.
type sendPath struct {
	phase *phaseEvidence
	name  string // of the broker, or results.Unattributed
	sends results.Operation

	master   *nodeEvidence
	slaves   []*nodeEvidence
	settings settings
	link     results.Connections
	received results.DeliveryTimes

	generator, network, inside float64
	// If isDivided, inside is beforeStore + afterStore, on either side of the store timestamp.
	isDivided               bool
	beforeStore, afterStore float64
}

func (p *phaseEvidence) sendPaths() (all []*sendPath) {
	for _, o := range p.Brokers {
		// Unattributed sends without any success were dropped, or had no route.
		hasOnlyFailures := o.Count == 0 && o.Broker != results.Unattributed
		if o.Name == results.OpSend && (o.Latency.Count > 0 || hasOnlyFailures) {
			all = append(all, p.newSendPath(o))
		}
	}
	return all
}

func (p *phaseEvidence) newSendPath(sends results.Operation) *sendPath {
	s := &sendPath{phase: p, name: sends.Broker, sends: sends}

	// Sends without a broker can only have gone to the single master.
	masters := p.nodesWith(results.RoleMaster)
	if s.name == results.Unattributed && len(masters) == 1 {
		s.name = masters[0].Name
	}

	isOfOtherBroker := func(n *nodeEvidence) bool { return !s.covers(n.Broker) }
	s.master = cmp.Or(p.nodes[s.name], new(nodeEvidence))
	s.settings = commonSettings(p.run.Nodes, slices.DeleteFunc(masters, isOfOtherBroker))
	s.slaves = slices.DeleteFunc(p.nodesWith(results.RoleSlave), isOfOtherBroker)

	// Counting from the fastest store removes the offset of each broker's clock.
	for key, times := range p.deliveries {
		if s.covers(key.broker) {
			times.UntilStored -= times.Stored * p.run.fastestStore[key.broker]
			s.received.Add(times)
		}
	}

	s.divideLatency()
	return s
}

// divideLatency divides the mean latency among the generator, the network and the inside of the broker.
func (s *sendPath) divideLatency() {
	latency := s.sends.Latency.Mean
	s.generator = min(s.phase.lateness[s.sends.Broker].value(), latency)
	s.network = min(s.measureLink(), latency-s.generator)
	s.inside = latency - s.generator - s.network

	// Truncation lowers the fastest store time by a millisecond, and the mean by half.
	waited := ratio(s.received.UntilStored, s.received.Stored) - millisecond/2 - s.generator
	clockMoved := waited > 2*s.inside && s.sends.Failures() == 0

	// Other systems give messages the producer's time.
	hasStoreTimestamps := s.phase.run.Profile.System == "" && s.received.Stored > 0

	s.isDivided = hasStoreTimestamps && s.inside >= minDivisible && !clockMoved
	if s.isDivided {
		s.beforeStore = min(max(0, waited), s.inside)
		s.afterStore = s.inside - s.beforeStore
	}
}

func (s *sendPath) covers(broker string) bool {
	return s.name == broker || s.name == results.Unattributed
}

func (r *runEvidence) isProxied() bool { return len(r.Profile.Endpoints) > 0 }

// measureLink sets link, and returns the round trip to the node that the producers connect to, or 0 if it is not known.
func (s *sendPath) measureLink() float64 {
	p := s.phase
	ends := []*nodeEvidence{s.master}
	if p.run.isProxied() {
		ends = p.nodesWith(results.RoleProxy)
	}

	var base mean
	for _, n := range ends {
		s.link = s.link.Plus(p.connections[cmp.Or(n.Resolved, n.Address)])
		base = base.plus(n.baseRoundTrip(), min(1, n.roundTrips.meanFrom(0).weight))
	}

	// Without samples of nodes, the busiest address is taken for that of the load.
	if len(p.nodes) == 0 {
		for _, address := range sortedKeys(p.connections) {
			if c := p.connections[address]; c.Sent > s.link.Sent {
				s.link = c
			}
		}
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
