// Package role decides whether the broker may accept and acknowledge writes, and how many replicas must store
// a message first.
//
// State is read for every send, pull and pop, so it is a concrete type whose queries take no lock of their
// own. Only the root package, which serializes changes of role, and package replica modify State.
//
// In controller mode the package upholds one invariant: a master acknowledges no message that a successor may
// lack. Lease explains how. Java's broker has no such fencing.
package role
