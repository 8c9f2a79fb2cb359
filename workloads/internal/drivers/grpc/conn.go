package grpc

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"math"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// This file is a client for unary gRPC calls over HTTP/2 (RFC 9113). grpc-go needs a goroutine and many
// allocations for each call, and repeats a call whose stream was refused.

const (
	frameHeaderSize = 9
	maxFrameSize    = 16 << 10  // the default, which both sides always accept
	initialWindow   = 1<<16 - 1 // of a connection and of a stream, until the peer says otherwise
	maxResponseSize = 16 << 20  // also our flow-control windows
	messagePrefix   = 5         // gRPC's compression flag and length
	sweepInterval   = 5 * time.Millisecond
	redialDelay     = 50 * time.Millisecond
)

var (
	errTimeout  = status.Error(codes.DeadlineExceeded, "no response within the timeout")
	errGoAway   = i18n.Errorf("the proxy is closing the connection")
	errProtocol = i18n.Errorf("the response is not valid HTTP/2: is this the gRPC port of a proxy?")
)

// stream is one unary call. It belongs to the connection from start until done is called, and can then be reused.
type stream struct {
	headers *[]hpack.HeaderField // never modified, so that their encoding can be cached
	request []byte               // begins with room for messagePrefix
	// done gets the response message, which is valid until the stream is reused. Its error wraps grpcapi.ErrUnsent
	// if the proxy cannot have processed the call. It is called without locks, and must not block.
	done func(response []byte, err error)

	id       uint32 // 0 until the stream is opened
	sent     int    // bytes of request; -1 if the rest has been abandoned
	credit   int    // its flow-control window, relative to conn.streamWindow
	deadline time.Time
	response []byte
	err      error
}

// conn is a connection to a proxy. Callers append frames to a buffer, which one goroutine writes; another one reads.
// Each started stream is in waiting, in open or in both, until it is finished.
type conn struct {
	timeout time.Duration // of each call
	ready   chan struct{} // closed when the connection is established or has failed
	wake    chan struct{} // there is something to write
	cancel  context.CancelCauseFunc

	mu        sync.Mutex
	refusal   error     // why no more calls are accepted
	retryAt   time.Time // when another connection may replace this one, once it refuses calls
	waiting   []*stream // not written completely, in the order of start
	open      map[uint32]*stream
	finished  []*stream // see unlock
	abandoned bool      // some of them are still in waiting
	out       []byte
	nextID    uint32
	sweeper   *time.Timer // runs while there are streams
	sweeping  bool
	lastRead  time.Time

	maxStreams, window, streamWindow int // granted by the proxy; no streams before its settings have come
	unacked                          int // bytes received since our last WINDOW_UPDATE

	encoder *hpack.Encoder
	block   bytes.Buffer
	cached  *[]hpack.HeaderField // block encodes these, and can be sent again
	decoder *hpack.Decoder
	fields  responseFields // of the header block that is being read
}

// newConn returns a connection without a socket, which calls cancel when it has no further use for one.
func newConn(timeout time.Duration, cancel context.CancelCauseFunc) *conn {
	c := &conn{
		timeout:      timeout,
		cancel:       cancel,
		ready:        make(chan struct{}),
		wake:         make(chan struct{}, 1),
		open:         map[uint32]*stream{},
		nextID:       1,
		window:       initialWindow,
		streamWindow: initialWindow,
		retryAt:      time.Now().Add(redialDelay),
		out:          []byte(http2.ClientPreface),
	}

	c.encoder = hpack.NewEncoder(&c.block)
	c.decoder = hpack.NewDecoder(4096, c.onField)
	c.decoder.SetMaxStringLength(1 << 20)
	c.sweeper = time.AfterFunc(math.MaxInt64, c.expireStreams)
	settings := []byte{0, byte(http2.SettingEnablePush), 0, 0, 0, 0, 0, byte(http2.SettingInitialWindowSize)}
	c.appendFrame(http2.FrameSettings, 0, 0, binary.BigEndian.AppendUint32(settings, maxResponseSize))
	c.appendUint32Frame(http2.FrameWindowUpdate, 0, maxResponseSize)
	return c
}

// dial returns a connection that is established in the background, and lasts until ctx ends.
func dial(ctx context.Context, addr string, config *tls.Config, timeout time.Duration) *conn {
	ctx, cancel := context.WithCancelCause(ctx)
	c := newConn(timeout, cancel)
	c.flush() // the preface
	go func() {
		c.cancel(c.run(ctx, addr, config))
		c.fail(context.Cause(ctx))
	}()
	return c
}

