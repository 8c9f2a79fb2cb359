//go:build kubernetes && linux

package kubernetes

import (
	"context"
	"io"
	"net"
)

// relay forwards the connections of a listener to one address.
type relay struct {
	listener         net.Listener
	network, address string
	ctx              context.Context
	cancel           context.CancelFunc
}

func newRelay(listener net.Listener, network, address string) *relay {
	ctx, cancel := context.WithCancel(context.Background())
	return &relay{listener, network, address, ctx, cancel}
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
	go func() { _, _ = io.Copy(in, out); cancel() }()
	go func() { _, _ = io.Copy(out, in); cancel() }()
	<-ctx.Done()
}

// close drops all connections and refuses new ones.
func (r *relay) close() {
	_ = r.listener.Close()
	r.cancel()
}
