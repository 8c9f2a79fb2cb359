package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// controllerLink sends heartbeats to one controller, leader or not, over a dedicated connection. When the connection
// closes, the controller considers the broker dead.
type controllerLink struct {
	r      *replicasManager
	addr   string
	wakeup chan struct{} // notified to send a heartbeat at once

	mu      task.Mutex // one heartbeat at a time
	conn    atomic.Pointer[remoting.Conn]
	watcher peers.ConnWatcher

	rejection peers.RejectionLog // used by run only
}

// currentLinks returns the links to the controllers.
func (r *replicasManager) currentLinks() []*controllerLink {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.links
}

// findControllers finds the controllers, and begins to send heartbeats to new controllers. It must not be called
// concurrently.
func (r *replicasManager) findControllers() {
	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	ctx, cancel = context.WithTimeout(ctx, peers.Timeout)
	defer cancel()

	addrs, err := r.Config.Get().FindControllers(ctx, net.DefaultResolver.LookupHost, r.resolved)
	if err != nil {
		r.Log.Warn("controllers not found", "err", err)
	}
	if !slices.Equal(addrs, r.located) { // otherwise keep what expandAddress has found
		r.located = addrs
		r.setControllers(addrs)
	}
}

// setControllers starts heartbeats to the listed controllers. Controllers that are no longer listed keep getting
// heartbeats for as long as they respond, because a closed connection would make them consider the broker dead.
func (r *replicasManager) setControllers(listed []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.lease.SetControllerCount(len(listed), r.Config.Get().ControllersByDNS)
	r.listed = listed

	for _, addr := range listed {
		if slices.ContainsFunc(r.links, func(l *controllerLink) bool { return l.addr == addr }) {
			continue
		}
		l := &controllerLink{r: r, addr: addr, wakeup: make(chan struct{}, 1)}
		r.links = append(r.links, l)
		r.wg.Go(l.run)
	}
}

// expandAddress handles a controllerAddr with a single address that leads to one of several controllers, such as a load
// balancer's address. conn is a new connection to that address. expandAddress queries conn for all controllers, starts
// links to them, and reports whether this link is no longer needed.
func (l *controllerLink) expandAddress(ctx context.Context, conn *remoting.Conn) bool {
	l.r.mu.Lock()
	isOnlyAddress := slices.Equal(l.r.listed, []string{l.addr})
	l.r.mu.Unlock()

	if !isOnlyAddress || l.r.Config.Get().ControllersByDNS {
		return false
	}

	m, err := fetchMetadata(ctx, conn)
	all := m.Addresses()
	if err != nil || len(all) < 2 {
		return false
	}

	l.r.setControllers(all)
	return !slices.Contains(all, l.addr)
}

var errExpanded = errors.New("the address was replaced by those of the controllers behind it")

// fetchMetadata queries a controller for the leader and the other controllers.
func fetchMetadata(ctx context.Context, conn *remoting.Conn) (m protocol.GetMetaDataResponseHeader, err error) {
	resp, err := conn.Invoke(ctx, &protocol.Command{Code: protocol.CodeControllerGetMetadataInfo})
	if err == nil && resp.Status == protocol.RespSuccess {
		err = protocol.DecodeHeader(resp.Fields, &m)
	}
	if err != nil {
		err = fmt.Errorf("query the controller leader: %w", err)
	}
	return m, err
}

// dropLink removes the link to a controller that does not respond. It returns false if the controller
// is listed, and so may come back.
func (r *replicasManager) dropLink(l *controllerLink) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.listed, l.addr) {
		return false
	}
	r.links = slices.DeleteFunc(slices.Clone(r.links), func(other *controllerLink) bool { return other == l })
	return true
}

// run sends heartbeats until the broker stops, or until the controller neither responds nor is listed.
func (l *controllerLink) run() {
	ctx, cancel := task.Until(l.r.Stop)
	defer cancel()

	for {
		if err := l.poll(ctx); err != nil && ctx.Err() == nil {
			l.rejection.Log(l.r.Log, l.addr, err)
			l.r.Log.Debug("controller does not respond", "address", l.addr, "err", err)
			if l.r.dropLink(l) {
				l.disconnect()
				return
			}
		}

		select {
		case <-l.r.Stop:
			return
		case <-l.wakeup:
		case <-time.After(l.r.Config.Get().ControllerHeartbeatInterval()):
		}
	}
}

// poll sends a heartbeat, if the broker has an id, and queries which controller is the leader.
func (l *controllerLink) poll(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, peers.Timeout)
	defer cancel()

	conn := l.conn.Load()
	if conn == nil || conn.Closed() {
		var err error
		conn, err = l.r.Client.Dial(ctx, l.addr)
		if err != nil {
			l.r.setLeader("", l.addr)
			return err
		}
		if l.expandAddress(ctx, conn) {
			conn.Close()
			return errExpanded
		}

		conn.OnClose(l.r.lease.ConnectionLost)
		l.conn.Store(conn)
	}

	until, err := l.heartbeat(ctx, conn)
	if err != nil {
		return err
	}

	m, err := fetchMetadata(ctx, conn)
	if err != nil {
		return err
	}

	l.watcher.Watch(conn, func() {
		task.Notify(l.wakeup)
		task.Notify(l.r.wakeup) // this controller now considers the broker dead, and may elect another master
	})

	if m.IsLeader {
		l.r.setLeader(l.addr, "")
	}
	if !until.IsZero() && l.r.lease.Grant(l.addr, until, m.IsLeader) {
		task.Notify(l.r.wakeup)
	}
	return nil
}

// heartbeat sends a heartbeat, and returns the time until which the controller certainly considers the broker alive. While
// the broker has no id or is muted, it sends nothing and returns the zero time.
func (l *controllerLink) heartbeat(ctx context.Context, conn *remoting.Conn) (time.Time, error) {
	r := l.r
	id := l.r.Identity.ID()
	if id == 0 || r.muted.Load() {
		return time.Time{}, nil
	}

	cfg := r.Config.Get()
	until := r.lease.BeforeHeartbeat(protocol.Millis(cfg.ControllerHeartbeatTimeout))

	resp, err := conn.Invoke(ctx, protocol.NewRequest(protocol.CodeBrokerHeartbeat, &protocol.BrokerHeartbeatRequestHeader{
		ClusterName:      cfg.BrokerClusterName,
		BrokerAddr:       r.Role.Addr(),
		BrokerName:       cfg.BrokerName,
		BrokerID:         id,
		Epoch:            r.lastEpoch(),
		MaxOffset:        r.Store.MaxPhysical(),
		ConfirmOffset:    r.ha.ConfirmOffset(),
		TimeoutMillis:    cfg.ControllerHeartbeatTimeout,
		ElectionPriority: cfg.BrokerElectionPriority,
	}))
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("heartbeat: %w", err)
	}

	return until, nil
}

// disconnect ends the link, so that the controller considers the broker dead at once.
func (l *controllerLink) disconnect() {
	if conn := l.conn.Load(); conn != nil {
		conn.Close()
	}
}
