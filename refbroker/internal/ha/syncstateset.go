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

// syncStateSet holds the IDs of the replicas that have everything that consumers have seen. The controller may
// elect any of them.
type syncStateSet struct {
	mu        sync.Mutex
	epoch     int32
	current   atomic.Pointer[members]
	requested []int64 // the set in the running request
	undecided []int64 // members of requests without a response, which the controller may still apply
}

// members is an immutable snapshot of the set.
type members struct {
	ids []int64 // as sent by the controller
	all []int64 // including requested and undecided members; all of them must acknowledge
}

func union(sets ...[]int64) []int64 {
	all := slices.Concat(sets...)
	slices.Sort(all)
	return slices.Compact(all)
}

// publish stores a new snapshot. The caller holds mu.
func (s *syncStateSet) publish(ids []int64) {
	s.current.Store(&members{ids: ids, all: union(ids, s.requested, s.undecided)})
}

// set stores the controller's set, unless it is older than the current one. A request applies to one epoch, so
// a new epoch means that all undecided requests have failed.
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

func (s *syncStateSet) get() ([]int64, int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.current.Load().ids), s.epoch
}

// beginRequest makes the members of want acknowledge too, until endRequest.
func (s *syncStateSet) beginRequest(want []int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requested = want
	s.publish(s.current.Load().ids)
}

// Outcomes of a request.
const (
	notSent   = iota
	responded // the controller handles requests in order, so earlier ones are decided too
	noResponse
)

// endRequest ends the running request. Without a response, its members must keep acknowledging.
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

// hasUndecided reports whether the controller may still apply an earlier request.
func (s *syncStateSet) hasUndecided() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.undecided != nil
}

// connectGrace is how long a new master waits for members of the SyncStateSet to connect before it removes
// them.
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
			if !n.alterSetOrPause(want, stop) {
				return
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

// alterSetOrPause requests a set, and pauses after a failure so that the loop does not flood the controller. It returns false if
// stop was closed during the pause.
func (n *Node) alterSetOrPause(want []int64, stop <-chan struct{}) bool {
	err := n.alterSet(want)
	if err == nil {
		return true
	}

	n.log.Warn("the SyncStateSet could not be changed", "wanted", want, "because", err)
	return task.Sleep(stop, min(ms(n.cfg().CheckSyncStateSetPeriod), time.Second))
}

// nextCheck returns the delay until the next check of the SyncStateSet. With allAckInSyncStateSet a stalled
// member blocks all acknowledgements, so the check runs as soon as a member's haMaxTimeSlaveNotCatchup is over.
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

// alterSet requests a new SyncStateSet from the controller. It first makes the members of both sets
// acknowledge, so that a joining slave has every message acknowledged from then on. It then waits until that
// slave also has all earlier messages, and sends the request.
func (n *Node) alterSet(want []int64) error {
	n.set.beginRequest(want)
	n.updateConfirmOffset()

	end := n.store.MaxPhysical()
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

// endAlterRequest ends a request, and completes messages that waited only for its members.
func (n *Node) endAlterRequest(end int) {
	n.set.endRequest(end)
	n.updateConfirmOffset()
	n.acks.completeAcked()
}

// joinTimeout is how long alterSet waits for a joining slave to catch up.
const joinTimeout = time.Second

// maxJoinLag is how far a slave may be behind when it joins.
const maxJoinLag = time.Second

// canJoin reports whether a slave qualifies for the SyncStateSet.
func (l *link) canJoin(now time.Time) bool {
	return !l.slave.learner && l.ack.Load() >= l.node.epochs.last().Start && now.Sub(l.caughtUpAt(now)) < maxJoinLag
}

// onSlaveReport updates the auto-switch state after link.recordAck.
func (n *Node) onSlaveReport(l *link) {
	n.updateConfirmOffset()
	if !slices.Contains(n.set.current.Load().all, l.slave.id) && l.canJoin(time.Now()) {
		task.Notify(n.setWake)
	}
}

// wantedSet returns the desired SyncStateSet, or nil if no request is needed. While a request is undecided it
// may return the current set, which makes the controller decide both.
func (n *Node) wantedSet(began time.Time) []int64 {
	now := time.Now()
	self := n.id.Load()
	ids := n.set.current.Load().ids
	want := make([]int64, 0, len(ids)+1)
	for _, id := range ids {
		l := n.linkOf(id)
		switch {
		case id == self:
		case l == nil && now.Sub(began) < connectGrace && !n.wasSeen(id): // it may still be looking for the new master
		case l == nil, l.slave.learner, now.Sub(l.caughtUpAt(now)) > ms(n.cfg().HaMaxTimeSlaveNotCatchup):
			n.log.Warn("a slave leaves the SyncStateSet", "slave", id, "connected", l != nil)
			continue
		}

		want = append(want, id)
	}

	// A join that was rejected before must not block a removal.
	removesMember := len(want) != len(ids)
	if l := n.nextToJoin(now, want); l != nil && (!removesMember || l.joinRequestedAt.IsZero()) {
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

// nextToJoin returns the next slave to add to the set, or nil. Slaves join one at a time, round robin, because
// the controller rejects a whole set if it does not know one member or considers it dead.
func (n *Node) nextToJoin(now time.Time, set []int64) (next *link) {
	for _, l := range *n.links.Load() {
		if !l.canJoin(now) || slices.Contains(set, l.slave.id) {
			continue
		}
		if next == nil || l.joinRequestedAt.Before(next.joinRequestedAt) {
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
