// Package replica determines the broker's role, and keeps a slave in step with its master. Package ha
// replicates the log itself. A Service has four tasks:
//
//   - slaveSync finds the master and copies its metadata (Java: SlaveSynchronize).
//   - replicasManager gets the role from the controllers (Java: ReplicasManager).
//   - actingMaster runs the master's services on a slave while there is no master.
//   - repairer replaces damaged records with those of the other replicas.
//
// A slave applies offsets only after it has the log records that precede them. A slave copies nothing from a
// broker until it has verified that the broker belongs to the same group. A replica that may have lost
// acknowledged messages stays out of elections until its log is verified.
//
// Each task has its own goroutines, which end with Deps.Stop or with the tenure. Roles change only through
// Transitions, one change at a time.
package replica
