package failover

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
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

// prober polls the route and the controller, sends a message to every replica, and reads from the master or, without
// one, from a slave. Each kind of probe has its own loop, so that a probe without a response does not delay the other kinds.
type prober struct {
	cfg    *Config
	obs    *observations
	target *Target

	routedMaster atomic.Pointer[string] // nil: not known yet
	mu           sync.Mutex
	inFlight     map[string]int // probe messages by address
	sends        sync.WaitGroup
}

func (p *prober) run(ctx context.Context) {
	p.inFlight = map[string]int{}
	if len(p.target.Proxies) > 0 {
		p.probeProxies(ctx)
	} else {
		p.probeBroker(ctx)
	}
	p.sends.Wait()
}

// probeProxies sends and reads through every proxy, because a new client can use any of them. A proxy's routes always name
// the proxy itself.
func (p *prober) probeProxies(ctx context.Context) {
	var loops sync.WaitGroup
	for _, addr := range p.target.Proxies {
		loops.Go(func() { clock.Repeat(ctx, probeInterval, func(ctx context.Context) { p.sendTo(ctx, addr, true) }) })
		loops.Go(func() { clock.Repeat(ctx, probeInterval, func(ctx context.Context) { p.readFrom(ctx, addr) }) })
	}
	loops.Wait()
}

func (p *prober) probeBroker(ctx context.Context) {
	p.inFlight[p.target.Master] = 0
	for _, addr := range p.target.Replicas {
		p.inFlight[addr] = 0
	}

	var loops sync.WaitGroup
	loops.Go(func() { clock.Repeat(ctx, probeInterval, p.probeRoute) })
	if p.target.Controller != "" {
		loops.Go(func() { clock.Repeat(ctx, probeInterval, p.probeController) })
	}

	loops.Go(func() { clock.Repeat(ctx, probeInterval, p.probeSends) })
	loops.Go(func() { clock.Repeat(ctx, probeInterval, p.probeReads) })
	loops.Go(func() { clock.Repeat(ctx, probeInterval, p.probeStandIn) })
	loops.Wait()
}

func (p *prober) now() time.Duration { return p.cfg.Now().Sub(p.obs.dueAt) }

func (p *prober) probeRoute(ctx context.Context) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	requested := p.now()
	addr, err := p.cfg.Prober.Master(probeCtx, p.cfg.ProbeTopic, p.target.Broker)
	if err != nil {
		return
	}

	p.obs.recordRoute(requested, p.now(), addr)
	if before := p.routedMaster.Swap(&addr); before != nil && *before != addr && addr != "" {
		p.sendTo(ctx, addr, true) // at once, as a client would
	}
}

func (p *prober) probeController(ctx context.Context) {
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	requested := p.now()
	r, err := p.cfg.Prober.Replicas(probeCtx, p.target.Controller, p.target.Broker)
	if err == nil {
		p.obs.recordReplicas(requested, p.now(), &r)
		p.addReplicas(r.All)
		return
	}

	// The fault may have hit the leader, so look for another.
	requested = p.now()
	if leader := p.cfg.findLeader(ctx); leader != "" && leader != p.target.Controller {
		p.target.Controller = leader
		p.obs.recordLeader(requested, p.now(), leader)
		p.cfg.OnLeader(leader)
	}
}

func (p *prober) addReplicas(all []driver.Replica) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range all {
		if _, ok := p.inFlight[r.Address]; !ok {
			p.inFlight[r.Address] = 0
		}
	}
}

// probeSends sends a message to every replica. The routed master shows what a new client sees; another replica
// accepts the message once it has become master.
func (p *prober) probeSends(ctx context.Context) {
	routed := p.routedMaster.Load()
	if routed == nil {
		return
	}
	if *routed == "" {
		p.obs.recordNoMaster(p.now())
	}

	p.mu.Lock()
	all := slices.Collect(maps.Keys(p.inFlight))
	p.mu.Unlock()

	for _, addr := range all {
		if addr != "" {
			p.sendTo(ctx, addr, addr == *routed)
		}
	}
}

func (p *prober) probeReads(ctx context.Context) {
	if routed := p.routedMaster.Load(); routed != nil && *routed != "" {
		p.readFrom(ctx, *routed)
	}
}

func (p *prober) readFrom(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	if n, err := p.cfg.Prober.Newest(ctx, addr, p.cfg.ProbeTopic, p.target.Broker); err == nil {
		p.obs.recordReadable(p.now(), n)
	}
}

// probeStandIn finds out when a slave begins to serve the consumers of a broker that has no master.
func (p *prober) probeStandIn(ctx context.Context) {
	if routed := p.routedMaster.Load(); routed == nil || *routed != "" || p.obs.hasSlaveRead() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	requested := p.now()
	addr, isActingMaster, err := p.cfg.Prober.StandIn(ctx, p.cfg.ProbeTopic, p.target.Broker)
	suitsConsumers := isActingMaster || !p.cfg.ConsumersNeedMaster
	if err != nil || addr == "" || !suitsConsumers {
		return
	}

	if p.cfg.Prober.Pull(ctx, addr, p.cfg.ProbeTopic, p.target.Broker) == nil {
		p.obs.recordSlaveRead(requested, p.now(), addr)
	}
}

// sendTo sends a probe message in the background, unless too many are in flight.
func (p *prober) sendTo(ctx context.Context, addr string, routed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.inFlight[addr] >= maxProbes {
		return
	}

	p.inFlight[addr]++
	p.sends.Go(func() {
		sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		defer cancel()

		requested := p.now()
		err := p.cfg.Prober.Deliver(sendCtx, addr, p.cfg.ProbeTopic, p.target.Broker)
		if err == nil || ctx.Err() == nil { // otherwise the probe was merely cancelled
			p.obs.recordProbe(requested, p.now(), addr, routed, err)
		}

		p.mu.Lock()
		defer p.mu.Unlock()
		p.inFlight[addr]--
	})
}
