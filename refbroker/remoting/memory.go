package remoting

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"unsafe"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// What a connection counts against the node's memory budget, in bytes.
const (
	connCost      = 16 << 10 // goroutine stacks and the smallest buffers
	tlsCost       = 48 << 10 // record buffers and an unfinished handshake
	requestCost   = 2 << 10  // a Request with typicalFields fields and the state of its handler
	partCost      = 256      // the bookkeeping of a bodyPart, without its segments
	typicalFields = 32
	// maxScratch is the most memory that a recycled Request keeps in Scratch.
	maxScratch = 256 << 10
)

// The shares of the budget for one connection, as divisors of its limit. Held polls stay below the share at which
// reading pauses, because a paused reader would not notice that its peer has closed the connection.
const (
	pauseShare = 3
	holdShare  = 4
)

// maxQueued is how many requests of a connection may wait in pools before reading pauses.
// It bounds the time that requests of other connections wait behind them.
const maxQueued = 512

// queueWeight returns how much a request counts against maxQueued. The weight grows with the queue, so that
// many connections together cannot make it long either.
func queueWeight(ahead int) int64 { return int64(min(1+ahead/128, maxQueued/8)) }

// maxRequestHeader limits the header of a request to a server, in bytes. The largest field of ordinary requests has
// the properties of a message: 32 KiB, which JSON may escape to six times as much.
const maxRequestHeader = 1 << 20

// frameCost returns the memory that a frame of size bytes holds until its response. Beyond a few KiB that
// includes two copies: the store's, or those of a JSON decoder.
func frameCost(size int) int64 {
	cost := int64(requestCost + size)
	if class := classOf(size); class >= 0 {
		cost = int64(requestCost + frameClasses[class])
	}
	if size > minReadBuffer {
		cost += 2 * int64(size)
	}
	return cost
}

// reserve reserves n bytes for the reader.
func (c *Conn) reserve(n int64) error {
	if c.account.TryReserve(n) {
		return nil
	}
	// Requests of the last batch may hold the memory that the reader is about to wait for.
	c.beforeRead()
	defer c.afterRead()
	return c.account.Reserve(n, nil)
}

// reserveFrame reserves the memory for a whole frame before it is read, so that every frame
// that was begun can be completed. It first waits while the connection has more than its share.
func (c *Conn) reserveFrame(size int) (int64, error) {
	if c.account == nil {
		return 0, nil
	}

	if c.overShare() {
		if err := c.pause(); err != nil {
			return 0, err
		}
	}

	cost := frameCost(size)
	return cost, c.reserve(cost)
}

func (c *Conn) overShare() bool { return c.queued.Load() >= maxQueued || c.account.Exceeds(pauseShare) }

func (c *Conn) pause() error {
	c.beforeRead()
	defer c.afterRead()

	c.paused.Store(true)
	defer c.paused.Store(false)

	for c.overShare() {
		select {
		case <-c.resume:
		case <-c.done:
			return budget.ErrCanceled
		}
	}

	return nil
}

// release returns n bytes to the budget.
func (c *Conn) release(n int64) {
	c.account.Release(n)
	c.wakeReader()
}

// wakeReader makes a paused reader check its share again.
func (c *Conn) wakeReader() {
	if c.paused.Load() {
		task.Notify(c.resume)
	}
}

// reserveDecoded reserves the memory that a decoded request takes beyond frameCost. After an error the request
// must be rejected.
func (r *Request) reserveDecoded() error {
	if r.Conn.account == nil {
		return nil
	}

	n := r.scratchSize + int64(max(cap(r.Fields), cap(r.fields), typicalFields)-typicalFields)*int64(unsafe.Sizeof(protocol.Field{}))
	header := len(r.frame) - len(r.Body)
	if header > maxRequestHeader {
		return fmt.Errorf("the header has %d bytes, at most %d are allowed", header, maxRequestHeader)
	}

	n += r.DecodedCost(header)
	if n == 0 {
		return nil
	}
	if err := r.Conn.reserve(n); err != nil {
		return fmt.Errorf("the request %w", err)
	}

	r.cost += n
	return nil
}

