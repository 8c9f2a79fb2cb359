package remoting

import (
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

const (
	copyBelow     = 8 << 10   // smaller bodies are copied into the buffer; larger ones are written in place
	writeChunk    = 1 << 20   // maximum bytes of one write
	keepBuffer    = 256 << 10 // larger output buffers are not kept
	minKeepBuffer = 2 << 10   // smaller ones are part of connCost
	directBelow   = 32 << 10  // maximum bytes that the caller writes itself
	directCalls   = 2         // with more calls in flight, the writer goroutine writes
)

// output is the data that waits to be written on a connection. Conn.mu guards it.
//
// The goroutine that sets writing owns the write side of the socket, and clears writing when nothing is left.
// corked means that the reader is handling a batch of frames and will flush after it.
type output struct {
	limit       int        // maximum length of a frame
	buf         []byte     // encoded commands
	parts       []bodyPart // bodies that go between them
	spare       []byte     // the last written buffer, for reuse
	spares      []bodyPart
	head        []byte // the buffer of a partial write, whose rest goes first
	headWritten int
	corked      bool
	gatherers   int // calls of Gather without their Flush
	writing     bool
	waiting     bool // the reader waits for space
	writer      bool // the writer goroutine has been started
	pending     atomic.Int64
	space       sync.Cond
	wake        chan struct{}
	vector      net.Buffers // the rest of the current vectored write
	vectors     net.Buffers // the backing array of vector
	direct      directWrite

	// For the memory budget, in bytes; see accountOutput and canKeepBuffer.
	partBytes int64 // the part of pending that is in parts
	partCosts int64
	charged   int64
	keep      int
}

// bodyPart is a body that is written after the first end bytes of a buffer. With end 0, it is an earlier buffer; see makeRoom.
type bodyPart struct {
	end     int
	segs    [][]byte
	release func()
	heap    int64 // bytes of segs that are not views of mapped files
}

func (p *bodyPart) size() (n int64) {
	for _, s := range p.segs {
		n += int64(len(s))
	}
	return n
}

func (p *bodyPart) cost() int64 { return partCost + p.heap + 48*int64(len(p.segs)) }

func (p *bodyPart) free() {
	if p.release != nil {
		p.release()
	}
}

func (o *output) empty() bool { return len(o.buf) == 0 && len(o.parts) == 0 && len(o.head) == 0 }

// append encodes cmd, with the segments of body if there are any.
func (o *output) append(cmd *protocol.Command, body bodyPart) error {
	before, segs := len(o.buf), body.segs
	if segs == nil {
		buf, err := protocol.AppendCommand(o.buf, cmd, o.limit)
		if err != nil {
			return err
		}
		o.buf = buf
		o.pending.Add(int64(len(buf) - before))
		return nil
	}

	size := int(body.size())
	buf, err := protocol.AppendHead(o.buf, cmd, size, o.limit)
	if err != nil {
		return err
	}

	o.buf = buf
	if size < copyBelow {
		for _, s := range segs {
			o.buf = append(o.buf, s...)
		}
		o.pending.Add(int64(len(o.buf) - before))
		return nil
	}

	body.end = len(o.buf)
	o.addPart(body)
	o.pending.Add(int64(len(o.buf) - before + size))
	return nil
}

// chunkSize is the size of the buffers that hold a backlog of requests.
const chunkSize = keepBuffer

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// makeRoom is called before about n bytes of requests are appended. If they would not fit into a chunk, the buffer becomes a
// part, and a new chunk takes its place. One growing buffer would be copied again and again, so that a client which has fallen
// behind would become slower, and never catch up.
func (o *output) makeRoom(n int) {
	full := o.buf
	hasBodies := len(o.parts) > 0 && o.parts[len(o.parts)-1].end > 0 // they refer to positions in the buffer
	if len(full) == 0 || len(full)+n <= chunkSize || hasBodies {
		return
	}

	part := bodyPart{segs: [][]byte{full}, heap: int64(cap(full))}
	if cap(full) == chunkSize {
		part.release = func() { chunks.Put((*[chunkSize]byte)(full[:chunkSize])) }
	}

	o.addPart(part)
	o.buf = nil
	if n <= chunkSize { // a larger request gets a buffer of its own size
		o.buf = chunks.Get().(*[chunkSize]byte)[:0]
	}
}

func (o *output) addPart(p bodyPart) {
	o.parts = append(o.parts, p)
	o.partBytes += p.size()
	o.partCosts += p.cost()
}

// drop discards the pending output, and returns the parts that must be freed.
func (o *output) drop() []bodyPart {
	parts := o.parts
	o.buf = nil
	o.parts = nil
	o.head = nil
	o.spare = nil
	o.spares = nil
	return parts
}

// send queues a response.
func (c *Conn) send(out *protocol.Command, body bodyPart) {
	c.mu.Lock()
	o := &c.output

	if c.closed {
		c.mu.Unlock()
		body.free()
		return
	}

	parts := len(o.parts)

	if err := o.append(out, body); err != nil {
		*out = protocol.Command{
			Status:   protocol.RespSystemError,
			Remark:   err.Error(),
			Opaque:   out.Opaque,
			Flag:     out.Flag,
			Language: out.Language,
			Version:  out.Version,
			Encoding: out.Encoding,
		}

		o.append(out, bodyPart{}) //nolint:errcheck // a few bytes always fit
	}

	c.accountOutput()
	copied := len(o.parts) == parts
	tooMuch := o.pending.Load() > c.limits.pending
	if !o.corked && o.gatherers == 0 && !o.writing && c.nc != nil {
		c.wakeWriter()
	}
	c.mu.Unlock()

	if copied {
		body.free()
	}
	if tooMuch {
		c.closeWithError(errSlowReader)
	}
}

// Gather lets the responses on c wait for Flush, which must follow soon. Any goroutine may call it. Otherwise a response from
// outside the reader wakes the connection's writer, which is worthwhile only if many responses follow each other.
func (c *Conn) Gather() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.output.gatherers++
}

