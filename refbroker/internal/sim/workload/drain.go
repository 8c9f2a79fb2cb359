package workload

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/protocol"
)

// settleTime is how long after the last fault most clusters have delivered all that they ever will.
const settleTime = 20 * time.Second

// Drain ends the load once the faults have ended. The producers go on until every broker name has acknowledged a new
// message. Drain then waits until the cluster has settled, and records what each replica holds. It gives up after limit.
//
// A cluster never settles if it has lost something, which its promise may allow. So after settleTime the wait also ends
// once acceptable reports that the history is. No client changes the history during that call.
func (w *Workload) Drain(limit time.Duration, acceptable func() bool) {
	healed := w.now()
	await := func(done func() bool) {
		for !done() && w.now() < healed+limit {
			time.Sleep(min(retryPause+(w.now()-healed)/8, healed+limit-w.now()))
		}
	}

	w.draining.Store(true)
	await(func() bool { return w.isServing(healed) })
	close(w.stopSending)

	await(func() bool {
		w.mu.Lock()
		before := len(w.History.Ops)
		w.mu.Unlock()

		w.History.Replicas = nil
		for _, n := range w.brokers {
			w.History.Replicas = append(w.History.Replicas, w.readReplica(n))
		}

		w.mu.Lock()
		defer w.mu.Unlock()

		w.History.End = w.now()

		switch {
		case len(w.History.Ops) != before: // a client may have seen more than the replicas showed
			w.drained = false
		case w.isReplicated() && w.isDelivered():
			w.drained = true
		default:
			w.drained = w.now() > healed+settleTime && acceptable()
		}

		return w.drained
	})

	w.queryOffsets()
	w.History.End = w.now()
}

// isServing reports whether every broker name has acknowledged a send that started after since.
func (w *Workload) isServing(since history.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	served := map[string]bool{}
	for i := range w.History.Ops {
		if op := &w.History.Ops[i]; op.Kind == history.Send && op.Outcome == history.OK && op.Start > since {
			served[op.Queue.Broker] = true
		}
	}

	return !slices.ContainsFunc(w.brokers, func(n history.Node) bool { return !served[n.Broker] })
}

// isReplicated reports whether each broker name has one master, and all its replicas hold as many messages.
func (w *Workload) isReplicated() bool {
	replicas := w.History.Replicas
	for i, n := range w.brokers {
		masters := 0
		for k, other := range w.brokers {
			if other.Broker != n.Broker {
				continue
			}
			if replicas[k].Error != "" || len(replicas[k].Messages) != len(replicas[i].Messages) {
				return false
			}
			if replicas[k].Master {
				masters++
			}
		}

		if masters != 1 {
			return false
		}
	}

	return true
}

// isDelivered reports whether every group has processed the messages that the replicas hold, and the acknowledged
// ones that may still arrive there. Any other message that is missing is lost, and waiting for it would not help.
// The caller holds w.mu.
func (w *Workload) isDelivered() bool {
	type delivery struct {
		group string
		id    int64
	}
	expected := map[int64]bool{}
	processed := map[delivery]bool{}
	rolledBack := map[int64]bool{}
	written := w.now() - w.History.Config.FlushInterval // later messages may still be in the transient store pool
	for i := range w.History.Ops {
		switch op := &w.History.Ops[i]; {
		case op.Kind == history.Send && op.Outcome == history.OK:
			if mayStillArrive := isDeferred(&op.Messages[0]) || op.End > written; mayStillArrive {
				expected[op.Messages[0].ID] = true
			}
		case op.Kind == history.Rollback:
			rolledBack[op.Messages[0].ID] = true
		case op.Kind == history.Consume && op.Outcome == history.OK:
			processed[delivery{op.Group, op.Messages[0].ID}] = true
		}
	}

	for _, r := range w.History.Replicas {
		for _, m := range r.Messages {
			expected[m.ID] = true
			rolledBack[m.ID] = false
		}
	}

	for id := range expected {
		if !rolledBack[id] && slices.ContainsFunc(w.Mix.Groups, func(g Group) bool { return !processed[delivery{string(g), id}] }) {
			return false
		}
	}

	return true
}

// readReplica reads as many queues as the broker has, which are more if it has recreated the topic after damage.
func (w *Workload) readReplica(n history.Node) history.Replica {
	broker := admin.At(w.direct, n.Addr)
	status, err := broker.HAStatus(w.ctx)
	var topic protocol.TopicConfig
	if err == nil {
		topic, err = broker.TopicConfig(w.ctx, Topic)
	}

	r := history.Replica{Addr: n.Addr, Master: status.Master}
	for queue := int32(0); err == nil && queue < topic.ReadQueueNums; queue++ {
		err = w.readQueue(n, queue, &r)
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

// readQueue appends all messages of a queue to r.
func (w *Workload) readQueue(n history.Node, queue int32, r *history.Replica) error {
	request := &protocol.PullMessageRequestHeader{
		ConsumerGroup: protocol.ToolsGroup,
		Topic:         Topic,
		QueueID:       queue,
		MaxMsgNums:    32,
		SysFlag:       protocol.PullSubscription,
		Subscription:  "*",
	}

	for {
		resp, err := w.direct.Invoke(w.ctx, n.Addr, protocol.NewRequest(protocol.CodePullMessage, request))
		if err != nil {
			return err
		}

		var h protocol.PullMessageResponseHeader
		if err := h.Decode(resp.Fields); err != nil {
			return fmt.Errorf("queue %d: %w", queue, cmp.Or(resp.Err(), err))
		}

		err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			r.Messages = append(r.Messages, describeRecord(m, n.Broker, false))
			return nil
		})

		next := max(h.NextBeginOffset, h.MinOffset)
		switch {
		case err != nil || next >= h.MaxOffset:
			return err
		case next <= request.QueueOffset:
			return fmt.Errorf("queue %d: no message at offset %d of %d: %s", queue, next, h.MaxOffset, resp.Remark)
		}

		request.QueueOffset = next
	}
}
