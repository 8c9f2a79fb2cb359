package failover

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/clock"
)

const (
	replicasTimeout = 2 * time.Second // for the query before a fault
	probeInterval   = 10 * time.Millisecond
	probeTimeout    = 500 * time.Millisecond // for a response of a name server or controller
	leaderTimeout   = 200 * time.Millisecond
	// sendTimeout is the default send timeout of clients.
	sendTimeout = 3 * time.Second
	// maxProbes bounds the probe messages in flight to one broker.
	maxProbes = 64
)

// prober polls the route and the controller, sends a message to every replica, and reads from the master. Each
// kind of probe has its own loop, so that a probe without a response does not delay the other kinds.
type prober struct {
	cfg    *Config
	obs    *observations
	target *Target

	routedMaster atomic.Pointer[string] // nil: not known yet
	mu           sync.Mutex
	inFlight     map[string]int // probe messages by address
	sends        sync.WaitGroup
}

func (l *prober) run(ctx context.Context) {
	l.inFlight = map[string]int{l.target.Master: 0}
	for _, addr := range l.target.Replicas {
		l.inFlight[addr] = 0
	}

	var loops sync.WaitGroup
	if l.target.IsProxy { // a proxy's routes always name the proxy itself
		l.routedMaster.Store(&l.target.Address)
	} else {
		loops.Go(func() { clock.Repeat(ctx, probeInterval, l.probeRoute) })
	}

	if l.target.Controller != "" {
		loops.Go(func() { clock.Repeat(ctx, probeInterval, l.probeController) })
	}

	loops.Go(func() { clock.Repeat(ctx, probeInterval, l.probeSends) })
	loops.Go(func() { clock.Repeat(ctx, probeInterval, l.probeReads) })
	loops.Wait()
	l.sends.Wait()
}

func (l *prober) now() time.Duration { return l.cfg.Now().Sub(l.obs.dueAt) }

func (l *prober) probeRoute(ctx context.Context) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	requested := l.now()
	addr, err := l.cfg.Prober.Master(probeCtx, l.cfg.ProbeTopic, l.target.Broker)
	if err != nil {
		return
	}

	l.obs.recordRoute(requested, l.now(), addr)
	if before := l.routedMaster.Swap(&addr); before != nil && *before != addr && addr != "" {
		l.sendTo(ctx, addr, true) // at once, as a client would
	}
}

func (l *prober) probeController(ctx context.Context) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	requested := l.now()
	r, err := l.cfg.Prober.Replicas(probeCtx, l.target.Controller, l.target.Broker)
	if err == nil {
		l.obs.recordReplicas(requested, l.now(), &r)
		l.addReplicas(r.All)
		return
	}

	// The fault may have hit the leader, so look for another.
	requested = l.now()
	if leader := l.cfg.findLeader(ctx); leader != "" && leader != l.target.Controller {
		l.target.Controller = leader
		l.obs.recordLeader(requested, l.now(), leader)
		l.cfg.OnLeader(leader)
	}
}

func (l *prober) addReplicas(all []driver.Replica) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range all {
		if _, ok := l.inFlight[r.Address]; !ok {
			l.inFlight[r.Address] = 0
		}
	}
}

// probeSends sends a message to every replica. The routed master shows what a new client sees; another replica
// accepts the message once it has become master.
func (l *prober) probeSends(ctx context.Context) {
	routed := l.routedMaster.Load()
	if routed == nil {
		return
	}
	if *routed == "" {
		l.obs.recordNoMaster(l.now())
	}

	l.mu.Lock()
	all := slices.Collect(maps.Keys(l.inFlight))
	l.mu.Unlock()

	for _, addr := range all {
		if addr != "" {
			l.sendTo(ctx, addr, addr == *routed)
		}
	}
}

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

// sendTo sends a probe message in the background, unless too many are in flight.
func (l *prober) sendTo(ctx context.Context, addr string, routed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.inFlight[addr] >= maxProbes {
		return
	}

	l.inFlight[addr]++
	l.sends.Go(func() {
		sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()

		requested := l.now()
		err := l.cfg.Prober.Deliver(sendCtx, addr, l.cfg.ProbeTopic, l.target.Broker)
		if err == nil || ctx.Err() == nil { // otherwise the probe was merely cancelled
			l.obs.recordProbe(requested, l.now(), addr, routed, err)
		}

		l.mu.Lock()
		defer l.mu.Unlock()
		l.inFlight[addr]--
	})
}
