package clients

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

// TestLockExpiry lets a lock pass to another client when it was not renewed.
func TestLockExpiry(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		l := newQueueLocks(time.Now)
		q := []protocol.MessageQueue{{Topic: "T", BrokerName: "b", QueueID: 0}, {Topic: "T", BrokerName: "b", QueueID: 1}}

		steps := []struct {
			after  time.Duration
			client string
			want   int
		}{
			{0, "a", 2}, {0, "b", 0}, {59 * time.Second, "a", 2}, {59 * time.Second, "b", 0}, {2 * time.Second, "b", 2}, {0, "a", 0},
		}

		for i, s := range steps {
			time.Sleep(s.after)
			if got, _ := l.lock("g", s.client, q); len(got) != s.want {
				t.Errorf("step %d: %s holds %d queues, want %d", i, s.client, len(got), s.want)
			}
		}

		if !l.HasLocks("g") || l.HasLocks("h") {
			t.Error("held is wrong")
		}

		l.unlock("g", "a", q) // not a's
		if got, _ := l.lock("g", "a", q); len(got) != 0 {
			t.Error("another's lock was given back")
		}

		l.unlock("g", "b", q)
		if got, _ := l.lock("g", "a", q); len(got) != 2 {
			t.Error("locks were not given back")
		}

		time.Sleep(LockTTL + time.Second)
		if l.HasLocks("g") {
			t.Error("expired locks are held")
		}
	})
}

func TestLockLimit(t *testing.T) {
	t.Parallel()

	now := time.Unix(1000, 0)
	l := newQueueLocks(func() time.Time { return now })
	budget.Settings{MaxRequestMemory: 64 << 20}.BoundTables(&l.Memory)

	queues := make([]protocol.MessageQueue, 10_000)
	for i := range queues {
		queues[i] = protocol.MessageQueue{Topic: "an-ordinary-topic-name", BrokerName: "broker-a", QueueID: int32(i)}
	}

	const client = "192.168.100.100@12345#1234567890123456"
	for i := range 10 {
		if got, err := l.lock(strconv.Itoa(i), client, queues); err != nil || len(got) != len(queues) {
			t.Fatalf("group %d: %d locks, %v", i, len(got), err)
		}
	}

	long := strings.Repeat("x", 1<<20)
	if got, err := l.lock("abuser", long, queues); !errors.Is(err, budget.ErrTablesFull) || len(got) > 32 {
		t.Fatalf("long client id: %d locks, %v", len(got), err)
	}
	if _, err := l.lock("late", client, queues); !errors.Is(err, budget.ErrTablesFull) {
		t.Fatalf("full table: %v", err)
	}

	now = now.Add(LockTTL)
	if got, err := l.lock("0", client, queues); err != nil || len(got) != len(queues) {
		t.Fatalf("renewal in a full table: %d locks, %v", len(got), err)
	}

	now = now.Add(lockSweepInterval)
	if _, err := l.lock("late", client, queues); err != nil || len(l.groups) != 2 || !l.HasLocks("0") {
		t.Fatalf("after expiry: %d groups, %v", len(l.groups), err)
	}
}
