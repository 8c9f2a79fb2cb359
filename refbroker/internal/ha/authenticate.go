package ha

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"rmqbench/refbroker/internal/auth"
)

// authenticateSlave admits a connection after its handshake. Until then the connection gets no byte of the log, and
// does not count towards maxLinks. The timeout is haHousekeepingInterval, because a Java slave is silent at first.
func (n *Node) authenticateSlave(conn net.Conn) {
	defer context.AfterFunc(n.ctx, func() { conn.Close() })()

	var head []byte
	err := n.withHandshakeDeadline(conn, func() (err error) {
		head, err = n.opt.Gate.Accept(conn, auth.Replication)
		return err
	})
	if err != nil || !n.admitSlave(conn, head) {
		conn.Close()
	}
}

// authenticateMaster runs the handshake with a master, if this node requires it.
func (n *Node) authenticateMaster(conn net.Conn) error {
	if !n.opt.Gate.Required() {
		return nil
	}
	err := n.withHandshakeDeadline(conn, func() error { return n.opt.Gate.Connect(conn, auth.Replication) })
	if err != nil && !errors.As(err, new(auth.Error)) { // without err's text, whose port differs each time
		return fmt.Errorf("the handshake got no response, so the master has stopped or %w", auth.ErrUnauthenticated)
	}
	return err
}

func (n *Node) withHandshakeDeadline(conn net.Conn, handshake func() error) error {
	if err := conn.SetDeadline(time.Now().Add(ms(n.cfg().HaHousekeepingInterval))); err != nil {
		return err
	}
	if err := handshake(); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}

// authenticationHint ends the error for a connection that a master has closed. A master cannot tell a slave without
// the handshake why it rejects it, because the slave would take those bytes for the log.
const authenticationHint = "; if its log says that this node does not authenticate, " +
	"set the same innerClientAuthenticationCredentials and allowUnauthenticatedNodes on both"
