package proxytest

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

// Forwarder forwards TCP connections from a free loopback port, as Docker's port mapping does.
type Forwarder struct {
	ctx      context.Context
	listener net.Listener
	wg       sync.WaitGroup
}

// NewForwarder opens the port, which is closed with all connections at the end of the test.
func NewForwarder(t testing.TB) *Forwarder {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	f := &Forwarder{ctx: ctx, listener: l}
	t.Cleanup(func() {
		cancel()
		_ = l.Close()
		f.wg.Wait()
	})
	return f
}

// Addr returns the outer address, host:port.
func (f *Forwarder) Addr() string { return f.listener.Addr().String() }

// ForwardTo starts to forward connections to the inner address.
func (f *Forwarder) ForwardTo(addr string) {
	f.wg.Go(func() {
		for {
			in, err := f.listener.Accept()
			if err != nil {
				return
			}

			out, err := net.Dial("tcp", addr)
			if err != nil {
				_ = in.Close()
				continue
			}

			f.wg.Go(func() { f.copy(in, out) })
			f.wg.Go(func() { f.copy(out, in) })
		}
	})
}

func (f *Forwarder) copy(to, from net.Conn) {
	defer context.AfterFunc(f.ctx, func() { _ = from.Close() })()
	_, _ = io.Copy(to, from)
	_ = to.Close()
}

// Endpoints returns an IPv4 address with a port as a gRPC client sends it.
func Endpoints(addr string) *v2.Endpoints {
	a := netip.MustParseAddrPort(addr)
	return &v2.Endpoints{Scheme: v2.AddressScheme_IPv4, Addresses: []*v2.Address{{Host: a.Addr().String(), Port: int32(a.Port())}}}
}
