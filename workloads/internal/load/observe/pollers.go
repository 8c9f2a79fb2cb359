package observe

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/sysmon"
)

// Samplers observe the target during the load, for the timeline.
type Samplers struct {
	lag        *LagPoller
	slaves     *ReplicaPoller
	nodes      func() []profiles.Node
	nodeStates *NodeWatcher // may be nil
	usage      *sysmon.Monitor

	target           EvidenceSource
	groups           []*drive.ConsumerGroup
	topology         *results.Topology
	topologyRecorded bool
}

// NewSamplers returns samplers that do nothing until StartPolling.
func NewSamplers(
	lag *LagPoller,
	slaves *ReplicaPoller,
	nodes func() []profiles.Node,
	target EvidenceSource,
) *Samplers {
	return &Samplers{
		lag:    lag,
		slaves: slaves,
		nodes:  nodes,
		target: target,
	}
}

// Attach adds the parts that depend on the collector, which itself depends on the samplers. It must be called before
// any other method. nodeStates may be nil.
func (s *Samplers) Attach(groups drive.ConsumerGroups, nodeStates *NodeWatcher) {
	s.groups = groups
	s.nodeStates = nodeStates
}

// StartUsageMonitor takes the first sample of the nodes' resource usage.
func (s *Samplers) StartUsageMonitor() { s.usage = sysmon.New(s.nodes) }

// StartPolling queries the target in the background, until stop is called.
func (s *Samplers) StartPolling() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() { s.target.Run(ctx) })
	polling.Go(func() { s.lag.run(ctx) })
	polling.Go(func() { s.slaves.run(ctx) })
	if s.nodeStates != nil {
		polling.Go(func() { s.nodeStates.run(ctx) })
	}

	return func() {
		cancel()
		polling.Wait()
	}
}

// TakePoint returns what was sampled since the last call.
func (s *Samplers) TakePoint() results.Point {
	p := results.Point{Lag: s.lag.Take(), Nodes: s.usage.Sample()}
	p.Behind, p.Samples.ReplicationLag = s.slaves.take()
	p.Samples.QueueLag = s.lag.takeQueues()
	return p
}

// DiscardUsage leaves the resource usage so far out of the first interval.
func (s *Samplers) DiscardUsage() { s.usage.Sample() }

// Finish takes the samples that belong to the last interval.
func (s *Samplers) Finish() { s.target.Finish(context.Background()) }

// Summarize sets the nodes and the replication of a run.
func (s *Samplers) Summarize(run *results.Run) {
	run.Nodes = mergeNodes(s.usage.Nodes(), run.Nodes)
	run.Replication = s.slaves.summary()
}

// mergeNodes returns the nodes whose resources were monitored, with what the caller has said about them, followed by the
// other nodes that the caller has described.
func mergeNodes(monitored, described []results.Node) []results.Node {
	for _, node := range described {
		i := slices.IndexFunc(monitored, func(n results.Node) bool { return n.Name == node.Name })
		if i < 0 {
			monitored = append(monitored, node)
			continue
		}

		monitored[i].Settings = node.Settings
		monitored[i].Command = cmp.Or(monitored[i].Command, node.Command)
		monitored[i].Version = cmp.Or(monitored[i].Version, node.Version)
	}

	return monitored
}

const (
	// Replication lag is sampled at irregular times, so that the samples do not synchronize with the load: most messages are
	// replicated in under a millisecond. These are the mean intervals; see ReplicaInterval.
	fastReplicaInterval = 50 * time.Millisecond
	slowReplicaInterval = time.Second
	replicaTimeout      = 2 * time.Second

	maxReplicationLag = 1 << 44 // bytes

	// A catch-up begins when a slave lags by farBehind bytes, and ends below caughtUpBelow.
	farBehind     = 64 << 20
	caughtUpBelow = 1 << 20
)

// ReplicaPoller samples the replication lag of each broker. A slow master yields fewer samples, so the result
// may look better than it is.
type ReplicaPoller struct {
	reader   driver.ReplicationReader // may be nil
	clock    *clock.Run
	interval time.Duration // while there are slaves
	mu       sync.Mutex
	lags     map[string][]int64 // by broker, since the last take
	byBroker map[string]*replication
}

// replication has the samples of one broker.
type replication struct {
	all *hdrhistogram.Histogram // lag in bytes

	// from is the start of the current catch-up, or zero.
	from    time.Time
	first   int64 // the confirmed offset at from
	longest results.CaughtUp
}