// run connects, and reads until the connection fails.
func (c *conn) run(ctx context.Context, addr string, config *tls.Config) error {
	dialer := &net.Dialer{Timeout: grpcapi.RequestTimeout}
	connect := dialer.DialContext
	if config != nil {
		config = config.Clone()
		config.NextProtos = []string{http2.NextProtoTLS}
		connect = (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext
	}

	nc, err := connect(ctx, "tcp", addr)
	if err != nil {
		return err
	}

	context.AfterFunc(ctx, func() { _ = nc.Close() })
	go func() { c.cancel(c.writeLoop(ctx, nc)) }()

	r := bufio.NewReaderSize(nc, frameHeaderSize+maxFrameSize)
	for err == nil {
		err = c.readFrame(r)
	}

	return i18n.Errorf("connection to %s: %w", addr, err)
}

func (c *conn) writeLoop(ctx context.Context, nc net.Conn) error {
	var batch []byte
	for {
		select {
		case <-c.wake:
		case <-ctx.Done():
			return nil
		}

		c.mu.Lock()
		batch, c.out = c.out, batch[:0]
		c.mu.Unlock()

		// The deadline bounds the buffer if the proxy grants a large window and does not read.
		_ = nc.SetWriteDeadline(time.Now().Add(max(c.timeout, grpcapi.RequestTimeout))) // Write has the error
		if _, err := nc.Write(batch); err != nil {
			return err
		}
	}
}

// start begins a call, which is written at the next flush at the latest. It returns false, and does nothing, if the
// caller has to dial again.
func (c *conn) start(s *stream) bool {
	now := time.Now()
	s.id = 0
	s.sent = 0
	s.credit = 0
	s.deadline = now.Add(c.timeout)
	s.response = s.response[:0]
	binary.BigEndian.PutUint32(s.request[1:], uint32(len(s.request)-messagePrefix))

	c.mu.Lock()
	if err := c.refusal; err != nil {
		replace := now.After(c.retryAt)
		c.mu.Unlock()
		if !replace {
			s.done(nil, i18n.Errorf("%w: %w", grpcapi.ErrUnsent, err))
		}
		return !replace
	}

	defer c.mu.Unlock()

	if !c.sweeping {
		c.sweeping = true
		c.sweeper.Reset(c.timeout)
	}

	c.waiting = append(c.waiting, s)
	c.writeWaiting()
	return true
}

func (c *conn) flush() { driver.Notify(c.wake) }

// unlock releases c.mu, and then does what was left for later: it wakes the writer and completes finished streams.
func (c *conn) unlock() {
	var few [4]*stream
	finished := append(few[:0], c.finished...)
	c.finished = c.finished[:0]
	if c.abandoned {
		c.waiting = slices.DeleteFunc(c.waiting, func(s *stream) bool { return s.sent < 0 })
		c.abandoned = false
	}

	c.writeWaiting()
	if len(c.out) > 0 {
		c.flush()
	}
	if c.refusal != nil && len(c.open)+len(c.waiting) == 0 {
		c.sweeper.Stop()
		c.cancel(c.refusal)
	}
	c.mu.Unlock()

	for _, s := range finished {
		s.done(s.response[min(messagePrefix, len(s.response)):], s.err)
	}
}

// writeWaiting turns waiting streams into frames, as far as the proxy's limits allow.
func (c *conn) writeWaiting() {
	n := 0
	for _, s := range c.waiting {
		if s.id == 0 && (len(c.open) >= c.maxStreams || c.window <= 0) {
			break
		}
		if s.id == 0 {
			c.openStream(s)
		}

		if !c.writeData(s) {
			break
		}

		n++
	}

	c.waiting = slices.Delete(c.waiting, 0, n)
}

func (c *conn) openStream(s *stream) {
	s.id = c.nextID
	c.open[s.id] = s
	c.nextID += 2
	if c.nextID > 1<<30 { // leaves enough IDs for those that wait
		c.refusal = i18n.Errorf("the connection has used up its stream IDs")
	}

	if c.cached != s.headers {
		c.block.Reset()
		for _, f := range *s.headers {
			_ = c.encoder.WriteField(f) // a bytes.Buffer does not fail
		}
		c.cached = nil
		if c.block.Len() == len(*s.headers) { // only indexes, which leave the table as it is
			c.cached = s.headers
		}
	}

	c.appendFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, s.id, c.block.Bytes())
}

// writeData reports whether the request of s has been written completely.
func (c *conn) writeData(s *stream) bool {
	for s.sent < len(s.request) {
		n := min(len(s.request)-s.sent, maxFrameSize, c.window, c.streamWindow+s.credit)
		if n <= 0 {
			return false
		}

		var flags http2.Flags
		if s.sent+n == len(s.request) {
			flags = http2.FlagDataEndStream
		}

		c.appendFrame(http2.FrameData, flags, s.id, s.request[s.sent:s.sent+n])
		s.sent += n
		s.credit -= n
		c.window -= n
	}

	return true
}

