package remoting

import (
	"fmt"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// Pool runs handlers on a bounded number of goroutines, with a bounded queue (Java: ThreadPoolExecutor and
// BrokerFastFailure). Goroutines exist only while there is work, so a Pool need not be closed. It is safe for
// concurrent use.
type Pool struct {
	name    string
	workers int

	mu      sync.Mutex
	maxWait time.Duration
	ring    []*Request // grows up to limit
	limit   int
	head    int
	count   int
	running int
	expiry  *time.Timer // armed while requests wait and maxWait is set
	armed   bool
}

// NewPool returns a pool with at most workers goroutines and queue waiting requests.
func NewPool(name string, workers, queue int) *Pool {
	return &Pool{name: name, workers: max(workers, 1), limit: max(queue, 1)}
}

// MaxWait limits how long a request waits: after d it is rejected with SYSTEM_BUSY. 0 means no limit. It
// returns p. The limit also applies to the requests that are waiting.
func (p *Pool) MaxWait(d time.Duration) *Pool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.maxWait = d
	p.armed = false
	p.armExpiry()
	return p
}

// Name returns the name given to NewPool.
func (p *Pool) Name() string { return p.name }

// Len returns how many requests wait.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count
}

// Cap returns how many requests may wait.
func (p *Pool) Cap() int { return p.limit }

// HeadWait returns how long the oldest waiting request has been waiting.
func (p *Pool) HeadWait() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count == 0 {
		return 0
	}
	return p.headAge()
}

func (p *Pool) headAge() time.Duration { return time.Since(p.ring[p.head].queued) }

// put queues r; it reports false when the queue is full.
func (p *Pool) put(r *Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.count == p.limit {
		return false
	}
	if p.count == len(p.ring) {
		p.grow()
	}

	p.ring[(p.head+p.count)%len(p.ring)] = r
	r.weight = queueWeight(p.count)
	r.Conn.queued.Add(r.weight)
	r.Conn.routes.inPools.Add(1)
	p.count++

	if p.running < p.workers {
		p.running++
		go p.work()
	} else {
		p.armExpiry()
	}

	return true
}

func (p *Pool) grow() {
	ring := make([]*Request, min(max(16, 2*len(p.ring)), p.limit))
	for i := range p.count {
		ring[i] = p.ring[(p.head+i)%len(p.ring)]
	}
	p.ring = ring
	p.head = 0
}

// take removes the oldest request, nil when there is none.
func (p *Pool) take() *Request {
	if p.count == 0 {
		return nil
	}

	r := p.ring[p.head]
	p.ring[p.head] = nil
	p.head = (p.head + 1) % len(p.ring)
	p.count--
	if r.Conn.queued.Add(-r.weight) < maxQueued {
		r.Conn.wakeReader()
	}

	return r
}

func (p *Pool) work() {
	for {
		p.mu.Lock()
		r := p.take()
		if r == nil {
			p.running--
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()

		routes := r.Conn.routes // the reply may recycle r
		r.run()
		routes.inPools.Add(-1)
	}
}

// armExpiry starts the timer for the oldest request. The caller holds p.mu.
func (p *Pool) armExpiry() {
	if p.maxWait <= 0 || p.armed || p.count == 0 {
		return
	}

	p.armed = true
	wait := max(time.Millisecond, p.maxWait-p.headAge())
	if p.expiry == nil {
		p.expiry = time.AfterFunc(wait, p.rejectExpired)
		return
	}

	p.expiry.Reset(wait)
}

// rejectExpired rejects the requests that have waited longer than maxWait.
func (p *Pool) rejectExpired() {
	for {
		p.mu.Lock()
		if p.count == 0 || p.maxWait <= 0 || p.headAge() < p.maxWait {
			p.armed = false
			p.armExpiry()
			p.mu.Unlock()
			return
		}

		age := p.headAge()
		waiting := p.count
		r := p.take()
		p.mu.Unlock()

		r.Conn.routes.inPools.Add(-1)
		r.Error(protocol.RespSystemBusy, fmt.Sprintf(remarkCleanQueue, age.Milliseconds(), waiting))
	}
}
