package derive

import (
	"context"
	"maps"
	"slices"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

// group is a consumer group of a topic, as it is now. Brokers keep no history of groups.
type group struct {
	name   string
	config protocol.SubscriptionGroupConfig
	// Only a group that has members has the following.
	online       protocol.ConsumerConnection
	subscription protocol.SubscriptionData
}

// readGroups finds the groups that have offsets in the topics or subscribe to them. The offsets of a broadcast group are not at
// the brokers, so every group of a broker is asked for its subscriptions. Members connect to all brokers of a topic, so
// one suffices.
func (c *cluster) readGroups(ctx context.Context, topics []*topic) error {
	asked := map[string]map[string]group{} // by the broker's address, then by name
	for _, t := range topics {
		address := t.queues[0].address
		withOffsets, err := c.node(address).VerifiedGroupsOfTopic(ctx, t.name)
		if err == nil && asked[address] == nil {
			asked[address], err = c.readBrokerGroups(ctx, address, withOffsets)
		}

		// The groups that were read before an error are kept.
		for _, name := range slices.Sorted(maps.Keys(asked[address])) {
			g := asked[address][name]
			subscription, subscribes := g.online.SubscriptionTable[t.name]
			g.subscription = subscription
			if subscribes || slices.Contains(withOffsets, name) {
				t.groups = append(t.groups, g)
			}
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// readBrokerGroups returns the groups of a broker, also after an error. It begins with those that are known to matter.
func (c *cluster) readBrokerGroups(ctx context.Context, address string, first []string) (map[string]group, error) {
	table, err := c.node(address).GroupConfigs(ctx) // a request for one group would create it
	if err != nil {
		return nil, err
	}

	names := slices.DeleteFunc(slices.Sorted(maps.Keys(table.SubscriptionGroupTable)), language.IsSystemName)
	slices.SortStableFunc(names, func(a, b string) int { return min(0, slices.Index(first, b)) - min(0, slices.Index(first, a)) })

	groups := map[string]group{}
	var mu sync.Mutex
	err = driver.ForEach(ctx, min(len(names), maxGroups), inFlight, func(ctx context.Context, i int) error {
		online, err := c.node(address).ConsumerConnections(ctx, names[i])
		if err != nil && !protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		groups[names[i]] = group{name: names[i], config: table.SubscriptionGroupTable[names[i]], online: online}
		return nil
	})
	if err == nil && len(names) > maxGroups {
		err = i18n.Errorf("only %d of the broker's %d {group was|groups were} examined", maxGroups, len(names))
	}

	return groups, err
}

func (g *group) mode() workloads.Mode {
	switch {
	case g.online.ConsumeType == "CONSUME_POP":
		return workloads.Pop
	case g.online.ConsumeType == "CONSUME_ACTIVELY":
		return workloads.Pull
	case g.config.ConsumeMessageOrderly:
		return workloads.Orderly
	}

	return workloads.Push
}
