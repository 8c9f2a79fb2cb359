package wire

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmqbench/refbroker/protocol"
)

// A broker keeps a queue lock for one minute after the last request for it. A member renews it every 20 s, and
// relies on it for only half of that minute.
const (
	lockInterval = 20 * time.Second
	lockValidity = 30 * time.Second
	lockTTL      = time.Minute
)

// lockAll locks all owned queues at their brokers, and renews existing locks. It
// returns an error if some could not be locked because another member still has them.
func (c *consumer) lockAll(ctx context.Context) error {
	byAddr := byBroker(c.pullers())
	return errors.Join(fanOut(ctx, requestTimeout, maps.Keys(byAddr), func(ctx context.Context, addr string) error {
		return c.lockAt(ctx, addr, byAddr[addr])
	})...)
}

// byBroker returns pullers by the address of their broker.
func byBroker(pullers []*puller) map[string][]*puller {
	out := map[string][]*puller{}
	for _, p := range pullers {
		addr := *p.addr.Load()
		out[addr] = append(out[addr], p)
	}
	return out
}

func (c *consumer) lockAt(ctx context.Context, addr string, pullers []*puller) error {
	requested := time.Now()
	resp, err := invoke(ctx, c.client, addr, &protocol.Command{Code: protocol.CodeLockBatchMQ, Body: c.lockBody(pullers)})
	if err != nil {
		return err
	}
	var result protocol.LockBatchResult
	if err := protocol.Unmarshal(resp.Body, &result); err != nil {
		return fmt.Errorf("queues locked at %s: %w", addr, err)
	}
	missing := 0
	for _, p := range pullers {
		if !p.recordLock(slices.Contains(result.LockOKMQSet, p.q), requested) {
			missing++
		}
	}
	if missing > 0 {
		return fmt.Errorf("group %s: %d queues of %s are locked by others", c.cfg.Group, missing, addr)
	}
	return nil
}

func (c *consumer) lockBody(pullers []*puller) []byte {
	body := protocol.LockBatchBody{ConsumerGroup: c.cfg.Group, ClientID: c.id}
	for _, p := range pullers {
		body.MQSet = append(body.MQSet, p.q)
	}
	return protocol.Marshal(&body)
}

// recordLock records the result of a lock request, and reports whether p holds its queue. If another member may
// have held the lock in between, the queue is dropped, so that the next rebalance restarts it at the committed
// offset.
func (p *puller) recordLock(held bool, requested time.Time) bool {
	before := p.lockedAt.Load()
	if before != 0 && (!held || requested.UnixNano()-before > int64(lockTTL)) {
		p.c.dropQueue(p)
		return false
	}
	if held {
		p.lockedAt.Store(requested.UnixNano())
		signal(p.locked)
	}
	return held
}

// dropQueue stops the puller of a queue whose lock was lost.
func (c *consumer) dropQueue(p *puller) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owned[p.q] == p {
		delete(c.owned, p.q)
		p.halt()
		signal(c.needRebalance)
	}
}

// awaitLock waits until the queue is locked, if it needs a lock. It returns false if
// the puller has been stopped.
func (p *puller) awaitLock() bool {
	for p.c.strategy.locks && time.Now().UnixNano()-p.lockedAt.Load() > int64(lockValidity) {
		select {
		case <-p.locked:
		case <-p.stop:
			return false
		case <-p.c.stop:
			return false
		}
	}
	return !p.stopped()
}

// unlock releases the locks of queues. If that fails, the locks expire within a minute.
func (c *consumer) unlock(ctx context.Context, pullers []*puller) {
	if !c.strategy.locks {
		return
	}
	byAddr := byBroker(pullers)
	for _, err := range fanOut(ctx, stragglerTimeout, maps.Keys(byAddr), func(ctx context.Context, addr string) error {
		_, err := invoke(ctx, c.client, addr, &protocol.Command{Code: protocol.CodeUnlockBatchMQ, Body: c.lockBody(byAddr[addr])})
		return err
	}) {
		c.nameServers.log.Debug("unlocking queues failed", "group", c.cfg.Group, "error", err)
	}
}
