//go:build e2e || java || soak

package systems

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
)

// networkCases check the rules of honest measurement, by what passes the relay.
var networkCases = []testCase{
	{name: "no linger or compression", run: testNoLinger},
	{name: "no retry after a timeout", run: testLostResponse(false)},
	{name: "no retry after a broken connection", run: testLostResponse(true)},
	{name: "frozen server", run: testFrozen},
	{name: "unreachable server", run: testUnreachable},
}

// sendTimeout is for the sends that are meant to time out. Those that are meant to succeed are repeated.
const sendTimeout = time.Second

// watched returns a message that any compression would change, and a function that says when it has passed the relay.
func (f *fixture) watched() (*driver.Message, func() []time.Time) {
	needle := nextName("needle") + strings.Repeat("x", 64)
	return message(needle + strings.Repeat("x", 5000)), f.relay.watch(needle)
}

// connectedProducer returns a producer that has sent to a new topic. The relay is open again when the case ends.
func (f *fixture) connectedProducer(timeout time.Duration) *producer {
	p := f.newProducer(driver.ProducerConfig{Timeout: timeout})
	f.Cleanup(func() { f.relay.set(open) })
	p.awaitAck()
	return p
}

// awaitAck sends until a message is acknowledged.
func (p *producer) awaitAck() {
	p.f.Helper()
	eventually.NoError(p.f.T, func() error {
		if r := p.start(message("probe"))(); r.Outcome != driver.Acked {
			return fmt.Errorf("%s: %+v", r.Outcome, r)
		}
		return nil
	})
}

// testNoLinger needs one prompt send among many. A busy machine delays some of them, and a linger delays all.
func testNoLinger(f *fixture) {
	f.createTopic(1, driver.TypeNormal)
	p := f.connectedProducer(harness.Timeout)
	eventually.NoError(f.T, func() error {
		m, passed := f.watched()
		p.send(m)
		if len(passed()) != 1 {
			f.Fatalf("the body passed %d times as it was given, want once", len(passed()))
		}
		if delay := passed()[0].Sub(m.Called); delay > time.Millisecond {
			return fmt.Errorf("no message left within a millisecond, the last after %s", delay)
		}

		return nil
	})
}

// testLostResponse lets a message reach the server, and withholds the response until the send has timed out or, with
// cut, breaks the connection. The outcome is unknown, and the message must not be sent again, even later.
func testLostResponse(cut bool) func(*fixture) {
	return func(f *fixture) {
		f.createTopic(1, driver.TypeNormal)
		p := f.connectedProducer(sendTimeout)
		eventually.NoError(f.T, func() error {
			m, passed := f.watched()
			p.resends.Store(0)
			f.relay.set(mute)
			result := p.start(m)

			if cut {
				eventually.NoError(f.T, func() error {
					return harness.Expect(len(passed()) > 0 || p.pending.Load() <= 0, "the message has not left")
				})
				f.relay.set(down)
				f.relay.set(open)
			}

			r := result()
			resends := int(p.resends.Load())
			f.relay.set(open)
			p.awaitAck()

			switch n := len(passed()); {
			case n == 0:
				return errors.New("the send timed out before it left") // the machine has stalled
			case n > 1+resends, resends > 0 && !f.resends:
				f.Errorf("the message passed %d times, and %d resends were reported", n, resends)
			case !r.Outcome.Unknown() && (resends == 0 || !cut):
				f.Errorf("%s, want an unknown outcome: %+v", r.Outcome, r)
			}

			return nil
		})
	}
}

// testFrozen checks that neither Send nor Close waits for a server that does not respond.
func testFrozen(f *fixture) {
	f.createTopic(1, driver.TypeNormal)
	p := f.connectedProducer(2 * harness.Timeout)
	f.relay.set(frozen)

	var results []func() driver.Result
	for range 16 {
		results = append(results, p.start(message(strings.Repeat("x", 512<<10)))) // more in all than sockets hold
	}

	p.close(100 * time.Millisecond)

	for _, result := range results {
		if r := result(); r.Outcome != driver.Broken && r.Outcome != driver.Unsent {
			f.Errorf("%s: %+v", r.Outcome, r)
		}
	}
}

// testUnreachable checks that a failed send is not kept for later, and that producers and members reconnect.
func testUnreachable(f *fixture) {
	f.createTopic(1, driver.TypeNormal)
	member := f.join(f.createGroup(driver.ConsumerConfig{}))
	p := f.connectedProducer(sendTimeout)
	member.want("probe")
	f.relay.set(down)
	m, passed := f.watched()
	if r := p.start(m)(); r.Outcome != driver.Unsent && !r.Outcome.Unknown() {
		f.Errorf("%s: %+v", r.Outcome, r)
	}

	f.relay.set(open)
	eventually.NoError(f.T, func() error {
		p.start(message("afterwards"))()
		return harness.Expect(slices.Contains(firstDeliveries(member.all()), "afterwards"), "nothing arrives after the outage")
	})

	if len(passed()) > 0 {
		f.Error("the message was sent after its send had failed")
	}
}
