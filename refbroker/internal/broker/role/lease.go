package role

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
)

// Lease is the time during which the controllers cannot have elected another master.
//
// A controller considers a broker dead after controllerHeartBeatTimeoutMills without a heartbeat. So once the leader has
// responded to a heartbeat, the leader elects nobody else within that time. That controller may no longer be the leader, though,
// so a majority of the controllers must have responded too: no new leader can exist without them. The lease is a tenth shorter
// than the timeout, to allow for clock drift and for the time between checking the lease and responding to a producer.
//
// A frozen or partitioned master's lease expires, and it stops acknowledging. When the controllers respond
// again, the lease stays in doubt until they have confirmed who is master.
//
// A controller also considers a broker dead as soon as their connection closes. Usually the cause is that the controller has
// stopped, so the master continues, but acknowledges only messages that every possible successor has.
type Lease struct {
	disabled bool

	origin time.Time    // zero point of expiry, on the monotonic clock
	expiry atomic.Int64 // ns since origin

	mu          sync.Mutex
	controllers int
	grants      map[string]grant // by address
	doubtSince  time.Time        // zero if the lease is not in doubt
	lostAt      time.Time        // when a connection to a controller last closed

	needsAllAcks atomic.Bool // the role was not confirmed since lostAt
}

// grant is a controller's last response to a heartbeat.
type grant struct {
	expiry     time.Time // the controller elects nobody else before this
	fromLeader bool
}

func newLease(cfg *config.Config) *Lease {
	return &Lease{
		disabled: !cfg.EnableControllerMode || !cfg.FenceWithoutControllers,
		origin:   time.Now(),
		grants:   map[string]grant{},
	}
}

// SetControllerCount sets the number of controllers. With DNS the highest number seen counts, because DNS omits
// a controller that is down.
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

// BeforeHeartbeat must be called before a heartbeat is sent. life is the timeout that the heartbeat carries. The result is the
// expiry to pass to Grant. If the timeout has become shorter, the lease is shortened at once, even without a response.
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

// maxElectionTime is how long an election may take after a connection has closed. A response within this time does not confirm
// the role.
const maxElectionTime = time.Second

// Grant records a controller's response to a heartbeat; until comes from BeforeHeartbeat. It reports whether
// the role must be confirmed by querying the controllers.
func (l *Lease) Grant(addr string, until time.Time, fromLeader bool) (confirm bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.grants[addr] = grant{until, fromLeader}
	if l.doubtSince.IsZero() && l.expiry.Load() > 0 && !l.Valid() {
		l.doubtSince = time.Now()
	}
	l.renew()
	return !l.doubtSince.IsZero() || l.needsAllAcks.Load()
}

// Confirm records that the broker has the role that the controllers named in response to a query sent at the
// given time.
func (l *Lease) Confirm(sentAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if sentAt.Sub(l.lostAt) > maxElectionTime {
		l.needsAllAcks.Store(false)
	}
	if sentAt.After(l.doubtSince) {
		l.doubtSince = time.Time{}
		l.renew()
	}
}

func (l *Lease) renew() {
	if until, ok := l.quorumExpiry(); ok && l.doubtSince.IsZero() {
		l.expiry.Store(max(l.expiry.Load(), int64(until.Sub(l.origin))))
	}
}

// quorumExpiry returns the time until which neither the leader nor a majority of the controllers elects another
// master. It returns false unless the leader and a majority have responded.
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
