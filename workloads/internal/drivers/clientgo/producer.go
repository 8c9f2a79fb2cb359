package clientgo

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

const workerExitTimeout = time.Second // after their sends were cancelled

// producer sends from a bounded set of workers, each with one message in
// flight. Workers are started as they are needed.
type producer struct {
	cfg    driver.ProducerConfig
	client sender
	jobs   chan *driver.Message
	ctx    context.Context // of every send; ended by Close
	cancel context.CancelFunc

	mu      sync.Mutex
	workers []*worker
	closed  bool
	wg      sync.WaitGroup
}

// worker has one message in flight. The goroutine that removes it from message reports its outcome.
type worker struct {
	producer *producer
	message  atomic.Pointer[driver.Message]
}

// ConnectionsPerClient implements driver.ConnectionCounter. Each client also connects to a name server.
func (d *Driver) ConnectionsPerClient(servers int) int { return servers + 1 }

// NewProducer starts a new client and makes it look up the route.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	if cfg.Timeout <= 0 {
		cfg.Timeout = driver.DefaultTimeout
	}

	compressFrom := neverCompress
	if cfg.Compression != "" {
		compressFrom = cmp.Or(cfg.CompressFrom, workloads.CompressFrom)
	}

	queues := newSelector(&cfg)
	s, err := newSender(&cfg, append(d.traceOptions(cfg.TraceTopic),
		client.WithNsResolver(d.resolver()), client.WithGroupName(cfg.Group), client.WithInstanceName(cfg.Instance),
		client.WithRetry(0), client.WithSendMsgTimeout(cfg.Timeout), client.WithCompressMsgBodyOverHowmuch(compressFrom),
		client.WithQueueSelector(queues), client.WithCredentials(d.credentials),
	)...)
	if err != nil {
		return nil, i18n.Errorf("client-go: starting producer %s: %w", cfg.Instance, err)
	}

	for _, topic := range cfg.Topics() {
		s.fetchRoute(ctx, topic)
		if !queues.hasRoute.Swap(false) {
			return nil, errors.Join(i18n.Errorf("client-go: producer %s: topic %s has no route", cfg.Instance, topic), s.Shutdown())
		}
	}

	if r, ok := s.(*requestSender); ok {
		r.announce(ctx)
	}
	return newProducer(cfg, s), nil
}

func newProducer(cfg driver.ProducerConfig, c sender) *producer {
	p := &producer{cfg: cfg, client: c, jobs: make(chan *driver.Message)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Send hands m to an idle worker, or to a new one.
func (p *producer) Send(m *driver.Message) {
	select {
	case p.jobs <- m:
		return
	default:
	}

	if closed, started := p.startWorker(m); closed {
		p.cfg.Done(m, unsentResult("the producer is closed"))
	} else if !started { // a worker is about to become idle
		select {
		case p.jobs <- m:
		case <-p.ctx.Done():
			p.cfg.Done(m, unsentResult("the producer is closed"))
		}
	}
}

func (p *producer) startWorker(m *driver.Message) (closed, started bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed || len(p.workers) >= max(1, p.cfg.MaxInFlight) {
		return p.closed, false
	}

	w := &worker{producer: p}
	w.message.Store(m)
	p.workers = append(p.workers, w)
	p.wg.Go(func() { w.run(m) })
	return false, true
}

func (w *worker) run(m *driver.Message) {
	for {
		w.send(m)
		select {
		case m = <-w.producer.jobs:
			w.message.Store(m)
		case <-w.producer.ctx.Done():
			return
		}
	}
}

func (w *worker) send(m *driver.Message) {
	result := w.producer.client.send(w.producer.ctx, m)
	if w.message.CompareAndSwap(m, nil) { // else Close has reported it
		w.producer.cfg.Done(m, result)
	}
}

// Close waits for outstanding responses until ctx ends. The remaining sends are Broken.
func (p *producer) Close(ctx context.Context) error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}

	p.closed = true
	workers := p.workers
	p.mu.Unlock()

	err := p.awaitIdle(ctx, workers)

	for _, w := range workers {
		if m := w.message.Swap(nil); m != nil {
			p.cfg.Done(m, brokenResult("the producer was closed"))
		}
	}

	p.cancel()
	left := make(chan struct{})
	go func() {
		p.wg.Wait()
		close(left)
	}()

	select {
	case <-left:
	case <-time.After(workerExitTimeout): // stuck in the client; they end with their send
	}

	return errors.Join(err, p.client.Shutdown())
}

// awaitIdle returns when no worker has a message in flight.
func (p *producer) awaitIdle(ctx context.Context, workers []*worker) error {
	for {
		busy := 0
		for _, w := range workers {
			if w.message.Load() != nil {
				busy++
			}
		}

		if busy == 0 {
			return nil
		}
		if !driver.Sleep(ctx, time.Millisecond) {
			return i18n.Errorf("client-go: producer %s: %d {send|sends} without a response: %w", p.cfg.Instance, busy, ctx.Err())
		}
	}
}
