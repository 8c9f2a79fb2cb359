package amqp

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
)

func TestWaitingFramesLeaveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, server := net.Pipe()
		c := newCoalescingConn(socket)
		for _, frame := range []string{"a", "b", "c"} {
			must(c.Write([]byte(frame)))
			synctest.Wait()
		}

		go c.Close()

		for _, want := range []string{"a", "bc", ""} {
			got := make([]byte, 8)
			if n, err := server.Read(got); string(got[:n]) != want {
				t.Errorf("read %q, %v; want %q", got[:n], err, want)
			}
		}
	})
}

func TestBlockedWriteEndsWithTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, _ := net.Pipe()
		c := newCoalescingConn(socket)
		must(c.Write(make([]byte, maxPending)))

		go func() {
			synctest.Wait()
			socket.Close()
		}()

		if _, err := c.Write([]byte("a")); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("got %v, want the error of the socket", err)
		}
	})
}
