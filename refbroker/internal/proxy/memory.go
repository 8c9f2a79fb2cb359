package proxy

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"rmqbench/refbroker/internal/budget"
)

// What a gRPC connection counts against the node's memory budget, in bytes.
const (
	grpcConnCost = 64 << 10 // three goroutines, HPACK tables, and the buffers of gRPC and TLS
	streamCost   = 12 << 10 // the state of a stream, and a small response that the client does not read
	handlerCost  = 12 << 10 // the goroutines of a running call, without its metadata
	frameCost    = 128      // the bookkeeping for one DATA frame
)

// streamWindow is how many bytes a client may send on a stream beyond the message that the proxy
// is reading. It is static, because gRPC would grow it to 16 MiB for each stream.
const streamWindow = 64 << 10

// connWindow is the flow-control window of a connection. gRPC renews it whether or not the data is
// consumed, so it limits no memory, and a small one would only cost round trips.
const connWindow = 16 << 20

// meteredConn charges a connection's account for the HTTP/2 streams on it. gRPC buffers a whole
// message before any hook sees it, so meteredConn follows the frame headers in both directions:
// a stream costs what it has received, until one side resets it or the proxy sends its trailers.
// That overstates a Telemetry stream, but only by a client's settings every few minutes.
//
// Streams share the connection, so it cannot reserve whole messages as remoting does. If partial
// messages fill the budget, none of them can complete, and the connection is evicted.
type meteredConn struct {
	net.Conn
	account *budget.Account

	in, out frameScanner // for gRPC's reader and its writer

	mu        sync.Mutex
	streams   map[uint32]int64 // cost by stream id; nil after Close
	lastID    uint32
	responses int64 // charged for encoded responses, see addResponse
}

func newMeteredConn(nc net.Conn, account *budget.Account) *meteredConn {
	const preface = 24 // bytes that a client sends before its first frame
	return &meteredConn{Conn: nc, account: account, streams: map[uint32]int64{}, in: frameScanner{skip: preface}}
}

// Types and flags of HTTP/2 frames (RFC 9113, section 6).
const (
	frameData      = 0
	frameHeaders   = 1
	frameReset     = 3
	flagEndStream  = 1
	frameHeaderLen = 9
)

type frameHeader struct {
	length      int
	kind, flags byte
	stream      uint32
}

// frameScanner finds the frame headers in a byte stream.
type frameScanner struct {
	skip   int // bytes until the next header
	header [frameHeaderLen]byte
	filled int
}

// scan calls f for each header that is completed by b.
func (s *frameScanner) scan(b []byte, f func(frameHeader)) {
	for {
		n := min(s.skip, len(b))
		s.skip -= n
		copied := copy(s.header[s.filled:], b[n:])
		b = b[n+copied:]
		s.filled += copied
		if s.filled < frameHeaderLen {
			return
		}

		h := s.header[:]
		s.skip = int(binary.BigEndian.Uint32(h) >> 8)
		s.filled = 0
		f(frameHeader{s.skip, h[3], h[4], binary.BigEndian.Uint32(h[5:]) &^ (1 << 31)})
	}
}

func (c *meteredConn) Read(b []byte) (int, error) {
	if err := c.account.AwaitRoom(); err != nil {
		return 0, err
	}

	n, err := c.Conn.Read(b)

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.streams == nil || c.account.Evicted() {
		return 0, net.ErrClosed
	}

	c.in.scan(b[:n], c.received)
	return n, err
}

func (c *meteredConn) received(h frameHeader) {
	_, open := c.streams[h.stream]
	switch {
	case h.kind == frameHeaders && h.stream > c.lastID:
		c.lastID = h.stream
		c.streams[h.stream] = streamCost
		c.account.Charge(streamCost)
	case h.kind == frameData && open:
		n := frameCost + bufferSize(h.length)
		c.streams[h.stream] += n
		c.account.Charge(n)
	case h.kind == frameReset:
		c.end(h.stream)
	}
}

// bufferSize returns the size of the buffer that gRPC takes from its pool for n bytes.
func bufferSize(n int) int64 {
	switch {
	case n <= 1<<10:
		return int64(n)
	case n <= 4<<10:
		return 4 << 10
	}
	return 16 << 10 // the longest frame that gRPC accepts
}

