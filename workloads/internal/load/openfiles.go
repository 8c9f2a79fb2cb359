package load

import (
	"context"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// spareFiles is for what a run opens besides the connections of its clients: result files, probes and admin connections.
const spareFiles = 64

// ErrFileLimit is wrapped by the error of a run that does not start because a generator could not open its connections.
var ErrFileLimit = i18n.Errorf("the generator's limit on open files is too low")

// checkFileLimits refuses a plan whose connections would exceed a generator's limit on open files. The failures would look
// like an outage of the target.
func (co *coordinator) checkFileLimits(ctx context.Context) error {
	counter, ok := co.cfg.Driver.(driver.ConnectionCounter)
	if !ok {
		return nil
	}

	var connections int
	for _, t := range co.plan.Topics {
		connections += co.countClients(t.Name) * counter.ConnectionsPerClient(co.countServers(ctx, t.Name))
	}

	return co.generators.each(func(g *link) error {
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
func (co *coordinator) countClients(topic string) int {
	var producers, members int
	for _, p := range co.plan.Producers {
		if p.Topic == topic {
			producers += max(1, p.Count) // each generator has all of them
		}
	}

	for _, c := range co.plan.Consumers {
		if c.Topic == topic {
			members += maxMembers(co.plan, &c)
		}
	}
	return producers + (members+len(co.generators)-1)/len(co.generators)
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
func (co *coordinator) countServers(ctx context.Context, topic string) int {
	if co.cfg.Proxied || co.admin.brokers == nil {
		return 1
	}

	brokers, err := co.admin.brokers.Brokers(ctx, co.layout.Topics[topic].Names[0])
	if err != nil {
		co.log.Warn("counting the brokers of a topic", "topic", topic, "error", err)
	}
	return max(1, len(brokers))
}
