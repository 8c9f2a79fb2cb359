package load

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
)

const (
	replicasTimeout = 2 * time.Second // for the query before a fault
	lookEvery       = 10 * time.Millisecond
	lookWithin      = 500 * time.Millisecond // for an answer of a name server or controller
	// leaderWithin is how long a controller may take to name the leader.
	leaderWithin = 200 * time.Millisecond
	// freshWithin is how long a new client waits for its acknowledgement: the default
	// timeout of clients.
	freshWithin = 3 * time.Second
	// freshMost is how many new clients wait for one broker at a time.
	freshMost = 64
)

// lookout watches a broker from outside until its context ends. Every lookEvery it asks the
// name servers for the master, asks the controller about the replicas, and sends a message
// to every replica. Each question has its own loop, so that one without an answer does not
// delay the others.
type lookout struct {
	cfg  *MonitorConfig
	seen *sightings
	aim  *aim

	routed  atomic.Pointer[string] // the master by the route; nil: not known yet
	mu      sync.Mutex
	waiting map[string]int // fresh clients by address
	fresh   sync.WaitGroup
}

func (l *lookout) run(ctx context.Context) {
	l.waiting = map[string]int{l.aim.master: 0}
	for _, addr := range l.aim.replicas {
		l.waiting[addr] = 0
	}
	var loops sync.WaitGroup
	loops.Go(func() { l.each(ctx, l.askNames) })
	if l.aim.controller != "" {
		loops.Go(func() { l.each(ctx, l.askController) })
	}
	loops.Go(func() { l.each(ctx, l.send) })
	loops.Go(func() { l.each(ctx, l.read) })
	loops.Wait()
	l.fresh.Wait()
}

// each calls look again and again, every lookEvery, or as fast as look returns.
func (l *lookout) each(ctx context.Context, look func(context.Context)) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		look(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (l *lookout) now() time.Duration { return l.cfg.Now().Sub(l.seen.at) }

func (l *lookout) askNames(ctx context.Context) {
	short, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	asked := l.now()
	addr, err := l.cfg.Prober.Master(short, l.cfg.ProbeTopic, l.aim.broker)
	if err != nil {
		return
	}
	l.seen.route(asked, l.now(), addr)
	if before := l.routed.Swap(&addr); before != nil && *before != addr && addr != "" {
		l.sendTo(ctx, addr, true) // at once, as a client would
	}
}

func (l *lookout) askController(ctx context.Context) {
	short, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	asked := l.now()
	r, err := l.cfg.Prober.Replicas(short, l.aim.controller, l.aim.broker)
	if err == nil {
		l.seen.replicas(asked, l.now(), &r)
		l.know(r.All)
		return
	}
	asked = l.now()
	if leader := l.cfg.leader(ctx); leader != "" && leader != l.aim.controller {
		l.aim.controller = leader
		l.seen.leads(asked, l.now(), leader)
	}
}

// know adds replicas to which messages are sent.
func (l *lookout) know(all []driver.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range all {
		if _, ok := l.waiting[r.Address]; !ok {
			l.waiting[r.Address] = 0
		}
	}
}

// send sends a message to every replica. The one that the route names as master shows what
// a new client sees. The others accept the message once they have become master.
func (l *lookout) send(ctx context.Context) {
	routed := l.routed.Load()
	if routed == nil {
		return
	}
	if *routed == "" {
		now := l.now()
		l.seen.nowhere(now, now)
	}
	l.mu.Lock()
	var all []string
	for addr := range l.waiting {
		all = append(all, addr)
	}
	l.mu.Unlock()
	for _, addr := range all {
		if addr != "" {
			l.sendTo(ctx, addr, addr == *routed)
		}
	}
}

// read checks whether there is something new to read.
func (l *lookout) read(ctx context.Context) {
	routed := l.routed.Load()
	if routed == nil || *routed == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	if n, err := l.cfg.Prober.Newest(ctx, *routed, l.cfg.ProbeTopic, l.aim.broker); err == nil {
		l.seen.readable(l.now(), n)
	}
}

// sendTo sends a message to addr with a new client, unless too many wait for it already.
func (l *lookout) sendTo(ctx context.Context, addr string, routed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting[addr] >= freshMost {
		return
	}
	l.waiting[addr]++
	l.fresh.Go(func() {
		patient, cancel := context.WithTimeout(ctx, freshWithin)
		defer cancel()
		asked := l.now()
		err := l.cfg.Prober.Deliver(patient, addr, l.cfg.ProbeTopic, l.aim.broker)
		if err == nil || ctx.Err() == nil { // else nobody waited for the answer
			l.seen.delivered(asked, l.now(), addr, routed, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.waiting[addr]--
	})
}