func (c *meteredConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.out.scan(b, func(h frameHeader) {
		if h.kind == frameReset || (h.kind == frameHeaders && h.flags&flagEndStream != 0) {
			c.end(h.stream)
		}
	})
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// end releases a stream. The caller holds mu.
func (c *meteredConn) end(stream uint32) {
	c.account.Release(c.streams[stream])
	delete(c.streams, stream)
}

// addResponse charges n bytes of encoded responses, or releases them if n is negative.
func (c *meteredConn) addResponse(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.streams == nil {
		return
	}

	c.responses += n

	if n > 0 {
		c.account.Charge(n)
	} else {
		c.account.Release(-n)
	}
}

// Close releases everything that the transport held.
func (c *meteredConn) Close() error {
	c.mu.Lock()
	for stream := range c.streams {
		c.end(stream)
	}
	c.account.Release(c.responses)
	c.streams = nil
	c.responses = 0
	c.mu.Unlock()

	c.account.Close()
	return c.Conn.Close()
}

// gRPC decompresses and decodes a request before any interceptor runs, and its codecs do not know the connection.
// So the proxy's codec only hands over bytes, and meteredCall decodes them after it has reserved the memory.

// messageShare limits a request, as a divisor of the budget's limit: its length, its length
// when it is decompressed, and the memory of its decoded fields.
const messageShare = 8

// maxMessage returns the length of the longest request in bytes.
func (p *Proxy) maxMessage() int {
	return int(min(int64(p.config.GrpcMaxInbound), p.budget.Limit()/messageShare))
}

// rawCodec passes encoded messages, of type *mem.BufferSlice, between gRPC and meteredCall.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) { return *v.(*mem.BufferSlice), nil }

func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	data.Ref()
	*v.(*mem.BufferSlice) = data
	return nil
}

// deferredGzip accepts requests that are compressed with gzip, and leaves them compressed.
// meteredCall recognizes them by gzipMagic.
type deferredGzip struct{}

// gzipMagic cannot begin a protobuf message, because there is no wire type 7.
var gzipMagic = []byte{0x1f, 0x8b}

func (deferredGzip) Type() string { return "gzip" }

func (deferredGzip) Do(r io.Reader) ([]byte, error) {
	var b bytes.Buffer
	if sized, ok := r.(interface{ Remaining() int }); ok {
		b.Grow(sized.Remaining() + bytes.MinRead)
	}
	if _, err := b.ReadFrom(r); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(b.Bytes(), gzipMagic) {
		return nil, gzip.ErrHeader
	}

	return b.Bytes(), nil
}

// meteredServer registers services so that all their methods run as a meteredCall.
type meteredServer struct {
	*grpc.Server
	p *Proxy
}

func (s meteredServer) RegisterService(desc *grpc.ServiceDesc, impl any) {
	d := *desc
	d.Methods = slices.Clone(d.Methods)
	d.Streams = slices.Clone(d.Streams)

	for i, m := range d.Methods {
		d.Methods[i].Handler = func(srv any, ctx context.Context, receive func(any) error,
			intercept grpc.UnaryServerInterceptor) (any, error) {
			call := s.p.beginCall(ctx)
			defer call.end()
			response, err := m.Handler(srv, ctx, func(request any) error { return call.receive(receive, request) }, intercept)
			if err != nil {
				return nil, err
			}
			return call.encode(response)
		}
	}

	s.Server.RegisterService(&d, impl)
}

// meterStream runs a streaming method as a meteredCall. It must be the first interceptor.
func (p *Proxy) meterStream(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	call := p.beginCall(s.Context())
	defer call.end()
	return handler(srv, &meteredStream{s, call})
}

type meteredStream struct {
	grpc.ServerStream
	call *meteredCall
}

func (s *meteredStream) RecvMsg(m any) error { return s.call.receive(s.ServerStream.RecvMsg, m) }

func (s *meteredStream) SendMsg(m any) error {
	encoded, err := s.call.encode(m)
	if err != nil {
		return err
	}
	return s.ServerStream.SendMsg(encoded)
}

