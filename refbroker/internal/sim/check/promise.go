package check

import (
	"slices"
	"time"

	"rmqbench/refbroker/internal/sim/history"
)

// promise is a row of the table in docs/reference/guarantees.md. It lists the hazards that can lose an acknowledged message;
// the message survives everything else.
type promise struct {
	config  string
	lostBy  []hazard
	applies func(*history.Config) bool
}

// hazard is a combination of faults. threatens reports whether it occurred where and when it could lose a record.
type hazard struct {
	text      string
	threatens func(*checker, record) bool
}

var (
	masterErased  = hazard{"its master is erased", (*checker).isMasterErased}
	copiesErased  = hazard{"`inSyncReplicas` replicas are erased, the master included", (*checker).areCopiesErased}
	membersErased = hazard{
		"all members of the SyncStateSet are erased, and at least `minInSyncReplicas`", (*checker).areMembersErased,
	}
	earlyFailover = hazard{"another master is elected before the slaves have caught up", (*checker).hasEarlyFailover}
	uncleanMaster = hazard{"a replica is elected that is out of sync or was erased", (*checker).hasUncleanMaster}
)

// promises is the table. The hazards of all rows that apply add up.
var promises = []promise{
	{"one broker, or `ASYNC_MASTER`", []hazard{masterErased},
		func(c *history.Config) bool {
			return c.Replication == history.Single || c.Replication == history.AsyncMaster
		}},
	{"`SYNC_MASTER`", []hazard{copiesErased},
		func(c *history.Config) bool { return c.Replication == history.SyncMaster }},
	{"controllers, `allAckInSyncStateSet`", []hazard{membersErased},
		func(c *history.Config) bool { return c.Replication == history.Controller && c.AllAck }},
	{"controllers without it", []hazard{copiesErased, earlyFailover},
		func(c *history.Config) bool { return c.Replication == history.Controller && !c.AllAck }},
	{"in addition, with `enableElectUncleanMaster`", []hazard{uncleanMaster},
		func(c *history.Config) bool { return c.Replication == history.Controller }},
}

func hazardsOf(c *history.Config) (hazards []hazard) {
	for _, p := range promises {
		if p.applies(c) {
			hazards = append(hazards, p.lostBy...)
		}
	}
	return hazards
}

// record is an entry of a commit log that was written at some time from start to end.
type record struct {
	group      *group
	start, end history.Time
	ackedBy    *broker // nil if it is only known from a read
}

func (c *checker) ackedRecord(op *history.Op) record {
	b := c.brokers[op.Addr]
	return record{b.group, op.Start, op.End, b}
}

// mayBeLost reports whether the promise allows that no replica has a record.
func (c *checker) mayBeLost(r record) bool {
	return slices.ContainsFunc(c.hazards, func(h hazard) bool { return h.threatens(c, r) })
}

// mayLeaveMaster reports whether the final master may lack a record. A configured master gets a record back only from a slave
// that it can reach when it starts.
func (c *checker) mayLeaveMaster(r record) bool {
	switch {
	case c.Config.Replication != history.Controller:
		return c.isMasterErased(r)
	case r.ackedBy != nil:
		return c.mayBeLost(r)
	}

	// Only with allAckInSyncStateSet are consumers limited to what all members have.
	mayBeUnreplicated := !c.Config.AllAck && c.losesMasterEarly(r)
	return c.areMembersErased(r) || c.hasUncleanMaster(r) || mayBeUnreplicated
}

// losesMasterEarly reports whether the master that wrote a record was erased, or was replaced before the slaves had
// caught up.
func (c *checker) losesMasterEarly(r record) bool {
	states := filter(r.group.statesDuring(c.contestedSince(r), c.replicated(r)), func(s history.SyncState) bool {
		return s.Master != ""
	})
	return slices.ContainsFunc(states, func(s history.SyncState) bool {
		return s.Master != states[0].Master || c.isErased(c.brokers[s.Master], r)
	})
}

// isErased reports whether a broker may have lost its copy of a record: by damage to its log at any later time,
// or by losing its memory before the flush.
func (c *checker) isErased(b *broker, r record) bool {
	if b.isDamaged(r.start, c.End, history.CommitLog) {
		return true
	}
	if c.Config.SyncFlush && (b == r.ackedBy || c.Config.AllAck) {
		return false
	}

	flushed := settle(b.faults, r.end, c.Config.FlushInterval)
	losesPageCache := occurs(b.faults, r.start, flushed, history.PowerCut, history.DiskFailure)
	losesPool := c.Config.TransientPool && occurs(b.faults, r.start, flushed, history.Kill, history.DiskFull)
	return losesPageCache || losesPool
}

// isDamaged reports whether a part of a broker's store, or all of it, was damaged in a period.
func (b *broker) isDamaged(from, to history.Time, part history.StorePart) bool {
	return slices.ContainsFunc(b.faults, func(f history.Fault) bool {
		overlaps := f.Start <= to && f.End >= from
		return overlaps && (f.Part == part || f.Part == history.WholeStore)
	})
}

