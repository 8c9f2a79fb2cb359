package target

import "rmqbench/internal/i18n"

// Durability is the promise behind an acknowledgement.
type Durability string

// The levels of durability.
const (
	Memory     Durability = "memory"     // one node has the message, which need not be on disk
	Fsync      Durability = "fsync"      // one node has synced it to disk
	Replicated Durability = "replicated" // at least two nodes have it
)

// Tuning is a set of broker settings and client options.
type Tuning struct{ Broker, Client map[string]string }

// Promise is the durability that a configuration really gives.
type Promise struct {
	Level    Durability        // empty if it is not known, as of most external clusters
	Settings map[string]string // the broker settings and client options from which it follows
	Note     i18n.Message      // a limit of the promise, or why it is not known; optional
}
