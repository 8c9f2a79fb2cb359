package controller

import (
	"fmt"
	"maps"

	"rmqbench/refbroker/protocol"
)

// Limits of the tables, which the memory budget does not cover. They are checked before an event is
// proposed, so the log and snapshots are always applied in full.
const (
	maxBrokers   = 10_000 // broker ids of all names; also the brokers that liveness tracks without an id
	maxNameBytes = 512    // of a broker's names, address and check code
)

var (
	errBrokerLimit = fmt.Errorf("the controller has reached its limit of %d brokers; remove unused ones with cleanBrokerMetadata",
		maxBrokers)
	errLongName = fmt.Errorf("the names, address and check code of a broker may have at most %d bytes each", maxNameBytes)
)

// admitID returns an error if a request for a broker id exceeds a limit. Concurrent requests can
// exceed maxBrokers by one id each.
func (c *Controller) admitID(q *protocol.ApplyBrokerIDRequestHeader) error {
	if max(len(q.ClusterName), len(q.BrokerName), len(q.CheckCode)) > maxNameBytes {
		return errLongName
	}
	if cons := c.leading(); cons != nil && !cons.fsm.hasRoom(q.BrokerName, q.BrokerID) {
		return errBrokerLimit
	}
	return nil
}

// hasRoom reports whether a broker id exists, or may be added.
func (t *stateMachine) hasRoom(name string, id int64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if s := t.sets[name]; s != nil {
		if _, ok := s.Replicas[id]; ok {
			return true
		}
	}

	n := 0
	for _, s := range t.sets {
		n += len(s.Replicas)
	}

	return n < maxBrokers
}

// admitHeartbeat returns an error if a heartbeat exceeds a limit.
func (c *Controller) admitHeartbeat(who identity) error {
	if max(len(who.cluster), len(who.name), len(who.addr)) > maxNameBytes {
		return errLongName
	}
	if !c.live.makeRoom(who, c.isRegistered) {
		return errBrokerLimit
	}
	return nil
}

// isRegistered reports whether this controller's state has a broker with this id and address.
func (c *Controller) isRegistered(who identity) bool {
	cons := c.consensus.Load()
	if cons == nil {
		return false
	}

	s := cons.fsm.get(who.name)
	if s == nil {
		return false
	}

	_, ok := s.Replicas[who.id]
	return ok && s.identity(who.name, who.id) == who
}

// makeRoom reports whether a broker's heartbeat may be recorded. That of a registered broker always may: if the
// tables are full, the unregistered brokers are dropped, which no election considers.
func (l *liveness) makeRoom(who identity, registered func(identity) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.live[who] != nil || len(l.live)+len(l.lost) < maxBrokers {
		return true
	}
	if !registered(who) {
		return false
	}

	maps.DeleteFunc(l.live, func(other identity, _ *lastHeartbeat) bool { return !registered(other) })
	maps.DeleteFunc(l.lost, func(other identity, _ brokerLoss) bool { return !registered(other) })
	return true
}
