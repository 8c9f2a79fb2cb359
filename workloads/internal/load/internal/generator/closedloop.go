package generator

import (
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
	"rmqbench/workloads/internal/random"
)

// In a closed loop each user sends, waits for the response, thinks, and sends again. The target therefore sets
// the rate: during a stall the users wait, and the messages that would have arrived are never sent. Latency
// looks better than it is (coordinated omission), and the report says so.

// unsentPause keeps a user from spinning when sends fail immediately.
const unsentPause = 10 * time.Millisecond

type user struct {
	p       *pacer
	phase   int
	m       driver.Message
	think   *random.Sequence // nil: no think time
	delay   time.Duration    // before the first send, to desynchronize the users
	outcome chan driver.Outcome
}

// startUsers starts the users of every closed phase of the group.
func (p *pacer) startUsers() {
	for k := range p.clock.Phases {
		for _, a := range p.clock.Phases[k].Arrivals {
			if a.Process != workloads.Closed || a.Producer != p.spec.Name {
				continue
			}

			for n := range p.shard.share(a.Concurrency) {
				u := &user{p: p, phase: k, outcome: make(chan driver.Outcome, 1)}
				if a.Think.Kind != "" {
					own := p.shard.globalIndex(n)
					seed := random.NewStream(p.layout.Plan.Seed, random.PurposeThink, uint64(p.group), uint64(k), uint64(own))
					u.think = random.NewSequence(a.Think, uint64(seed))
					u.delay = time.Duration(random.Stagger(p.group*a.Concurrency+own) * u.think.Next() * float64(time.Microsecond))
				}
				p.senders.Go(u.run)
			}
		}
	}
}

// run sends throughout the phase and waits for its last result.
func (u *user) run() {
	p := u.p
	if !p.clock.AwaitLayout(u.phase) || !u.sleep(p.clock.From(u.phase)+u.delay-p.clock.Elapsed()) {
		return
	}

	for p.clock.Elapsed() < p.clock.To(u.phase) && u.sendUnlessStopped() {
		select {
		case o := <-u.outcome:
			if o == driver.Unsent {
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
	u.p.sendGate.RLock()
	defer u.p.sendGate.RUnlock()
	return !u.p.clock.IsStopped() && u.send()
}

// sleep returns false if the run stops. It uses an ordinary timer, because a precise sleep occupies a P.
func (u *user) sleep(d time.Duration) bool {
	return clock.Sleep(d, u.p.clock.Stopped())
}

// send sends the next message of the group. The message's latency counts from now. send returns false if the phase
// has no messages left.
func (u *user) send() bool {
	p := u.p
	a := p.nextClosed()
	a.Messages = p.quotas[u.phase].take(a.Messages)
	if a.Messages == 0 {
		return false
	}

	a.At, a.Phase = min(p.clock.Elapsed(), p.clock.To(u.phase)-1), u.phase // the phase may just have ended

	p.mu.Lock()
	i, free := p.fill(&u.m, a, u)
	p.mu.Unlock()

	if free {
		i.send(&u.m)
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
