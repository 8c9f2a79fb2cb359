package load

import (
	"time"

	"rmqbench/results"
	"rmqbench/workloads/ledger"
)

// follower watches how a backlog shrinks. Consumers that are behind at the start of a
// phase have caught up when no more messages are outstanding than the target acknowledged
// in the last second, or so few that they may just be on their way.
type follower struct {
	phases []*results.CatchUp // nil for a phase that began without a backlog
	phase  int                // the current one
	from   time.Duration      // its start
	before int64              // received when it began

	acked [50]int64 // acknowledged in all, at the last looks
	looks int
}

const (
	followEvery = 20 * time.Millisecond
	fewMessages = 100  // that are on their way to a consumer which keeps up
	isBacklog   = 1000 // outstanding at the start of a phase
)

func newFollower(phases int) *follower {
	return &follower{phases: make([]*results.CatchUp, phases), phase: -1}
}

// look is called each followEvery with how things stand in phase i.
func (f *follower) look(i int, now time.Duration, l *results.Ledger, outstanding int64) {
	lastSecond := l.Acked - f.acked[f.looks%len(f.acked)]
	f.acked[f.looks%len(f.acked)] = l.Acked
	f.looks++
	onTheWay := max(fewMessages, lastSecond)
	if i != f.phase {
		f.phase, f.from, f.before = i, now, l.Received
		if outstanding >= isBacklog && outstanding > onTheWay {
			f.phases[i] = &results.CatchUp{Backlog: outstanding, Millis: -1}
		}
	}
	c := f.phases[i]
	if c == nil || c.Millis >= 0 {
		return
	}
	c.Received = l.Received - f.before
	if d := now - f.from; d > 0 {
		c.Rate = results.PerSecond(c.Received, d)
	}
	if outstanding <= onTheWay {
		c.Millis = (now - f.from).Milliseconds()
	}
}

// follow checks how far consumers are behind, and tells the ledger the time once a second.
// Of several generators none knows what the consumers of the others have received.
func (e *engine) follow() {
	now := e.elapsed()
	if now < 0 || len(e.plan.Consumers) == 0 || len(e.phases) == 0 {
		return
	}
	if !e.sharded() {
		e.excuse(now)
		l, st := e.ledger.Counts()
		e.follower.look(e.phaseAt(now), now, &l, e.backlog(st))
	}
	if e.ticks++; e.ticks%int(time.Second/followEvery) == 0 {
		e.ledger.Tick(e.clock.Now())
	}
}

// regroup is how long members may take queues from each other after a broker was restarted: clients
// send it a heartbeat every half minute, and share their queues anew every twenty seconds.
const regroup = time.Minute

// excuse has the ledger expect second deliveries while a connection is broken, and for a while after
// it. Somebody may restart the brokers of an external cluster: no event of the plan tells that.
func (e *engine) excuse(now time.Duration) {
	since := e.now().UnixNano() - e.cut.Load()
	if since < int64(regroup) && len(e.plan.Faults()) == 0 && (e.excused == 0 || now-e.excused >= ledger.RebalanceWindow) {
		e.excused = now
		e.expectRedelivery()
	}
}
