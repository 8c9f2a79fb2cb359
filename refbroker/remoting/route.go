package remoting

import (
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/protocol"
)

// RouteOption says where a handler runs, and whether it may keep its Request.
type RouteOption func(*route)

// Inline runs the handler in the reader of the connection, and recycles the Request
// after Reply. The handler must not block, because nothing else is read meanwhile.
func Inline() RouteOption {
	return func(r *route) {
		r.inline = true
		r.recycled = true
	}
}

// InlineIf runs the handler in the reader of the connection for the requests that isQuick accepts, and on the route's pool for
// the others. Nothing else is read from the connection meanwhile, so isQuick must not block, and the handler of an accepted
// request may wait only rarely and briefly. The broker's inline pulls wait up to 100 ms if the store's dispatcher has stalled.
func InlineIf(isQuick func(*Request) bool) RouteOption { return func(r *route) { r.isQuick = isQuick } }

// On runs the handler on a pool.
func On(p *Pool) RouteOption { return func(r *route) { r.pool = p } }

// Recycled reuses the Request after Reply. The handler must keep nothing of it beyond that.
func Recycled() RouteOption { return func(r *route) { r.recycled = true } }

type route struct {
	handler  Handler
	pool     *Pool
	isQuick  func(*Request) bool // may be nil
	inline   bool
	recycled bool
}

// lowCodes are looked up in an array.
const lowCodes = 512

// routes finds the handler of a code. All handlers are set before the first request.
type routes struct {
	low        [lowCodes]*route
	high       map[protocol.RequestCode]*route
	fallback   *route
	pool       *Pool // for routes without a pool of their own
	onResponse func(r *Request, code protocol.ResponseCode)
	guard      func(*Request) error

	interceptors *Interceptors // nil outside of tests

	// inPools counts the requests that wait in a pool, or whose handler runs there. They can outlive their connection.
	inPools atomic.Int64
}

func newRoutes(pool *Pool) *routes {
	return &routes{
		high:     map[protocol.RequestCode]*route{},
		fallback: &route{handler: notSupported, inline: true, recycled: true},
		pool:     pool,
	}
}

func notSupported(r *Request) {
	r.Error(protocol.RespRequestCodeNotSupported, fmt.Sprintf(" request type %d not supported", r.Code))
}

func (t *routes) newRoute(h Handler, opts []RouteOption) *route {
	r := &route{handler: h, pool: t.pool}
	for _, o := range opts {
		o(r)
	}
	return r
}

func (t *routes) handle(code protocol.RequestCode, h Handler, opts ...RouteOption) {
	r := t.newRoute(h, opts)
	if code >= 0 && code < lowCodes {
		t.low[code] = r
	} else {
		t.high[code] = r
	}
}

func (t *routes) lookup(code protocol.RequestCode) *route {
	var r *route
	if code >= 0 && code < lowCodes {
		r = t.low[code]
	} else {
		r = t.high[code]
	}

	if r == nil {
		return t.fallback
	}
	return r
}

// dispatch hands a request to its handler.
func (t *routes) dispatch(r *Request) {
	r.route = t.lookup(r.Code)
	if !r.IsOneway() {
		r.Conn.unanswered.Add(1)
	}
	if err := r.reserveDecoded(); err != nil { // before the guard, which decodes bodies too
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if t.interceptors != nil && t.interceptors.intercept(r) {
		return
	}

	if t.guard != nil {
		if err := t.guard(r); err != nil {
			r.Error(protocol.RespNoPermission, err.Error())
			return
		}
	}

	if r.route.inline || (r.route.isQuick != nil && r.route.isQuick(r)) {
		r.run()
		return
	}

	r.queued = r.Arrived
	if !r.route.pool.put(r) {
		r.Error(protocol.RespSystemBusy, remarkOverload)
	}
}

// run calls the handler. If the handler panics, the peer gets SYSTEM_ERROR and the process continues.
func (r *Request) run() {
	conn, code := r.Conn, r.Code
	if conn.account.Evicted() {
		r.Ignore()
		return
	}

	var cost int64
	if r.IsOneway() && !r.route.inline { // its handler need not end it
		cost = r.cost
		r.cost = 0
	}
	defer func() {
		conn.release(cost)
		p := recover()
		if p == nil {
			return
		}

		conn.log.Error("handler panicked", "code", code, "panic", p, "stack", string(debug.Stack()))
		if r.Conn == conn && r.state.Load() == statePending {
			r.Error(protocol.RespSystemError, fmt.Sprintf("handler of code %d failed: %v", code, p))
		}
	}()

	r.route.handler(r)
}

// Interceptor sees a request before access control and before its handler. It returns false to let the
// request go on, or true after it has ended the request itself with Reply, Error or Ignore. It runs in
// the connection's reader: while it blocks, later requests on that connection wait, and so does the
// server's Shutdown. It must not keep r after the request has ended.
type Interceptor func(r *Request) (handled bool)

// Interceptors is a set of Interceptor functions for tests, which several servers may share. It is safe
// for concurrent use, also while the servers run. The zero value is empty.
type Interceptors struct {
	mu  sync.Mutex                      // serializes changes
	all atomic.Pointer[[]*interception] // copied on write
}

type interception struct {
	code protocol.RequestCode
	f    Interceptor
}

// Add passes every request with the given code to f, after the interceptors that were added earlier,
// until remove is called. remove does not wait for running calls of f, and f may call it.
func (s *Interceptors) Add(code protocol.RequestCode, f Interceptor) (remove func()) {
	added := &interception{code, f}
	s.update(func(all []*interception) []*interception { return append(all, added) })
	return func() {
		s.update(func(all []*interception) []*interception {
			return slices.DeleteFunc(all, func(i *interception) bool { return i == added })
		})
	}
}

func (s *Interceptors) update(change func([]*interception) []*interception) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := change(slices.Clone(s.list()))
	s.all.Store(&next)
}

func (s *Interceptors) list() []*interception {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// intercept reports whether an interceptor has handled r.
func (s *Interceptors) intercept(r *Request) bool {
	conn := r.Conn
	for _, i := range s.list() {
		if i.code != r.Code {
			continue
		}

		conn.beforeRead() // f may block, which must not hold back the responses to earlier requests
		handled := i.f(r)
		conn.afterRead()
		if handled {
			return true
		}
	}

	return false
}
