// Package probe shows whether every broker serves after the load: a new producer of the run's own driver sends small
// messages of the workload's types. Where queues can be addressed, CheckQueues then sends a message to each queue, and reads
// it back.
//
// The load itself cannot show that. Its last errors may be those of a client with a stale route, it may get no responses,
// and it has ended long before a drain does. The consumers have left by the time of the probe, and the read-back is over,
// so the messages of the probe are in no result.
//
// A Probe does not change, and all of its goroutines have ended when Run returns.
package probe

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/payload"
)

const (
	// minSends is enough to tell a broker that rejects a few percent of the sends from a healthy one.
	minSends = 100
	// sendsPerBroker makes it all but certain that queues chosen at random give every broker a usable sample.
	sendsPerBroker = 50
	// maxInFlight keeps a probe from being a burden to the target.
	maxInFlight = 20
	// maxProducers bounds the producer groups that probe concurrently.
	maxProducers = 16
	// passTime is the longest time of the first pass, and the shortest time over which a second pass is spread.
	passTime = 5 * time.Second
	// maxStarts allows for clients that give up their start after a few seconds, which a slow target can exceed.
	maxStarts = 3

	// Body is the body of every message of a probe.
	Body = "rmqbench checks that this broker accepts messages"
)

// Config holds what a Probe needs. All fields are required.
type Config struct {
	Driver driver.Driver
	Layout *layout.Layout
	Clock  *clock.Run
	Log    *slog.Logger

	// Groups has the indexes in the plan of the producer groups whose messages are imitated. It must not be empty.
	Groups []int
	// CloseTimeout is how long a producer may take to close after its last send has timed out.
	CloseTimeout time.Duration
}

// Probe sends messages like those of some producer groups.
type Probe struct{ cfg Config }

// New returns a probe that has sent nothing yet.
func New(cfg Config) *Probe { return &Probe{cfg} }

// Result is what the brokers did with the messages of a probe.
type Result struct {
	ByBroker  map[string]history.SendCount
	LastError string
}

// schedule says how each producer group takes part in a pass.
type schedule struct {
	sends    int
	interval time.Duration // between two sends; 0 if each waits only for a free slot
}

// Run probes a target that has a number of brokers. sentByLoad is the number of messages that the load has sent.
func (p *Probe) Run(ctx context.Context, brokers int, sentByLoad int64) Result {
	groups := len(p.cfg.Groups)
	sends := max(minSends, brokers*sendsPerBroker)
	pass := schedule{sends: (sends + groups - 1) / groups}
	result := p.runPass(ctx, pass)
	if !result.isAmbiguous() {
		return result
	}

	// A healthy broker may limit the rate, so the errors of a burst prove nothing. The second pass is no faster than the load.
	loadInterval := p.cfg.Clock.LoadEnd() / time.Duration(max(1, sentByLoad))
	pass.interval = max(passTime/time.Duration(sends), loadInterval) * time.Duration(groups)
	return p.runPass(ctx, pass)
}

// isAmbiguous reports whether a broker may have accepted some sends, and not others.
func (r *Result) isAmbiguous() bool {
	hasUnattributedErrors := r.ByBroker[results.Unattributed].Failed > 0
	for _, sends := range r.ByBroker {
		if sends.Failed < sends.All && (sends.Failed > 0 || hasUnattributedErrors) {
			return true
		}
	}
	return false
}

func (r *Result) addSend(send driver.Result) {
	broker := cmp.Or(send.Broker, results.Unattributed)
	count := r.ByBroker[broker]
	count.All++
	if send.Outcome != driver.Acked {
		count.Failed++
		r.LastError = strings.Clone(cmp.Or(send.Remark, send.Outcome.String()))
	}
	r.ByBroker[broker] = count
}

// runPass lets all producer groups send. If a producer does not start, all of its sends count as failed.
func (p *Probe) runPass(ctx context.Context, pass schedule) Result {
	var mu sync.Mutex
	result := Result{ByBroker: map[string]history.SendCount{}}
	record := func(send driver.Result) {
		mu.Lock()
		defer mu.Unlock()
		result.addSend(send)
	}

	_ = driver.ForEach(ctx, len(p.cfg.Groups), maxProducers, func(ctx context.Context, i int) error {
		err := p.runProducer(ctx, p.cfg.Groups[i], pass, record)
		for attempt := 1; err != nil && attempt < maxStarts; attempt++ {
			err = p.runProducer(ctx, p.cfg.Groups[i], pass, record)
		}
		if err != nil {
			for range pass.sends {
				record(driver.Result{Outcome: driver.Unsent, Remark: err.Error()})
			}
		}

		return nil // the error is a result of the probe
	})
	return result
}

// window limits the sends in flight. It is safe for concurrent use.
type window struct {
	free chan *driver.Message
	size atomic.Int64
}

