package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

// Encoding is the encoding of a command's header.
type Encoding = protocol.Encoding

const (
	minReadBuffer = 4 << 10
	maxReadBuffer = 64 << 10
)

// frameClasses are the sizes of pooled frames; larger ones are not pooled. The large classes hold a header and a body
// whose size is a power of two, up to the default of maxMessageSize.
var frameClasses = [...]int{
	512, 1 << 10, 4 << 10, 16 << 10, 64 << 10,
	128<<10 + headerRoom, 256<<10 + headerRoom, 512<<10 + headerRoom, 1<<20 + headerRoom, 2<<20 + headerRoom, 4<<20 + headerRoom,
}

const headerRoom = 8 << 10

// requestPools hold Requests with a frame buffer of their class's size.
var requestPools [len(frameClasses)]sync.Pool

// classOf returns the index in frameClasses for a frame of size bytes, or -1 if it is not pooled.
func classOf(size int) int {
	for class, limit := range frameClasses {
		if size <= limit {
			return class
		}
	}
	return -1
}

// newRequest returns a Request whose frame has length size or, if it is not pooled, a small one that readRest grows.
func newRequest(size int) *Request {
	class := classOf(size)
	if class < 0 {
		return &Request{frame: make([]byte, maxReadBuffer), class: -1}
	}

	r, _ := requestPools[class].Get().(*Request)
	if r == nil {
		r = &Request{frame: make([]byte, frameClasses[class]), class: int8(class)}
	}

	r.frame = r.frame[:size]
	r.state.Store(statePending)
	return r
}

// recycle returns r to its pool. Nothing may refer to it any more.
func (r *Request) recycle() {
	if r.class < 0 {
		return
	}
	if cap(r.Fields) > cap(r.fields) {
		r.fields = r.Fields[:0]
	}
	if r.scratchSize > maxScratch {
		clear(r.scratch[:])
		r.scratchSize = 0
	}

	r.Command = protocol.Command{}
	r.response = protocol.Command{}
	r.Conn = nil
	r.Held = false
	requestPools[r.class].Put(r)
}

// frameReader splits a stream into frames. Its buffer grows only when reads fill it.
type frameReader struct {
	src        io.Reader
	limit      int // maximum length of a frame
	buf        []byte
	start, end int
	filled     bool // the last read filled buf
	// beforeRead runs whenever the reader is about to wait for the peer.
	beforeRead func()
	afterRead  func()
	// reserve reserves the memory for a frame in account, and returns how much that is.
	reserve func(size int) (int64, error)
	account *budget.Account
}

// next returns the next frame, without its length field, as a Request that is not decoded yet.
func (f *frameReader) next() (*Request, error) {
	if err := f.fill(4); err != nil {
		return nil, err
	}

	size, err := protocol.FrameSize(f.buf[f.start:f.end], f.limit)
	if err != nil {
		return nil, err
	}

	if size <= minReadBuffer/2 { // a small frame goes through buf, so that the same read gets the next frames too
		if err := f.fill(4 + size); err != nil {
			return nil, err
		}
	}

	var cost int64
	if f.reserve != nil {
		if cost, err = f.reserve(size); err != nil {
			return nil, fmt.Errorf("frame of %d bytes: %w", size, err)
		}
	}

	f.start += 4
	r := newRequest(size)
	r.cost = cost
	r.heapSegments = 0
	n := copy(r.frame, f.buf[f.start:f.end])
	f.start += n
	if r.frame, err = f.readRest(r.frame, n, size); err != nil {
		f.account.Release(cost)
		return nil, fmt.Errorf("frame of %d bytes: %w", size, err)
	}

	return r, nil
}

// readRest reads frame from byte n up to size. Beyond the pooled sizes it allocates memory for the bytes that have
// arrived, not for the length that the peer announced.
func (f *frameReader) readRest(frame []byte, n, size int) ([]byte, error) {
	for n < size {
		if n == len(frame) {
			grown := make([]byte, min(2*len(frame), size))
			copy(grown, frame)
			frame = grown
		}

		m, err := f.read(frame[n:])
		n += m
		if err != nil && n < size {
			return nil, unexpectedEOF(err)
		}
	}

	return frame, nil
}

// fill reads until at least n bytes are buffered. n must not exceed minReadBuffer.
func (f *frameReader) fill(n int) error {
	for f.end-f.start < n {
		if _, err := f.readOnce(f.read); err != nil && f.end-f.start < n {
			if f.end > f.start {
				err = unexpectedEOF(err)
			}
			return err
		}
	}

	return nil
}

// readOnce adds the result of one call of read to the buffer.
func (f *frameReader) readOnce(read func([]byte) (int, error)) (int, error) {
	f.makeRoom()
	n, err := read(f.buf[f.end:])
	f.end += n
	f.filled = f.end == len(f.buf)
	return n, err
}

// nextLength returns the length of the next frame with its length field, as far as the buffer tells. It may be invalid.
func (f *frameReader) nextLength() int64 {
	if f.end-f.start < 4 {
		return 4
	}
	return 4 + int64(binary.BigEndian.Uint32(f.buf[f.start:]))
}

// hasFrame reports whether next would return without reading.
func (f *frameReader) hasFrame() bool { return f.nextLength() <= int64(f.end-f.start) }

// nextFits reports whether the buffer can hold all of the next frame.
func (f *frameReader) nextFits() bool { return f.nextLength() <= int64(len(f.buf)) }

// makeRoom moves the buffered bytes to the front of the buffer. If the last read has filled
// the buffer, it makes a larger one.
func (f *frameReader) makeRoom() {
	buf := f.buf
	switch {
	case buf == nil:
		buf = make([]byte, minReadBuffer)
	case f.filled && len(buf) < maxReadBuffer && f.account.TryAddFixed(3*int64(len(buf))):
		buf = make([]byte, 4*len(buf))
	case f.start < f.end && f.end < len(buf):
		return
	}

	f.end = copy(buf, f.buf[f.start:f.end])
	f.start = 0
	f.buf = buf
	f.filled = false
}

func (f *frameReader) read(p []byte) (int, error) {
	if f.beforeRead != nil {
		f.beforeRead()
	}

	n, err := f.src.Read(p)
	if f.afterRead != nil {
		f.afterRead()
	}
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}

	return n, err
}

func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
