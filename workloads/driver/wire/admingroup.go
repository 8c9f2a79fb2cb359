package wire

import (
	"context"
	"errors"
	"fmt"
	"math"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// CreateGroup creates a consumer group on every master that does not have it. exists
// reports whether some master had it; there the group is not changed. A RetryMax of 0
// means RocketMQ's default, 16.
func (a *Admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	group := g.Name
	masters, err := a.names.masters(ctx)
	if err != nil {
		return false, fmt.Errorf("creating group %s: %w", group, err)
	}
	config := groupConfig(&g)
	for name, addr := range masters {
		all, err := a.node(addr).GroupConfigs(ctx) // a request for this group alone would create it
		_, has := all.SubscriptionGroupTable[group]
		if err == nil && !has {
			err = a.node(addr).CreateGroup(ctx, &config)
		}
		if err != nil {
			return exists, fmt.Errorf("creating group %s on broker %s: %w", group, name, err)
		}
		exists = exists || has
	}
	if !g.Broadcast { // brokers create the retry topic with the first retry, and clients would learn of it half a minute late
		_, err = a.CreateTopic(ctx, protocol.PrefixRetry+group, 1)
	}
	return exists, err
}

func groupConfig(g *driver.GroupConfig) protocol.SubscriptionGroupConfig {
	c := protocol.NewSubscriptionGroupConfig(g.Name)
	if g.RetryMax > 0 {
		c.RetryMaxTimes = int32(min(g.RetryMax, math.MaxInt32))
	}
	c.ConsumeBroadcastEnable, c.ConsumeMessageOrderly = g.Broadcast, g.Orderly
	return c
}

// DeleteGroup removes a consumer group with its offsets, its retry topic and
// its dead letters.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.onMasters(ctx, func(master admin.Client) error { return master.DeleteGroup(ctx, group, true) }); err != nil {
		return fmt.Errorf("deleting group %s: %w", group, err)
	}
	return errors.Join(a.DeleteTopic(ctx, protocol.PrefixRetry+group), a.DeleteTopic(ctx, protocol.PrefixDLQ+group))
}

// Lag returns how many messages of topic the group has not yet committed, over all masters.
func (a *Admin) Lag(ctx context.Context, group, topic string) (int64, error) {
	r, err := a.wholeRoute(ctx, topic)
	if err != nil {
		return 0, err
	}
	addrs := map[string]bool{}
	for _, q := range r.readable {
		addrs[q.Addr] = true
	}
	var lag int64
	for addr := range addrs {
		stats, err := a.node(addr).ConsumeStats(ctx, group, topic)
		if err != nil {
			return 0, fmt.Errorf("lag of group %s in topic %s: %w", group, topic, err)
		}
		for q, o := range stats.OffsetTable {
			if q.Topic == topic {
				lag += max(0, o.BrokerOffset-max(0, o.ConsumerOffset))
			}
		}
	}
	return lag, nil
}
