package namesrv

import (
	"maps"
	"strings"

	"rmqbench/refbroker/protocol"
)

// exposeActingMaster gives the acting master the broker id 0 in a route, so that consumers find it. It applies
// only to broker names on which the topic is not writable, and not to the topics that brokers use to find their
// replicas.
func exposeActingMaster(topic string, d *protocol.TopicRouteData) {
	if strings.HasPrefix(topic, protocol.PrefixMembers) {
		return
	}
	writable := map[string]bool{}
	for _, q := range d.QueueDatas {
		writable[q.BrokerName] = q.Perm&protocol.PermWrite != 0
	}
	for _, b := range d.BrokerDatas {
		if _, has := b.BrokerAddrs[masterID]; has || !b.EnableActingMaster || writable[b.BrokerName] || len(b.BrokerAddrs) == 0 {
			continue
		}
		minimum := minID(b.BrokerAddrs)
		b.BrokerAddrs[masterID] = b.BrokerAddrs[minimum]
		delete(b.BrokerAddrs, minimum)
	}
}

// minIDChange is a change of the lowest broker id in a replica group (NOTIFY_MIN_BROKER_ID_CHANGE).
type minIDChange struct {
	members map[int64]string // the current members
	offline string           // the address of the broker that left, or
	haAddr  string           // the HA address of the broker that joined
}

// minIDChangeAfter returns the change that a registration has caused, or nil. before are the previous members;
// if there were none, there is nobody to notify.
func (t *routeTable) minIDChangeAfter(before map[int64]string, r *registration) *minIDChange {
	if len(before) == 0 || r.id >= minID(before) {
		return nil
	}
	return &minIDChange{members: maps.Clone(t.groups[r.name].BrokerAddrs), haAddr: r.haAddr}
}

// notifyMinID sends a change to the members that were there before and still are.
func (n *NameServer) notifyMinID(c *minIDChange) {
	if c == nil || !n.config.Get().NotifyMinBrokerIDChanged || len(c.members) == 0 {
		return
	}
	minimum := minID(c.members)
	for id, addr := range c.members {
		if id == minimum && c.offline == "" && len(c.members) > 1 {
			continue
		}
		cmd := protocol.NewRequest(protocol.CodeNotifyMinBrokerIDChange, &protocol.NotifyMinBrokerIDChangeRequestHeader{
			MinBrokerID: minimum, MinBrokerAddr: c.members[minimum], OfflineBrokerAddr: c.offline, HABrokerAddr: c.haAddr,
		})
		if err := n.client.Oneway(addr, cmd); err != nil {
			n.log.Info("cannot notify a broker of the lowest broker id", "addr", addr, "err", err)
		}
	}
}
