package remoting

import (
	"fmt"
	"math"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// Callback gets the answer to a call, or the error that there was none.
type Callback func(resp *protocol.Command, err error)

// maxSlots bounds the calls in flight on a connection: the slot is the low
// half of the opaque.
const maxSlots = 1 << 16

// calls are the calls in flight on one connection. An opaque is generation<<16 | slot.
// So an array access finds the call of an answer, and a late answer is not taken for
// the answer to the next call in its slot.
type calls struct {
	limit    int
	slots    []call
	free     []uint16
	inFlight int
	earliest int64 // no deadline is before it
	oneway   int32
}

type call struct {
	done     Callback
	deadline int64 // nanoseconds since 1970; MaxInt64: none
	opaque   int32
	used     bool
	keep     bool // done keeps the answer
}

// add takes a slot for a call.
func (t *calls) add(done Callback, deadline int64, keep bool) (*call, error) {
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
	s.done, s.deadline, s.keep, s.used = done, deadline, keep, true
	if t.inFlight == 0 || deadline < t.earliest {
		t.earliest = deadline
	}
	t.inFlight++
	return s, nil
}

func (t *calls) grow() {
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
func (t *calls) take(opaque int32) (call, bool) {
	i := int(uint16(opaque))
	if i >= len(t.slots) || !t.slots[i].used || t.slots[i].opaque != opaque {
		return call{}, false
	}
	s := t.slots[i]
	t.slots[i].used, t.slots[i].done = false, nil
	t.free = append(t.free, uint16(i))
	t.inFlight--
	return s, true
}

// takeLate removes the calls whose deadline has passed.
func (t *calls) takeLate(now int64) []call {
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

func (t *calls) takeAll() []call {
	var all []call
	for i := range t.slots {
		if s, ok := t.take(t.slots[i].opaque); ok {
			all = append(all, s)
		}
	}
	return all
}

// start sends a request whose answer goes to done. A timeout of 0 is none.
func (c *Conn) start(cmd *protocol.Command, timeout time.Duration, done Callback, keep bool) (int32, error) {
	cmd = signed(cmd, c.signer)
	deadline := c.deadline(timeout)
	c.mu.Lock()
	if err := c.mayCall(); err != nil {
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
	return int64(time.Since(began) + timeout)
}

// mayCall returns an error if no call can be made now. The caller holds c.mu.
func (c *Conn) mayCall() error {
	if c.closed {
		return unsent{c.err}
	}
	if p := c.output.pending.Load(); p > c.limits.pending {
		return fmt.Errorf("%d bytes wait to be written: %w", p, ErrTooMany)
	}
	return nil
}

// unsent is the error of a call on a connection that had ended already.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// encodeCall appends a request to the output. The caller holds c.mu.
func (c *Conn) encodeCall(cmd *protocol.Command, opaque, flag int32) error {
	out := request(cmd, flag)
	out.Opaque = opaque
	if c.encoding != nil {
		out.Encoding = *c.encoding
	}
	err := c.output.append(&out, part{})
	c.settleOutput()
	return err
}

// language is the language that commands name as their sender's. It is not GO, because
// RocketMQ 4.0 does not know GO, and closes the connection on an unknown name.
const language = protocol.LanguageJava

// signed returns cmd signed with the credentials by.
func signed(cmd *protocol.Command, by *protocol.Credentials) *protocol.Command {
	if by == nil {
		return cmd
	}
	proven := by.Sign(*cmd)
	return &proven
}

// request returns cmd as it is sent.
func request(cmd *protocol.Command, flag int32) protocol.Command {
	out := *cmd
	out.Flag = flag
	if out.Version == 0 {
		out.Language, out.Version = language, protocol.Version
	}
	return out
}

// reply is a response with the call that waited for it.
type reply struct {
	*Request
	call call
}

// mostAnswers is how many responses are read before the first is handed over.
const mostAnswers = 16

// answer keeps a response until up to mostAnswers are read, and then delivers them
// together: finding their calls takes the lock that senders need too.
func (c *Conn) answer(r *Request) {
	if c.answers = append(c.answers, reply{Request: r}); len(c.answers) == mostAnswers || r.class < 0 {
		c.deliver()
	}
}

// deliver hands the responses that were read to the calls that wait for them.
func (c *Conn) deliver() {
	if len(c.answers) == 0 {
		return
	}
	c.mu.Lock()
	for i := range c.answers {
		a := &c.answers[i]
		a.call, _ = c.calls.take(a.Opaque)
	}
	c.mu.Unlock()
	for i := range c.answers {
		a := &c.answers[i]
		if a.call.done != nil { // else it came too late
			a.call.done(&a.Command, nil)
		}
		c.release(a.cost)
		if !a.call.keep {
			a.recycle()
		}
	}
	clear(c.answers)
	c.answers = c.answers[:0]
}

// waiter waits for one answer.
type waiter struct {
	answer   chan answer
	complete Callback
}

type answer struct {
	resp *protocol.Command
	err  error
}

var waiters = sync.Pool{New: func() any {
	w := &waiter{answer: make(chan answer, 1)}
	w.complete = func(resp *protocol.Command, err error) { w.answer <- answer{resp, err} }
	return w
}}
