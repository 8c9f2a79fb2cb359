package amqp

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	client "github.com/Azure/go-amqp"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const (
	// idleTimeout is how long a server may be silent before clients leave it. The backup of artemis-ha is active by then.
	idleTimeout  = 10 * time.Second
	closeTimeout = 5 * time.Second
)

// conn is a connection with one session.
type conn struct {
	*client.Session
	client *client.Conn
	socket net.Conn
}

// dial logs in, and calls attach to add links. The container ID names durable subscriptions; "" is a random one.
func dial(ctx context.Context, o *driver.Options, address, container string, attach func(*conn) error) (*conn, error) {
	socket, err := othersystem.DialSocket(ctx, address, o.TLS)
	if err != nil {
		return nil, err
	}

	host, _, _ := net.SplitHostPort(address) // it has been dialed
	options := &client.ConnOptions{
		ContainerID: container,
		HostName:    host,
		IdleTimeout: idleTimeout,
		SASLType:    client.SASLTypeAnonymous(),
	}
	if o.User != "" {
		options.SASLType = client.SASLTypePlain(o.User, o.Password)
	}

	c := &conn{socket: socket}
	if c.client, err = client.NewConn(ctx, newCoalescingConn(socket), options); err == nil {
		c.Session, err = c.client.NewSession(ctx, nil)
	}
	if err != nil {
		c.abort()
		return nil, wrapDenial(err, driver.ErrUnauthenticated)
	}
	if err := attach(c); err != nil {
		c.abort()
		return nil, wrapDenial(err, driver.ErrForbidden)
	}

	return c, nil
}

// wrapDenial wraps denied around an error of access control. The client has only a text for a failed SASL exchange.
func wrapDenial(err, denied error) error {
	remote, ok := errors.AsType[*client.Error](err)
	switch {
	case ok && remote.Condition == client.ErrCondUnauthorizedAccess:
		return i18n.Errorf("%w: %s", denied, remote.Description)
	case strings.Contains(err.Error(), "auth failed") || strings.Contains(err.Error(), "no supported auth mechanism"):
		return i18n.Errorf("%w: %s", denied, err.Error())
	}
	return err
}

// abort closes the socket, which ends every call that waits for it.
func (c *conn) abort() { _ = c.socket.Close() }

// close ends the session first, whose confirmation means that the server has read all acknowledgements.
func (c *conn) close() error {
	defer c.abort()
	defer time.AfterFunc(closeTimeout, c.abort).Stop()
	err := c.Close(context.Background())
	_ = c.client.Close() // the server may close the socket first
	return err
}
