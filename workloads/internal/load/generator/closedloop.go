package generator

import (
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/random"
)

// In a closed loop each user sends, waits for the response, thinks, and sends again. The target therefore sets
// the rate: during a stall the users wait, and the messages that would have arrived are never sent. Latency
// looks better than it is (coordinated omission), and the report says so.

// unsentPause keeps a user from spinning when sends fail immediately.
const unsentPause = 10 * time.Millisecond

// user is one sender of a closed loop.
type user struct {
	pacer   *pacer
	phase   int
	message driver.Message
	think   *random.Sequence // nil: no think time
	delay   time.Duration    // before the first send, to desynchronize the users
	outcome chan driver.Outcome
}

// startUsers starts the users of every closed phase of the group.
func (p *pacer) startUsers() {
	for phase := range p.clock.Phases {
		for _, arrivals := range p.clock.Phases[phase].Arrivals {
			if arrivals.Process != workloads.Closed || arrivals.Producer != p.spec.Name {
				continue
			}

			for n := range p.shard.share(arrivals.Concurrency) {
				p.senders.Go(p.newUser(phase, &arrivals, p.shard.globalIndex(n)).run)
			}
		}
	}
}

// newUser returns a user of a phase. number counts over all shards, so that think times do not depend on the sharding.
func (p *pacer) newUser(phase int, arrivals *workloads.Arrivals, number int) *user {
	u := &user{pacer: p, phase: phase, outcome: make(chan driver.Outcome, 1)}
	if arrivals.Think.Kind == "" {
		return u
	}

	seed := random.NewStream(p.layout.Plan.Seed, random.PurposeThink, uint64(p.group), uint64(phase), uint64(number))
	u.think = random.NewSequence(arrivals.Think, uint64(seed))
	stagger := random.Stagger(p.group*arrivals.Concurrency + number)
	u.delay = time.Duration(stagger * u.think.Next() * float64(time.Microsecond))
	return u
}

// run sends throughout the phase and waits for its last result.
func (u *user) run() {
	p := u.pacer
	if !p.clock.AwaitLayout(u.phase) || !u.sleep(p.clock.From(u.phase)+u.delay-p.clock.Elapsed()) {
		return
	}

	for p.clock.Elapsed() < p.clock.To(u.phase) && u.sendUnlessStopped() {
		select {
		case outcome := <-u.outcome:
			if outcome == driver.Unsent {
				_ = u.sleep(unsentPause)
			}
		case <-p.producersClosed: // no more results will arrive
			return
		}

		if u.think != nil {
			_ = u.sleep(time.Duration(u.think.Next() * float64(time.Microsecond)))
		}
	}
}

// sendUnlessStopped sends the next message. It returns false once the run has stopped, because producers may be
// closing.
func (u *user) sendUnlessStopped() bool {
	u.pacer.sendGate.RLock()
	defer u.pacer.sendGate.RUnlock()
	return !u.pacer.clock.IsStopped() && u.sendNext()
}

// sleep returns false if the run stops. It uses an ordinary timer, because a precise sleep occupies a P.
func (u *user) sleep(d time.Duration) bool {
	return clock.Sleep(d, u.pacer.clock.Stopped())
}

// sendNext sends the next message of the group. The message's latency counts from now. send returns false if the phase
// has no messages left.
func (u *user) sendNext() bool {
	p := u.pacer
	a := p.nextClosed()
	a.Messages = p.quotas[u.phase].take(a.Messages)
	if a.Messages == 0 {
		return false
	}

	a.Phase = u.phase
	a.At = min(p.clock.Elapsed(), p.clock.To(u.phase)-1) // the phase may just have ended

	p.mu.Lock()
	instance, maySend := p.fillMessage(&u.message, a, u)
	p.mu.Unlock()

	if maySend {
		instance.send(&u.message)
	}
	return true
}

// maxUsers is the largest number of users that a producer group has at a time.
func maxUsers(plan *workloads.Plan, name string) (n int) {
	for i := range plan.Phases {
		for _, a := range plan.Phases[i].Arrivals {
			if a.Producer == name {
				n = max(n, a.Concurrency)
			}
		}
	}
	return n
}
