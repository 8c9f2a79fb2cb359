package wire

import (
	"context"
	"errors"
	"maps"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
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
	byName := groupByBroker(c.pullers())
	return errors.Join(fanOut(ctx, requestTimeout, maps.Keys(byName), func(ctx context.Context, name string) error {
		return c.lockAt(ctx, byName[name][0].replicas().master(), byName[name])
	})...)
}

// groupByBroker returns pullers by the name of their broker. A proxy forwards a request to only one.
func groupByBroker(pullers []*puller) map[string][]*puller {
	out := map[string][]*puller{}
	for _, p := range pullers {
		out[p.queue.BrokerName] = append(out[p.queue.BrokerName], p)
	}
	return out
}

// lockAt locks queues at their master, whose address is "" if there is none.
func (c *consumer) lockAt(ctx context.Context, addr string, pullers []*puller) error {
	if addr == "" { // a slave would grant the locks that the master has granted to others
		return errNoMaster
	}

	requested := time.Now()
	resp, err := invoke(ctx, c.client, addr, &protocol.Command{Code: protocol.CodeLockBatchMQ, Body: c.lockBody(pullers)})
	if err != nil {
		return err
	}

	var result protocol.LockBatchResult
	if err := protocol.Unmarshal(resp.Body, &result); err != nil {
		return i18n.Errorf("queues locked at %s: %w", addr, err)
	}

	locked := map[protocol.MessageQueue]bool{}
	for _, q := range result.LockOKMQSet {
		locked[q] = true
	}

	missing := 0
	for _, p := range pullers {
		if !p.recordLock(locked[p.queue], requested) {
			missing++
		}
	}

	if missing > 0 {
		return i18n.Errorf("group %s: %d {queue|queues} of %s are locked by others", c.cfg.Group, missing, addr)
	}
	return nil
}

func (c *consumer) lockBody(pullers []*puller) []byte {
	body := protocol.LockBatchBody{ConsumerGroup: c.cfg.Group, ClientID: c.id}
	for _, p := range pullers {
		body.MQSet = append(body.MQSet, p.queue)
	}
	return protocol.Marshal(&body)
}

// recordLock records the result of a lock request, and reports whether p holds its queue. If another member may
// have held the lock in between, the queue is dropped, so that the next rebalance restarts it at the committed
// offset.
func (p *puller) recordLock(held bool, requested time.Time) bool {
	before := p.lockedAt.Load()
	if before != nil && (!held || requested.Sub(*before) > lockTTL) {
		p.consumer.dropQueue(p)
		return false
	}
	if held {
		p.lockedAt.Store(&requested)
		driver.Notify(p.locked)
	}

	return held
}

// dropQueue stops the puller of a queue whose lock was lost.
func (c *consumer) dropQueue(p *puller) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owned[p.queue] == p {
		delete(c.owned, p.queue)
		p.halt()
		driver.Notify(c.needRebalance)
	}
}

func (p *puller) hasValidLock() bool {
	at := p.lockedAt.Load()
	return at != nil && time.Since(*at) <= lockValidity
}

// awaitLock waits until the queue is locked, if it needs a lock. It returns false if
// the puller has been stopped.
func (p *puller) awaitLock() bool {
	for p.consumer.strategy.locks && !p.hasValidLock() {
		select {
		case <-p.locked:
		case <-p.ctx.Done():
			return false
		}
	}
	return !p.isStopped()
}

// unlockQueues releases the locks of queues. If that fails, the locks expire within a minute.
func (c *consumer) unlockQueues(ctx context.Context, pullers []*puller) {
	if !c.strategy.locks {
		return
	}

	byName := groupByBroker(pullers)
	failed := fanOut(ctx, stragglerTimeout, maps.Keys(byName), func(ctx context.Context, name string) error {
		master := byName[name][0].replicas().master()
		if master == "" {
			return errNoMaster
		}

		unlock := &protocol.Command{Code: protocol.CodeUnlockBatchMQ, Body: c.lockBody(byName[name])}
		_, err := invoke(ctx, c.client, master, unlock)
		return err
	})

	for _, err := range failed {
		c.nameServers.log.Debug("unlocking queues failed", "group", c.cfg.Group, "error", err)
	}
}
