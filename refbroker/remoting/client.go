package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
)

// Client sends requests (Java: NettyRemotingClient). It connects to an address at the first request, keeps the
// connection, and reconnects after it has closed. It is safe for concurrent use.
type Client struct {
	opts   ClientOptions
	routes *routes
	stop   chan struct{}
	wg     sync.WaitGroup // connections and the sweeper

	shortCall chan struct{} // wakes the sweeper

	byAddr sync.Map // address → *target

	mu     sync.Mutex
	conns  map[*Conn]struct{}
	closed bool
}

// endpoint holds the connections to one address.
type endpoint struct {
	next  atomic.Uint32
	slots []atomic.Pointer[Conn]

	mu      sync.Mutex
	failed  error // of the last dial
	retryAt time.Time
}

const (
	// clientTick is the min interval between sweeps for expired calls. With more than 2,000 connections, as in a
	// proxy, the interval is connTick for each connection, which is many times the cost of sweeping one.
	clientTick = 10 * time.Millisecond
	connTick   = 5 * time.Microsecond
	// maxClientTick is the max interval. A call with a shorter timeout wakes the sweeper.
	maxClientTick = 500 * time.Millisecond
	// redialDelay keeps a storm of calls to a dead address from becoming a storm of dials.
	redialDelay = 20 * time.Millisecond
)

// NewClient returns a client, which must be closed with Close.
func NewClient(opts ClientOptions) *Client {
	opts.setDefaults()
	cl := &Client{
		opts:   opts,
		routes: newRoutes(NewPool("client", 4, 10000)),
		stop:   make(chan struct{}),
		conns:  map[*Conn]struct{}{},

		shortCall: make(chan struct{}, 1),
	}

	cl.wg.Go(cl.sweepLoop)
	return cl
}

// Handle sets the handler for requests with a code that servers send to the client. Call
// it before the client sends anything.
func (cl *Client) Handle(code protocol.RequestCode, h Handler, opts ...RouteOption) {
	cl.routes.handle(code, h, opts...)
}

// Invoke sends a request to addr and waits for the response, which the caller may keep. If ctx has no deadline,
// the client's timeout applies. The error wraps ErrConnect, ErrClosed, ErrTimeout, ErrTooMany or the cause of
// ctx; a response with an error code is not an error.
func (cl *Client) Invoke(ctx context.Context, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cl.opts.Timeout)
		defer cancel()
	}
	return cl.InvokeWithin(ctx, addr, cmd, 0)
}

// InvokeWithin is Invoke with a timeout besides ctx; 0 means none. The timeout is cheaper than a deadline of a context, and
// expires up to about 10 ms late.
func (cl *Client) InvokeWithin(
	ctx context.Context, addr string, cmd *protocol.Command, timeout time.Duration,
) (resp *protocol.Command, err error) {
	err = cl.withConn(addr, func(c *Conn) error {
		resp, err = c.invoke(ctx, cmd, timeout)
		return err
	})
	return resp, err
}

// withConn makes a call on a connection to addr, and once more on a new one if that had just closed.
func (cl *Client) withConn(addr string, call func(*Conn) error) error {
	for again := true; ; again = false {
		c, err := cl.Conn(addr)
		if err != nil {
			return err
		}
		if err = call(c); !again || !closedBeforeSend(err) {
			return err
		}
	}
}

// closedBeforeSend reports whether a call failed because its connection had just closed. It is safe to repeat
// on a new one.
func closedBeforeSend(err error) bool { return err != nil && errors.As(err, new(unsentError)) }

// Go sends a request to addr with the client's timeout, and calls done with the response; see Conn.Go.
func (cl *Client) Go(addr string, cmd *protocol.Command, done Callback) error {
	return cl.GoTimeout(addr, cmd, cl.opts.Timeout, done)
}

// GoTimeout is Go with an explicit timeout.
func (cl *Client) GoTimeout(addr string, cmd *protocol.Command, timeout time.Duration, done Callback) error {
	return cl.withConn(addr, func(c *Conn) error { return c.Go(cmd, timeout, done) })
}

// Oneway sends a request to addr that expects no response.
func (cl *Client) Oneway(addr string, cmd *protocol.Command) error {
	return cl.withConn(addr, func(c *Conn) error { return c.Oneway(cmd) })
}

