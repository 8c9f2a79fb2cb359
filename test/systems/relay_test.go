//go:build e2e || java || soak

package systems

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
)

// linkState is what a relay does with its connections.
type linkState int

const (
	open   linkState = iota
	mute             // requests arrive, and responses are held back
	frozen           // nothing passes, as with a stopped process
	down             // connections are closed, as with a killed process
)

// relay is a TCP proxy in front of a server. It knows no protocol, so it treats all drivers alike.
type relay struct {
	net.Listener
	server atomic.Pointer[string]
	tls    atomic.Pointer[tls.Config] // if set, new clients must use TLS, which ends at the relay

	mu      sync.Mutex
	changed sync.Cond
	state   linkState
	clients map[net.Conn]bool
	needle  []byte
	found   []time.Time // when the needle passed on its way to the server
}

func newRelay(t *testing.T) *relay {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	r := &relay{Listener: l, clients: map[net.Conn]bool{}}
	r.changed.L = &r.mu

	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go r.serve(client)
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		r.set(down)
	})
	return r
}

func (r *relay) address() string { return r.Addr().String() }

func (r *relay) set(state linkState) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.state = state

	if state == down {
		for client := range r.clients {
			_ = client.Close()
		}
		clear(r.clients)
	}

	r.changed.Broadcast()
}

// watch begins to look for a text in what clients send. The function returns when it has passed since then.
func (r *relay) watch(needle string) func() []time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.needle = []byte(needle)
	r.found = nil
	return func() []time.Time {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.found
	}
}

// pass waits until data may go in a direction. It returns false if the connection is to be closed.
func (r *relay) pass(client net.Conn, toServer bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.clients[client] && (r.state == frozen || (r.state == mute && !toServer)) {
		r.changed.Wait()
	}
	return r.clients[client]
}

// search looks for the needle in data. It returns the end of data, with which a needle may begin.
func (r *relay) search(data []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.needle) == 0 {
		return nil
	}

	for range bytes.Count(data, r.needle) {
		r.found = append(r.found, time.Now())
	}

	return data[max(0, len(data)-len(r.needle)+1):]
}

func (r *relay) serve(client net.Conn) {
	defer client.Close()

	r.mu.Lock()
	r.clients[client] = r.state != down
	r.mu.Unlock()

	address := r.server.Load()
	if address == nil || !r.pass(client, true) {
		return
	}

	server, err := net.Dial("tcp", *address)
	if err != nil {
		return
	}
	defer server.Close()

	stream := client
	if config := r.tls.Load(); config != nil {
		stream = tls.Server(client, config)
	}

	go func() {
		defer client.Close()
		r.copy(client, stream, server, false)
	}()

	r.copy(client, server, stream, true)
}

func (r *relay) copy(client net.Conn, to io.Writer, from io.Reader, toServer bool) {
	var tail []byte
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if !r.pass(client, toServer) {
			return
		}
		if toServer {
			tail = r.search(append(tail, buffer[:n]...))
		}
		if _, failed := to.Write(buffer[:n]); failed != nil || err != nil {
			return
		}
	}
}

// relayedNetwork puts a relay before each node of refbroker, which then advertises the relay's address as its own.
type relayedNetwork struct {
	t      *testing.T
	relays sync.Map // by address
}

type relayedListener struct {
	net.Listener
	relay *relay
}

func (l relayedListener) Addr() net.Addr { return l.relay.Addr() }

func (n *relayedNetwork) Listen(address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	r := newRelay(n.t)
	r.server.Store(new(l.Addr().String()))
	n.relays.Store(r.address(), r)
	return relayedListener{l, r}, nil
}

func (*relayedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
