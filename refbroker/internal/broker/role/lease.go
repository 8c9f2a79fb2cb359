package role

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
)

// Lease says until when the controllers cannot have elected another master.
//
// A controller takes a broker for dead after controllerHeartBeatTimeoutMills without a
// heartbeat. So after the leader of the controllers has answered a heartbeat, it elects
// nobody else before that time is over. But it may no longer be the leader. Therefore a
// majority of the controllers must also have answered: without them there is no new leader.
// The lease is a tenth shorter than the time, because clocks differ, and because a moment
// passes between the last look at the lease and the answer to a producer.
//
// If a master was frozen, its lease is over when it wakes up. If it is cut off, the lease
// runs out. In both cases it acknowledges no message that its successor may lack. When
// controllers answer again, the lease is in doubt until they have said once more who is
// master, because it may be another one.
//
// When the connection to a controller ends, that controller takes the broker for dead at
// once. Mostly it is the controller that has stopped, so the master continues. But it then
// acknowledges only messages that every possible successor has.
type Lease struct {
	disabled bool

	origin time.Time    // the zero of until, on the monotonic clock
	expiry atomic.Int64 // ns since began

	mu          sync.Mutex
	controllers int              // controllers
	grants      map[string]grant // by address
	doubtSince  time.Time        // since when the lease is in doubt; zero: it is not
	lostAt      time.Time        // when the connection to a controller ended last

	needsAllAcks atomic.Bool // the role was not confirmed since cut, so all replicas that may be elected must have a message
}

// grant is the last answer of a controller to a heartbeat.
type grant struct {
	expiry     time.Time // the controller elects nobody else before
	fromLeader bool
}

func newLease(cfg *config.Config) *Lease {
	return &Lease{disabled: !cfg.EnableControllerMode || !cfg.FenceWithoutControllers, origin: time.Now(), grants: map[string]grant{}}
}

// SetControllerCount is called with the number of controllers that are known. If DNS has found them, the highest
// number counts: one that DNS leaves out, because it is down, still belongs to them.
func (l *Lease) SetControllerCount(controllers int, byDNS bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if byDNS {
		controllers = max(l.controllers, controllers)
	}
	l.controllers = controllers
}

// Valid reports whether the broker may acknowledge, if it is master.
func (l *Lease) Valid() bool { return l.disabled || int64(time.Since(l.origin)) < l.expiry.Load() }

// BeforeHeartbeat is called before a heartbeat that gives the broker a time to live. It returns until
// when the lease holds if a controller answers it. If the setting has become shorter, the
// shorter time applies from this heartbeat on, even without an answer.
func (l *Lease) BeforeHeartbeat(life time.Duration) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	until := time.Now().Add(life * 9 / 10)
	for addr, v := range l.grants {
		if v.expiry.After(until) {
			l.grants[addr] = grant{until, v.fromLeader}
		}
	}
	l.expiry.Store(min(l.expiry.Load(), int64(until.Sub(l.origin))))
	return until
}

// ConnectionLost is called when the connection to a controller has ended.
func (l *Lease) ConnectionLost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostAt = time.Now()
	l.needsAllAcks.Store(!l.disabled)
}

// maxElectionTime is how long an election may take after a connection has ended. Before that,
// an answer about the master does not confirm the role.
const maxElectionTime = time.Second

// Grant is called when a controller has answered a heartbeat; until comes from sends. It reports
// whether the controllers have to be asked who is master.
func (l *Lease) Grant(addr string, until time.Time, leads bool) (ask bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants[addr] = grant{until, leads}
	if l.doubtSince.IsZero() && l.expiry.Load() > 0 && !l.Valid() {
		l.doubtSince = time.Now()
	}
	l.renew()
	return !l.doubtSince.IsZero() || l.needsAllAcks.Load()
}

// Confirm is called when the broker has the role that the controllers named. asked is
// when they were asked.
func (l *Lease) Confirm(asked time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if asked.Sub(l.lostAt) > maxElectionTime {
		l.needsAllAcks.Store(false)
	}
	if asked.After(l.doubtSince) {
		l.doubtSince = time.Time{}
		l.renew()
	}
}

func (l *Lease) renew() {
	if until, ok := l.quorumExpiry(); ok && l.doubtSince.IsZero() {
		l.expiry.Store(max(l.expiry.Load(), int64(until.Sub(l.origin))))
	}
}

// quorumExpiry returns until when, by their answers, neither the leader nor a majority of the
// controllers elects another master. It returns false if the leader or a majority has
// not answered.
func (l *Lease) quorumExpiry() (time.Time, bool) {
	var all []time.Time
	var leader time.Time
	for _, v := range l.grants {
		all = append(all, v.expiry)
		if v.fromLeader && v.expiry.After(leader) {
			leader = v.expiry
		}
	}
	majority := l.controllers/2 + 1
	if len(all) < majority || leader.IsZero() {
		return time.Time{}, false
	}
	slices.SortFunc(all, func(a, b time.Time) int { return b.Compare(a) })
	if t := all[majority-1]; t.Before(leader) {
		return t, true
	}
	return leader, true
}
