package wire

import (
	"math"

	"rmqbench/refbroker/protocol"
)

// replicaSet has the addresses of the replicas of one broker by their IDs, as a route lists them. A slave that acts as the
// master (enableSlaveActingMaster) has the master's ID there. A replicaSet never changes.
//
// A consumer chooses among the replicas as Java's does (MQClientInstance.findBrokerAddressInSubscribe). Pulls go to the
// replica that the broker suggests, and offsets to the master; without a master, both go to a slave. Locks, pops and
// failed messages need the master. A master that does not respond counts as long as the route has it.
type replicaSet map[int64]string

// master returns the address of the master, or "" if there is none.
func (s replicaSet) master() string { return s[protocol.MasterID] }

// masterOrSlave returns the address of the replica with the lowest ID, which is the master if there is one.
func (s replicaSet) masterOrSlave() string {
	lowest := int64(math.MaxInt64)
	for id := range s {
		lowest = min(lowest, id)
	}
	return s[lowest]
}

// forPull returns the address to pull from, given the ID that the last response has suggested.
func (s replicaSet) forPull(suggested int64) string {
	if addr, ok := s[suggested]; ok {
		return addr
	}

	// Brokers suggest ID 1 by default, but with controllers, that ID may be the one of the replica that is master now.
	if addr, ok := s[suggested+1]; ok && suggested != protocol.MasterID {
		return addr
	}
	return s.masterOrSlave()
}
