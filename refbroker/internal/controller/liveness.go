package controller

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// identity identifies a broker by its id and its address. The id alone is not enough, because a broker that was
// started with a copy of another's store has the same id.
type identity struct {
	cluster, name string
	id            int64
	addr          string
}

// Causes of a brokerLoss, as they appear in the log.
const (
	causeDisconnected     = "connection ended" // its process has exited; noticed within milliseconds
	causeHeartbeatTimeout = "no heartbeat"     // it is stalled or unreachable
)

// brokerLoss describes a broker that is no longer alive.
type brokerLoss struct {
	identity
	cause   string
	silent  time.Duration // since its last heartbeat
	at      time.Time
	timeout time.Duration // from its last heartbeat
}

// liveness tracks which brokers are alive (Java: BrokerHeartbeatManager). A broker is alive while its
// connection is open and its last heartbeat is not older than the timeout in that heartbeat. Brokers send
// heartbeats to all controllers, so a new leader knows at once who is alive.
type liveness struct {
	mu    sync.Mutex
	since time.Time // when this controller started, or became leader
	live  map[identity]*lastHeartbeat
	lost  map[identity]brokerLoss
}

type lastHeartbeat struct {
	conn *remoting.Conn
	last time.Time
	candidate
	timeout time.Duration
	other   *lastHeartbeat // the last one on another connection that is still open, or nil
}

func newLiveness() *liveness {
	return &liveness{since: time.Now(), live: map[identity]*lastHeartbeat{}, lost: map[identity]brokerLoss{}}
}

// recordHeartbeat records a heartbeat. appeared is true if the broker was not alive before it.
func (l *liveness) recordHeartbeat(h *protocol.BrokerHeartbeatRequestHeader, conn *remoting.Conn) (appeared bool) {
	who := identity{h.ClusterName, h.BrokerName, h.BrokerID, h.BrokerAddr}

	l.mu.Lock()
	defer l.mu.Unlock()

	p := l.live[who]
	if p == nil {
		p = &lastHeartbeat{}
		appeared = true
		// The strings are cloned, so that the table does not retain the header.
		l.live[identity{strings.Clone(who.cluster), strings.Clone(who.name), who.id, strings.Clone(who.addr)}] = p
		delete(l.lost, who)
	}

	other := p.other
	if !appeared && p.conn != conn {
		other = &lastHeartbeat{conn: p.conn, last: p.last, candidate: p.candidate, timeout: p.timeout}
	}

	*p = lastHeartbeat{
		conn:      conn,
		last:      time.Now(),
		timeout:   protocol.Millis(h.TimeoutMillis),
		other:     other,
		candidate: candidate{h.BrokerID, h.Epoch, h.MaxOffset, h.ElectionPriority},
	}
	return appeared
}

// removeConn removes and returns the brokers whose connection has closed, unless they have a recent heartbeat on another
// one. After a partition, the last heartbeat of a dead process and the end of its connection may arrive after the
// first heartbeat of its successor.
func (l *liveness) removeConn(conn *remoting.Conn) []brokerLoss {
	return l.remove(causeDisconnected, func(p *lastHeartbeat) bool {
		switch other := p.other; {
		case other == nil:
		case other.conn == conn:
			p.other = nil
		case p.conn == conn && time.Since(other.last) <= other.timeout:
			// p.last stays, because a lease may depend on it.
			p.conn = other.conn
			p.candidate = other.candidate
			p.other = nil
		}

		return p.conn == conn
	})
}

// expire removes and returns the brokers whose heartbeat has timed out.
func (l *liveness) expire() []brokerLoss {
	now := time.Now()
	return l.remove(causeHeartbeatTimeout, func(p *lastHeartbeat) bool { return now.Sub(p.last) > p.timeout })
}

func (l *liveness) remove(cause string, dead func(*lastHeartbeat) bool) []brokerLoss {
	now := time.Now()

	l.mu.Lock()
	defer l.mu.Unlock()

	var all []brokerLoss
	for who, p := range l.live {
		if dead(p) {
			lost := brokerLoss{who, cause, now.Sub(p.last), now, p.timeout}
			l.lost[who] = lost
			delete(l.live, who)
			all = append(all, lost)
		}
	}

	return all
}

// restartTimeouts is called when this controller becomes leader. A master's lease runs until the timeout of the
// last heartbeat that the old leader and a majority acknowledged. The new leader may have missed that
// heartbeat, so it starts all timeouts again. A connection that has just closed still counts at once. One that
// closed a timeout ago counts as silence, because the broker may have renewed its lease with the others since.
func (l *liveness) restartTimeouts() {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.since = time.Now()
	for _, p := range l.live {
		p.last = l.since
	}

	for who, lost := range l.lost {
		if l.since.Sub(lost.at) > lost.timeout {
			lost.cause = causeHeartbeatTimeout
			l.lost[who] = lost
		}
	}
}

// extendTimeouts gives brokers more time after this process was stalled and could not read their heartbeats.
func (l *liveness) extendTimeouts(pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.live {
		p.last = p.last.Add(pause)
	}
}

// alive returns the live replicas of a broker name, sorted by id. With recentOnly, it leaves out those whose
// last heartbeat is older than half their timeout.
func (l *liveness) alive(name string, s *syncStateInfo, recentOnly bool) []candidate {
	l.mu.Lock()
	defer l.mu.Unlock()

	var all []candidate
	for id := range s.Replicas {
		if p := l.live[s.identity(name, id)]; p != nil && !(recentOnly && time.Since(p.last) > p.timeout/2) {
			all = append(all, p.candidate)
		}
	}

	slices.SortFunc(all, func(a, b candidate) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// countByName returns how many replicas of each broker name are alive. The ids in the keys are 0.
func (l *liveness) countByName() map[identity]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[identity]int{}
	for who := range l.live {
		all[identity{cluster: who.cluster, name: who.name}]++
	}
	return all
}

func (l *liveness) isAlive(who identity) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.live[who] != nil
}

// defaultTimeout is Java's default heartbeat timeout. It applies to brokers from which this controller has
// never had a heartbeat.
const defaultTimeout = 10 * time.Second

// checkDead returns how a broker was lost, and whether it is known to be dead. A new leader first gives silent
// and unknown brokers one heartbeat timeout.
func (l *liveness) checkDead(who identity) (brokerLoss, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.live[who] != nil {
		return brokerLoss{}, false
	}

	now := time.Now()
	lost, seen := l.lost[who]
	if !seen {
		lost = brokerLoss{identity: who, cause: causeHeartbeatTimeout, silent: now.Sub(l.since), at: now, timeout: defaultTimeout}
	}

	return lost, lost.cause != causeHeartbeatTimeout || now.Sub(l.since) > lost.timeout
}

// mayBeAlive reports whether a broker is not known to be dead. After a restart of the controllers, a replica
// may register or request an election before the master has sent its next heartbeat. It must not replace that
// master, which may have messages that the replica lacks.
func (l *liveness) mayBeAlive(who identity) bool {
	_, dead := l.checkDead(who)
	return !dead
}
