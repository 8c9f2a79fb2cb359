package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
)

// Server serves requests on any number of addresses (Java: NettyRemotingServer). Handlers and hooks must be set
// before Listen; the other methods are safe for concurrent use.
type Server struct {
	opts   ServerOptions
	routes *routes
	stop   chan struct{}
	wg     sync.WaitGroup // accept loops, connections and the sweeper

	pollers   pollerGroup
	tlsConfig func() (*tls.Config, error)

	otherFirst byte // see HandleOther
	other      func(net.Conn)

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[*Conn]struct{}
	closing   bool
	onConnect func(*Conn)
}

const (
	// serverTick is the max interval between sweeps, and so how late a call to a client may time out. It is that of
	// Java's scanResponseTable.
	serverTick       = time.Second
	acceptRetryDelay = 100 * time.Millisecond
)

// NewServer returns a server without addresses or handlers.
func NewServer(opts ServerOptions) *Server {
	opts.setDefaults()
	s := &Server{
		opts:   opts,
		routes: newRoutes(NewPool("default", 16, 10000)),
		stop:   make(chan struct{}),
		conns:  map[*Conn]struct{}{},
	}

	s.routes.interceptors = opts.Interceptors
	s.pollers.limit = pollerCount

	s.tlsConfig = sync.OnceValues(func() (*tls.Config, error) {
		if opts.TLSConfig != nil {
			return opts.TLSConfig, nil
		}
		return SelfSigned()
	})
	return s
}

// Handles reports whether Handle set a handler for a code.
func (s *Server) Handles(code protocol.RequestCode) bool {
	return s.routes.lookup(code) != s.routes.fallback
}

// Handle sets the handler of a request code. Without an option it runs on the server's
// own pool. Call it before the first request is read.
func (s *Server) Handle(code protocol.RequestCode, h Handler, opts ...RouteOption) {
	s.routes.handle(code, h, opts...)
}

// HandleDefault sets the handler for all other codes. Without it they get REQUEST_CODE_NOT_SUPPORTED.
func (s *Server) HandleDefault(h Handler, opts ...RouteOption) {
	s.routes.fallback = s.routes.newRoute(h, opts)
}

// OnConnect calls f with every new connection before anything is read from it. f may block, but not past the end of
// the connection, because Shutdown waits for it. Call OnConnect before Listen.
func (s *Server) OnConnect(f func(*Conn)) { s.onConnect = f }

// Guard calls f with every request before its handler. If f returns an error, the request is rejected with
// NO_PERMISSION and the error as its remark. f runs in the connection's reader and must not block. Call Guard
// before Listen.
func (s *Server) Guard(f func(*Request) error) { s.routes.guard = f }

// OnResponse calls f with every request and its response code, before the response is sent. It does so for
// one-way requests too. Call OnResponse before Listen.
func (s *Server) OnResponse(f func(r *Request, code protocol.ResponseCode)) { s.routes.onResponse = f }

// Listen starts serving on addr, host:port, and returns the bound address. Port 0 chooses a free port.
func (s *Server) Listen(addr string) (netip.AddrPort, error) {
	l, err := vnet.OrTCP(s.opts.Network).Listen(addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen on %s: %w", addr, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closing {
		l.Close() //nolint:errcheck // never used
		return netip.AddrPort{}, fmt.Errorf("listen on %s: %w", addr, net.ErrClosed)
	}
	if len(s.listeners) == 0 {
		s.wg.Go(s.sweepLoop)
	}

	s.listeners = append(s.listeners, l)
	s.wg.Go(func() { s.acceptLoop(l) })
	return addrPort(l.Addr()), nil
}

func (s *Server) acceptLoop(l net.Listener) {
	for {
		nc, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}

		if err != nil { // out of file descriptors, most likely
			s.opts.Log.Error("accept", "address", l.Addr(), "err", err)
			task.Sleep(s.stop, acceptRetryDelay)
			continue
		}

		s.startConn(nc)
	}
}

// startConn serves an accepted socket on its own goroutine.
func (s *Server) startConn(nc net.Conn) {
	c := newConn(s.opts.Log, s.routes, connLimits{
		frame:    s.opts.frame,
		idle:     s.opts.Idle,
		pause:    pausePending,
		pending:  s.opts.pending,
		inFlight: maxSlots,
		blocking: true,
		budget:   s.opts.Budget,
	})

	c.encoding = s.opts.encoding
	if s.pollers.limit > 0 {
		c.pollers = &s.pollers
	}
	if c.attach(nc) != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closing {
		c.Close()
		nc.Close() //nolint:errcheck // never used
		return
	}

	s.conns[c] = struct{}{}
	s.wg.Go(func() { s.serve(c) })
}

func (s *Server) serve(c *Conn) {
	defer s.removeConn(c)

	err := s.readPreface(c)
	if err == nil && s.onConnect != nil {
		s.onConnect(c)
	}
	if err == nil && !c.Closed() {
		err = c.readLoop()
	}

	c.closeWithError(err)
	c.cleanup()

	if isAbnormalClose(c.err) {
		s.opts.Log.Warn("connection closed", "err", c.err)
	} else {
		s.opts.Log.Debug("connection ended", "err", c.err)
	}
}

// isAbnormalClose reports whether a connection was closed because of what the peer did.
func isAbnormalClose(err error) bool {
	unusual := []error{protocol.ErrBadFrame, errSlowReader, errBadProxy, errTLSOnly, errNoTLS, budget.ErrEvicted, budget.ErrTooLarge}
	return slices.ContainsFunc(unusual, func(target error) bool { return errors.Is(err, target) })
}

func (s *Server) removeConn(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// Conns returns the open connections.
func (s *Server) Conns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]*Conn, 0, len(s.conns)), maps.Keys(s.conns))
}

// sweepLoop closes idle connections and times out calls.
func (s *Server) sweepLoop() {
	period := serverTick
	if s.opts.Idle > 0 {
		period = min(max(s.opts.Idle/8, time.Millisecond), serverTick)
	}

	task.Every(s.stop, period, func() {
		now := clockTime(time.Now())
		for _, c := range s.Conns() {
			c.sweep(now)
		}
	})
}

// Shutdown stops accepting connections and requests, waits until all accepted requests have their responses or
// ctx ends, and then closes all connections. It also waits for the handlers of one-way requests and of clients that have
// disconnected, because they use what the caller closes next. If ctx ended first, it returns the error of ctx.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	again := s.closing
	s.closing = true
	listeners := s.listeners
	s.mu.Unlock()

	for _, l := range listeners {
		l.Close() //nolint:errcheck // nothing to be done about it
	}

	for _, c := range s.Conns() {
		c.draining.Store(true)
	}

	err := s.drain(ctx)

	for _, c := range s.Conns() {
		c.closeWithError(errShutdown)
	}

	if !again {
		close(s.stop)
	}

	s.wg.Wait()
	s.pollers.close()
	return err
}

// Close closes all listeners and connections at once, without waiting for responses.
func (s *Server) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	s.Shutdown(ctx) //nolint:errcheck // only the canceled context
	return nil
}

// drain waits until no connection has an unanswered request or unwritten output, and no request is in a pool.
func (s *Server) drain(ctx context.Context) error {
	busy := func(c *Conn) bool { return c.unanswered.Load() > 0 || c.output.pending.Load() > 0 }
	for slices.ContainsFunc(s.Conns(), busy) || s.routes.inPools.Load() > 0 {
		if !task.Sleep(ctx.Done(), 2*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}
