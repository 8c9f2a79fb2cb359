package ha

import (
	"sync/atomic"

	"rmqbench/refbroker/internal/store"
)

// ackWaiters are the messages that wait until replicas have them. They are Java's
// GroupTransferService, but without polling: a slave's report acknowledges the messages
// that it covers.
type ackWaiters struct {
	n    *Node
	open atomic.Bool
	list store.Waiters
}

// await is Node.Await.
func (a *ackWaiters) await(end int64, acks int, w store.Waiter) {
	if acks == 0 || acks == 1 || acks == AllAcks && !a.n.opt.AutoSwitch {
		w.Stored(store.PutOK)
		return
	}
	a.list.Add(end, acks, ms(a.n.cfg().SlaveTimeout), w, func() (store.Status, bool) {
		if !a.open.Load() {
			return store.FlushSlaveTimeout, true
		}
		return store.PutOK, a.n.ackedOffset(acks) >= end
	})
}

// completeAcked acknowledges the messages that enough replicas have by now.
func (a *ackWaiters) completeAcked() {
	acks, covered := 0, int64(0)
	a.list.Complete(store.PutOK, func(w *store.WaitEntry) bool {
		if w.Acks != acks {
			acks, covered = w.Acks, a.n.ackedOffset(w.Acks)
		}
		return w.End <= covered
	})
}

// setOpen opens the list when this node becomes master. When it is no longer master, set
// closes the list and ends the wait of all messages in it.
func (a *ackWaiters) setOpen(open bool) {
	a.open.Store(open)
	if !open {
		a.list.Complete(store.FlushSlaveTimeout, store.AllWaiters)
	}
}
