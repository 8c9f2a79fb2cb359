package remoting

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// batchOf adds an echo for each of the bodies to b. The results go to responses.
func batchOf(t *testing.T, b *Batch, responses chan string, bodies ...string) {
	t.Helper()

	for _, body := range bodies {
		err := b.Go(&protocol.Command{Code: codeInline, Body: []byte(body)}, func(resp *protocol.Command, err error) {
			switch {
			case errors.Is(err, ErrTooMany):
				responses <- body + ": too many"
			case errors.Is(err, ErrConnect):
				responses <- body + ": cannot connect"
			case err != nil:
				responses <- body + ": " + err.Error()
			default:
				responses <- string(resp.Body)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func expect(t *testing.T, responses chan string, want ...string) {
	t.Helper()

	for _, w := range want {
		select {
		case got := <-responses:
			if got != w {
				t.Errorf("response %q, want %q", got, w)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no response, want %q", w)
		}
	}

	if len(responses) > 0 {
		t.Errorf("one more response: %q", <-responses)
	}
}

// Batched calls wait for Release and complete in order, repeatedly, alongside single calls.
func TestBatch(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b := g.client.Batch(g.addr, time.Minute)
	responses := make(chan string, 100)
	b.Release() // an empty batch

	for round := range 50 {
		var bodies []string
		for i := range 1 + round%7 {
			bodies = append(bodies, fmt.Sprint(round, " ", i, strings.Repeat("x", round*i)))
		}

		batchOf(t, b, responses, bodies...)
		g.mustEcho("alone")
		expect(t, responses)
		b.Release()
		expect(t, responses, bodies...)
	}
}

// TestFullBatchIsSentWithoutRelease: a large batch is sent before Release.
func TestFullBatchIsSentWithoutRelease(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b := g.client.Batch(g.addr, time.Minute)
	responses := make(chan string, 100)
	large := strings.Repeat("x", maxBatchBytes)
	batchOf(t, b, responses, "small", large)
	expect(t, responses, "small", large)

	err := b.Go(&protocol.Command{Body: make([]byte, protocol.MaxFrame)}, func(*protocol.Command, error) {
		t.Error("done was called")
	})
	if !errors.Is(err, protocol.ErrFrameTooLarge) {
		t.Errorf("a frame that is too large: %v", err)
	}

	batchOf(t, b, responses, "after it")
	b.Release()
	expect(t, responses, "after it")
}

// TestPartialBatch: if a batch has more calls than may be in flight, only the first ones are sent.
func TestPartialBatch(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{MaxInFlight: 2}, nil)
	b := g.client.Batch(g.addr, time.Minute)
	responses := make(chan string, 100)
	for range 3 {
		batchOf(t, b, responses, "a", "b", "c")
		b.Release()

		got := map[string]int{}
		for range 3 {
			got[<-responses]++
		}

		if got["a"] != 1 || got["b"] != 1 || got["c: too many"] != 1 {
			t.Errorf("responses %v", got)
		}
	}
}

// TestBatchWithoutConnection: if the connection has ended before the batch, a new one is
// made. If that fails, nothing was sent.
func TestBatchWithoutConnection(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b := g.client.Batch(g.addr, time.Minute)
	responses := make(chan string, 100)
	g.mustEcho("connected")
	c, err := g.client.Conn(g.addr)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	batchOf(t, b, responses, "a", "b")
	b.Release()
	expect(t, responses, "a", "b")

	dead := g.client.Batch("127.0.0.1:1", time.Minute) // where no test listens
	// While it dials, and when that has failed.
	for range 2 {
		batchOf(t, dead, responses, "a", "b")
		dead.Release()
		expect(t, responses, "a: cannot connect", "b: cannot connect")
	}
	g.client.Close()
	batchOf(t, b, responses, "a")
	b.Release()
	expect(t, responses, "a: cannot connect")
}

// Responses that are read together go to their calls, and are ignored if a call has timed out.
func TestLateResponses(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	responses := make(chan string, 100)
	call := func(body string, timeout time.Duration) *Request {
		err := g.client.GoTimeout(g.addr, &protocol.Command{Code: codeLater, Body: []byte(body)}, timeout,
			func(resp *protocol.Command, err error) {
				if err != nil {
					responses <- body + " late"
					return
				}
				responses <- string(resp.Body)
			})
		if err != nil {
			t.Fatal(err)
		}

		return <-g.later
	}
	for range 10 {
		late := call("a", time.Millisecond)
		first := call("b", time.Minute)
		second := call("c", time.Minute)
		expect(t, responses, "a late")
		for _, r := range []*Request{late, first, second} {
			echo(r)
		}
		expect(t, responses, "b", "c")
	}
}

// A backlog of requests is written in order, and no buffer grows with it.
func TestBacklogIsQueuedInChunks(t *testing.T) {
	t.Parallel()

	const requests = 100
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	responses := make(chan string, requests)
	batched := func(client *Client, body string) {
		b := client.Batch(g.addr, time.Minute)
		batchOf(t, b, responses, body)
		b.Release()
	}

	single := func(client *Client, body string) {
		err := client.GoTimeout(g.addr, &protocol.Command{Code: codeInline, Body: []byte(body)}, time.Minute,
			func(resp *protocol.Command, err error) {
				if err != nil {
					responses <- err.Error()
					return
				}
				responses <- string(resp.Body)
			})
		if err != nil {
			t.Fatal(err)
		}
	}
	for round, send := range []func(*Client, string){batched, single, batched} { // later rounds reuse the chunks
		client := NewClient(ClientOptions{Log: quiet(), DialTimeout: time.Minute})
		t.Cleanup(client.Close)
		conn, err := client.Conn(g.addr)
		if err != nil {
			t.Fatal(err)
		}

		conn.mu.Lock()
		conn.output.writing = true // as if a write were blocked
		conn.mu.Unlock()

		var bodies []string
		for i := range requests {
			bodies = append(bodies, strings.Repeat(fmt.Sprintf("%d-%02d", round, i), 10_000))
			send(client, bodies[i])
		}

		conn.mu.Lock()
		if size := cap(conn.output.buf); size > chunkSize {
			t.Errorf("round %d: the buffer has grown to %d bytes", round, size)
		}

		conn.output.writing = false
		conn.flushSoon(false)
		expect(t, responses, bodies...)
	}
}
