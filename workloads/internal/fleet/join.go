package fleet

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/internal/usage"
)

// hello is the first request of a generator.
type hello struct {
	Index int
	Host  string
	Tool  results.Tool
}

const helloMethod rpc.Method[hello, rpc.None] = "hello"

// arrival is a generator that has sent its hello.
type arrival struct {
	hello
	conn *rpc.Conn
}

// Await accepts connections until all generators have connected, and then closes the listener. It calls joined, if that is
// not nil, for each of them, and ignores processes that do not have the token. It returns an error if a generator is a
// different build of rmqbench, and the cause of ctx if ctx ends first.
func (f *Fleet) Await(ctx context.Context, listener net.Listener, token string, joined func(index int, host string)) error {
	defer listener.Close()

	config, err := newTLSConfig(token)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	arrivals := make(chan arrival)
	go func() { cancel(acceptGenerators(ctx, tls.NewListener(listener, config), arrivals)) }()

	for f.freeIndex() >= 0 {
		var next arrival
		select {
		case next = <-arrivals:
		case <-ctx.Done():
			return context.Cause(ctx)
		}

		index, err := f.admit(next)
		if err != nil {
			next.conn.Close()
			return err
		}
		if joined != nil {
			joined(index, next.Host)
		}
	}

	return nil
}

// acceptGenerators sends each generator that says hello to arrivals, until the listener fails or is closed.
func acceptGenerators(ctx context.Context, listener net.Listener, arrivals chan<- arrival) error {
	for {
		stream, err := listener.Accept()
		if err != nil {
			return i18n.Errorf("listening for generators: %w", err)
		}

		rpc.New(stream, func(conn *rpc.Conn) {
			helloMethod.Handle(conn, func(_ context.Context, h hello) (rpc.None, error) {
				select {
				case arrivals <- arrival{h, conn}:
				case <-ctx.Done():
					conn.Close()
				}
				return rpc.None{}, nil
			})
		})
	}
}

// freeIndex returns the first index that has no generator, or -1. When a generator on another machine disconnects, its index
// becomes free, because the user can start the generator again.
func (f *Fleet) freeIndex() int {
	return slices.IndexFunc(f.generators, func(g collect.GeneratorConn) bool {
		return g.Conn == nil || (f.elsewhere && isLost(g))
	})
}

// admit gives a generator its place in the fleet. An index must be free.
func (f *Fleet) admit(a arrival) (index int, err error) {
	index = a.Index
	if index == AnyIndex {
		index = f.freeIndex()
		f.generators[index] = collect.GeneratorConn{}
	}

	switch own := build.Identify(); {
	case !build.Same(a.Tool, own):
		return 0, usage.Errorf("generator %d (%s) is rmqbench %s, but the coordinator is %s: use the same build for both",
			index, a.Host, build.Describe(a.Tool), build.Describe(own))
	case index < 0 || index >= len(f.generators) || f.generators[index].Conn != nil:
		return 0, i18n.Errorf("generator %d (%s) was not expected: each index from 0 to %d may connect once",
			index, a.Host, len(f.generators)-1)
	}

	f.generators[index] = collect.GeneratorConn{Conn: a.conn, Host: a.Host}
	return index, nil
}

// newTLSConfig returns the TLS configuration for both ends of a connection. Both ends derive the same key from the token and
// trust no other key, so the token is never sent, and the target's credentials are sent encrypted.
func newTLSConfig(token string) (*tls.Config, error) {
	if token == "" {
		return nil, usage.Errorf("%s is not set: give it the same value as for the coordinator", TokenEnv)
	}

	const name = "rmqbench"
	seed := sha256.Sum256([]byte(token))
	key := ed25519.NewKeyFromSeed(seed[:])

	cert := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{name},
		NotAfter:     time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC),
	}

	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err == nil {
		cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		return nil, err
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(cert)

	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ServerName:   name,
		RootCAs:      trusted,
		ClientCAs:    trusted,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}, nil
}
