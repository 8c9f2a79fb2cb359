package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// controllerLink sends heartbeats to one controller, which may be the leader or not. It has a
// connection for nothing else. When that connection ends, the controller knows that the broker was
// killed.
type controllerLink struct {
	r      *replicas
	addr   string
	wakeup chan struct{} // notified to send a heartbeat at once

	mu    sync.Mutex // one heartbeat at a time
	conn  atomic.Pointer[remoting.Conn]
	watch watch
}

// controllers returns the links to the controllers.
func (r *replicas) controllers() []*controllerLink {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.links
}

// locate finds the controllers, and begins to send heartbeats to new ones. It must not be called
// concurrently.
func (r *replicas) locate() {
	ctx, cancel := task.Until(r.b.stop)
	defer cancel()
	ctx, cancel = context.WithTimeout(ctx, askTimeout)
	defer cancel()
	addrs, err := r.b.config().locateControllers(ctx, net.DefaultResolver.LookupHost, r.known)
	if err != nil {
		r.b.log.Warn("controllers not found", "err", err)
	}
	if !slices.Equal(addrs, r.located) { // otherwise what widen has found stays
		r.located = addrs
		r.meet(addrs)
	}
}

// meet begins to send heartbeats to the controllers in a list. Those that are not listed any more
// still get them as long as they answer, because a controller takes a broker for dead when the
// connection ends.
func (r *replicas) meet(listed []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lease.among(len(listed), r.b.config().ControllersByDNS)
	r.listed = listed
	for _, addr := range listed {
		if slices.ContainsFunc(r.links, func(l *controllerLink) bool { return l.addr == addr }) {
			continue
		}
		l := &controllerLink{r: r, addr: addr, wakeup: make(chan struct{}, 1)}
		r.links = append(r.links, l)
		r.b.wg.Go(l.run)
	}
}

// widen lists all controllers if controllerAddr has a single address, which leads to one of several: it may
// be that of any controller, or of a service before them. With a new connection to it, widen reports whether
// the link has no use any more.
func (l *controllerLink) widen(ctx context.Context, conn *remoting.Conn) bool {
	l.r.mu.Lock()
	single := slices.Equal(l.r.listed, []string{l.addr})
	l.r.mu.Unlock()
	if !single || l.r.b.config().ControllersByDNS {
		return false
	}
	m, err := askMetadata(ctx, conn)
	all := m.Addresses()
	if err != nil || len(all) < 2 {
		return false
	}
	l.r.meet(all)
	return !slices.Contains(all, l.addr)
}

var errWidened = errors.New("the controllers behind this address are asked at their own")

// askMetadata asks a controller who leads, and who else there is.
func askMetadata(ctx context.Context, conn *remoting.Conn) (m protocol.GetMetaDataResponseHeader, err error) {
	resp, err := conn.Invoke(ctx, &protocol.Command{Code: protocol.CodeControllerGetMetadataInfo})
	if err == nil && resp.Status == protocol.RespSuccess {
		err = protocol.DecodeHeader(resp.Fields, &m)
	}
	if err != nil {
		err = fmt.Errorf("ask who leads the controllers: %w", err)
	}
	return m, err
}

// forget removes the link to a controller that does not answer. It returns false if the controller
// is listed, and so may come back.
func (r *replicas) forget(l *controllerLink) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.listed, l.addr) {
		return false
	}
	r.links = slices.DeleteFunc(slices.Clone(r.links), func(other *controllerLink) bool { return other == l })
	return true
}

// run sends heartbeats until the broker stops, or the controller is gone for good.
func (l *controllerLink) run() {
	ctx, cancel := task.Until(l.r.b.stop)
	defer cancel()
	for {
		if err := l.beat(ctx); err != nil && ctx.Err() == nil {
			l.r.b.log.Debug("controller does not answer", "address", l.addr, "err", err)
			if l.r.forget(l) {
				l.leave()
				return
			}
		}
		select {
		case <-l.r.b.stop:
			return
		case <-l.wakeup:
		case <-time.After(l.r.b.config().controllerInterval()):
		}
	}
}

// beat sends a heartbeat, if the broker has its id, and asks which controller is the leader.
func (l *controllerLink) beat(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conn := l.conn.Load()
	if conn == nil || conn.Closed() {
		var err error
		conn, err = l.r.b.client.Dial(ctx, l.addr)
		if err != nil {
			l.r.leads("", l.addr)
			return err
		}
		if l.widen(ctx, conn) {
			conn.Close()
			return errWidened
		}
		conn.OnClose(l.r.lease.ended)
		l.conn.Store(conn)
	}
	until, err := l.heartbeat(ctx, conn)
	if err != nil {
		return err
	}
	m, err := askMetadata(ctx, conn)
	if err != nil {
		return err
	}
	l.watch.on(conn, func() {
		task.Notify(l.wakeup)
		task.Notify(l.r.wakeup) // this controller now takes the broker for dead, and may elect another master
	})
	if m.IsLeader {
		l.r.leads(l.addr, "")
	}
	if !until.IsZero() && l.r.lease.answered(l.addr, until, m.IsLeader) {
		task.Notify(l.r.wakeup)
	}
	return nil
}

// heartbeat sends a heartbeat, and returns until when it keeps the broker alive for the controller.
// As long as the broker has no id, or is muted, it sends nothing and returns the zero time.
func (l *controllerLink) heartbeat(ctx context.Context, conn *remoting.Conn) (time.Time, error) {
	b, id := l.r.b, l.r.id.Load()
	if id == 0 || l.r.muted.Load() {
		return time.Time{}, nil
	}
	cfg := b.config()
	until := l.r.lease.sends(time.Duration(cfg.ControllerHeartbeatTimeout) * time.Millisecond)
	resp, err := conn.Invoke(ctx, &protocol.Command{Code: protocol.CodeBrokerHeartbeat, Fields: protocol.HeaderFields(&protocol.BrokerHeartbeatRequestHeader{
		ClusterName: cfg.BrokerClusterName, BrokerAddr: b.addr, BrokerName: cfg.BrokerName, BrokerID: id,
		Epoch: b.lastEpoch(), MaxOffset: b.store.MaxPhysical(), ConfirmOffset: b.ha.ConfirmOffset(),
		TimeoutMillis: cfg.ControllerHeartbeatTimeout, ElectionPriority: cfg.BrokerElectionPriority,
	})})
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("heartbeat: %w", err)
	}
	return until, nil
}

// lastEpoch returns the epoch of the last record in the log, which controllers compare
// in elections.
func (b *Broker) lastEpoch() int32 {
	all := b.ha.Epochs()
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].Epoch
}

// leave ends the link, so that the controller takes the broker for dead at once.
func (l *controllerLink) leave() {
	if conn := l.conn.Load(); conn != nil {
		conn.Close()
	}
}