func (c *conn) appendFrame(kind http2.FrameType, flags http2.Flags, id uint32, payload []byte) {
	c.out = append(binary.BigEndian.AppendUint32(c.out, uint32(len(payload))<<8|uint32(kind)), byte(flags))
	c.out = append(binary.BigEndian.AppendUint32(c.out, id), payload...)
}

func (c *conn) appendUint32Frame(kind http2.FrameType, id, value uint32) {
	var payload [4]byte
	c.appendFrame(kind, 0, id, binary.BigEndian.AppendUint32(payload[:0], value))
}

// finish ends a stream with err. A request that is incomplete has not been processed.
func (c *conn) finish(s *stream, err error) {
	delete(c.open, s.id)
	s.err = err
	if s.sent < len(s.request) {
		s.sent = -1
		c.abandoned = true
		if err != nil {
			s.err = i18n.Errorf("%w: %w", grpcapi.ErrUnsent, err)
		}
	}

	c.finished = append(c.finished, s)
}

// finishAll finishes the streams for which errorOf returns an error.
func (c *conn) finishAll(errorOf func(*stream) error) {
	for _, s := range c.open {
		if err := errorOf(s); err != nil {
			c.appendUint32Frame(http2.FrameRSTStream, s.id, uint32(http2.ErrCodeCancel))
			c.finish(s, err)
		}
	}

	for _, s := range c.waiting {
		if err := errorOf(s); err != nil && s.id == 0 {
			c.finish(s, err)
		}
	}
}

// fail ends the connection and all its streams.
func (c *conn) fail(err error) {
	c.mu.Lock()
	defer c.unlock()
	c.refusal = err
	c.setReady()
	c.finishAll(func(*stream) error { return err })
}

func (c *conn) setReady() {
	select {
	case <-c.ready:
	default:
		close(c.ready)
	}
}

// expireStreams finishes the streams whose time is up. If the proxy has sent nothing at all for a whole timeout, its machine
// may be gone, so further calls get a new connection.
func (c *conn) expireStreams() {
	c.mu.Lock()
	defer c.unlock()

	now, next := time.Now(), c.timeout
	c.finishAll(func(s *stream) error {
		if left := s.deadline.Sub(now); left > 0 {
			next = min(next, left)
			return nil
		}
		if c.lastRead.Before(s.deadline.Add(-c.timeout)) {
			c.refusal = errTimeout
		}
		return errTimeout
	})

	c.sweeping = len(c.open)+len(c.waiting) > 0
	if c.sweeping {
		c.sweeper.Reset(max(next, sweepInterval))
	}
}

// minPayload has the minimum length of the frames that have one.
var minPayload = [256]int{http2.FrameRSTStream: 4, http2.FrameWindowUpdate: 4, http2.FrameGoAway: 8}

func (c *conn) readFrame(r *bufio.Reader) error {
	waited := r.Buffered() < frameHeaderSize
	b, err := r.Peek(frameHeaderSize)
	if err != nil {
		return err
	}

	size := int(binary.BigEndian.Uint32(b) >> 8)
	kind := http2.FrameType(b[3])
	flags := http2.Flags(b[4])
	if size > maxFrameSize || size < minPayload[kind] {
		return errProtocol
	}
	if b, err = r.Peek(frameHeaderSize + size); err != nil {
		return err
	}

	_, _ = r.Discard(len(b)) // b stays valid until the next Peek

	c.mu.Lock()
	defer c.unlock()

	if waited {
		c.lastRead = time.Now()
	}
	return c.onFrame(kind, flags, uint31(b[5:]), b[frameHeaderSize:])
}

func uint31(b []byte) uint32 { return binary.BigEndian.Uint32(b) & math.MaxInt32 }

// onFrame handles a frame. Its stream is nil if the frame is about the connection, or comes after a timeout.
func (c *conn) onFrame(kind http2.FrameType, flags http2.Flags, id uint32, b []byte) error {
	s := c.open[id]
	switch kind {
	case http2.FrameData, http2.FrameHeaders, http2.FrameContinuation:
		return c.onResponse(kind, flags, id, b)
	case http2.FrameWindowUpdate:
		if id == 0 {
			c.window += int(uint31(b))
		} else if s != nil {
			s.credit += int(uint31(b))
		}
	case http2.FrameRSTStream:
		if s != nil {
			c.finish(s, resetError(s, http2.ErrCode(uint31(b))))
		}
	case http2.FrameSettings:
		if !flags.Has(http2.FlagSettingsAck) {
			c.onSettings(b)
		}
	case http2.FramePing:
		if !flags.Has(http2.FlagPingAck) {
			c.appendFrame(kind, http2.FlagPingAck, 0, b)
		}
	case http2.FrameGoAway:
		c.refusal = errGoAway
		c.finishAll(func(s *stream) error {
			if s.id == 0 || s.id > uint31(b) {
				return i18n.Errorf("%w: %w", grpcapi.ErrUnsent, errGoAway)
			}
			return nil
		})
	}

	return nil
}

