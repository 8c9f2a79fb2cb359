package othersystem

import (
	"cmp"
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
)

// Sender is the connection of a Producer.
type Sender interface {
	// Write sends m, and returns a function that waits for the response. Both must return soon after ctx ends, and
	// must not use m afterwards. One goroutine makes all calls of Write.
	Write(ctx context.Context, m *driver.Message) (wait func() driver.Result)
	// Serve returns when the connection has failed or ctx has ended, and closes the connection.
	Serve(ctx context.Context) error
}

// Failure returns the result of a send whose response did not come: Timeout if ctx, its context, has expired, or else Broken.
func Failure(ctx context.Context, err error) driver.Result {
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
		return driver.Result{Outcome: driver.Timeout, Broker: Broker, Offset: -1}
	}
	return driver.Result{Outcome: driver.Broken, Broker: Broker, Remark: err.Error(), Offset: -1}
}

// Producer implements driver.Producer. It writes messages in the order of Send, each once. A message is Unsent if
// there is no connection when its turn comes, or if its timeout, which counts from Send, is over by then.
type Producer struct {
	cfg     driver.ProducerConfig
	link    Link[Sender]
	sender  atomic.Pointer[Sender] // nil between two connections
	abort   context.CancelFunc     // ends the sends in flight
	running sync.WaitGroup

	mu     sync.RWMutex // held for writing to close queue
	closed bool
	queue  chan send
}

type send struct {
	m        *driver.Message
	deadline time.Time
}

type written struct {
	m    *driver.Message
	wait func() driver.Result
}

// route groups the messages whose responses come in order, so that one goroutine can wait for them without adding to their
// latency. The tag selects the queues that have to confirm a message, and RabbitMQ stores those of 4 KiB or more apart.
type route struct {
	tag       string
	sizeClass int
}

// NewProducer connects to one of the addresses. Later connection errors go to report.
func NewProducer(ctx context.Context, cfg driver.ProducerConfig, addresses []string,
	dial func(context.Context, string) (Sender, error), report func(error),
) (driver.Producer, error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, driver.DefaultTimeout)
	p := &Producer{cfg: cfg, queue: make(chan send, max(1, cfg.MaxInFlight))}
	p.link = Link[Sender]{Addresses: addresses, Report: report}
	p.link.Dial = func(ctx context.Context, address string) (Sender, error) {
		s, err := dial(ctx, address)
		if err == nil {
			p.sender.Store(&s)
		}
		return s, err
	}

	p.link.Serve = func(ctx context.Context, s Sender) error {
		defer p.sender.Store(nil)
		return s.Serve(ctx)
	}

	if err := p.link.Open(ctx); err != nil {
		return nil, err
	}

	ctx, p.abort = context.WithCancel(context.Background())
	p.running.Go(func() { p.writeLoop(ctx) })
	return p, nil
}

// Send implements driver.Producer.
func (p *Producer) Send(m *driver.Message) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.closed {
		p.refuse(m, "the producer is closed")
		return
	}
	p.queue <- send{m: m, deadline: time.Now().Add(p.cfg.Timeout)}
}

// writeLoop empties the queue. Sends share a context, and with it a timer, if their deadlines are within 0.1% of the timeout.
func (p *Producer) writeLoop(producer context.Context) {
	ctx := producer
	waiters := map[route]chan written{}
	for s := range p.queue {
		if expires, _ := ctx.Deadline(); s.deadline.After(expires) {
			shared, cancel := context.WithDeadline(producer, s.deadline.Add(p.cfg.Timeout/1000))
			ctx, _ = shared, cancel // its deadline or Close releases it
		}

		switch sender := p.sender.Load(); {
		case sender == nil:
			p.refuse(s.m, "no connection")
		case ctx.Err() != nil || time.Until(s.deadline) <= 0:
			p.refuse(s.m, "the connection did not take the message in time")
		default:
			r := route{s.m.Tag, bits.Len(uint(len(s.m.Body)))}
			if waiters[r] == nil {
				waiters[r] = p.startWaiter()
			}
			waiters[r] <- written{s.m, (*sender).Write(ctx, s.m)}
		}
	}

	for _, pending := range waiters {
		close(pending)
	}
}

func (p *Producer) startWaiter() chan written {
	pending := make(chan written, cap(p.queue))
	p.running.Go(func() {
		for w := range pending {
			p.cfg.Done(w.m, w.wait())
		}
	})
	return pending
}

func (p *Producer) refuse(m *driver.Message, why string) {
	p.cfg.Done(m, driver.Result{Outcome: driver.Unsent, Remark: why, Offset: -1})
}

// Close implements driver.Producer.
func (p *Producer) Close(ctx context.Context) error {
	defer p.abort()
	defer context.AfterFunc(ctx, func() {
		p.abort()
		p.link.stop()
	})()

	p.mu.Lock()
	if !p.closed {
		p.closed = true
		close(p.queue)
	}
	p.mu.Unlock()

	p.running.Wait()
	_ = p.link.Close(ctx) // every send has its result
	return ctx.Err()
}
