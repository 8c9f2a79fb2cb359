package remoting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
)

// Conn is a connection of a Client or a Server. It is safe for concurrent use.
type Conn struct {
	log      *slog.Logger
	routes   *routes
	encoding *Encoding // nil: responses use the encoding of their requests
	limits   connLimits

	nc      net.Conn        // set before the reader starts, under mu
	raw     syscall.RawConn // of nc when it is plain TCP
	polled  polledConn      // nc, once a poller watches it
	pollers *pollerGroup    // that may take the socket; nil: none
	addrs   atomic.Pointer[connAddrs]
	target  string                // the address that a client dialed; empty on a server
	signer  *protocol.Credentials // nil: requests are not signed

	frames     frameReader
	arrived    time.Time
	responses  []pendingResponse // read but not yet delivered; reader only
	batch      []Finisher        // run before the reader blocks; reader only
	followUp   func()            // see AfterResponses; reader only
	unanswered atomic.Int64      // the peer's requests without a response yet
	draining   atomic.Bool       // no more requests are accepted
	active     atomic.Bool       // something was read or written since the last sweep
	lastActive int64             // the last sweep that found it active; sweeper only
	shortCall  chan<- struct{}   // see Client; nil on a server
	done       chan struct{}

	account *budget.Account // nil: no budget
	queued  atomic.Int64    // requests that wait in pools, see queueWeight
	paused  atomic.Bool     // the reader waits for resume, see overShare
	resume  chan struct{}

	waiters sync.Pool // of *waiter; not global, because a channel must stay in its synctest bubble

	mu      sync.Mutex
	output  output
	calls   callTable
	closed  bool
	cleaned bool
	err     error
	onClose []func()
	value   any
}

type connAddrs struct {
	peer, local netip.AddrPort // of the socket
	remote      netip.AddrPort // peer, or the source in the PROXY protocol header
}

type connLimits struct {
	frame    int // maximum length of a frame
	idle     time.Duration
	pause    int64 // pending output at which reading pauses; 0: never
	pending  int64 // pending output above which calls fail, or a server closes the connection
	inFlight int
	blocking bool           // the reader may block in a write
	budget   *budget.Budget // nil: none
}

var (
	errIdle       = errors.New("idle")
	errShutdown   = errors.New("shut down")
	errSlowReader = errors.New("peer does not read")
)

func newConn(log *slog.Logger, routes *routes, l connLimits) *Conn {
	c := &Conn{log: log, routes: routes, limits: l, done: make(chan struct{}), resume: make(chan struct{}, 1)}
	c.output.keep = minKeepBuffer
	c.frames.limit = l.frame
	c.output.limit = l.frame
	c.output.space.L = &c.mu
	c.output.wake = make(chan struct{}, 1)
	c.calls.limit = l.inFlight
	c.waiters.New = newWaiter
	c.addrs.Store(&connAddrs{})
	c.lastActive = clockTime(time.Now())
	c.frames.beforeRead = c.beforeRead
	c.frames.afterRead = c.afterRead

	c.mu.Lock() // an eviction must not run before c.account is set
	defer c.mu.Unlock()

	c.account = l.budget.Open(connCost, func() { c.closeWithError(budget.ErrEvicted) })
	c.frames.account = c.account
	c.frames.reserve = c.reserveFrame
	return c
}

// Remote returns the client's address from the PROXY protocol header if there was one, else Peer.
func (c *Conn) Remote() netip.AddrPort { return c.addrs.Load().remote }

// Peer returns the address of the other end of the socket.
func (c *Conn) Peer() netip.AddrPort { return c.addrs.Load().peer }

// Local returns the address of this end of the socket.
func (c *Conn) Local() netip.AddrPort { return c.addrs.Load().local }

// Pending returns how many bytes wait to be written.
func (c *Conn) Pending() int64 { return c.output.pending.Load() }

// Unanswered returns how many of the peer's requests have no response yet.
func (c *Conn) Unanswered() int64 { return c.unanswered.Load() }

