package wire

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	defaultPullBatch = 32 // the default limit of brokers
	pullSuspend      = 15 * time.Second
	pullTimeout      = 30 * time.Second      // brokers check held pulls only every 5 s
	defaultBackoff   = 20 * time.Millisecond // see Options.PullBackoff
)

// errNotMoved is the error for a response that would make the puller repeat the same request forever.
var errNotMoved = i18n.Errorf("PULL_OFFSET_MOVED names the offset that was requested")

// puller reads one queue (Java: ProcessQueue and its PullRequest). It tracks unfinished messages in a window,
// and never commits beyond the first of them. With prefetch, the next pull is outstanding while messages are
// handled.
type puller struct {
	consumer      *consumer
	queue         protocol.MessageQueue
	routed        atomic.Pointer[replicaSet] // see replicas
	ctx           context.Context            // ends when the puller is halted or the consumer is closed
	halt          context.CancelFunc         // stops the puller; workers skip the messages that they have not begun
	located       bool                       // the start offset is known; guarded by consumer.mu
	predecessor   *puller                    // the puller that had the queue until its offset was reset, or nil
	orderlyResult chan bool                  // in sequential mode: whether each message of the current call succeeded
	sequencer     *sequencer                 // nil unless an orderly handler takes batches
	emptied       chan struct{}              // the window became empty
	locked        chan struct{}              // the lock was taken or renewed
	lockedAt      atomic.Pointer[time.Time]  // when the lock was last requested; nil until it was granted

	moved     chan struct{} // the broker has other replicas
	suggested int64         // ID of the replica to pull from next; owned by run
	next      int64         // offset of the next pull; owned by run
	pending   *pullBatch    // the outstanding pull; owned by run
	retries   backoff       // owned by run
	header    protocol.PullMessageRequestHeader
	responses chan *pullBatch

	previous atomic.Int64 // offset of the last message fetched, -1 none; restartPuller reads it
	frontier int64        // one past the highest offset fetched, or the start offset; owned by run

	mu            sync.Mutex
	window        []*pullBatch // batches that were passed to workers and are not finished, in order
	spare         []*pullBatch
	position      int64         // all messages below this offset were processed
	lastCommitted offsetCommit  // the last one that succeeded, unless a pull has failed since
	commitDone    chan struct{} // closed when the outstanding commit ends; nil if there is none
	active        int           // messages in running handlers
}

// pullBatch is one pull request and its result. It is reused.
type pullBatch struct {
	puller     *puller
	addr       string // where the request was sent
	code       protocol.ResponseCode
	err        error
	next       int64
	suggested  int64 // ID of the replica for the next pull
	fetched    time.Time
	buf        []byte
	msgs       []protocol.Message // alias buf
	fetches    []driver.Fetch     // of each message
	finished   []bool
	unfinished int
	response   protocol.PullMessageResponseHeader
	done       remoting.Callback
	state      atomic.Int32 // pullPending, pullCompleted or pullAbandoned
}

func newPuller(c *consumer, queue protocol.MessageQueue, replicas replicaSet) *puller {
	p := &puller{
		consumer:      c,
		queue:         queue,
		responses:     make(chan *pullBatch, 1),
		orderlyResult: make(chan bool, c.cfg.BatchSize()),
		emptied:       make(chan struct{}, 1),
		locked:        make(chan struct{}, 1),
		moved:         make(chan struct{}, 1),
	}

	p.ctx, p.halt = context.WithCancel(c.ctx)
	p.routed.Store(&replicas)
	p.previous.Store(-1)

	p.header = protocol.PullMessageRequestHeader{
		ConsumerGroup:        c.cfg.Group,
		Topic:                queue.Topic,
		QueueID:              queue.QueueID,
		MaxMsgNums:           int32(c.cfg.PullBatch),
		SuspendTimeoutMillis: pullSuspend.Milliseconds(),
		ExpressionType:       protocol.ExpressionTag,
		BrokerName:           queue.BrokerName,
	}
	if queue.Topic != c.retryTopic {
		p.header.ExpressionType, _ = c.expression()
	}
	return p
}

// replicas returns the replicas of the queue's broker, from the last route that had any.
func (p *puller) replicas() replicaSet { return *p.routed.Load() }

func (p *puller) hasMaster() bool { return p.replicas().master() != "" }

func (p *puller) isStopped() bool { return p.ctx.Err() != nil }

// sleep waits for d. It returns false if the puller has been stopped.
func (p *puller) sleep(d time.Duration) bool { return driver.Sleep(p.ctx, d) }

// awaitSignal waits for a notification. It returns false if the puller has been stopped.
func (p *puller) awaitSignal(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	case <-p.ctx.Done():
		return false
	}
}

// run pulls until the queue goes away or the consumer is closed.
func (p *puller) run() {
	if !p.awaitLock() || !p.findStartOffset() || !p.awaitPredecessor() {
		return
	}

	if p.consumer.strategy.gathers {
		p.sequencer = newSequencer(p)
		p.consumer.loops.Go(p.sequencer.run)
	}

	p.frontier = p.next
	p.sendPull()

	for {
		b, ok := p.awaitResponse()
		if !ok {
			return
		}
		if wait := p.acceptResponse(b); wait > 0 && !p.sleep(wait) {
			return
		}

		if p.consumer.strategy.prefetch {
			p.sendPull() // the next pull is outstanding while b is handled
		}
		if !p.consumer.strategy.deliver(p, b) {
			return
		}
		if !p.consumer.strategy.prefetch {
			p.sendPull()
		}
	}
}

