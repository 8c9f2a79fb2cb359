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

// syncSet is the SyncStateSet: the ids of the replicas that have everything that consumers
// have seen. The controller may elect any of them.
type syncSet struct {
	mu     sync.Mutex
	epoch  int32
	now    atomic.Pointer[members]
	asked  []int64 // the set that the controller is being asked for
	unsure []int64 // members of requests without an answer: the controller may yet agree to them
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

// show publishes the members. The caller holds mu.
func (s *syncSet) show(ids []int64) {
	s.now.Store(&members{ids: ids, all: union(ids, s.asked, s.unsure)})
}

// set stores the set that the controller has sent, unless it is older than the current one.
// Requests are for a change of one epoch: with the next one, those without an answer have failed.
func (s *syncSet) set(ids []int64, epoch int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch < s.epoch {
		return false
	}
	if epoch > s.epoch {
		s.unsure = nil
	}
	s.epoch = epoch
	s.show(union(ids))
	return true
}

// get returns the current set and its epoch.
func (s *syncSet) get() ([]int64, int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.now.Load().ids), s.epoch
}

// ask begins a request for the set want. Its members have to acknowledge too, until close.
func (s *syncSet) ask(want []int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = want
	s.show(s.now.Load().ids)
}

// Ends of a request.
const (
	notSent  = iota
	answered // the controller handles requests in turn, so it has also decided on earlier ones
	noAnswer
)

// close ends the request. Without an answer its members still have to acknowledge.
func (s *syncSet) close(end int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch end {
	case answered:
		s.unsure = nil
	case noAnswer:
		s.unsure = union(s.unsure, s.asked)
	}
	s.asked = nil
	s.show(s.now.Load().ids)
}

// doubtful reports whether the controller may yet agree to a request.
func (s *syncSet) doubtful() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsure != nil
}

// patience is how long a new master waits for members of the SyncStateSet to connect,
// before it removes them.
const patience = 3 * time.Second

// keepSet keeps the SyncStateSet up to date until stop is closed.
func (n *Node) keepSet(stop <-chan struct{}) {
	began := time.Now()
	timer := time.NewTimer(patience)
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
			if err := n.changeSet(want); err != nil {
				n.log.Warn("the SyncStateSet could not be changed", "wanted", want, "because", err)
				if !task.Sleep(stop, min(ms(n.cfg().CheckSyncStateSetPeriod), time.Second)) {
					return
				}
			}
			if n.set.doubtful() {
				wait = min(wait, time.Second) // messages may be waiting for a slave that has gone
			}
		}
		if grace := time.Until(began.Add(patience)); grace > 0 {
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
	for _, id := range n.set.now.Load().ids {
		if l := n.linkOf(id); l != nil {
			end := l.caughtUpAt(now).Add(ms(n.cfg().HaMaxTimeSlaveNotCatchup) + time.Millisecond)
			wait = min(wait, max(end.Sub(now), time.Millisecond))
		}
	}
	return wait
}

// changeSet asks the controller for another SyncStateSet. First it makes the members of both
// sets acknowledge, so a joining slave has every message acknowledged from then on. Then it
// waits until that slave also has all earlier messages, and sends the request.
func (n *Node) changeSet(want []int64) error {
	n.set.ask(want)
	n.confirm()
	end := n.st.MaxPhysical()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		missing := int64(-1)
		for _, id := range want {
			if id == n.id.Load() || slices.Contains(n.set.now.Load().ids, id) {
				continue
			}
			if l := n.linkOf(id); l == nil || l.ack.Load() < end {
				missing = id
			}
		}
		if missing < 0 {
			err := n.opt.AlterSyncStateSet(slices.Clone(want))
			end := noAnswer
			if err == nil || errors.Is(err, ErrRejected) {
				end = answered
			}
			n.endAsking(end)
			return err
		}
		if !n.leads.Load() || time.Since(began) > joinPatience {
			n.endAsking(notSent)
			return fmt.Errorf("slave %d fell behind again before it could join", missing)
		}
	}
}

// endAsking ends a request. Messages may have waited only for a slave that it was about.
func (n *Node) endAsking(end int) {
	n.set.close(end)
	n.confirm()
	n.acks.moved()
}

// joinPatience is how long changeSet waits for a joining slave to catch up.
const joinPatience = time.Second

// recent limits how far a slave may be behind when it joins.
const recent = time.Second

// joins reports whether a slave should join the SyncStateSet.
func (l *link) joins(now time.Time) bool {
	return !l.hello.learner && l.ack.Load() >= l.n.epochs.last().Start && now.Sub(l.caughtUpAt(now)) < recent
}

// reported handles a report of an auto-switch slave, after link.reported.
func (n *Node) reported(l *link) {
	n.confirm()
	if !slices.Contains(n.set.now.Load().all, l.hello.id) && l.joins(time.Now()) {
		task.Notify(n.setWake)
	}
}

// wantedSet returns what the SyncStateSet should be, or nil if no change is needed. After a
// request without an answer it may be the current one: the controller then decides on both.
func (n *Node) wantedSet(began time.Time) []int64 {
	now, self := time.Now(), n.id.Load()
	ids := n.set.now.Load().ids
	want := make([]int64, 0, len(ids)+1)
	for _, id := range ids {
		l := n.linkOf(id)
		switch {
		case id == self:
		case l == nil && (now.Sub(began) < patience && !n.wasMet(id)):
		case l == nil, l.hello.learner, now.Sub(l.caughtUpAt(now)) > ms(n.cfg().HaMaxTimeSlaveNotCatchup):
			n.log.Warn("a slave leaves the SyncStateSet", "slave", id, "connected", l != nil)
			continue
		}
		want = append(want, id)
	}
	if l := n.nextToJoin(now, want); l != nil && (len(want) == len(ids) || l.asked.IsZero()) { // one that was refused must not keep others from leaving
		n.log.Info("a slave has caught up and joins the SyncStateSet", "slave", l.hello.id, "addr", l.addr)
		l.asked = now
		want = append(want, l.hello.id)
	}
	slices.Sort(want)
	if slices.Equal(want, ids) && !n.set.doubtful() {
		return nil
	}
	return want
}

// nextToJoin returns the slave that is to join the set, or nil. Slaves join one by one and take turns: the
// controller refuses a whole set because of one that it does not know or takes for dead.
func (n *Node) nextToJoin(now time.Time, set []int64) (next *link) {
	for _, l := range *n.links.Load() {
		if l.joins(now) && !slices.Contains(set, l.hello.id) && (next == nil || l.asked.Before(next.asked)) {
			next = l
		}
	}
	return next
}

// linkOf returns the link to a slave that is receiving the log, or nil.
func (n *Node) linkOf(id int64) *link {
	for _, l := range *n.links.Load() {
		if l.hello.id == id {
			return l
		}
	}
	return nil
}

// wasMet reports whether a slave has reported since this node became master.
func (n *Node) wasMet(id int64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.met[id]
}
