package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// inbox is what the members of a group have received.
type inbox struct {
	mu   sync.Mutex
	got  map[string]int // member|body → times
	fail func(r *driver.Received) error
	last driver.Received
}

func (b *inbox) handler(member string) func(*driver.Received) error {
	return func(r *driver.Received) error {
		b.mu.Lock()
		defer b.mu.Unlock()

		b.last = *r

		if b.fail != nil {
			if err := b.fail(r); err != nil {
				return err
			}
		}

		b.got[member+"|"+string(r.Body)]++
		return nil
	}
}

func (b *inbox) total() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, k := range b.got {
		n += k
	}
	return n
}

func (b *inbox) member(name string) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for k := range b.got {
		if k[:len(name)+1] == name+"|" {
			n++
		}
	}
	return n
}

func join(t *testing.T, d *Driver, b *inbox, name, tags string) driver.Consumer {
	t.Helper()

	c, err := d.NewConsumer(t.Context(), driver.ConsumerConfig{
		Group: "cg", Instance: name, Topic: "orders", Tags: tags, Threads: 3, Handle: b.handler(name),
	})
	if err != nil {
		t.Fatal(err)
	}

	await(t, c.Ready())
	return c
}

func fill(f *fakeCluster, n int, properties string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range n {
		f.append("orders", i%len(f.topics["orders"].queues), protocol.Message{Body: []byte(fmt.Sprint("m", i)), Properties: properties})
	}
}

func TestConsumeFromTheFirst(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4).base = 100
	fill(f, 500, "KEYS\x01k9\x02TAGS\x01paid\x02")
	b := &inbox{got: map[string]int{}}
	c := join(t, open(t, f), b, "one", "*")
	eventually.True(t, "all received", func() bool { return b.total() == 500 })
	fill(f, 1, "")
	eventually.True(t, "a waiting pull is woken", func() bool { return b.total() == 501 })
	if b.last.Broker != "broker-a" || b.last.Offset != 225 || b.last.Attempt > 0 || time.Since(b.last.Stored) > time.Minute {
		t.Errorf("last received %+v", b.last)
	}

	closeWithin(t, c)

	for q, want := range []int64{226, 225, 225, 225} {
		if got := f.offset("cg", "orders", q); got != want {
			t.Errorf("committed offset of queue %d is %d, want %d", q, got, want)
		}
	}

	if len(f.groups["cg"]) != 0 {
		t.Error("the member is still in the group")
	}

	// The next one goes on where this one ended.
	fill(f, 4, "")
	c = join(t, open(t, f), b, "two", "*")
	eventually.True(t, "the rest received", func() bool { return b.total() == 505 })
	closeWithin(t, c)
}

func TestMembersShareTheQueues(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4)
	d := open(t, f)
	b := &inbox{got: map[string]int{}}
	one := join(t, d, b, "one", "*")
	two := join(t, d, b, "two", "*")
	eventually.True(t, "both own two queues", func() bool {
		return ownedQueues(one) == 2 && ownedQueues(two) == 2
	})

	fill(f, 400, "")
	eventually.True(t, "all received", func() bool { return b.total() == 400 })
	if b.member("one") != 200 || b.member("two") != 200 {
		t.Errorf("one got %d, two got %d", b.member("one"), b.member("two"))
	}

	closeWithin(t, two) // the broker tells the other at once
	eventually.True(t, "the survivor owns all", func() bool { return ownedQueues(one) == 4 })
	fill(f, 400, "")
	eventually.True(t, "all received", func() bool { return b.total() == 800 })
	closeWithin(t, one)
}

