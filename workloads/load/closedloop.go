package load

import (
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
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
	think   *random.Sampler // nil: no think time
	delay   time.Duration   // before the first send, so that users are out of step
	outcome chan driver.Outcome
}

// startUsers starts the users of every closed phase of the group.
func (p *pacer) startUsers(loops *sync.WaitGroup) {
	for k := range p.e.phases {
		for _, a := range p.e.phases[k].Arrivals {
			if a.Process != workloads.Closed || a.Producer != p.e.plan.Producers[p.group].Name {
				continue
			}
			for n := range p.e.shardShare(a.Concurrency) {
				u := &user{p: p, phase: k, outcome: make(chan driver.Outcome, 1)}
				if a.Think.Kind != "" {
					own := p.e.globalIndex(n)
					seed := random.NewStream(p.e.plan.Seed, random.PurposeThink, uint64(p.group), uint64(k), uint64(own))
					u.think = random.NewSampler(a.Think, uint64(seed))
					u.delay = time.Duration(random.Stagger(p.group*a.Concurrency+own) * u.think.Next() * float64(time.Microsecond))
				}
				loops.Go(u.run)
			}
		}
	}
}

// run sends throughout the phase and waits for its last result.
func (u *user) run() {
	e := u.p.e
	if !u.sleep(e.phases[u.phase].From + u.delay - e.elapsed()) {
		return
	}
	for e.elapsed() < e.phases[u.phase].To && u.sendUnlessStopped() {
		select {
		case o := <-u.outcome:
			if o == driver.Unsent {
				_ = u.sleep(unsentPause)
			}
		case <-e.producersClosed: // no more results will arrive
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
	u.p.e.sendGate.RLock()
	defer u.p.e.sendGate.RUnlock()
	if isClosed(u.p.e.stopLoad) {
		return false
	}
	u.send()
	return true
}

// sleep returns false if the run stops. It uses an ordinary timer, because a precise one occupies a P.
func (u *user) sleep(d time.Duration) bool {
	return sleep(d, u.p.e.stopLoad)
}

// send sends the next message of the group. Its latency counts from now.
func (u *user) send() {
	p, e := u.p, u.p.e
	a := p.nextClosed()
	a.At, a.Phase = min(e.elapsed(), e.phases[u.phase].To-1), u.phase // the phase may just have ended
	e.planned.At(u.phase, p.group).Add(int64(a.Messages))
	i, free := p.fill(&u.m, a, u)
	if free {
		i.send(&u.m)
	}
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