// Flush ends a Gather. It writes what the socket accepts without blocking, and leaves the rest to the connection's writer.
func (c *Conn) Flush() {
	c.mu.Lock()
	c.output.gatherers--
	c.flushSoon(true)
}

// flushSoon starts writing the pending output, without blocking. The caller holds c.mu; flushSoon unlocks it.
// With few calls in flight the caller writes itself, which saves a goroutine switch. With many, the writer
// goroutine combines several into one write, unless the caller has batched them already.
func (c *Conn) flushSoon(batched bool) {
	o := &c.output
	switch {
	case o.corked || o.writing || c.nc == nil || o.empty():
		c.mu.Unlock()
	case c.raw == nil || len(o.parts) > 0 || len(o.head) > 0,
		!batched && (c.calls.inFlight > directCalls || len(o.buf) > directBelow):
		c.wakeWriter()
		c.mu.Unlock()
	default:
		c.writeDirect()
	}
}

// writeDirect writes what the socket accepts without blocking, and leaves the rest to the writer. The caller
// holds c.mu; writeDirect unlocks it.
func (c *Conn) writeDirect() {
	o := &c.output
	o.writing = true
	buf := o.buf
	o.buf = o.spare[:0]
	o.spare = nil
	c.mu.Unlock()

	n, err := c.tryWrite(buf)
	c.active.Store(true)

	c.mu.Lock()
	o.writing = false

	if n < len(buf) {
		o.head = buf
		o.headWritten = n
		buf = nil
	}

	c.recordWritten(int64(n), buf, nil)
	hasMoreToWrite := len(o.head) > 0 || (!o.corked && !o.empty())
	if err == nil && hasMoreToWrite {
		c.wakeWriter()
	}
	c.mu.Unlock()

	if err != nil {
		c.closeWithError(err)
	}
}

// wakeWriter makes the writer goroutine flush. The caller holds c.mu.
func (c *Conn) wakeWriter() {
	if !c.output.writer {
		c.output.writer = true
		go c.writeLoop()
	}
	task.Notify(c.output.wake)
}

func (c *Conn) writeLoop() {
	for {
		select {
		case <-c.output.wake:
			c.flush()
		case <-c.done:
			return
		}
	}
}

// flush writes all pending output, unless another goroutine is already writing.
func (c *Conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()

	o := &c.output
	if o.writing || c.nc == nil {
		return
	}

	o.writing = true

	for !c.closed && !o.empty() {
		c.writeOnce()
	}

	o.writing = false
}

