package ha

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
)

// syncStateSet is the SyncStateSet: the ids of the replicas that have everything that consumers
// have seen. The controller may elect any of them.
type syncStateSet struct {
	mu        sync.Mutex
	epoch     int32
	current   atomic.Pointer[members]
	requested []int64 // the set that the controller is being asked for
	undecided []int64 // members of requests without an answer: the controller may yet agree to them
}

// members are the current members. A change replaces the whole value.
type members struct {
	ids []int64 // the set that the controller has sent
	all []int64 // and the members that it was asked for: all of them have to acknowledge
}

func union(sets ...[]int64) []int64 {
	all := slices.Concat(sets...)
	slices.Sort(all)
	return slices.Compact(all)
}

// publish publishes the members. The caller holds mu.
func (s *syncStateSet) publish(ids []int64) {
	s.current.Store(&members{ids: ids, all: union(ids, s.requested, s.undecided)})
}

// set stores the set that the controller has sent, unless it is older than the current one.
// Requests are for a change of one epoch: with the next one, those without an answer have failed.
func (s *syncStateSet) set(ids []int64, epoch int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch < s.epoch {
		return false
	}
	if epoch > s.epoch {
		s.undecided = nil
	}
	s.epoch = epoch
	s.publish(union(ids))
	return true
}

// get returns the current set and its epoch.
func (s *syncStateSet) get() ([]int64, int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.current.Load().ids), s.epoch
}

// beginRequest begins a request for the set want. Its members have to acknowledge too, until close.
func (s *syncStateSet) beginRequest(want []int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested = want
	s.publish(s.current.Load().ids)
}

// Ends of a request.
const (
	notSent   = iota
	responded // the controller handles requests in turn, so it has also decided on earlier ones
	noResponse
)

// endRequest ends the request. Without an answer its members still have to acknowledge.
func (s *syncStateSet) endRequest(end int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch end {
	case responded:
		s.undecided = nil
	case noResponse:
		s.undecided = union(s.undecided, s.requested)
	}
	s.requested = nil
	s.publish(s.current.Load().ids)
}

// hasUndecided reports whether the controller may yet agree to a request.
func (s *syncStateSet) hasUndecided() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.undecided != nil
}

// connectGrace is how long a new master waits for members of the SyncStateSet to connect,
// before it removes them.
const connectGrace = 3 * time.Second

// runSetLoop keeps the SyncStateSet up to date until stop is closed.
func (n *Node) runSetLoop(stop <-chan struct{}) {
	began := time.Now()
	timer := time.NewTimer(connectGrace)
	defer timer.Stop()
	for {
		select {
		case <-stop:
			return
		case <-n.setWake:
		case <-timer.C:
		}
		wait := n.nextCheck(time.Now())
		if want := n.wantedSet(began); want != nil {
			if err := n.alterSet(want); err != nil {
				n.log.Warn("the SyncStateSet could not be changed", "wanted", want, "because", err)
				if !task.Sleep(stop, min(ms(n.cfg().CheckSyncStateSetPeriod), time.Second)) {
					return
				}
			}
			if n.set.hasUndecided() {
				wait = min(wait, time.Second) // messages may be waiting for a slave that has gone
			}
		}
		if grace := time.Until(began.Add(connectGrace)); grace > 0 {
			wait = min(wait, grace)
		}
		timer.Reset(wait)
	}
}

// nextCheck returns how long to wait before the next check of the SyncStateSet. With
// allAckInSyncStateSet no message is acknowledged while one member does not progress. So
// the next check is as soon as the time of such a member is over, even before the regular
// one.
func (n *Node) nextCheck(now time.Time) time.Duration {
	wait := ms(n.cfg().CheckSyncStateSetPeriod)
	for _, id := range n.set.current.Load().ids {
		if l := n.linkOf(id); l != nil {
			end := l.caughtUpAt(now).Add(ms(n.cfg().HaMaxTimeSlaveNotCatchup) + time.Millisecond)
			wait = min(wait, max(end.Sub(now), time.Millisecond))
		}
	}
	return wait
}

