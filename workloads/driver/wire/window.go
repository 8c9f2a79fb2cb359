package wire

import (
	"context"
	"errors"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// releaseTimeout is how long a member that loses a queue waits for running handlers.
const releaseTimeout = time.Second

// A pause fills the window with many small batches. Only a few are kept for reuse, because each keeps the
// buffer of its largest response.
const (
	maxSpare     = 8
	maxSpareSize = 1 << 20
)

// addToWindow puts a batch into the window, and returns how many messages it has.
func (p *puller) addToWindow(b *pullBatch) int {
	n := len(b.msgs)
	b.unfinished = n

	for range b.msgs {
		b.finished = append(b.finished, false)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	p.window = append(p.window, b)
	p.advanceWindow()
	return n
}

// advanceWindow drops finished batches from the front of the window. The caller holds p.mu.
func (p *puller) advanceWindow() {
	for len(p.window) > 0 && p.window[0].unfinished == 0 {
		b := p.window[0]
		p.position = b.next
		p.window = append(p.window[:0], p.window[1:]...)
		if len(p.spare) < maxSpare && cap(b.buf) <= maxSpareSize {
			p.spare = append(p.spare, b)
		}
	}

	if len(p.window) == 0 {
		driver.Notify(p.emptied)
	}
}

// processedOffset returns the offset below which all messages were processed.
func (p *puller) processedOffset() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.processedOffsetLocked()
}

// processedOffsetLocked is processedOffset for callers that hold p.mu.
func (p *puller) processedOffsetLocked() int64 {
	if len(p.window) == 0 {
		return p.position
	}

	b := p.window[0]
	for i, done := range b.finished {
		if !done {
			return b.msgs[i].QueueOffset
		}
	}

	return b.next
}

func (p *puller) isWindowEmpty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.window) == 0
}

func (p *puller) countUnfinished() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, b := range p.window {
		n += b.unfinished
	}
	return n
}

func (p *puller) hasRunningHandlers() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active > 0
}

// beginHandler reports whether a worker may start on a message. awaitIdle uses the same lock,
// so no handler starts once a lost queue was found idle.
func (p *puller) beginHandler() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isStopped() {
		return false
	}
	p.active++
	return true
}

func (b *pullBatch) begin() bool { return b.puller.beginHandler() }

func (b *pullBatch) fill(i int, r *driver.Received) (m *protocol.Message, addr string) {
	m = &b.msgs[i]
	fillReceived(r, m, b.puller.queue.BrokerName)
	r.Fetch = b.fetches[i]
	r.Fetched = b.fetched
	return m, b.puller.replicas().masterOrSlave()
}

// end records the result of message i. If its handler failed and the message could not
// be sent back, it is handled again, as in RocketMQ's client.
func (b *pullBatch) end(i int, failed error) {
	p := b.puller
	declined := errors.Is(failed, driver.ErrDeclined)
	if declined {
		p.halt() // the message stays in the window, so no commit passes it
	}

	done := failed == nil || (!declined && p.consumer.strategy.onFailure(p, &b.msgs[i]))
	if !done && !declined && !p.consumer.strategy.sequential {
		b.msgs[i].ReconsumeTimes++
		time.AfterFunc(localRetryDelay, func() { p.dispatchMessage(b, i) })
	}

	p.mu.Lock()
	p.active-- // under the same lock: once the queue is idle, a commit includes this message
	if done {
		p.markDoneLocked(b, i)
	}
	p.mu.Unlock()

	if p.consumer.strategy.sequential {
		p.orderlyResult <- done
	}
}

// markDone records that message i is done.
func (p *puller) markDone(b *pullBatch, i int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.markDoneLocked(b, i)
}

// markDoneLocked is markDone for callers that hold p.mu.
func (p *puller) markDoneLocked(b *pullBatch, i int) {
	b.finished[i] = true
	b.unfinished--
	p.advanceWindow()
}

// offsetCommit is an offset and the broker that it is sent to. A new master gets the offset even if it has not
// changed, because the former one may have accepted it as a slave, or before its slaves had copied it.
type offsetCommit struct {
	addr   string
	offset int64
}

