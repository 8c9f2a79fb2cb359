package clients

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestNewerSubscriptionWins keeps the filter with the largest version.
func TestNewerSubscriptionWins(t *testing.T) {
	t.Parallel()

	g := &consumerGroup{subscriptions: map[string]*meta.Subscription{}}
	for _, tc := range []struct {
		version int64
		expr    string
		want    string
	}{{5, "A", "A"}, {4, "B", "A"}, {5, "C", "A"}, {6, "D", "D"}} {
		g.subscribe([]protocol.SubscriptionData{{Topic: "T", SubString: tc.expr, SubVersion: tc.version}})
		if got := g.subscriptions["T"].SubString; got != tc.want {
			t.Errorf("after version %d: %s, want %s", tc.version, got, tc.want)
		}
	}
}

// TestClientsForgotten: any producer of a group may be asked about a transaction, and nothing is left of
// connections that have ended.
func TestClientsForgotten(t *testing.T) {
	t.Parallel()

	c := newRegistry(time.Now, func(string, []*remoting.Conn) {})
	loading := map[*remoting.Conn]bool{}
	for _, id := range []string{"a", "b", "c"} {
		conn := &remoting.Conn{}
		loading[conn] = false
		for _, group := range []string{"g", "h"} {
			c.registerProducer(group, Member{ID: id, Conn: conn})
			c.register(Member{ID: id, Conn: conn}, &protocol.ConsumerData{GroupName: group}, 0, false, true)
		}
	}

	for range 1000 {
		loading[c.PickProducer("g", anyClient)] = true
	}

	for conn, was := range loading {
		if !was {
			t.Error("a producer is never asked")
		}

		c.unregister("h", conn, true)
		c.unregisterProducer("g", conn)
		if c.PickProducer("h", anyClient) == nil || len(c.ConsumerIDs("g")) == 0 {
			t.Error("a client has left more than it said")
		}

		c.removeConn(conn)
	}

	if n := len(c.consumers) + len(c.producers) + len(c.replies) + len(c.lastHeartbeat) + len(c.memberships); n > 0 {
		t.Errorf("%d entries are left", n)
	}
}

func anyClient(*Member) bool { return true }

func TestSubscriptionCacheLimit(t *testing.T) {
	t.Parallel()

	c := newRegistry(time.Now, nil)
	budget.Settings{MaxRequestMemory: budget.MinLimit}.BoundTables(&c.Memory)

	tag := strings.Repeat("x", maxCachedExpression)
	for i := range budget.MinLimit / len(tag) {
		if c.InlineSubscription(protocol.TopicGroup{Topic: "T", Group: strconv.Itoa(i)}, tag, "") == nil {
			t.Fatalf("subscription %d is rejected", i)
		}
	}

	if n := len(c.inline); n == 0 || n*len(tag) > budget.MinLimit/4 {
		t.Errorf("%d subscriptions are cached", n)
	}
}

// BenchmarkReconnect ends the connections of 10,000 consumers in 5,000 groups one after the other, and has each join again.
func BenchmarkReconnect(b *testing.B) {
	c := newRegistry(time.Now, func(string, []*remoting.Conn) {})
	join := func(i int) *remoting.Conn {
		conn := &remoting.Conn{}
		c.register(Member{ID: fmt.Sprint(i), Conn: conn}, &protocol.ConsumerData{GroupName: fmt.Sprint("group-", i/2)}, 0, false, true)
		return conn
	}

	conns := make([]*remoting.Conn, 10_000)
	for i := range conns {
		conns[i] = join(i)
	}

	for i := 0; b.Loop(); i = (i + 1) % len(conns) {
		c.removeConn(conns[i])
		conns[i] = join(i)
	}
}

// BenchmarkProducer chooses one of 1,000 producers to ask about a transaction.
func BenchmarkProducer(b *testing.B) {
	c := newRegistry(time.Now, func(string, []*remoting.Conn) {})
	for i := range 1000 {
		c.registerProducer("group", Member{ID: fmt.Sprint("client-", i), Conn: &remoting.Conn{}})
	}

	for b.Loop() {
		if c.PickProducer("group", anyClient) == nil {
			b.Fatal("nobody")
		}
	}
}
