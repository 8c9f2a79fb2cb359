package check

import (
	"cmp"
	"slices"

	"rmqbench/refbroker/internal/sim/history"
)

// This file has the rules for what brokers do for consumer groups: order, invisibility and offsets.

// checkOrder checks that a queue has acknowledged messages in the order in which they were sent, and that an
// orderly group first processes those of a key in that order.
func (c *checker) checkOrder() {
	consumed := c.firstConsumed()
	queues := map[history.Queue][]*message{}
	for _, m := range c.messages {
		if m.ack == nil || !m.isDirect() {
			continue
		}

		master := c.brokers[m.ack.Addr].group.master
		if master == nil || master.log[positionOf(m.Message)] != m.ID {
			continue
		}

		for _, earlier := range queues[m.Queue] {
			if earlier.ack.End >= m.ack.Start {
				continue
			}
			if earlier.Offset > m.Offset {
				c.anomaly(Reordered, "", "#%d was sent after #%d was acknowledged, but is before it in %v", m.ID, earlier.ID, m.Queue)
			}
			if m.Key != "" && m.Key == earlier.Key {
				c.checkConsumedInOrder(consumed, earlier, m)
			}
		}

		queues[m.Queue] = append(queues[m.Queue], m)
	}
}

func (c *checker) checkConsumedInOrder(consumed map[delivery]int, earlier, later *message) {
	for _, s := range c.Config.Subscriptions {
		first := consumed[delivery{s.Group, earlier.ID}]
		second := consumed[delivery{s.Group, later.ID}]
		if s.Orderly && second != 0 && first > second {
			c.anomaly(Reordered, readBeforeLoss.when(c.mayBeSkipped(s.Group, positionOf(earlier.Message), earlier.ID)),
				"group %s processed #%d before #%d of key %s", s.Group, later.ID, earlier.ID, later.Key)
		}
	}
}

// delivery is a message for one consumer group.
type delivery struct {
	group string
	id    int64
}

// firstConsumed numbers the deliveries from 1, in the order in which they first succeeded.
func (c *checker) firstConsumed() map[delivery]int {
	consumed := map[delivery]int{}
	for op, m := range c.each(history.Consume) {
		if d := (delivery{op.Group, m.ID}); op.Outcome == history.OK && consumed[d] == 0 {
			consumed[d] = len(consumed) + 1
		}
	}
	return consumed
}

// checkPops checks that a group does not pop a message while it is invisible, or after it was acknowledged in time.
// A message that may be stored twice is left out, because its copies are independent.
func (c *checker) checkPops() {
	acked := map[delivery]history.Time{}
	for op, m := range c.each(history.Ack) {
		if d := (delivery{op.Group, m.ID}); op.Outcome == history.OK && acked[d] == 0 {
			acked[d] = op.End
		}
	}

	for _, m := range c.messages {
		if !m.isDirect() || m.attempts != 1 {
			continue
		}

		pops := filter(m.reads, func(r read) bool { return r.op.Kind == history.Pop })
		slices.SortStableFunc(pops, func(a, b read) int { return cmp.Compare(a.op.End, b.op.End) })

		for i := 1; i < len(pops); i++ {
			first, again := pops[0].op, pops[i].op
			visible := first.Start + first.Invisible
			ack := acked[delivery{first.Group, m.ID}]
			wasInvisible := again.End < visible-c.Config.TimerPrecision
			wasAckedInTime := ack != 0 && ack < visible
			if again.Group == first.Group && (wasInvisible || wasAckedInTime) {
				g := c.brokers[first.Addr].group
				// A fault may have undone the offset of a pop that no client saw, whose checkpoint then made a second copy.
				copied := (pops[0].Retry || pops[i].Retry) && occurs(g.faults, m.sent, first.Start)
				excused := recentFault.when(copied || c.isDisturbed(g, first.Start, again.End))
				c.anomaly(Redelivered, excused, "the %s got #%d again after the %s", c.describe(again), m.ID, c.describe(first))
			}
		}
	}
}

// isDisturbed reports whether a group of brokers had a fault in a period, or had not yet recovered from one.
func (c *checker) isDisturbed(g *group, from, to history.Time) bool {
	return occurs(g.faults, from-c.Config.CatchUpTime, to)
}

// checkOffsets checks each offset that a broker reported for a group against the group's commits.
func (c *checker) checkOffsets() {
	type cursor struct {
		group string
		queue history.Queue
	}
	commits := map[cursor][]*history.Op{}
	for _, op := range c.ops {
		if at := (cursor{op.Group, op.Queue}); op.Kind == history.CommitOffset && op.Outcome != history.Fail {
			commits[at] = append(commits[at], op)
		}
	}

	for _, op := range c.ops {
		// A group without commits uses POP, where the broker moves the offset.
		if all := commits[cursor{op.Group, op.Queue}]; op.Kind == history.QueryOffset && op.Outcome == history.OK && all != nil {
			c.checkOffset(op, filter(all, func(commit *history.Op) bool { return commit.Start <= op.End }))
		}
	}
}

// checkOffset treats an offset as a register. The query must return the last commit that a master acknowledged before
// it, or one that may have taken effect later. Slaves accept commits too, but overwrite them with the master's offsets.
func (c *checker) checkOffset(query *history.Op, commits []*history.Op) {
	var last *history.Op
	var highest int64
	for _, commit := range commits {
		highest = max(highest, commit.Offset)
		if commit.Outcome == history.OK && commit.End < query.Start && c.reachedMaster(commit) {
			last = commit
		}
	}

	b := c.brokers[query.Addr]

	if query.Offset > highest {
		c.anomaly(InventedOffset, "", "the %s got offset %d of %v, but group %s committed at most %d",
			c.describe(query), query.Offset, query.Queue, query.Group, highest)
		return
	}

	mayHaveOverwrittenLast := func(commit *history.Op) bool {
		return commit.Offset == query.Offset && (commit.Outcome == history.Unknown || commit.End >= last.Start)
	}
	if last == nil || query.Offset >= last.Offset || slices.ContainsFunc(commits, mayHaveOverwrittenLast) {
		return
	}

	// Offsets are saved and copied periodically, so the commit is at risk until that has happened without a fault.
	saved := last.End + c.Config.OffsetInterval
	excused := cmp.Or(periodicCopy.when(query.Addr != last.Addr && query.Start <= saved),
		recentFault.when(c.isDisturbed(b.group, last.Start, min(saved, query.End))),
		copiesLost.when(b.isDamaged(last.Start, query.End, history.Tables)))
	c.anomaly(StaleOffset, excused, "the %s got offset %d of %v after the %s had set %d",
		c.describe(query), query.Offset, query.Queue, c.describe(last), last.Offset)
}

// reachedMaster reports whether the broker of an operation was the master at some time during it.
func (c *checker) reachedMaster(op *history.Op) bool {
	b := c.brokers[op.Addr]
	if c.Config.Replication != history.Controller {
		return !b.Slave
	}
	return slices.ContainsFunc(b.group.statesDuring(op.Start, op.End), func(s history.SyncState) bool { return s.Master == b.Addr })
}