// awaitResponse waits for the outstanding pull. ok is false if the puller has been stopped.
func (p *puller) awaitResponse() (b *pullBatch, ok bool) {
	for {
		select {
		case b = <-p.responses:
			return b, true
		case <-p.moved:
			p.resendPull()
		case <-p.ctx.Done():
			return nil, false
		}
	}
}

// findStartOffset determines the start offset: the committed one, or else the beginning or end of the queue. It retries
// until it succeeds, and returns false if the puller has been stopped.
func (p *puller) findStartOffset() bool {
	for !p.isLocated() {
		offset, err := p.fetchStartOffset()
		if err == nil {
			p.setStartOffset(offset)
			return true
		}

		p.consumer.reportError(driver.OpQueryOffset, err)
		driver.Notify(p.consumer.lostBroker)
		if !p.sleep(p.retries.next(p.consumer.backoff)) {
			return false
		}
	}

	return true
}

func (p *puller) isLocated() bool {
	p.consumer.mu.Lock()
	defer p.consumer.mu.Unlock()
	return p.located
}

func (p *puller) setStartOffset(offset int64) {
	p.next = offset

	p.mu.Lock()
	p.position = offset
	p.mu.Unlock()

	p.consumer.mu.Lock()
	defer p.consumer.mu.Unlock()

	p.located = true
	p.consumer.checkReady()
}

func (p *puller) fetchStartOffset() (int64, error) {
	p.consumer.locating <- struct{}{}
	defer func() { <-p.consumer.locating }()

	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()

	q := routedQueue{p.queue, p.replicas().masterOrSlave()}
	if p.consumer.cfg.Broadcast {
		if at, ok := p.consumer.localOffset(p.queue); ok {
			return at, nil
		}
		return p.defaultOffset(ctx, q)
	}

	at, err := nodeAt(p.consumer.client, q.Addr).CommittedOffset(ctx, p.consumer.cfg.Group, p.queue)
	if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
		at, err = p.defaultOffset(ctx, q)
	} else if at > 0 { // 0 is also the response for a group without an offset, if the queue is young
		return at, err
	}

	if err == nil && !p.isStopped() {
		// If a group's first commits for a topic arrive together, Java's broker acknowledges all of them but may keep only one
		// (ConsumerOffsetManager.commitOffset in 5.3.3). The first commits therefore carry the start offsets, which are repeated.
		_, failed := invoke(ctx, p.consumer.client, q.Addr, commitCommand(p.consumer.cfg.Group, p.queue, at))
		p.consumer.reportError(driver.OpCommit, failed)
	}

	return at, err
}

// defaultOffset returns where a group without an offset starts.
func (p *puller) defaultOffset(ctx context.Context, q routedQueue) (int64, error) {
	if p.consumer.cfg.FromLast && p.queue.Topic != p.consumer.retryTopic {
		if q.Addr != p.replicas().master() { // a slave may be behind, and may merely lack the group's offset
			return 0, errNoMaster
		}
		return nodeAt(p.consumer.client, q.Addr).MaxOffset(ctx, q.header())
	}

	// Like Java's client, begin at 0 and let the broker correct that in its response to the pull. Querying the
	// minimum offset needs the permission Get, which a consumer may lack.
	return 0, nil
}

func (c *consumer) localOffset(q protocol.MessageQueue) (int64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.localOffsets[q]
	return at, ok
}

// awaitPredecessor waits for the current message of the previous puller, if messages are handled
// one at a time. It returns false if the puller has been stopped.
func (p *puller) awaitPredecessor() bool {
	if p.predecessor == nil || !p.consumer.strategy.sequential {
		return true
	}

	for p.predecessor.hasRunningHandlers() {
		if !p.sleep(time.Millisecond) {
			return false
		}
	}

	return true
}

// sendPull sends the next pull. Its result arrives on p.responses, even if it is an error.
func (p *puller) sendPull() {
	b := p.newBatch()
	b.state.Store(pullPending)
	b.addr = p.replicas().forPull(p.suggested)
	p.pending = b

	p.header.QueueOffset = p.next
	p.header.SysFlag = protocol.PullSuspend
	cmd := protocol.Command{Code: protocol.CodePullMessage, Header: &p.header}
	if err := p.consumer.client.GoTimeout(b.addr, &cmd, pullTimeout, b.done); err != nil {
		b.complete(nil, err)
	}
}

func (p *puller) newBatch() *pullBatch {
	p.mu.Lock()
	defer p.mu.Unlock()

	if n := len(p.spare); n > 0 {
		b := p.spare[n-1]
		p.spare = p.spare[:n-1]
		return b
	}

	b := &pullBatch{puller: p}
	b.done = b.complete
	return b
}

