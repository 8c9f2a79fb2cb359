package vnettest

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// The defaults of Linux, and Go's for keepalive.
const (
	minRTO            = 200 * time.Millisecond // the first retransmission timeout, which doubles up to maxRTO
	maxRTO            = 2 * time.Minute
	retransmitTimeout = 15 * time.Minute
	keepaliveInterval = 15 * time.Second
	keepaliveTimeout  = 10 * keepaliveInterval
	bufferSize        = 256 << 10 // bytes in flight or unread, above which Write blocks
)

// conn is one end of a connection. A write goes straight into the peer's buffer, as a segment that becomes readable at
// its arrival time. So a message costs one timer and no goroutine.
type conn struct {
	net   *Network
	stack *Stack
	local netip.AddrPort
	link  *link // to the peer
	peer  *conn

	buffer   bytes.Buffer  // the bytes of segments
	segments []segment     // from the peer, in the order of the stream
	reader   *time.Timer   // fires when a blocked Read can go on
	writable chan struct{} // closed when a blocked Write should check again; nil if there is none

	readDeadline, writeDeadline instant
	userTimeout                 time.Duration // 0: the default timeouts

	unackedSince instant // when the oldest data without an acknowledgement was sent, or never
	retransmitAt instant
	probedAt     instant // when the peer last responded to a keepalive probe, or would have
	resetAt      instant // when the peer's RST arrives, or never
	err          error   // why this end is closed or broken
}

// segment is some bytes of a stream, or its end.
type segment struct {
	size    int
	end     error   // io.EOF for FIN, ECONNRESET for RST
	arrival instant // never: it was dropped, and awaits retransmission
}

func newConn(s *Stack, local netip.AddrPort, l *link) *conn {
	return &conn{
		net:           s.net,
		stack:         s,
		local:         local,
		link:          l,
		reader:        time.NewTimer(never),
		probedAt:      s.net.now(),
		readDeadline:  never,
		writeDeadline: never,
		unackedSince:  never,
		resetAt:       never,
	}
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.local) }

func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	for {
		now := c.net.now()
		switch err := c.checkUsable(now, c.readDeadline); {
		case err != nil:
			return 0, opError("read", c.peer.local, err)
		case now >= c.nextArrival():
			return c.receive(b, now)
		}

		c.scheduleReader()
		c.net.mu.Unlock()

		<-c.reader.C

		c.net.mu.Lock()
	}
}

// checkUsable returns the error of an operation with a deadline, or nil if it can go on.
func (c *conn) checkUsable(now, deadline instant) error {
	if c.err == nil && now >= deadline {
		return os.ErrDeadlineExceeded
	}
	return c.err
}

func (c *conn) nextArrival() instant {
	if len(c.segments) == 0 || c.stack.held || c.peer.stack.held {
		return never
	}
	return c.segments[0].arrival
}

// scheduleReader must be called after each change that may let Read return sooner.
func (c *conn) scheduleReader() {
	switch at := min(c.nextArrival(), c.readDeadline); {
	case c.err != nil:
		c.reader.Reset(0)
	case at == never:
		c.reader.Stop()
	default:
		c.reader.Reset(at - c.net.now())
	}
}

// receive reads from the segments that have arrived, of which there is at least one.
func (c *conn) receive(b []byte, now instant) (int, error) {
	if end := c.segments[0].end; end != nil {
		return 0, end
	}

	size := 0
	for size < len(b) && c.nextArrival() <= now && c.segments[0].end == nil {
		s := &c.segments[0]
		part := min(s.size, len(b)-size)
		size += part
		s.size -= part
		if s.size == 0 {
			c.segments = slices.Delete(c.segments, 0, 1)
		}
	}

	c.peer.wakeWriters()
	return c.buffer.Read(b[:size])
}

// Write takes all of b as soon as the buffer has any space.
func (c *conn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	for {
		now := c.net.now()
		switch err := c.checkUsable(now, c.writeDeadline); {
		case err != nil:
			return 0, opError("write", c.peer.local, err)
		case now >= c.resetAt:
			return 0, opError("write", c.peer.local, syscall.EPIPE)
		case c.peer.buffer.Len() < bufferSize:
			c.peer.buffer.Write(b)

			for rest := len(b); rest > 0; {
				size := rest
				if c.net.random.IntN(16) == 0 { // so that readers see, and faults leave, incomplete frames
					size = 1 + c.net.random.IntN(rest)
				}
				c.send(segment{size: size}, now)
				rest -= size
			}

			return len(b), nil
		}

		if c.writable == nil {
			c.writable = make(chan struct{})
		}

		writable := c.writable
		timeout := time.After(min(c.writeDeadline, c.resetAt) - now)
		c.net.mu.Unlock()

		select {
		case <-writable:
		case <-timeout:
		}

		c.net.mu.Lock()
	}
}