// newWindow returns the window of a pass. The first pass must not build a queue at a slow broker, so it begins with one
// send in flight. The second pass is limited by its interval instead.
func newWindow(pass schedule) *window {
	w := &window{free: make(chan *driver.Message, maxInFlight)}
	w.addSlot()
	for pass.interval > 0 && w.size.Load() < maxInFlight {
		w.addSlot()
	}
	return w
}

func (w *window) addSlot() {
	if w.size.Add(1) <= maxInFlight {
		w.free <- new(driver.Message)
	}
}

// runProducer sends messages like those of a producer group, and calls record for each result. The error says that the
// producer did not start.
func (p *Probe) runProducer(ctx context.Context, group int, pass schedule, record func(driver.Result)) error {
	spec := &p.cfg.Layout.Plan.Producers[group]
	timeout := cmp.Or(spec.Timeout, driver.DefaultTimeout)
	inFlight := newWindow(pass)

	producer, err := p.cfg.Driver.NewProducer(ctx, driver.ProducerConfig{
		Group:        p.cfg.Layout.ProducerGroup(spec),
		Instance:     "probe-" + spec.Name + p.cfg.Layout.RunMark(),
		Topic:        p.cfg.Layout.Topics[spec.Topic].Names[0],
		MaxInFlight:  maxInFlight,
		Timeout:      spec.Timeout,
		DelayLevels:  p.cfg.Layout.DelayLevels,
		Transaction:  spec.Transaction.Enabled(),
		MaxSend:      spec.LargestSend(),
		Compression:  spec.Compression,
		CompressFrom: spec.CompressFrom,
		// A client that retries at another broker would hide the one that does not serve.
		Resend: func(_ *driver.Message, r driver.Result) { record(r) },
		Done: func(m *driver.Message, r driver.Result) {
			record(r)

			// Each prompt acknowledgement allows one more send in flight.
			if r.Outcome == driver.Acked && p.cfg.Clock.Since(m.Called) < timeout/10 {
				inFlight.addSlot()
			}
			inFlight.free <- m
		},
	})
	if err != nil {
		return err
	}

	p.sendMessages(ctx, producer, group, pass, inFlight)

	ctx, cancel := context.WithTimeout(ctx, timeout+p.cfg.CloseTimeout)
	defer cancel()
	if err := producer.Close(ctx); err != nil {
		p.cfg.Log.Warn("closing the probe", "error", err)
	}
	return nil
}

func (p *Probe) sendMessages(ctx context.Context, producer driver.Producer, group int, pass schedule, inFlight *window) {
	plan := p.cfg.Layout.Plan
	spec := &plan.Producers[group]
	isProxied := p.cfg.Layout.Proxied

	// A broker that does not respond holds each send until its timeout, so the number of sends does not bound the time.
	limit := passTime
	if pass.interval > 0 {
		limit *= 2
	}
	deadline := p.cfg.Clock.Now().Add(limit)

	body := []byte(Body)
	messages := payload.NewBuilder(plan, group)
	messages.Start = p.cfg.Clock.Start
	queues := rand.New(rand.NewPCG(plan.Seed, uint64(group)))

	for i := 0; i < pass.sends && ctx.Err() == nil && p.cfg.Clock.Now().Before(deadline); i++ {
		var m *driver.Message
		select {
		case m = <-inFlight.free:
		case <-ctx.Done():
			return
		}

		m.Intended = p.cfg.Clock.Now()
		m.Called = m.Intended
		m.Body = nil // Fill would overwrite the shared body
		messages.Fill(m, int64(i), 1)
		isOrdered := spec.Ordered && m.Key != ""
		simplifyMessage(m, isProxied)

		m.Body = body
		m.Key = "probe-" + strconv.Itoa(i) // a proxy chooses the queue of an ordered message by its key
		m.Topic = p.cfg.Layout.Topics[spec.Topic].Names[0]
		m.Sequence = int64(i)
		m.FIFO = isOrdered && isProxied

		// Taking the queues in turn may not get past the first broker. Through a proxy, however, only an ordered message can
		// name its queue. The driver reduces the number modulo the number of queues.
		m.Queue = -1
		if isOrdered || !isProxied {
			m.Queue = queues.Int32N(math.MaxInt32)
		}

		producer.Send(m)
		clock.Sleep(min(pass.interval, passTime), ctx.Done())
	}
}

// simplifyMessage makes a message of the workload one that gets a response, and that leaves no work for the brokers after the
// run. It keeps the type of the message where a proxy checks that.
func simplifyMessage(m *driver.Message, isProxied bool) {
	m.Tag = ""
	m.Properties = nil
	m.Request = false // no consumer is left to reply
	m.OneWay = false

	if m.Transaction != driver.TxNone {
		m.Transaction = driver.TxCommit
		m.Check = driver.TxCommit
	}
	if !m.DeliverAt.IsZero() {
		m.DeliverAt = m.Intended
	}
	m.DelayLevel = min(m.DelayLevel, 1)
	if !isProxied {
		m.DelayLevel = 0
	}
}
