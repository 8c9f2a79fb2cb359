package remoting

import (
	"fmt"
	"math"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// Callback receives the response to a call, or the error that ended it.
type Callback func(resp *protocol.Command, err error)

// maxSlots bounds the calls in flight on a connection: the slot is the low half of the opaque.
const maxSlots = 1 << 16

// callTable holds the calls in flight on one connection. An opaque is generation<<16 | slot, so an array access
// finds the call for a response, and a late response cannot be mistaken for one to the slot's next call.
type callTable struct {
	limit    int
	slots    []call
	free     []uint16
	inFlight int
	earliest int64 // no deadline is before it
	oneway   int32
}

type call struct {
	done     Callback
	deadline int64 // see clockTime; MaxInt64: none
	opaque   int32
	used     bool
	keep     bool // done keeps the response, so it must not be recycled
}

func (t *callTable) add(done Callback, deadline int64, keep bool) (*call, error) {
	if len(t.free) == 0 {
		if len(t.slots) >= t.limit {
			return nil, fmt.Errorf("%d calls: %w", t.limit, ErrTooMany)
		}
		t.grow()
	}

	i := t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	s := &t.slots[i]
	s.opaque = (s.opaque + 1<<16) & math.MaxInt32
	s.done = done
	s.deadline = deadline
	s.keep = keep
	s.used = true
	if t.inFlight == 0 || deadline < t.earliest {
		t.earliest = deadline
	}

	t.inFlight++
	return s, nil
}

func (t *callTable) grow() {
	old := len(t.slots)
	size := min(max(16, 2*old), t.limit)
	slots := make([]call, size)
	copy(slots, t.slots)

	for i := size - 1; i >= old; i-- {
		slots[i].opaque = int32(i)
		t.free = append(t.free, uint16(i))
	}

	t.slots = slots
}

// take removes the call of an opaque.
func (t *callTable) take(opaque int32) (call, bool) {
	i := int(uint16(opaque))
	if i >= len(t.slots) || !t.slots[i].used || t.slots[i].opaque != opaque {
		return call{}, false
	}

	s := t.slots[i]
	t.slots[i].used = false
	t.slots[i].done = nil
	t.free = append(t.free, uint16(i))
	t.inFlight--
	return s, true
}

// takeExpired removes and returns the calls whose deadline has passed.
func (t *callTable) takeExpired(now int64) []call {
	if t.inFlight == 0 || now < t.earliest {
		return nil
	}

	t.earliest = math.MaxInt64
	var late []call
	for i := range t.slots {
		if s := &t.slots[i]; !s.used {
			continue
		} else if s.deadline > now {
			t.earliest = min(t.earliest, s.deadline)
			continue
		}

		if s, ok := t.take(t.slots[i].opaque); ok {
			late = append(late, s)
		}
	}

	return late
}

func (t *callTable) takeAll() []call { return t.takeExpired(math.MaxInt64) }

// start sends a request whose response goes to done, and returns its opaque. A timeout of 0 means none.
func (c *Conn) start(cmd *protocol.Command, timeout time.Duration, done Callback, keep bool) (int32, error) {
	cmd = signCommand(cmd, c.signer, c.encoding)
	deadline := c.deadline(timeout)

	c.mu.Lock()
	if err := c.checkCanCall(); err != nil {
		c.mu.Unlock()
		return 0, err
	}

	s, err := c.calls.add(done, deadline, keep)
	if err != nil {
		c.mu.Unlock()
		return 0, err
	}

	opaque := s.opaque
	if err := c.encodeCall(cmd, opaque, 0); err != nil {
		c.calls.take(opaque)
		c.mu.Unlock()
		return 0, err
	}

	c.flushSoon(false)
	return opaque, nil
}

// deadline returns when a call that starts now times out.
func (c *Conn) deadline(timeout time.Duration) int64 {
	if timeout <= 0 {
		return math.MaxInt64
	}
	if timeout < maxClientTick {
		task.Notify(c.shortCall)
	}
	return int64(time.Since(clockZero) + timeout)
}

// checkCanCall returns an error if the connection is closed or too much output is pending. The caller holds c.mu.
func (c *Conn) checkCanCall() error {
	if c.closed {
		return unsentError{c.err}
	}
	if p := c.output.pending.Load(); p > c.limits.pending {
		return fmt.Errorf("%d bytes wait to be written: %w", p, ErrTooMany)
	}
	return nil
}

// unsentError is the error of a call on a connection that was already closed.
type unsentError struct{ error }

func (u unsentError) Unwrap() error { return u.error }

// encodeCall appends a request to the output. The caller holds c.mu.
func (c *Conn) encodeCall(cmd *protocol.Command, opaque, flag int32) error {
	out := outgoingRequest(cmd, flag)
	out.Opaque = opaque
	if c.encoding != nil {
		out.Encoding = *c.encoding
	}

	const headerRoom = 1 << 10 // a longer header only makes the buffer grow
	c.output.makeRoom(headerRoom + len(out.Body))
	err := c.output.append(&out, bodyPart{})
	c.accountOutput()
	return err
}

// language is the language that commands name as their sender's. It is not GO, because
// RocketMQ 4.0 does not know GO, and closes the connection on an unknown name.
const language = protocol.LanguageJava

// signCommand returns a signed copy of cmd, or cmd itself if by is nil. encoding, if it is not nil, overrides that of cmd.
func signCommand(cmd *protocol.Command, by *protocol.Credentials, encoding *Encoding) *protocol.Command {
	if by == nil {
		return cmd
	}

	signed := *cmd
	if encoding != nil {
		signed.Encoding = *encoding
	}

	signed = by.Sign(signed)
	return &signed
}

// outgoingRequest returns a copy of cmd with the flag, and with the default language and version if it has none.
func outgoingRequest(cmd *protocol.Command, flag int32) protocol.Command {
	out := *cmd
	out.Flag = flag
	if out.Version == 0 {
		out.Language = language
		out.Version = protocol.Version
	}
	return out
}

// pendingResponse is a response that was read but not yet delivered to its call.
type pendingResponse struct {
	*Request
	call call
}

// maxResponseBatch is how many responses are read before the first one is delivered.
const maxResponseBatch = 16

// queueResponse collects responses to deliver them together, because looking up their calls takes the lock that
// senders need too.
func (c *Conn) queueResponse(r *Request) {
	c.responses = append(c.responses, pendingResponse{Request: r})
	if len(c.responses) == maxResponseBatch || len(r.frame) > maxReadBuffer {
		c.deliverResponses()
	}
}

// deliverResponses passes the collected responses to their callbacks.
func (c *Conn) deliverResponses() {
	if len(c.responses) == 0 {
		return
	}

	c.mu.Lock()
	for i := range c.responses {
		a := &c.responses[i]
		a.call, _ = c.calls.take(a.Opaque)
	}
	c.mu.Unlock()

	for i := range c.responses {
		a := &c.responses[i]
		if a.call.done != nil { // nil: the call has timed out
			a.call.done(&a.Command, nil)
		}
		c.release(a.cost)
		if !a.call.keep {
			a.recycle()
		}
	}

	clear(c.responses)
	c.responses = c.responses[:0]
}

// waiter is the reusable channel and callback of one Invoke.
type waiter struct {
	result   chan callResult
	complete Callback
}

type callResult struct {
	resp *protocol.Command
	err  error
}

func newWaiter() any {
	w := &waiter{result: make(chan callResult, 1)}
	w.complete = func(resp *protocol.Command, err error) { w.result <- callResult{resp, err} }
	return w
}