// Value returns the value that SetValue stored.
func (c *Conn) Value() any {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// SetValue stores a value with the connection, for the user of this package.
func (c *Conn) SetValue(v any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.value = v
}

// OnClose calls f once when the connection has ended, or at once if it already has.
func (c *Conn) OnClose(f func()) {
	c.mu.Lock()
	if !c.cleaned {
		c.onClose = append(c.onClose, f)
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	f()
}

// Closed reports whether the connection has ended or is about to.
func (c *Conn) Closed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Done returns a channel that is closed when the connection ends.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Close ends the connection. Calls in flight fail with ErrClosed.
func (c *Conn) Close() { c.closeWithError(net.ErrClosed) }

// closeWithError marks the connection as closed and interrupts its I/O. The reader then runs cleanup.
func (c *Conn) closeWithError(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return
	}

	c.closed = true
	c.err = c.closeError(reason)
	if c.nc != nil {
		c.nc.SetDeadline(time.Unix(1, 0)) //nolint:errcheck // ends reads and writes; cleanup closes
	}

	close(c.done)
	c.account.Close()
	c.output.space.Broadcast()
}

func (c *Conn) closeError(reason error) error {
	name := c.name()
	if errors.Is(reason, ErrConnect) {
		return fmt.Errorf("%s: %w", name, reason)
	}
	if reason == nil || errors.Is(reason, net.ErrClosed) || errors.Is(reason, io.EOF) {
		return fmt.Errorf("%s: %w", name, ErrClosed)
	}
	return fmt.Errorf("%s: %w: %w", name, ErrClosed, reason)
}

// name returns the name of the connection in errors.
func (c *Conn) name() string {
	if c.target != "" {
		return c.target
	}
	return c.Remote().String()
}

// attach gives the connection its socket. It fails if the connection was closed in the meantime.
func (c *Conn) attach(nc net.Conn) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		nc.Close() //nolint:errcheck // never used
		return c.err
	}

	c.nc = nc
	c.frames.src = nc
	peer := addrPort(nc.RemoteAddr())
	c.addrs.Store(&connAddrs{peer: peer, remote: peer, local: addrPort(nc.LocalAddr())})

	switch nc := nc.(type) {
	case *net.TCPConn:
		c.raw, _ = nc.SyscallConn()
		if c.raw != nil && c.target != "" {
			setUserTimeout(c.raw)
		}
	case vnet.UserTimeoutSetter:
		if c.target != "" {
			nc.SetUserTimeout(userTimeout)
		}
	}

	return nil
}

// userTimeout is how long sent data may stay without a TCP acknowledgement before a client's connection fails. By
// then the peer's machine is down or a middlebox has dropped the connection, and a new one may work; by default TCP
// retries for 15 minutes. A stalled process does not trigger it, because its kernel still acknowledges.
const userTimeout = 20 * time.Second

func addrPort(a net.Addr) netip.AddrPort {
	if tcp, ok := a.(*net.TCPAddr); ok {
		ap := tcp.AddrPort()
		return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return netip.AddrPort{}
}

// readLoop reads until the connection ends, and returns the reason.
func (c *Conn) readLoop() error {
	defer c.finishBatch()

	for {
		if err := c.handleFrame(); err != nil {
			return err
		}
		if err := c.awaitPolled(); err != nil {
			return err
		}
	}
}

// handleFrame reads the next frame and passes it on.
func (c *Conn) handleFrame() error {
	r, err := c.frames.next()
	if err != nil {
		return err
	}

	r.Conn = c
	r.Arrived = c.arrived
	r.Fields = r.fields
	if err := protocol.DecodeCommand(r.frame, &r.Command); err != nil {
		c.release(r.cost)
		return err
	}

	switch {
	case r.IsResponse():
		c.queueResponse(r)
	case c.draining.Load():
		c.release(r.cost)
		return c.waitForClose()
	default:
		c.deliverResponses()
		c.routes.dispatch(r)
	}

	if c.outputIsFull() {
		c.releasePoller()
		c.flush()
	}
	return nil
}

// waitForClose writes the responses that are ready and reads nothing more until the connection is closed.
func (c *Conn) waitForClose() error {
	c.beforeRead()
	<-c.done
	return errShutdown
}

// Finisher is work that a handler postpones with AfterBatch.
type Finisher interface {
	// Finish runs in the reader of the connection. While it blocks, nothing is read from the connection.
	Finish()
}

// AfterBatch calls f.Finish after all requests from the same read have been handled, and before their responses
// are written. This lets several requests share one wait, such as a write to the commit log. Only handlers of
// Inline routes may call it, before they return.
func (c *Conn) AfterBatch(f Finisher) { c.batch = append(c.batch, f) }

// AfterResponses calls f in the reader after it has written the responses of the current batch, so that they need not wait for f.
// It is for work that one call does for all requests: a batch has only one f, the last. If the connection ends first, f
// may not be called. Only handlers of Inline routes may call AfterResponses, before they return.
func (c *Conn) AfterResponses(f func()) { c.followUp = f }

func (c *Conn) runFollowUp() {
	if f := c.followUp; f != nil {
		c.followUp = nil
		f()
	}
}

// finishBatch delivers the collected responses and runs the work that handlers have postponed.
func (c *Conn) finishBatch() {
	c.deliverResponses()
	for i := 0; i < len(c.batch); i++ {
		c.finish(c.batch[i])
	}
	clear(c.batch)
	c.batch = c.batch[:0]
}

func (c *Conn) finish(f Finisher) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("handler panicked after its batch", "panic", p, "stack", string(debug.Stack()))
		}
	}()
	f.Finish()
}

