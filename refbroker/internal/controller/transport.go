package controller

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/vnet"
)

// Controllers exchange Raft's messages on the port that brokers use, as in Java. Such a connection begins with
// a handshake, so that controllers of different groups notice it before they vote for each other:
//
//	bytes  field
//	    4  "RAFT"; frames of brokers begin with another byte
//	    2  length of what follows, big-endian
//	       handshake as JSON
//
// The response:
//
//	2  length of what follows, big-endian; 0: accepted
//	   the reason for a rejection, or hasLogResponse
//
// Controllers with credentials send authMagic in place of "RAFT", and run the handshake of auth.Raft after it.
const (
	magic     = "RAFT"
	authMagic = "RAFA"
)

// handshake is the first message on a connection between controllers.
type handshake struct {
	Group    string   `json:"group"`
	From     string   `json:"from"`
	To       string   `json:"to"`
	Peers    []string `json:"peers"` // sorted ids
	Token    string   `json:"token"` // of the process, to tell two controllers with the same id apart
	Addr     string   `json:"addr"`  // the caller's address in its own settings
	QueryLog bool     `json:"asks"`  // only query whether the peer's log is non-empty; see voteGuard
}

// hasLogResponse is the positive response to QueryLog. The negative one is empty.
const hasLogResponse = "yes"

var errRejected = errors.New("rejected by the other controller")

// handshakeTimeout is how long a caller may take for its handshake, unless raftStream.probeTimeout is longer.
const handshakeTimeout = 3 * time.Second

// raftStream makes and accepts the connections of Raft. It is a raft.StreamLayer whose addresses
// are the ids of controllers, because their real addresses may change with the settings.
type raftStream struct {
	group        atomic.Pointer[group]
	network      vnet.Network
	gate         *auth.NodeGate // nil without credentials
	token        string
	log          *slog.Logger
	hasLog       func() bool // whether this controller's log has more than its first entry
	probeTimeout time.Duration
	accepted     chan net.Conn
	stop         chan struct{}

	mu     sync.Mutex
	closed bool
	conns  map[net.Conn]struct{} // to be closed with the stream, because Raft leaves its connections open
	warned map[string]bool       // the warnings that were logged
}

func newRaftStream(
	network vnet.Network, g *group, gate *auth.NodeGate, token string, log *slog.Logger, hasLog func() bool,
) *raftStream {
	s := &raftStream{
		network:      network,
		gate:         gate,
		token:        token,
		log:          log,
		hasLog:       hasLog,
		probeTimeout: probeTimeout,
		accepted:     make(chan net.Conn),
		stop:         make(chan struct{}),
		conns:        map[net.Conn]struct{}{},
		warned:       map[string]bool{},
	}

	s.group.Store(g)
	return s
}

func (s *raftStream) self() string { return s.group.Load().self.id }

// idAddr is an id as an address.
type idAddr string

// Network implements net.Addr.
func (a idAddr) Network() string { return "controller" }

// String implements net.Addr.
func (a idAddr) String() string { return string(a) }

// Addr returns this controller's id.
func (s *raftStream) Addr() net.Addr { return idAddr(s.self()) }

// Accept returns the next connection whose handshake was accepted.
func (s *raftStream) Accept() (net.Conn, error) {
	select {
	case nc := <-s.accepted:
		return nc, nil
	case <-s.stop:
		return nil, net.ErrClosed
	}
}

// Close ends Accept and all connections.
func (s *raftStream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.closed {
		close(s.stop)
	}

	s.closed = true

	for nc := range s.conns {
		nc.Close() //nolint:errcheck // no data is pending
	}

	clear(s.conns)
	return nil
}

// track makes Close close nc too. It returns false if Close was already called.
func (s *raftStream) track(nc net.Conn) (net.Conn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, false
	}
	s.conns[nc] = struct{}{}
	return &trackedConn{nc, s}, true
}

// trackedConn is a connection that is closed with its stream.
type trackedConn struct {
	net.Conn
	stream *raftStream
}

// Close implements net.Conn.
func (k *trackedConn) Close() error {
	k.stream.mu.Lock()
	delete(k.stream.conns, k.Conn)
	k.stream.mu.Unlock()
	return k.Conn.Close()
}