// hasDamagedLog reports whether the log of any broker of the group was damaged before a time.
func (g *group) hasDamagedLog(before history.Time) bool {
	return slices.ContainsFunc(g.brokers, func(b *broker) bool { return b.isDamaged(0, before, history.CommitLog) })
}

func (c *checker) erasedBrokers(r record) []*broker {
	return filter(r.group.brokers, func(b *broker) bool { return c.isErased(b, r) })
}

func (c *checker) isMasterErased(r record) bool {
	if r.ackedBy != nil {
		return c.isErased(r.ackedBy, r)
	}
	return slices.ContainsFunc(c.erasedBrokers(r), func(b *broker) bool { return !b.Slave })
}

func (c *checker) areCopiesErased(r record) bool {
	return c.isMasterErased(r) && len(c.erasedBrokers(r)) >= c.Config.InSyncReplicas
}

// areMembersErased considers each SyncStateSet that was in force while the record was written. Acknowledgements
// and consumers wait for the minimum size.
func (c *checker) areMembersErased(r record) bool {
	erased := c.erasedBrokers(r)
	if len(erased) == 0 || (c.Config.AllAck && len(erased) < c.Config.MinInSyncReplicas) {
		return false
	}
	return slices.ContainsFunc(r.group.statesDuring(r.start, r.end), func(s history.SyncState) bool {
		return !slices.ContainsFunc(s.InSync, func(addr string) bool { return !slices.Contains(erased, c.brokers[addr]) })
	})
}

func (c *checker) hasEarlyFailover(r record) bool {
	return slices.ContainsFunc(r.group.statesDuring(r.start, c.replicated(r)), func(s history.SyncState) bool {
		return s.Master != "" && c.brokers[s.Master] != r.ackedBy
	})
}

// contestedSince returns the start of a record, or the earlier time at which its master was replaced, if that master
// may not have known it yet. The controllers wait for the end of its lease, unless its connection breaks or the
// operator asks for an election.
func (c *checker) contestedSince(r record) history.Time {
	g := r.group
	for i := 1; i < len(g.states) && g.states[i].At < r.start; i++ {
		old := g.states[i-1].Master
		s := g.states[i]
		replacesMaster := old != "" && old != s.Master
		concernsRecord := r.ackedBy == nil || old == r.ackedBy.Addr
		if !replacesMaster || !concernsRecord {
			continue
		}

		mayBeUnaware := r.start <= settle(g.faults, s.At, c.Config.CatchUpTime)
		skipsLease := occurs(g.faults, s.At-c.Config.CatchUpTime, s.At, history.Reset, history.ElectMaster, history.ElectUnclean)
		if mayBeUnaware && skipsLease {
			return s.At
		}
	}

	return r.start
}

// hasUncleanMaster considers only the elections that were allowed to be unclean. The operator allows that for a moment,
// which affects the next election of each broker name.
func (c *checker) hasUncleanMaster(r record) bool {
	states := r.group.states
	since := c.contestedSince(r)
	var previous history.Time // of the last election
	for i := 1; i < len(states); i++ {
		before, s := states[i-1], states[i]
		if s.Master == "" || s.MasterEpoch == before.MasterEpoch {
			continue
		}

		allowed := c.Config.UncleanElection || occurs(c.Faults, previous, s.At, history.ElectUnclean)
		previous = s.At
		if !allowed || s.At < since {
			continue
		}
		if (!slices.Contains(before.InSync, s.Master) && s.At <= c.replicated(r)) || c.isErased(c.brokers[s.Master], r) {
			return true
		}
	}

	return false
}

// replicated returns when every replica has a record, whether or not anybody waited for that.
func (c *checker) replicated(r record) history.Time {
	return settle(r.group.faults, r.end, c.Config.CatchUpTime)
}

// statesDuring returns the states that were in force at some time from start to end.
func (g *group) statesDuring(start, end history.Time) []history.SyncState {
	states := g.states
	for len(states) > 1 && states[1].At < start {
		states = states[1:]
	}
	for len(states) > 0 && states[len(states)-1].At > end {
		states = states[:len(states)-1]
	}
	return states
}

// settle returns when work that begins at from is done, if it needs a time without any of the sorted faults.
func settle(faults []history.Fault, from history.Time, needs time.Duration) history.Time {
	done := from + needs
	for _, f := range faults {
		if f.Start <= done {
			done = max(done, f.End+needs)
		}
	}
	return done
}

// occurs reports whether a fault of one of the kinds, or of any kind if none is given, overlaps a period.
func occurs(faults []history.Fault, from, to history.Time, kinds ...history.FaultKind) bool {
	return slices.ContainsFunc(faults, func(f history.Fault) bool {
		overlaps := f.Start <= to && f.End >= from
		return overlaps && (len(kinds) == 0 || slices.Contains(kinds, f.Kind))
	})
}

func isNetworkFault(f history.Fault) bool {
	return f.Kind == history.Partition || f.Kind == history.Delay || f.Kind == history.Reset
}