// beforeRead finishes the last batch of frames and writes its responses. It blocks while too much output is
// pending because the peer reads too slowly.
func (c *Conn) beforeRead() {
	c.releasePoller()
	c.finishBatch()

	c.mu.Lock()
	c.output.corked = false

	if c.output.empty() {
		c.mu.Unlock()
	} else if c.limits.blocking {
		c.mu.Unlock()
		c.flush()
	} else {
		c.flushSoon(true)
	}

	c.runFollowUp()
	if c.outputIsFull() {
		c.waitForSpace()
	}
}

// outputIsFull reports whether so much output is pending that reading must pause.
func (c *Conn) outputIsFull() bool {
	return c.limits.pause > 0 && c.output.pending.Load() > c.limits.pause
}

func (c *Conn) afterRead() {
	c.arrived = time.Now()
	c.active.Store(true)
	c.mu.Lock()
	c.output.corked = true
	c.mu.Unlock()
}

// cleanup runs after the reader has ended. It fails the calls in flight and runs the OnClose hooks.
func (c *Conn) cleanup() {
	c.mu.Lock()
	calls := c.calls.takeAll()
	parts := c.output.drop()
	hooks := c.onClose
	c.onClose = nil
	c.cleaned = true
	c.accountOutput()
	err, nc := c.err, c.nc
	c.mu.Unlock()

	if nc != nil {
		nc.Close() //nolint:errcheck // no data is pending
	}

	for i := range calls {
		calls[i].done(nil, err)
	}

	for i := range parts {
		parts[i].free()
	}

	for _, f := range hooks {
		f()
	}
}

var clockZero = time.Now()

// clockTime returns t in nanoseconds on the monotonic clock, so that a jump of the wall clock neither times out
// calls nor makes connections idle.
func clockTime(t time.Time) int64 { return int64(t.Sub(clockZero)) }

// sweep closes the connection if it is idle, and fails calls that have timed out. Only one goroutine calls it.
// A client's connection is not idle while a call is in flight. No remaining call times out before earliest.
func (c *Conn) sweep(now int64) (earliest int64) {
	earliest = math.MaxInt64
	if c.active.Swap(false) || (c.target != "" && c.InFlight() > 0) {
		c.lastActive = now
	} else if c.limits.idle > 0 && now-c.lastActive >= int64(c.limits.idle) {
		c.closeWithError(errIdle)
		return earliest
	}

	c.mu.Lock()
	late := c.calls.takeExpired(now)
	if c.calls.inFlight > 0 {
		earliest = c.calls.earliest
	}
	c.mu.Unlock()

	for i := range late {
		late[i].done(nil, c.timeoutError())
	}

	return earliest
}

func (c *Conn) timeoutError() error { return fmt.Errorf("%s: %w", c.name(), ErrTimeout) }

// Oneway sends a request that expects no response. A nil error does not mean that the peer received it.
func (c *Conn) Oneway(cmd *protocol.Command) error {
	cmd = signCommand(cmd, c.signer, c.encoding)

	c.mu.Lock()
	if err := c.checkCanCall(); err != nil {
		c.mu.Unlock()
		return err
	}

	c.calls.oneway++
	if err := c.encodeCall(cmd, c.calls.oneway&0x7fffffff, protocol.FlagOneway); err != nil {
		c.mu.Unlock()
		return err
	}

	c.flushSoon(false)
	return nil
}

// Invoke sends a request and waits for the response, which the caller may keep.
func (c *Conn) Invoke(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
	return c.invoke(ctx, cmd, 0)
}

func (c *Conn) invoke(ctx context.Context, cmd *protocol.Command, timeout time.Duration) (*protocol.Command, error) {
	w := c.waiters.Get().(*waiter)
	defer c.waiters.Put(w)

	opaque, err := c.start(cmd, timeout, w.complete, true)
	if err != nil {
		return nil, err
	}

	select {
	case a := <-w.result:
		return a.resp, a.err
	case <-ctx.Done():
	}

	c.mu.Lock()
	_, waiting := c.calls.take(opaque)
	c.mu.Unlock()

	if !waiting { // the reader has taken the call and is about to complete it
		a := <-w.result
		return a.resp, a.err
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, c.timeoutError()
	}
	return nil, fmt.Errorf("%s: %w", c.name(), context.Cause(ctx))
}

// Go sends a request and calls done with the response, or with ErrTimeout or ErrClosed. A timeout of 0 means
// none. Go does not block, and copies cmd before it returns. If it returns an error, nothing was sent and done
// is never called.
//
// done runs in the connection's reader and must not block. resp and everything in it are valid until done returns.
func (c *Conn) Go(cmd *protocol.Command, timeout time.Duration, done Callback) error {
	_, err := c.start(cmd, timeout, done, false)
	return err
}

// InFlight returns how many calls are waiting for a response.
func (c *Conn) InFlight() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.calls.inFlight
}