// complete copies the response. It runs on the connection's reader.
func (b *pullBatch) complete(resp *protocol.Command, err error) {
	if !b.state.CompareAndSwap(pullPending, pullCompleted) {
		return
	}

	b.err = err
	b.code = 0
	b.buf = b.buf[:0]
	b.msgs = b.msgs[:0]
	b.finished = b.finished[:0]
	b.unfinished = 0
	if err == nil {
		b.code = resp.Status
		b.decodeResponse(resp)
	}

	if b.err == nil && b.code == protocol.RespPullOffsetMoved {
		if b.next != b.puller.header.QueueOffset {
			b.puller.consumer.restartPuller(b.puller, b.puller.resumeOffset(b.next))
			return
		}
		b.err = errNotMoved
	}

	b.puller.responses <- b // never blocks: only one pull is outstanding
}

// resumeOffset returns where to continue after PULL_OFFSET_MOVED to next. The log of a new master may end below
// offsets that the old one delivered. Messages that still wait for a worker are then pulled again.
func (p *puller) resumeOffset(next int64) int64 {
	if next > p.header.QueueOffset {
		return next
	}
	return min(next, p.processedOffset())
}

func (b *pullBatch) decodeResponse(resp *protocol.Command) {
	if !isPullResult(resp.Status) {
		b.err = responseError(resp)
		return
	}
	if b.err = b.response.Decode(resp.Fields); b.err != nil {
		return
	}

	b.next = b.response.NextBeginOffset
	b.suggested = b.response.SuggestWhichBrokerID
	b.response = protocol.PullMessageResponseHeader{}
	if resp.Status != protocol.RespSuccess {
		return
	}

	b.buf = append(b.buf, resp.Body...)
	b.fetched = time.Now()

	for at := 0; at < len(b.buf); {
		b.msgs = append(b.msgs, protocol.Message{})
		n, err := protocol.DecodeMessage(b.buf[at:], &b.msgs[len(b.msgs)-1])
		if err != nil {
			b.err = i18n.Errorf("messages of %s queue %d: %w", b.puller.queue.Topic, b.puller.queue.QueueID, err)
			return
		}
		at += n
	}
}

// acceptResponse advances past a response, and returns how long to wait before the next pull.
func (p *puller) acceptResponse(b *pullBatch) (wait time.Duration) {
	if b.err != nil {
		p.handleFailure(b.err)
		b.msgs = b.msgs[:0]
		b.next = p.next
		p.suggested = protocol.MasterID // the suggested slave may be gone
		return p.retries.next(p.consumer.backoff)
	}
	p.retries.reset()

	// A slave that has nothing new may refer to the master without holding the pull, even if there is no master.
	p.suggested = b.suggested
	isSamePull := b.next == p.next && p.replicas().forPull(p.suggested) == b.addr
	if b.code == protocol.RespPullRetryImmediately && isSamePull {
		wait = p.consumer.backoff
	}

	p.recordFetches(b)
	p.next = b.next
	return wait
}

// recordFetches records the order of the messages of b, the response to a pull from p.next.
func (p *puller) recordFetches(b *pullBatch) {
	b.fetches = b.fetches[:0]
	previous := p.previous.Load()
	for i := range b.msgs {
		offset := b.msgs[i].QueueOffset
		b.fetches = append(b.fetches, driver.Fetch{
			Known:    true,
			Moved:    i == 0 && p.next <= previous,
			Previous: previous,
			Gap:      max(0, offset-p.frontier),
		})

		previous = offset
		p.frontier = max(p.frontier, offset+1)
	}

	p.previous.Store(previous)
}

// handleFailure reports a failed pull and triggers recovery.
func (p *puller) handleFailure(err error) {
	if p.isStopped() {
		return
	}

	// The broker may have crashed and lost the last commit, and in an idle queue no other would follow.
	p.mu.Lock()
	p.lastCommitted = offsetCommit{}
	p.mu.Unlock()

	if protocol.IsResponseError(err) {
		driver.Notify(p.consumer.needHeartbeat) // after a restart the broker does not know this member
	} else if !errors.Is(err, remoting.ErrTimeout) {
		driver.Notify(p.consumer.needHeartbeat)
		driver.Notify(p.consumer.lostBroker)
	}

	p.consumer.reportError(driver.OpPull, err)
}

// States of a pull.
const (
	pullPending int32 = iota
	pullCompleted
	pullAbandoned // the pull was sent to another replica, so the response is ignored
)

// setReplicas makes the puller use the replicas of a new route. It does not wait for the current pull, which may hang
// for as long as the old master is frozen.
func (p *puller) setReplicas(replicas replicaSet) {
	if before := p.routed.Swap(&replicas); !maps.Equal(*before, replicas) {
		driver.Notify(p.moved)
	}
}

// resendPull sends the outstanding pull again if another replica has to serve it now, unless the former one has
// responded. Only run calls it.
func (p *puller) resendPull() {
	hasMoved := p.pending.addr != p.replicas().forPull(p.suggested)
	if hasMoved && p.pending.state.CompareAndSwap(pullPending, pullAbandoned) {
		p.sendPull()
	}
}
