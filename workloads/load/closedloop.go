package load

import (
	"sync"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

// A closed loop is a number of users. Each of them sends, waits for the answer, thinks,
// and sends again. So the target decides the rate: during a stall the users wait, and
// the messages that would have come meanwhile are never sent. Latency then looks better
// than it is (coordinated omission), and the report says so.

// unsentPause is how long a user waits after a message that could not be sent. Such a
// failure may be known at once, and the user would do nothing but try again.
const unsentPause = 10 * time.Millisecond

// user is one user of a closed loop.
type user struct {
	p       *pacer
	phase   int
	m       driver.Message
	think   *random.Sampler // nil: does not think
	delay   time.Duration   // of its first send: a part of a think time, so that users are out of step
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
					u.think = random.NewSampler(a.Think, uint64(random.NewStream(p.e.plan.Seed, random.PurposeThink, uint64(p.group), uint64(k), uint64(own))))
					u.delay = time.Duration(random.Stagger(p.group*a.Concurrency+own) * u.think.Next() * float64(time.Microsecond))
				}
				loops.Go(u.run)
			}
		}
	}
}

// run sends from the start of the phase to its end, and waits for its last answer.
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
		case <-e.producersClosed: // the producer is closed: no more answers come
			return
		}
		if u.think != nil {
			_ = u.sleep(time.Duration(u.think.Next() * float64(time.Microsecond)))
		}
	}
}

// sendUnlessStopped sends the user's next message. It reports false when the run has been stopped,
// because producers may then be closing.
func (u *user) sendUnlessStopped() bool {
	u.p.e.sendGate.RLock()
	defer u.p.e.sendGate.RUnlock()
	if isClosed(u.p.e.stopLoad) {
		return false
	}
	u.send()
	return true
}

// sleep reports false when the run has been stopped. It uses an ordinary timer: a precise
// one occupies a processor, and there are more users than processors.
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
