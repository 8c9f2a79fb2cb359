package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

var asyncStage = stage{
	name: "async", discards: true, limit: startLimit, prepare: startBroker,
	rows: []row{ // the first row takes most of the warm-up, which is shortest at a high rate
		sendRow("async-256", "8 connections × 32 in flight", load{shape: shape{8, 32}, size: 1024}, goal{cpu: 5}),
		sendRow("async-1", "1 × 1", load{shape: shape{1, 1}, size: 1024}, goal{cpu: 6}),
		sendRow("async-1000", "1,000 × 1", load{shape: shape{1000, 1}, size: 1024}, goal{cpu: 4}),
		sendRow("async-16K", "8 × 32, 16 KiB", load{shape: shape{8, 32}, size: 16 << 10}, goal{cpu: 2.5}),
		sendRow("batch", "8 × 4, batches of 32 × 128 B", load{shape: shape{8, 4}, size: 128, batch: 32}, goal{}),
	},
}

// wideStage comes after the other rows, because idle queues would add to their CPU time.
var wideStage = stage{
	name: "wide", follows: "async", discards: true, limit: startLimit, prepare: startBroker,
	rows: []row{
		sendRow("async-queues", "8 × 32, 10,000 queues", load{shape: shape{8, 32}, size: 1024, topics: 100, queues: 100}, goal{cpu: 5}),
	},
}

var syncStage = stage{
	name: "sync", settings: map[string]string{"flushDiskType": "SYNC_FLUSH"}, discards: true, limit: bareDisk, prepare: startBroker,
	rows: []row{
		sendRow("sync-256", "8 × 32, SYNC_FLUSH", load{shape: shape{8, 32}, size: 1024}, goal{cpu: 6}),
		sendRow("sync-1", "1 × 1, SYNC_FLUSH", load{shape: shape{1, 1}, size: 1024}, goal{}),
	},
}

// sendRow returns a row that measures sends.
func sendRow(name, title string, l load, g goal) row {
	return row{name: name, title: "send, " + title, unit: perSecond, goal: g, limited: true, warm: true,
		measure: func(ctx context.Context, b *bench, t *target, _ int) (sample, error) {
			return t.measureSends(ctx, l, b.duration)
		}}
}

// startBroker prepares a stage whose rows share the broker.
func startBroker(ctx context.Context, _ *bench, t *target) error {
	return t.startWithTopic(ctx, benchTopic)
}

// shape is the concurrency: the number of connections, and of requests in flight on each.
type shape struct{ conns, window int }

// load is what is sent.
type load struct {
	shape
	size   int // bytes of a body
	batch  int // messages of a batch; 0: one by one
	topics int // number of topics, to which each connection sends in turn; 0: only benchTopic
	queues int // of each of these topics
	rotate int // each of conns stands for this many connections, which alternate; it needs a window of 1

	transaction driver.TxAction // ends each message; a send lasts until the broker has responded to that
	grpc        bool            // the target has the gRPC driver, which sets the unique keys itself
}

// messages returns the number of messages in one send.
func (l load) messages() int64 { return int64(max(1, l.batch)) }

// topic returns the load's topic, or the common part of the names of its topics. Loads with equally many queues share topics.
func (l load) topic() string {
	if l.topics == 0 {
		return benchTopic
	}
	return fmt.Sprintf("%s-q%d", benchTopic, l.queues)
}

// leadIn is the time for which a load runs before it is measured.
const leadIn = 250 * time.Millisecond

// worker is one producer with a window of messages, each of which is sent again as soon as its response
// arrives. Only done touches its fields, which the driver calls from the connection's reader.
type worker struct {
	producer driver.Producer
	topics   []string
	next     int // index of the topic of the next send
	hist     *hdrhistogram.Histogram
	acked    int64 // while measuring
	total    int64 // acknowledged in all phases
	busy     int64
	lastErr  atomic.Pointer[driver.Result]
	phase    *atomic.Int32
	finished chan struct{} // receives when a message of the window stops circulating
}

// Phases of a measurement.
const (
	leading int32 = iota
	measuring
	ending
)

// newHistogram returns a histogram that is precise to 1%, and small enough for one on each of 10,000 connections.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1000, int64(time.Minute), 2) }

func (w *worker) done(m *driver.Message, r driver.Result) {
	phase := w.phase.Load()
	if r.Outcome == driver.Acked {
		w.total++
	}
	switch {
	case r.Outcome == driver.Busy: // flow control: Java's broker rejects sends that wait over 200 ms
		w.busy++
	case r.Outcome != driver.Acked:
		failure := r // only this copy escapes
		w.lastErr.Store(&failure)
		phase = ending // a closed loop over a failing target would only spin
	case phase == measuring:
		w.acked++
		w.hist.RecordValue(int64(time.Since(m.Called))) //nolint:errcheck // a minute is more than any send may take
	}
	if phase == ending {
		w.finished <- struct{}{}
		return
	}
	w.next = (w.next + 1) % len(w.topics)
	w.send(m, w.next)
}

