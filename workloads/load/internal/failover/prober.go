package failover

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
)

const (
	replicasTimeout = 2 * time.Second // for the query before a fault
	probeInterval   = 10 * time.Millisecond
	probeTimeout    = 500 * time.Millisecond // for an answer of a name server or controller
	// leaderTimeout is how long a controller may take to name the leader.
	leaderTimeout = 200 * time.Millisecond
	// sendTimeout is how long a new client waits for its acknowledgement: the default
	// timeout of clients.
	sendTimeout = 3 * time.Second
	// maxProbes is how many new clients wait for one broker at a time.
	maxProbes = 64
)

// prober watches a broker from outside until its context ends. Every probeInterval it asks the
// name servers for the master, asks the controller about the replicas, and sends a message
// to every replica. Each question has its own loop, so that one without an answer does not
// delay the others.
type prober struct {
	cfg    *Config
	obs    *observations
	target *Target

	routedMaster atomic.Pointer[string] // the master by the route; nil: not known yet
	mu           sync.Mutex
	inFlight     map[string]int // fresh clients by address
	sends        sync.WaitGroup
}

func (l *prober) run(ctx context.Context) {
	l.inFlight = map[string]int{l.target.Master: 0}
	for _, addr := range l.target.Replicas {
		l.inFlight[addr] = 0
	}
	var loops sync.WaitGroup
	loops.Go(func() { l.repeat(ctx, l.probeRoute) })
	if l.target.Controller != "" {
		loops.Go(func() { l.repeat(ctx, l.probeController) })
	}
	loops.Go(func() { l.repeat(ctx, l.probeSends) })
	loops.Go(func() { l.repeat(ctx, l.probeReads) })
	loops.Wait()
	l.sends.Wait()
}

// repeat calls look again and again, every probeInterval, or as fast as look returns.
func (l *prober) repeat(ctx context.Context, look func(context.Context)) {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		look(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (l *prober) now() time.Duration { return l.cfg.Now().Sub(l.obs.dueAt) }

func (l *prober) probeRoute(ctx context.Context) {
	short, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	requested := l.now()
	addr, err := l.cfg.Prober.Master(short, l.cfg.ProbeTopic, l.target.Broker)
	if err != nil {
		return
	}
	l.obs.recordRoute(requested, l.now(), addr)
	if before := l.routedMaster.Swap(&addr); before != nil && *before != addr && addr != "" {
		l.sendTo(ctx, addr, true) // at once, as a client would
	}
}

func (l *prober) probeController(ctx context.Context) {
	short, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	requested := l.now()
	r, err := l.cfg.Prober.Replicas(short, l.target.Controller, l.target.Broker)
	if err == nil {
		l.obs.recordReplicas(requested, l.now(), &r)
		l.addReplicas(r.All)
		return
	}
	requested = l.now()
	if leader := l.cfg.findLeader(ctx); leader != "" && leader != l.target.Controller {
		l.target.Controller = leader
		l.obs.recordLeader(requested, l.now(), leader)
	}
}

// addReplicas adds replicas to which messages are sent.
func (l *prober) addReplicas(all []driver.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range all {
		if _, ok := l.inFlight[r.Address]; !ok {
			l.inFlight[r.Address] = 0
		}
	}
}

// probeSends sends a message to every replica. The one that the route names as master shows what
// a new client sees. The others accept the message once they have become master.
func (l *prober) probeSends(ctx context.Context) {
	routed := l.routedMaster.Load()
	if routed == nil {
		return
	}
	if *routed == "" {
		now := l.now()
		l.obs.recordNoMaster(now, now)
	}
	l.mu.Lock()
	var all []string
	for addr := range l.inFlight {
		all = append(all, addr)
	}
	l.mu.Unlock()
	for _, addr := range all {
		if addr != "" {
			l.sendTo(ctx, addr, addr == *routed)
		}
	}
}

// probeReads checks whether there is something new to read.
func (l *prober) probeReads(ctx context.Context) {
	routed := l.routedMaster.Load()
	if routed == nil || *routed == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if n, err := l.cfg.Prober.Newest(ctx, *routed, l.cfg.ProbeTopic, l.target.Broker); err == nil {
		l.obs.recordReadable(l.now(), n)
	}
}

// sendTo sends a message to addr with a new client, unless too many wait for it already.
func (l *prober) sendTo(ctx context.Context, addr string, routed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight[addr] >= maxProbes {
		return
	}
	l.inFlight[addr]++
	l.sends.Go(func() {
		patient, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()
		requested := l.now()
		err := l.cfg.Prober.Deliver(patient, addr, l.cfg.ProbeTopic, l.target.Broker)
		if err == nil || ctx.Err() == nil { // else nobody waited for the answer
			l.obs.recordProbe(requested, l.now(), addr, routed, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.inFlight[addr]--
	})
}
