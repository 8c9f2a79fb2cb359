package namesrv

import (
	"maps"
	"strings"

	"rmqbench/refbroker/protocol"
)

// exposeActingMaster gives the slave that acts as master the broker id 0 in a route, so that
// consumers find it. It is only for routes of topics that nobody may write to, not for
// those with which brokers look for others of their name.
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

// minIDChange is a change of the lowest broker id in a group, about which its members are
// told (NOTIFY_MIN_BROKER_ID_CHANGE).
type minIDChange struct {
	members map[int64]string // the present members
	offline string           // the address of the broker that left, or
	haAddr  string           // the HA address of the broker that came
}

// minIDChangeAfter returns the change that a registration has made, or nil if there is
// none. before are the earlier members. If there were none, nobody has to be told.
func (t *routeTable) minIDChangeAfter(before map[int64]string, r *registration) *minIDChange {
	if len(before) == 0 || r.id >= minID(before) {
		return nil
	}
	return &minIDChange{members: maps.Clone(t.groups[r.name].BrokerAddrs), haAddr: r.haAddr}
}

// notifyMinID sends a change to all members that were there before and still are.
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
			n.log.Info("broker is not told who has the lowest id", "addr", addr, "err", err)
		}
	}
}
