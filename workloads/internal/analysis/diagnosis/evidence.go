package diagnosis

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// runEvidence is a run with the sums of its timeline. Its size does not grow with the length of the run.
type runEvidence struct {
	*results.Run
	phases []*phaseEvidence // after the warm-up, and with load

	// fastestStore is the lowest time from an intended time to a store timestamp, by broker. Some message meets an idle
	// broker, so this is the one-way delay plus the offset of the broker's clock, like the minimum filter of NTP.
	fastestStore map[string]int64
	brokers      map[string]*brokerHistory
	events       []knownEvent
	slowGroups   map[string]int64  // from when a group has been slow by itself, in milliseconds
	topology     *results.Topology // the latest
	ofTopology   []results.Finding

	reachesBrokers, hasStats bool
}

// phaseEvidence has the samples of one phase.
type phaseEvidence struct {
	*results.Phase
	samples
	run   *runEvidence
	sends results.Operation // of all brokers

	deliveries map[deliveryKey]results.DeliveryTimes
	groups     map[string]results.GroupTopology // with the most members that each had
	windows    []results.SendWindow
	readOnly   map[string]bool // the brokers that have lost their write queues without a plan

	generatorCPU mean         // over the intervals
	hiccups      distribution // the longest hiccup of this machine in each interval
	intervals    int

	noise, usualHiccup float64 // of all intervals, for the second pass

	// series are what the second pass over the timeline has found.
	series map[troubleKey]*series
}

// samples are the sums of the samples of some intervals.
type samples struct {
	length         float64
	nodes          map[string]*nodeEvidence // by name
	links          map[string]link          // by address
	replicationLag means                    // by broker, like lateness
	lateness       means
	rejections     map[string]int64 // by results.Rejection.Key
}

func newSamples() samples {
	return samples{
		nodes:          map[string]*nodeEvidence{},
		links:          map[string]link{},
		replicationLag: means{},
		lateness:       means{},
		rejections:     map[string]int64{},
	}
}

// link has what the generators' kernels know about their connections to some addresses.
type link struct {
	results.Connections
	roundTrip mean // over the intervals, like backedUp
	backedUp  mean // 1 if bytes waited for the link
}

func (l link) plus(o link) link {
	return link{
		Connections: l.Connections.Plus(o.Connections),
		roundTrip:   l.roundTrip.plus(o.roundTrip.value(), o.roundTrip.weight),
		backedUp:    l.backedUp.plus(o.backedUp.value(), o.backedUp.weight),
	}
}

func linkOf(c results.Connections) link {
	return link{
		Connections: c,
		roundTrip:   mean{}.plus(float64(c.RoundTrip), float64(min(1, c.RoundTrip))),
		backedUp:    mean{}.plus(float64(min(1, c.Unsent)), 1),
	}
}

type deliveryKey struct {
	group, broker string
	member        int
	queue         int32
}

// nodeEvidence has the samples of one node in a phase. Its zero value stands for a node without samples.
type nodeEvidence struct {
	results.NodeSample // the latest, for its identity
	roundTrips         distribution
	unanswered         int
	refused            int
	silentAddress      string // that last gave no response; after a failover, the node's name stands for another address
	wasUnlisted        bool
	newestAges         distribution
	stats              means
}

// readEvidence is the first pass over the timeline.
func readEvidence(rec *results.Record) *runEvidence {
	r := &runEvidence{
		Run:          &rec.Run,
		fastestStore: map[string]int64{},
		brokers:      map[string]*brokerHistory{},
		events:       listEvents(&rec.Run),
		slowGroups:   map[string]int64{},
	}
	r.markHandicappedGroups()

	for phase, o := range r.Operations {
		if o.Name == results.OpSend && o.Group == "" {
			r.addPhase(phase, *o)
		}
	}
	for i := range r.Phases {
		if r.Phases[i].Observed {
			r.addPhase(&r.Phases[i], results.Operation{})
		}
	}

	_ = rec.EachPoint(func(point results.Point) error { // The callback never fails.
		before := r.topology
		r.addSamples(&point.Samples)
		r.addToHistories(&point)
		if p := r.findPhase(point.Phase); p != nil {
			p.addPoint(&point)
			p.markReadOnly(before, &point)
		}
		return nil
	})
	return r
}

