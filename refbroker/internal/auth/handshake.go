package auth

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
)

// Stream is the purpose of a connection that does not speak the remoting protocol. Both ends of such a connection
// prove that they know the nodes' credentials before anything else is sent:
//
//	caller    helloMagic twice
//	listener  challengeMagic, its nonce
//	caller    its nonce, its proof
//	listener  its proof, or zeros if the caller's is wrong
//
// A proof is the HMAC-SHA256 of the Stream, the sender's role and both nonces, so it is of no use on another
// connection. The caller proves itself first, so an attacker gets nothing with which to guess the secret offline.
// The bytes after the handshake are neither encrypted nor signed.
type Stream string

// The streams between nodes.
const (
	Replication Stream = "replication"
	Raft        Stream = "raft" // always authenticates, because a Raft group cannot have Java's controllers in it
)

const (
	// A Java master reads every 8 bytes from a slave as an acknowledged offset. helloMagic is a negative one, which
	// acknowledges nothing, and the caller sends no more until it has seen challengeMagic.
	helloMagic     = "\xffNODE v1"
	challengeMagic = "\xfeNODE v1"
	hello          = helloMagic + helloMagic // as long as the handshake of an auto-switch slave
	nonceSize      = 32

	maxPending = 1024 // connections in the handshake
)

// The reasons why a handshake fails. Their texts are constant, so that logs can suppress repetitions.
const (
	// ErrNoCredentials is for a node without credentials whose peer begins the handshake.
	ErrNoCredentials = Error("the other node authenticates, but this one has no innerClientAuthenticationCredentials: " +
		"set the same ones on all nodes")
	// ErrUnauthenticated means that the peer does not take part in the handshake.
	ErrUnauthenticated = Error(
		"the other node does not authenticate: set the same innerClientAuthenticationCredentials on all nodes; " +
			"if a broker is Java's, set allowUnauthenticatedNodes=true on all brokers of its name")
	// ErrWrongCredentials means that a proof was wrong.
	ErrWrongCredentials = Error("the other node has different innerClientAuthenticationCredentials: set the same ones on all nodes")
)

// IsHello reports whether the first bytes from a peer begin the handshake.
func IsHello(head []byte) bool { return bytes.HasPrefix(head, []byte(helloMagic)) }

func (g *NodeGate) requires(stream Stream) bool { return g.Required() || (g != nil && stream == Raft) }

func (g *NodeGate) proof(stream Stream, role string, listenerNonce, callerNonce []byte) []byte {
	mac := hmac.New(sha256.New, []byte(g.credentials.SecretKey))
	mac.Write(fmt.Appendf(nil, "refbroker %s %s %q %x %x", stream, role, g.credentials.AccessKey, listenerNonce, callerNonce))
	return mac.Sum(nil)
}

func newNonce() []byte {
	nonce := make([]byte, nonceSize)
	rand.Read(nonce) //nolint:errcheck // it never fails
	return nonce
}

// exchange writes out, and then reads exactly n bytes.
func exchange(conn net.Conn, out []byte, n int) ([]byte, error) {
	if _, err := conn.Write(out); err != nil {
		return nil, err
	}
	in := make([]byte, n)
	_, err := io.ReadFull(conn, in)
	return in, err
}

// Connect runs the handshake on a connection that this node has dialed, unless the stream needs none. The caller
// sets the deadline. The error is an Error if the peer was rejected or has rejected this node.
func (g *NodeGate) Connect(conn net.Conn, stream Stream) error {
	if !g.requires(stream) {
		return nil
	}

	magic, err := exchange(conn, []byte(hello), len(challengeMagic))
	if err != nil {
		return err
	}
	if string(magic) != challengeMagic {
		return ErrUnauthenticated
	}

	theirs := make([]byte, nonceSize)
	ours := newNonce()
	if _, err := io.ReadFull(conn, theirs); err != nil {
		return err
	}

	proof, err := exchange(conn, slices.Concat(ours, g.proof(stream, "caller", theirs, ours)), sha256.Size)
	if err == nil && !hmac.Equal(proof, g.proof(stream, "listener", theirs, ours)) {
		return ErrWrongCredentials
	}
	return err
}

// Accept runs the handshake on a connection from a peer, and logs a rejection. The caller sets the deadline, and g
// must not be nil. If allowUnauthenticatedNodes admits a peer without the handshake, Accept returns the bytes that
// it has read, with which the peer's stream begins.
func (g *NodeGate) Accept(conn net.Conn, stream Stream) (head []byte, err error) {
	remote, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	defer g.addPending(conn, remote.Addr())()

	head = make([]byte, len(hello))
	n, err := io.ReadAtLeast(conn, head, len(helloMagic))
	switch {
	case err != nil:
		return nil, err
	case !IsHello(head) && g.requires(stream):
		return nil, g.logRejection(remote.Addr(), ErrUnauthenticated)
	case !IsHello(head):
		return head[:n], nil
	}

	if _, err := io.ReadFull(conn, head[n:]); err != nil {
		return nil, err
	}

	ours := newNonce()
	in, err := exchange(conn, append([]byte(challengeMagic), ours...), nonceSize+sha256.Size)
	if err != nil {
		return nil, err
	}

	theirs := in[:nonceSize]
	proof := in[nonceSize:]
	if !hmac.Equal(proof, g.proof(stream, "caller", ours, theirs)) {
		defer conn.Write(make([]byte, sha256.Size)) //nolint:errcheck // it only explains the rejection
		return nil, g.logRejection(remote.Addr(), ErrWrongCredentials)
	}

	_, err = conn.Write(g.proof(stream, "listener", ours, theirs))
	return nil, err
}

// pendingConn is a connection in the handshake.
type pendingConn struct {
	conn net.Conn
	host netip.Addr
}

// addPending counts a connection until remove is called. At maxPending it closes the oldest connection of the host
// that has the most, so that strangers who keep connections open cannot lock a node out.
func (g *NodeGate) addPending(conn net.Conn, host netip.Addr) (remove func()) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if len(g.pending) >= maxPending {
		counts := map[netip.Addr]int{}
		most := 0
		for _, p := range g.pending {
			counts[p.host]++
			most = max(most, counts[p.host])
		}

		i := slices.IndexFunc(g.pending, func(p pendingConn) bool { return counts[p.host] == most })
		g.pending[i].conn.Close() //nolint:errcheck // its Accept sees the error
		g.pending = slices.Delete(g.pending, i, i+1)
	}

	g.pending = append(g.pending, pendingConn{conn, host})
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pending = slices.DeleteFunc(g.pending, func(p pendingConn) bool { return p.conn == conn })
	}
}
