package chaos

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"rmqbench/profiles/faults"
)

// Relay forwards TCP connections between the network namespaces of sandboxes and the host, where
// the clients are. In each namespace it listens on the ports of the nodes in all others, so every
// address is the same as without it. It knows both ends of each connection, so a link can fail in
// one direction only.
//
// Packets are dropped by filters on the relay's sockets. The kernels at both ends therefore see
// what they would on a real network: missing acknowledgements, retransmissions, and connection
// attempts that time out.
type Relay struct {
	ends    []*Sandbox     // the first is nil, for the host
	dialing sync.WaitGroup // connections that still use the thread of a sandbox

	mu        sync.Mutex
	links     map[direction]*link
	listeners map[listenerKey]*net.TCPListener
	conns     map[*relayedConn]struct{}
	closed    bool
}

type direction struct{ from, to *Sandbox }

func (d direction) reverse() direction { return direction{d.to, d.from} }

// listenerKey identifies the listener in namespace from that stands for a port in namespace to.
type listenerKey struct {
	direction
	port int
}

// link is the state of one direction.
type link struct {
	faults []*faults.Fault // guarded by Relay.mu
	delay  delay
}

// lossShare returns the share of packets that all faults of the link together drop.
func (l *link) lossShare() float64 {
	passed := 1.
	for _, f := range l.faults {
		if f.Action == faults.Partition {
			return 1
		}
		passed *= 1 - f.Share
	}
	return 1 - passed
}

// relayedConn is a connection that was opened in its direction.
type relayedConn struct {
	direction
	client, server *net.TCPConn
}

// NewRelay connects sandboxes that have network namespaces. All ports are closed at first.
func NewRelay(nodes []*Sandbox) *Relay {
	r := &Relay{
		ends:      append([]*Sandbox{nil}, nodes...),
		links:     map[direction]*link{},
		listeners: map[listenerKey]*net.TCPListener{},
		conns:     map[*relayedConn]struct{}{},
	}

	for _, from := range r.ends {
		for _, to := range r.ends {
			r.links[direction{from, to}] = new(link)
		}
	}

	return r
}

// IsListening reports whether a node listens on a port of its own namespace. It is false once the relay is closed.
func (r *Relay) IsListening(node *Sandbox, port int) (bool, error) {
	if !r.beginDial() {
		return false, nil
	}

	defer r.dialing.Done()
	return node.isListening(port)
}

// SetPortOpen makes a port of a node reachable from all other namespaces, or closes it. The caller
// must close it while the node does not listen, so that connections are refused and not accepted.
func (r *Relay) SetPortOpen(node *Sandbox, port int, open bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, from := range r.ends {
		key := listenerKey{direction{from, node}, port}
		l := r.listeners[key]
		isOpen := l != nil
		switch {
		case from == node: // the node itself listens there
		case isOpen == open, open && r.closed:
		case !open:
			_ = l.Close()
			delete(r.listeners, key)
		default:
			l, err := from.listen(port)
			if err != nil {
				return err
			}
			r.listeners[key] = l.(*net.TCPListener)
			r.filterListener(key)
			go r.acceptConns(key, r.listeners[key])
		}
	}

	return nil
}

func (s *Sandbox) listen(port int) (l net.Listener, err error) {
	var c net.ListenConfig
	c.SetMultipathTCP(false) // such sockets take no packet filter
	s.Do(func() { l, err = c.Listen(context.Background(), "tcp4", "127.0.0.1:"+strconv.Itoa(port)) })
	return l, err
}

// filterListener applies the loss of both directions, because a handshake needs both. The caller
// holds mu.
func (r *Relay) filterListener(key listenerKey) {
	passesBoth := (1 - r.links[key.direction].lossShare()) * (1 - r.links[key.reverse()].lossShare())
	setPacketLoss(r.listeners[key], 1-passesBoth)
}

// filterConn applies the loss of each direction to the socket that receives it. The caller holds mu.
func (r *Relay) filterConn(c *relayedConn) {
	setPacketLoss(c.client, r.links[c.direction].lossShare())
	setPacketLoss(c.server, r.links[c.reverse()].lossShare())
}

func (r *Relay) acceptConns(key listenerKey, l *net.TCPListener) {
	for {
		client, err := l.AcceptTCP()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(time.Millisecond) // probably out of file descriptors for a moment
		case r.beginDial():
			go r.relayConn(key, client)
		default:
			resetConns(client)
		}
	}
}

// beginDial adds to dialing, unless the relay is closed.
func (r *Relay) beginDial() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.dialing.Add(1)
	}
	return !r.closed
}

