//go:build linux && !portable

package remoting

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// userTimeout is how long sent data may stay without a TCP acknowledgement before a client's connection fails. By
// then the peer's machine is down or a middlebox has dropped the connection, and a new one may work; by default TCP
// retries for 15 minutes. A stalled process does not trigger it, because its kernel still acknowledges.
const userTimeout = 20 * time.Second

// setUserTimeout sets TCP_USER_TIMEOUT. Errors are ignored, because the connection works without it.
func setUserTimeout(c syscall.RawConn) {
	_ = c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
	})
}
