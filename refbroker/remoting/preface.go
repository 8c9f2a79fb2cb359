package remoting

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/pires/go-proxyproto"
)

// The first byte of a connection selects what follows. That of a frame is less than all others; see maxFrameLimit.
const (
	tlsHello         = 0x16
	proxyV1MaxLen    = 107 // line ending included
	proxyV2FixedLen  = 16
	proxyV2MaxLen    = 1 << 12 // room for all TLVs in common use
	handshakeTimeout = 10 * time.Second
)

var (
	proxyV1Start = []byte("PROXY ")
	proxyV2Start = []byte("\r\n\r\n\x00\r\nQUIT\n")
)

var (
	errBadProxy   = errors.New("bad proxy protocol header")
	errTLSOnly    = errors.New("plain connection, TLS is enforced")
	errNoTLS      = errors.New("TLS connection, TLS is disabled")
	errHandedOver = errors.New("handed over to another protocol")
)

// HandleOther shares the server's ports with another protocol. Connections whose first byte is first go to f,
// which reads that byte again. f owns the connection: the server applies neither the idle timeout nor TLS to
// it, only the memory budget. Shutdown does not close it, but waits until f returns. first must be 13 or more,
// because frames begin with less. Call HandleOther before Listen.
func (s *Server) HandleOther(first byte, f func(net.Conn)) {
	s.otherFirst = first
	s.other = f
}

// handOver gives the socket of a connection to the other protocol, and ends the Conn.
func (s *Server) handOver(c *Conn) error {
	c.mu.Lock()
	nc, closed := c.nc, c.closed
	if !closed {
		c.nc = nil
	}
	c.mu.Unlock()

	if closed {
		return errShutdown
	}

	s.other(newMeteredConn(c.frames.takeBuffered(nc), s.opts.Budget))
	return errHandedOver
}

// readPreface handles what may precede the first frame: a PROXY protocol header, then a TLS handshake.
func (s *Server) readPreface(c *Conn) error {
	if err := c.frames.fill(1); err != nil {
		return err
	}
	if s.other != nil && c.frames.buf[c.frames.start] == s.otherFirst {
		return s.handOver(c)
	}

	if first := c.frames.buf[c.frames.start]; first == proxyV1Start[0] || first == proxyV2Start[0] {
		source, err := c.frames.readProxyHeader()
		if err != nil {
			return err
		}

		if source.IsValid() {
			a := *c.addrs.Load()
			a.remote = source
			c.addrs.Store(&a)
		}
	}

	secure, err := c.frames.detectTLS(s.opts.TLS)
	if err != nil || !secure {
		return err
	}
	return s.startTLS(c)
}

// detectTLS reports whether a TLS handshake follows. It returns an error if mode rejects what follows.
func (f *frameReader) detectTLS(mode TLSMode) (secure bool, err error) {
	if err := f.fill(1); err != nil {
		return false, err
	}

	secure = f.buf[f.start] == tlsHello
	switch {
	case secure && mode == TLSDisabled:
		return false, errNoTLS
	case !secure && mode == TLSEnforcing:
		return false, errTLSOnly
	}

	return secure, nil
}

// readProxyHeader consumes a PROXY protocol header of version 1 or 2, and returns the client's address.
// The address is zero for a load balancer's health check, and for anything but TCP.
func (f *frameReader) readProxyHeader() (source netip.AddrPort, err error) {
	size, err := f.bufferProxyHeader()
	if err != nil {
		return source, err
	}

	header := f.buf[f.start : f.start+size]
	f.start += size
	if hasNoProxyAddress(header) {
		return source, nil
	}

	h, err := proxyproto.Read(bufio.NewReader(bytes.NewReader(header)))
	if err == nil {
		_, err = h.TLVs()
	}
	if err != nil {
		return source, fmt.Errorf("%w: %w", errBadProxy, err)
	}
	if tcp, ok := h.SourceAddr.(*net.TCPAddr); ok && h.Command.IsProxy() {
		source = addrPort(tcp)
	}

	return source, nil
}

// hasNoProxyAddress reports whether a version 2 header has the command LOCAL or an unspecified address family.
// The specification lets a receiver ignore the rest of such a header, which proxyproto may reject.
func hasNoProxyAddress(header []byte) bool {
	rest, isV2 := bytes.CutPrefix(header, proxyV2Start)
	if !isV2 {
		return false
	}
	command := proxyproto.ProtocolVersionAndCommand(rest[0])
	family := rest[1] >> 4
	return command == proxyproto.LOCAL || (command == proxyproto.PROXY && family == 0)
}