// ReplicaInterval returns the mean time between two samples of a run. The fast rate costs a Java master a few percent of its
// CPU time, so an external cluster is sampled at the fast rate only if a threshold refers to replication. The rate must not
// depend on the lag, which would bias the percentiles.
func ReplicaInterval(plan *workloads.Plan, external bool) time.Duration {
	isReplication := func(t workloads.Threshold) bool { return strings.HasPrefix(t.Metric, "replication.") }
	if external && !slices.ContainsFunc(plan.Thresholds, isReplication) {
		return slowReplicaInterval
	}
	return fastReplicaInterval
}

// NewReplicaPoller returns a poller, which samples nothing if reader is nil.
func NewReplicaPoller(reader driver.ReplicationReader, c *clock.Run, interval time.Duration) *ReplicaPoller {
	return &ReplicaPoller{
		reader:   reader,
		clock:    c,
		interval: interval,
		lags:     map[string][]int64{},
		byBroker: map[string]*replication{},
	}
}

func (r *ReplicaPoller) run(ctx context.Context) {
	if r.reader == nil {
		return
	}

	var pause time.Duration
	for clock.Sleep(pause, ctx.Done()) {
		pause = slowReplicaInterval
		if r.pollMasters(ctx) {
			pause = r.interval/2 + rand.N(r.interval)
		}
	}
}

// pollMasters samples every master that responds, and reports whether any has a slave.
func (r *ReplicaPoller) pollMasters(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()

	slaves, _ := r.reader.Slaves(ctx)
	now := r.clock.Elapsed()
	isMeasured := now >= 0 && !r.clock.IsStopped() && r.clock.IsMeasured(now)

	r.mu.Lock()
	defer r.mu.Unlock()

	for broker, s := range slaves {
		if r.byBroker[broker] == nil {
			r.byBroker[broker] = &replication{all: hdrhistogram.New(1, maxReplicationLag, 3)}
		}
		r.lags[broker] = append(r.lags[broker], max(0, s.Behind))
		r.byBroker[broker].addSample(s, r.clock.Now(), isMeasured)
	}

	return len(slaves) > 0
}

// addSample records a sample, and follows the catch-up of the slave.
func (r *replication) addSample(s driver.Slave, now time.Time, isMeasured bool) {
	if isMeasured {
		_ = r.all.RecordValue(min(max(s.Behind, 0), maxReplicationLag))
	}

	switch {
	case r.from.IsZero() && s.Behind >= farBehind:
		r.from = now
		r.first = s.Confirmed
	case !r.from.IsZero() && s.Behind < caughtUpBelow:
		if n := s.Confirmed - r.first; n > r.longest.Bytes {
			r.longest = results.CaughtUp{Bytes: n, Millis: now.Sub(r.from).Milliseconds()}
		}
		r.from = time.Time{}
	}
}

// take returns each broker's maximum and mean lag since the last call.
func (r *ReplicaPoller) take() (highest, mean map[string]int64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	highest = map[string]int64{}
	mean = map[string]int64{}
	for broker, lags := range r.lags {
		for _, n := range lags {
			mean[broker] += n
		}
		highest[broker] = slices.Max(lags)
		mean[broker] /= int64(len(lags))
	}

	clear(r.lags)
	return highest, mean
}

func (r *ReplicaPoller) summary() (all []results.Replication) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, broker := range slices.Sorted(maps.Keys(r.byBroker)) {
		samples := r.byBroker[broker]
		lag := results.LatencyOf(samples.all)
		one := results.Replication{Broker: broker, Samples: lag.Count, P50: lag.P50, P99: lag.P99, Max: lag.Max}
		if samples.longest.Bytes > 0 {
			one.CaughtUp = &samples.longest
		}
		all = append(all, one)
	}

	return all
}

const (
	lagInterval  = time.Second
	maxQueueLags = 1024 // limit on a group's per-queue lags in the timeline
)

// LagPoller samples the lag of each consumer group once a second, or less often if there are thousands of queues. A backlog
// can be drained between two of these samples, so events that start a drain add a sample at the peak.
type LagPoller struct {
	reader  driver.LagReader // may be nil
	layout  *layout.Layout
	mu      sync.Mutex
	byGroup map[string]int64              // the last periodic sample
	peaks   map[string]int64              // the highest of samplePeak since the last take
	queues  map[string]map[string][]int64 // see results.Samples.QueueLag
	wasRead map[string]bool               // by sampled group: whether a periodic sample has ever had a lag
}

