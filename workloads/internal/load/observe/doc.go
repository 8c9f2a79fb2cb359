// Package observe watches the target during the load: its nodes, routes, replicas, lag and dead letters, and
// who else uses its groups. It records what it sees, and the load never waits for it.
package observe
