//go:build !linux || portable

package remoting

import (
	"errors"
	"net"
)

// pollerGroup has no pollers, because they need epoll.
type pollerGroup struct{ limit int }

func (*pollerGroup) adopt(*Conn, *net.TCPConn) (polledConn, error) { return nil, errors.ErrUnsupported }
func (*pollerGroup) close()                                        {}