// TestMembersStartTogether: the first member takes no queue before the other one is there.
func TestMembersStartTogether(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4)
	d := open(t, f)
	start := func(name string) driver.Consumer {
		c, err := d.NewConsumer(t.Context(), driver.ConsumerConfig{
			Group: "cg", Instance: name, Topic: "orders", Together: 2, Handle: func(*driver.Received) error { return nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}

	one := start("one")
	eventually.True(t, "it has requested the members again", func() bool { return f.count(protocol.CodeGetConsumerListByGroup) > 1 })
	if n := ownedQueues(one); n > 0 && time.Since(one.(*consumer).started) < assemblyTimeout {
		t.Errorf("alone it owns %d queues", n)
	}

	two := start("two")
	await(t, one.Ready())
	await(t, two.Ready())
	eventually.True(t, "both own two queues", func() bool { return ownedQueues(one) == 2 && ownedQueues(two) == 2 })
	closeWithin(t, two)
	closeWithin(t, one)
}

// TestLostQueueStopsImmediately: messages that arrive after the queue went to another member
// are not handled, even if the goroutine that gives the queue away runs late.
func TestLostQueueStopsImmediately(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 4)
	c := join(t, open(t, f), &inbox{got: map[string]int{}}, "one", "*").(*consumer)
	had := c.pullers()
	c.updateAssignment(nil, nil)

	for _, p := range had {
		if !p.isStopped() {
			t.Errorf("%v goes on", p.queue)
		}
	}

	closeWithin(t, c)
}

// ownedQueues counts the queues of the topic itself.
func ownedQueues(c driver.Consumer) (n int) {
	for _, p := range c.(*consumer).pullers() {
		if p.queue.Topic == "orders" {
			n++
		}
	}
	return n
}

func TestTagsAreCheckedAgain(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	fill(f, 10, "TAGS\x01Aa\x02") // "Aa" and "BB" have the same hash
	fill(f, 5, "TAGS\x01BB\x02")
	b := &inbox{got: map[string]int{}}
	c := join(t, open(t, f), b, "one", "BB || other")
	eventually.True(t, "all looked at", func() bool {
		return c.(*consumer).pullers()[0].processedOffset() >= 15 || f.offset("cg", "orders", 0) == 15
	})

	if b.total() != 5 || b.last.Tag != "BB" {
		t.Errorf("received %d, last %+v", b.total(), b.last)
	}

	closeWithin(t, c)
	if got := f.offset("cg", "orders", 0); got != 15 {
		t.Errorf("committed %d, want 15", got)
	}
}

func TestFailedMessagesAreRetried(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 2)

	b := &inbox{got: map[string]int{}, fail: func(r *driver.Received) error {
		if r.Attempt == 0 && r.Offset%10 == 3 {
			return errors.New("not now")
		}
		return nil
	}}

	c := join(t, open(t, f), b, "one", "*")
	eventually.True(t, "the retry topic is read", func() bool { return len(c.(*consumer).pullers()) == 3 })
	begun := time.Now()
	fill(f, 100, "")
	eventually.True(t, "all received", func() bool { return b.member("one") == 100 })

	// A request that times out on a stalled machine is repeated.
	if n := f.count(protocol.CodeConsumerSendMsgBack); n < 10 ||
		((n > 10 || b.total() > 100) && time.Since(begun) < requestTimeout) {
		t.Errorf("%d sent back, want 10", n)
	}

	closeWithin(t, c)
	if got := f.offset("cg", "orders", 0); got != 50 {
		t.Errorf("committed %d, want 50: what was sent back is dealt with", got)
	}
}

func TestUnfinishedWorkIsNotCommitted(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 1)
	release := make(chan struct{})
	reached := make(chan struct{}, 1)
	b := &inbox{got: map[string]int{}}
	c, err := open(t, f).NewConsumer(t.Context(), driver.ConsumerConfig{
		Group: "cg", Instance: "one", Topic: "orders", Tags: "*", Threads: 2,
		Handle: func(r *driver.Received) error {
			if r.Offset == 7 {
				reached <- struct{}{}
				<-release
			}
			return b.handler("one")(r)
		},
	})
	if err != nil {
		t.Fatal(err)
	}

	await(t, c.Ready())
	fill(f, 20, "")
	await(t, reached)
	eventually.True(t, "the other worker did the rest", func() bool { return b.total() == 19 })
	eventually.True(t, "a commit", func() bool { return f.offset("cg", "orders", 0) == 7 })
	close(release)
	closeWithin(t, c)
	if got := f.offset("cg", "orders", 0); got != 20 {
		t.Errorf("committed %d at the end, want 20", got)
	}
}