func resetError(s *stream, code http2.ErrCode) error {
	switch {
	case code == http2.ErrCodeRefusedStream:
		return i18n.Errorf("%w: the proxy refused the stream", grpcapi.ErrUnsent)
	case time.Now().After(s.deadline):
		return errTimeout
	}
	return i18n.Errorf("the proxy reset the stream: %s", code)
}

func (c *conn) onSettings(b []byte) {
	c.maxStreams = cmp.Or(c.maxStreams, math.MaxInt32)
	for ; len(b) >= 6; b = b[6:] {
		switch value := uint31(b[2:]); http2.SettingID(binary.BigEndian.Uint16(b)) {
		case http2.SettingMaxConcurrentStreams:
			c.maxStreams = int(value)
		case http2.SettingInitialWindowSize:
			c.streamWindow = int(value)
		case http2.SettingHeaderTableSize:
			c.encoder.SetMaxDynamicTableSize(value)
			c.cached = nil
		}
	}

	c.appendFrame(http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
	c.setReady()
}

// onResponse handles a part of a response: headers, a message, and trailers with the status.
func (c *conn) onResponse(kind http2.FrameType, flags http2.Flags, id uint32, b []byte) error {
	content, ok := contentOf(kind, flags, b)
	if !ok {
		return errProtocol
	}

	s := c.open[id]
	if kind != http2.FrameContinuation {
		c.fields = responseFields{ends: flags.Has(http2.FlagDataEndStream)}
	}

	if kind == http2.FrameData {
		if err := c.onData(s, content, len(b)); err != nil {
			return err
		}
	} else if isComplete, err := c.decodeHeaders(flags, content); err != nil || !isComplete {
		return err
	}

	if s != nil && c.fields.ends {
		if s.sent < len(s.request) {
			c.appendUint32Frame(http2.FrameRSTStream, id, uint32(http2.ErrCodeCancel))
		}
		c.finish(s, c.fields.err())
	}

	return nil
}

// contentOf returns the payload of a frame without its padding and priority. ok is false if it is too short for them.
func contentOf(kind http2.FrameType, flags http2.Flags, b []byte) (content []byte, ok bool) {
	const prioritySize = 5

	from, to := 0, len(b)
	if kind != http2.FrameContinuation && flags.Has(http2.FlagDataPadded) && len(b) > 0 {
		from = 1
		to -= int(b[0])
	}
	if kind == http2.FrameHeaders && flags.Has(http2.FlagHeadersPriority) {
		from += prioritySize
	}

	if from > to {
		return nil, false
	}
	return b[from:to], true
}

// onData adds to the response of s, which may be nil. For flow control, the whole size of the frame counts.
func (c *conn) onData(s *stream, content []byte, size int) error {
	c.unacked += size
	if c.unacked > maxResponseSize/4 {
		c.appendUint32Frame(http2.FrameWindowUpdate, 0, uint32(c.unacked))
		c.unacked = 0
	}

	if s == nil {
		return nil
	}

	s.response = append(s.response, content...)
	if len(s.response) > maxResponseSize {
		return errProtocol
	}
	return nil
}

// decodeHeaders adds a part of a header block to c.fields. Even the headers of a stream that has timed out must be decoded,
// because they update the connection's table.
func (c *conn) decodeHeaders(flags http2.Flags, content []byte) (isComplete bool, err error) {
	if _, err := c.decoder.Write(content); err != nil || !flags.Has(http2.FlagHeadersEndHeaders) {
		return false, err
	}
	return true, c.decoder.Close()
}

// responseFields has what matters of a header block.
type responseFields struct {
	ends            bool // it ends the stream
	status, message string
}

func (c *conn) onField(f hpack.HeaderField) {
	switch f.Name {
	case "grpc-status":
		c.fields.status = f.Value
	case "grpc-message":
		c.fields.message = f.Value
	}
}

func (f *responseFields) err() error {
	if f.status == "0" {
		return nil
	}

	code, err := strconv.ParseUint(f.status, 10, 32)
	if err != nil {
		return i18n.Errorf("the response has no gRPC status")
	}

	message, _ := url.PathUnescape(f.message) // "" if it is malformed
	return status.Error(codes.Code(code), cmp.Or(message, f.message))
}
