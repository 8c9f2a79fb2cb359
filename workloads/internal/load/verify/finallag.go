package verify

import (
	"context"
	"log/slog"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
)

const (
	commitTimeout      = 2 * time.Second // clients send their last commits one-way
	commitPollInterval = 50 * time.Millisecond
)

// FinalLagCheck asks the target, after the members have left, whether it has anything more for each group. Only if it has
// nothing is a message that never arrived lost, rather than not consumed yet.
type FinalLagCheck struct {
	Reader    driver.LagReader // may be nil
	Poller    *observe.LagPoller
	Layout    *layout.Layout
	Clock     *clock.Run
	Log       *slog.Logger
	End       *collect.Ending
	Collector *collect.Collector
	Groups    drive.ConsumerGroups
	Sharing   *observe.SharingMonitor
	WereIdle  bool // the consumers, when the drain ended
}

// Run returns, by group, whether the target has nothing more for the group. unreachable means that a failed query
// suggests that a broker is down.
func (c *FinalLagCheck) Run() (consumedAll []bool, unreachable bool) {
	consumedAll = make([]bool, len(c.Groups))
	deadline := c.Clock.Now().Add(c.Layout.ScaleTimeout(commitTimeout)) // one deadline for all groups

	for i, g := range c.Groups {
		if g.Spec.Broadcast { // the members of a broadcast group keep their own offsets
			consumedAll[i] = c.WereIdle && !c.End.IsAborted() && !c.Layout.Plan.ConsumesOnly()
			continue
		}
		if c.Sharing.IsShared(g.Index) {
			c.Collector.Ledger.MarkShared(i)
			continue
		}

		lag, err := c.awaitCommits(g.Spec, deadline)
		if err != nil {
			c.Collector.RecordFailedRequest(driver.OpQueryLag, err)
			unreachable = unreachable || c.failureSuggestsOutage(g)
		}
		isDone := err == nil && lag == 0
		isSettled := c.settleGroup(g)

		// The offset of a POP group moves before the delivery. A run that was stopped early has not read back, and its last
		// messages may not be part of the lag yet.
		isLagProof := !c.Layout.Pops(g.Spec) && !c.End.IsAborted()
		consumedAll[i] = (isDone || isSettled) && isLagProof
	}

	return consumedAll, unreachable
}

// failureSuggestsOutage reports whether a failed query for the lag of a group says anything about the brokers. It does not if
// the query has never worked, for example for lack of a permission, and the sends of the load show which brokers have served.
func (c *FinalLagCheck) failureSuggestsOutage(g *drive.ConsumerGroup) bool {
	return c.Layout.Plan.ConsumesOnly() || !c.Poller.WasNeverReadable(g.Spec.Name)
}

// settleGroup calls SharingMonitor.settleGroup in a client-only run that has sent messages.
func (c *FinalLagCheck) settleGroup(g *drive.ConsumerGroup) (consumedAll bool) {
	if !c.Sharing.SeesGroups() || c.Layout.Plan.ConsumesOnly() {
		return false
	}

	consumedAll, err := c.Sharing.SettleGroup(g)
	if err != nil {
		c.Log.Warn("reading what a group has not committed", "group", g.Spec.Name, "error", err)
	}
	return consumedAll
}

// awaitCommits polls the lag of a group whose members have left, until it is zero or the deadline passes.
func (c *FinalLagCheck) awaitCommits(spec *workloads.Consumer, deadline time.Time) (lag int64, err error) {
	if c.Reader == nil {
		return collect.UnknownLag, nil
	}

	for {
		ctx, cancel := context.WithTimeout(context.Background(), c.Layout.ScaleTimeout(collect.QueryTimeout))
		lag, err = c.Reader.Lag(ctx, c.Layout.GroupName(spec.Name), c.Layout.Topics[spec.Topic].Names...)
		cancel()
		if err != nil || lag <= 0 || c.End.IsAborted() || c.Clock.Now().After(deadline) {
			return lag, err
		}
		time.Sleep(commitPollInterval)
	}
}
