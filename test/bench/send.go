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

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// shape is the concurrency: the number of connections, and of requests in flight on each.
type shape struct{ conns, window int }

// load is what is sent.
type load struct {
	shape
	size  int // bytes of a body
	batch int // messages of a batch; 0: one by one
}

// messages returns the number of messages in one send.
func (l load) messages() int64 { return int64(max(1, l.batch)) }

// warmUpLoad warms up the brokers.
var warmUpLoad = load{shape{8, 32}, 1024, 0}

// leadIn is the time for which a load runs before it is measured.
const leadIn = 500 * time.Millisecond

// worker is one producer with a window of messages, each of which is sent again as soon as its response
// arrives. Only done touches its fields, which the driver calls from the connection's reader.
type worker struct {
	producer driver.Producer
	hist     *hdrhistogram.Histogram
	acked    int64
	busy     int64
	failed   atomic.Int64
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

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1000, int64(time.Minute), 3) }

func (w *worker) done(m *driver.Message, r driver.Result) {
	phase := w.phase.Load()
	switch {
	case r.Outcome == driver.Busy: // flow control: Java's broker rejects sends that wait over 200 ms
		w.busy++
	case r.Outcome != driver.Acked:
		w.failed.Add(1)
		w.lastErr.Store(&r)
		phase = ending // a closed loop over a failing target would only spin
	case phase == measuring:
		w.acked++
		w.hist.RecordValue(int64(time.Since(m.Called))) //nolint:errcheck // a minute is more than any send may take
	}
	if phase == ending {
		w.finished <- struct{}{}
		return
	}
	m.Called = time.Now()
	w.producer.Send(m)
}

// measureSends measures a load, or the limit's equivalent of it.
func (t *target) measureSends(ctx context.Context, l load, length time.Duration) (sample, error) {
	if t.measureLimit != nil {
		return t.measureLimit(ctx, l, length)
	}
	var phase atomic.Int32
	workers, err := t.startWorkers(ctx, l, &phase)
	if err == nil {
		err = sleep(ctx, leadIn)
	}
	phase.Store(measuring)
	began := time.Now()
	if err == nil {
		err = sleep(ctx, length)
	}
	phase.Store(ending)
	took := time.Since(began)
	return collect(workers, l, took, err)
}

func (t *target) startWorkers(ctx context.Context, l load, phase *atomic.Int32) ([]*worker, error) {
	var workers []*worker
	for i := range l.conns {
		w := &worker{hist: newHistogram(), phase: phase, finished: make(chan struct{}, l.window)}
		p, err := t.producer(ctx, fmt.Sprint("bench-", i), benchTopic, l.window, w.done)
		if err != nil {
			return workers, err
		}
		w.producer = p
		workers = append(workers, w)
		for range l.window {
			p.Send(l.message())
		}
	}
	return workers, nil
}

func (t *target) producer(ctx context.Context, name, topic string, window int, done func(*driver.Message, driver.Result)) (driver.Producer, error) {
	return t.driver.NewProducer(ctx, driver.ProducerConfig{
		Group: "bench", Instance: fmt.Sprintf("%s-%d", name, rand.Uint32()), Topic: topic,
		MaxInFlight: window, Timeout: 30 * time.Second, Done: done,
	})
}

func (l load) message() *driver.Message {
	m := &driver.Message{Topic: benchTopic, Body: make([]byte, l.size), Queue: -1, Called: time.Now()}
	if l.batch > 0 {
		m.Batch, m.Body = batchOf(make([]byte, l.size), l.batch, nil), nil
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

func collect(workers []*worker, l load, took time.Duration, err error) (sample, error) {
	total := newHistogram()
	var s sample
	var acked int64
	for _, w := range workers {
		for range l.window {
			<-w.finished
		}
		err = errors.Join(err, w.producer.Close(context.Background()))
		if last := w.lastErr.Load(); last != nil {
			err = errors.Join(err, fmt.Errorf("%d sends failed, the last with %s (code %d %s)",
				w.failed.Load(), last.Outcome, last.Code, last.Remark))
		}
		total.Merge(w.hist)
		acked += w.acked
		s.rejected += w.busy
	}
	s.value = float64(acked*l.messages()) / took.Seconds()
	s.setLatency(total)
	return s, err
}

func (s *sample) setLatency(h *hdrhistogram.Histogram) {
	s.p50 = time.Duration(results.ValueAtPercentile(h, 50)).Round(time.Microsecond)
	s.p99 = time.Duration(results.ValueAtPercentile(h, 99)).Round(time.Microsecond)
}

// warmUpSends starts the broker and warms it up, for Java's JIT compiler.
func warmUpSends(ctx context.Context, b *bench, t *target) error {
	if err := t.startWithTopic(ctx, benchTopic); err != nil {
		return err
	}
	_, err := t.measureSends(ctx, warmUpLoad, b.warmUpTime(t))
	return err
}

// warmUpTime returns how long a target is warmed up. Go only needs to create its files.
func (b *bench) warmUpTime(t *target) time.Duration {
	if t.name == "java" {
		return b.warm
	}
	return min(b.warm, 2*time.Second)
}

// fill sends messages in batches, round robin over the queues, and returns when all are readable.
func (t *target) fill(ctx context.Context, topic string, messages int64, size int, keys bool) error {
	const window, batch = 16, 32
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
			*m = driver.Message{Topic: topic, Batch: batchOf(body, n, key(at)), Queue: int32(at / batch % benchQueues),
				Sequence: at, Called: time.Now()}
			p.Send(m)
		}
	}
	return t.awaitReadable(ctx, topic, benchQueues, messages)
}

func keyOf(i int64) string { return "k" + strconv.FormatInt(i, 36) }
