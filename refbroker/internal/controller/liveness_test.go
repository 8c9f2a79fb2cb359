package controller

import (
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Which brokers count as dead, and from when on a leader may act on it.
func TestLiveness(t *testing.T) {
	t.Parallel()

	beat := func(l *liveness, id int64, life time.Duration, conn *remoting.Conn) {
		l.recordHeartbeat(&protocol.BrokerHeartbeatRequestHeader{ClusterName: "c", BrokerName: "b", BrokerID: id,
			TimeoutMillis: life.Milliseconds()}, conn)
	}

	one := identity{"c", "b", 1, ""}
	two := identity{"c", "b", 2, ""}

	dead := func(t *testing.T, l *liveness, who identity, want bool) {
		t.Helper()
		if _, got := l.checkDead(who); got != want {
			t.Errorf("dead: %v, want %v", got, want)
		}
	}

	for name, f := range map[string]func(t *testing.T, l *liveness){
		"silence": func(t *testing.T, l *liveness) {
			beat(l, 1, 3*time.Second, nil)
			time.Sleep(3 * time.Second)
			if lost := l.expire(); len(lost) != 0 {
				t.Errorf("lost too early: %v", lost)
			}

			time.Sleep(time.Millisecond)
			if lost := l.expire(); len(lost) != 1 || lost[0].identity != one || lost[0].cause != causeHeartbeatTimeout {
				t.Errorf("lost %v", lost)
			}

			dead(t, l, one, true)
			beat(l, 1, 3*time.Second, nil)
			dead(t, l, one, false)
		},
		"never heard of": func(t *testing.T, l *liveness) {
			time.Sleep(defaultTimeout)
			dead(t, l, one, false)
			time.Sleep(time.Millisecond)
			dead(t, l, one, true)
		},
		"a new leader restarts the timeouts": func(t *testing.T, l *liveness) {
			beat(l, 1, 3*time.Second, nil)
			beat(l, 2, 4*time.Second, nil)
			time.Sleep(3*time.Second + time.Millisecond)
			l.expire()
			dead(t, l, one, true)
			l.restartTimeouts()
			dead(t, l, one, false)
			time.Sleep(3*time.Second + time.Millisecond)
			dead(t, l, one, true)
			if lost := l.expire(); len(lost) != 0 { // 4 s have passed since its heartbeat, not since there is a leader
				t.Errorf("lost %v", lost)
			}

			dead(t, l, two, false)
		},
		"a new leader believes what it saw": func(t *testing.T, l *liveness) {
			conn := new(remoting.Conn)
			beat(l, 1, time.Hour, conn)
			l.removeConn(conn)
			l.restartTimeouts()
			dead(t, l, one, true)
		},
		"a new leader does not trust an old disconnect": func(t *testing.T, l *liveness) {
			conn := new(remoting.Conn)
			beat(l, 1, 3*time.Second, conn)
			l.removeConn(conn)
			time.Sleep(time.Minute)
			l.restartTimeouts()
			dead(t, l, one, false)
			time.Sleep(3*time.Second + time.Millisecond)
			dead(t, l, one, true)
		},
		"a pause of the controller": func(t *testing.T, l *liveness) {
			beat(l, 1, 3*time.Second, nil)
			time.Sleep(time.Minute)
			l.extendTimeouts(time.Minute - time.Second)
			if lost := l.expire(); len(lost) != 0 {
				t.Errorf("lost %v", lost)
			}
		},
		"an old connection ends": func(t *testing.T, l *liveness) {
			old := new(remoting.Conn)
			now := new(remoting.Conn)
			beat(l, 1, time.Hour, old)
			beat(l, 1, time.Hour, now)
			if lost := l.removeConn(old); len(lost) != 0 {
				t.Errorf("lost %v", lost)
			}

			dead(t, l, one, false)
			l.removeConn(now)
			dead(t, l, one, true)
		},
		"an old connection ends after a late heartbeat": func(t *testing.T, l *liveness) {
			old := new(remoting.Conn)
			now := new(remoting.Conn)
			beat(l, 1, time.Hour, now)
			beat(l, 1, time.Hour, old)
			beat(l, 1, time.Hour, old)
			l.removeConn(old)
			dead(t, l, one, false)
			l.removeConn(now)
			dead(t, l, one, true)
		},
		"a silent connection keeps nobody alive": func(t *testing.T, l *liveness) {
			old := new(remoting.Conn)
			now := new(remoting.Conn)
			beat(l, 1, time.Second, old)
			beat(l, 1, time.Hour, now)
			time.Sleep(time.Second + time.Millisecond)
			l.removeConn(now)
			dead(t, l, one, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { f(t, newLiveness()) })
		})
	}
}

// TestLostTogether: a replica that was lost together with the master does not replace it, although
// its timeout is not over yet.
func TestLostTogether(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, nil)
	one := g.broker(1, 100)
	two := g.broker(2, 70)
	three := g.broker(3, 50)
	g.elect(1)
	g.sync(1, 2, 3)
	two.hang()

	// Once this request has a response, the last heartbeat has arrived.
	if _, err := two.client.Invoke(t.Context(), g.addr(0),
		&protocol.Command{Code: protocol.CodeControllerGetMetadataInfo}); err != nil {
		t.Fatal(err)
	}

	l := g.nodes[0].live

	l.mu.Lock()
	l.live[identity{"c", "b", 2, two.addr}].last = time.Now().Add(-long * 2 / 3)
	l.mu.Unlock()

	one.kill()
	if epoch := three.awaitMaster(3); epoch != 2 {
		t.Errorf("it leads in epoch %d, want 2", epoch)
	}
}

func TestHeartbeatWithoutTimeout(t *testing.T) {
	t.Parallel()
	var h protocol.BrokerHeartbeatRequestHeader
	_ = h.Decode(nil)
	if protocol.Millis(h.TimeoutMillis) != defaultTimeout {
		t.Errorf("the timeout is %d ms, want %s", h.TimeoutMillis, defaultTimeout)
	}
}
