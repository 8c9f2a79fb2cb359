package vnettest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// Stack is the network as one process sees it. It implements vnet.Network.
type Stack struct {
	net    *Network
	ip     netip.Addr
	closed bool
	held   bool
}

// Attach returns the stack of a new process on a host, and powers the host on.
func (n *Network) Attach(ip netip.Addr) *Stack {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.off, ip)
	return &Stack{net: n, ip: ip}
}

// Close closes all listeners and connections, as the kernel does when the process ends. Later calls of Listen and
// Dial fail.
func (s *Stack) Close() {
	n := s.net

	n.mu.Lock()
	defer n.mu.Unlock()

	s.closed = true

	for _, l := range slices.Clone(n.listeners) {
		if l.stack == s {
			l.close()
		}
	}

	for _, c := range n.conns {
		if c.stack == s {
			c.close()
		}
	}

	s.setHeld(false)
}

// SetHeld holds or releases all data from and to the process, so that to its peers it looks stalled.
func (s *Stack) SetHeld(held bool) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.setHeld(held)
}

func (s *Stack) setHeld(held bool) {
	s.held = held
	for _, c := range s.net.conns {
		if c.stack == s || c.peer.stack == s {
			c.scheduleReader()
		}
	}
}

const (
	firstEphemeralPort = 32768
	backlog            = 128
	synTimeout         = time.Second // doubles with each attempt
	synAttempts        = 7
)

func (n *Network) ephemeralPort() uint16 {
	n.lastPort = max(n.lastPort+1, firstEphemeralPort)
	return n.lastPort
}

func (n *Network) listenerAt(addr netip.AddrPort) *listener {
	if i := slices.IndexFunc(n.listeners, func(l *listener) bool { return l.addr == addr }); i >= 0 {
		return n.listeners[i]
	}
	return nil
}

// Listen opens a port. A host has only one address, so the host in addr is ignored.
func (s *Stack) Listen(addr string) (net.Listener, error) {
	_, service, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}

	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, err
	}

	n := s.net

	n.mu.Lock()
	defer n.mu.Unlock()

	if port == 0 {
		port = uint64(n.ephemeralPort())
	}

	at := netip.AddrPortFrom(s.ip, uint16(port))
	switch {
	case s.closed:
		return nil, opError("listen", at, syscall.ENETDOWN)
	case n.listenerAt(at) != nil:
		return nil, opError("listen", at, syscall.EADDRINUSE)
	}

	l := &listener{stack: s, addr: at, backlog: make(chan *conn, backlog)}
	n.listeners = append(n.listeners, l)
	return l, nil
}

// Dial connects to addr, whose host must be an IP address.
func (s *Stack) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}

	n := s.net

	n.mu.Lock()
	wait := n.transit(n.link(s.ip, to.Addr())) + n.transit(n.link(to.Addr(), s.ip))
	n.mu.Unlock()

	for attempt := range synAttempts {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, opError("dial", to, ctx.Err())
		}

		switch c, err := s.connect(to); {
		case err != nil:
			return nil, opError("dial", to, err)
		case c != nil:
			return c, nil
		}

		wait = synTimeout << attempt
	}

	return nil, opError("dial", to, syscall.ETIMEDOUT)
}

// connect attempts a handshake. It returns neither a connection nor an error if there is no response.
func (s *Stack) connect(to netip.AddrPort) (*conn, error) {
	n := s.net

	n.mu.Lock()
	defer n.mu.Unlock()

	out := n.link(s.ip, to.Addr())
	back := n.link(to.Addr(), s.ip)
	l := n.listenerAt(to)
	switch {
	case s.closed:
		return nil, syscall.ENETDOWN
	case out.blocks > 0 || back.blocks > 0 || n.off[to.Addr()]:
		return nil, nil
	case l == nil:
		return nil, syscall.ECONNREFUSED
	case len(l.backlog) == backlog:
		return nil, nil
	}

	client := newConn(s, netip.AddrPortFrom(s.ip, n.ephemeralPort()), out)
	server := newConn(l.stack, to, back)
	client.peer, server.peer = server, client
	n.conns = append(n.conns, client, server)
	l.backlog <- server
	return client, nil
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	stack   *Stack
	addr    netip.AddrPort
	backlog chan *conn // established but not accepted; closed with the listener
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.backlog; ok {
		return c, nil
	}
	return nil, opError("accept", l.addr, net.ErrClosed)
}

func (l *listener) Close() error {
	l.stack.net.mu.Lock()
	defer l.stack.net.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	n := l.stack.net
	if i := slices.Index(n.listeners, l); i >= 0 {
		n.listeners = slices.Delete(n.listeners, i, i+1)
		close(l.backlog)
		for c := range l.backlog {
			c.close()
		}
	}
}