// Dial connects to the controller with an id.
func (s *raftStream) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	g := s.group.Load()
	p, ok := g.find(string(id))
	if !ok {
		return nil, fmt.Errorf("controller %s has no address in the settings", id)
	}

	nc, resp, err := s.dialAndHandshake(p.raft, s.newHandshake(p.id), timeout)
	if err != nil {
		return nil, fmt.Errorf("controller %s at %s: %w", p.id, p.raft, err)
	}

	if resp != "" {
		err = fmt.Errorf("controller %s at %s: %w: %s", p.id, p.raft, errRejected, resp)
		s.warnOnce(err.Error())
		return nil, errors.Join(err, nc.Close())
	}

	return nc, nil
}

func (s *raftStream) newHandshake(to string) handshake {
	g := s.group.Load()
	return handshake{Group: g.name, From: g.self.id, To: to, Peers: g.ids(), Token: s.token, Addr: g.self.raft}
}

// dialAndHandshake returns a new connection to addr, and the peer's response to the handshake.
func (s *raftStream) dialAndHandshake(addr string, g handshake, timeout time.Duration) (nc net.Conn, resp string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	socket, err := s.network.Dial(ctx, addr)
	if err != nil {
		return nil, "", err
	}

	nc, ok := s.track(socket)
	if !ok {
		return nil, "", errors.Join(net.ErrClosed, socket.Close())
	}

	if resp, err = s.sendHandshake(nc, &g, timeout); err != nil {
		// Unlike errRejected, this does not stop a start, so credentials can be changed one controller at a time.
		if errors.As(err, new(auth.Error)) {
			s.warnOnce(fmt.Sprintf("controller at %s: %v", addr, err))
		}
		return nil, "", errors.Join(err, nc.Close())
	}

	return nc, resp, nil
}

const maxWarnings = 64

// warnOnce logs a configuration problem that the user has to fix.
func (s *raftStream) warnOnce(text string) {
	s.mu.Lock()
	again := s.warned[text]
	if len(s.warned) >= maxWarnings { // texts quote what callers have sent
		clear(s.warned)
	}

	s.warned[text] = true
	s.mu.Unlock()

	if !again {
		s.log.Warn("controller settings do not match", "reason", text)
	}
}

func (s *raftStream) sendHandshake(nc net.Conn, g *handshake, timeout time.Duration) (resp string, err error) {
	text, err := json.Marshal(g)
	if err != nil {
		return "", err
	}
	if err := nc.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}

	start := []byte(magic)
	if s.gate != nil {
		if _, err := io.WriteString(nc, authMagic); err != nil {
			return "", err
		}
		if err := s.gate.Connect(nc, auth.Raft); err != nil {
			return "", err
		}
		start = nil
	}

	if _, err := nc.Write(appendText(start, text)); err != nil {
		return "", err
	}

	text, err = readText(nc)
	if err != nil {
		return "", fmt.Errorf("it does not respond like a refbroker controller: %w", err)
	}
	return string(text), nc.SetDeadline(time.Time{})
}

func appendText(dst, text []byte) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(text))), text...)
}

func readText(r io.Reader) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	text := make([]byte, binary.BigEndian.Uint16(size[:]))
	_, err := io.ReadFull(r, text)
	return text, err
}

// handleConn responds to the handshake on a connection, and passes it to Accept if it is accepted.
func (s *raftStream) handleConn(socket net.Conn) {
	nc, ok := s.track(socket)
	if !ok {
		socket.Close() //nolint:errcheck // it came too late
		return
	}
	if err := s.acceptHandshake(nc); err != nil {
		nc.Close() //nolint:errcheck // it is of no use
		return
	}

	select {
	case s.accepted <- nc:
	case <-s.stop:
		nc.Close() //nolint:errcheck // nobody uses it
	}
}

func (s *raftStream) acceptHandshake(nc net.Conn) error {
	if err := nc.SetDeadline(time.Now().Add(max(handshakeTimeout, s.probeTimeout))); err != nil {
		return err
	}
	if err := s.authenticate(nc); err != nil {
		return err
	}

	text, err := readText(nc)
	if err != nil {
		return err
	}

	var g handshake
	if err := json.Unmarshal(text, &g); err != nil {
		return err
	}

	reason := s.checkHandshake(&g)
	if reason == "" && g.QueryLog && s.hasLog() {
		reason = hasLogResponse
	} else if reason == "" && !g.QueryLog {
		reason = s.checkDuplicateID(&g)
	}

	if _, err := nc.Write(appendText(nil, []byte(reason))); err != nil || reason != "" {
		return errors.Join(err, errRejected)
	}
	return nc.SetDeadline(time.Time{})
}

