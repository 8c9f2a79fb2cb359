//go:build e2e

package wire

import (
	"errors"
	"sync/atomic"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestSendBackFails: a message that cannot be sent back is handled again, and
// nothing is committed over it meanwhile.
func TestSendBackFails(t *testing.T) {
	t.Parallel()
	testSendBack(t, sendBackTries, func(r *remoting.Request) { r.Error(protocol.RespSystemError, "no") })
}

// The broker may have stored the retry, so the request is not repeated.
func TestSendBackTimesOut(t *testing.T) {
	t.Parallel()
	testSendBack(t, 1, func(*remoting.Request) {})
}

func testSendBack(t *testing.T, wantRequests int64, respond func(*remoting.Request)) {
	var requests atomic.Int64
	f := newFakeCluster(t)
	s := &transcript{}
	f.addTopic("orders", 1)
	fill(f, 3, "")

	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeConsumerSendMsgBack {
			requests.Add(1)
			respond(r)
			return true
		}
		return false
	})

	attempts := make(chan int, 10)
	joinAs(t, f, driver.ConsumerConfig{Threads: 2, Handle: func(r *driver.Received) error {
		if r.Offset == 1 {
			attempts <- r.Attempt
			if r.Attempt == 0 {
				return errors.New("not now")
			}
		}
		return s.take(r)
	}})

	if first := await(t, attempts); first != 0 {
		t.Errorf("first attempt is called %d", first)
	}
	if second := await(t, attempts); second != 1 {
		t.Errorf("second attempt is called %d", second)
	}

	eventually.True(t, "all committed", func() bool { return f.offset("cg", "orders", 0) == 3 })
	if got := requests.Load(); got != wantRequests {
		t.Errorf("%d requests, want %d", got, wantRequests)
	}
}
