package check

import (
	"slices"

	"rmqbench/refbroker/internal/sim/history"
)

// This file says how far damage to a broker's files reaches. Checksums do not cover all of them, and recovery reads
// only the end of the log, so a broker may serve from damaged files until its store is emptied. Other brokers are
// affected only if it is master meanwhile.

// damage is a period in which a broker may have had undetected damage in a part of its store.
type damage struct {
	part       history.StorePart
	start, end history.Time
}

// damageOf returns the damage that a broker need not have noticed.
func (c *checker) damageOf(b *broker) (all []damage) {
	lostTrack := slices.ContainsFunc(b.faults, func(f history.Fault) bool { return f.Part == history.Checkpoints })
	for _, f := range b.faults {
		switch {
		case f.Part == history.WholeStore:
			for i := range all {
				all[i].end = min(all[i].end, f.Start)
			}
		case f.Kind == history.DeleteFile && f.Part == history.CommitLog && c.Config.Replication != history.Controller:
			all = append(all, damage{f.Part, f.Start, c.End}) // a missing first file counts as expired
		case f.Kind == history.DeleteFile && slices.Contains(recordParts, f.Part) && !lostTrack:
			// Its checkpoints tell recovery what is missing.
		case f.Part != "":
			all = append(all, damage{f.Part, f.Start, c.End})
		}
	}
	return append(all, c.adoptedDamage(b)...)
}

// adoptedDamage returns the flipped bits in a slave's tables that a configured master may have copied, because it
// started before they were overwritten, and slaves may act as master.
func (c *checker) adoptedDamage(b *broker) (all []damage) {
	for _, f := range b.group.faults {
		if c.Config.ActingMaster && !b.Slave && f.Kind == history.BitFlip && f.Part == history.Tables &&
			occurs(b.faults, f.End, settle(b.group.faults, f.End, c.Config.OffsetInterval), history.Restart, history.Kill, history.PowerCut) {
			all = append(all, damage{f.Part, f.Start, c.End})
		}
	}
	return all
}

// recordParts decide which message is at an offset, and servedParts what a consumer group receives.
var (
	recordParts = []history.StorePart{history.CommitLog, history.ConsumeQueues}
	servedParts = []history.StorePart{history.CommitLog, history.ConsumeQueues, history.Tables, history.Timers}
)

// mayHaveDamage reports whether one of some parts of a broker's store may have been wrong during a period: by damage
// of its own, or by what it copied from a damaged master.
func (b *broker) mayHaveDamage(from, to history.Time, parts ...history.StorePart) bool {
	return b.group.hadDamagedMaster(0, to, parts...) || slices.ContainsFunc(b.damage, func(d damage) bool {
		return slices.Contains(parts, d.part) && d.start <= to && d.end >= from
	})
}

// hadDamagedMaster reports whether one of some parts of a broker's store was damaged during a period, and the broker
// then was master before the end of that period.
func (g *group) hadDamagedMaster(from, to history.Time, parts ...history.StorePart) bool {
	for _, b := range g.brokers {
		for _, d := range b.damage {
			if slices.Contains(parts, d.part) && from <= d.start && d.start <= to && b.wasMaster(d.start, min(d.end, to)) {
				return true
			}
		}
	}
	return false
}

func (b *broker) wasMaster(from, to history.Time) bool {
	if b.group.states == nil {
		return !b.Slave
	}
	return slices.ContainsFunc(b.group.statesDuring(from, to), func(s history.SyncState) bool { return s.Master == b.Addr })
}
