package wire

import (
	"context"
	"fmt"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// abandonWait is how long a member that loses a queue waits for running handlers.
const abandonWait = time.Second

// A pause fills the window with many small batches. Only a few are kept for reuse,
// because each grows to the largest answer that it ever had.
const (
	maxSpare     = 8
	maxSpareSize = 1 << 20
)

// enter puts a batch into the window, and returns how many messages it has.
func (p *puller) enter(b *batch) int {
	n := len(b.msgs)
	b.left = n
	for range b.msgs {
		b.finished = append(b.finished, false)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.window = append(p.window, b)
	p.advance()
	return n
}

// advance drops finished batches from the front of the window. The caller holds p.mu.
func (p *puller) advance() {
	for len(p.window) > 0 && p.window[0].left == 0 {
		b := p.window[0]
		p.position = b.next
		p.window = append(p.window[:0], p.window[1:]...)
		if len(p.spare) < maxSpare && cap(b.buf) <= maxSpareSize {
			p.spare = append(p.spare, b)
		}
	}
	if len(p.window) == 0 {
		signal(p.emptied)
	}
}

// processed returns the offset below which all messages were processed.
func (p *puller) processed() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.done()
}

// done is like processed, for callers that hold p.mu.
func (p *puller) done() int64 {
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

func (p *puller) empty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.window) == 0
}

func (p *puller) busy() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active > 0
}

// begin reports whether a worker may start on a message. awaitIdle uses the same lock,
// so no handler starts once a lost queue was found idle.
func (b *batch) begin() bool {
	p := b.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped() {
		return false
	}
	p.active++
	return true
}

func (b *batch) fill(i int, r *driver.Received) (m *protocol.Message, addr string) {
	m = &b.msgs[i]
	receive(r, m, b.p.q.BrokerName)
	r.Fetch = b.fetches[i]
	return m, *b.p.addr.Load()
}

// end records the result of message i. If its handler failed and the message could not
// be sent back, it is handled again, as in RocketMQ's client.
func (b *batch) end(i int, failed error) {
	p := b.p
	done := failed == nil || p.c.way.failed(p, &b.msgs[i])
	if !done && !p.c.way.turns {
		b.msgs[i].ReconsumeTimes++
		time.AfterFunc(againPause, func() { p.hand(b, i) })
	}
	p.mu.Lock()
	p.active-- // under the same lock: once the queue is idle, a commit includes this message
	if done {
		p.settle(b, i)
	}
	p.mu.Unlock()
	if p.c.way.turns {
		p.turn <- done
	}
}

// settled records that message i is done.
func (p *puller) settled(b *batch, i int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settle(b, i)
}

// settle is like settled, for callers that hold p.mu.
func (p *puller) settle(b *batch, i int) {
	b.finished[i] = true
	b.left--
	p.advance()
}

// commit sends the group's offset to the broker, without waiting for the answer. A
// broker may handle two commits in the wrong order, and the last one counts. So a queue
// has only one commit outstanding, and pulls do not commit.
func (p *puller) commit() {
	at, answered := p.committing()
	if answered == nil {
		return
	}
	cmd := commitCommand(p.c.cfg.Group, p.q, at)
	err := p.c.client.GoTimeout(*p.addr.Load(), cmd, stepTimeout, func(resp *protocol.Command, err error) {
		if err == nil {
			err = refusal(resp)
		}
		p.c.names.failed(driver.OpCommit, err)
		p.committed(at, err == nil, answered)
	})
	if err != nil {
		p.c.names.failed(driver.OpCommit, err)
		p.committed(at, false, answered)
	}
}

// committing begins a commit if there is something new and no other commit is
// outstanding. It returns the channel that committed closes, or nil.
func (p *puller) committing() (at int64, answered chan struct{}) {
	located := p.isLocated()
	p.mu.Lock()
	defer p.mu.Unlock()
	if at = p.done(); !located || p.answered != nil || at == p.sent || p.c.cfg.Broadcast {
		return 0, nil
	}
	p.answered = make(chan struct{})
	return at, p.answered
}

// committed ends a commit.
func (p *puller) committed(at int64, ok bool, answered chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ok {
		p.sent = at
	}
	p.answered = nil
	close(answered)
}

// commitNow commits and waits until the broker has it.
func (p *puller) commitNow(ctx context.Context) error {
	if !p.isLocated() || p.c.cfg.Broadcast {
		return nil
	}
	err := p.awaitCommit(ctx)
	if err == nil {
		_, err = invoke(ctx, p.c.client, *p.addr.Load(), commitCommand(p.c.cfg.Group, p.q, p.processed()))
	}
	if err != nil {
		return fmt.Errorf("committing the offset of %s queue %d: %w", p.q.Topic, p.q.QueueID, err)
	}
	return nil
}

// awaitCommit waits for the answer to the outstanding commit.
func (p *puller) awaitCommit(ctx context.Context) error {
	p.mu.Lock()
	answered := p.answered
	p.mu.Unlock()
	if answered == nil {
		return nil
	}
	select {
	case <-answered:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the commit before is not answered: %w", ctx.Err())
	}
}

// abandon gives the queue to another member. It waits for running handlers and then
// commits, so that the other member begins after their messages. An orderly queue is
// not given away before that.
func (p *puller) abandon() {
	p.halt()
	p.awaitIdle()
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	p.c.names.failed(driver.OpCommit, p.commitNow(ctx))
	p.c.unlock(ctx, []*puller{p})
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	p.c.memory[p.q] = p.processed()
	delete(p.c.departing, p.q)
	signal(p.c.kick) // the queue may belong to this member again
}

// awaitIdle waits for running handlers. The time is bounded unless the queue is
// orderly, and also when the consumer is being closed.
func (p *puller) awaitIdle() {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	limit := time.Now().Add(abandonWait)
	for stop := p.c.stop; p.busy(); {
		select {
		case <-stop:
			stop, limit = nil, time.Now().Add(abandonWait)
		case <-tick.C:
		}
		if time.Now().After(limit) && (stop == nil || !p.c.way.turns) {
			return
		}
	}
}

func commitCommand(group string, q protocol.MessageQueue, at int64) *protocol.Command {
	return protocol.NewRequest(protocol.CodeUpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequestHeader{
		ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, CommitOffset: at, BrokerName: q.BrokerName,
	})
}
