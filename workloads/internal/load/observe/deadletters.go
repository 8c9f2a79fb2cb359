package observe

import (
	"context"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/layout"
)

const (
	deadLetterTimeout  = 10 * time.Second
	deadLetterInterval = time.Second // between reads of the dead letter queues
)

// DeadLetterPoller tells the ledger which messages are in the dead letter queues of the groups whose handlers fail.
type DeadLetterPoller struct {
	reader    driver.DeadLetterReader // may be nil
	layout    *layout.Layout
	clock     *clock.Run
	collector *collect.Collector

	reading  collect.Lock // limits the reads to one at a time
	lastRead time.Time
}

// NewDeadLetterPoller returns a poller, which reads nothing if reader is nil.
func NewDeadLetterPoller(
	reader driver.DeadLetterReader, l *layout.Layout, clk *clock.Run, c *collect.Collector,
) *DeadLetterPoller {
	return &DeadLetterPoller{reader: reader, layout: l, clock: clk, collector: c, reading: collect.NewLock()}
}

// StartRead reads the queues in the background, unless a read is recent or still running.
func (p *DeadLetterPoller) StartRead() {
	if p.clock.Now().Sub(p.lastRead) < deadLetterInterval || !p.reading.TryLock() {
		return
	}

	p.lastRead = p.clock.Now()
	go func() {
		defer p.reading.Unlock()
		p.ReadQueues()
	}()
}

// AwaitRead returns when no read runs in the background. It must not be called before the drain is over.
func (p *DeadLetterPoller) AwaitRead() {
	p.reading.Lock()
	defer p.reading.Unlock()
}

// ReadQueues returns, by group, whether the queue could not be read completely.
func (p *DeadLetterPoller) ReadQueues() (unread []bool) {
	unread = make([]bool, len(p.layout.Plan.Consumers))
	for g, c := range p.layout.Plan.Consumers {
		if !p.layout.Plan.MayFail(&c) {
			continue
		}
		if p.reader == nil {
			unread[g] = true
			continue
		}

		ctx, cancel := context.WithTimeout(context.Background(), deadLetterTimeout)
		err := p.reader.DeadLetters(ctx, p.layout.GroupName(c.Name), func(r *driver.Received) {
			p.collector.Ledger.RecordDeadLetter(g, r)
		})
		cancel()
		if err != nil {
			unread[g] = true
			p.collector.RecordFailedRequest(driver.OpDeadLetters, err)
		}
	}

	return unread
}