// relayConn connects to the node and forwards data until both directions have ended.
func (r *Relay) relayConn(key listenerKey, client *net.TCPConn) {
	server, err := key.to.dial(key.port)
	r.dialing.Done()
	if err != nil {
		resetConns(client)
		return
	}

	c := &relayedConn{key.direction, client, server}

	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		resetConns(client, server)
		return
	}

	r.conns[c] = struct{}{}
	r.filterConn(c)
	r.mu.Unlock()

	var both sync.WaitGroup
	both.Go(func() { r.links[c.direction].forward(server, client) })
	both.Go(func() { r.links[c.reverse()].forward(client, server) })
	both.Wait()
	_ = client.Close()
	_ = server.Close()

	r.mu.Lock()
	delete(r.conns, c)
	r.mu.Unlock()
}

// resetConns closes connections with RST, like a process that dies with unread data.
func resetConns(conns ...*net.TCPConn) {
	for _, c := range conns {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}

// delayedChunk is data in transit on a slow link.
type delayedChunk struct {
	data     []byte
	received time.Time
	delay    time.Duration // of the link at that time
}

// maxDelayedChunks bounds the data in transit on one connection. A chunk has at most 64 KiB.
const maxDelayedChunks = 1024

// forward copies from src to dst until src ends. Once the link has been slow, all further data goes
// through a queue, so that it stays in order.
func (l *link) forward(dst, src *net.TCPConn) {
	buf := make([]byte, 64<<10)
	var queue chan delayedChunk
	var delivering sync.WaitGroup
	for {
		n, err := src.Read(buf)
		delay := l.delay.current()
		if n > 0 && queue == nil && delay > 0 {
			queue = make(chan delayedChunk, maxDelayedChunks)
			delivering.Go(func() { l.deliverDelayed(dst, src, queue) })
		}

		if n > 0 && queue != nil {
			queue <- delayedChunk{bytes.Clone(buf[:n]), time.Now(), delay}
		} else if n > 0 {
			if _, err := dst.Write(buf[:n]); err != nil {
				resetConns(src, dst)
				return
			}
		}

		if err == nil {
			continue
		}

		// The end of the stream must not overtake the data that is still in transit.
		if queue != nil {
			close(queue)
			delivering.Wait()
		}
		if errors.Is(err, syscall.ECONNRESET) {
			resetConns(src, dst)
		}

		_ = dst.CloseWrite()
		return
	}
}

func (l *link) deliverDelayed(dst, src *net.TCPConn, queue <-chan delayedChunk) {
	var err error
	for chunk := range queue {
		if err != nil {
			continue // drain, so that forward does not block
		}
		l.delay.wait(chunk.received, chunk.delay)
		if _, err = dst.Write(chunk.data); err != nil {
			resetConns(src, dst)
		}
	}
}

// Inject applies a partition, delay or loss to existing and new connections between a node and its
// peers, and returns the function that ends the fault. A nil peer stands for the clients. Without
// peers, all links of the node are affected.
func (r *Relay) Inject(f faults.Fault, node *Sandbox, peers []*Sandbox) (undo func()) {
	if len(peers) == 0 {
		peers = r.ends
	}

	var affected []direction
	for _, peer := range peers {
		if f.Way != faults.In {
			affected = append(affected, direction{node, peer})
		}
		if f.Way != faults.Out {
			affected = append(affected, direction{peer, node})
		}
	}

	r.updateLinks(affected, func(l *link) {
		l.faults = append(l.faults, &f)
		l.delay.add(f.By)
	})

	return func() {
		r.updateLinks(affected, func(l *link) {
			l.faults = slices.DeleteFunc(l.faults, func(other *faults.Fault) bool { return other == &f })
			l.delay.add(-f.By)
		})
	}
}

func (r *Relay) updateLinks(affected []direction, update func(*link)) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, d := range affected {
		update(r.links[d])
	}

	for c := range r.conns {
		if slices.Contains(affected, c.direction) || slices.Contains(affected, c.reverse()) {
			r.filterConn(c)
		}
	}

	for key := range r.listeners {
		r.filterListener(key)
	}
}

// Close resets all connections. When it returns, the sandboxes may be closed.
func (r *Relay) Close() {
	defer r.dialing.Wait()

	r.mu.Lock()
	defer r.mu.Unlock()

	r.closed = true

	for _, l := range r.listeners {
		_ = l.Close()
	}

	for c := range r.conns {
		resetConns(c.client, c.server)
	}
}