// TestRestartOfTheBroker: the connection dies, the broker forgets its clients,
// and consuming goes on.
func TestRestartOfTheBroker(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 2)
	b := &inbox{got: map[string]int{}}
	c := join(t, open(t, f), b, "one", "*")
	fill(f, 10, "")
	eventually.True(t, "the first ten", func() bool { return b.total() == 10 })

	f.mu.Lock()
	clear(f.groups)
	f.waiting = nil
	f.mu.Unlock()

	for _, conn := range f.server.Conns() {
		conn.Close()
	}

	fill(f, 10, "")
	eventually.True(t, "the next ten", func() bool { return b.total() >= 20 })

	eventually.True(t, "membership again", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.groups["cg"]) == 1
	})

	closeWithin(t, c)
}

// TestFailover: the master freezes while a pull is outstanding. Then there is no master
// for a while, and then another broker is master. The consumer goes on there at once.
func TestFailover(t *testing.T) {
	t.Parallel()

	old := newFakeCluster(t)
	successor := newFakeCluster(t)
	for _, f := range []*fakeCluster{old, successor} {
		f.addTopic("orders", 1)
	}

	var masters atomic.Pointer[map[string]string]
	masters.Store(&map[string]string{"broker-a": old.addr})

	old.override(func(r *remoting.Request) bool { // it is the name server as well
		switch {
		case r.Code == protocol.CodeGetRouteInfoByTopic:
			replyRoute(r, *masters.Load())
		case (*masters.Load())["broker-a"] != old.addr: // it hangs
			r.Ignore()
		default:
			return false
		}

		return true
	})

	d := open(t, old)
	b := &inbox{got: map[string]int{}}
	c := join(t, d, b, "one", "*")
	fill(old, 3, "")
	eventually.True(t, "what the first master had", func() bool { return b.total() == 3 })
	fill(successor, 5, "") // it has a copy of the first three

	for _, now := range []map[string]string{nil, {"broker-a": successor.addr}} {
		masters.Store(&now)
		if _, err := d.nameServers.fetchRoute(t.Context(), "orders"); err != nil { // as a producer does whose send failed
			t.Fatal(err)
		}
	}

	eventually.True(t, "what the other master has", func() bool { return b.total() == 5 })
	closeWithin(t, c)
}

// TestNewMasterHasShorterLog: the log of the new master ends before messages that the old one
// delivered. A message that waits for a worker meanwhile is handled, though the master
// sets the member to an offset after it.
func TestNewMasterHasShorterLog(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	s := &transcript{}
	release := make(chan struct{})
	f.addTopic("orders", 1)
	fill(f, 20, "")
	var moved atomic.Bool
	f.override(func(r *remoting.Request) bool {
		if r.Code != protocol.CodePullMessage || number(r, "queueOffset") != 20 || moved.Swap(true) {
			return false
		}
		r.Reply(&protocol.Command{
			Status: protocol.RespPullOffsetMoved, Header: &protocol.PullMessageResponseHeader{NextBeginOffset: 10, MaxOffset: 10},
		})
		return true
	})

	free := sync.OnceFunc(func() { close(release) })
	defer free()

	c := joinAs(t, f, driver.ConsumerConfig{Threads: 1, Handle: func(r *driver.Received) error {
		<-release
		return s.take(r)
	}})

	eventually.True(t, "the queue goes on from another offset", func() bool {
		return slices.ContainsFunc(c.pullers(), func(p *puller) bool { return p.predecessor != nil })
	})

	free()
	eventually.True(t, "all are committed", func() bool { return f.offset("cg", "orders", 0) == 20 })
	got := s.all() // the first message may have been at work
	if want := numbers(0, 20); !slices.Equal(got[max(0, len(got)-20):], want) {
		t.Errorf("handled %q, want %q at the end", got, want)
	}
}

// TestSilentBroker: a frozen broker, perhaps only a slave, does not prevent a new
// member from joining.
func TestSilentBroker(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	silent := newFakeCluster(t)
	f.override(func(r *remoting.Request) bool {
		switch r.Code {
		case protocol.CodeGetRouteInfoByTopic:
			replyRoute(r, map[string]string{"broker-a": f.addr, "broker-b": silent.addr})
		case protocol.CodeCheckClientConfig:
			r.Reply(r.Response())
		default:
			return false
		}

		return true
	})

	silent.override(func(r *remoting.Request) bool {
		r.Ignore()
		return true
	})

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	c, err := open(t, f).NewConsumer(ctx, driver.ConsumerConfig{Group: "cg", Instance: "one", Topic: "orders", SQL: "a > 1"})
	if err != nil {
		t.Fatal(err)
	}

	cancel()
	_ = c.Close(ctx) // the silent broker does not respond
}

