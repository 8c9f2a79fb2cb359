package remoting

import (
	"slices"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/protocol"
)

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
