package workload

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/task"
	"rmqbench/workloads/driver"
)

// Kind is a kind of message.
type Kind string

// The kinds of messages.
const (
	Plain         Kind = "plain"
	Batch         Kind = "batch"
	Ordered       Kind = "ordered" // all that one sender sends to one queue have one key
	Timer         Kind = "timer"
	Delayed       Kind = "delayed" // by a delay level
	Transactional Kind = "transactional"
)

// DelayLevels is the brokers' messageDelayLevel. Level n is n seconds, and a consumer's first retry takes level 3.
const DelayLevels = "1s 2s 3s"

const (
	maxDelayLevel = 3
	maxTimerDelay = 8 * time.Second
	maxBatch      = 3
)

// runProducer runs the senders of a host on one producer. That stays until Close, to respond to transaction checks.
func (w *Workload) runProducer(d driver.Driver, host string) {
	var p driver.Producer
	err := retry(w.ctx, func(ctx context.Context) (err error) {
		p, err = d.NewProducer(ctx, driver.ProducerConfig{
			Group:       "producers",
			Instance:    host,
			Topic:       Topic,
			Timeout:     w.Mix.SendTimeout,
			Transaction: true,
			Done:        func(m *driver.Message, _ driver.Result) { close(m.Token.(chan struct{})) },
		})
		return err
	})
	if err != nil {
		return // closed meanwhile
	}

	var senders sync.WaitGroup
	for _, kind := range w.Mix.Kinds {
		senders.Go(func() { w.runSender(p, w.newRand(host+string(kind)), kind) })
	}

	<-w.ctx.Done()
	_ = p.Close(w.ctx) // sends that it abandons are recorded as unknown
	senders.Wait()
}

// runSender sends messages of one kind. Only ordered ones wait for their predecessors, so that a fault finds several
// messages in flight.
func (w *Workload) runSender(p driver.Producer, r *rand.Rand, kind Kind) {
	for task.Sleep(w.ctx.Done(), drawDuration(r, 2*w.Mix.SendInterval)) && !task.Stopped(w.stopSending) {
		m := w.drawMessage(r, kind)
		done := make(chan struct{})
		m.Token = done
		p.Send(m)
		if kind == Ordered {
			<-done
		}
	}
}

func (w *Workload) drawMessage(r *rand.Rand, kind Kind) *driver.Message {
	// Brokers count in milliseconds.
	m := &driver.Message{Topic: Topic, Queue: r.Int32(), Called: time.Now().Truncate(time.Millisecond)}
	var known history.Message
	switch kind {
	case Batch:
		for range 1 + r.IntN(maxBatch) {
			id := w.register(known)
			m.Batch = append(m.Batch, driver.Item{Key: keyOf(id), Body: bodyOf(id)})
		}
		return m
	case Ordered:
		known.Key = string(Ordered) // the tap adds the client and the queue
	case Timer:
		m.DeliverAt = m.Called.Add(drawDuration(r, maxTimerDelay).Truncate(time.Millisecond))
		known.Due = m.DeliverAt.Sub(w.Origin)
	case Delayed:
		m.DelayLevel = 1 + r.Int32N(maxDelayLevel)
		known.Due = m.Called.Sub(w.Origin) + time.Duration(m.DelayLevel)*time.Second
	case Transactional:
		// The decision is final, and is sent either at once or only in response to a check.
		m.Check = []driver.TxAction{driver.TxCommit, driver.TxCommit, driver.TxRollback}[r.IntN(3)]
		m.Transaction = []driver.TxAction{m.Check, m.Check, driver.TxUnknown}[r.IntN(3)]
		known.Transactional = true
	}

	id := w.register(known)
	m.Key = keyOf(id)
	m.Body = bodyOf(id)
	return m
}

// register gives a new message its ID.
func (w *Workload) register(m history.Message) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	m.ID = int64(len(w.sent) + 1)
	m.Offset = history.NoOffset
	w.sent = append(w.sent, m)
	return m.ID
}
