package load

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const (
	// Replicas are checked some twenty times a second, at irregular times, so as not to
	// be in step with the load: most messages are on their way for less than a
	// millisecond.
	replicaPollInterval = 50 * time.Millisecond
	// If there are none, they are looked for less often.
	replicaIdleInterval = time.Second
	replicaTimeout      = 2 * time.Second

	maxReplicationLag = 1 << 44 // bytes

	// A slave that is farBehind was away. It is back when it is only caughtUpBelow.
	farBehind     = 64 << 20
	caughtUpBelow = 1 << 20
)

// replicaPoller asks how far the slaves of each broker are behind. When a master is slow to
// answer there are fewer samples, so the figures may look better than they are.
type replicaPoller struct {
	e        *engine
	mu       sync.Mutex
	maxLag   map[string]int64 // how far slaves were behind at most since the last take, by broker
	byBroker map[string]*replication
}

// replication is what was seen of one broker's slaves.
type replication struct {
	all *hdrhistogram.Histogram // how far they were behind

	// How slaves that were far behind caught up: the current one, if from is set, and the
	// one that took longest.
	from    time.Time
	first   int64 // the offset that it had confirmed then
	longest results.CaughtUp
}

func newReplicaPoller(e *engine) *replicaPoller {
	return &replicaPoller{e: e, maxLag: map[string]int64{}, byBroker: map[string]*replication{}}
}

func (r *replicaPoller) run(ctx context.Context) {
	if r.e.admin.replication == nil {
		return
	}
	for pause := time.Duration(0); sleep(pause, ctx.Done()); {
		if pause = replicaIdleInterval; r.poll(ctx) {
			pause = replicaPollInterval/2 + rand.N(replicaPollInterval)
		}
	}
}

// poll takes a sample of each master that answers. It reports whether any broker has a
// slave.
func (r *replicaPoller) poll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	slaves, _ := r.e.admin.replication.Slaves(ctx)
	measured := r.e.isMeasured(r.e.elapsed())
	r.mu.Lock()
	defer r.mu.Unlock()
	for broker, s := range slaves {
		if r.byBroker[broker] == nil {
			r.byBroker[broker] = &replication{all: hdrhistogram.New(1, maxReplicationLag, 3)}
		}
		r.maxLag[broker] = max(r.maxLag[broker], s.Behind)
		r.byBroker[broker].add(s, r.e.clock.Now(), measured)
	}
	return len(slaves) > 0
}

func (r *replication) add(s driver.Slave, now time.Time, measured bool) {
	if measured {
		_ = r.all.RecordValue(min(max(s.Behind, 0), maxReplicationLag))
	}
	switch {
	case r.from.IsZero() && s.Behind >= farBehind:
		r.from, r.first = now, s.Confirmed
	case !r.from.IsZero() && s.Behind < caughtUpBelow:
		if n := s.Confirmed - r.first; n > r.longest.Bytes {
			r.longest = results.CaughtUp{Bytes: n, Millis: now.Sub(r.from).Milliseconds()}
		}
		r.from = time.Time{}
	}
}

// take returns the most that each broker's slaves were behind since the last call.
func (r *replicaPoller) take() map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.maxLag
	r.maxLag = map[string]int64{}
	return out
}

func (r *replicaPoller) summary() (all []results.Replication) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, broker := range slices.Sorted(maps.Keys(r.byBroker)) {
		b := r.byBroker[broker]
		l := results.LatencyOf(b.all)
		one := results.Replication{Broker: broker, Samples: l.Count, P50: l.P50, P99: l.P99, Max: l.Max}
		if b.longest.Bytes > 0 {
			one.CaughtUp = &b.longest
		}
		all = append(all, one)
	}
	return all
}

const lagInterval = time.Second

const unknownLag = -1

// lagPoller asks every second how far each consumer group is behind.
type lagPoller struct {
	e       *engine
	mu      sync.Mutex
	byGroup map[string]int64
}

func newLagPoller(e *engine) *lagPoller {
	l := &lagPoller{e: e, byGroup: map[string]int64{}}
	for _, c := range e.plan.Consumers {
		if !c.Broadcast {
			l.byGroup[c.Name] = unknownLag
		}
	}
	return l
}

func (l *lagPoller) run(ctx context.Context) {
	if l.e.admin.lag == nil {
		return
	}
	tick := time.NewTicker(lagInterval)
	defer tick.Stop()
	for {
		l.poll(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// poll asks for all groups at the same time, so that a slow answer delays no other.
func (l *lagPoller) poll(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, c := range l.e.plan.Consumers {
		if c.Broadcast {
			continue // its members keep their own offsets
		}
		all.Go(func() {
			n, err := l.e.admin.lag.Lag(ctx, l.e.names.of(c.Name), l.e.names.of(c.Topic))
			if err != nil {
				n = unknownLag
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.byGroup[c.Name] = n
		})
	}
	all.Wait()
}

func (l *lagPoller) values() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.byGroup)
}
