package wire

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// Names implements driver.Inventory. It asks the masters, because name servers also list the topics of other clusters.
func (a *Admin) Names(ctx context.Context) (topics, groups []string, err error) {
	err = a.forMasters(ctx, func(master admin.Client) error {
		ofTopics, err := master.TopicConfigs(ctx)
		if err != nil {
			return err
		}
		ofGroups, err := master.GroupConfigs(ctx)
		topics = slices.AppendSeq(topics, maps.Keys(ofTopics.TopicConfigTable))
		groups = slices.AppendSeq(groups, maps.Keys(ofGroups.SubscriptionGroupTable))
		return err
	})
	slices.Sort(topics)
	slices.Sort(groups)
	return slices.Compact(topics), slices.Compact(groups), err
}

// HoldLease implements driver.Inventory. A lease is the membership in a producer group of that name, at every master.
// Brokers store nothing for it, and forget it when the connection closes, or two minutes after the last heartbeat.
func (a *Admin) HoldLease(ctx context.Context, name string) {
	heartbeat := &protocol.Command{Code: protocol.CodeHeartBeat, Body: producerHeartbeat(clientID(name), name)}
	renew := func() {
		masters, err := a.nameServers.masters(ctx)
		failed := fanOut(ctx, stragglerTimeout, maps.Values(masters), func(ctx context.Context, addr string) error {
			_, err := a.node(addr).Do(ctx, heartbeat)
			return err
		})
		if err = errors.Join(append(failed, err)...); err != nil {
			a.nameServers.log.Debug("renewing a lease failed", "lease", name, "error", err)
		}
	}
	renew()
	go func() {
		for tick := time.Tick(driver.LeaseInterval); ; {
			select {
			case <-tick:
				renew()
			case <-ctx.Done():
				return
			}
		}
	}()
}

// IsLeased implements driver.Inventory.
func (a *Admin) IsLeased(ctx context.Context, name string) (leased bool, err error) {
	err = a.forMasters(ctx, func(master admin.Client) error {
		members, err := master.ProducerConnections(ctx, name)
		leased = leased || len(members.ConnectionSet) > 0
		if protocol.IsResponseError(err, protocol.RespSystemError) && strings.Contains(err.Error(), "] not exist") {
			return nil // brokers have no response code for an empty group
		}
		return err
	})
	return leased, err
}
