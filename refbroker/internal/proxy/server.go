package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	channelz "google.golang.org/grpc/channelz/service"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	grpcstatus "google.golang.org/grpc/status"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// maxStreams is how many requests can run at once on a connection. The client has to wait with further ones.
const maxStreams = 10_000

// streamWorkers is how many goroutines are kept for calls, so that their stacks need not grow each time. Further calls
// get new ones.
const streamWorkers = 256

// maxMetadata limits the metadata of a request, in bytes, to what Java's server accepts.
// The proxy keeps the ids of clients for a while, and anybody may choose one.
const maxMetadata = 8 << 10

// newServer returns the gRPC server with the messaging service, and the standard services for health, channelz
// and reflection.
func (p *Proxy) newServer() *grpc.Server {
	server := grpc.NewServer(
		grpc.Creds(p.transport),
		grpc.MaxRecvMsgSize(p.maxMessage()),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connWindow),
		grpc.ForceServerCodecV2(rawCodec{}),
		// A registered decompressor would have the responses compressed too, which Java's are not.
		grpc.RPCDecompressor(deferredGzip{}), //nolint:staticcheck // deprecated in favor of registration
		grpc.MaxHeaderListSize(maxMetadata), grpc.InTapHandle(keepHeaders),
		grpc.MaxConcurrentStreams(maxStreams), grpc.NumStreamWorkers(streamWorkers),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: ms(p.config.GrpcClientIdle)}),
		// Clients of all languages ping, more often than gRPC allows by default.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.ChainUnaryInterceptor(p.recoverUnary, p.authorizeUnary), grpc.ChainStreamInterceptor(p.meterStream,
			p.recoverStream, p.authorizeStream),
	)

	s := meteredServer{server, p}
	v2.RegisterMessagingServiceServer(s, p)
	healthv1.RegisterHealthServer(s, health.NewServer())
	channelz.RegisterChannelzServiceToServer(s)
	reflection.Register(s)
	return server
}

// recoverUnary and recoverStream keep a panic in one request from ending the proxy.
func (p *Proxy) recoverUnary(
	ctx context.Context, r any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (response any, err error) {
	defer p.recoverPanic(info.FullMethod, &err)
	return handler(ctx, r)
}

func (p *Proxy) recoverStream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer p.recoverPanic(info.FullMethod, &err)
	if srv != any(p) { // end the standard services' streams with the proxy; its own end by themselves
		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		defer context.AfterFunc(p.running, cancel)()
		s = &contextStream{s, ctx}
	}
	return handler(srv, s)
}

// contextStream is a stream with another context.
type contextStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *contextStream) Context() context.Context { return s.ctx }

// spawn runs f on another goroutine, for which Close waits.
func (p *Proxy) spawn(f func()) { p.work.Go(func() { p.runRecovered(f) }) }

// runRecovered runs f, and logs a panic in it instead of crashing.
func (p *Proxy) runRecovered(f func()) {
	var err error // already logged
	defer p.recoverPanic("in the background", &err)
	f()
}

func (p *Proxy) recoverPanic(method string, err *error) {
	if failed := recover(); failed != nil {
		p.log.Error("handler panicked", "method", method, "panic", failed, "stack", string(debug.Stack()))
		*err = grpcstatus.Errorf(codes.Internal, "%s failed: %v", method, failed)
	}
}

// transportCredentials accepts connections with or without TLS, and with or without a PROXY protocol header. As
// in Java, one port serves them all.
type transportCredentials struct {
	mode    remoting.TLSMode
	config  *tls.Config
	running context.Context
	budget  *budget.Budget
	log     *slog.Logger
}

func (p *Proxy) newTransportCredentials() (*transportCredentials, error) {
	f := &transportCredentials{running: p.running, budget: p.budget, log: p.log, mode: remoting.ParseTLSMode(p.config.TLSMode)}
	if f.mode == remoting.TLSDisabled {
		return f, nil
	}

	if p.config.TLSTestMode {
		remoting.WarnIgnored(p.log, p.config.TLSCertPath, p.config.TLSKeyPath)
		var err error
		if f.config, err = remoting.SelfSigned(); err != nil {
			return nil, err
		}
	} else {
		cert, err := remoting.Certificate(p.log, p.config.TLSCertPath, p.config.TLSKeyPath, "")
		if err != nil {
			return nil, fmt.Errorf("tlsCertPath %q and tlsKeyPath %q: %w", p.config.TLSCertPath, p.config.TLSKeyPath, err)
		}
		f.config = &tls.Config{MinVersion: tls.VersionTLS12}
		f.config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert(), nil }
	}

	f.config.NextProtos = []string{"h2"}
	return f, nil
}

