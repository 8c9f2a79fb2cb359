package check

import (
	"cmp"
	"slices"

	"rmqbench/refbroker/internal/sim/history"
)

// This file has the rules for what must have happened by RecoveryTime after the last fault.

// checkAvailability checks that every broker serves again, and that each broker name has one master, which has
// acknowledged a new message.
func (c *checker) checkAvailability() {
	for _, g := range c.groups {
		for _, b := range g.brokers {
			if b.final == nil {
				c.anomaly(Unavailable, "", "%s cannot be read at the end", b.Name)
			}
		}

		if g.master == nil {
			c.anomaly(Unavailable, "", "%s does not have exactly one master at the end", g.name)
		} else if !c.hasAckedAfterFaults(g) {
			c.anomaly(Unavailable, "", "%s acknowledged no send within %v after the last fault", g.name, RecoveryTime)
		}
	}
}

// hasAckedAfterFaults reports whether a group has acknowledged, in time, a send that began after the last fault.
func (c *checker) hasAckedAfterFaults(g *group) bool {
	return slices.ContainsFunc(c.ops, func(op *history.Op) bool {
		isAckedByGroup := op.Kind == history.Send && op.Outcome == history.OK && c.brokers[op.Addr].group == g
		return isAckedByGroup && op.Start >= c.Healed && c.isInTime(op)
	})
}

func (c *checker) isInTime(op *history.Op) bool { return op.End <= c.Healed+RecoveryTime }

// checkDelivery follows each acknowledged message into its queue, to the slaves and to the consumer groups.
func (c *checker) checkDelivery() {
	consumed := c.firstConsumed()
	for _, m := range c.messages {
		if m.ack == nil || m.rolledBack {
			continue
		}

		r := c.ackedRecord(m.ack)
		if r.group.master == nil {
			continue
		}

		// An acting master delivers timers to another broker name.
		i := slices.IndexFunc(c.groups, func(g *group) bool { return g.master == nil || g.master.copies[m.ID] != nil })
		switch {
		case i >= 0 && c.groups[i].master != nil:
			c.checkCopied(m, c.groups[i])
			c.checkConsumed(m, c.groups[i], consumed)
		case i >= 0 || m.isDirect(): // reported by checkAvailability or checkDurability
		case m.Transactional && m.commit == nil:
			c.anomaly(Undelivered, masterBehind.when(c.mayLeaveMaster(r)), "transaction #%d was never checked after the %s",
				m.ID, c.describe(m.ack))
		default:
			excused := cmp.Or(masterBehind.when(c.mayLeaveMaster(r)), secondCopyLost.when(c.hasGivenUpSince(r.group, m.sent)))
			c.anomaly(Undelivered, excused, "#%d never reached its queue after the %s", m.ID, c.describe(m.ack))
		}
	}
}

// checkCopied checks that the slaves have a message of their master. A timer or a transaction may still be on its way.
func (c *checker) checkCopied(m *message, g *group) {
	for _, b := range g.brokers {
		if b.final == nil || b.copies[m.ID] != nil || !m.isDirect() {
			continue
		}

		// A slave that is ahead of its configured master stops, and an emptied one may be set to start at the master's last file.
		// That does not explain the lack of a message that was sent after the faults.
		startsLate := c.Config.SyncFromLastFile && b.isDamaged(0, c.End, history.CommitLog)
		stuck := b.Slave && (startsLate || c.isMasterErased(record{group: g, end: c.End}))
		excused := slaveIncomplete.when(stuck && c.isDisturbed(g, m.sent, c.End))
		c.anomaly(Lagging, excused, "%s lacks #%d, which master %s has at %v", b.Name, m.ID, g.master.Name, g.master.copies[m.ID][0])
	}
}

func (c *checker) checkConsumed(m *message, g *group, consumed map[delivery]int) {
	at := g.master.copies[m.ID][0]
	for _, s := range c.Config.Subscriptions {
		if s.Topic == at.queue.Topic && consumed[delivery{s.Group, m.ID}] == 0 {
			c.anomaly(Undelivered, cmp.Or(readBeforeLoss.when(c.mayBeSkipped(s.Group, at, m.ID)), c.excuseLostRetry(s.Group, m, g)),
				"group %s never processed #%d, which %s has at %v", s.Group, m.ID, g.master.Name, at)
		}
	}
}

// mayBeSkipped reports whether a group had passed a position before the message was there: it read another message
// at that offset or a later one, or skipped a damaged one, and the log then lost that offset. That loss is judged as a Conflict.
func (c *checker) mayBeSkipped(group string, at position, id int64) bool {
	for op, seen := range c.each(history.Pull, history.Pop) {
		if op.Group != group || seen.Queue != at.queue || seen.Offset < at.offset {
			continue
		}
		if seen.ID != id && c.brokers[op.Addr].group.master.log[positionOf(seen)] != seen.ID {
			return true
		}
	}

	return c.hasSkippedBeforeLoss(group, at, c.byID[id])
}

// hasSkippedBeforeLoss reports whether these events happened in this order: a broker gave up damaged records, a group committed
// an offset past a position, the broker's log was damaged again, and m was sent. The group has read nothing at that position, but
// its clients keep their offset, which no broker can correct.
func (c *checker) hasSkippedBeforeLoss(group string, at position, m *message) bool {
	return slices.ContainsFunc(c.ops, func(op *history.Op) bool {
		isCommit := op.Kind == history.CommitOffset && op.Group == group && op.Queue == at.queue
		if !isCommit || op.Offset <= at.offset || op.Start >= m.sent {
			return false
		}

		b := c.brokers[op.Addr]
		hadGivenUp := slices.ContainsFunc(c.GivenUp, func(e history.Event) bool { return e.Node == b.Name && e.At <= op.Start })
		return hadGivenUp && b.isDamaged(op.Start, m.sent, history.CommitLog)
	})
}

// excuseLostRetry returns the rule by which the copy of a message in a group's retry topic may be lost. A send-back succeeds
// even if the copy is not replicated in time. The checkpoint of a pop, from which such a copy is made, may be lost to damage.
func (c *checker) excuseLostRetry(group string, m *message, g *group) Rule {
	for op, seen := range c.each(history.SendBack, history.Pop) {
		if op.Group != group || seen.ID != m.ID {
			continue
		}

		isCopyAtRisk := op.Kind == history.SendBack || g.hasDamagedLog(c.End)
		switch {
		case isCopyAtRisk && c.mayLeaveMaster(record{group: g, start: op.Start, end: op.End}):
			return masterBehind
		case c.hasGivenUpSince(g, op.Start):
			return secondCopyLost
		}
	}

	return ""
}

// hasGivenUpSince reports whether a broker of a group has given up a part of its log after a time.
func (c *checker) hasGivenUpSince(g *group, since history.Time) bool {
	return slices.ContainsFunc(c.GivenUp, func(e history.Event) bool {
		return e.At >= since && slices.ContainsFunc(g.brokers, func(b *broker) bool { return b.Name == e.Node })
	})
}
