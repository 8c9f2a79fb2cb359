// Package clients tracks the connected producers and consumers, and which consumer has which queue (Java:
// ConsumerManager, ProducerManager, RebalanceLockManager, ClientManageProcessor and QueryAssignmentProcessor).
//
// Nothing here is persistent: clients restore the state with their next heartbeat or lock renewal. A
// membership ends with its connection, and its memory is charged to that connection's budget. All types are
// safe for concurrent use, and Registry runs its callbacks without holding its lock.
package clients
