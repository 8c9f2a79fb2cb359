package peers

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Client sends requests to other nodes.
type Client struct{ *remoting.Client }

// Timeout limits a request to another node.
const Timeout = 3 * time.Second

// Query is Call for a response with a JSON body, which it decodes into body.
func (c Client) Query(ctx context.Context, addr string, code protocol.RequestCode, header protocol.Header, body any) error {
	resp, err := c.Call(ctx, addr, protocol.NewRequest(code, header))
	if err != nil {
		return err
	}
	if err := protocol.Unmarshal(resp.Body, body); err != nil {
		return fmt.Errorf("response of %s to request %d: %w", addr, code, err)
	}
	return nil
}

// Call sends a request and waits at most Timeout. For a response code other than success it returns both the
// response and an error that wraps *protocol.ResponseError.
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

// ConnWatcher detects the loss of a connection, so that the broker can reconnect at once.
type ConnWatcher struct{ conn *remoting.Conn } // the last connection that got a response

// Watch calls lost when conn closes. Call it only after a response on conn: a server that closes every
// connection, for example because it requires TLS, would otherwise cause a busy loop.
func (w *ConnWatcher) Watch(conn *remoting.Conn, lost func()) {
	if w.conn != conn {
		w.conn = conn
		conn.OnClose(lost)
	}
}

// RejectionLog logs that another node does not accept this broker's credentials, at most once a minute.
type RejectionLog struct{ last time.Time }

// Log reports whether err is a rejection of this broker's credentials by the node at addr, and logs such a rejection.
func (r *RejectionLog) Log(log *slog.Logger, addr string, err error) bool {
	rejected := protocol.IsResponseError(err, protocol.RespNoPermission)
	if rejected && time.Since(r.last) >= time.Minute {
		r.last = time.Now()
		log.Warn("another node rejects this broker", "address", addr, "err", err)
	}
	return rejected
}

// Admin returns a typed client for the node at addr, whose requests go through Call.
func (c Client) Admin(addr string) admin.Client {
	return admin.New(func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
		return c.Call(ctx, addr, cmd)
	})
}
