package clientgrpc

// The client has no options for its log, its connections or its attempts, and leaves goroutines and connections behind
// when it stops. This file has all that depends on the internals of v5.1.4; the tests fail if they change.

import (
	"context"
	"crypto/tls"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	_ "unsafe" // for go:linkname

	client "github.com/apache/rocketmq-clients/golang/v5"
	headers "github.com/apache/rocketmq-clients/golang/v5/metadata"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

// clientLog would create a file in the user's home at its first line. The client's ResetLogger cannot turn the log off:
// it chooses between standard output and a file that it rotates, so it would rename /dev/null after 100 MB.
//
//go:linkname clientLog github.com/apache/rocketmq-clients/golang/v5.sugarBaseLogger
var clientLog *zap.SugaredLogger

// The client dials through one function for the whole process, which does not learn for whom.
var (
	tlsConfig atomic.Pointer[tls.Config] // nil: plain
	sessions  sync.Map                   // client ID → *session
	closing   atomic.Int32               // sessions that are being closed
)

var installHooks = sync.OnceFunc(func() {
	clientLog = zap.NewNop().Sugar()
	dial := client.NewRpcClient
	client.NewRpcClient = func(target string, opts ...client.RpcClientOption) (client.RpcClient, error) {
		transport := insecure.NewCredentials()
		if c := tlsConfig.Load(); c != nil {
			transport = credentials.NewTLS(c)
		}

		c := new(connection)
		own := []grpc.DialOption{
			grpc.WithTransportCredentials(transport), grpc.WithChainUnaryInterceptor(c.unary), grpc.WithChainStreamInterceptor(c.stream),
		}
		opts = append(opts, client.WithRpcClientConnOption(client.WithZapLogger(zap.NewNop()), client.WithDialOptions(own...)))
		if closing.Load() > 0 { // or each remaining request would wait 5 s for a dead proxy, one after the other
			opts = append(opts, client.WithRpcClientClientConnFunc(func(string, ...client.ConnOption) (client.ClientConn, error) {
				conn, err := grpc.NewClient(target, own...)
				return lazyConn{conn}, err
			}))
		}

		return dial(target, opts...)
	}
})

// lazyConn is a connection that is established at its first request.
type lazyConn struct{ *grpc.ClientConn }

func (c lazyConn) Conn() *grpc.ClientConn { return c.ClientConn }

// connection passes the calls of one connection through the session that owns it.
type connection struct{ owner atomic.Pointer[session] }

// session finds the owner by the client ID of a request. It is nil for clients that this package did not make.
func (c *connection) session(ctx context.Context, conn *grpc.ClientConn) *session {
	if s := c.owner.Load(); s != nil {
		return s
	}

	md, _ := metadata.FromOutgoingContext(ctx)
	for _, id := range md[headers.ClintID] {
		if s, ok := sessions.Load(id); ok && c.owner.CompareAndSwap(nil, s.(*session)) {
			context.AfterFunc(s.(*session).closed, func() { _ = conn.Close() }) // the client may have closed it
		}
	}

	return c.owner.Load()
}

func (c *connection) unary(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	call := func() error { return invoke(ctx, method, request, reply, conn, opts...) }
	if s := c.session(ctx, conn); s != nil {
		return s.observeCall(ctx, method, reply.(response), call)
	}
	return call()
}

func (c *connection) stream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, streamer grpc.Streamer,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	open := func(ctx context.Context) (grpc.ClientStream, error) {
		return streamer(ctx, desc, conn, method, opts...)
	}
	if s := c.session(ctx, conn); s != nil {
		return s.observeStream(ctx, method, open)
	}
	return open(ctx)
}

// fieldOf returns a pointer to a field of the client's, by its path from the struct that v points to.
func fieldOf[T any](v any, path ...string) *T {
	at := reflect.ValueOf(v)
	for _, name := range path {
		for at.Kind() != reflect.Struct {
			at = at.Elem()
		}
		at = at.FieldByName(name)
	}
	return (*T)(at.Addr().UnsafePointer())
}

func clientID(c lifecycle) string { return *fieldOf[string](c, "cli", "clientID") }

// stopTickers ends the four periodic tasks of a client that has been started and stopped.
func stopTickers(c lifecycle) { close(*fieldOf[chan struct{}](c, "cli", "clientManager", "done")) }

// ignoreLongPolls keeps a push consumer from waiting for its receives when it stops. It never counts an empty one as
// finished, and would always wait for 23 s.
func ignoreLongPolls(c lifecycle) {
	if _, push := c.(interface{ WrapHeartbeatRequest() *v2.HeartbeatRequest }); push {
		fieldOf[atomic.Int64](c, "inflightRequestCountInterceptor", "inflightReceiveRequestCount").Store(math.MinInt32)
	}
}
