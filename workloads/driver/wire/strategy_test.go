package wire

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// transcript is what a member handled, in order.
type transcript struct {
	mu  sync.Mutex
	got []string
}

func (s *transcript) take(r *driver.Received) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.got = append(s.got, string(r.Body))
	return nil
}

func (s *transcript) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.got)
}

func joinAs(t *testing.T, f *fakeCluster, cfg driver.ConsumerConfig) *consumer {
	t.Helper()

	cfg.Group = "cg"
	cfg.Instance = "one"
	cfg.Topic = "orders"
	c, err := open(t, f).NewConsumer(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeWithin(t, c) })
	return c.(*consumer)
}

func numbers(from, to int) (out []string) {
	for i := from; i < to; i++ {
		out = append(out, fmt.Sprint("m", i))
	}
	return out
}

// TestOrderlyWaitsForTheLock: nothing is pulled while another member has the
// queue, and at the end the queue is free.
func TestOrderlyWaitsForTheLock(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	s := &transcript{}
	f.addTopic("orders", 1)
	f.setLock("orders|0", "other")
	fill(f, 10, "")
	c := joinAs(t, f, driver.ConsumerConfig{Mode: driver.Orderly, Threads: 4, Handle: s.take})
	eventually.True(t, "the lock was requested again", func() bool { return f.count(protocol.CodeLockBatchMQ) > 2 })

	select {
	case <-c.Ready():
		t.Error("ready without the lock")
	default:
	}

	if got := s.all(); len(got) > 0 {
		t.Errorf("handled without the lock: %q", got)
	}

	f.setLock("orders|0", "")
	await(t, c.Ready())
	eventually.True(t, "all handled", func() bool { return len(s.all()) == 10 })
	closeWithin(t, c)
	if got := s.all(); !slices.Equal(got, numbers(0, 10)) {
		t.Errorf("handled %q", got)
	}
	if f.locks["orders|0"] != "" || f.offset("cg", "orders", 0) != 10 {
		t.Errorf("locked by %q, committed %d", f.locks["orders|0"], f.offset("cg", "orders", 0))
	}
}

// TestLocksOfAllBrokers: lock requests go to all brokers concurrently.
func TestLocksOfAllBrokers(t *testing.T) {
	t.Parallel()

	c := open(t, newFakeCluster(t)).newConsumer(driver.ConsumerConfig{Group: "cg", Topic: "orders", Mode: driver.Orderly})
	defer c.client.Close()

	all := make(chan struct{})
	left := atomic.Int32{}
	for range 2 {
		f := newFakeCluster(t)
		left.Add(1)

		f.override(func(*remoting.Request) bool {
			if left.Add(-1) == 0 {
				close(all)
			}
			select {
			case <-all:
			case <-t.Context().Done():
			}
			return false
		})

		q := protocol.MessageQueue{Topic: "orders", BrokerName: f.addr}
		c.owned[q] = newPuller(c, q, replicaSet{0: f.addr})
	}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	if err := c.lockAll(ctx); err != nil {
		t.Error(err)
	}
}

// TestLostLock: a queue whose lock another member has is given up. When it is taken
// again, it begins where the group is by then.
func TestLostLock(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	s := &transcript{}
	f.addTopic("orders", 1)
	c := joinAs(t, f, driver.ConsumerConfig{Mode: driver.Orderly, Threads: 4, Handle: s.take})
	await(t, c.Ready())
	fill(f, 5, "")
	eventually.True(t, "the first five", func() bool { return len(s.all()) == 5 })
	eventually.True(t, "their commit, which would overwrite the other member's", func() bool {
		return f.offset("cg", "orders", 0) == 5
	})
	f.setLock("orders|0", "other")
	eventually.True(t, "a lost lock is an error", func() bool { return c.lockAll(t.Context()) != nil })

	f.mu.Lock()
	f.offsets["cg|orders|0"] = 8 // the other did some
	f.mu.Unlock()

	fill(f, 5, "")
	f.setLock("orders|0", "")
	eventually.True(t, "the rest", func() bool { return len(s.all()) >= 7 })
	if got := s.all(); !slices.Equal(got[5:], []string{"m3", "m4"}) {
		t.Errorf("handled %q", got)
	}
}