// meteredCall charges the budget for a running call and for the last request that it has received.
type meteredCall struct {
	ctx      context.Context
	conn     *meteredConn
	limit    int          // see maxMessage
	maxCost  int64        // of the decoded fields of a request
	overhead int64        // charged until end
	request  atomic.Int64 // reserved for the last request; callEnded after end

	responses *responsePool // nil until the first large response; one goroutine sends at a time
}

const callEnded = -1

type headersKey struct{}

// keepHeaders is a tap that puts a call's metadata into its context for headersOf.
func keepHeaders(ctx context.Context, info *tap.Info) (context.Context, error) {
	return context.WithValue(ctx, headersKey{}, info.Header), nil
}

// headersOf returns the metadata of a call, which must not be modified. The function of package metadata makes a copy each time,
// which costs more than storing a message.
func headersOf(ctx context.Context) metadata.MD {
	md, ok := ctx.Value(headersKey{}).(metadata.MD)
	if !ok {
		md, _ = metadata.FromIncomingContext(ctx)
	}
	return md
}

func connOf(ctx context.Context) *meteredConn {
	if from, ok := peer.FromContext(ctx); ok {
		info, _ := from.AuthInfo.(authInfo)
		return info.conn
	}
	return nil
}

func (p *Proxy) beginCall(ctx context.Context) *meteredCall {
	c := &meteredCall{
		ctx:      ctx,
		conn:     connOf(ctx),
		limit:    p.maxMessage(),
		maxCost:  p.budget.Limit() / messageShare,
		overhead: handlerCost,
	}

	for key, values := range headersOf(ctx) {
		for _, v := range values {
			c.overhead += int64(len(key) + len(v) + fieldCost)
		}
	}

	c.conn.account.Charge(c.overhead)
	return c
}

func (c *meteredCall) end() { c.conn.account.Release(c.overhead + c.request.Swap(callEnded)) }

// setRequest replaces the reservation for the last request by one of n bytes. Telemetry
// receives on another goroutine, which may do so while the call ends.
func (c *meteredCall) setRequest(n int64) {
	if last := c.request.Load(); last != callEnded && c.request.CompareAndSwap(last, n) {
		n = last
	}
	c.conn.account.Release(n)
}

// receive gets the next encoded request from next, and decodes it into m.
func (c *meteredCall) receive(next func(any) error, m any) error {
	c.setRequest(0)
	var data mem.BufferSlice
	if err := next(&data); err != nil {
		return err
	}
	defer data.Free()

	size, compressed, err := c.plainSize(data)
	if err != nil {
		return err
	}

	// Three copies: the contiguous one, the decoded strings, and the request to the broker.
	if err := c.reserve(3 * int64(size)); err != nil {
		return err
	}

	var plain []byte
	switch {
	case compressed:
		plain = make([]byte, size)
		if err := inflate(data, func(r io.Reader) error {
			_, err := io.ReadFull(r, plain)
			return err
		}); err != nil {
			return err
		}
	case len(data) == 1:
		plain = data[0].ReadOnlyData() // Unmarshal copies what it keeps
	default:
		plain = data.Materialize()
	}

	message := m.(proto.Message)
	cost := decodedCost(plain, message.ProtoReflect().Descriptor(), c.maxCost)
	if cost > c.maxCost {
		return grpcstatus.Errorf(codes.ResourceExhausted,
			"the request has too many elements: decoded it would take more than %d bytes", c.maxCost)
	}
	if err := c.reserve(cost); err != nil {
		return err
	}
	if err := proto.Unmarshal(plain, message); err != nil {
		return grpcstatus.Errorf(codes.Internal, "the request cannot be decoded: %v", err)
	}

	return nil
}

// reserve adds n bytes to the reservation for the request.
func (c *meteredCall) reserve(n int64) error {
	if err := c.conn.account.Reserve(n, c.ctx.Done()); err != nil {
		return grpcstatus.Error(codes.ResourceExhausted, err.Error())
	}
	if last := c.request.Load(); last == callEnded || !c.request.CompareAndSwap(last, last+n) {
		c.conn.account.Release(n)
	}
	return nil
}

// inflaterCost is the memory of a gzip.Reader, in bytes.
const inflaterCost = 48 << 10