// commit sends the group's offset to the broker without waiting. A broker may handle two commits out of order,
// and the last one wins. So a queue has only one commit outstanding, and pulls do not commit.
func (p *puller) commit() {
	next, done := p.beginCommit()
	if done == nil {
		return
	}

	complete := func(resp *protocol.Command, err error) {
		if err == nil {
			err = responseError(resp)
		}
		p.consumer.reportError(driver.OpCommit, err)
		p.endCommit(next, err == nil, done)
	}
	if err := p.consumer.client.GoTimeout(next.addr, commitCommand(p.consumer.cfg.Group, p.queue, next.offset),
		requestTimeout, complete); err != nil {
		complete(nil, err)
	}
}

// beginCommit starts a commit if the offset or the master has changed and no other commit is outstanding. It returns
// the channel that endCommit closes, or nil.
func (p *puller) beginCommit() (next offsetCommit, done chan struct{}) {
	located := p.isLocated()

	p.mu.Lock()
	defer p.mu.Unlock()

	next = offsetCommit{p.replicas().masterOrSlave(), p.processedOffsetLocked()}
	if !located || p.commitDone != nil || next == p.lastCommitted || p.consumer.cfg.Broadcast {
		return next, nil
	}

	p.commitDone = make(chan struct{})
	return next, p.commitDone
}

func (p *puller) endCommit(c offsetCommit, ok bool, done chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ok {
		p.lastCommitted = c
	}
	p.commitDone = nil
	close(done)
}

// commitNow commits and waits until the broker has it.
func (p *puller) commitNow(ctx context.Context) error {
	if !p.isLocated() || p.consumer.cfg.Broadcast {
		return nil
	}

	err := p.awaitCommit(ctx)
	if err == nil {
		commit := commitCommand(p.consumer.cfg.Group, p.queue, p.processedOffset())
		_, err = invoke(ctx, p.consumer.client, p.replicas().masterOrSlave(), commit)
	}
	if err != nil {
		return i18n.Errorf("committing the offset of %s queue %d: %w", p.queue.Topic, p.queue.QueueID, err)
	}

	return nil
}

// awaitCommit waits for the outstanding commit, if any.
func (p *puller) awaitCommit(ctx context.Context) error {
	p.mu.Lock()
	done := p.commitDone
	p.mu.Unlock()

	if done == nil {
		return nil
	}

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return i18n.Errorf("the previous commit is still outstanding: %w", ctx.Err())
	}
}

// releaseQueue hands the queue over to another member. It waits for running handlers and then commits, so that the
// other member starts after their messages. An ordered queue stays locked until then.
func (p *puller) releaseQueue() {
	p.halt()
	p.awaitIdle()

	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()

	p.consumer.reportError(driver.OpCommit, p.commitNow(ctx))
	p.consumer.unlockQueues(ctx, []*puller{p})

	p.consumer.mu.Lock()
	defer p.consumer.mu.Unlock()

	p.consumer.localOffsets[p.queue] = p.processedOffset()
	delete(p.consumer.releasing, p.queue)
	driver.Notify(p.consumer.needRebalance) // the queue may belong to this member again
}

// awaitIdle waits for running handlers, for at most releaseTimeout. For an ordered queue that limit applies
// only once the consumer is being closed.
func (p *puller) awaitIdle() {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	limit := time.Now().Add(releaseTimeout)
	closing := p.consumer.ctx.Done() // nil once the consumer is being closed
	for p.hasRunningHandlers() {
		select {
		case <-closing:
			closing = nil
			limit = time.Now().Add(releaseTimeout)
		case <-tick.C:
		}

		isLimited := closing == nil || !p.consumer.strategy.sequential
		if isLimited && time.Now().After(limit) {
			return
		}
	}
}

func commitCommand(group string, q protocol.MessageQueue, at int64) *protocol.Command {
	return protocol.NewRequest(protocol.CodeUpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequestHeader{
		ConsumerGroup: group,
		Topic:         q.Topic,
		QueueID:       q.QueueID,
		CommitOffset:  at,
		BrokerName:    q.BrokerName,
	})
}