// Conn returns a connection to addr, round robin if there are several. It does not wait for a new connection to
// be established: calls on it are sent as soon as it is, or fail with ErrConnect.
func (cl *Client) Conn(addr string) (*Conn, error) {
	v, ok := cl.byAddr.Load(addr)
	if !ok {
		v, _ = cl.byAddr.LoadOrStore(addr, &endpoint{slots: make([]atomic.Pointer[Conn], cl.opts.Conns)})
	}

	t := v.(*endpoint)
	slot := &t.slots[0]
	if len(t.slots) > 1 {
		slot = &t.slots[int(t.next.Add(1))%len(t.slots)]
	}
	if c := slot.Load(); c != nil && !task.Stopped(c.done) {
		return c, nil
	}

	return cl.connect(addr, t, slot)
}

// connect fills a slot whose connection is missing or dead.
func (cl *Client) connect(addr string, t *endpoint, slot *atomic.Pointer[Conn]) (*Conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if c := slot.Load(); c != nil && !task.Stopped(c.done) {
		return c, nil
	}
	if t.failed != nil && time.Now().Before(t.retryAt) {
		return nil, fmt.Errorf("%s: %w", addr, t.failed)
	}

	c, err := cl.startConn(addr, t.recordDial)
	if err != nil {
		return nil, err
	}

	slot.Store(c)
	return c, nil
}

func (t *endpoint) recordDial(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed, t.retryAt = err, time.Now().Add(redialDelay)
}

// Dial opens a dedicated connection, which the client uses for no other calls.
func (cl *Client) Dial(ctx context.Context, addr string) (*Conn, error) {
	result := make(chan error, 1)
	c, err := cl.startConn(addr, func(err error) { result <- err })
	if err != nil {
		return nil, err
	}

	select {
	case err = <-result:
	case <-ctx.Done():
		err = fmt.Errorf("%s: %w: %w", addr, ErrConnect, ctx.Err())
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// startConn returns a connection that can be used at once. It dials on another goroutine, which calls onDial
// with the result.
func (cl *Client) startConn(addr string, onDial func(error)) (*Conn, error) {
	c := newConn(cl.opts.Log, cl.routes, connLimits{
		frame:    cl.opts.frame,
		idle:     cl.opts.Idle,
		pending:  clientPending,
		inFlight: cl.opts.MaxInFlight,
		budget:   cl.opts.Budget,
	})

	c.encoding = &cl.opts.Encoding
	c.target = addr
	c.signer = cl.opts.Credentials
	c.shortCall = cl.shortCall

	cl.mu.Lock()
	defer cl.mu.Unlock()

	if cl.closed {
		c.Close()
		return nil, fmt.Errorf("%s: client: %w", addr, ErrClosed)
	}

	cl.conns[c] = struct{}{}
	cl.wg.Go(func() { cl.run(c, onDial) })
	return c, nil
}

func (cl *Client) run(c *Conn, onDial func(error)) {
	defer cl.removeConn(c)

	nc, err := cl.dial(c)
	if err == nil {
		err = c.attach(nc)
	}

	onDial(err)

	if err == nil {
		c.mu.Lock()
		c.flushSoon(true)
		err = c.readLoop()
	}

	c.closeWithError(err)
	c.cleanup()
}

func (cl *Client) dial(c *Conn) (net.Conn, error) {
	open, release := task.Until(c.done) // Close does not wait for the dial
	defer release()

	ctx, cancel := context.WithTimeout(open, cl.opts.DialTimeout)
	defer cancel()

	nc, err := vnet.OrTCP(cl.opts.Network).Dial(ctx, c.target)
	if err == nil && cl.opts.TLS != nil {
		tc := tls.Client(nc, cl.opts.TLS)
		if err = tc.HandshakeContext(ctx); err != nil {
			err = errors.Join(err, nc.Close())
		}
		nc = tc
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConnect, err)
	}
	return nc, nil
}

func (cl *Client) removeConn(c *Conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	delete(cl.conns, c)
}

func (cl *Client) openConns() []*Conn {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return slices.AppendSeq(make([]*Conn, 0, len(cl.conns)), maps.Keys(cl.conns))
}

// sweepLoop sleeps until the earliest deadline, or until a call starts whose deadline may be earlier.
func (cl *Client) sweepLoop() {
	for pause := clientTick; task.Sleep(cl.stop, pause); {
		var next time.Duration
		pause, next = cl.sweep(time.Now())
		if next > pause {
			select {
			case <-time.After(next - pause):
			case <-cl.shortCall:
			case <-cl.stop:
			}
		}
	}
}

// sweep times out calls and closes idle connections. It returns the time that must pass before the next sweep, and
// the time after which one is needed.
func (cl *Client) sweep(t time.Time) (pause, next time.Duration) {
	all := cl.openConns()
	now := clockTime(t)
	next = maxClientTick
	if cl.opts.Idle > 0 {
		next = min(next, cl.opts.Idle/8)
	}

	earliest := now + int64(next)
	for _, c := range all {
		earliest = min(earliest, c.sweep(now))
	}

	return max(clientTick, time.Duration(len(all))*connTick), time.Duration(earliest - now)
}

// Close closes all connections; calls in flight fail with ErrClosed. It must not be called from a callback.
func (cl *Client) Close() {
	cl.mu.Lock()
	if !cl.closed {
		close(cl.stop)
	}
	cl.closed = true
	cl.mu.Unlock()

	for _, c := range cl.openConns() {
		c.Close()
	}

	cl.wg.Wait()
}

// maxBatchBytes is the size at which a Batch sends its requests without waiting for Release.
const maxBatchBytes = 64 << 10

// Batch collects requests to one address and sends them in one write, taking the connection's lock once. It is
// not safe for concurrent use.
type Batch struct {
	client  *Client
	addr    string
	timeout time.Duration
	frames  []byte
	calls   []batchedCall

	opaqueBits int32 // set in every opaque: they are assigned after encoding, and must not change a frame's length
}

type batchedCall struct {
	done Callback
	end  int // of its frame in Batch.frames
}

// Batch returns an empty Batch for requests to addr. All have the same timeout.
func (cl *Client) Batch(addr string, timeout time.Duration) *Batch {
	b := &Batch{client: cl, addr: addr, timeout: timeout}
	if cl.opts.Encoding == protocol.JSON {
		b.opaqueBits = protocol.WideOpaque
	}
	return b
}

// Go adds a request. It copies cmd before it returns. done receives the response or an error, as with
// Conn.Go. An error that wraps ErrConnect or ErrTooMany means that nothing was sent; done receives it during Go or
// Release. If Go returns an error, done is never called.
func (b *Batch) Go(cmd *protocol.Command, done Callback) error {
	c := outgoingRequest(signCommand(cmd, b.client.opts.Credentials, &b.client.opts.Encoding), 0)
	c.Encoding = b.client.opts.Encoding
	c.Opaque = b.opaqueBits
	frames, err := protocol.AppendCommand(b.frames, &c, b.client.opts.frame)
	if err != nil {
		return err
	}

	b.frames = frames
	b.calls = append(b.calls, batchedCall{done, len(frames)})
	if len(frames) >= maxBatchBytes {
		b.Release()
	}

	return nil
}

// Release sends the collected requests.
func (b *Batch) Release() {
	if len(b.calls) == 0 {
		return
	}

	left, err := b.send()
	for i := left; i < len(b.calls); i++ {
		b.calls[i].done(nil, err)
	}

	clear(b.calls)
	b.calls = b.calls[:0]
	b.frames = b.frames[:0]
}

// send returns how many of the collected requests it has sent, and the error for the rest.
func (b *Batch) send() (int, error) {
	for again := true; ; again = false {
		c, err := b.client.Conn(b.addr)
		left := 0
		if err == nil {
			left, err = c.startBatch(b)
		}
		if err == nil || !again || !closedBeforeSend(err) {
			return left, markUnsent(err)
		}
	}
}

// markUnsent wraps err in ErrConnect, unless it already tells the caller that nothing was sent.
func markUnsent(err error) error {
	if err == nil || errors.Is(err, ErrConnect) || errors.Is(err, ErrTooMany) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrConnect, err)
}