// TestQueueReassignedDuringRelease: a member gets a queue back while a handler is still working on
// one of its messages. The queue waits for that handler, and the message is not handled
// twice.
func TestQueueReassignedDuringRelease(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	s := &transcript{}
	other := &transcript{}
	f.addTopic("orders", 2)
	release := make(chan struct{})
	reached := make(chan struct{}, 1)
	one := joinAs(t, f, driver.ConsumerConfig{Mode: driver.Orderly, Threads: 4, Handle: func(r *driver.Received) error {
		if string(r.Body) == "m1" {
			reached <- struct{}{}
			<-release
		}
		return s.take(r)
	}})

	await(t, one.Ready())
	fill(f, 10, "") // the odd ones are in queue 1
	await(t, reached)
	two, err := open(t, f).NewConsumer(t.Context(), driver.ConsumerConfig{
		Group: "cg", Instance: "two", Topic: "orders", Mode: driver.Orderly, Threads: 1, Handle: other.take,
	})
	if err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the queue is being given away", func() bool { return ownedQueues(one) == 1 })
	closeWithin(t, two)

	eventually.True(t, "the group is alone again", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.groups["cg"]) == 1
	})

	requested := f.count(protocol.CodeLockBatchMQ) // a rebalance ends with the locks
	driver.Notify(one.needRebalance)
	eventually.True(t, "the member has its share again", func() bool { return f.count(protocol.CodeLockBatchMQ) > requested })
	close(release)
	eventually.True(t, "all are handled", func() bool { return len(s.all()) >= 10 })

	var odd []string
	for _, body := range s.all() {
		if body[1]%2 == 1 {
			odd = append(odd, body)
		}
	}

	if want := []string{"m1", "m3", "m5", "m7", "m9"}; !slices.Equal(odd, want) || len(s.all()) != 10 || len(other.all()) != 0 {
		t.Errorf("queue 1 was handled as %q, all as %q, by the other %q", odd, s.all(), other.all())
	}

	eventually.True(t, "all are committed", func() bool { return f.offset("cg", "orders", 1) == 5 })
}

// TestResetByTheBroker: a queue goes on from the new offset at once, and messages that
// are being handled do not overwrite it with their commits.
func TestResetByTheBroker(t *testing.T) {
	t.Parallel()

	for _, mode := range []driver.Mode{driver.Push, driver.Orderly} {
		f := newFakeCluster(t)
		s := &transcript{}
		release := make(chan struct{})
		reached := make(chan struct{})
		f.addTopic("orders", 1)
		fill(f, 20, "")

		once := sync.OnceFunc(func() {
			close(reached)
			<-release
		})

		c := joinAs(t, f, driver.ConsumerConfig{Mode: mode, Threads: 1, Handle: func(r *driver.Received) error {
			if r.Offset == 9 {
				once()
			}
			return s.take(r)
		}})

		await(t, reached)
		conn := f.memberConn(c.id)
		body := protocol.ResetOffsetBody{OffsetTable: map[protocol.MessageQueue]int64{{Topic: "orders", BrokerName: "broker-a"}: 6}}
		for _, group := range []string{"other", "cg"} {
			if err := conn.Oneway(&protocol.Command{
				Code: protocol.CodeResetConsumerClientOffset, Fields: protocol.Fields{field("group", group)}, Body: protocol.Marshal(&body),
			}); err != nil {
				t.Fatal(err)
			}
		}

		eventually.True(t, "the new offset is committed", func() bool { return f.offset("cg", "orders", 0) == 6 })
		close(release)
		eventually.True(t, "the rest came again", func() bool { return len(s.all()) == 24 })
		closeWithin(t, c)
		if got, want := s.all(), append(numbers(0, 10), numbers(6, 20)...); !slices.Equal(got, want) {
			t.Errorf("mode %d handled %q, want %q", mode, got, want)
		}
		if at := f.offset("cg", "orders", 0); at != 20 {
			t.Errorf("mode %d committed %d at the end", mode, at)
		}
	}
}

func (f *fakeCluster) memberConn(id string) *remoting.Conn {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.groups["cg"][id]
}

func TestFromLast(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	s := &transcript{}
	f.addTopic("orders", 1)
	fill(f, 7, "")
	c := joinAs(t, f, driver.ConsumerConfig{FromLast: true, Threads: 1, Handle: s.take})
	await(t, c.Ready())
	fill(f, 1, "")
	eventually.True(t, "the new one", func() bool { return len(s.all()) > 0 })
	closeWithin(t, c)
	if at := f.offset("cg", "orders", 0); at != 8 || len(s.all()) != 1 {
		t.Errorf("committed %d, handled %q", at, s.all())
	}
}

// TestSQLIsChecked: an expression that the brokers cannot use is an error at once.
func TestSQLIsChecked(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)

	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeCheckClientConfig {
			r.Error(protocol.RespSystemError, "SQL92 is off")
			return true
		}
		return false
	})

	_, err := open(t, f).NewConsumer(t.Context(), driver.ConsumerConfig{Group: "cg", Instance: "one", Topic: "orders", SQL: "a > 1"})
	if err == nil || !strings.Contains(err.Error(), "SQL92 is off") {
		t.Errorf("error %v", err)
	}
}
