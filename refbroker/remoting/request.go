package remoting

import (
	"sync/atomic"
	"time"

	"rmqbench/refbroker/protocol"
)

// Handler handles one request. It must end it exactly once, with Reply, ReplySegments, Error or Ignore, and may
// do so later and from any goroutine. Until then the request counts against the memory budget. A one-way
// request needs no reply, except on an Inline route.
type Handler func(*Request)

// Request is a command that the peer of Conn sent.
//
// On a route with Inline or Recycled, the Request with its Fields and Body is reused as soon as it has been
// replied to. On other routes a handler may keep it.
type Request struct {
	Conn *Conn
	protocol.Command
	// Arrived is when the bytes were read.
	Arrived time.Time
	// Held is set by a handler that has kept the request waiting for messages (long polling).
	Held bool

	scratch  [4]any // see Scratch
	response protocol.Command
	fields   protocol.Fields // memory for Fields
	frame    []byte
	route    *route
	class    int8 // of the frame's size, -1: not pooled
	queued   time.Time
	state    atomic.Uint32

	cost         int64 // bytes of the connection's account that r holds until the reply
	scratchSize  int64 // bytes that Scratch may hold, see ReserveScratch
	weight       int64 // its part of Conn.queued while it waits in a pool
	heapSegments int64 // see SegmentsOnHeap
}

// States of a Request.
const (
	statePending uint32 = iota
	stateReplied
)

// Scratch returns the value of type T that r keeps for its handler, a zero one at first. The value
// survives when r is recycled, so a handler can decode into the same memory again and again.
func Scratch[T any](r *Request) *T {
	for i, kept := range &r.scratch {
		if v, ok := kept.(*T); ok {
			return v
		}
		if kept == nil {
			v := new(T)
			r.scratch[i] = v
			return v
		}
	}

	return new(T) // more types than slots: still correct, but not reused
}

// Response returns an empty response to fill in and pass to Reply. It is part of r, which saves an allocation.
func (r *Request) Response() *protocol.Command {
	r.response = protocol.Command{}
	return &r.response
}

// Reply sends the status, remark, fields, header and body of resp as the response to r, and fills in opaque, flag,
// encoding, language and version. It copies everything before it returns. For a one-way request it sends nothing.
func (r *Request) Reply(resp *protocol.Command) { r.ReplySegments(resp, nil, nil) }

// ReplyJSON responds with success and the JSON form of body.
func (r *Request) ReplyJSON(body any) {
	resp := r.Response()
	resp.Body = protocol.Marshal(body)
	r.Reply(resp)
}

// ReplySegments is Reply with a body made of segs. Large segments are written without a copy. release, if not
// nil, is called after they are written or the connection has closed; until then segs must not change.
func (r *Request) ReplySegments(resp *protocol.Command, segs [][]byte, release func()) {
	claimed := r.claim()
	if observe := r.Conn.routes.onResponse; observe != nil && claimed {
		observe(r, resp.Status)
	}

	if !claimed || r.IsOneway() {
		if release != nil {
			release()
		}
	} else {
		out := &r.response
		if out != resp {
			*out = *resp
		}
		r.fillResponse(out)
		r.Conn.send(out, bodyPart{segs: segs, release: release, heap: r.heapSegments})
	}

	if claimed {
		r.finish()
	}
}

// Error replies to r with an error code and a remark.
func (r *Request) Error(code protocol.ResponseCode, remark string) {
	resp := r.Response()
	resp.Status = code
	resp.Remark = remark
	r.Reply(resp)
}

// FailOn responds with SYSTEM_ERROR and the text of err, unless err is nil. It reports whether it did.
func (r *Request) FailOn(err error) bool {
	if err != nil {
		r.Error(protocol.RespSystemError, err.Error())
	}
	return err != nil
}

// Ignore ends r without a response, even if the peer expects one.
func (r *Request) Ignore() {
	if r.claim() {
		r.finish()
	}
}

// claim reports whether the caller is the first to end r.
func (r *Request) claim() bool {
	if r.state.CompareAndSwap(statePending, stateReplied) {
		return true
	}
	r.Conn.log.Error("handler replied twice to a request", "code", r.Code, "remote", r.Conn.Remote())
	return false
}

// finish releases a request that has been replied to.
func (r *Request) finish() {
	if !r.IsOneway() {
		r.Conn.unanswered.Add(-1)
	}
	r.Conn.release(r.cost)
	if r.route.recycled {
		r.recycle()
	}
}

// fillResponse sets the fields of out that make it the response to r.
func (r *Request) fillResponse(out *protocol.Command) {
	if out.Fields == nil && out.Header == nil && protocol.ResponseHasFields(r.Code) {
		out.Fields = protocol.Fields{}
	}

	out.Opaque = r.Opaque
	out.Flag = protocol.FlagResponse
	out.Language = language
	out.Version = protocol.Version
	out.Encoding = r.Encoding
	if forced := r.Conn.encoding; forced != nil {
		out.Encoding = *forced
	}
}

// Responder is a handler that returns its response instead of calling Reply.
type Responder func(*Request) *protocol.Command

// Handle is f as a Handler.
func (f Responder) Handle(r *Request) { r.Reply(f(r)) }

// WithHeader returns a Responder that decodes the request's header and passes it to f. The strings in
// the header are copies, which f may keep. A header that cannot be decoded gets SYSTEM_ERROR.
func WithHeader[H any, P interface {
	*H
	protocol.HeaderDecoder
}](f func(*Request, P) *protocol.Command) Responder {
	return func(r *Request) *protocol.Command {
		h := P(new(H))
		if err := protocol.DecodeHeader(r.Fields, h); err != nil {
			return &protocol.Command{Status: protocol.RespSystemError, Remark: err.Error()}
		}
		return f(r, h)
	}
}
