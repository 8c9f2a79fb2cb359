package observe

import (
	"context"
	"reflect"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/diagnosis"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
)

// EvidenceSource collects evidence for the diagnosis from the nodes of the target.
type EvidenceSource interface {
	// Discover is called once before the load. topics maps names in the plan to names on the target. isOwn reports
	// whether a name on the target is that of a topic or a consumer group of the load.
	Discover(ctx context.Context, topics map[string]string, isOwn func(name string) bool) results.Topology
	// Run samples until ctx ends.
	Run(ctx context.Context)
	// Finish takes the samples that belong to the end of the run. It waits for the target for a few seconds at most.
	Finish(ctx context.Context)
	// Take returns what was sampled in the interval of p, and the latest topology. It must not wait for the target.
	Take(p *results.Point) ([]results.NodeSample, results.Topology)
}

// NoSampler is the Sampler for a target whose nodes cannot be observed.
var NoSampler EvidenceSource = noSampler{}

type noSampler struct{}

func (noSampler) Discover(context.Context, map[string]string, func(string) bool) (t results.Topology) {
	return t
}

func (noSampler) Finish(context.Context)                                           {}
func (noSampler) Run(context.Context)                                              {}
func (noSampler) Take(*results.Point) (_ []results.NodeSample, t results.Topology) { return nil, t }

// DiscoverTopology records the topology before the load, and returns the findings that follow from the routes alone.
// Topics with a count are left out, because no single route describes them.
func (s *Samplers) DiscoverTopology(ctx context.Context, l *layout.Layout) (findings []i18n.Message) {
	topics := map[string]string{}
	own := map[string]bool{}
	for _, c := range l.Plan.Consumers {
		own[l.GroupName(c.Name)] = true
	}
	for _, t := range l.Plan.Topics {
		isOfNeighbor := l.Plan.IsApplicationTopic(t.Name) && l.Plan.WatchesNeighbors()
		if isOfNeighbor {
			continue
		}

		for _, name := range l.Topics[t.Name].Names {
			own[name] = true
		}
		if t.Count == 0 {
			topics[t.Name] = l.TopicName(t.Name)
		}
	}

	topology := s.target.Discover(ctx, topics, func(name string) bool { return own[name] })
	for _, g := range s.groups {
		topology.Groups = append(topology.Groups, describeGroup(g, l.MembersAtStart(g.Spec)))
	}
	s.topology = &topology

	for _, f := range diagnosis.OfTopology(nil, &topology) {
		findings = append(findings, f.Message())
	}
	return findings
}

func describeGroup(g *drive.ConsumerGroup, members int) results.GroupTopology {
	return results.GroupTopology{
		Name:      g.Spec.Name,
		Topic:     g.Spec.Topic,
		Members:   members,
		Threads:   max(1, g.Spec.Threads),
		Batch:     g.Spec.Batch,
		Exclusive: !g.Spec.Broadcast && !g.Pops(),
		Serial:    g.Spec.Mode == workloads.Orderly,
		Broadcast: g.Spec.Broadcast,
	}
}

// AddNodeSamples completes the point of an interval that has ended. Each finding from a change of the topology becomes an
// event.
func (s *Samplers) AddNodeSamples(p *results.Point) {
	var t results.Topology
	p.Samples.Nodes, t = s.target.Take(p)
	for _, g := range s.groups {
		t.Groups = append(t.Groups, describeGroup(g, g.Size()))
	}

	switch {
	case !s.topologyRecorded: // the first point has the topology from before the load, as the reference for later changes
		p.Samples.Topology = s.topology
		s.topologyRecorded = true
	case !reflect.DeepEqual(&t, s.topology):
		for _, f := range diagnosis.OfTopology(s.topology, &t) {
			p.Events = append(p.Events, results.LiveEvent{
				AtMillis: p.EndMillis,
				Kind:     results.LiveFinding,
				Subject:  f.Where,
				Message:  f.Message(),
			})
		}

		s.topology = &t
		p.Samples.Topology = &t
	}
}
