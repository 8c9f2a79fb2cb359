package rocketmq

import (
	"cmp"
	"context"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

// The setting with which `mqadmin updateBrokerConfig` makes a broker read-only, and its values. Unlike `mqadmin
// wipeWritePerm`, it survives the broker's next registration. The broker goes on accepting the sends of clients that have
// not refreshed their routes, unless their topic is marked as ordered.
const (
	permissionKey = "brokerPermission"
	readOnly      = "4"
	readWrite     = "6"
)

const (
	// changeTimeout is how long a node may take for a change, which a broker also registers with the name servers.
	changeTimeout = 20 * time.Second
	// handOverTimeout allows for a new master that misses the controller's notification, and registers only at its next turn.
	handOverTimeout      = time.Minute
	handOverPollInterval = 50 * time.Millisecond
)

func (v *inspector) Settings(ctx context.Context, address string) (map[string]string, error) {
	return v.clientWithTimeout(address, changeTimeout).Config(ctx, admin.Broker)
}

func (v *inspector) ApplyPermission(ctx context.Context, address string, settings map[string]string) error {
	permission := cmp.Or(settings[permissionKey], readWrite)
	return v.clientWithTimeout(address, changeTimeout).UpdateConfig(ctx, admin.Broker, permissionKey, permission)
}

func (v *inspector) HandOver(ctx context.Context, cluster, group string) error {
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()

	roles, err := v.Roles(ctx)
	if err != nil {
		return err
	}

	slave, isFound := findInSyncSlave(roles.Groups, group)
	if !isFound {
		return i18n.Errorf("%s has no slave in its SyncStateSet", group)
	}

	request := &protocol.ElectMasterRequestHeader{
		ClusterName: cluster,
		BrokerName:  group,
		BrokerID:    slave.ID,
		Designate:   true,
		InvokeTime:  time.Now().UnixMilli(),
	}
	if _, _, err := v.clientWithTimeout(roles.Leader, changeTimeout).ElectMaster(ctx, request); err != nil {
		return i18n.Errorf("electing %s as the master of %s: %w", slave.Address, group, err)
	}

	for {
		groups, err := v.Groups(ctx)
		if slices.ContainsFunc(groups, func(g target.Group) bool { return g.Master == slave.Address }) {
			return nil
		}

		select {
		case <-time.After(handOverPollInterval):
		case <-ctx.Done():
			return i18n.Errorf("%s was elected, but has not registered as the master of %s: %w",
				slave.Address, group, cmp.Or(err, context.Cause(ctx)))
		}
	}
}

func findInSyncSlave(groups []target.Group, name string) (_ target.Replica, isFound bool) {
	for _, g := range groups {
		for _, r := range g.Replicas {
			if g.Name == name && r.InSync && r.Address != g.Master {
				return r, true
			}
		}
	}
	return target.Replica{}, false
}