// TestMembersOfAllBrokers: a restarted broker knows only members that have sent a
// heartbeat since, and another broker hangs. A member that believed the first would
// take the queues of the others.
func TestMembersOfAllBrokers(t *testing.T) {
	t.Parallel()

	restarted := newFakeCluster(t)
	other := newFakeCluster(t)
	hangs := newFakeCluster(t)
	nobody := newFakeCluster(t)
	restarted.groups["cg"] = map[string]*remoting.Conn{"one": nil}
	other.groups["cg"] = map[string]*remoting.Conn{"two": nil, "one": nil}

	hangs.override(func(r *remoting.Request) bool {
		r.Ignore()
		return true
	})

	c := open(t, other).newConsumer(driver.ConsumerConfig{Group: "cg"})
	defer c.client.Close()

	var got []string
	var err error
	eventually.True(t, "both are known", func() bool { // a busy broker may respond after the timeout
		got, err = c.fetchMembers(t.Context(), []string{restarted.addr, hangs.addr, nobody.addr, other.addr})
		return len(got) > 1
	})

	if d := cmp.Diff([]string{"one", "two"}, got); d != "" || err != nil {
		t.Errorf("%v, members (-want +got):\n%s", err, d)
	}
	if got, err := c.fetchMembers(t.Context(), []string{nobody.addr}); err == nil {
		t.Errorf("a broker that knows nobody: %v", got)
	}
}

// TestHangingNameServer: when one name server hangs, there is time to try the others,
// and it is no longer tried first.
func TestHangingNameServer(t *testing.T) {
	t.Parallel()

	hangs := newFakeCluster(t)
	alive := newFakeCluster(t)
	alive.addTopic("orders", 2)

	hangs.override(func(r *remoting.Request) bool {
		r.Ignore()
		return true
	})

	names, err := newNameServers(&Options{NameServers: []string{hangs.addr, alive.addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer names.client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	if r, err := names.fetchRoute(ctx, "orders"); err != nil || len(r.readable) != 2 {
		t.Fatalf("%v, route %+v", err, r)
	}
	if first := names.list.Addresses()[names.next.Load()]; first != alive.addr {
		t.Errorf("the next request goes to %s first, want %s", first, alive.addr)
	}

	eventually.True(t, "the first request has arrived", func() bool { return hangs.count(protocol.CodeGetRouteInfoByTopic) > 0 })
	if n := hangs.count(protocol.CodeGetRouteInfoByTopic); n != 1 {
		t.Errorf("the hanging name server got %d requests", n)
	}
}

func TestAllocate(t *testing.T) {
	t.Parallel()

	queues := routedQueues("t", "b", "a", 8)
	for _, c := range []struct {
		members []string
		want    [][]int32
	}{
		{[]string{"a"}, [][]int32{{0, 1, 2, 3, 4, 5, 6, 7}}},
		{[]string{"a", "b"}, [][]int32{{0, 1, 2, 3}, {4, 5, 6, 7}}},
		{[]string{"a", "b", "c"}, [][]int32{{0, 1, 2}, {3, 4, 5}, {6, 7}}},
		{[]string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}, [][]int32{{0}, {1}, {2}, {3}, {4}, {5}, {6}, {7}, nil}},
	} {
		for i, me := range c.members {
			var got []int32
			for _, q := range allocateAveragely(queues, c.members, me) {
				got = append(got, q.QueueID)
			}
			if d := cmp.Diff(c.want[i], got); d != "" {
				t.Errorf("%v, %s (-want +got):\n%s", c.members, me, d)
			}
		}
	}

	if got := allocateAveragely(queues, []string{"a"}, "outsider"); got != nil {
		t.Errorf("a client outside the group gets %v", got)
	}
}