// startBatch starts as many calls of a batch as the in-flight limit allows, and returns their number.
func (c *Conn) startBatch(b *Batch) (int, error) {
	c.mu.Lock()
	if err := c.checkCanCall(); err != nil {
		c.mu.Unlock()
		return 0, err
	}

	deadline := c.deadline(b.timeout)
	end := 0
	for i := range b.calls {
		s, err := c.calls.add(b.calls[i].done, deadline, false)
		if err != nil {
			c.enqueueBatch(b, end)
			return i, err
		}
		s.opaque |= b.opaqueBits
		protocol.SetOpaque(b.frames[end:], s.opaque)
		end = b.calls[i].end
	}

	c.enqueueBatch(b, end)
	return len(b.calls), nil
}

// enqueueBatch queues the first end bytes of a batch for writing. The caller holds c.mu; enqueueBatch unlocks it.
func (c *Conn) enqueueBatch(b *Batch, end int) {
	o := &c.output
	if len(o.buf) == 0 { // swap the buffers instead of copying
		o.buf, b.frames = b.frames[:end], o.buf
	} else {
		o.makeRoom(end)
		o.buf = append(o.buf, b.frames[:end]...)
	}

	o.pending.Add(int64(end))
	c.flushSoon(len(o.buf) < maxBatchBytes)
}
