package proxy

import (
	"context"
	"errors"
	"io"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/protocol"
)

func TestCache(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var started int
		var failure error
		c := cache[int]{
			fetch: func(context.Context, string) (int, error) {
				started++
				return started, failure
			},
			isNotFound: func(err error) bool { return errors.Is(err, io.EOF) },
			spawn:      func(f func()) { go f() },
			refresh:    20 * time.Second, expire: time.Minute, maxEntries: 2,
		}

		want := func(name string, value int) {
			t.Helper()
			if got, err := c.get(t.Context(), name); got != value || err != nil {
				t.Errorf("%s is %d, %v, want %d", name, got, err, value)
			}
			synctest.Wait()
		}

		want("a", 1)
		want("a", 1)
		time.Sleep(21 * time.Second)
		want("a", 1) // and starts a refresh
		want("a", 2)
		time.Sleep(time.Minute + time.Second)
		want("a", 3)
		failure = errors.New("no")
		time.Sleep(21 * time.Second)
		want("a", 3)
		want("a", 3)
		failure = io.EOF
		time.Sleep(21 * time.Second)
		want("a", 3)
		if _, err := c.get(t.Context(), "a"); !errors.Is(err, io.EOF) {
			t.Errorf("what is gone: %v", err)
		}

		failure = nil

		for i, name := range []string{"a", "b", "c", "d"} {
			want(name, started+1)
			if len(c.entries) > 2 {
				t.Errorf("%d entries after %d names", len(c.entries), i+1)
			}
		}

		failure = errors.New("no")
		c.refreshAsync("d")
		synctest.Wait()
		want("d", started-1) // the old value, because the refresh failed
		failure = nil
		c.refreshAsync("d")
		synctest.Wait()
		want("d", started)
	})
}

// Decoded strings point into their frames, which may be large. The proxy keeps only copies.
func TestNoFrameIsKept(t *testing.T) {
	t.Parallel()

	frame, err := protocol.AppendCommand(nil,
		&protocol.Command{Fields: protocol.Fields{{Key: "topic", Value: "T"}, {Key: "extraInfo", Value: "0 0 0 0 0 b 0 7"}}},
		protocol.MaxFrame)
	if err != nil {
		t.Fatal(err)
	}

	var cmd protocol.Command
	if err := protocol.DecodeCommand(frame[4:], &cmd); err != nil {
		t.Fatal(err)
	}

	topic := cmd.Fields[0].Value
	popped, err := protocol.ParsePopInfo(cmd.Fields[1].Value)
	if err != nil {
		t.Fatal(err)
	}

	names := cache[int]{
		fetch: func(context.Context, string) (int, error) { return 5, nil }, spawn: func(f func()) { go f() },
		refresh: time.Hour, expire: time.Hour, maxEntries: 2,
	}
	if n, err := names.get(t.Context(), topic); n != 5 || err != nil {
		t.Errorf("%d, %v", n, err)
	}

	halves := halfMessages{ttl: time.Hour, maxPerTransaction: 1}
	halves.add(halfKey{topic, topic}, halfMessage{broker: popped.BrokerName})
	var c clients
	c.hold(&popRequest{caller: caller{id: "c"}}, []poppedMessage{{handle: receiptHandle{PopInfo: popped}}})
	clear(frame)
	if names.entries["T"] == nil {
		t.Error("the cache keeps a frame")
	}
	if h, found := halves.take(halfKey{"T", "T"}); !found || h.broker != "b" {
		t.Errorf("a half message keeps a frame: %+v", h)
	}
	if one := c.findHeld("c", heldKey{broker: "b", offset: 7}); one == nil || one.handle.BrokerName != "b" {
		t.Errorf("a message in a client's hands keeps a frame: %+v", one)
	}
}

// A strict cache returns no old value if there is a newer one. Nonexistent names expire, and do not evict
// others.
func TestStrictCache(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var started int
		var failure error
		c := cache[int]{
			fetch: func(_ context.Context, name string) (int, error) {
				started++
				if name != "a" && name != "b" {
					return 0, io.EOF
				}
				return started, failure
			},
			isNotFound: func(err error) bool { return errors.Is(err, io.EOF) },
			spawn:      func(f func()) { go f() },
			refresh:    20 * time.Second, expire: time.Minute, maxEntries: 2, strict: true, negativeTTL: 3 * time.Second,
		}

		want := func(name string, value int, why error) {
			t.Helper()
			if got, err := c.get(t.Context(), name); (err == nil && got != value) || !errors.Is(err, why) {
				t.Errorf("%s is %d, %v, want %d, %v", name, got, err, value, why)
			}
			synctest.Wait()
		}

		strangers := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.valueless)
		}

		want("a", 1, nil)
		time.Sleep(11 * time.Second)
		want("a", 1, nil) // and starts a refresh
		want("a", 2, nil)
		time.Sleep(21 * time.Second)
		want("a", 3, nil)
		failure = errors.New("no response")
		time.Sleep(21 * time.Second)
		want("a", 3, nil)
		failure = nil
		want("b", 5, nil)

		for i := range 2 * maxNegativeEntries {
			want(strconv.Itoa(i), 0, io.EOF)
		}

		before := started
		want("0", 0, io.EOF)
		want("a", 3, nil)
		want("b", 5, nil)
		if n := strangers(); started != before || n != maxNegativeEntries {
			t.Errorf("asked %d times again; %d strangers", started-before, n)
		}

		time.Sleep(4 * time.Second)
		if n := strangers(); n > 0 {
			t.Errorf("%d strangers stay", n)
		}

		failure = io.EOF
		time.Sleep(21 * time.Second)
		want("a", 0, io.EOF) // evicted at once
	})
}

// BenchmarkFullCache looks up names that are not in a full cache.
func BenchmarkFullCache(b *testing.B) {
	c := cache[int]{
		fetch: func(context.Context, string) (int, error) { return 0, nil },
		spawn: func(f func()) { go f() }, refresh: time.Hour, expire: time.Hour, maxEntries: 20_000,
	}
	get := func(name int) {
		if _, err := c.get(b.Context(), strconv.Itoa(name)); err != nil {
			b.Fatal(err)
		}
	}
	for name := range c.maxEntries {
		get(name)
	}

	for name := c.maxEntries; b.Loop(); name++ {
		get(name)
	}
}
