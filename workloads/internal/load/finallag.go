package load

import (
	"context"
	"log/slog"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
)

const (
	commitTimeout      = 2 * time.Second // clients send their last commits one-way
	commitPollInterval = 50 * time.Millisecond
)

// finalLagCheck asks the target, after the members have left, whether it has anything more for each group. Only if it has
// nothing is a message that never arrived lost, rather than not consumed yet.
type finalLagCheck struct {
	reader    driver.LagReader // may be nil
	poller    *lagPoller
	layout    *layout.Layout
	clock     *clock.Run
	log       *slog.Logger
	end       *ending
	collector *collector
	groups    consumerGroups
	sharing   *sharingMonitor
}

// run returns, by group, whether the target has nothing more for the group. unreachable means that a failed query
// suggests that a broker is down.
func (c *finalLagCheck) run() (consumedAll []bool, unreachable bool) {
	consumedAll = make([]bool, len(c.groups))
	deadline := c.clock.Now().Add(c.layout.ScaleTimeout(commitTimeout)) // one deadline for all groups

	for i, g := range c.groups {
		if g.spec.Broadcast { // the members of a broadcast group keep their own offsets
			continue
		}
		if g.sharing.shared.Load() {
			c.collector.ledger.MarkShared(i)
			continue
		}

		lag, err := c.awaitCommits(g.spec, deadline)
		if err != nil {
			c.collector.recordFailedRequest(driver.OpQueryLag, err)
			unreachable = unreachable || c.failureSuggestsOutage(g)
		}
		isDone := err == nil && lag == 0
		isSettled := c.settleGroup(g)

		// The offset of a POP group moves before the delivery. A run that was stopped early has not read back, and its last
		// messages may not be part of the lag yet.
		isLagProof := !c.layout.Pops(g.spec) && !c.end.isAborted()
		consumedAll[i] = (isDone || isSettled) && isLagProof
	}

	return consumedAll, unreachable
}

// failureSuggestsOutage reports whether a failed query for the lag of a group says anything about the brokers. It does not if
// the query has never worked, for example for lack of a permission, and the sends of the load show which brokers have served.
func (c *finalLagCheck) failureSuggestsOutage(g *consumerGroup) bool {
	return c.layout.Plan.ConsumesOnly() || !c.poller.wasNeverReadable(g.spec.Name)
}

// settleGroup calls sharingMonitor.settleGroup in a client-only run that has sent messages.
func (c *finalLagCheck) settleGroup(g *consumerGroup) (consumedAll bool) {
	if !c.sharing.seesGroups() || c.layout.Plan.ConsumesOnly() {
		return false
	}

	consumedAll, err := c.sharing.settleGroup(g)
	if err != nil {
		c.log.Warn("reading what a group has not committed", "group", g.spec.Name, "error", err)
	}
	return consumedAll
}

// awaitCommits polls the lag of a group whose members have left, until it is zero or the deadline passes.
func (c *finalLagCheck) awaitCommits(spec *workloads.Consumer, deadline time.Time) (lag int64, err error) {
	if c.reader == nil {
		return unknownLag, nil
	}

	for {
		ctx, cancel := context.WithTimeout(context.Background(), c.layout.ScaleTimeout(queryTimeout))
		lag, err = c.reader.Lag(ctx, c.layout.GroupName(spec.Name), c.layout.Topics[spec.Topic].Names...)
		cancel()
		if err != nil || lag <= 0 || c.end.isAborted() || c.clock.Now().After(deadline) {
			return lag, err
		}
		time.Sleep(commitPollInterval)
	}
}
