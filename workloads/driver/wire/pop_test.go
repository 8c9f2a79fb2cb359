package wire

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestPopFailover: a member pops from the new master although the old one froze with a
// pop outstanding. While there is no master, it keeps looking for one.
func TestPopFailover(t *testing.T) {
	t.Parallel()

	old := newFakeCluster(t)
	successor := newFakeCluster(t)
	old.addTopic("orders", 1)
	var masters atomic.Pointer[map[string]string]
	masters.Store(&map[string]string{"broker-a": old.addr})

	for _, f := range []*fakeCluster{old, successor} {
		f.override(func(r *remoting.Request) bool {
			switch r.Code {
			case protocol.CodeGetRouteInfoByTopic:
				replyRoute(r, *masters.Load())
			case protocol.CodePopMessage:
				r.Ignore()
			default:
				return false
			}

			return true
		})
	}

	begun := time.Now()
	c := joinAs(t, old, driver.ConsumerConfig{Mode: driver.Pop, Threads: 1, Handle: (&transcript{}).take})
	await(t, c.Ready())
	masters.Store(&map[string]string{"broker-a": successor.addr})
	driver.Notify(c.needRebalance)
	eventually.True(t, "the new master gets a pop", func() bool { return successor.count(protocol.CodePopMessage) > 0 })
	if took := time.Since(begun); took >= pullTimeout {
		t.Errorf("the new master got a pop after %s, when the first pop had ended", took)
	}

	masters.Store(&map[string]string{})
	driver.Notify(c.needRebalance)
	requested := old.count(protocol.CodeGetRouteInfoByTopic)
	eventually.True(t, "the route is polled", func() bool { return old.count(protocol.CodeGetRouteInfoByTopic) > requested+5 })
}

// TestPoppedMessagesExpire: a message that waited too long for a worker belongs to
// another member. The time that the pop itself waited does not count.
func TestPoppedMessagesExpire(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		b := &popBatch{
			popper: &popper{consumer: &consumer{cfg: driver.ConsumerConfig{Invisible: time.Second}}}, done: make(chan struct{}),
		}
		time.Sleep(pullSuspend)
		b.complete(&protocol.Command{Status: protocol.RespPullNotFound}, nil)

		for _, want := range []bool{true, false} {
			if got := b.begin(); got != want {
				t.Errorf("a message is handled: %v, want %v", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestFailedAckIsRepeated(t *testing.T) {
	t.Parallel()
	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	f.override(func(r *remoting.Request) bool {
		switch r.Code {
		case protocol.CodePopMessage:
			r.Ignore()
		case protocol.CodeAckMessage:
			r.Error(protocol.RespSystemError, "failed")
		default:
			return false
		}

		return true
	})
	c := joinAs(t, f, driver.ConsumerConfig{Mode: driver.Pop, Threads: 1, Handle: (&transcript{}).take})

	b := &popBatch{popper: &popper{consumer: c}, expires: time.Now().Add(time.Hour)}
	b.popper.addr.Store(&f.addr)
	b.reportResult(protocol.CodeAckMessage, new(protocol.PopInfo).AckHeader("orders", "g"))
	eventually.True(t, "a second ack", func() bool { return f.count(protocol.CodeAckMessage) > 1 })
}
