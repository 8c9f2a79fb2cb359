package load

import (
	"context"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
)

const (
	deadLetterTimeout  = 10 * time.Second
	deadLetterInterval = time.Second // between reads of the dead letter queues
)

// deadLetterPoller tells the ledger which messages are in the dead letter queues of the groups whose handlers fail.
type deadLetterPoller struct {
	reader    driver.DeadLetterReader // may be nil
	layout    *layout.Layout
	clock     *clock.Run
	collector *collector

	reading  lock // limits the reads to one at a time
	lastRead time.Time
}

func newDeadLetterPoller(reader driver.DeadLetterReader, l *layout.Layout, clk *clock.Run, c *collector) *deadLetterPoller {
	return &deadLetterPoller{reader: reader, layout: l, clock: clk, collector: c, reading: newLock()}
}

// startRead reads the queues in the background, unless a read is recent or still running.
func (p *deadLetterPoller) startRead() {
	if p.clock.Now().Sub(p.lastRead) < deadLetterInterval || !p.reading.TryLock() {
		return
	}

	p.lastRead = p.clock.Now()
	go func() {
		defer p.reading.Unlock()
		p.readQueues()
	}()
}

// awaitRead returns when no read runs in the background. It must not be called before the drain is over.
func (p *deadLetterPoller) awaitRead() {
	p.reading.Lock()
	defer p.reading.Unlock()
}

// readQueues returns, by group, whether the queue could not be read completely.
func (p *deadLetterPoller) readQueues() (unread []bool) {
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
			p.collector.ledger.RecordDeadLetter(g, r)
		})
		cancel()
		if err != nil {
			unread[g] = true
			p.collector.recordFailedRequest(driver.OpDeadLetters, err)
		}
	}

	return unread
}
