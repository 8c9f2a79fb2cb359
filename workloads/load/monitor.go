package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const waitsLong = 500 * time.Millisecond // a client that waits longer than this waits because of the fault

// MonitorConfig describes the cluster and the load. Topic names are those on the target, and consumer
// groups are identified by their index in Groups.
type MonitorConfig struct {
	Now        func() time.Time
	Nodes      func() []profiles.Node
	Prober     driver.Prober
	ProbeTopic string   // has one queue on each broker, and is used only by the prober
	Topics     []string // of the load
	Groups     []string
	Readers    map[string][]int     // by topic: the groups that should receive all of its messages
	IsEmpty    func(group int) bool // reports whether a group has no members at the moment
}

// witnesses passes the results of sends and deliveries to the faults that are being watched. It is safe for
// concurrent use, and takes no lock while no fault is watched.
type witnesses struct {
	cfg  MonitorConfig
	open atomic.Int32 // len(all)
	mu   sync.Mutex
	all  []*sightings
	acks acks
	last *Watch
}

// NewMonitor returns a monitor that watches nothing yet.
func NewMonitor(c MonitorConfig) *witnesses { return &witnesses{cfg: c} }

// Watch is the observation of one fault.
type Watch struct {
	monitor    *witnesses
	broker     string
	seen       *sightings
	logs       []nodeLog
	cancel     context.CancelFunc
	probing    sync.WaitGroup
	superseded atomic.Bool
}

// Watch begins to observe the load, the cluster and the nodes' logs for a fault that is due at a time in
// the near future. The caller must call Stop.
func (w *witnesses) Watch(ctx context.Context, target aim, at time.Time) *Watch {
	seen := newSightings(at, at.Sub(w.cfg.Now()))
	seen.master, seen.readers, seen.away = target.master, w.cfg.Readers, w.cfg.IsEmpty
	if target.role == faults.Master || target.role == faults.Slave {
		seen.struck = target.address
	}
	watch := &Watch{monitor: w, broker: target.broker, seen: seen, logs: nodeLogs(w.cfg.Nodes())}
	ctx, watch.cancel = context.WithCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last != nil {
		w.last.superseded.Store(true)
	}
	w.last, w.all = watch, append(w.all, seen)
	w.open.Store(int32(len(w.all)))
	if target.broker != "" {
		watch.probing.Go(func() { (&lookout{cfg: &w.cfg, seen: seen, aim: &target}).run(ctx) })
	}
	return watch
}

// Stop ends the observation and waits for the probes in flight.
func (w *Watch) Stop() {
	w.cancel()
	w.probing.Wait()
	m := w.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	m.all = slices.DeleteFunc(m.all, func(other *sightings) bool { return other == w.seen })
	m.open.Store(int32(len(m.all)))
}

// Superseded reports whether a later fault is being watched, which may be the cause of what happens now.
func (w *Watch) Superseded() bool { return w.superseded.Load() }

// ClientsStalled reports whether some client has been waiting for so long that the fault must be the cause.
func (w *Watch) ClientsStalled() bool { return w.seen.waiting(w.now()) > waitsLong }

// MasterPublished reports whether the name servers have published a new master, or the old one again.
func (w *Watch) MasterPublished() bool {
	w.seen.mu.Lock()
	defer w.seen.mu.Unlock()
	return w.seen.published.seen
}

// Decompose adds the gaps and the steps of the recovery to f, whose Gap must not be nil. Call it after Stop.
func (w *Watch) Decompose(f *results.Fault, injectedAt time.Time) {
	w.seen.refine(w.logs, w.broker)
	w.seen.decompose(f, injectedAt.Sub(w.seen.at), w.now(), func(g int) string { return w.monitor.cfg.Groups[g] })
}

func (w *Watch) now() time.Duration { return w.monitor.cfg.Now().Sub(w.seen.at) }

