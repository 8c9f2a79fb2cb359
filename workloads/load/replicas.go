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
	replicaEvery = 50 * time.Millisecond
	// If there are none, they are looked for less often.
	replicaSeek    = time.Second
	replicaTimeout = 2 * time.Second

	highestBehind = 1 << 44 // bytes

	// A slave that is farBehind was away. It is back when it is only nearlyThere.
	farBehind   = 64 << 20
	nearlyThere = 1 << 20
)

// replicaPoller asks how far the slaves of each broker are behind. When a master is slow to
// answer there are fewer samples, so the figures may look better than they are.
type replicaPoller struct {
	e    *engine
	mu   sync.Mutex
	most map[string]int64 // how far slaves were behind at most since the last take, by broker
	by   map[string]*replication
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
	return &replicaPoller{e: e, most: map[string]int64{}, by: map[string]*replication{}}
}

func (r *replicaPoller) run(ctx context.Context) {
	if r.e.admin.replication == nil {
		return
	}
	for pause := time.Duration(0); sleep(pause, ctx.Done()); {
		if pause = replicaSeek; r.poll(ctx) {
			pause = replicaEvery/2 + rand.N(replicaEvery)
		}
	}
}

// poll takes a sample of each master that answers. It reports whether any broker has a
// slave.
func (r *replicaPoller) poll(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	slaves, _ := r.e.admin.replication.Slaves(ctx)
	measured := r.e.measured(r.e.elapsed())
	r.mu.Lock()
	defer r.mu.Unlock()
	for broker, s := range slaves {
		if r.by[broker] == nil {
			r.by[broker] = &replication{all: hdrhistogram.New(1, highestBehind, 3)}
		}
		r.most[broker] = max(r.most[broker], s.Behind)
		r.by[broker].add(s, r.e.clock.Now(), measured)
	}
	return len(slaves) > 0
}

func (r *replication) add(s driver.Slave, now time.Time, measured bool) {
	if measured {
		_ = r.all.RecordValue(min(max(s.Behind, 0), highestBehind))
	}
	switch {
	case r.from.IsZero() && s.Behind >= farBehind:
		r.from, r.first = now, s.Confirmed
	case !r.from.IsZero() && s.Behind < nearlyThere:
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
	out := r.most
	r.most = map[string]int64{}
	return out
}

func (r *replicaPoller) summary() (all []results.Replication) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, broker := range slices.Sorted(maps.Keys(r.by)) {
		b := r.by[broker]
		l := results.LatencyOf(b.all)
		one := results.Replication{Broker: broker, Samples: l.Count, P50: l.P50, P99: l.P99, Max: l.Max}
		if b.longest.Bytes > 0 {
			one.CaughtUp = &b.longest
		}
		all = append(all, one)
	}
	return all
}
