package broker

import (
	"cmp"
	"time"

	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// Finish writes the message to the log, with those of all requests that were read together.
// Then the answer waits for the disk and for the other replicas, if the settings ask for that.
func (c *sendCall) Finish() {
	c.b.store.FinishAppend(&c.res)
	c.leave()
	if code, remark := c.outcome(); code != protocol.RespSuccess {
		c.refuse(code, remark)
		return
	}
	disk := (*flushing)(c)
	if c.res.Pending {
		c.b.store.AwaitFlush(c.res.End, disk)
	} else {
		disk.Stored(c.res.Status)
	}
}

// setAcks finds out how many replicas have to store the message. It returns false if there
// are not enough, and then the message must not be stored.
func (c *sendCall) setAcks() (enough bool) {
	if c.props.alone {
		return true
	}
	c.acks, enough = c.b.need()
	return enough
}

// A sendCall is a store.Waiter twice. These types are its memory under other names, so that
// neither wait allocates anything.
type (
	flushing    sendCall // waits for the disk
	replicating sendCall // waits for the other replicas
)

// Stored is called when the message is on disk, or too late.
func (f *flushing) Stored(s store.Status) {
	c := (*sendCall)(f)
	c.res.Status = s
	if acks := c.b.enough(c.acks); acks != 1 {
		c.b.ha.AwaitAcks(c.res.End, acks, (*replicating)(c))
		return
	}
	c.stored()
}

// Stored is called when the other replicas have the message, or too late. As in Java, their
// error replaces the status of the disk.
func (f *replicating) Stored(s store.Status) {
	c := (*sendCall)(f)
	if s != store.PutOK {
		c.res.Status = s
	}
	c.stored()
}

// stored answers. If the send has created a topic, the answer waits until name servers know it,
// so that the client finds the route.
func (c *sendCall) stored() {
	if !c.created {
		c.answer()
		return
	}
	c.created = false
	go func() {
		c.b.names.await(routeWait)
		c.answer()
	}()
}

// routeWait is how long an answer waits for the name servers to know a topic.
const routeWait = time.Second

func (c *sendCall) answer() {
	cfg := c.b.config()
	if c.res.Status == store.PutOK && !c.b.mayAcknowledge() {
		c.res.Status = store.FlushSlaveTimeout
	}
	c.count()
	out := &c.out
	out.Region, out.TraceOn = cfg.RegionID, cfg.TraceOn
	out.QueueOffset = c.res.QueueOffset
	if c.mapping != nil {
		out.QueueID = c.logical
		if !c.half { // the producer ends its transaction with the offset of the half message
			out.QueueOffset = statictopic.Logical(c.part, c.res.QueueOffset)
		}
	}
	out.StoreHost, out.PhysicalOffset = c.b.storeHost, c.res.PhysicalOffset
	if c.h.Batch {
		out.MsgID = c.batchIDs()
	}
	resp := c.r.Response()
	resp.Status, _ = storedCode(c.res.Status)
	resp.Header = out
	c.m.Body = nil
	clear(c.batch)
	c.r.Reply(resp)
}

// need returns how many replicas have to store a message that waits for them. It returns false
// if there are not enough.
func (b *Broker) need() (acks int, enough bool) {
	if b.replicas == nil && b.config().BrokerRole != RoleSyncMaster { // with controllers all masters are synchronous
		return 1, true
	}
	alive := 0 // only needed with acting masters
	if v := b.acting.view.Load(); v != nil {
		alive = v.alive
	}
	return b.ha.RequiredAcks(alive)
}

// enough returns how many replicas, including the master, have to store a message before it is
// acknowledged. While the broker hands over, or the controllers may be electing another master, all
// members of the SyncStateSet have to, because each of them may be the next master.
func (b *Broker) enough(acks int) int {
	if b.leaving.Load() || b.replicas != nil && b.replicas.lease.shared.Load() {
		return ha.AllAcks
	}
	return cmp.Or(acks, 1)
}

// mayAcknowledge reports whether the broker is still master, and the controllers cannot have
// elected another one. If not, messages that it has stored are answered with
// FLUSH_SLAVE_TIMEOUT, because they may be lost.
func (b *Broker) mayAcknowledge() bool {
	return b.replicas == nil || b.replicas.lease.holds() && !b.isSlave()
}

// kept reports whether a message in the log may be acknowledged although the replicas may have got
// it too late, as s says: not if one that lacks it may now become master.
func (b *Broker) kept(s store.Status) bool {
	return b.mayAcknowledge() && (s == store.PutOK || b.enough(1) == 1)
}

// fence returns why the broker accepts no messages although it is master, or "".
func (b *Broker) fence() string {
	switch {
	case b.isSlave() && b.config().EnableSlaveActingMaster:
		return "this broker is a slave, which takes no messages also when it acts as master"
	case b.replicas == nil || b.isSlave():
		return ""
	case b.leaving.Load():
		return "this master is shutting down and hands over to another"
	case !b.replicas.lease.holds():
		return "this master has lost its controllers, which may have elected another; it serves again when they answer"
	}
	return ""
}
