package generator

import (
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/payload"
)

// republishPause is how long a handler waits after a failed send. Java's orderly consumer waits as long before a retry.
const republishPause = time.Second

// publisher sends the messages of one handler of a step on, one at a time, as an application's synchronous send does. Each
// send belongs to the phase of the message that caused it, and its latency counts from its call.
type publisher struct {
	message driver.Message
	flow    [flow.TextLength]byte // the flow of message, which the caller of publish sets
	outcome chan driver.Outcome
}

func newPublisher() *publisher { return &publisher{outcome: make(chan driver.Outcome, 1)} }

// publish sends a message on until a send is acknowledged. It gives up, and returns false, once leaving is closed or the run
// has stopped.
//
// The handler keeps the message meanwhile, which works in every mode and keeps the order. Each attempt is a send of its own,
// so that its error is counted. An attempt without a response may have been stored too, as in any application.
func (p *publisher) publish(step *source, d *delivery, leaving <-chan struct{}) bool {
	for p.sendUnlessStopped(step, d) {
		select {
		case outcome := <-p.outcome:
			if outcome == driver.Acked {
				return true
			}
		case <-step.producersClosed: // no more results will arrive
			return false
		}

		if !clock.Sleep(republishPause, leaving) {
			break
		}
	}
	return false
}

// sendUnlessStopped makes one attempt. It returns false once the run has stopped, because the producers may be closing.
func (p *publisher) sendUnlessStopped(step *source, d *delivery) bool {
	step.sendGate.RLock()
	defer step.sendGate.RUnlock()

	if step.clock.IsStopped() {
		return false
	}

	m := &p.message
	payload.Forward(m, d.Received, step.spec, p.flow[:])
	m.Intended = step.clock.Start.Add(step.clock.Elapsed())

	step.mu.Lock()
	instance, maySend := step.registerMessage(m, 0, min(int(d.id.Phase), len(step.clock.Phases)-1), p)
	step.mu.Unlock()

	if maySend {
		instance.send(m)
	}
	return true
}
