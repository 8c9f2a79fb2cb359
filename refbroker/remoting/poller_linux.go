//go:build linux && !portable

package remoting

import (
	"encoding/binary"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/refbroker/internal/task"
)

const (
	roundConns = 64                    // the most connections in one round
	stallCheck = 10 * time.Millisecond // a round that two successive checks find running is blocked
	// shareBelow is the number of bytes read from which a batch is finished at once. A write of that size gains little
	// from being shared, and its data is still in the CPU's cache.
	shareBelow = 16 << 10
	// yieldInterval is less than the 10 ms after which the runtime takes the P from a goroutine that has not yielded.
	// Each time it does, its monitor thread goes back to waking up every 20 µs.
	yieldInterval = 7 * time.Millisecond
)

// pollerGroup is the pollers of a server. They start when they get their first connection.
type pollerGroup struct {
	limit int // of pollers

	mu      sync.Mutex
	pollers []*poller
	adopted int
}

// adopt gives a poller the socket of c, and closes tcp. After an error tcp is unchanged.
func (g *pollerGroup) adopt(c *Conn, tcp *net.TCPConn) (polledConn, error) {
	p, err := g.next()
	if err != nil {
		return nil, err
	}

	s, err := newPolledSocket(p, c, tcp)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (g *pollerGroup) next() (*poller, error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if len(g.pollers) < g.limit {
		p, err := newPoller()
		if err != nil {
			return nil, err
		}
		g.pollers = append(g.pollers, p)
	}

	g.adopted++
	return g.pollers[(g.adopted-1)%len(g.pollers)], nil
}

// close stops the pollers. Their connections must have ended.
func (g *pollerGroup) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.pollers {
		p.close()
	}
	g.pollers = nil
}

// poller is an event loop on an edge-triggered epoll instance; polled.go describes its purpose.
//
// A socket has one reader at a time. A lent socket is idle, in queue, or being served. Events for a socket that is not
// idle go to its channels. Only the goroutine that serves current may take the next socket from queue; replace resets
// current, which tells that goroutine to end.
type poller struct {
	epoll   int
	stop    int // an eventfd
	stopped chan struct{}

	mu      sync.Mutex
	sockets map[int32]*polledSocket // by descriptor
	queue   []*polledSocket         // of this round: those to be read, and behind them those to be finished
	head    int                     // of queue
	current *polledSocket

	watchdog        *time.Timer
	watching        bool
	rounds, checked int // how many have begun, now and at the last check
}

func newPoller() (*poller, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}

	p := &poller{epoll: epoll, stopped: make(chan struct{}), sockets: map[int32]*polledSocket{}}
	if p.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		_ = unix.Close(epoll) // never used
		return nil, os.NewSyscallError("eventfd", err)
	}
	if err := p.control(unix.EPOLL_CTL_ADD, p.stop, unix.EPOLLIN); err != nil {
		p.closeFiles()
		return nil, err
	}

	p.watchdog = time.AfterFunc(stallCheck, p.checkStall)
	go p.run()
	return p, nil
}

func (p *poller) control(op, fd int, events uint32) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.epoll, op, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)}))
}

func (p *poller) close() {
	_, _ = unix.Write(p.stop, binary.NativeEndian.AppendUint64(nil, 1)) // fails only if the counter overflows
	<-p.stopped
	p.watchdog.Stop()
	p.closeFiles()
}

func (p *poller) closeFiles() {
	_, _ = unix.Close(p.stop), unix.Close(p.epoll) // they hold no data
}

func (p *poller) run() {
	events := make([]unix.EpollEvent, roundConns)
	for yielded := time.Now(); ; {
		if time.Since(yielded) > yieldInterval {
			runtime.Gosched()
			yielded = time.Now()
		}

		n, err := unix.EpollWait(p.epoll, events, -1)
		if err == unix.EINTR {
			continue
		}
		if err != nil { // the other errors mean invalid arguments
			panic(os.NewSyscallError("epoll_wait", err))
		}
		if !p.runRound(events[:n]) {
			return
		}
	}
}

// runRound serves the sockets of some events. It returns false if the goroutine must end.
func (p *poller) runRound(events []unix.EpollEvent) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, e := range events {
		if int(e.Fd) == p.stop {
			close(p.stopped)
			return false
		}
		if s := p.sockets[e.Fd]; s != nil {
			p.deliver(s, e.Events)
		}
	}

	p.rounds++
	if !p.watching {
		p.watching = true
		p.checked = p.rounds
		p.watchdog.Reset(stallCheck)
	}

	for p.head < len(p.queue) {
		s := p.queue[p.head]
		p.head++
		p.current = s
		p.mu.Unlock()

		err := s.serve()

		p.mu.Lock()
		switch {
		case p.current != s:
			s.giveBack(err)
			return false
		case err != nil:
			s.giveBack(err)
		case s.unfinished:
			p.queue = append(p.queue, s)
		default:
			s.idle = true
		}
	}

	p.endRound()
	return true
}

// deliver passes the events of a socket on to whoever waits for them.
func (p *poller) deliver(s *polledSocket, events uint32) {
	const ended = unix.EPOLLRDHUP | unix.EPOLLHUP | unix.EPOLLERR
	if events&(unix.EPOLLOUT|ended) != 0 {
		task.Notify(s.writable)
	}

	switch {
	case events&(unix.EPOLLIN|ended) == 0:
	case !s.idle:
		task.Notify(s.readable)
	case events&ended != 0: // no further event will come, so the reader has to read up to the end
		s.giveBack(nil)
	default:
		s.idle = false
		p.queue = append(p.queue, s)
	}
}

func (p *poller) endRound() {
	clear(p.queue)
	p.queue = p.queue[:0]
	p.head = 0
	p.current = nil
}

// checkStall replaces a goroutine that is blocked in a round. It repeats for as long as there are new rounds.
func (p *poller) checkStall() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.rounds != p.checked {
		p.checked = p.rounds
		p.watchdog.Reset(stallCheck)
		return
	}

	p.watching = false
	if p.current != nil {
		p.replace()
	}
}

// replace ends the running round, and starts a new goroutine for the next ones. The caller holds mu.
func (p *poller) replace() {
	for _, s := range p.queue[p.head:] {
		s.giveBack(nil)
	}
	p.endRound()
	go p.run()
}