func (r *runEvidence) addPhase(phase *results.Phase, sends results.Operation) {
	if phase.Warmup || phase.Length() <= 0 {
		return
	}

	r.phases = append(r.phases, &phaseEvidence{
		Phase:      phase,
		samples:    newSamples(),
		run:        r,
		sends:      sends,
		deliveries: map[deliveryKey]results.DeliveryTimes{},
		groups:     map[string]results.GroupTopology{},
		readOnly:   map[string]bool{},
		hiccups:    distribution{},
		series:     map[troubleKey]*series{},
	})
}

// findPhase returns nil for the warm-up, and for a phase without load.
func (r *runEvidence) findPhase(name string) *phaseEvidence {
	if i := slices.IndexFunc(r.phases, func(p *phaseEvidence) bool { return p.Name == name }); i >= 0 {
		return r.phases[i]
	}
	return nil
}

// addSamples takes the samples that do not belong to the phase in which they were reported.
func (r *runEvidence) addSamples(samples *results.Samples) {
	if samples.Topology != nil {
		r.ofTopology = append(r.ofTopology, withoutKnown(OfTopology(r.topology, samples.Topology), r.ofTopology)...)
		r.topology = samples.Topology
	}

	for _, node := range samples.Nodes {
		r.reachesBrokers = r.reachesBrokers || (node.Broker != "" && node.RoundTrips != nil)
		r.hasStats = r.hasStats || node.Stats != nil
	}

	for _, delivery := range slices.Concat(samples.ByBroker, samples.Deliveries) {
		fastest, hasFastest := r.fastestStore[delivery.Broker]
		isFaster := !hasFastest || delivery.MinUntilStored < fastest
		if delivery.Stored > 0 && isFaster {
			r.fastestStore[delivery.Broker] = delivery.MinUntilStored
		}

		if p := r.findPhase(delivery.Phase); p != nil {
			key := deliveryKey{group: delivery.Group, broker: delivery.Broker, member: delivery.Member, queue: delivery.Queue}
			addTimes(p.deliveries, key, delivery.DeliveryTimes)
		}
	}

	for _, w := range samples.SendWindows {
		if p := r.findPhase(w.Phase); p != nil {
			p.windows = append(p.windows, w)
		}
	}
}

func (p *phaseEvidence) addPoint(point *results.Point) {
	p.add(point, func(broker string) bool { return !p.run.isPlanned(broker, point) })

	for _, g := range cmp.Or(p.run.topology, new(results.Topology)).Groups {
		if g.Members > p.groups[g.Name].Members {
			p.groups[g.Name] = g
		}
	}

	p.generatorCPU = p.generatorCPU.plus(point.Nodes[results.GeneratorNode].CPU, 1)
	p.hiccups.add(measureHiccup(point))
	p.intervals++
}

// markReadOnly compares the routes of an interval with those before it. Either may be absent.
func (p *phaseEvidence) markReadOnly(before *results.Topology, point *results.Point) {
	if before == nil || point.Samples.Topology == nil {
		return
	}

	for _, route := range point.Samples.Topology.Topics {
		for broker, queues := range route.Brokers {
			wasWritable := routeOf(before, route.Name).Brokers[broker].Write > 0
			if wasWritable && queues.Write == 0 && !p.run.isPlanned(broker, point) {
				p.readOnly[broker] = true
			}
		}
	}
}

