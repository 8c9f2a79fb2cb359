package clientgo

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads/driver"
)

// clientLog writes lines about one queue as the client does.
type clientLog struct{ *behaviorWatch }

var loggedOrders = primitive.MessageQueue{Topic: "orders", BrokerName: "broker-a", QueueId: 3}

func (l clientLog) queue(msg, key string, value any) {
	l.observe(msg, map[string]any{rlog.LogKeyConsumerGroup: "g", rlog.LogKeyMessageQueue: loggedOrders.String(), key: value})
}

func (l clientLog) pull(msg string) {
	const request = "[ConsumerGroup: g, Topic: orders, MessageQueue: brokerName=broker-a, queueId=3, nextOffset=7]"
	l.observe(msg, map[string]any{rlog.LogKeyPullRequest: request})
}

func (l clientLog) takeQueue(isLocked bool) {
	l.queue(lockRequested, "lockOK", isLocked)
	if isLocked {
		l.queue(queueAdded, "", nil)
	} else {
		l.queue(queueNotLocked, "", nil)
	}
}

func TestBehaviors(t *testing.T) {
	t.Parallel()

	const s = time.Second
	of := func(kind, b driver.Behavior) driver.Behavior {
		b.Group = "g"
		b.What = kind.What
		b.Advice = kind.Advice
		return b
	}

	for _, c := range []struct {
		name   string
		happen func(clientLog)
		want   []driver.Behavior
	}{
		{"a lock expires, and the new owner pauses", func(l clientLog) {
			l.queue(queueRemoved, "", nil)
			for range 3 {
				l.takeQueue(false)
				time.Sleep(20 * s)
			}
			l.takeQueue(true)
			l.pull(pullNotLocked)
			time.Sleep(10 * s)
		}, []driver.Behavior{
			of(keepsLocks, driver.Behavior{Causes: 1, Wait: 60 * s, To: 60 * s}),
			of(pausesNewQueues, driver.Behavior{Causes: 1, Wait: 3 * s, From: 60 * s, To: 63 * s}),
		}},
		{"the lock is still held at the end, but by no member of this process", func(l clientLog) {
			l.takeQueue(false)
			time.Sleep(5 * s)
		}, []driver.Behavior{of(keepsLocks, driver.Behavior{Wait: 5 * s, To: 5 * s, IsWaiting: true})}},
		{"the broker is down", func(l clientLog) {
			l.queue(queueNotLocked, "", nil)
			l.observe(lockFailed, nil)
			l.takeQueue(false)
			l.pull(pullNotLocked)
			time.Sleep(5 * s)
		}, nil},
		{"a rewind", func(l clientLog) {
			time.Sleep(2 * s)
			l.pull(pullMoved)
			time.Sleep(18 * s)
			l.queue(queueAdded, "", nil)
			time.Sleep(s)
		}, []driver.Behavior{of(dropsMovedQueues, driver.Behavior{Causes: 1, Wait: 18 * s, From: 2 * s, To: 20 * s})}},
		{"a member loses a queue before it has committed", func(l clientLog) {
			l.queue(offsetCommitted, "offset", int64(90))
			l.recordLoss("g", map[primitive.MessageQueue]offsetRange{loggedOrders: {0, 99}, {Topic: "other"}: {50, 54}})
		}, []driver.Behavior{of(forgetsOffsets, driver.Behavior{Causes: 1, Repeats: 15})}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				l := clientLog{newBehaviorWatch()}
				c.happen(l)
				if diff := cmp.Diff(c.want, l.finish()); diff != "" {
					t.Errorf("(-want +got):\n%s", diff)
				}
			})
		})
	}
}
