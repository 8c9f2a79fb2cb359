package accounting

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
)

// The events in this file take effect at the time of the latest round, so the coordinator adds a round before each
// event.

// RebalanceAfterRestart is how long rebalancing may last after a broker restart: clients send a heartbeat every
// 30 s and rebalance every 20 s.
const RebalanceAfterRestart = time.Minute

// groupState is what events have done to a consumer group.
type groupState struct {
	byPriority    bool // the group's topic has priorities
	members       int  // including members that are starting
	pausedUntil   time.Duration
	isStarting    bool         // the group had no members, and the new ones have no queues yet
	away          history.Span // the latest
	firstReplayAt atomic.Int64 // Unix nanoseconds of the first replay after a rewind, or 0
}

// ExpectRedelivery records a number of rebalances or restarts, after each of which a group may receive its uncommitted
// messages again.
func (a *Aggregator) ExpectRedelivery(group, times int) {
	now := a.start.Add(a.now)
	for range times {
		a.Ledger.ExpectRedelivery(group, now)
	}
}

// ExpectRestart records a sign that a broker may have restarted, or have been replaced.
func (a *Aggregator) ExpectRestart() { a.disruptedAt = a.start.Add(a.now) }

// SuspectCrash records a stronger sign than ExpectRestart: a broker has not served producers, or has a new master.
func (a *Aggregator) SuspectCrash() { a.Ledger.SuspectCrash(RebalanceAfterRestart) }

// allowRedeliveries allows redeliveries during and after a broken connection, an outage or a change of the route, because
// brokers may fail without an event in the plan. A planned fault records its own redelivery events, and a series of
// events from allowRedeliveries would evict them from the ledger. So if the plan has faults, allowRedeliveries records only one
// event for each disruption. Members that are spread need the series nevertheless: they find a new master one by one, and
// each causes a rebalance.
func (a *Aggregator) allowRedeliveries() {
	now := a.start.Add(a.now)
	wasDisconnected := slices.ContainsFunc(a.generators, func(g generatorState) bool {
		return now.UnixNano()-g.lastDisconnect < int64(RebalanceAfterRestart)
	})
	wasDisrupted := now.Sub(a.disruptedAt) < RebalanceAfterRestart
	needsSeries := (wasDisconnected || wasDisrupted) && (len(a.plan.Faults()) == 0 || a.cfg.Layout.SpreadsClients())
	isNewDisruption := a.disruptedAt.After(a.restartExpectedAt)
	isCovered := now.Sub(a.restartExpectedAt) < ledger.RebalanceWindow // by the previous event

	if (needsSeries || isNewDisruption) && !isCovered {
		a.restartExpectedAt = now
		for g := range a.groups {
			a.ExpectRedelivery(g, 1)
		}
	}
}

// Resize records that members are about to join or leave, each of which causes a rebalance.
func (a *Aggregator) Resize(group, members int) {
	g := &a.groups[group]
	a.ExpectRedelivery(group, max(1, members-g.members, g.members-members))
	if g.members == 0 { // the group has consumed nothing until now
		a.Pause(group, a.now)
		g.isStarting = true
	}

	g.members = members
}

// Crash records that members are about to crash, after which the group has a number of members left.
func (a *Aggregator) Crash(group, membersLeft int) {
	a.Resize(group, membersLeft)
	a.Ledger.ExpectCrash(group, a.start.Add(a.now))
}

// EndStart records that the new members of a group own their queues, or have failed to start.
func (a *Aggregator) EndStart(group int) { a.groups[group].isStarting = false }

// Pause records that a group consumes nothing until a time.
func (a *Aggregator) Pause(group int, until time.Duration) {
	a.groups[group].pausedUntil = max(a.groups[group].pausedUntil, until)
}

// ConsumingSince returns the time from which a group has members and is not paused, counting the regular pauses that
// have begun by at. For a group without members, the result is the maximum Duration.
func (a *Aggregator) ConsumingSince(group int, at time.Duration) time.Duration {
	if a.groups[group].members == 0 {
		return math.MaxInt64
	}
	return max(a.groups[group].pausedUntil, a.timeline.PauseEnd(group, at))
}

// BeginRewind calls ledger.Ledger.BeginRewind, and clears the time of the previous rewind's first replay.
func (a *Aggregator) BeginRewind(group int) {
	a.Ledger.BeginRewind(group, a.start.Add(a.now))
	a.groups[group].firstReplayAt.Store(0)
}

// UpdateRewind updates r with the progress of a group's latest rewind, which started at began.
func (a *Aggregator) UpdateRewind(group int, began time.Time, r *results.Rewind) {
	_, r.Replayed = a.Ledger.ReplayProgress(group)
	firstAt := a.groups[group].firstReplayAt.Load()
	if firstAt == 0 {
		return
	}

	millis := max(0, firstAt-began.UnixNano()) / int64(time.Millisecond)
	if r.FirstMillis < 0 || millis < r.FirstMillis {
		r.FirstMillis = millis
	}
}

// recordReplay implements ledger.Config.OnReplay.
func (a *Aggregator) recordReplay(group int, at int64) {
	first := &a.groups[group].firstReplayAt
	for old := first.Load(); old == 0 || at < old; old = first.Load() {
		first.CompareAndSwap(old, at)
	}
}
