//go:build linux && !portable

package remoting

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
)

// polledRig is a server with one poller. Its handler of codeBatched echoes after the batch, and reports "handle BODY"
// and "finish BODY" to onEvent, which may block.
type polledRig struct{ *rig }

func startPolled(t *testing.T, onEvent func(string)) polledRig {
	return polledRig{start(t, ServerOptions{}, ClientOptions{}, func(g *rig) {
		g.server.pollers.limit = 1
		g.server.Handle(codeBatched, func(r *Request) {
			onEvent("handle " + string(r.Body))
			r.Conn.AfterBatch(&deferredReply{r, onEvent})
		}, Inline())
	})}
}

func ignoreEvent(string) {}

// peer is the test's end of a polled connection.
type peer struct {
	*net.TCPConn
	t      *testing.T
	socket *polledSocket // the server's end
}

// connect returns a connection that the poller has taken over.
func (g polledRig) connect() *peer {
	p := &peer{TCPConn: g.raw(), t: g.t}
	p.send(codeBatched, "first")
	p.expect("first")
	p.awaitPolled(g)
	return p
}

func (p *peer) awaitPolled(g polledRig) {
	eventually.True(g.t, "the connection is polled", func() bool {
		for _, c := range g.server.Conns() {
			c.mu.Lock()
			if c.polled != nil && c.Peer() == addrPort(p.LocalAddr()) {
				p.socket = c.polled.(*polledSocket)
			}
			c.mu.Unlock()
		}
		return p.socket != nil
	})

	p.awaitLent()
}

func (p *peer) awaitLent() {
	eventually.True(p.t, "the poller is the reader", func() bool {
		p.socket.poller.mu.Lock()
		defer p.socket.poller.mu.Unlock()
		return p.socket.idle
	})
}

// send writes requests with one system call.
func (p *peer) send(code protocol.RequestCode, bodies ...string) {
	var frames []byte
	for _, body := range bodies {
		frames = append(frames, frame(p.t, protocol.Command{Code: code, Body: []byte(body)})...)
	}
	if _, err := p.Write(frames); err != nil {
		p.t.Error(err)
	}
}

func (p *peer) expect(bodies ...string) {
	p.t.Helper()
	for i, body := range bodies {
		if resp, err := readFrame(p.t, p); err != nil || string(resp.Body) != body {
			p.t.Fatalf("response %d of %d is not the expected one of %d bytes: %v", i+1, len(bodies), len(body), err)
		}
	}
}

func (p *peer) expectEnd() {
	p.t.Helper()
	if _, err := readFrame(p.t, p); !errors.Is(err, io.EOF) {
		p.t.Fatalf("got %v, want the end of the stream", err)
	}
}