func (w *worker) send(m *driver.Message, topic int) {
	m.Topic, m.TopicIndex, m.Called = w.topics[topic], int32(topic), time.Now()
	if key, ok := m.Token.(*[protocol.UniqKeyLen]byte); ok { // the driver has copied the previous one
		m.Properties[0].Value = protocol.UnsafeString(protocol.AppendUniqKey(key[:0]))
	}
	w.producer.Send(m)
}

// measureSends measures a load, or the limit's equivalent of it.
func (t *target) measureSends(ctx context.Context, l load, length time.Duration) (sample, error) {
	if t.measureLimit != nil {
		return t.measureLimit(ctx, l, length)
	}
	var phase atomic.Int32
	workers, err := t.connectWorkers(ctx, l, &phase)
	defer func() {
		for _, w := range workers {
			w.producer.Close(context.Background()) //nolint:errcheck // nothing is in flight
		}
	}()
	if err != nil {
		return sample{}, err
	}
	var s sample
	cpu, err := t.measureCPU(ctx, func() (messages int64, err error) {
		body := make([]byte, l.size)
		for i, w := range workers {
			w.next = i * len(w.topics) / len(workers)
			for k := range l.window {
				w.send(l.message(body), k%len(w.topics))
			}
		}
		took, err := runPhases(ctx, &phase, length)
		var failed error
		s, messages, failed = collect(workers, l, took)
		return messages, errors.Join(err, failed)
	})
	s.CPU = cpu
	return s, err
}

// runPhases takes a running load through its lead-in and a measurement of some length, and returns how long that really took.
func runPhases(ctx context.Context, phase *atomic.Int32, length time.Duration) (time.Duration, error) {
	defer phase.Store(ending)
	if err := sleep(ctx, leadIn); err != nil {
		return 0, err
	}
	phase.Store(measuring)
	began := time.Now()
	err := sleep(ctx, length)
	return time.Since(began), err
}

// connectWorkers creates the topics of a load, and its workers. With an error it also returns those that are connected.
func (t *target) connectWorkers(ctx context.Context, l load, phase *atomic.Int32) (workers []*worker, _ error) {
	cfg := driver.ProducerConfig{Group: "bench", Topic: l.topic(), TopicCount: l.topics, MaxInFlight: l.window, Timeout: sendTimeout}
	cfg.Transaction = l.transaction != driver.TxNone
	topics := cfg.Topics()
	if l.topics > 0 && t.cluster != nil {
		if _, err := t.admin.CreateTopics(ctx, topics, l.queues, ""); err != nil {
			return nil, err
		}
	}
	for i := range l.conns {
		w := &worker{topics: topics, hist: newHistogram(), phase: phase, finished: make(chan struct{}, l.window)}
		cfg.Instance, cfg.Done, cfg.Stagger = fmt.Sprintf("bench-%d-%d", i, rand.Uint32()), w.done, float64(i)/float64(l.conns)
		var err error
		if l.rotate > 0 {
			w.producer, err = t.newRotation(ctx, &cfg, l.rotate)
		} else {
			w.producer, err = t.driver.NewProducer(ctx, cfg)
		}
		if err != nil {
			return workers, err
		}
		workers = append(workers, w)
	}
	return workers, nil
}

const sendTimeout = 30 * time.Second

func (t *target) producer(ctx context.Context, name, topic string, window int, done func(*driver.Message, driver.Result)) (driver.Producer, error) {
	return t.driver.NewProducer(ctx, driver.ProducerConfig{
		Group: "bench", Instance: fmt.Sprintf("%s-%d", name, rand.Uint32()), Topic: topic,
		MaxInFlight: window, Timeout: sendTimeout, Done: done,
	})
}

func (l load) message(body []byte) *driver.Message {
	if l.batch > 0 {
		return &driver.Message{Batch: batchOf(body, l.batch, nil), Queue: -1}
	}
	m := &driver.Message{Body: body, Queue: -1, Transaction: l.transaction}
	// Real clients give each message a unique key, which brokers index. The wire driver does that only in transactions.
	if l.transaction == driver.TxNone && !l.grpc {
		m.Properties, m.Token = []driver.Property{{Name: protocol.PropUniqKey}}, new([protocol.UniqKeyLen]byte)
	}
	return m
}

