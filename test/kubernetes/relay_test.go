//go:build kubernetes && linux

package kubernetes

import (
	"context"
	"io"
	"net"
	"sync/atomic"
)

// relay forwards the connections of a listener to one address.
type relay struct {
	listener         net.Listener
	network, address string
	ctx              context.Context
	cancel           context.CancelFunc
	silent           atomic.Bool // nothing is forwarded, and neither end is told: a network that has gone away
}

func newRelay(listener net.Listener, network, address string) *relay {
	ctx, cancel := context.WithCancel(context.Background())
	return &relay{listener: listener, network: network, address: address, ctx: ctx, cancel: cancel}
}

func (r *relay) serve() {
	for {
		in, err := r.listener.Accept()
		if err != nil {
			return
		}
		go r.forward(in)
	}
}

func (r *relay) forward(in net.Conn) {
	defer in.Close()

	out, err := net.Dial(r.network, r.address)
	if err != nil {
		return
	}
	defer out.Close()

	ctx, cancel := context.WithCancel(r.ctx)
	go r.copy(in, out, cancel)
	go r.copy(out, in, cancel)
	<-ctx.Done()
}

func (r *relay) copy(to io.Writer, from io.Reader, done func()) {
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if r.silent.Load() {
			return
		}
		if _, writeErr := to.Write(buffer[:n]); err != nil || writeErr != nil {
			done()
			return
		}
	}
}

// close drops all connections and refuses new ones.
func (r *relay) close() {
	_ = r.listener.Close()
	r.cancel()
}