// ReserveScratch reserves n bytes that the handler is about to allocate for r, and may keep in Scratch. They
// are released with the response. It may block, and only handlers of Inline routes may call it. After an error
// the handler should reject r.
func (r *Request) ReserveScratch(n int64) error {
	if n <= r.scratchSize {
		return nil
	}
	if err := r.Conn.reserve(n - r.scratchSize); err != nil {
		return err
	}

	r.cost += n - r.scratchSize
	r.scratchSize = n
	return nil
}

// SegmentsOnHeap declares that n more bytes of the segments for ReplySegments are on the heap and
// not views of mapped files. They count against the budget until they are written.
func (r *Request) SegmentsOnHeap(n int) { r.heapSegments += int64(n) }

// MayHold reports whether r may wait for a long time, as a long poll does. It is false if nobody would receive
// the response, or the connection already holds its share of the budget. A handler that holds r must reply to
// it or ignore it soon after the connection has closed.
func (r *Request) MayHold() bool {
	return !r.IsOneway() && !r.Conn.account.Exceeds(holdShare) && !r.Conn.Closed()
}

// Account returns the connection's account in the node's memory budget, for memory that
// handlers keep on behalf of the peer. It is nil on a client without a budget.
func (c *Conn) Account() *budget.Account { return c.account }

// accountOutput charges the account for the unwritten output. Copied bytes count twice, because their buffer
// grows by copying. Segments that are views of mapped files count only with their slice headers. Less than 4
// KiB is part of connCost. The caller holds c.mu.
func (c *Conn) accountOutput() {
	o := &c.output
	cost := (2*(o.pending.Load()-o.partBytes) + o.partCosts) &^ (4<<10 - 1)
	if c.cleaned {
		cost = 0
	}

	if cost > o.charged {
		c.account.Charge(cost - o.charged)
	} else if cost < o.charged {
		c.release(o.charged - cost)
	}

	o.charged = cost
}

// canKeepBuffer reports whether an output buffer of size bytes may be kept for reuse. It charges for two,
// because two buffers alternate. The caller holds c.mu.
func (c *Conn) canKeepBuffer(size int) bool {
	o := &c.output
	if size > o.keep && size <= keepBuffer && c.account.TryAddFixed(2*int64(size-o.keep)) {
		o.keep = size
	}
	return size <= o.keep
}

// otherCostFactor is the memory assumed for each byte that another protocol has read and not yet responded to.
// A decoder may turn one byte into a struct.
const otherCostFactor = 128

// meteredConn is a connection of another protocol, which alternates between requests and
// responses. What it has read since its last write counts against the budget.
type meteredConn struct {
	net.Conn
	account *budget.Account
	charged atomic.Int64
}

func newMeteredConn(nc net.Conn, b *budget.Budget) *meteredConn {
	const bufferCost = 512 << 10 // of Raft's transport
	m := &meteredConn{Conn: nc}
	m.account = b.Open(connCost+min(bufferCost, b.Limit()/64), func() { nc.Close() }) //nolint:errcheck // its user sees the error
	return m
}

func (m *meteredConn) Read(p []byte) (int, error) {
	n, err := m.Conn.Read(p)
	m.account.Charge(otherCostFactor * int64(n))
	m.charged.Add(otherCostFactor * int64(n))
	if m.account.Evicted() {
		err = errors.Join(err, budget.ErrEvicted)
	}
	if err != nil {
		m.account.Release(m.charged.Swap(0))
	}

	return n, err
}

func (m *meteredConn) Write(p []byte) (int, error) {
	m.account.Release(m.charged.Swap(0))
	return m.Conn.Write(p)
}

func (m *meteredConn) Close() error {
	m.account.Release(m.charged.Swap(0))
	m.account.Close()
	return m.Conn.Close()
}