// add adds the samples of an interval. It leaves out the nodes of the brokers that includes rejects. A node that belongs to no
// broker has the broker "".
func (s *samples) add(point *results.Point, includes func(broker string) bool) {
	s.length += float64(point.SpanMillis) * millisecond

	for _, sample := range point.Samples.Nodes {
		if !includes(sample.Broker) {
			continue
		}
		if s.nodes[sample.Name] == nil {
			s.nodes[sample.Name] = &nodeEvidence{roundTrips: distribution{}, newestAges: distribution{}, stats: means{}}
		}

		// Without new messages, the newest one grows old however prompt the dispatch is.
		if point.Brokers[sample.Name][results.OpSend].Count+point.Brokers[results.Unattributed][results.OpSend].Count == 0 {
			sample.NewestAges = nil
		}
		s.nodes[sample.Name].add(&sample)
	}

	for address, c := range point.Samples.Connections {
		s.links[address] = s.links[address].plus(linkOf(c))
	}

	for broker, lag := range point.Samples.ReplicationLag {
		s.replicationLag.add(broker, float64(lag), 1)
	}

	for broker, late := range point.Samples.Lateness {
		s.lateness.add(broker, float64(late), float64(point.Brokers[broker][results.OpSend].Count))
	}

	for key, count := range point.Rejections {
		s.rejections[key] += count
	}
}

// nodesWith returns the nodes of a role, by name.
func (s *samples) nodesWith(role string) (all []*nodeEvidence) {
	for _, name := range sortedKeys(s.nodes) {
		if s.nodes[name].Role == role {
			all = append(all, s.nodes[name])
		}
	}
	return all
}

func (n *nodeEvidence) add(sample *results.NodeSample) {
	n.NodeSample = *sample
	n.unanswered += sample.Unanswered
	n.refused += sample.Refused
	n.wasUnlisted = n.wasUnlisted || sample.Unlisted
	if sample.Refused > 0 || (sample.Unanswered > 0 && n.refused == 0) {
		n.silentAddress = sample.Address
	}

	for _, micros := range sample.RoundTrips {
		n.roundTrips.add(float64(micros))
	}
	for _, micros := range sample.NewestAges {
		n.newestAges[math.Round(float64(micros)/(10*millisecond))*10*millisecond]++ // its digits may be those of a clock's offset
	}
	for name, v := range sample.Stats {
		n.stats.add(name, v, 1)
	}
}

// baseRoundTrip is the round trip while the node is ready to respond.
func (n *nodeEvidence) baseRoundTrip() float64 { return n.roundTrips.quantile(0.1) }

// meanStall is the mean time for which the node kept a probe waiting. Probes arrive at random times, so sends waited as long.
func (n *nodeEvidence) meanStall() float64 {
	return max(0, n.roundTrips.meanFrom(0).value()-n.baseRoundTrip())
}

func (n *nodeEvidence) countProbes() int { return int(n.roundTrips.meanFrom(0).weight) + n.unanswered }

// mean is a weighted mean, which is 0 without values.
type mean struct{ sum, weight float64 }

func (m mean) plus(v, weight float64) mean { return mean{m.sum + v*weight, m.weight + weight} }
func (m mean) value() float64              { return ratio(m.sum, m.weight) }

type means map[string]mean

func (m means) add(key string, v, weight float64) { m[key] = m[key].plus(v, weight) }

// distribution counts rounded values.
type distribution map[float64]float64

func (d distribution) add(v float64) { d[i18n.Round3(v)]++ }

// meanFrom returns the mean of the values from a limit on.
func (d distribution) meanFrom(limit float64) (m mean) {
	for _, v := range sortedKeys(d) {
		if v >= limit {
			m = m.plus(v, d[v])
		}
	}
	return m
}

func (d distribution) quantile(q float64) (v float64) {
	rank := q * d.meanFrom(0).weight
	for _, v = range sortedKeys(d) {
		rank -= d[v]
		if rank < 0 {
			break
		}
	}
	return v
}

// ratio returns a/b, or 0 if b is 0.
func ratio[T int | int64 | float64](a, b T) float64 {
	if b == 0 {
		return 0
	}
	return float64(a) / float64(b)
}

func addTimes[K comparable](sums map[K]results.DeliveryTimes, key K, t results.DeliveryTimes) {
	sum := sums[key]
	sum.Add(t)
	sums[key] = sum
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
