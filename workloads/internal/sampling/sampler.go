// Package sampling observes a RocketMQ cluster during a run, for package diagnosis. All of its requests only read, and use
// connections of their own. Nothing waits for them, so a node that does not respond delays neither the load nor the
// samples of other nodes.
//
// The cost follows the need: a healthy cluster gets two trivial requests per node and second, and one that is slow gets
// more. docs/internals/diagnosis-accuracy.md has the measurements behind these rates.
package sampling

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const (
	probeInterval      = 500 * time.Millisecond // on average
	closeProbeInterval = 50 * time.Millisecond  // during closeWatch
	probeTimeout       = 2 * time.Second
	discoveryInterval  = time.Second

	// The cluster is watched closely for closeWatch after an interval in which a send failed or messages were this slow.
	closeWatch = 30 * time.Second
	slowMean   = 5 * time.Millisecond
	slowMax    = 50 * time.Millisecond
	// So it is after an interval in which no send to a broker ended, although there were this many for each.
	minSendsPerBroker = 10
)

// Config says what to sample.
type Config struct {
	NameServers []string // without any, only the proxies are sampled
	Cluster     string   // "" for all that the name servers know
	Proxies     []string // through which the load goes
	GRPC        bool     // the protocol of Proxies
	ClientOnly  bool     // no admin request may be sent
	// Nodes have the settings at the start of the run, so that a later change can be seen.
	Nodes []results.Node

	Credentials *protocol.Credentials // may be nil, like TLS and ProxyTLS
	TLS         *tls.Config
	ProxyTLS    *tls.Config
	Log         *slog.Logger
}

// Sampler implements observe.EvidenceSource. It is safe for concurrent use once Discover has returned.
type Sampler struct {
	cfg             Config
	client, proxies *remoting.Client
	http            *http.Transport // for gRPC proxies
	topics          map[string]string
	isOwn           func(name string) bool

	mu         sync.Mutex
	nodes      map[string]*node // by address
	topology   results.Topology
	watchUntil time.Time
}

// node is the state of one node. Sampler.mu guards it.
type node struct {
	sample    results.NodeSample // since the last Take
	connected bool               // the previous probe was answered, so the next one includes no handshake
	fastest   time.Duration      // of the probes

	stats    schedule
	ages     schedule
	putTimes string // as last reported
	traffic  trafficMeter
}

// New returns a sampler, which the caller must close. Nothing is connected yet.
func New(cfg Config) *Sampler {
	newClient := func(config *tls.Config) *remoting.Client {
		return remoting.NewClient(remoting.ClientOptions{
			Log:         cfg.Log,
			Encoding:    protocol.Binary,
			Credentials: cfg.Credentials,
			TLS:         config,
		})
	}
	return &Sampler{cfg: cfg, client: newClient(cfg.TLS), proxies: newClient(cfg.ProxyTLS), http: newGRPCTransport(cfg.ProxyTLS)}
}

// Close ends all connections.
func (s *Sampler) Close() {
	s.client.Close()
	s.proxies.Close()
	s.http.CloseIdleConnections()
}

// Run samples until ctx ends. All nodes are probed at the same random times, so that a stall of this process shows in all
// of them, and no period of a node is in step with the probes.
func (s *Sampler) Run(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()

	requests.Go(func() {
		for driver.Sleep(ctx, discoveryInterval) {
			s.refreshTopology(ctx)
		}
	})

	for pause := time.Duration(0); driver.Sleep(ctx, pause); {
		meanPause := s.startRequests(ctx, &requests)

		// The pause is uniform between a quarter and seven quarters of its mean.
		pause = meanPause/4 + rand.N(3*meanPause/2)
	}
}

// startRequests probes all nodes, and asks for the statistics that are due. It returns the mean time until the next round.
func (s *Sampler) startRequests(ctx context.Context, requests *sync.WaitGroup) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	isWatching := now.Before(s.watchUntil)

	for address, node := range s.nodes {
		// The goroutine gets copies, because it runs without the lock.
		role := node.sample.Role
		wasConnected := node.connected
		requests.Go(func() { s.probeNode(ctx, node, role, address, wasConnected) })

		// Only brokers have statistics, and reading them needs admin rights.
		if node.sample.Broker == "" || s.cfg.ClientOnly || !wasConnected {
			continue
		}

		isMaster := role == results.RoleMaster
		if node.stats.beginIfDue(now, statsPace, isWatching && isMaster) {
			requests.Go(func() { s.fetchStats(ctx, node, address) })
		}
		if topic, ok := s.findTopicOn(node.sample.Broker); ok && isMaster && node.ages.beginIfDue(now, agesPace, isWatching) {
			requests.Go(func() { s.fetchNewestAge(ctx, node, address, topic) })
		}
	}

	if isWatching {
		return closeProbeInterval
	}
	return probeInterval
}

// Finish reads the counters of the masters once more, so that they cover the whole run. After any trouble, it also reads
// their settings again.
func (s *Sampler) Finish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	var requests sync.WaitGroup
	defer requests.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()

	for address, node := range s.nodes {
		if node.sample.Role != results.RoleMaster || !node.connected || s.cfg.ClientOnly {
			continue
		}

		node.traffic.surveyed = time.Time{} // the broker's statistics now cover more of the run
		requests.Go(func() { s.fetchStats(ctx, node, address) })
		if hasHadTrouble := !s.watchUntil.IsZero(); hasHadTrouble {
			requests.Go(func() { s.fetchChangedSettings(ctx, node, address) })
		}
	}
}

// Take returns the samples since the last call, by name, and the latest topology. interval has just ended.
func (s *Sampler) Take(interval *results.Point) (samples []results.NodeSample, _ results.Topology) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if showsTrouble(interval) {
		s.watchUntil = time.Now().Add(closeWatch)
	}

	byName := func(a, b *node) int { return cmp.Compare(a.sample.Name, b.sample.Name) }
	for _, node := range slices.SortedFunc(maps.Values(s.nodes), byName) {
		samples = append(samples, node.sample)

		node.traffic.addOwn(interval.Brokers[node.sample.Name])

		identity := node.sample
		node.sample = results.NodeSample{
			Name:     identity.Name,
			Role:     identity.Role,
			Broker:   identity.Broker,
			Address:  identity.Address,
			Resolved: identity.Resolved,
			Unlisted: identity.Unlisted,
		}
	}

	return samples, s.topology
}

// showsTrouble reports whether an interval is a reason to watch the cluster closely.
func showsTrouble(interval *results.Point) bool {
	_, hasConsumers := interval.Ops[results.OpReceive]
	hasManySends := interval.Ops[results.OpSend].Planned >= minSendsPerBroker*int64(len(interval.Brokers))

	for broker, operations := range interval.Brokers {
		sends := operations[results.OpSend]
		receives := operations[results.OpReceive]

		hasSlowSends := sends.Mean >= slowMean.Microseconds() || sends.Max >= slowMax.Microseconds()
		hasSlowDeliveries := receives.Max >= 2*slowMax.Microseconds()
		lacksDeliveries := hasConsumers && receives.Count == 0 && sends.Count > 0
		_, hasHadSends := operations[results.OpSend]
		lacksSends := hasHadSends && sends.Planned == 0 && hasManySends && broker != results.Unattributed
		if sends.Errors > 0 || lacksSends || hasSlowSends || hasSlowDeliveries || lacksDeliveries {
			return true
		}
	}
	return false
}
