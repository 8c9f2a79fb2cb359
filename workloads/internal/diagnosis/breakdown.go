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
		if o.Name == results.OpSend && (o.Latency.Count > 0 || (o.Count == 0 && o.Broker != results.Unattributed)) {
			all = append(all, p.newSendPath(o))
		}
	}
	return all
}

func (p *phaseEvidence) newSendPath(o results.Operation) *sendPath {
	s := &sendPath{phase: p, name: o.Broker, sends: o}
	masters := p.nodesWith(results.RoleMaster)
	if s.name == results.Unattributed && len(masters) == 1 {
		s.name = masters[0].Name
	}
	s.master = cmp.Or(p.nodes[s.name], new(nodeEvidence))
	s.settings = commonSettings(p.run.Nodes, slices.DeleteFunc(masters, func(n *nodeEvidence) bool { return !s.covers(n.Broker) }))
	s.slaves = slices.DeleteFunc(p.nodesWith(results.RoleSlave), func(n *nodeEvidence) bool { return !s.covers(n.Broker) })
	for key, t := range p.deliveries {
		if s.covers(key.broker) {
			t.UntilStored -= t.Stored * p.run.fastestStore[key.broker]
			s.received.Add(t)
		}
	}
	s.generator = min(p.lateness[o.Broker].value(), o.Latency.Mean)
	s.network = min(s.measureLink(), o.Latency.Mean-s.generator)
	s.inside = o.Latency.Mean - s.generator - s.network

	// Other systems give messages the producer's time. Truncation lowers the fastest store time by a millisecond, and the
	// mean by half.
	waited := ratio(s.received.UntilStored, s.received.Stored) - millisecond/2 - s.generator
	clockMoved := waited > 2*s.inside && o.Failures() == 0
	s.isDivided = p.run.Profile.System == "" && s.received.Stored > 0 && s.inside >= minDivisible && !clockMoved
	if s.isDivided {
		s.beforeStore = min(max(0, waited), s.inside)
		s.afterStore = s.inside - s.beforeStore
	}
	return s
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
		base = base.plus(n.baseRoundTrip(), min(1, n.roundTrips.above(0).weight))
	}

	if len(p.nodes) == 0 { // the busiest address is that of the load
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
	var anywhere []results.Stage // these stages may have a share in the time on either side of the store timestamp
	after := []results.Stage{results.StageStore}

	// such a generator also reads responses late
	if s.phase.pacerLateness() >= minDelay || (s.phase.isMachineBusy() && s.inside >= minDivisible) {
		anywhere = append(anywhere, results.StageGenerator)
	}
	if s.network == 0 || s.isLossy() {
		anywhere = append(anywhere, results.StageNetwork)
	}
	if s.phase.run.isProxied() {
		anywhere = append(anywhere, results.StageProxy)
	}
	if s.mayWaitForSlave() {
		after = append(after, results.StageReplication)
	}

	b := results.Breakdown{
		Phase:  s.phase.Name,
		Broker: s.name,
		Send:   []results.LatencyPart{part(s.generator, results.StageGenerator)},
	}
	if s.network > 0 {
		b.Send = append(b.Send, part(s.network, results.StageNetwork))
	}

	before := append(slices.Clip(anywhere), results.StageQueue)
	if !s.isDivided {
		b.Send = append(b.Send, part(s.inside, slices.Concat(before, after)...))
	} else {
		switch { // without a flush, storing is a copy to memory, which takes microseconds
		case s.settings.mayFlushSynchronously() || s.afterStore < minDivisible:
		case s.mayWaitForSlave():
			after = []results.Stage{results.StageReplication}
		default: // responses have waited
			after = []results.Stage{results.StageQueue, results.StageStore}
		}
		b.Send = append(b.Send, part(s.beforeStore, before...), part(s.afterStore, slices.Concat(anywhere, after)...))
	}

	b.Receive = s.receiveParts()
	return b
}

// receiveParts begins at the acknowledgement. A message that is delivered before that has no time in delivery.
func (s *sendPath) receiveParts() []results.LatencyPart {
	var endToEnd mean // of first deliveries, unlike s.received
	for _, o := range s.phase.Brokers {
		if o.Name == results.OpReceive && s.covers(o.Broker) {
			endToEnd = endToEnd.plus(o.Latency.Mean, float64(o.Latency.Count))
		}
	}

	t := s.received
	untilHandler := max(0, endToEnd.value()-s.sends.Latency.Mean)
	processing := part(ratio(t.Processing, t.Count), results.StageProcessing)
	switch {
	case t.Count == 0 || endToEnd.weight == 0:
		return nil
	case t.Fetched == 0:
		return []results.LatencyPart{part(untilHandler, results.StageDelivery, results.StageConsumer), processing}
	}

	waiting := min(ratio(t.Waiting, t.Fetched), untilHandler)
	return []results.LatencyPart{part(untilHandler-waiting, results.StageDelivery), part(waiting, results.StageConsumer), processing}
}

func part(micros float64, stages ...results.Stage) results.LatencyPart {
	return results.LatencyPart{Stages: stages, Micros: int64(math.Round(micros))}
}