// authenticate reads a connection's magic and, if this controller has credentials, verifies that the caller has them too.
func (s *raftStream) authenticate(nc net.Conn) error {
	start := make([]byte, len(magic))
	if _, err := io.ReadFull(nc, start); err != nil {
		return err
	}

	var reason string
	switch {
	case string(start) == magic && s.gate == nil:
		return nil
	case string(start) == authMagic && s.gate != nil:
		_, err := s.gate.Accept(nc, auth.Raft)
		return err
	case string(start) == magic || string(start) == authMagic:
		reason = "only one of two controllers has innerClientAuthenticationCredentials: set the same ones on all nodes"
	default:
		return fmt.Errorf("handshake begins with %q", start)
	}

	host, _, _ := net.SplitHostPort(nc.RemoteAddr().String())
	s.warnOnce("caller at " + host + ": " + reason)
	_, err := nc.Write(appendText(nil, []byte(reason)))
	if err == nil {
		_, err = io.CopyN(io.Discard, nc, math.MaxUint16) // until the caller closes: a reset could discard the reason
	}

	return errors.Join(err, errRejected)
}

// checkHandshake returns why a caller does not belong to the group, or "" if it does.
func (s *raftStream) checkHandshake(g *handshake) string {
	own := s.group.Load()
	self := s.self()
	switch {
	case g.Group != own.name:
		return fmt.Sprintf("its group is %q, not %q", own.name, g.Group)
	case g.To != self:
		return fmt.Sprintf("it is controller %s, not %s", self, g.To)
	case !slices.Equal(g.Peers, own.ids()):
		return fmt.Sprintf("its settings name the controllers %v, not %v", own.ids(), g.Peers)
	case g.From == self && g.Token != s.token:
		return alreadyRunning(self)
	}

	return ""
}

// alreadyRunning is a controller's response to another one with the same id.
func alreadyRunning(id string) string { return "controller " + id + " runs already" }

// lookUp returns a peer's response to a handshake. Its timeout is short, because another controller may be
// waiting for the response to its own handshake meanwhile.
func (s *raftStream) lookUp(addr string, g handshake) (string, error) {
	nc, resp, err := s.dialAndHandshake(addr, g, s.probeTimeout/2)
	if err == nil {
		nc.Close() //nolint:errcheck // only the handshake was needed
	}
	return resp, err
}

// checkDuplicateID returns the reason for a rejection if another controller has the caller's id, else "". That is
// possible if the caller's address is not the one in the settings here. The handshake is then forwarded to the
// configured address: the controller there can tell whether it is the caller itself, on a machine with two names.
func (s *raftStream) checkDuplicateID(g *handshake) string {
	own := s.group.Load()
	has, _ := own.find(g.From)
	if g.From == own.self.id || g.Addr == "" || g.Addr == has.raft {
		return ""
	}

	forward := *g
	forward.To = g.From

	resp, err := s.lookUp(has.raft, forward)
	switch {
	case err == nil && resp == "":
		return ""
	case resp == alreadyRunning(g.From):
		return fmt.Sprintf("%s, at %s and not at %s", resp, has.raft, g.Addr)
	}

	s.warnOnce(fmt.Sprintf(
		"controller %s says that it is at %s, the settings here have it at %s, where it does not respond: correct them",
		g.From, g.Addr, has.raft))
	return ""
}

// peerLogs is what other controllers have said about their logs.
type peerLogs struct {
	nonEmpty bool // at least one has entries
	unknown  bool // at least one did not respond
}

// queryPeerLogs queries the other controllers, except the one with an id.
func (s *raftStream) queryPeerLogs(except string) (logs peerLogs) {
	g := s.group.Load()
	var mu sync.Mutex
	var queries sync.WaitGroup
	for _, p := range g.peers {
		if p.id == except || p.id == g.self.id {
			continue
		}

		queries.Go(func() {
			query := s.newHandshake(p.id)
			query.QueryLog = true
			resp, err := s.lookUp(p.raft, query)
			mu.Lock()
			defer mu.Unlock()
			logs.nonEmpty = logs.nonEmpty || resp == hasLogResponse
			logs.unknown = logs.unknown || err != nil
		})
	}

	queries.Wait()
	return logs
}

// probe checks that the other controllers accept this one. It ignores those that do not respond, because they
// will check this one when they start.
func (s *raftStream) probe() error {
	peers := s.group.Load().peers
	errs := make([]error, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			nc, err := s.Dial(raft.ServerAddress(p.id), s.probeTimeout)
			if err == nil {
				err = nc.Close()
			}
			if errors.Is(err, errRejected) {
				errs[i] = err
			}
		})
	}

	wg.Wait()
	return cmp.Or(errs...) // one is enough to act on
}
