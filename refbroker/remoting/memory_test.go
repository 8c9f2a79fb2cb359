package remoting

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

const smallBudget = 4 << 20

func startWithBudget(t *testing.T, setup func(*rig)) (*rig, *budget.Budget) {
	t.Helper()
	b := budget.New(smallBudget)
	g := start(t, ServerOptions{Budget: b}, ClientOptions{}, setup)
	return g, b
}

// wantReleased closes the server, and checks that all memory returns to the budget.
func wantReleased(t *testing.T, g *rig, b *budget.Budget) {
	t.Helper()
	g.server.Close()
	eventually.True(t, "an unused budget", func() bool { return b.Used() == 0 })
}

// awaitClose returns a channel that gets a value whenever the server closes one of conns.
func awaitClose(conns []*net.TCPConn) <-chan struct{} {
	closed := make(chan struct{}, len(conns))
	for _, c := range conns {
		go func() {
			io.Copy(io.Discard, c)
			closed <- struct{}{}
		}()
	}
	return closed
}

func TestPartialFramesShareOneBudget(t *testing.T) {
	t.Parallel()

	g, b := startWithBudget(t, nil)
	partial := frame(t, protocol.Command{Code: codeEcho, Body: make([]byte, 256<<10)})[:20<<10]
	var conns []*net.TCPConn
	for range 16 {
		conns = append(conns, g.raw())
		conns[len(conns)-1].Write(partial)
	}

	eventually.True(t, "a budget in use", func() bool { return b.Used() > smallBudget/2 })
	g.mustEcho("served meanwhile")
	<-awaitClose(conns)
	if b.Used() > smallBudget {
		t.Errorf("%d bytes are used", b.Used())
	}

	g.mustEcho("served afterwards")
	wantReleased(t, g, b)
}

func TestConnectionOverItsShareIsPausedNotClosed(t *testing.T) {
	t.Parallel()

	g, b := startWithBudget(t, nil)
	const n = 100
	c := g.raw()
	go c.Write(bytes.Repeat(frame(t, protocol.Command{Code: codeLater, Body: make([]byte, 4<<10)}), n))
	first := <-g.later
	eventually.True(t, "a paused reader", first.Conn.paused.Load)
	if held := first.Conn.account.Held(); held < smallBudget/pauseShare || held > smallBudget/2 || first.MayHold() {
		t.Errorf("the connection holds %d bytes; MayHold is %t", held, first.MayHold())
	}

	g.mustEcho("served meanwhile")
	first.Ignore()

	for range n - 1 {
		(<-g.later).Ignore()
	}

	wantReleased(t, g, b)
}

func TestQueuedRequestsOfOneConnectionAreBounded(t *testing.T) {
	t.Parallel()

	const codeBlocks = 1003
	pool := NewPool("one", 1, 10*maxQueued)
	proceed := make(chan struct{})
	g := start(t, ServerOptions{}, ClientOptions{}, func(g *rig) {
		g.server.Handle(codeBlocks, func(*Request) { <-proceed }, On(pool)) // one-way, and never replied to
	})

	go g.raw().Write(bytes.Repeat(frame(t, protocol.Command{Code: codeBlocks, Flag: protocol.FlagOneway}), 2*maxQueued))
	eventually.True(t, "a paused reader", func() bool {
		conns := g.server.Conns()
		return len(conns) == 1 && conns[0].paused.Load() && pool.Len() > 0 && pool.Len() <= maxQueued
	})

	close(proceed)
	wantReleased(t, g, g.server.opts.Budget)
}

func TestUnreadResponsesCloseTheirConnection(t *testing.T) {
	t.Parallel()

	for name, reply := range map[string]func(*Request, []byte){
		"copied": func(r *Request, body []byte) { r.Reply(&protocol.Command{Body: body}) },
		"segments": func(r *Request, body []byte) {
			r.SegmentsOnHeap(len(body))
			r.ReplySegments(r.Response(), [][]byte{body}, nil)
		},
	} {
		g, b := startWithBudget(t, nil)
		const n = 64 // of 1 MiB, which is more than the sockets take
		g.raw().Write(bytes.Repeat(frame(t, protocol.Command{Code: codeLater}), n))
		eventually.True(t, "all requests", func() bool { return len(g.later) == n })

		body := make([]byte, 1<<20)
		var conn *Conn
		for range n {
			r := <-g.later
			conn = r.Conn
			reply(r, body)
		}

		if !conn.account.Evicted() {
			t.Errorf("%s: the connection stays, with %d bytes pending", name, conn.Pending())
		}

		g.mustEcho("served afterwards")
		wantReleased(t, g, b)
	}
}

func TestIdleConnectionsAreBounded(t *testing.T) {
	t.Parallel()

	g, b := startWithBudget(t, nil)
	const most = smallBudget / 4 * 3 / connCost
	var conns []*net.TCPConn
	for range most + 10 {
		conns = append(conns, g.raw())
	}

	closed := awaitClose(conns)
	for range 10 {
		<-closed
	}

	g.mustEcho("a new client is served")
	wantReleased(t, g, b)
}

func TestRequestsTooLargeToDecodeAreRejected(t *testing.T) {
	t.Parallel()
	g, b := startWithBudget(t, nil)
	resp, err := g.invoke(codeEcho, strings.Repeat("x", 300<<10))
	if err != nil || resp.Status != protocol.RespSystemError || !strings.Contains(resp.Remark, "maxRequestMemoryBytes") {
		t.Errorf("a body that may decode to more than the budget: %v, %.200v", err, resp)
	}
	g.mustEcho("the connection goes on")
	wantReleased(t, g, b)

	g = start(t, ServerOptions{}, ClientOptions{}, nil)
	resp, err = g.client.Invoke(t.Context(), g.addr,
		&protocol.Command{Code: codeEcho, Remark: strings.Repeat("x", maxRequestHeader)})
	if err != nil || resp.Status != protocol.RespSystemError {
		t.Errorf("a long header: %v, %.200v", err, resp)
	}
}

func TestOtherProtocolCountsAgainstTheBudget(t *testing.T) {
	t.Parallel()

	g, b := startWithBudget(t, func(g *rig) {
		g.server.HandleOther('R', func(nc net.Conn) {
			io.Copy(io.Discard, nc)
			nc.Close()
		})
	})

	c := g.raw()
	go c.Write(bytes.Repeat([]byte("R"), 2*smallBudget/otherCostFactor))
	<-awaitClose([]*net.TCPConn{c})
	wantReleased(t, g, b)
}
