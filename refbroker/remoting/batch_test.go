package remoting

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// batchOf gathers an echo for each of the bodies; answers gets what comes back.
func batchOf(t *testing.T, b *Batch, answers chan string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		err := b.Go(&protocol.Command{Code: codeInline, Body: []byte(body)}, func(resp *protocol.Command, err error) {
			switch {
			case errors.Is(err, ErrTooMany):
				answers <- body + ": too many"
			case errors.Is(err, ErrConnect):
				answers <- body + ": cannot connect"
			case err != nil:
				answers <- body + ": " + err.Error()
			default:
				answers <- string(resp.Body)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func expect(t *testing.T, answers chan string, want ...string) {
	t.Helper()
	for _, w := range want {
		select {
		case got := <-answers:
			if got != w {
				t.Errorf("answer %q, want %q", got, w)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no answer, want %q", w)
		}
	}
	if len(answers) > 0 {
		t.Errorf("one more answer: %q", <-answers)
	}
}

// TestBatch: gathered calls wait for Release and are then answered in their
// order, over and over, beside calls that are made alone.
func TestBatch(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b, answers := g.client.Batch(g.addr, time.Minute), make(chan string, 100)
	b.Release() // of nothing
	for round := range 50 {
		var bodies []string
		for i := range 1 + round%7 {
			bodies = append(bodies, fmt.Sprint(round, " ", i, strings.Repeat("x", round*i)))
		}
		batchOf(t, b, answers, bodies...)
		g.mustEcho("alone")
		expect(t, answers)
		b.Release()
		expect(t, answers, bodies...)
	}
}

// TestBatchLeavesByItself: a large batch is sent before Release.
func TestBatchLeavesByItself(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b, answers := g.client.Batch(g.addr, time.Minute), make(chan string, 100)
	large := strings.Repeat("x", maxBatchBytes)
	batchOf(t, b, answers, "small", large)
	expect(t, answers, "small", large)
	err := b.Go(&protocol.Command{Body: make([]byte, protocol.MaxFrame)}, func(*protocol.Command, error) { t.Error("done was called") })
	if !errors.Is(err, protocol.ErrFrameTooLarge) {
		t.Errorf("a frame that is too large: %v", err)
	}
	batchOf(t, b, answers, "after it")
	b.Release()
	expect(t, answers, "after it")
}

// TestBatchInPart: if a batch has more calls than may be in flight, only the first ones are sent.
func TestBatchInPart(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{MaxInFlight: 2}, nil)
	b, answers := g.client.Batch(g.addr, time.Minute), make(chan string, 100)
	for range 3 {
		batchOf(t, b, answers, "a", "b", "c")
		b.Release()
		got := map[string]int{}
		for range 3 {
			got[<-answers]++
		}
		if got["a"] != 1 || got["b"] != 1 || got["c: too many"] != 1 {
			t.Errorf("answers %v", got)
		}
	}
}

// TestBatchWithoutConnection: if the connection has ended before the batch, a new one is
// made. If that fails, nothing was sent.
func TestBatchWithoutConnection(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	b, answers := g.client.Batch(g.addr, time.Minute), make(chan string, 100)
	g.mustEcho("connected")
	c, err := g.client.Conn(g.addr)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	batchOf(t, b, answers, "a", "b")
	b.Release()
	expect(t, answers, "a", "b")

	dead := g.client.Batch("127.0.0.1:1", time.Minute) // where no test listens
	// While it dials, and when that has failed.
	for range 2 {
		batchOf(t, dead, answers, "a", "b")
		dead.Release()
		expect(t, answers, "a: cannot connect", "b: cannot connect")
	}
	g.client.Close()
	batchOf(t, b, answers, "a")
	b.Release()
	expect(t, answers, "a: cannot connect")
}

// TestLateAnswers: answers that are read together go to their calls, and are ignored if a
// call has timed out.
func TestLateAnswers(t *testing.T) {
	t.Parallel()
	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	answers := make(chan string, 100)
	call := func(body string, timeout time.Duration) *Request {
		err := g.client.GoTimeout(g.addr, &protocol.Command{Code: codeLater, Body: []byte(body)}, timeout, func(resp *protocol.Command, err error) {
			if err != nil {
				answers <- body + " late"
				return
			}
			answers <- string(resp.Body)
		})
		if err != nil {
			t.Fatal(err)
		}
		return <-g.later
	}
	for range 10 {
		late, first, second := call("a", time.Millisecond), call("b", time.Minute), call("c", time.Minute)
		expect(t, answers, "a late")
		for _, r := range []*Request{late, first, second} {
			echo(r)
		}
		expect(t, answers, "b", "c")
	}
}