// A round finishes no batch before it has read from all its connections.
func TestPollerSharesRound(t *testing.T) {
	t.Parallel()

	events := make(chan string, 20)
	g := startPolled(t, func(event string) {
		if !strings.HasSuffix(event, "first") {
			events <- event
		}
	})

	a := g.connect()
	b := g.connect()

	// The test runs the round itself, on a poller without a goroutine or a watchdog.
	p := a.socket.poller
	round := &poller{sockets: map[int32]*polledSocket{}, watching: true}
	var ready []unix.EpollEvent
	for body, c := range map[string]*peer{"a": a, "b": b} {
		p.mu.Lock()
		delete(p.sockets, int32(c.socket.fd))
		p.mu.Unlock()

		round.sockets[int32(c.socket.fd)] = c.socket
		c.send(codeBatched, body)

		eventually.True(t, "the request has arrived", func() bool {
			n, err := unix.IoctlGetInt(c.socket.fd, unix.SIOCINQ)
			return err == nil && n > 0
		})

		ready = append(ready, unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(c.socket.fd)})
	}

	round.runRound(ready)

	p.mu.Lock()
	maps.Copy(p.sockets, round.sockets)
	p.mu.Unlock()

	a.expect("a")
	b.expect("b")

	var got []string
	for range 4 {
		got = append(got, strings.Fields(<-events)[0])
	}

	if want := []string{"handle", "handle", "finish", "finish"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBlockedHandlerDoesNotStopPoller(t *testing.T) {
	t.Parallel()

	for _, blockAt := range []string{"handle slow", "finish slow"} {
		blocked := make(chan struct{})
		resume := make(chan struct{})
		g := startPolled(t, func(event string) {
			if event == blockAt {
				close(blocked)
				<-resume
			}
		})

		slow := g.connect()
		other := g.connect()
		slow.send(codeBatched, "slow", "next")
		<-blocked

		for range 3 {
			other.send(codeBatched, "other")
			other.expect("other")
		}

		close(resume)
		slow.expect("slow", "next")
		slow.send(codeBatched, "again")
		slow.expect("again")
		slow.awaitLent()
	}
}

// Frames of all sizes keep their order, whether the poller or the goroutine reads them.
func TestPolledFrameSizes(t *testing.T) {
	t.Parallel()

	p := startPolled(t, ignoreEvent).connect()
	var bodies []string
	for i, size := range []int{1, minReadBuffer, 10, maxReadBuffer - 200, maxReadBuffer, 3 << 20, 10, shareBelow} {
		bodies = append(bodies, slices.Repeat([]string{strings.Repeat(string(rune('a'+i)), size)}, 6)...)
	}

	sent := make(chan struct{})
	go func() {
		p.send(codeBatched, bodies...)
		close(sent)
	}()

	p.expect(bodies...)
	<-sent

	for _, b := range frame(t, protocol.Command{Code: codeBatched, Body: []byte("byte by byte")}) {
		if _, err := p.Write([]byte{b}); err != nil {
			t.Fatal(err)
		}
	}

	p.expect("byte by byte")
}

// A peer that does not read is not read from either, delays no other connection, and loses nothing.
func TestPolledSlowReader(t *testing.T) {
	t.Parallel()

	g := startPolled(t, ignoreEvent)
	slow := g.connect()
	other := g.connect()
	bodies := slices.Repeat([]string{strings.Repeat("x", 1<<10)}, 32<<10)
	sent := make(chan struct{})
	go func() {
		slow.send(codeBatched, bodies...)
		close(sent)
	}()

	eventually.True(t, "a write blocks", func() bool {
		fds := []unix.PollFd{{Fd: int32(slow.socket.fd), Events: unix.POLLOUT}}
		n, err := unix.Poll(fds, 0)
		return n == 0 && err == nil && slow.socket.conn.Pending() > 0
	})

	other.send(codeBatched, "other")
	other.expect("other")
	if pending := slow.socket.conn.Pending(); pending > 2*pausePending {
		t.Errorf("%d bytes are pending", pending)
	}

	slow.expect(bodies...)
	<-sent
}

func TestPolledSegments(t *testing.T) {
	t.Parallel()

	g := startPolled(t, ignoreEvent)
	p := g.connect()

	var segments [][]byte
	for i := range 3 * maxIovecs {
		segments = append(segments, bytes.Repeat([]byte{byte(i)}, i%3*3000)) // some are empty
	}

	p.send(codeLater, "")
	r := <-g.later
	released := make(chan struct{})
	r.ReplySegments(r.Response(), segments, func() { close(released) })
	p.expect(string(bytes.Join(segments, nil)))
	<-released
}

func TestPolledConnectionEnds(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(g polledRig, p *peer){
		"half close": func(_ polledRig, p *peer) {
			p.send(codeBatched, "last")
			_ = p.CloseWrite()
			p.expect("last")
			p.expectEnd()
		},
		"reset": func(_ polledRig, p *peer) {
			_ = p.SetLinger(0)
			_ = p.Close()
		},
		"bad frame": func(_ polledRig, p *peer) {
			_, _ = p.Write([]byte("\x00\x00\x00\x04\xff\xff\xff\xff"))
			p.expectEnd()
		},
		"Conn.Close": func(_ polledRig, p *peer) {
			p.socket.conn.Close()
			p.expectEnd()
		},
		"Server.Close": func(g polledRig, p *peer) {
			_ = g.server.Close()
			p.expectEnd()
		},
		"blocked write": func(g polledRig, p *peer) {
			p.send(codeLater, "")
			r := <-g.later
			released := make(chan struct{})
			r.ReplySegments(r.Response(), [][]byte{make([]byte, 15<<20)}, func() { close(released) })
			_, _ = p.Read(make([]byte, 1))
			p.socket.conn.Close()
			<-released
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			g := startPolled(t, ignoreEvent)
			p := g.connect()
			cleaned := make(chan struct{})
			p.socket.conn.OnClose(func() { close(cleaned) })
			end(g, p)

			select {
			case <-cleaned:
			case <-time.After(time.Minute):
				t.Fatal("the connection has not ended")
			}
		})
	}
}

// A follow-up runs after the response has been written, and a response from it reaches another connection. The first round runs
// in the producer's goroutine, and the second in the poller.
func TestFollowUpRespondsToAnotherConnection(t *testing.T) {
	t.Parallel()

	const codeHeld, codeWake = codeBatched + 1, codeBatched + 2
	held := make(chan *Request, 1)
	responded := make(chan struct{})
	g := polledRig{start(t, ServerOptions{}, ClientOptions{}, func(g *rig) {
		g.server.pollers.limit = 1
		g.server.Handle(codeHeld, func(r *Request) { held <- r }, InlineIf(func(*Request) bool { return true }))

		g.server.Handle(codeWake, func(r *Request) {
			r.Conn.AfterBatch(&deferredReply{r, ignoreEvent})
			r.Conn.AfterResponses(func() {
				<-responded
				woken := <-held
				woken.Conn.Gather()
				woken.Reply(&protocol.Command{Body: woken.Body})
				woken.Conn.Flush()
			})
		}, Inline())
	})}

	consumer := &peer{TCPConn: g.raw(), t: t}
	producer := &peer{TCPConn: g.raw(), t: t}
	for round := range 2 {
		if round > 0 { // and not after the last round, whose follow-up may block for so long that the poller returns the connection
			producer.awaitPolled(g)
		}
		consumer.send(codeHeld, "pull")
		producer.send(codeWake, "send")
		producer.expect("send")
		responded <- struct{}{}
		consumer.expect("pull")
	}
}