// plainSize returns the length of a request after decompression, without keeping the result.
func (c *meteredCall) plainSize(data mem.BufferSlice) (size int, compressed bool, err error) {
	var magic [2]byte
	data.CopyTo(magic[:])
	if !bytes.Equal(magic[:], gzipMagic) {
		return data.Len(), false, nil
	}

	// Reserving for the worst case also bounds how many requests are decompressed at once.
	limit := min(c.limit, maxDeflateRatio*data.Len())
	if err := c.reserve(int64(inflaterCost + limit)); err != nil {
		return 0, true, err
	}
	defer c.setRequest(0)

	var n int64
	err = inflate(data, func(r io.Reader) (err error) {
		n, err = io.Copy(io.Discard, io.LimitReader(r, int64(limit)+1))
		return err
	})
	if n > int64(limit) {
		err = grpcstatus.Errorf(codes.ResourceExhausted, "the request has more than %d bytes after decompression", limit)
	}

	return int(n), true, err
}

// maxDeflateRatio is how many bytes one byte of deflate can stand for.
const maxDeflateRatio = 1032

// inflate calls read with a reader of the decompressed data.
func inflate(data mem.BufferSlice, read func(io.Reader) error) error {
	compressed := data.Reader()
	defer compressed.Close() //nolint:errcheck // it only drops references

	z, err := gzip.NewReader(compressed)
	if err == nil {
		err = read(z)
	}
	if err != nil {
		return grpcstatus.Errorf(codes.Internal, "the request cannot be decompressed: %v", err)
	}

	return nil
}

// Upper estimates of what protobuf allocates, in bytes.
const (
	messageCost = 256
	fieldCost   = 32 // an element of a list, which grows by copying
)

// decodedCost estimates the memory of the encoded message b when it is decoded, without the contents of
// strings. It stops counting above limit, and at bytes that Unmarshal will reject. No request has a recursive
// type, so the depth is that of the schema.
func decodedCost(b []byte, desc protoreflect.MessageDescriptor, limit int64) int64 {
	cost := int64(messageCost)
	for len(b) > 0 && cost <= limit {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			break
		}

		cost += fieldCost
		if field := desc.Fields().ByNumber(number); field != nil && kind == protowire.BytesType && field.Message() != nil {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ := protowire.ConsumeBytes(b[tag:])
			cost += decodedCost(value, field.Message(), limit-cost)
			if field.IsMap() {
				cost -= messageCost - fieldCost // an entry is not kept as a message
			}
		}

		b = b[n:]
	}

	return cost
}

// encode encodes a response. It counts against the budget until gRPC has written or dropped it.
func (c *meteredCall) encode(m any) (*mem.BufferSlice, error) {
	b, err := proto.Marshal(m.(proto.Message))
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", m, err)
	}
	if mem.IsBelowBufferPoolingThreshold(cap(b)) { // gRPC would not call Put; see streamCost
		return &mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	if c.responses == nil {
		c.responses = newResponsePool(c.conn)
	}

	c.responses.charge.add(int64(cap(b)))
	return &mem.BufferSlice{mem.NewBuffer(&b, c.responses)}, nil
}

// responsePool is a mem.BufferPool only to learn when gRPC is done with the encoded responses of a call.
type responsePool struct{ charge *responseCharge }

// responseCharge is the part of a connection's account that the responses of one call hold.
type responseCharge struct {
	conn  *meteredConn
	bytes atomic.Int64
}

func (c *responseCharge) add(n int64) {
	c.bytes.Add(n)
	c.conn.addResponse(n)
}

func newResponsePool(conn *meteredConn) *responsePool {
	p := &responsePool{&responseCharge{conn: conn}}
	// gRPC does not free a response that races with a reset.
	runtime.AddCleanup(p, func(c *responseCharge) { c.add(-c.bytes.Load()) }, p.charge)
	return p
}

func (*responsePool) Get(n int) *[]byte { return new(make([]byte, n)) }

func (p *responsePool) Put(b *[]byte) {
	p.charge.add(-int64(cap(*b)))
	runtime.KeepAlive(p) // the cleanup must not release the same bytes
}