// bufferProxyHeader reads until the whole header is buffered, and returns its length. proxyproto would
// reject a version 1 header that arrives in pieces.
func (f *frameReader) bufferProxyHeader() (size int, err error) {
	if err := f.fill(len(proxyV1Start)); err != nil {
		return 0, err
	}

	if bytes.HasPrefix(f.buf[f.start:f.end], proxyV1Start) {
		for size = len(proxyV1Start); size <= proxyV1MaxLen; size++ {
			if err := f.fill(size); err != nil || f.buf[f.start+size-1] == '\n' {
				return size, err
			}
		}
		return 0, fmt.Errorf("%w: line too long", errBadProxy)
	}

	if head := f.buf[f.start : f.start+len(proxyV1Start)]; !bytes.HasPrefix(proxyV2Start, head) {
		return 0, fmt.Errorf("%w: starts with %q", errBadProxy, head)
	}
	if err := f.fill(proxyV2FixedLen); err != nil {
		return 0, err
	}

	fixed := f.buf[f.start : f.start+proxyV2FixedLen]
	size = proxyV2FixedLen + int(binary.BigEndian.Uint16(fixed[proxyV2FixedLen-2:]))
	if !bytes.HasPrefix(fixed, proxyV2Start) || size > proxyV2MaxLen {
		return 0, fmt.Errorf("%w: starts with %q", errBadProxy, fixed)
	}

	return size, f.fill(size)
}

// takeBuffered returns a connection that reads the buffered bytes, and then from nc.
func (f *frameReader) takeBuffered(nc net.Conn) *bufferedConn {
	head := bytes.Clone(f.buf[f.start:f.end])
	f.start = 0
	f.end = 0
	return &bufferedConn{Conn: nc, head: head}
}

func acceptTLS(nc net.Conn, config *tls.Config) (net.Conn, error) {
	tc := tls.Server(nc, config)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return tc, nil
}

// startTLS puts TLS between the socket and the frames.
func (s *Server) startTLS(c *Conn) error {
	config, err := s.tlsConfig()
	if err != nil {
		return err
	}

	c.account.AddFixed(tlsCost)
	tc, err := acceptTLS(c.frames.takeBuffered(c.nc), config)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.nc = tc
	c.raw = nil
	c.frames.src = tc
	return nil
}

// bufferedConn reads head before the rest.
type bufferedConn struct {
	net.Conn
	head   []byte
	source netip.AddrPort // from the PROXY protocol; zero: none
}

func (b *bufferedConn) RemoteAddr() net.Addr {
	if b.source.IsValid() {
		return net.TCPAddrFromAddrPort(b.source)
	}
	return b.Conn.RemoteAddr()
}

func (b *bufferedConn) Read(p []byte) (int, error) {
	if len(b.head) > 0 {
		n := copy(p, b.head)
		b.head = b.head[n:]
		return n, nil
	}
	return b.Conn.Read(p)
}

// Unwrap prepares an accepted connection for another protocol, as Server does for its own: it consumes a PROXY
// protocol header if there is one, and starts TLS according to mode. RemoteAddr of the result is the source
// address in that header. The client must send first; the read deadline that Unwrap sets for that is still set
// when it returns. On an error nc stays open.
func Unwrap(nc net.Conn, mode TLSMode, config *tls.Config) (net.Conn, error) {
	if err := nc.SetReadDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}

	f := &frameReader{src: nc}
	err := f.fill(len(proxyV1Start))
	var source netip.AddrPort

	// The first byte is not enough: HTTP/2 begins with "PRI ".
	if head := f.buf[f.start:f.end]; bytes.HasPrefix(head, proxyV1Start) || bytes.HasPrefix(head, proxyV2Start[:len(proxyV1Start)]) {
		source, err = f.readProxyHeader()
	}
	if err != nil {
		return nil, err
	}

	secure, err := f.detectTLS(mode)
	if err != nil {
		return nil, err
	}

	inner := f.takeBuffered(nc)
	inner.source = source
	if secure {
		return acceptTLS(inner, config)
	}

	return inner, nil
}
