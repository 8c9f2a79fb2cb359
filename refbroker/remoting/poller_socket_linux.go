//go:build linux && !portable

package remoting

import (
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	socketEvents = unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET
	maxIovecs    = 1024 // IOV_MAX
)

// polledSocket is a non-blocking TCP socket that only a poller watches. If Go's network poller watched it too, every
// packet would wake a thread of the runtime. It allows one reader and one writer at a time; the reader closes it.
//
// It reads and writes with package syscall, as a net.Conn does. Only then does the race detector know that a write
// happens before the read of a peer in the same process.
type polledSocket struct {
	net.Conn // closed; it provides the addresses

	poller      *poller
	conn        *Conn
	fd          int
	interrupted atomic.Bool
	readable    chan struct{}
	writable    chan struct{}
	returned    chan error // ends lend

	idle       bool // lent, and in no round; guarded by poller.mu
	unfinished bool // the poller has read a batch, and it or its follow-up is still to do; reader only

	writeMu sync.Mutex // held during a system call that writes, so that Close does not free fd meanwhile
	iovecs  []unix.Iovec
}

// newPolledSocket takes over the socket of tcp. After an error tcp is unchanged.
func newPolledSocket(p *poller, c *Conn, tcp *net.TCPConn) (*polledSocket, error) {
	s := &polledSocket{
		Conn:     tcp,
		poller:   p,
		conn:     c,
		readable: make(chan struct{}, 1),
		writable: make(chan struct{}, 1),
		returned: make(chan error, 1),
	}

	var dupErr error
	err := c.raw.Control(func(fd uintptr) { s.fd, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	if err = cmp.Or(err, os.NewSyscallError("fcntl", dupErr)); err != nil {
		return nil, err
	}

	p.mu.Lock()
	p.sockets[int32(s.fd)] = s
	p.mu.Unlock()

	if err := p.control(unix.EPOLL_CTL_ADD, s.fd, socketEvents); err != nil {
		_ = s.Close() // a duplicate
		return nil, err
	}

	_ = tcp.Close() // the socket stays open
	return s, nil
}

func (s *polledSocket) lend() error {
	s.poller.mu.Lock()
	s.idle = true
	s.unfinished = false

	// Under the lock, so that the poller gives the socket back either way.
	if err := s.rearm(); err != nil {
		s.giveBack(err)
	}
	s.poller.mu.Unlock()
	return <-s.returned
}

// rearm makes epoll report the socket again if it is ready now.
func (s *polledSocket) rearm() error { return s.poller.control(unix.EPOLL_CTL_MOD, s.fd, socketEvents) }

// giveBack makes the connection's goroutine the reader again. The caller holds poller.mu.
func (s *polledSocket) giveBack(err error) {
	s.idle = false
	s.returned <- err
}

// serve takes the socket's next step in a round: it reads, finishes the batch that it has read, or runs the follow-up.
func (s *polledSocket) serve() error {
	if s.unfinished && len(s.conn.batch) == 0 {
		s.unfinished = false
		s.conn.runFollowUp()
		return nil
	}

	if !s.unfinished {
		n, more, err := s.conn.readAvailable()
		if more {
			err = s.rearm()
		}
		s.unfinished = n < shareBelow && len(s.conn.batch) > 0
		if s.unfinished || err != nil {
			return err
		}
	}

	s.conn.finishPolled()
	s.unfinished = s.conn.followUp != nil
	return nil
}

func (s *polledSocket) releasePoller() {
	s.poller.mu.Lock()
	defer s.poller.mu.Unlock()
	if s.poller.current == s {
		s.poller.replace()
	}
}

func (s *polledSocket) tryRead(p []byte) (int, error) {
	if s.interrupted.Load() {
		return 0, net.ErrClosed
	}
	n, err := syscall.Read(s.fd, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return socketResult("read", n, err)
}

// socketResult converts the result of a system call on a non-blocking socket, which signals do not interrupt.
func socketResult(call string, n int, err error) (int, error) {
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, unix.EAGAIN):
		return 0, nil
	}
	return 0, os.NewSyscallError(call, err)
}

func (s *polledSocket) Read(p []byte) (int, error) {
	for {
		if n, err := s.tryRead(p); n > 0 || err != nil {
			return n, err
		}
		<-s.readable
	}
}

func (s *polledSocket) tryWrite(p []byte) (int, error) { return s.tryWriteVector(net.Buffers{p}) }

func (s *polledSocket) tryWriteVector(v net.Buffers) (int, error) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()

	if s.interrupted.Load() {
		return 0, net.ErrClosed
	}
	if len(v) == 1 {
		n, err := syscall.Write(s.fd, v[0])
		return socketResult("write", n, err)
	}

	s.iovecs = s.iovecs[:0]
	for i, b := range v[:min(len(v), maxIovecs)] {
		s.iovecs = append(s.iovecs, unix.Iovec{Base: unsafe.SliceData(b)})
		s.iovecs[i].SetLen(len(b))
	}

	defer clear(s.iovecs)

	n, _, errno := unix.Syscall(unix.SYS_WRITEV, uintptr(s.fd), uintptr(unsafe.Pointer(&s.iovecs[0])), uintptr(len(s.iovecs)))
	if errno != 0 {
		return socketResult("writev", 0, errno)
	}
	return int(n), nil
}

// writeVector writes all of v, and modifies its elements.
func (s *polledSocket) writeVector(v net.Buffers) error {
	for n := 0; ; {
		for len(v) > 0 && n >= len(v[0]) {
			n -= len(v[0])
			v[0], v = nil, v[1:]
		}

		if len(v) == 0 {
			return nil
		}

		v[0] = v[0][n:]
		var err error
		if n, err = s.tryWriteVector(v); err != nil {
			return err
		}
		if n == 0 {
			<-s.writable
		}
	}
}

func (s *polledSocket) Write(p []byte) (int, error) {
	if err := s.writeVector(net.Buffers{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// SetDeadline ends all reads and writes, whatever the time, since Conn uses it for nothing else. The event of the
// shutdown wakes the reader.
func (s *polledSocket) SetDeadline(time.Time) error {
	s.interrupted.Store(true)
	return os.NewSyscallError("shutdown", unix.Shutdown(s.fd, unix.SHUT_RDWR))
}

func (s *polledSocket) Close() error {
	s.poller.mu.Lock()
	delete(s.poller.sockets, int32(s.fd))
	s.poller.mu.Unlock()
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.interrupted.Store(true)
	close(s.writable) // the poller no longer finds the socket
	return os.NewSyscallError("close", unix.Close(s.fd))
}
