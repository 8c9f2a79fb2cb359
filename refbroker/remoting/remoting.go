// Package remoting carries the commands of package protocol over TCP (Java: the module rocketmq-remoting). A
// Client sends requests and a Server handles them. Both use Conn, on which either end may send requests.
//
// Many requests can be in flight on a connection. Responses come in any order and are matched by opaque. Frames
// that become ready together leave in one write, and the steady state does not allocate.
//
// Every resource is bounded. Requests wait in queues of fixed length, and are rejected with SYSTEM_BUSY when
// the queue is full. A connection whose peer does not read is no longer read from. The number of calls in
// flight is limited, and the node's budget limits the memory of all connections together.
//
// Each connection has one reader goroutine, which also runs inline handlers and response callbacks, so these must
// not block. A writer goroutine starts when there is output that neither the reader nor the caller writes itself.
// On Linux, event loops read for the connections of producers instead, so that these share their writes to the commit
// log; polled.go describes them.
package remoting

import (
	"cmp"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"time"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
)

// Errors of a call. They may be wrapped in an error that names the address.
var (
	// ErrClosed means that the connection closed. The peer may or may not have received the request.
	ErrClosed = errors.New("connection closed")
	// ErrTimeout means that no response came in time. The peer may or may not have received the request.
	ErrTimeout = errors.New("timeout waiting for the response")
	// ErrConnect means that no connection could be established. Nothing was sent.
	ErrConnect = errors.New("cannot connect")
	// ErrTooMany means that too many calls are in flight, or too many bytes wait to be written. Nothing was sent.
	ErrTooMany = errors.New("too many requests in flight")
)

// Remarks of SYSTEM_BUSY responses, modeled on Java's.
const (
	remarkOverload   = "[OVERLOAD]system busy, start flow control for a while"
	remarkCleanQueue = "[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: %dms, size of queue: %d"
)

// Network is where servers listen and clients dial. It has two methods:
//
//	Listen(addr string) (net.Listener, error)
//	Dial(ctx context.Context, addr string) (net.Conn, error)
//
// Listeners and connections must report their addresses as *net.TCPAddr and support deadlines.
type Network = vnet.Network

// Hooks let a test take over the traffic of a node. The zero value is plain TCP.
type Hooks struct {
	Network      Network       // nil: TCP
	Interceptors *Interceptors // nil: none
}

// TLSMode says whether a server accepts TLS, plain text or both: Java's tls.server.mode.
type TLSMode uint8

// The TLS modes.
const (
	TLSPermissive TLSMode = iota // both, detected by the first byte
	TLSDisabled
	TLSEnforcing
)

// How many bytes may wait to be written on a connection.
const (
	pausePending  = 1 << 20   // above it a server stops reading from the connection
	serverPending = 256 << 20 // above it a server closes the connection, because the peer does not read its responses
	clientPending = 64 << 20  // above it a client's calls fail with ErrTooMany
)

// ServerOptions configure a Server; the zero value has Java's defaults. Responses have the encoding of their
// requests, unless the environment variable ROCKETMQ_SERIALIZE_TYPE is JSON or ROCKETMQ, which then applies as
// in Java.
type ServerOptions struct {
	Hooks

	Log  *slog.Logger  // default: slog.Default()
	Idle time.Duration // a connection without traffic for this long is closed; default 120 s, negative: never

	TLS       TLSMode
	TLSConfig *tls.Config // default: a self-signed certificate, generated on first use

	Budget *budget.Budget // the node's memory budget; default: one of budget.DefaultLimit for this server alone

	frame    int       // see FrameLimit
	encoding *Encoding // of everything that is sent; nil: see above
	pending  int64     // serverPending, less in tests
}

// ClientOptions configure a Client; the zero value has Java's defaults.
type ClientOptions struct {
	Network     Network       // nil: TCP
	Log         *slog.Logger  // default: slog.Default()
	Conns       int           // connections per address, default 1
	DialTimeout time.Duration // default 3 s
	Timeout     time.Duration // of calls without a timeout of their own, default 3 s
	Idle        time.Duration // default 120 s, negative: never
	TLS         *tls.Config   // nil: plain
	Encoding    Encoding      // of requests, and of responses to the server's requests
	MaxInFlight int           // calls in flight per connection, default and at most 65536

	Credentials *protocol.Credentials // sign all requests; nil: requests are not signed
	Budget      *budget.Budget        // for connections that a node makes on behalf of its clients; nil: none

	frame int // see FrameLimit
}

// IdleSeconds converts Java's setting serverChannelMaxIdleTimeSeconds, in which 0 means never, to a value for Idle.
func IdleSeconds(n int) time.Duration {
	if n <= 0 {
		return -1
	}
	return time.Duration(n) * time.Second
}

func (o *ServerOptions) setDefaults() {
	o.frame, _ = FrameLimit()
	o.Idle = cmp.Or(o.Idle, 120*time.Second)
	o.pending = cmp.Or(o.pending, serverPending)
	o.Log = cmp.Or(o.Log, slog.Default())
	if o.Budget == nil {
		o.Budget = budget.New(budget.DefaultLimit)
	}
	if o.encoding == nil {
		o.encoding = environmentEncoding()
	}
}

func environmentEncoding() *Encoding {
	forced := map[string]Encoding{"JSON": protocol.JSON, "ROCKETMQ": protocol.Binary}
	if e, ok := forced[os.Getenv("ROCKETMQ_SERIALIZE_TYPE")]; ok {
		return &e
	}
	return nil
}

func (o *ClientOptions) setDefaults() {
	o.frame, _ = FrameLimit()
	o.Conns = cmp.Or(o.Conns, 1)
	o.DialTimeout = cmp.Or(o.DialTimeout, 3*time.Second)
	o.Timeout = cmp.Or(o.Timeout, 3*time.Second)
	o.Idle = cmp.Or(o.Idle, 120*time.Second)
	o.MaxInFlight = min(cmp.Or(o.MaxInFlight, maxSlots), maxSlots)
	o.Log = cmp.Or(o.Log, slog.Default())
}
