package generator

import (
	"context"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/observation"
)

// Control has the commands of a generator, in the order of a run. Generator and the result of Remote implement
// Control. After Stop, commands that would use a client fail with ErrStopped.
type Control interface {
	// Now reads the generator's clock.
	Now(ctx context.Context) (time.Time, error)
	// CountFiles returns the open files of the generator's process, and their limit.
	CountFiles(ctx context.Context) (FileCount, error)
	// Prepare must precede all of the following commands except Stop.
	Prepare(ctx context.Context, p Preparation) error
	// Join starts a member of a consumer group, without waiting until it owns queues.
	Join(ctx context.Context, m Member) error
	// AwaitReady returns when the members own their queues or have left, or with an error after a timeout.
	AwaitReady(ctx context.Context, members []MemberID) error
	// AwaitBacklogs waits until the members have consumed what was there before the run.
	AwaitBacklogs(ctx context.Context) error
	// StartProducers connects the producers, each after its layout.Layout.StartOffset.
	StartProducers(ctx context.Context) error
	// Start begins the load at a time in the near future.
	Start(ctx context.Context, at time.Time) error
	// Report returns what was observed since the last call. Calls must not overlap.
	Report(ctx context.Context, r observation.Request) (*observation.Report, error)
	// TrackLocations sets whether the generator remembers where messages are stored, for Locate.
	TrackLocations(ctx context.Context, on bool) error
	// Pause pauses the members of a group, unless a longer pause is in effect.
	Pause(ctx context.Context, p Pause) error
	// Leave closes a member, which commits its offsets. The member is gone even after an error.
	Leave(ctx context.Context, m MemberID) error
	// Crash ends a member as kill -9 would. The member is gone even after an error.
	Crash(ctx context.Context, m MemberID) error
	// AwaitQuota returns when this generator's messages of an open-ended phase have a result, or the phase is over.
	AwaitQuota(ctx context.Context, phase int) error
	// EndPhase ends a phase early.
	EndPhase(ctx context.Context, end PhaseEnd) error
	// BeginPhase ends the steered phases before a later phase.
	BeginPhase(ctx context.Context, start PhaseStart) error
	// AwaitSent returns when the generator has nothing more to send.
	AwaitSent(ctx context.Context) error
	// Stop ends the load, waits at most grace for the results of sends, and returns when all clients are closed.
	Stop(ctx context.Context, grace time.Duration) error
	// Locate returns where a message was stored, or nil unless the message was acknowledged while the generator was
	// tracking locations.
	Locate(ctx context.Context, id MessageID) (*failover.Location, error)
}

// ErrStopped is the error of a command that came after Stop.
var ErrStopped = i18n.Errorf("the run was cut short")

// Preparation holds what a generator needs to know but cannot determine itself, because it has no driver.Admin.
type Preparation struct {
	ClockAhead  time.Duration // of the generator, compared with the coordinator
	SetupBegan  time.Time
	TimerSkew   time.Duration // is added to the delivery time of timer messages
	Groups      []Group       // by index in the plan
	EarlierRuns []uint64      // whose messages a guarded group may consume
}

// Group is the state of a consumer group on the target.
type Group struct {
	Guarded bool  // the members must decline foreign messages
	Backlog int64 // messages that the group will get before the run's messages; -1 if unknown
}

// MemberID identifies a member by the index of its consumer group, and by the number of members that the group started
// earlier.
type MemberID struct{ Group, Number int }

// Member describes a new member.
type Member struct {
	MemberID
	Slowdown float64 // factor for the member's processing time

	// These fields are as in driver.ConsumerConfig.
	Together     int
	OthersWithin time.Duration
}

// Pause is a pause of a consumer group until a time of the run.
type Pause struct {
	Group int
	Until time.Duration
}

// PhaseEnd is the time of the run at which a phase ends.
type PhaseEnd struct {
	Phase int
	At    time.Duration
}

// PhaseStart is the time of the run at which a phase begins, and the factor by which its rates are multiplied.
type PhaseStart struct {
	Phase     int
	At        time.Duration
	Intensity float64
}

// MessageID identifies a message of the run.
type MessageID struct {
	Producer int
	Sequence int64
}