// batchOf returns a batch of n messages with the same body, and with keys unless key is nil.
func batchOf(body []byte, n int, key func(i int) string) []driver.Item {
	batch := make([]driver.Item, n)
	for i := range batch {
		batch[i].Body = body
		if key != nil {
			batch[i].Key = key(i)
		}
	}
	return batch
}

// collect waits for the last responses. It returns the sample, and the number of messages in all phases.
func collect(workers []*worker, l load, took time.Duration) (s sample, messages int64, err error) {
	total := newHistogram()
	var acked int64
	for _, w := range workers {
		for range l.window {
			<-w.finished
		}
		if last := w.lastErr.Load(); last != nil {
			err = fmt.Errorf("a send failed with %s (code %d %s)", last.Outcome, last.Code, last.Remark)
		}
		total.Merge(w.hist)
		acked += w.acked
		messages += w.total * l.messages()
		s.Rejected += w.busy
	}
	s.Value, s.acked = float64(acked*l.messages())/took.Seconds(), messages
	if acked == 0 {
		s.Invalid, s.Note = true, "no send was acknowledged during the measurement"
	}
	s.setLatency(total)
	return s, messages, err
}

func (s *sample) setLatency(h *hdrhistogram.Histogram) {
	s.P50 = time.Duration(results.ValueAtPercentile(h, 50)).Round(time.Microsecond)
	s.P99 = time.Duration(results.ValueAtPercentile(h, 99)).Round(time.Microsecond)
}

const (
	fillBatch = 32
	fillUnit  = fillBatch * benchQueues // fill spreads a multiple of it equally over the queues
)

// fill adds messages to a topic in batches, round robin over the queues, and returns when all are readable.
func (t *target) fill(ctx context.Context, topic string, messages int64, size int, keys bool) error {
	const window, batch = 16, fillBatch
	stored, err := t.countMessages(ctx, t.broker, topic, benchQueues)
	if err != nil {
		return err
	}
	free := make(chan *driver.Message, window)
	failed := make(chan driver.Result, window)
	p, err := t.producer(ctx, "fill", topic, window, func(m *driver.Message, r driver.Result) {
		switch r.Outcome {
		case driver.Acked:
			free <- m
		case driver.Busy:
			m.Sequence = -m.Sequence - 1 // marks it for a retry
			free <- m
		default:
			failed <- r
		}
	})
	if err != nil {
		return err
	}
	defer p.Close(context.Background()) //nolint:errcheck // nothing is in flight, or an error is returned
	body := make([]byte, size)
	key := func(base int64) func(int) string {
		if !keys {
			return nil
		}
		return func(i int) string { return keyOf(base + int64(i)) }
	}
	for range window {
		free <- new(driver.Message)
	}
	next, due := int64(0), window
	for due > 0 {
		select {
		case r := <-failed:
			return fmt.Errorf("filling %s: %s (code %d %s)", topic, r.Outcome, r.Code, r.Remark)
		case <-ctx.Done():
			return ctx.Err()
		case m := <-free:
			at := next
			if m.Sequence < 0 {
				at = -m.Sequence - 1
			} else {
				next += batch
			}
			if at >= messages {
				due--
				continue
			}
			n := int(min(batch, messages-at))
			*m = driver.Message{Topic: topic, Batch: batchOf(body, n, key(stored+at)), Queue: int32(at / batch % benchQueues),
				Sequence: at, Called: time.Now()}
			p.Send(m)
		}
	}
	return t.awaitReadable(ctx, topic, benchQueues, stored+messages)
}

// sendEach sends the messages that build returns for the numbers from 0, one by one, and waits until all are acknowledged.
func (t *target) sendEach(ctx context.Context, topic string, messages int, build func(number int) *driver.Message) error {
	const window = 256
	type response struct {
		m *driver.Message
		driver.Result
	}
	responses := make(chan response, window)
	p, err := t.producer(ctx, "each", topic, window, func(m *driver.Message, r driver.Result) { responses <- response{m, r} })
	if err != nil {
		return err
	}
	defer p.Close(context.Background()) //nolint:errcheck // nothing is in flight, or an error is returned
	for sent, acked := 0, 0; acked < messages && ctx.Err() == nil; {
		for ; sent < min(messages, acked+window); sent++ {
			m := build(sent)
			m.Topic, m.Called = topic, time.Now()
			p.Send(m)
		}
		switch r := <-responses; r.Outcome {
		case driver.Acked:
			acked++
		case driver.Busy:
			p.Send(r.m)
		default:
			return fmt.Errorf("sending to %s: %s (code %d %s)", topic, r.Outcome, r.Code, r.Remark)
		}
	}
	return ctx.Err()
}

func keyOf(i int64) string { return "k" + strconv.FormatInt(i, 36) }
