package driver

import (
	"context"
	"time"
)

// Subprocess is a Driver whose clients run in a child process. That process counts as part of the generator: its CPU time,
// its pauses and its failure are never charged to the target. Result and Received have fields for it.
type Subprocess interface {
	// Start starts the process and, unless Options.Cold is set, warms it up without load on the target. The other methods
	// need a call of Start that has succeeded.
	Start(ctx context.Context) error
	// Status returns the present state of the process.
	Status() ProcessStatus
	// TakePauses returns the pauses for garbage collection since the last call.
	TakePauses() []time.Duration
}

// ProcessStatus is the state of a Subprocess.
type ProcessStatus struct {
	PID int
	// Silence is the time since the process last showed that it runs. It does so every 50 ms.
	Silence time.Duration
	// Err is set once the process has died or hung. Its sends then end as Abandoned, and deliveries may have gone unreported.
	Err error
}
