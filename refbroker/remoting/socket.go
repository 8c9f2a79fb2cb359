package remoting

import (
	"os"
	"syscall"
)

// socketCall reads or writes a socket without waiting for it. It serves one goroutine at a time.
type socketCall struct {
	op      func(fd int, p []byte) (int, error)
	buf     []byte
	n       int
	err     error
	attempt func(fd uintptr) bool // cached, because a method value allocates
}

// read returns the bytes that have already arrived. At the end of the stream there are none, and no error.
func (c *socketCall) read(raw syscall.RawConn, p []byte) (int, error) {
	c.prepare(syscall.Read, p)
	return c.result("read", raw.Read(c.attempt))
}

// write returns how many bytes the socket has accepted.
func (c *socketCall) write(raw syscall.RawConn, p []byte) (int, error) {
	c.prepare(syscall.Write, p)
	return c.result("write", raw.Write(c.attempt))
}

func (c *socketCall) prepare(op func(int, []byte) (int, error), p []byte) {
	if c.attempt == nil {
		c.attempt = c.call
	}
	c.op, c.buf, c.n, c.err = op, p, 0, nil
}

func (c *socketCall) call(fd uintptr) (done bool) {
	for {
		n, err := c.op(int(fd), c.buf)
		switch err {
		case nil:
			c.n = n
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
		default:
			c.err = err
		}
		return true
	}
}

func (c *socketCall) result(name string, err error) (int, error) {
	if c.buf = nil; err != nil {
		return 0, err
	}
	return c.n, os.NewSyscallError(name, c.err)
}
