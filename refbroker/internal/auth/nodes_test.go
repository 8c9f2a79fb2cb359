package auth

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/protocol"
)

func nodeGate(t testing.TB, secret string, allow bool, log io.Writer) *NodeGate {
	t.Helper()

	settings := NodeSettings{
		InnerClient: fmt.Sprintf(`{"accessKey":"node","secretKey":%q}`, secret), AllowUnauthenticatedNodes: allow,
	}
	g, err := NewNodeGate(settings, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}

	return g
}

// Only a fresh, bound signature with the node's own credentials passes, and rejections share a log line.
func TestNodeGateCheck(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := nodeGate(t, "secret", false, &log)

		sign := func(name, secret string, bound bool) *protocol.Command {
			c := protocol.Credentials{AccessKey: name, SecretKey: secret, Bound: bound}
			return new(c.Sign(protocol.Command{Code: protocol.CodeBrokerHeartbeat}))
		}

		otherCode := sign("node", "secret", true)
		otherCode.Code = protocol.CodeUnregisterBroker

		for name, cmd := range map[string]*protocol.Command{
			"unsigned": {}, "plain": sign("node", "secret", false), "wrong secret": sign("node", "guess", true),
			"other user": sign("root", "secret", true), "other code": otherCode,
		} {
			if err := g.Check(cmd, here); !errors.Is(err, errNotNodeSignature) {
				t.Errorf("%s: %v", name, err)
			}
			must(t, nodeGate(t, "secret", true, io.Discard).Check(cmd, here), (*NodeGate)(nil).Check(cmd, here))
		}

		if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "=true on the receiver") {
			t.Errorf("log: %s", text)
		}

		good := sign("node", "secret", true)
		must(t, g.Check(good, here))
		time.Sleep(maxClockSkew + time.Second)
		if err := g.Check(good, here); !errors.Is(err, errExpiredSignature) {
			t.Errorf("an old signature: %v", err)
		}
	})
}

// recordingConn keeps what is written to it.
type recordingConn struct {
	net.Conn
	sent bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.sent.Write(b)
	return c.Conn.Write(b)
}

// scriptedConn is a peer that sends fixed bytes.
type scriptedConn struct {
	net.Conn
	in     io.Reader
	closed bool
}

func (c *scriptedConn) Read(b []byte) (int, error)  { return c.in.Read(b) }
func (c *scriptedConn) Write(b []byte) (int, error) { return len(b), nil }
func (c *scriptedConn) RemoteAddr() net.Addr        { return &net.TCPAddr{IP: here.AsSlice(), Port: 1} }
func (c *scriptedConn) Close() error {
	c.closed = true
	return nil
}

// shakeHands returns the errors of the caller and of the listener, and what each of them has sent.
func shakeHands(caller, listener *NodeGate, dialed, accepted Stream) (errs [2]error, sent [2][]byte) {
	a, b := net.Pipe()
	ends := [2]*recordingConn{{Conn: a}, {Conn: b}}
	done := make(chan error)
	go func() { done <- caller.Connect(ends[0], dialed) }()
	_, errs[1] = listener.Accept(ends[1], accepted)
	errs[0] = <-done
	return errs, [2][]byte{ends[0].sent.Bytes(), ends[1].sent.Bytes()}
}

func TestHandshake(t *testing.T) {
	t.Parallel()

	strict := nodeGate(t, "secret", false, io.Discard)
	lenient := nodeGate(t, "secret", true, io.Discard)
	other := nodeGate(t, "other", true, io.Discard)
	for name, tt := range map[string]struct {
		caller, listener *NodeGate
		dialed, accepted Stream
		want             error
	}{
		"same credentials":        {strict, strict, Replication, Replication, nil},
		"lenient listener":        {strict, lenient, Replication, Replication, nil},
		"Raft is never lenient":   {lenient, lenient, Raft, Raft, nil},
		"other credentials":       {strict, other, Replication, Replication, ErrWrongCredentials},
		"relayed to another port": {strict, strict, Replication, Raft, ErrWrongCredentials},
	} {
		if errs, _ := shakeHands(tt.caller, tt.listener, tt.dialed, tt.accepted); errs != [2]error{tt.want, tt.want} {
			t.Errorf("%s: %v, want %v", name, errs, tt.want)
		}
	}

	const report = "\x00\x00\x00\x00\x00\x00\x00\x07"
	if head, err := lenient.Accept(&scriptedConn{in: strings.NewReader(report)}, Replication); err != nil || string(head) != report {
		t.Errorf("a Java slave: %q, %v", head, err)
	}
	if _, err := lenient.Accept(&scriptedConn{in: strings.NewReader(report)}, Raft); !errors.Is(err, ErrUnauthenticated) {
		t.Errorf("Raft without the handshake: %v", err)
	}
}

// FuzzHandshake checks that no fixed bytes pass either end, not even those of an earlier handshake.
func FuzzHandshake(f *testing.F) {
	g := nodeGate(f, "secret", false, io.Discard)
	_, sent := shakeHands(g, g, Raft, Raft)
	for _, seed := range [][]byte{sent[0], sent[1], []byte(hello), []byte(challengeMagic), make([]byte, 200)} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := g.Accept(&scriptedConn{in: bytes.NewReader(b)}, Raft); err == nil {
			t.Error("the listener accepts it")
		}
		if g.Connect(&scriptedConn{in: bytes.NewReader(b)}, Raft) == nil {
			t.Error("the caller accepts it")
		}
	})
}

// A host that opens connections without end loses its own oldest ones, and not that of another host.
func TestPendingConnections(t *testing.T) {
	t.Parallel()

	g := nodeGate(t, "secret", false, io.Discard)
	slave := &scriptedConn{}
	g.addPending(slave, here)

	flood := make([]scriptedConn, maxPending+10)
	for i := range flood {
		g.addPending(&flood[i], here.Next())
	}

	if slave.closed || !flood[10].closed || flood[11].closed || len(g.pending) != maxPending {
		t.Errorf("the slave is closed: %t; %d are pending", slave.closed, len(g.pending))
	}
}
