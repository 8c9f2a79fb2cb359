// Package check decides whether a history keeps the promises of docs/guarantees.md. It is written from those
// promises, and knows nothing of the code of brokers or clients.
package check

import "time"

// RecoveryTime is how long after the last fault a cluster may take to serve again and to deliver everything.
const RecoveryTime = 3 * time.Minute

// Kind names a property that was violated.
type Kind string

// Violation is one broken promise.
type Violation struct {
	Kind Kind
	Text string
}

func (v Violation) String() string { return string(v.Kind) + ": " + v.Text }
