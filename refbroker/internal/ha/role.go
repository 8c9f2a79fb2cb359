package ha

import (
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"

	"rmqbench/refbroker/internal/vnet"
)

// Listen opens the port for slaves at addr, "host:port", and returns its address. Port 0
// is any free port. While the node is not master, it closes the connections of slaves.
func (n *Node) Listen(addr string) (netip.AddrPort, error) {
	n.role.Lock()
	defer n.role.Unlock()
	if n.closed {
		return netip.AddrPort{}, ErrClosed
	}
	listener, err := vnet.OrTCP(n.opt.Network).Listen(addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen for slaves: %w", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listener != nil {
		listener.Close()
		return netip.AddrPort{}, fmt.Errorf("the port for slaves is already open at %s", n.listener.Addr())
	}
	n.listener = listener
	n.wg.Go(func() { n.accept(listener) })
	return listener.Addr().(*net.TCPAddr).AddrPort(), nil
}

// mayBegin checks whether a role with this epoch may begin.
func (n *Node) mayBegin(epoch int32) error {
	if n.closed {
		return ErrClosed
	}
	if !n.opt.AutoSwitch {
		return nil
	}
	n.id.Store(n.opt.ID())
	if last := max(n.epochs.last().Epoch, n.term); epoch < last {
		return fmt.Errorf("%w: %d after %d", ErrStaleEpoch, epoch, last)
	}
	return nil
}

// BecomeMaster makes the broker the master. It disconnects from the old master, and cuts off an
// incomplete record at the end of the log. When it returns, all messages of the log are in
// their queues, and the store accepts new ones. epoch comes from the controller, and is 0
// with classic HA. If it is lower than the last one in the log, the error is ErrStaleEpoch. Lead
// may be called again on a master, with a higher epoch. With auto-switch, call
// SetSyncStateSet before Lead.
func (n *Node) BecomeMaster(epoch int32) error {
	n.role.Lock()
	defer n.role.Unlock()
	if err := n.mayBegin(epoch); err != nil {
		return fmt.Errorf("become master: %w", err)
	}
	n.endFollower()
	n.acks.set(true) // before the first message
	err := n.st.BecomeMaster(n.ctx, func(end int64) error {
		if n.epochs == nil {
			return nil
		}
		return n.epochs.begin(epoch, n.st.MinPhysical(), end)
	})
	if err != nil {
		n.acks.set(n.leads.Load())
		return fmt.Errorf("become master: %w", err)
	}
	n.term = epoch
	if n.leads.Load() {
		return nil
	}
	n.mu.Lock()
	clear(n.met)
	n.mu.Unlock()
	n.leads.Store(true)
	n.confirm()
	if n.opt.AutoSwitch && n.opt.AlterSyncStateSet != nil {
		n.startSet()
	}
	n.log.Info("this broker is the master", "epoch", epoch, "end", n.st.MaxPhysical())
	return nil
}

// startSet starts keepSet on another goroutine. That goroutine first waits for the keepSet
// of an earlier term, which may still be waiting for the controller.
func (n *Node) startSet() {
	before, stop, done := n.setDone, make(chan struct{}), make(chan struct{})
	n.setStop, n.setDone = stop, done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		n.keepSet(stop)
	}()
}

// BecomeSlave makes the broker a slave: the store then accepts messages only from the master.
// master is the master's HA address, "host:port"; if it is "", the slave waits for
// SetMaster. If epoch is lower than the last one in the log, the error is ErrStaleEpoch.
func (n *Node) BecomeSlave(epoch int32, master string) error {
	n.role.Lock()
	defer n.role.Unlock()
	if err := n.mayBegin(epoch); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	if n.follows() != nil && epoch == n.term {
		n.SetMaster(master)
		return nil
	}
	n.endFollower()
	n.endLeading()
	if err := n.st.BecomeSlave(); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	n.term = epoch
	f := n.follow(master)
	n.mu.Lock()
	n.follower = f
	n.lostAt = math.MaxInt64 // the master sends again what was lost
	n.mu.Unlock()
	n.log.Info("this broker is a slave", "epoch", epoch, "master", master, "end", n.st.MaxPhysical())
	return nil
}

func (n *Node) follows() *follower {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.follower
}

func (n *Node) endFollower() {
	if f := n.follows(); f != nil {
		f.end()
		n.mu.Lock()
		n.follower = nil
		n.mu.Unlock()
	}
}

// endLeading closes the connections of all slaves, and ends the wait of all messages that
// wait for them.
func (n *Node) endLeading() {
	if !n.leads.Swap(false) {
		return
	}
	if n.setStop != nil {
		close(n.setStop)
		n.setStop = nil
	}
	if n.opt.AutoSwitch { // the confirmed offset stays until a master sends a new one
		n.confirming.Lock()
		n.st.SetConfirmOffset(n.st.ConfirmOffset())
		n.confirming.Unlock()
	}
	n.closeLinks()
	n.acks.set(false)
}

func (n *Node) closeLinks() {
	n.mu.Lock()
	links := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	for _, l := range links {
		l.close()
	}
}

// SetMaster tells a slave the master's HA address, which comes from the name server. It
// does nothing if the address is the current one or "".
func (n *Node) SetMaster(address string) {
	if f := n.follows(); f != nil {
		f.setMaster(address)
	}
}

// Close ends the role of the node and closes all connections.
func (n *Node) Close() error {
	n.stop()
	n.role.Lock()
	defer n.role.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	n.st.OnGrowth(nil)
	n.endFollower()
	n.endLeading()
	n.mu.Lock()
	listener := n.listener
	n.mu.Unlock()
	var err error
	if listener != nil {
		err = listener.Close()
	}
	n.closeLinks()
	n.wg.Wait()
	if n.setDone != nil {
		<-n.setDone
	}
	return err
}

// welcome returns the answer to the handshake of an auto-switch slave, which describes this
// log.
//
// A crash may cost a master the end of its log, which slaves still have, and it then
// writes other records in that place. So when a slave connects for the first time after
// the crash, the answer names the end that the log had right after it, and the slave
// truncates its own log to that. Java starts the master's epoch again instead, which makes
// slaves copy the whole epoch once more.
func (n *Node) welcome(id int64) *welcome {
	epochs := n.Epochs()
	w := &welcome{end: n.st.MaxPhysical(), last: n.epochs.last().Epoch, epochs: epochs}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.met[id] || w.end <= n.lostAt {
		return w
	}
	w.end = n.lostAt
	w.epochs = slices.DeleteFunc(w.epochs, func(e Epoch) bool { return e.Start > w.end })
	if k := len(w.epochs); k > 0 {
		w.last = w.epochs[k-1].Epoch
	}
	return w
}
