package proxy

import (
	"encoding/binary"
	"net"
	"sync"

	"rmqbench/refbroker/internal/budget"
)

// What a gRPC connection counts against the node's memory budget, in bytes.
const (
	grpcConnCost = 64 << 10 // three goroutines, HPACK tables, and the buffers of gRPC and TLS
	streamCost   = 12 << 10 // the state of a stream, and a small response that the client does not read
	handlerCost  = 12 << 10 // the goroutines of a running call, without its metadata
	frameCost    = 128      // the bookkeeping for one DATA frame
)

// streamWindow is how many bytes a client may send on a stream beyond the message that the proxy
// is reading. It is static, because gRPC would grow it to 16 MiB for each stream.
const streamWindow = 64 << 10

// connWindow is the flow-control window of a connection. gRPC renews it whether or not the data is
// consumed, so it limits no memory, and a small one would only cost round trips.
const connWindow = 16 << 20

// meteredConn charges a connection's account for the HTTP/2 streams on it. gRPC buffers a whole
// message before any hook sees it, so meteredConn follows the frame headers in both directions:
// a stream costs what it has received, until one side resets it or the proxy sends its trailers.
// That overstates a Telemetry stream, but only by a client's settings every few minutes.
//
// Streams share the connection, so it cannot reserve whole messages as remoting does. If partial
// messages fill the budget, none of them can complete, and the connection is evicted.
type meteredConn struct {
	net.Conn
	account *budget.Account

	in, out frameScanner // for gRPC's reader and its writer

	mu        sync.Mutex
	streams   map[uint32]int64 // cost by stream id; nil after Close
	lastID    uint32
	responses int64 // charged for encoded responses, see response
}

func newMeteredConn(nc net.Conn, account *budget.Account) *meteredConn {
	const preface = 24 // bytes that a client sends before its first frame
	return &meteredConn{Conn: nc, account: account, streams: map[uint32]int64{}, in: frameScanner{skip: preface}}
}

// Types and flags of HTTP/2 frames (RFC 9113, section 6).
const (
	frameData      = 0
	frameHeaders   = 1
	frameReset     = 3
	flagEndStream  = 1
	frameHeaderLen = 9
)

type frameHeader struct {
	length      int
	kind, flags byte
	stream      uint32
}

// frameScanner finds the frame headers in a byte stream.
type frameScanner struct {
	skip   int // bytes until the next header
	header [frameHeaderLen]byte
	filled int
}

// scan calls f for each header that is completed by b.
func (s *frameScanner) scan(b []byte, f func(frameHeader)) {
	for {
		n := min(s.skip, len(b))
		s.skip -= n
		copied := copy(s.header[s.filled:], b[n:])
		b = b[n+copied:]
		if s.filled += copied; s.filled < frameHeaderLen {
			return
		}
		h := s.header[:]
		s.skip, s.filled = int(binary.BigEndian.Uint32(h)>>8), 0
		f(frameHeader{s.skip, h[3], h[4], binary.BigEndian.Uint32(h[5:]) &^ (1 << 31)})
	}
}

func (c *meteredConn) Read(b []byte) (int, error) {
	if err := c.account.AwaitRoom(); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams == nil || c.account.Evicted() {
		return 0, net.ErrClosed
	}
	c.in.scan(b[:n], c.received)
	return n, err
}

func (c *meteredConn) received(h frameHeader) {
	_, open := c.streams[h.stream]
	switch {
	case h.kind == frameHeaders && h.stream > c.lastID:
		c.lastID, c.streams[h.stream] = h.stream, streamCost
		c.account.Charge(streamCost)
	case h.kind == frameData && open:
		n := frameCost + bufferSize(h.length)
		c.streams[h.stream] += n
		c.account.Charge(n)
	case h.kind == frameReset:
		c.end(h.stream)
	}
}

// bufferSize returns the size of the buffer that gRPC takes from its pool for n bytes.
func bufferSize(n int) int64 {
	switch {
	case n <= 1<<10:
		return int64(n)
	case n <= 4<<10:
		return 4 << 10
	}
	return 16 << 10 // the longest frame that gRPC accepts
}

func (c *meteredConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.out.scan(b, func(h frameHeader) {
		if h.kind == frameReset || h.kind == frameHeaders && h.flags&flagEndStream != 0 {
			c.end(h.stream)
		}
	})
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// end releases a stream. The caller holds mu.
func (c *meteredConn) end(stream uint32) {
	c.account.Release(c.streams[stream])
	delete(c.streams, stream)
}

// addResponse charges n bytes of encoded responses, or releases them if n is negative.
func (c *meteredConn) addResponse(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.streams == nil {
		return
	}
	if c.responses += n; n > 0 {
		c.account.Charge(n)
	} else {
		c.account.Release(-n)
	}
}

// Close releases everything that the transport held.
func (c *meteredConn) Close() error {
	c.mu.Lock()
	for stream := range c.streams {
		c.end(stream)
	}
	c.account.Release(c.responses)
	c.streams, c.responses = nil, 0
	c.mu.Unlock()
	c.account.Close()
	return c.Conn.Close()
}
