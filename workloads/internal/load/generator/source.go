package generator

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/arrival"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/payload"
)

// source generates the messages of one producer group and assigns them to the group's instances. Only the pacer uses
// a source, except in closed-loop phases and for a step, whose handlers send.
type source struct {
	layout    *layout.Layout
	shard     shard
	clock     *clock.Run
	records   *clientRecords
	quotas    []*quota      // by phase
	timerSkew time.Duration // see Preparation

	group     int
	spec      *workloads.Producer
	topics    *layout.TopicSet
	batch     int // messages per send of a closed loop
	instances []*producerInstance
	keyed     bool         // messages of a key go to one queue
	sequencer *sequencer   // nil if keys are not kept in order
	flows     *flow.Sender // nil unless the messages start flows

	senders         sync.WaitGroup // users and the sequencer
	sendGate        sync.RWMutex   // held by users while they call a producer
	producersClosed chan struct{}
	grace           atomic.Pointer[context.Context] // set by close; when the context ends, drivers close their connections

	_               [64]byte   // padding, because results are handled on other CPUs, which read the fields above
	mu              sync.Mutex // is held while an arrival is recorded; see reporter.takeCut
	builder         *payload.Builder
	firstClosed     int64 // the number of the first send of a closed loop
	closedLoopSends int64
}

func newSource(
	group int, l *layout.Layout, sh shard, c *clock.Run, records *clientRecords, quotas []*quota, timerSkew time.Duration,
) *source {
	spec := &l.Plan.Producers[group]
	s := &source{
		layout:          l,
		shard:           sh,
		clock:           c,
		records:         records,
		quotas:          quotas,
		timerSkew:       timerSkew,
		group:           group,
		spec:            spec,
		topics:          l.Topics[spec.Topic],
		batch:           spec.FullBatch(),
		keyed:           spec.Ordered && spec.Keys.Kind != workloads.KeyNone && spec.Keys.Kind != "",
		producersClosed: make(chan struct{}),
		builder:         payload.NewBuilder(l.Plan, group),
		firstClosed:     arrival.FirstClosed(l.Plan, group),
	}
	s.builder.Run = l.Run
	if records.flows != nil {
		s.flows = records.flows.NewSender(spec)
	}
	if spec.Ordered {
		s.sequencer = newSequencer(max(1, spec.Count)*max(1, spec.MaxInFlight) + maxUsers(l.Plan, spec.Name))
	}

	return s
}

// startInstances starts the instances. first is the ledger's producer number for the first instance.
func (s *source) startInstances(ctx context.Context, d driver.Driver, first int) error {
	began := time.Now()
	count := max(1, s.spec.Count)
	for n := range count {
		index := s.shard.globalIndex(n)
		if err := clock.AwaitOffset(ctx, began, s.layout.StartOffset(index, count*s.shard.of)); err != nil {
			return err
		}

		i, err := startInstance(ctx, d, s, first+n, index)
		if err != nil {
			return err
		}
		s.instances = append(s.instances, i)
	}

	if s.sequencer != nil {
		send := func(m *driver.Message) { s.instances[m.Producer-first].send(m) }
		s.senders.Go(func() { s.sequencer.run(send, s.producersClosed) })
	}
	return nil
}

// close closes the instances after the run has stopped, and returns when every message has its result.
func (s *source) close(ctx context.Context, log *slog.Logger) {
	s.sendGate.Lock()   // waits for users that are calling a producer; other users see that the run is over
	s.sendGate.Unlock() //nolint:staticcheck // the lock is only a barrier

	s.grace.Store(&ctx)
	var closing sync.WaitGroup
	for _, i := range s.instances {
		closing.Go(func() {
			if err := i.producer.Close(ctx); err != nil {
				log.Warn("closing a producer", "name", i.name, "error", err)
			}
		})
	}
	closing.Wait()

	close(s.producersClosed)
	s.senders.Wait()
}

// isGraceOver reports whether close has stopped waiting for results.
func (s *source) isGraceOver() bool {
	grace := s.grace.Load()
	return grace != nil && (*grace).Err() != nil
}

// newSchedule returns this generator's part of the arrivals. If keys are kept in order, it returns all arrivals: the
// generator then picks the arrivals whose keys it owns.
func (s *source) newSchedule() *arrival.Schedule {
	if s.shard.of > 1 && !s.spec.Ordered {
		return arrival.NewShardSchedule(s.layout.Plan, s.group, s.shard.index, s.shard.of)
	}
	return arrival.NewSchedule(s.layout.Plan, s.group)
}

// sendSchedule yields the sends of a pacer in order. arrival.Schedule and arrival.Batcher implement it.
type sendSchedule interface {
	Next() (arrival.Arrival, bool)
	SkipPhase()
}