// authInfo is the credentials.AuthInfo of a connection. It only carries the connection to its calls.
type authInfo struct {
	credentials.CommonAuthInfo
	conn *meteredConn
}

func (authInfo) AuthType() string { return "rocketmq" }

// ServerHandshake implements credentials.TransportCredentials. When the proxy is closed, so are the connections
// that have not yet sent the HTTP/2 preface. gRPC would wait for them before it sends GOAWAY to the others.
func (f *transportCredentials) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	prefaceDone := context.AfterFunc(f.running, func() { nc.Close() })
	account := f.budget.Open(grpcConnCost, func() {
		f.log.Warn("connection closed", "remote", nc.RemoteAddr(), "err", budget.ErrEvicted)
		nc.Close() //nolint:errcheck // gRPC sees the error
	})

	inner, err := remoting.Unwrap(nc, f.mode, f.config)
	if err != nil {
		prefaceDone()
		account.Close()
		return nil, nil, err
	}

	conn := newMeteredConn(inner, account)
	return &prefaceConn{conn, prefaceBytes, prefaceDone}, authInfo{conn: conn}, nil
}

// prefaceBytes are the preface of HTTP/2 and the header of the first frame.
const prefaceBytes = 24 + 9

// prefaceConn calls prefaceDone when it has read the first bytes of HTTP/2.
type prefaceConn struct {
	net.Conn
	missing     int // bytes
	prefaceDone func() bool
}

func (g *prefaceConn) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if g.missing > 0 {
		g.missing -= n
		if g.missing <= 0 {
			g.prefaceDone()
		}
	}
	return n, err
}

// Close implements net.Conn. gRPC calls it for connections that do not speak HTTP/2.
func (g *prefaceConn) Close() error {
	g.prefaceDone()
	return g.Conn.Close()
}

// ClientHandshake implements credentials.TransportCredentials. It always fails.
func (f *transportCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are only for servers")
}

// Info implements credentials.TransportCredentials.
func (f *transportCredentials) Info() credentials.ProtocolInfo { return credentials.ProtocolInfo{} }

// Clone implements credentials.TransportCredentials.
func (f *transportCredentials) Clone() credentials.TransportCredentials { return f }

// OverrideServerName implements credentials.TransportCredentials: servers have none.
func (f *transportCredentials) OverrideServerName(string) error { return nil }

// statusError is an error with the status code for a gRPC client.
type statusError struct {
	code    v2.Code
	message string
}

func (r *statusError) Error() string { return r.message }

func statusErrorf(code v2.Code, format string, args ...any) error {
	return &statusError{code, fmt.Sprintf(format, args...)}
}

func statusOK() *v2.Status { return status(v2.Code_OK) }

func status(code v2.Code) *v2.Status { return &v2.Status{Code: code, Message: code.String()} }

// statusOf returns the status for an error; nil is a success. As in Java's proxy, a broker's remark is passed
// on unchanged.
func statusOf(err error) *v2.Status {
	if err == nil {
		return statusOK()
	}

	code := v2.Code_INTERNAL_SERVER_ERROR
	var rejection *statusError
	var response *protocol.ResponseError
	switch {
	case errors.As(err, &rejection):
		code = rejection.code
	case errors.As(err, &response):
		return &v2.Status{Code: codeOf(response.Code), Message: cmp.Or(response.Remark, err.Error())}
	case errors.Is(err, remoting.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		code = v2.Code_PROXY_TIMEOUT
	}

	return &v2.Status{Code: code, Message: err.Error()}
}

// codeOf translates a broker's code.
func codeOf(code protocol.ResponseCode) v2.Code {
	switch code {
	case protocol.RespSuccess:
		return v2.Code_OK
	case protocol.RespSystemBusy:
		return v2.Code_TOO_MANY_REQUESTS
	case protocol.RespRequestCodeNotSupported:
		return v2.Code_NOT_IMPLEMENTED
	case protocol.RespTopicNotExist:
		return v2.Code_TOPIC_NOT_FOUND
	case protocol.RespSubscriptionGroupNotExist:
		return v2.Code_CONSUMER_GROUP_NOT_FOUND
	}

	return v2.Code_INTERNAL_SERVER_ERROR
}

// combinedStatus returns the status of a request that has a result for each entry.
func combinedStatus[E interface{ GetStatus() *v2.Status }](entries []E) *v2.Status {
	if len(entries) == 0 {
		return &v2.Status{Code: v2.Code_INTERNAL_SERVER_ERROR, Message: "the request has no entries"}
	}

	code := entries[0].GetStatus().GetCode()
	for _, e := range entries {
		if e.GetStatus().GetCode() != code {
			return status(v2.Code_MULTIPLE_RESULTS)
		}
	}

	return status(code)
}
