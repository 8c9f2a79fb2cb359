// Package vnettest is an in-memory network that fails on purpose, for tests in a testing/synctest bubble.
//
// It models what a program can see of Linux's TCP. A connection delivers its bytes in order or fails, so a fault
// never loses bytes in the middle of a stream:
//   - Data that a blocked link has dropped is retransmitted with exponential backoff. It therefore arrives some time
//     after the link has healed, unless the sender has timed out by then.
//   - When a process ends, its kernel closes its connections. When a host loses power, its peers notice nothing
//     until they time out, or until the rebooted host resets the connection.
//   - The kernel of a stalled process still accepts connections and data, until its buffers are full.
//
// All randomness comes from one seed. All types are safe for concurrent use, except that a connection has one reader
// at a time.
package vnettest

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts, which are known by their IP addresses.
type Network struct {
	epoch   time.Time
	latency time.Duration
	stop    chan struct{}

	mu        sync.Mutex // guards the network and all its stacks, listeners and connections
	random    *rand.Rand
	links     map[[2]netip.Addr]*link
	off       map[netip.Addr]bool // hosts without power
	listeners []*listener
	conns     []*conn // the ends that a kernel still knows, oldest first
	lastPort  uint16
}

// link is one direction between two hosts.
type link struct {
	blocks int // faults in force
	delay  time.Duration
}

// instant is a time on the monotonic clock, which all hosts share, counted from the network's creation.
type instant = time.Duration

const never instant = math.MaxInt64

// New returns a network whose packets take latency on average. It must be closed with Close.
func New(seed uint64, latency time.Duration) *Network {
	n := &Network{
		epoch:   time.Now(),
		latency: latency,
		stop:    make(chan struct{}),
		random:  rand.New(rand.NewPCG(seed, 0)),
		links:   map[[2]netip.Addr]*link{},
		off:     map[netip.Addr]bool{},
	}

	go n.runTimers()
	return n
}

// Close stops the network's goroutine.
func (n *Network) Close() { close(n.stop) }

// runTimers retransmits and sends keepalive probes on behalf of all kernels.
func (n *Network) runTimers() {
	ticker := time.NewTicker(minRTO)
	defer ticker.Stop()

	for {
		select {
		case <-ticker.C:
		case <-n.stop:
			return
		}

		n.mu.Lock()
		now := n.now()
		n.conns = slices.DeleteFunc(n.conns, func(c *conn) bool { return c.err != nil && c.unackedSince == never })
		for _, c := range n.conns {
			c.runTimers(now)
		}
		n.mu.Unlock()
	}
}

func (n *Network) now() instant { return time.Since(n.epoch) }

func (n *Network) link(from, to netip.Addr) *link {
	key := [2]netip.Addr{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{}
	}
	return n.links[key]
}

// transit draws the time that a packet takes on a link.
func (n *Network) transit(l *link) time.Duration {
	return l.delay + time.Duration(float64(n.latency)*(1+n.random.ExpFloat64())/2)
}

// Block drops all packets from one host to another, until heal is called. Blocks of the same link may overlap.
func (n *Network) Block(from, to netip.Addr) (heal func()) {
	return n.impair(from, to, link{blocks: 1})
}

// Delay adds d to the latency from one host to another, until heal is called.
func (n *Network) Delay(from, to netip.Addr, d time.Duration) (heal func()) {
	return n.impair(from, to, link{delay: d})
}

func (n *Network) impair(from, to netip.Addr, by link) (heal func()) {
	add := func(sign int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		l := n.link(from, to)
		l.blocks += sign * by.blocks
		l.delay += time.Duration(sign) * by.delay
	}

	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// Reset breaks all connections between two hosts at both ends, as a firewall does. Data in flight is lost.
func (n *Network) Reset(a, b netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		hosts := [2]netip.Addr{c.local.Addr(), c.peer.local.Addr()}
		if hosts == [2]netip.Addr{a, b} || hosts == [2]netip.Addr{b, a} {
			c.abort(syscall.ECONNRESET)
		}
	}
}

// PowerOff silences a host until the next Attach. Its kernel forgets all connections without telling their peers.
func (n *Network) PowerOff(ip netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.off[ip] = true
	for _, c := range n.conns {
		if c.local.Addr() == ip {
			c.abort(syscall.ENETDOWN)
		}
	}
}