// Locate returns where a message was stored, if it is among the latest that were acknowledged while a fault
// was watched. The offset is -1 if the acknowledgement had none.
func (w *witnesses) Locate(producer int, sequence int64) (q driver.Queue, offset int64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acks.place(producer, sequence)
}

func (w *witnesses) sent(m *driver.Message, r *driver.Result, now time.Time) {
	if w.open.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Outcome == driver.Acked {
		w.acks.add(m, r)
	}
	for _, s := range w.all {
		s.sent(m, r, now)
	}
}

func (w *witnesses) received(group int, intended int64, r *driver.Received, now time.Time) {
	if w.open.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.all {
		s.received(group, intended, r, now)
	}
}

// heirs returns how many replicas could replace the master now. alone reports whether the
// master is the only replica.
func (w *witnesses) heirs(ctx context.Context, a *aim) (ready int, alone bool) {
	ctx, cancel := context.WithTimeout(ctx, replicasTimeout)
	defer cancel()
	r, err := w.cfg.Prober.Replicas(ctx, a.controller, a.broker)
	if errors.Is(err, driver.ErrNotLeader) {
		a.controller = w.cfg.leader(ctx)
	}
	if err != nil {
		return 0, false
	}
	for _, one := range r.All {
		if !one.Alive || !one.InSync || one.Address == r.Master {
			continue
		}
		if has, _ := w.hasTopics(ctx, one.Address); has { // one that does not answer is not ready
			ready++
		}
	}
	return ready, len(r.All) == 1
}

// hasTopics reports whether a replica has the topics of the run: a master
// without them would refuse the messages.
func (w *witnesses) hasTopics(ctx context.Context, addr string) (bool, error) {
	for _, t := range append([]string{w.cfg.ProbeTopic}, w.cfg.Topics...) {
		if has, err := w.cfg.Prober.HasTopic(ctx, addr, t); err != nil || !has {
			return false, err
		}
	}
	return true, nil
}

const keptAcks = 1 << 16 // the latest ones, while a fault is watched

// acks remembers where the latest messages were stored.
type acks struct {
	ring   []ack
	next   int
	broker string // of the last one, as a copy: names may share memory with a frame
}

type ack struct {
	producer int
	sequence int64
	messages int
	at       driver.Queue
	offset   int64
}

func (a *acks) add(m *driver.Message, r *driver.Result) {
	if a.broker != r.Broker {
		a.broker = strings.Clone(r.Broker)
	}
	one := ack{m.Producer, m.Sequence, m.Messages(), driver.Queue{Broker: a.broker, ID: r.Queue}, r.Offset}
	if len(a.ring) < keptAcks {
		a.ring = append(a.ring, one)
		return
	}
	a.ring[a.next%keptAcks] = one
	a.next++
}

// place returns where a message was stored; ok is false if that is no longer known.
func (a *acks) place(producer int, sequence int64) (q driver.Queue, offset int64, ok bool) {
	for i := range a.ring {
		if one := &a.ring[i]; one.producer == producer && one.sequence <= sequence && sequence < one.sequence+int64(one.messages) {
			if one.offset < 0 {
				return one.at, -1, true
			}
			return one.at, one.offset + sequence - one.sequence, true
		}
	}
	return q, -1, false
}

// leader asks one controller after the other which of them leads. The word of the leader
// itself counts most: the others may not have noticed a change yet. Admin keeps its
// connections, so this can be asked again and again while the cluster recovers.
func (c *MonitorConfig) leader(ctx context.Context) string {
	said := ""
	for _, n := range c.Nodes() {
		if n.Role != profiles.RoleController {
			continue
		}
		short, cancel := context.WithTimeout(ctx, leaderWithin)
		addr, err := c.Prober.Leader(short, n.Address)
		cancel()
		if err == nil && addr == n.Address {
			return addr
		}
		if err == nil && addr != "" {
			said = addr
		}
	}
	return said
}
