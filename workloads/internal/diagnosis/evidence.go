package diagnosis

import (
	"cmp"
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// runEvidence is a run with the sums of its timeline. Its size does not grow with the length of the run.
type runEvidence struct {
	*results.Run
	phases []*phaseEvidence // after the warm-up, and with sends

	// fastestStore is the lowest time from an intended time to a store timestamp, by broker. Some message meets an idle
	// broker, so this is the one-way delay plus the offset of the broker's clock, like the minimum filter of NTP.
	fastestStore map[string]int64
	topology     *results.Topology // the latest
	ofTopology   []results.Finding

	reachesBrokers, hasStats bool
}

// phaseEvidence has the samples of one phase.
type phaseEvidence struct {
	*results.Phase
	run   *runEvidence
	sends results.Operation // of all brokers

	nodes          map[string]*nodeEvidence       // by name
	connections    map[string]results.Connections // by address
	replicationLag means                          // by broker, like lateness
	lateness       means
	deliveries     map[deliveryKey]results.DeliveryTimes
	groups         map[string]results.GroupTopology // with the most members that each had
	windows        []results.SendWindow
	rejections     map[string]int64 // by results.Rejection.Key

	generatorCPU mean // over the intervals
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
	stats              means
}

func readEvidence(rec *results.Record) *runEvidence {
	r := &runEvidence{Run: &rec.Run, fastestStore: map[string]int64{}}
	byName := map[string]*phaseEvidence{}
	for phase, o := range r.Operations {
		if o.Name == results.OpSend && o.Group == "" && !phase.Warmup && phase.Length() > 0 {
			byName[phase.Name] = &phaseEvidence{
				Phase:          phase,
				run:            r,
				sends:          *o,
				nodes:          map[string]*nodeEvidence{},
				connections:    map[string]results.Connections{},
				replicationLag: means{},
				lateness:       means{},
				deliveries:     map[deliveryKey]results.DeliveryTimes{},
				groups:         map[string]results.GroupTopology{},
				rejections:     map[string]int64{},
			}

			r.phases = append(r.phases, byName[phase.Name])
		}
	}

	_ = rec.EachPoint(func(point results.Point) error { // The callback never fails.
		r.addSamples(&point.Samples, byName)
		if p := byName[point.Phase]; p != nil {
			p.addPoint(&point)
		}
		return nil
	})
	return r
}

// addSamples takes the samples that do not belong to the phase in which they were reported.
func (r *runEvidence) addSamples(samples *results.Samples, phases map[string]*phaseEvidence) {
	if samples.Topology != nil {
		r.ofTopology = append(r.ofTopology, withoutKnown(OfTopology(r.topology, samples.Topology), r.ofTopology)...)
		r.topology = samples.Topology
	}

	for _, node := range samples.Nodes {
		r.reachesBrokers = r.reachesBrokers || (node.Broker != "" && node.RoundTrips != nil)
		r.hasStats = r.hasStats || node.Stats != nil
	}

	for _, delivery := range samples.Deliveries {
		fastest, hasFastest := r.fastestStore[delivery.Broker]
		isFaster := !hasFastest || delivery.MinUntilStored < fastest
		if delivery.Stored > 0 && isFaster {
			r.fastestStore[delivery.Broker] = delivery.MinUntilStored
		}

		if p := phases[delivery.Phase]; p != nil {
			key := deliveryKey{group: delivery.Group, broker: delivery.Broker, member: delivery.Member, queue: delivery.Queue}
			addTimes(p.deliveries, key, delivery.DeliveryTimes)
		}
	}

	for _, w := range samples.SendWindows {
		if p := phases[w.Phase]; p != nil {
			p.windows = append(p.windows, w)
		}
	}
}

func (p *phaseEvidence) addPoint(point *results.Point) {
	samples := &point.Samples
	for _, sample := range samples.Nodes {
		node := cmp.Or(p.nodes[sample.Name], &nodeEvidence{roundTrips: distribution{}, stats: means{}})
		p.nodes[sample.Name] = node

		node.NodeSample = sample
		node.unanswered += sample.Unanswered
		for _, micros := range sample.RoundTrips {
			node.roundTrips[i18n.Round3(float64(micros))]++
		}
		for name, v := range sample.Stats {
			node.stats.add(name, v, 1)
		}
	}

	for address, c := range samples.Connections {
		p.connections[address] = p.connections[address].Plus(c)
	}

	for broker, lag := range samples.ReplicationLag {
		p.replicationLag.add(broker, float64(lag), 1)
	}

	for broker, late := range samples.Lateness {
		p.lateness.add(broker, float64(late), float64(point.Brokers[broker][results.OpSend].Count))
	}

	for key, count := range point.Rejections {
		p.rejections[key] += count
	}

	for _, g := range cmp.Or(p.run.topology, new(results.Topology)).Groups {
		if g.Members > p.groups[g.Name].Members {
			p.groups[g.Name] = g
		}
	}

	p.generatorCPU = p.generatorCPU.plus(point.Nodes[results.GeneratorNode].CPU, 1)
}

// nodesWith returns the nodes of a role, by name.
func (p *phaseEvidence) nodesWith(role string) (all []*nodeEvidence) {
	for _, name := range sortedKeys(p.nodes) {
		if p.nodes[name].Role == role {
			all = append(all, p.nodes[name])
		}
	}
	return all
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
