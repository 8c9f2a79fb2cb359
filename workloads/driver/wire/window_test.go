package wire

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestCommitsAreNotReordered: brokers handle what one client sends side by side,
// so a member that leaves has its last commit wait for the response to the previous one.
func TestCommitsAreNotReordered(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	fill(f, 1, "")
	var commits atomic.Int32
	first := make(chan struct{})
	f.override(func(r *remoting.Request) bool {
		if r.Code != protocol.CodeUpdateConsumerOffset || get(r, "topic") != "orders" || number(r, "commitOffset") == 0 {
			return false
		}
		if commits.Add(1) == 1 {
			close(first)
		}
		return true // no response
	})

	b := &inbox{got: map[string]int{}}
	begun := time.Now()
	c := join(t, open(t, f), b, "one", "*")
	await(t, first)
	fill(f, 1, "")
	eventually.True(t, "both received", func() bool { return b.total() == 2 })
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()

	err := c.Close(ctx)
	alone := err != nil && strings.Contains(err.Error(), "previous commit is still outstanding") && commits.Load() == 1
	if !alone && time.Since(begun) < requestTimeout { // later the first one has been given up, and the next may leave
		t.Errorf("closed with %v after %d commits, want none after the outstanding one", err, commits.Load())
	}
}

// TestCommitIsRepeatedAfterFailedPull: a broker that crashes loses its latest offsets, also those of idle queues.
func TestCommitIsRepeatedAfterFailedPull(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	fill(f, 1, "")

	var commits atomic.Int32
	f.override(func(r *remoting.Request) bool {
		if r.Code == protocol.CodeUpdateConsumerOffset && get(r, "topic") == "orders" && number(r, "commitOffset") == 1 {
			commits.Add(1)
		}

		isIdlePull := r.Code == protocol.CodePullMessage && number(r, "queueOffset") == 1
		if isIdlePull {
			r.Error(protocol.RespSystemError, "restarting")
		}
		return isIdlePull
	})

	c := join(t, open(t, f), &inbox{got: map[string]int{}}, "one", "*")
	eventually.True(t, "a second commit of the same offset", func() bool { return commits.Load() > 1 })
	closeWithin(t, c)
}

// TestFirstCommitsAreLost: Java's broker may acknowledge and drop a group's first commits for a topic. The next member must still
// start after the messages that were handled.
func TestFirstCommitsAreLost(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4)
	fill(f, 100, "")
	var commits atomic.Int32
	f.override(func(r *remoting.Request) bool {
		lost := r.Code == protocol.CodeUpdateConsumerOffset && get(r, "topic") == "orders" && commits.Add(1) < 4
		if lost {
			f.ok(r)
		}
		return lost
	})

	b := &inbox{got: map[string]int{}}
	c := join(t, open(t, f), b, "one", "*")
	eventually.True(t, "all received", func() bool { return b.total() == 100 })
	closeWithin(t, c)

	for q := range 4 {
		if got := f.offset("cg", "orders", q); got != 25 {
			t.Errorf("committed offset of queue %d is %d, want 25", q, got)
		}
	}
}

// An offset that has not changed is committed again only to a new master.
func TestNewMasterGetsTheOffset(t *testing.T) {
	t.Parallel()

	p := newPuller(&consumer{ctx: t.Context()}, protocol.MessageQueue{}, replicaSet{0: "old"})
	p.located = true
	p.position = 45

	for _, master := range []string{"old", "new"} {
		p.setReplicas(replicaSet{0: master})
		next, done := p.beginCommit()
		if done == nil || next != (offsetCommit{master, 45}) {
			t.Fatalf("the %s master does not get offset 45: %v, begun=%t", master, next, done != nil)
		}

		p.endCommit(next, true, done)
		if _, done := p.beginCommit(); done != nil {
			t.Fatalf("the %s master gets the offset twice", master)
		}
	}
}

// TestIdleMeansProcessed: once the handlers of a queue are idle, a commit includes all
// messages that they have processed.
func TestIdleMeansProcessed(t *testing.T) {
	t.Parallel()

	c := &consumer{
		cfg: driver.ConsumerConfig{Group: "cg"}, topics: []string{"orders"}, ctx: t.Context(), strategy: consumeStrategy{
			prefetch: true,
		},
	}

	for round := range int64(3000) {
		p := newPuller(c, protocol.MessageQueue{Topic: "orders"}, nil)
		b := &pullBatch{puller: p, msgs: make([]protocol.Message, 1), next: round + 1}
		b.msgs[0].QueueOffset = round
		p.addToWindow(b)
		if !b.begin() {
			t.Fatal("the handler may not begin")
		}

		var wg sync.WaitGroup
		wg.Go(func() { b.end(0, nil) })

		for p.hasRunningHandlers() {
		}

		if at := p.processedOffset(); at != b.next {
			t.Fatalf("idle with everything before %d processed, want %d", at, b.next)
		}

		wg.Wait()
	}
}
