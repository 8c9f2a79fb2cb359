package setup

import (
	"context"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/collect"
)

// spareFiles is for what a run opens besides the connections of its clients: result files, probes and admin connections.
const spareFiles = 64

// ErrFileLimit is wrapped by the error of a run that does not start because a generator could not open its connections.
var ErrFileLimit = i18n.Errorf("the generator's limit on open files is too low")

// checkFileLimits refuses a plan whose connections would exceed a generator's limit on open files. The failures would look
// like an outage of the target.
func (p *Preflight) checkFileLimits(ctx context.Context) error {
	if p.Connections == nil {
		return nil
	}

	var connections int
	for _, t := range p.Layout.Plan.Topics {
		connections += p.countClients(t.Name) * p.Connections.ConnectionsPerClient(p.countServers(ctx, t.Name))
	}

	return p.Generators.Each(func(g *collect.Link) error {
		files, err := g.CountFiles(ctx)
		if err != nil {
			return err
		}

		if needed := files.Open + connections + spareFiles; needed > files.Limit {
			return i18n.Errorf("%w: it is %d, and the run needs about %d, of which %d are the connections of its clients; "+
				"raise the hard limit (`ulimit -n %d`, LimitNOFILE in systemd, --ulimit nofile in Docker), "+
				"or use fewer producers and consumers", ErrFileLimit, files.Limit, needed, connections, 2*needed)
		}
		return nil
	})
}

// countClients returns the largest number of producers and consumers that one generator has on a topic.
func (p *Preflight) countClients(topic string) int {
	var producers, members int
	for _, spec := range p.Layout.Plan.Producers {
		if spec.Topic == topic {
			producers += max(1, spec.Count) // each generator has all of them
		}
	}

	for _, c := range p.Layout.Plan.Consumers {
		if c.Topic == topic {
			members += maxMembers(p.Layout.Plan, &c)
		}
	}

	// The members are spread over the generators.
	return producers + (members+len(p.Generators)-1)/len(p.Generators)
}

// maxMembers returns the largest size of a consumer group.
func maxMembers(plan *workloads.Plan, c *workloads.Consumer) int {
	sizes := []int{c.Members}
	for _, p := range plan.Phases {
		for _, ev := range p.Events {
			sizes = append(sizes, ev.Members[c.Name])
		}
	}
	return slices.Max(sizes)
}

// countServers returns how many servers a client of a topic sends its load to. It returns 1 if that is not known.
func (p *Preflight) countServers(ctx context.Context, topic string) int {
	if p.Layout.Proxied || p.Brokers == nil {
		return 1
	}

	brokers, err := p.Brokers.Brokers(ctx, p.Layout.Topics[topic].Names[0])
	if err != nil {
		p.Log.Warn("counting the brokers of a topic", "topic", topic, "error", err)
	}
	return max(1, len(brokers))
}
