//go:build linux && !portable

package remoting

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A client connection has TCP_USER_TIMEOUT set.
func TestUserTimeout(t *testing.T) {
	t.Parallel()

	g := start(t, ServerOptions{}, ClientOptions{}, nil)
	g.mustEcho("x")
	conn, err := g.client.Conn(g.addr)
	if err != nil {
		t.Fatal(err)
	}

	var ms int
	if failed := conn.raw.Control(
		func(fd uintptr) { ms, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) }); failed != nil ||
		err != nil {
		t.Fatal(failed, err)
	}

	if int64(ms) != userTimeout.Milliseconds() {
		t.Errorf("after %d ms, want %s", ms, userTimeout)
	}
}