// writeOnce writes the output that is pending now. It unlocks c.mu while it writes.
func (c *Conn) writeOnce() {
	o := &c.output
	buf := o.head
	var parts []bodyPart
	cut := o.headWritten

	if len(buf) > 0 {
		o.head = nil
		o.headWritten = 0
	} else {
		buf, parts = o.buf, o.parts
		o.buf = o.spare[:0]
		o.parts = o.spares[:0]
		o.spare = nil
		o.spares = nil
	}
	c.mu.Unlock()

	err := c.write(buf[cut:], parts)
	var viewed, costs int64
	for i := range parts {
		viewed += parts[i].size()
		costs += parts[i].cost()
		parts[i].free()
	}

	c.mu.Lock()
	clear(parts)
	o.partBytes -= viewed
	o.partCosts -= costs
	c.recordWritten(int64(len(buf)-cut)+viewed, buf, parts)

	if err != nil {
		c.mu.Unlock()
		c.closeWithError(err)
		c.mu.Lock()
	}
}

// waitForSpace waits until the peer has read enough, while another goroutine writes.
func (c *Conn) waitForSpace() {
	c.mu.Lock()
	defer c.mu.Unlock()

	o := &c.output
	o.waiting = true

	for !c.closed && o.pending.Load() > c.limits.pause {
		if !o.writing {
			c.wakeWriter()
		}
		o.space.Wait()
	}

	o.waiting = false
}

// recordWritten records that n bytes were written, and keeps the buffers for later. The caller holds c.mu.
func (c *Conn) recordWritten(n int64, buf []byte, parts []bodyPart) {
	o := &c.output
	if o.spare == nil && c.canKeepBuffer(cap(buf)) {
		o.spare = buf[:0]
	}
	if parts != nil {
		o.spares = parts[:0]
	}
	if o.pending.Add(-n) <= c.limits.pause && o.waiting {
		o.space.Broadcast()
	}

	c.accountOutput()
}

// write writes buf with parts in between.
func (c *Conn) write(buf []byte, parts []bodyPart) error {
	o := &c.output
	v := o.vectors[:0]
	var size, from int
	for i := range parts {
		p := &parts[i]
		v = append(v, buf[from:p.end])
		size += p.end - from
		from = p.end

		for _, s := range p.segs {
			v = append(v, s)
			size += len(s)
		}

		if size < writeChunk {
			continue
		}
		if err := c.writeVector(v); err != nil {
			return err
		}

		v, size = v[:0], 0
	}

	o.vectors = v

	if len(v) > 0 {
		if err := c.writeVector(v); err != nil {
			return err
		}
	}

	return c.writeBuffer(buf[from:])
}

func (c *Conn) writeVector(v net.Buffers) (err error) {
	if c.polled != nil {
		err = c.polled.writeVector(v)
	} else {
		c.output.vector = v
		_, err = c.output.vector.WriteTo(c.nc)
	}
	c.active.Store(true)
	return err
}

// writeBuffer writes all of buf, in pieces, so that a slow peer does not look idle.
func (c *Conn) writeBuffer(buf []byte) error {
	for len(buf) > 0 {
		n, err := c.nc.Write(buf[:min(len(buf), writeChunk)])
		if err != nil {
			return err
		}
		c.active.Store(true)
		buf = buf[n:]
	}

	return nil
}

// tryWrite returns how many bytes the socket has accepted without blocking.
func (c *Conn) tryWrite(buf []byte) (int, error) {
	if c.polled != nil {
		return c.polled.tryWrite(buf)
	}
	return c.output.direct.write(c.raw, buf)
}

// directWrite writes to a socket without blocking.
type directWrite struct {
	buf  []byte
	n    int
	err  error
	call func(fd uintptr) bool // cached, because a method value allocates
}

// write returns how many bytes the socket accepted.
func (d *directWrite) write(raw syscall.RawConn, buf []byte) (int, error) {
	if d.call == nil {
		d.call = d.attempt
	}

	d.buf = buf
	d.n = 0
	d.err = nil
	if err := raw.Write(d.call); err != nil {
		return 0, err
	}

	d.buf = nil
	return d.n, d.err
}

func (d *directWrite) attempt(fd uintptr) bool {
	for {
		n, err := syscall.Write(int(fd), d.buf)
		switch err {
		case nil:
			d.n = n
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
		default:
			d.err = os.NewSyscallError("write", err)
		}

		return true
	}
}
