// Package remoting carries commands of package protocol over TCP. A Client sends
// requests, a Server answers them. Both use the type Conn, and on a Conn either side
// may send requests to the other.
//
// Many requests can be in flight on a connection at once. Answers come in any order
// and are matched by opaque. Frames that become ready together leave in one write.
// Every resource has a limit: requests wait in queues of fixed length, and are
// refused with SYSTEM_BUSY when the queue is full; a connection whose peer does not
// read is no longer read from; the number of calls in flight is limited. The memory
// of all connections together is limited by the node's budget (memory.go).
//
// A connection has one reader goroutine, which also runs inline handlers and the
// callbacks of answers. A writer goroutine is started when there is something to write
// that the reader does not write itself.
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
	// ErrClosed: the connection ended. The peer may or may not have received the request.
	ErrClosed = errors.New("connection closed")
	// ErrTimeout: no answer in time. The peer may or may not have received the request.
	ErrTimeout = errors.New("no answer in time")
	// ErrConnect: no connection could be made. Nothing was sent.
	ErrConnect = errors.New("cannot connect")
	// ErrTooMany: too many calls are in flight, or too many bytes wait to be written.
	// Nothing was sent.
	ErrTooMany = errors.New("too many requests in flight")
)

// Remarks of the answers that refuse a request. They resemble Java's.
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
	TLSPermissive TLSMode = iota // both, told apart by the first byte
	TLSDisabled
	TLSEnforcing
)

// How many bytes may wait to be written on a connection.
const (
	pausePending  = 1 << 20   // above it a server reads nothing more from it
	serverPending = 256 << 20 // above it a server closes it, because its peer does not read its answers
	clientPending = 64 << 20  // above it a client's calls fail with ErrTooMany
)

// ServerOptions configure a Server; the zero value has Java's defaults. Answers have the
// encoding of their requests, unless the environment variable ROCKETMQ_SERIALIZE_TYPE is
// JSON or ROCKETMQ, which then applies as in Java.
type ServerOptions struct {
	Hooks

	Log  *slog.Logger  // default: slog.Default()
	Idle time.Duration // a connection without traffic for this long is closed; default 120 s, negative: never

	TLS       TLSMode
	TLSConfig *tls.Config // default: a self-signed certificate, made when first needed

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
	Encoding    Encoding      // of requests, and of answers to requests of the server
	MaxInFlight int           // calls in flight per connection, default and at most 65536

	Credentials *protocol.Credentials // sign all requests; nil: requests are not signed
	Budget      *budget.Budget        // for connections that a node makes on behalf of its clients; nil: none

	frame int // see FrameLimit
}

// IdleSeconds converts Java's setting serverChannelMaxIdleTimeSeconds, in which 0
// means never, to a value for Idle.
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
