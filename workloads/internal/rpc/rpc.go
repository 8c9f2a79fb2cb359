// Package rpc connects the processes of a distributed run. Either end of a connection can call the other, over any
// byte stream: TCP between the coordinator and a generator, or the standard input and output of a pod.
//
// Unlike net/rpc and gRPC it needs neither a listener nor a fixed client, and its errors stay translatable. Both ends
// send heartbeats, so that each notices when the other is gone. They must be the same version of rmqbench.
package rpc

import (
	"bufio"
	"context"
	"encoding/gob"
	"encoding/json"
	"io"
	"sync"
	"time"

	"rmqbench/internal/i18n"
)

// IdleTimeout is how long the other end may be silent before it is considered gone.
const IdleTimeout = 30 * time.Second

// ErrClosed is wrapped by the errors of calls on a connection that has ended.
var ErrClosed = i18n.Errorf("the connection was closed")

// Method names a call. Requests and responses are encoded as JSON, except for []byte, which is sent as it is.
type Method[Request, Response any] string

// None is the request or the response of a method that has none.
type None struct{}

// frame is a request, a response (without Method) or a heartbeat (without ID).
type frame struct {
	ID     uint64
	Method string
	Body   []byte
	Error  i18n.Message
}

// Conn is one end of a connection. It is safe for concurrent use.
type Conn struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	out    chan frame

	mu       sync.Mutex
	handlers map[string]func([]byte) ([]byte, error)
	calls    map[uint64]chan frame
	lastID   uint64
}

// New starts a connection, which closes stream when it ends. It calls setup before it reads, so that the first request
// finds its handler.
func New(stream io.ReadWriteCloser, setup ...func(*Conn)) *Conn {
	c := &Conn{out: make(chan frame), handlers: map[string]func([]byte) ([]byte, error){}, calls: map[uint64]chan frame{}}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	context.AfterFunc(c.ctx, func() { _ = stream.Close() }) // unblocks read and write

	for _, f := range setup {
		f(c)
	}

	go c.read(stream)
	go c.write(stream)
	return c
}

// Context ends with the connection. Its cause wraps ErrClosed.
func (c *Conn) Context() context.Context { return c.ctx }

// Close ends the connection. Responses that have not been written are lost, so the caller of the last method closes.
func (c *Conn) Close() { c.cancel(ErrClosed) }

func (c *Conn) fail(err error) { c.cancel(i18n.Errorf("%w: %w", ErrClosed, err)) }

// Handle serves the method on c, in place of an earlier handler. Each request gets a goroutine, and c.Context.
func (m Method[Request, Response]) Handle(c *Conn, handle func(context.Context, Request) (Response, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.handlers[string(m)] = func(body []byte) ([]byte, error) {
		request, err := decode[Request](body)
		if err != nil {
			return nil, err
		}

		response, err := handle(c.ctx, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
	}
}

// Call calls the method at the other end, which must handle it by then. Of the handler's error only the message
// arrives. If ctx ends, Call returns its cause while the handler goes on.
func (m Method[Request, Response]) Call(ctx context.Context, c *Conn, request Request) (response Response, err error) {
	body, err := encode(request)
	if err == nil {
		body, err = c.call(ctx, string(m), body)
	}
	if err != nil {
		return response, err
	}
	return decode[Response](body)
}

func (c *Conn) call(ctx context.Context, method string, body []byte) ([]byte, error) {
	done := make(chan frame, 1)

	c.mu.Lock()
	c.lastID++
	request := frame{ID: c.lastID, Method: method, Body: body}
	c.calls[request.ID] = done
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, request.ID)
	}()

	for out := c.out; ; {
		select {
		case out <- request:
			out = nil
		case response := <-done:
			if !response.Error.IsZero() {
				return nil, response.Error.Err()
			}
			return response.Body, nil
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-c.ctx.Done():
			if len(done) == 0 { // else the response came just before the end
				return nil, context.Cause(c.ctx)
			}
		}
	}
}

func (c *Conn) read(stream io.Reader) {
	idle := time.AfterFunc(IdleTimeout, func() { c.fail(i18n.Errorf("nothing was received for %s", IdleTimeout)) })
	defer idle.Stop()

	for in := gob.NewDecoder(bufio.NewReader(activityReader{stream, idle})); ; {
		var f frame
		if err := in.Decode(&f); err != nil {
			c.fail(err)
			return
		}

		c.mu.Lock()
		handle := c.handlers[f.Method]
		done := c.calls[f.ID]
		c.mu.Unlock()

		if f.Method != "" {
			go c.serve(f, handle)
		} else if done != nil && len(done) == 0 {
			done <- f
		}
	}
}

// activityReader restarts a timer whenever bytes arrive, because a large frame may take longer than IdleTimeout.
type activityReader struct {
	io.Reader
	idle *time.Timer
}

func (r activityReader) Read(p []byte) (int, error) {
	r.idle.Reset(IdleTimeout)
	return r.Reader.Read(p)
}

func (c *Conn) serve(request frame, handle func([]byte) ([]byte, error)) {
	response := frame{ID: request.ID}
	var err error
	if handle == nil {
		response.Error = i18n.Sprintf("unexpected request %q", request.Method)
	} else if response.Body, err = handle(request.Body); err != nil {
		response.Error = i18n.MessageOf(err)
	}

	select {
	case c.out <- response:
	case <-c.ctx.Done():
	}
}

func (c *Conn) write(stream io.Writer) {
	heartbeat := time.NewTicker(IdleTimeout / 10)
	defer heartbeat.Stop()

	for out := gob.NewEncoder(stream); ; {
		var f frame
		select {
		case f = <-c.out:
		case <-heartbeat.C:
		case <-c.ctx.Done():
			return
		}

		if err := out.Encode(&f); err != nil {
			c.fail(err)
			return
		}
	}
}

func encode(v any) ([]byte, error) {
	if raw, ok := v.([]byte); ok {
		return raw, nil
	}
	return json.Marshal(v)
}

func decode[T any](body []byte) (v T, err error) {
	if raw, ok := any(&v).(*[]byte); ok {
		*raw = body
		return v, nil
	}
	err = json.Unmarshal(body, &v)
	return v, err
}