func (s *source) newSendSchedule(arrivals *arrival.Schedule) sendSchedule {
	if limits := s.spec.AutoBatch; limits != nil {
		// The users of closed loops share s.builder, and the batcher holds no lock.
		return arrival.NewBatcher(arrivals, *limits, max(1, s.spec.Count), payload.NewBuilder(s.layout.Plan, s.group).Size)
	}
	return arrivals
}

// nextClosed returns the next send of a closed loop. As in the schedule, this generator sends its share of the
// messages or, if keys are kept in order, the messages whose keys it owns.
func (s *source) nextClosed() arrival.Arrival {
	first := s.firstClosed
	for {
		s.mu.Lock()
		n := first + s.closedLoopSends
		s.closedLoopSends++
		s.mu.Unlock()

		if s.sequencer == nil { // the shards take the sends in turn
			n = first + (n-first)*int64(s.shard.of) + int64(s.shard.index)
		}

		a := arrival.Arrival{Number: n, Index: n * int64(s.batch), Messages: s.batch}
		if s.ownsMessage(a.Index) {
			return a
		}
	}
}

// ownsMessage reports whether this generator sends a message. In an ordered group, all messages of a key belong
// to one shard.
func (s *source) ownsMessage(index int64) bool {
	if s.sequencer == nil || s.shard.of == 1 {
		return true
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return payload.KeyHash(s.builder.Key(index))>>16%uint64(s.shard.of) == uint64(s.shard.index)
}

// fillMessage generates arrival a in m, and writes the send to the journal. It returns the instance that sends m, and
// whether m may be sent at once. The caller holds s.mu, so that sequence numbers and send order are decided together.
func (s *source) fillMessage(m *driver.Message, a arrival.Arrival, token any) (instance *producerInstance, maySend bool) {
	m.Intended = s.clock.Start.Add(a.At)
	s.builder.Start = s.clock.Start
	if a.Items != nil {
		s.builder.FillBatch(m, a.Messages, func(i int) (int64, time.Duration) { return a.Items[i].Index, a.Items[i].Waited })
	} else {
		s.builder.Fill(m, a.Index, a.Messages)
	}
	if s.layout.Proxied && m.Transaction != driver.TxUnknown { // a proxy may discard the commit, and the broker then checks
		m.Check = m.Transaction
	}

	return s.registerMessage(m, a.Number, a.Phase, token)
}

// registerMessage addresses and stamps the n-th send of the group, whose content is final, and writes it to the journal. Its
// results and its lock are those of fillMessage.
func (s *source) registerMessage(m *driver.Message, n int64, phase int, token any) (instance *producerInstance, maySend bool) {
	*s.records.due.At(phase, s.group) += int64(m.Messages())

	// All messages of a key come from one instance, so that its sequence numbers show their order.
	instance = s.instanceFor(n)
	if s.sequencer != nil {
		instance = s.instances[s.builder.Owner(m.Key)]
	}

	// A key decides the topic and the queue. Other messages take the topics in turn, and leave the queue to the driver.
	m.Queue = -1
	m.FIFO = s.keyed && s.layout.Proxied
	m.TopicIndex = int32(instance.nextTopic)
	topics := s.topics.Names
	if s.keyed {
		hash := payload.KeyHash(m.Key)
		m.Queue = int32(hash & math.MaxInt32) // the driver reduces it modulo the number of queues
		m.TopicIndex = int32(hash >> 32 * uint64(len(topics)) >> 32)
	} else {
		instance.nextTopic++
		if instance.nextTopic == len(topics) {
			instance.nextTopic = 0
		}
	}
	m.Topic = topics[m.TopicIndex]

	m.Producer = instance.number
	m.Sequence = instance.sequence
	m.Phase = phase
	m.Token = token
	instance.sequence += int64(m.Messages())

	// The identity has the due time in this machine's clock, so the target's skew is added only afterwards.
	payload.StampMessage(m, s.layout.Run, s.layout.DelayLevels)
	if !m.DeliverAt.IsZero() {
		m.DeliverAt = m.DeliverAt.Add(s.timerSkew)
	}

	s.records.journal.RecordSend(m)
	if s.flows != nil {
		s.flows.RecordSend(m)
	}
	return instance, s.sequencer == nil || s.sequencer.acquire(m)
}

// poolFor returns the pool of the instance that will send an arrival.
func (s *source) poolFor(a arrival.Arrival) *messagePool {
	if s.sequencer == nil {
		return s.instanceFor(a.Number).pool
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instances[s.builder.Owner(s.builder.Key(a.Index))].pool
}

// instanceFor returns the instance that makes the n-th send of the group.
func (s *source) instanceFor(n int64) *producerInstance {
	return s.instances[n/int64(s.shard.of)%int64(len(s.instances))]
}