// alterSet asks the controller for another SyncStateSet. First it makes the members of both
// sets acknowledge, so a joining slave has every message acknowledged from then on. Then it
// waits until that slave also has all earlier messages, and sends the request.
func (n *Node) alterSet(want []int64) error {
	n.set.beginRequest(want)
	n.updateConfirmOffset()
	end := n.st.MaxPhysical()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		missing := int64(-1)
		for _, id := range want {
			if id == n.id.Load() || slices.Contains(n.set.current.Load().ids, id) {
				continue
			}
			if l := n.linkOf(id); l == nil || l.ack.Load() < end {
				missing = id
			}
		}
		if missing < 0 {
			err := n.opt.AlterSyncStateSet(slices.Clone(want))
			end := noResponse
			if err == nil || errors.Is(err, ErrRejected) {
				end = responded
			}
			n.endAlterRequest(end)
			return err
		}
		if !n.isMaster.Load() || time.Since(began) > joinTimeout {
			n.endAlterRequest(notSent)
			return fmt.Errorf("slave %d fell behind again before it could join", missing)
		}
	}
}

// endAlterRequest ends a request. Messages may have waited only for a slave that it was about.
func (n *Node) endAlterRequest(end int) {
	n.set.endRequest(end)
	n.updateConfirmOffset()
	n.acks.completeAcked()
}

// joinTimeout is how long alterSet waits for a joining slave to catch up.
const joinTimeout = time.Second

// maxJoinLag limits how far a slave may be behind when it joins.
const maxJoinLag = time.Second

// canJoin reports whether a slave should join the SyncStateSet.
func (l *link) canJoin(now time.Time) bool {
	return !l.slave.learner && l.ack.Load() >= l.n.epochs.last().Start && now.Sub(l.caughtUpAt(now)) < maxJoinLag
}

// onSlaveReport handles a report of an auto-switch slave, after link.reported.
func (n *Node) onSlaveReport(l *link) {
	n.updateConfirmOffset()
	if !slices.Contains(n.set.current.Load().all, l.slave.id) && l.canJoin(time.Now()) {
		task.Notify(n.setWake)
	}
}

// wantedSet returns what the SyncStateSet should be, or nil if no change is needed. After a
// request without an answer it may be the current one: the controller then decides on both.
func (n *Node) wantedSet(began time.Time) []int64 {
	now, self := time.Now(), n.id.Load()
	ids := n.set.current.Load().ids
	want := make([]int64, 0, len(ids)+1)
	for _, id := range ids {
		l := n.linkOf(id)
		switch {
		case id == self:
		case l == nil && (now.Sub(began) < connectGrace && !n.wasSeen(id)):
		case l == nil, l.slave.learner, now.Sub(l.caughtUpAt(now)) > ms(n.cfg().HaMaxTimeSlaveNotCatchup):
			n.log.Warn("a slave leaves the SyncStateSet", "slave", id, "connected", l != nil)
			continue
		}
		want = append(want, id)
	}
	if l := n.nextToJoin(now, want); l != nil && (len(want) == len(ids) || l.joinRequestedAt.IsZero()) { // one that was refused must not keep others from leaving
		n.log.Info("a slave has caught up and joins the SyncStateSet", "slave", l.slave.id, "addr", l.addr)
		l.joinRequestedAt = now
		want = append(want, l.slave.id)
	}
	slices.Sort(want)
	if slices.Equal(want, ids) && !n.set.hasUndecided() {
		return nil
	}
	return want
}

// nextToJoin returns the slave that is to join the set, or nil. Slaves join one by one and take turns: the
// controller refuses a whole set because of one that it does not know or takes for dead.
func (n *Node) nextToJoin(now time.Time, set []int64) (next *link) {
	for _, l := range *n.links.Load() {
		if l.canJoin(now) && !slices.Contains(set, l.slave.id) && (next == nil || l.joinRequestedAt.Before(next.joinRequestedAt)) {
			next = l
		}
	}
	return next
}

// linkOf returns the link to a slave that is receiving the log, or nil.
func (n *Node) linkOf(id int64) *link {
	for _, l := range *n.links.Load() {
		if l.slave.id == id {
			return l
		}
	}
	return nil
}

// wasSeen reports whether a slave has reported since this node became master.
func (n *Node) wasSeen(id int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seenSlaves[id]
}
