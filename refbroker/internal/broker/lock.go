package broker

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// lockLife is how long a queue lock is valid after its owner has taken or renewed it: Java's
// rocketmq.broker.rebalance.lockMaxLiveTime.
const lockLife = 60 * time.Second

// lockSweepPeriod is the minimum time between two sweeps of the locks.
const lockSweepPeriod = 10 * time.Second

// queueLocks are the locks of ordered consumers on queues. They are only in memory: after a
// restart the consumers take them again.
type queueLocks struct {
	now func() time.Time

	mu     sync.Mutex
	groups map[string]map[queueKey]lockHolder
	size   int // estimated bytes; released locks count until the next sweep
	swept  time.Time
}

// queueKey names a queue of any broker.
type queueKey struct {
	topic, broker string
	id            int32
}

type lockHolder struct {
	client  string
	renewed time.Time
}

func newQueueLocks(now func() time.Time) *queueLocks {
	return &queueLocks{now: now, groups: map[string]map[queueKey]lockHolder{}}
}

func (h lockHolder) expired(now time.Time) bool { return now.Sub(h.renewed) > lockLife }

// Estimated bytes in memory of a group's map and of a lock, without their strings.
const groupLocksSize, lockSize = 800, 200

func (q queueKey) size(client string) int {
	return lockSize + len(q.topic) + len(q.broker) + len(client)
}

// lock takes or renews the locks on those queues that no other client holds, and returns
// these queues. If maxLockBytes has kept out some of them, it also returns errLockLimit.
func (l *queueLocks) lock(group, client string, queues []queueKey) (got []queueKey, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if now.Sub(l.swept) >= lockSweepPeriod {
		l.sweep(now)
	}
	held := l.groups[group]
	for _, q := range queues {
		growth := q.size(client)
		if h, ok := held[q]; ok {
			if h.client != client && !h.expired(now) {
				continue
			}
			growth -= q.size(h.client)
		} else if held == nil {
			growth += groupLocksSize + len(group)
		}
		if l.size+growth > maxLockBytes {
			err = errLockLimit
			continue
		}
		if held == nil {
			held = map[queueKey]lockHolder{}
			l.groups[strings.Clone(group)] = held
		}
		l.size += growth
		held[q] = lockHolder{client: client, renewed: now}
		got = append(got, q)
	}
	return got, err
}

// sweep removes expired locks and computes size again. It builds new maps, because a map keeps
// the memory of deleted entries. The caller holds mu.
func (l *queueLocks) sweep(now time.Time) {
	groups, size := map[string]map[queueKey]lockHolder{}, 0
	for group, held := range l.groups {
		valid := map[queueKey]lockHolder{}
		for q, h := range held {
			if !h.expired(now) {
				valid[q] = h
				size += q.size(h.client)
			}
		}
		if len(valid) > 0 {
			groups[group] = valid
			size += groupLocksSize + len(group)
		}
	}
	l.groups, l.size, l.swept = groups, size, now
}

// unlock releases the locks that client holds on queues.
func (l *queueLocks) unlock(group, client string, queues []queueKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.groups[group]
	for _, q := range queues {
		if held[q].client == client {
			delete(held, q)
		}
	}
	if len(held) == 0 {
		delete(l.groups, group)
	}
}

// held reports whether any client of a group holds a lock, which means that the group
// consumes in order.
func (l *queueLocks) held(group string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for _, h := range l.groups[group] {
		if !h.expired(now) {
			return true
		}
	}
	return false
}

// dropGroup removes all locks of a group.
func (l *queueLocks) dropGroup(group string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.groups, group)
}

// lockQueues handles LOCK_BATCH_MQ: it answers with the queues that the client holds now.
func (b *Broker) lockQueues(r *remoting.Request) {
	var body protocol.LockBatchBody
	if err := protocol.UnmarshalRequest(r.Body, &body); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	got, err := b.locks.lock(body.ConsumerGroup, body.ClientID, queueKeys(body.MQSet))
	if err != nil && len(got) == 0 { // otherwise the client has to learn which locks it holds
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	held := []protocol.MessageQueue{}
	for _, q := range got {
		held = append(held, protocol.MessageQueue{Topic: q.topic, BrokerName: q.broker, QueueID: q.id})
	}
	if b.config().LockInStrictMode && !body.OnlyThisBroker {
		held = b.lockedByMost(body, held)
	}
	replyJSON(r, &protocol.LockBatchResult{LockOKMQSet: held})
}

// replicaLockWait is how long a consumer waits for the locks of the other replicas.
const replicaLockWait = time.Second

// lockedByMost asks the other replicas for the locks that the client has got here, and returns
// those that most of totalReplicas have given. A new master is likely to be one of them, so it
// gives no queue to a second consumer while the first one still works on it.
func (b *Broker) lockedByMost(body protocol.LockBatchBody, held []protocol.MessageQueue) []protocol.MessageQueue {
	quorum := b.config().TotalReplicas/2 + 1
	if quorum <= 1 || len(held) == 0 {
		return held
	}
	ctx, cancel := context.WithTimeout(context.Background(), replicaLockWait)
	defer cancel()
	body.OnlyThisBroker, body.MQSet = true, held
	others := b.upstream.others(ctx)
	answers := make(chan []protocol.MessageQueue)
	for _, addr := range others {
		go func() { answers <- b.lockAt(ctx, addr, &body) }()
	}
	locks := map[protocol.MessageQueue]int{}
	for range others {
		for _, q := range <-answers {
			locks[q]++
		}
	}
	return slices.DeleteFunc(held, func(q protocol.MessageQueue) bool { return 1+locks[q] < quorum })
}

// lockAt returns the queues that the client now holds at another broker, none if that does not answer.
func (b *Broker) lockAt(ctx context.Context, addr string, body *protocol.LockBatchBody) []protocol.MessageQueue {
	resp, err := b.client.call(ctx, addr, &protocol.Command{Code: protocol.CodeLockBatchMQ, Body: protocol.Marshal(body)})
	var result protocol.LockBatchResult
	if err == nil {
		err = protocol.Unmarshal(resp.Body, &result)
	}
	if err != nil {
		b.log.Debug("a replica gives no locks", "err", err)
	}
	return result.LockOKMQSet
}

// unlockQueues handles UNLOCK_BATCH_MQ.
func (b *Broker) unlockQueues(r *remoting.Request) {
	var body protocol.LockBatchBody
	if err := protocol.UnmarshalRequest(r.Body, &body); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	b.locks.unlock(body.ConsumerGroup, body.ClientID, queueKeys(body.MQSet))
	if b.config().LockInStrictMode && !body.OnlyThisBroker {
		b.unlockOthers(body)
	}
	r.Reply(r.Response())
}

// unlockOthers gives the locks of the other replicas back.
func (b *Broker) unlockOthers(body protocol.LockBatchBody) {
	ctx, cancel := context.WithTimeout(context.Background(), replicaLockWait)
	defer cancel()
	body.OnlyThisBroker = true
	for _, addr := range b.upstream.others(ctx) {
		if err := b.client.Oneway(addr, &protocol.Command{Code: protocol.CodeUnlockBatchMQ, Body: protocol.Marshal(&body)}); err != nil {
			b.log.Debug("a replica keeps its locks until they expire", "err", err)
		}
	}
}

func queueKeys(set []protocol.MessageQueue) []queueKey {
	keys := make([]queueKey, len(set))
	for i, q := range set {
		keys[i] = queueKey{q.Topic, q.BrokerName, q.QueueID}
	}
	return keys
}
