package wire

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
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

// HoldLease implements driver.Inventory. A lease is the membership in a consumer group of that name, at every master.
// Brokers forget a member when its connection closes, or two minutes after its last heartbeat. A producer group would
// not have to be created, but listing its members needs a permission on the whole cluster.
func (a *Admin) HoldLease(ctx context.Context, name string) (release func(context.Context) error) {
	config := protocol.NewSubscriptionGroupConfig(name)
	heartbeat := &protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&protocol.HeartbeatData{
		ClientID:        clientID(name),
		ProducerDataSet: []protocol.ProducerData{},
		ConsumerDataSet: []protocol.ConsumerData{{
			GroupName:           name,
			ConsumeType:         "CONSUME_ACTIVELY",
			MessageModel:        "CLUSTERING",
			ConsumeFromWhere:    "CONSUME_FROM_LAST_OFFSET",
			SubscriptionDataSet: []protocol.SubscriptionData{},
		}},
	})}

	var created sync.Map // has the addresses of the masters that have the group
	renew := func() {
		masters, err := a.nameServers.fetchMasters(ctx)
		failed := fanOut(ctx, stragglerTimeout, maps.Values(masters), func(ctx context.Context, addr string) error {
			if _, has := created.Load(addr); !has {
				if err := a.Node(addr).CreateGroup(ctx, &config); err != nil {
					return err
				}
				created.Store(addr, true)
			}
			_, err := a.Node(addr).Do(ctx, heartbeat)
			return err
		})
		if err = errors.Join(append(failed, err)...); err != nil {
			a.nameServers.log.Debug("renewing a lease failed", "lease", name, "error", err)
		}
	}

	renew()
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-time.After(driver.LeaseInterval):
				renew()
			case stop <- struct{}{}:
				return
			}
		}
	}()

	return func(ctx context.Context) error {
		<-stop // a heartbeat in flight would create the group again
		return a.DeleteGroup(ctx, name)
	}
}

// IsLeased implements driver.Inventory.
func (a *Admin) IsLeased(ctx context.Context, name string) (leased bool, err error) {
	err = a.forMasters(ctx, func(master admin.Client) error {
		members, err := master.ConsumerIDs(ctx, name)
		leased = leased || len(members) > 0
		if protocol.IsResponseError(err, protocol.RespSystemError) && strings.Contains(err.Error(), "no consumer for this group") {
			return nil // brokers have no response code for an empty group
		}
		return err
	})
	return leased, err
}
