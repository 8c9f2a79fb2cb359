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
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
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

// checkEpoch checks whether a role with this epoch may begin.
func (n *Node) checkEpoch(epoch int32) error {
	if n.closed {
		return ErrClosed
	}
	if !n.opt.AutoSwitch {
		return nil
	}
	n.id.Store(n.opt.ID())
	if last := max(n.epochs.last().Epoch, n.epoch); epoch < last {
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
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if err := n.checkEpoch(epoch); err != nil {
		return fmt.Errorf("become master: %w", err)
	}
	n.stopFollower()
	n.acks.setOpen(true) // before the first message
	err := n.st.BecomeMaster(n.ctx, func(end int64) error {
		if n.epochs == nil {
			return nil
		}
		return n.epochs.begin(epoch, n.st.MinPhysical(), end)
	})
	if err != nil {
		n.acks.setOpen(n.isMaster.Load())
		return fmt.Errorf("become master: %w", err)
	}
	n.epoch = epoch
	if n.isMaster.Load() {
		return nil
	}
	n.mu.Lock()
	clear(n.seenSlaves)
	n.mu.Unlock()
	n.isMaster.Store(true)
	n.updateConfirmOffset()
	if n.opt.AutoSwitch && n.opt.AlterSyncStateSet != nil {
		n.startSetLoop()
	}
	n.log.Info("this broker is the master", "epoch", epoch, "end", n.st.MaxPhysical())
	return nil
}

// startSetLoop starts runSetLoop on another goroutine. That goroutine first waits for the runSetLoop
// of an earlier term, which may still be waiting for the controller.
func (n *Node) startSetLoop() {
	before, stop, done := n.setDone, make(chan struct{}), make(chan struct{})
	n.setStop, n.setDone = stop, done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		n.runSetLoop(stop)
	}()
}

// BecomeSlave makes the broker a slave: the store then accepts messages only from the master.
// master is the master's HA address, "host:port"; if it is "", the slave waits for
// SetMaster. If epoch is lower than the last one in the log, the error is ErrStaleEpoch.
func (n *Node) BecomeSlave(epoch int32, master string) error {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if err := n.checkEpoch(epoch); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	if n.currentFollower() != nil && epoch == n.epoch {
		n.SetMaster(master)
		return nil
	}
	n.stopFollower()
	n.stopMaster()
	if err := n.st.BecomeSlave(); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	n.epoch = epoch
	f := n.startFollower(master)
	n.mu.Lock()
	n.follower = f
	n.endAfterCrash = math.MaxInt64 // the master sends again what was lost
	n.mu.Unlock()
	n.log.Info("this broker is a slave", "epoch", epoch, "master", master, "end", n.st.MaxPhysical())
	return nil
}

func (n *Node) currentFollower() *follower {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.follower
}

func (n *Node) stopFollower() {
	if f := n.currentFollower(); f != nil {
		f.close()
		n.mu.Lock()
		n.follower = nil
		n.mu.Unlock()
	}
}

// stopMaster closes the connections of all slaves, and ends the wait of all messages that
// wait for them.
func (n *Node) stopMaster() {
	if !n.isMaster.Swap(false) {
		return
	}
	if n.setStop != nil {
		close(n.setStop)
		n.setStop = nil
	}
	if n.opt.AutoSwitch { // the confirmed offset stays until a master sends a new one
		n.confirmMu.Lock()
		n.st.SetConfirmOffset(n.st.ConfirmOffset())
		n.confirmMu.Unlock()
	}
	n.closeLinks()
	n.acks.setOpen(false)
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
	if f := n.currentFollower(); f != nil {
		f.setMaster(address)
	}
}

// Close ends the role of the node and closes all connections.
func (n *Node) Close() error {
	n.stop()
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	n.st.OnGrowth(nil)
	n.stopFollower()
	n.stopMaster()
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

// handshakeResponse returns the answer to the handshake of an auto-switch slave, which describes this
// log.
//
// A crash may cost a master the end of its log, which slaves still have, and it then
// writes other records in that place. So when a slave connects for the first time after
// the crash, the answer names the end that the log had right after it, and the slave
// truncates its own log to that. Java starts the master's epoch again instead, which makes
// slaves copy the whole epoch once more.
func (n *Node) handshakeResponse(id int64) *handshakeResponse {
	epochs := n.Epochs()
	w := &handshakeResponse{end: n.st.MaxPhysical(), last: n.epochs.last().Epoch, epochs: epochs}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seenSlaves[id] || w.end <= n.endAfterCrash {
		return w
	}
	w.end = n.endAfterCrash
	w.epochs = slices.DeleteFunc(w.epochs, func(e Epoch) bool { return e.Start > w.end })
	if k := len(w.epochs); k > 0 {
		w.last = w.epochs[k-1].Epoch
	}
	return w
}