func (c *conn) wakeWriters() {
	if c.writable != nil {
		close(c.writable)
		c.writable = nil
	}
}

// reachesPeer reports whether packets get to the peer's host.
func (c *conn) reachesPeer() bool { return c.link.blocks == 0 && !c.net.off[c.peer.local.Addr()] }

func (c *conn) getsResponses() bool { return c.reachesPeer() && c.peer.link.blocks == 0 }

// send transmits a segment. If only the acknowledgements are dropped, segments still get through until the first
// retransmission timeout closes the congestion window.
func (c *conn) send(s segment, now instant) {
	if c.unackedSince == never && !c.getsResponses() {
		c.unackedSince = now
		c.retransmitAt = now + minRTO
	}

	s.arrival = never
	if c.reachesPeer() && now-minRTO < c.unackedSince {
		s.arrival = now + c.net.transit(c.link)
	}

	c.peer.segments = append(c.peer.segments, s)
	if len(c.peer.segments) == 1 {
		c.peer.scheduleReader()
	}
	if c.unackedSince == never {
		c.resetIfPeerIsGone(now)
	}
}

// resetIfPeerIsGone is the response of the peer's kernel to a packet for a connection that it no longer has. The
// RST follows what the peer had sent.
func (c *conn) resetIfPeerIsGone(now instant) {
	if c.peer.err == nil || c.peer.unackedSince != never || c.resetAt != never {
		return
	}
	c.resetAt = now + c.net.transit(c.link) + c.net.transit(c.peer.link)
	c.segments = append(c.segments, segment{end: syscall.ECONNRESET, arrival: c.resetAt})
	c.scheduleReader()
	c.wakeWriters()
}

// runTimers retransmits, probes an idle connection, or gives up.
func (c *conn) runTimers(now instant) {
	switch {
	case c.unackedSince == never:
		c.probe(now)
	case now-c.unackedSince >= cmp.Or(c.userTimeout, retransmitTimeout):
		c.abort(syscall.ETIMEDOUT)
	case now < c.retransmitAt:
	case c.getsResponses():
		c.unackedSince = never
		for i := range c.peer.segments {
			s := &c.peer.segments[i]
			s.arrival = min(s.arrival, now+c.net.transit(c.link))
		}
		c.peer.scheduleReader()
		c.resetIfPeerIsGone(now)
	default:
		c.retransmitAt = now + min(now-c.unackedSince+minRTO, maxRTO)
	}
}

func (c *conn) probe(now instant) {
	switch idle := now - c.probedAt; {
	case idle < keepaliveInterval:
	case c.getsResponses():
		c.probedAt = now
		c.resetIfPeerIsGone(now)
	case idle >= keepaliveInterval+cmp.Or(c.userTimeout, keepaliveTimeout):
		c.abort(syscall.ETIMEDOUT)
	}
}

// abort breaks this end without telling the peer. What has not arrived there is lost.
func (c *conn) abort(err error) {
	now := c.net.now()
	if i := slices.IndexFunc(c.peer.segments, func(s segment) bool { return s.arrival > now }); i >= 0 {
		c.peer.segments = c.peer.segments[:i]
	}
	c.unackedSince = never
	c.fail(err)
}

func (c *conn) fail(err error) {
	c.err = cmp.Or(c.err, err)
	c.scheduleReader()
	c.wakeWriters()
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close()
	return nil
}

// close ends the stream after what was written: with FIN, or with RST if received data was left unread.
func (c *conn) close() {
	if c.err != nil {
		return
	}

	now := c.net.now()
	end := io.EOF
	if c.nextArrival() <= now && c.segments[0].end == nil {
		end = syscall.ECONNRESET
	}

	c.send(segment{end: end}, now)
	c.fail(net.ErrClosed)
	if c.peer.writable != nil && c.getsResponses() { // a blocked writer probes the window
		c.peer.resetIfPeerIsGone(now)
	}
}

func (c *conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
}
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadlines(t, &c.readDeadline) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeDeadline) }

func (c *conn) setDeadlines(t time.Time, deadlines ...*instant) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()

	at := never
	if !t.IsZero() {
		at = c.net.now() + time.Until(t) // t may be on the caller's wall clock
	}

	for _, d := range deadlines {
		*d = at
	}

	c.scheduleReader()
	c.wakeWriters()
	return nil
}

// SetUserTimeout is the socket option TCP_USER_TIMEOUT.
func (c *conn) SetUserTimeout(d time.Duration) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.userTimeout = d
}
