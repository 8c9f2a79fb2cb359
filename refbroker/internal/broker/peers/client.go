package peers

import (
	"context"
	"fmt"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Client sends requests to other nodes.
type Client struct{ *remoting.Client }

const Timeout = 3 * time.Second

// Query sends a request and decodes the body of the answer into body, unless that is nil.
func (c Client) Query(ctx context.Context, addr string, code protocol.RequestCode, header protocol.Header, body any) error {
	resp, err := c.Call(ctx, addr, protocol.NewRequest(code, header))
	if err != nil {
		return err
	}
	if err := protocol.Unmarshal(resp.Body, body); err != nil {
		return fmt.Errorf("answer of %s to request %d: %w", addr, code, err)
	}
	return nil
}

// Call sends a request. An answer with another code than success is a *protocol.ResponseError.
func (c Client) Call(ctx context.Context, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	resp, err := c.Invoke(ctx, addr, cmd)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return resp, fmt.Errorf("request %d to %s: %w", cmd.Code, addr, err)
	}
	return resp, nil
}

// ConnWatcher notices that a server is gone, so that the broker can connect to it again at once.
type ConnWatcher struct{ conn *remoting.Conn } // the last one that had an answer

// Watch is called after an answer on a connection, and calls lost when that ends. The end of one
// without an answer, as to a server that wants TLS, does not count: the next one would end
// too, and so on without a pause.
func (w *ConnWatcher) Watch(conn *remoting.Conn, lost func()) {
	if w.conn != conn {
		w.conn = conn
		conn.OnClose(lost)
	}
}

// Admin returns a typed client for the node at addr, whose requests go through Call.
func (c Client) Admin(addr string) admin.Client {
	return admin.New(func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
		return c.Call(ctx, addr, cmd)
	})
}
