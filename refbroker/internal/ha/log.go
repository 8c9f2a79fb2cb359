package ha

import (
	"context"

	"rmqbench/refbroker/internal/store"
)

// Log is what replication needs of a broker's store; *store.Store has it. A position in
// the log is the number of bytes before it since the log was begun, and is the same on
// all replicas.
type Log interface {
	// MinPhysical returns where the log begins, now that older files have expired.
	MinPhysical() int64
	// MaxPhysical returns where the log ends.
	MaxPhysical() int64
	// View returns bytes of one file, at most most, from an offset on. There are none if
	// the log ends there or begins later.
	View(offset int64, limit int) store.View
	// OnGrowth has f called whenever the log has grown; nil ends that. f must be quick.
	OnGrowth(f func())

	// BecomeMaster lets the store take messages. First it brings the whole log into the queues
	// and calls begin with the end of the log. If begin fails, the store still follows.
	BecomeMaster(ctx context.Context, begin func(end int64) error) error
	// BecomeSlave ends that: from then on the log takes only what Replicate brings.
	BecomeSlave() error
	// Replicate appends bytes of the master's log, which may end within a record. If at is
	// not the end of this log, the error is store.ErrNotNext.
	Replicate(at int64, b []byte) error
	// Truncate cuts off what follows end, and keeps it aside.
	Truncate(end int64) error

	// FatalError returns why the log takes nothing more until it is opened again, or nil.
	FatalError() error

	// SetConfirmOffset lets consumers see the log up to end, or all of it with store.Everything.
	SetConfirmOffset(end int64)
	// ConfirmOffset returns the end of what consumers may see.
	ConfirmOffset() int64

	// StoppedCleanly reports whether the store was opened after a clean stop. Otherwise the
	// log may lack records that slaves have.
	StoppedCleanly() bool
	// LogFileSize returns the size of the files of the log, in bytes, which all replicas
	// have to share.
	LogFileSize() int64
	// Root returns the folder of the store.
	Root() string
}