// NewLagPoller returns a poller, which samples nothing if reader is nil.
func NewLagPoller(reader driver.LagReader, of *layout.Layout) *LagPoller {
	l := &LagPoller{
		reader:  reader,
		layout:  of,
		byGroup: map[string]int64{},
		peaks:   map[string]int64{},
		queues:  map[string]map[string][]int64{},
		wasRead: map[string]bool{},
	}

	for _, c := range of.Plan.Consumers {
		if !c.Broadcast {
			l.byGroup[c.Name] = collect.UnknownLag
		}
	}

	return l
}

func (l *LagPoller) run(ctx context.Context) {
	if l.reader != nil {
		clock.Repeat(ctx, l.layout.ScaleTimeout(lagInterval), l.PollGroups)
	}
}

// PollGroups queries all groups concurrently, so that a slow response delays no other group.
func (l *LagPoller) PollGroups(ctx context.Context) {
	var all sync.WaitGroup
	for _, c := range l.layout.Plan.Consumers {
		if c.Broadcast {
			continue // the members of a broadcast group keep their own offsets
		}

		all.Go(func() {
			n := l.queryLag(ctx, &c)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.byGroup[c.Name] = n
			l.wasRead[c.Name] = l.wasRead[c.Name] || n != collect.UnknownLag
		})
	}

	all.Wait()
}

// WasNeverReadable reports whether a group has been sampled, and no sample had a lag.
func (l *LagPoller) WasNeverReadable(group string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	wasRead, wasSampled := l.wasRead[group]
	return wasSampled && !wasRead
}

// samplePeak takes an extra sample of a group.
func (l *LagPoller) samplePeak(ctx context.Context, c *workloads.Consumer) {
	if n := l.queryLag(ctx, c); n != collect.UnknownLag {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.peaks[c.Name] = max(l.peaks[c.Name], n)
	}
}

func (l *LagPoller) queryLag(ctx context.Context, c *workloads.Consumer) int64 {
	ctx, cancel := context.WithTimeout(ctx, l.layout.ScaleTimeout(collect.QueryTimeout))
	defer cancel()

	if reader, ok := l.reader.(driver.QueueLagReader); ok && l.layout.Topics[c.Topic].Count == 0 {
		lags, err := reader.QueueLags(ctx, l.layout.GroupName(c.Name), l.layout.TopicName(c.Topic))
		if err != nil {
			return collect.UnknownLag
		}
		return l.keepQueues(c.Name, lags)
	}

	n, err := l.reader.Lag(ctx, l.layout.GroupName(c.Name), l.layout.Topics[c.Topic].Names...)
	if err != nil {
		return collect.UnknownLag
	}
	return n
}

// Take returns each group's last periodic sample, or its peak since the last call if the peak is higher.
func (l *LagPoller) Take() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer clear(l.peaks)
	return results.MaxByKey(maps.Clone(l.byGroup), l.peaks)
}

// keepQueues keeps the lag of each queue for takeQueues, and returns their sum.
func (l *LagPoller) keepQueues(group string, lags map[driver.Queue]int64) (sum int64) {
	byBroker := map[string][]int64{}
	for q, n := range lags {
		sum += n
		if len(lags) <= maxQueueLags && q.ID >= 0 && q.ID < maxQueueLags {
			missing := max(0, int(q.ID)+1-len(byBroker[q.Broker]))
			byBroker[q.Broker] = append(byBroker[q.Broker], make([]int64, missing)...)
			byBroker[q.Broker][q.ID] = n
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.queues[group] = byBroker
	return sum
}

func (l *LagPoller) takeQueues() map[string]map[string][]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer clear(l.queues)
	return maps.Clone(l.queues)
}

// LagPeakSampler adds samples of the lag at the times when events let a group drain a backlog.
type LagPeakSampler struct {
	Poller *LagPoller
	Clock  *clock.Run
	Events *collect.EventLog
}

// SampleAt samples the lag of a group at a time of the run. The sample is taken in the background, so that no event is
// delayed. It still sees the peak, because the group needs several round trips before it commits anything.
func (s *LagPeakSampler) SampleAt(at time.Duration, c *workloads.Consumer) {
	if s.Poller.reader == nil || c.Broadcast || at > s.Clock.LoadEnd() { // after the load, a backlog no longer grows
		return
	}

	s.Events.Go(func() {
		if s.Clock.WaitUntil(at) {
			s.Poller.samplePeak(s.Clock.Context(), c)
		}
	})
}
