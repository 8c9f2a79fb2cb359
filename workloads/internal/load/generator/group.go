package generator

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/random"
)

const (
	readyTimeout     = 30 * time.Second
	slowReadyTimeout = 2 * time.Minute        // an orderly consumer may keep the lock of a reassigned queue for a minute
	processingGrace  = 100 * time.Millisecond // before a closing consumer's processing is cancelled

	// backlogIdle is how long consumers must have received nothing for their backlog to count as consumed.
	backlogIdle         = time.Second
	backlogTimeout      = 2 * time.Minute
	backlogPollInterval = 20 * time.Millisecond
)

// group has the members of a consumer group that run in this generator.
type group struct {
	Group
	layout      *layout.Layout
	clock       *clock.Run
	records     *clientRecords
	setupBegan  time.Time // for this field and the next, see Preparation
	earlierRuns []uint64

	index  int // in the plan
	spec   *workloads.Consumer
	topics *layout.TopicSet
	tags   []string // the tags that the plan subscribes the group to; nil for all tags

	processing changing[workloads.Dist]
	fail       changing[workloads.Fail]
	step       atomic.Pointer[source] // sends what the group publishes; it is set before any message of the run is sent

	processes         bool // the group's handlers simulate processing time
	mayFail           bool
	timesProcessing   bool // see workloads.Plan.TimesProcessing
	endsChain         bool
	readsTransactions bool

	pausedUntil atomic.Int64 // a time of the run; 0 before the first pause event
	oldReceived atomic.Int64 // deliveries of messages that were stored before the run

	mu      sync.Mutex
	members map[int]*member // by number
}

func newGroup(index int, p Preparation, l *layout.Layout, c *clock.Run, records *clientRecords) *group {
	spec := &l.Plan.Consumers[index]
	return &group{
		Group:       p.Groups[index],
		layout:      l,
		clock:       c,
		records:     records,
		setupBegan:  p.SetupBegan,
		earlierRuns: p.EarlierRuns,
		index:       index,
		spec:        spec,
		topics:      l.Topics[spec.Topic],
		tags:        workloads.SelectedTags(spec.Tags),
		members:     map[int]*member{},

		processing: newChanging(c.Timeline, spec.Name, spec.Processing, func(e *workloads.Event) map[string]workloads.Dist {
			return e.Processing
		}),
		fail: newChanging(c.Timeline, spec.Name, spec.Fail, func(e *workloads.Event) map[string]workloads.Fail { return e.Fail }),

		processes:       l.Plan.Processes(spec),
		mayFail:         l.Plan.MayFail(spec),
		timesProcessing: l.Plan.TimesProcessing(spec),
		endsChain:       l.Plan.EndsChain(spec),
		readsTransactions: slices.ContainsFunc(l.Plan.Producers, func(p workloads.Producer) bool {
			return p.Topic == spec.Topic && p.Transaction.Enabled()
		}),
	}
}

// startMember starts a member, without waiting until it owns queues.
func (g *group) startMember(ctx context.Context, d driver.Driver, request Member) (err error) {
	m := newMember(g, request)
	cfg := g.layout.ConsumerConfig(g.spec, g.Guarded)
	cfg.Instance = m.name
	cfg.Handle = m.handleDelivery
	cfg.HandleBatch = m.handleBatch
	cfg.HandlesAtOnce = g.handlesAtOnce()
	cfg.Together = request.Together
	cfg.OthersWithin = request.OthersWithin
	cfg.Stagger = random.Stagger(g.index*g.spec.Members + request.Number)
	if g.spec.Match != nil {
		cfg.Handle = m.handleResult
	}
	if g.spec.Reply.Kind != "" {
		cfg.Reply = m.makeReply
	}

	m.consumer, err = d.NewConsumer(ctx, cfg)
	if err != nil {
		m.deliveries.close()
		return g.records.errors.explainStartError(err, g.clock.Now())
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.members[request.Number] = m
	return nil
}

// handlesAtOnce reports whether the group's handlers only record their messages, throughout the run.
func (g *group) handlesAtOnce() bool {
	isPausedIn := func(phase workloads.Phase) bool {
		return slices.ContainsFunc(phase.Events, func(e workloads.Event) bool { return e.Pause != nil && e.Pause.Group == g.spec.Name })
	}

	plan := g.layout.Plan
	mayPause := g.spec.Pause.Period > 0 || plan.ConsumesOnly() || slices.ContainsFunc(plan.Phases, isPausedIn)
	works := g.processes || g.spec.Batch > 1 || g.spec.Publish != nil || g.spec.Reply.Kind != ""
	return !mayPause && !g.mayFail && !g.Guarded && !works && !plan.MayCrash(g.spec)
}

func (g *group) currentMembers() map[int]*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.members)
}

// awaitReady waits until a member owns its queues. During the load a broker may be down, and clients then take up to a
// minute to find the new master.
func (g *group) awaitReady(ctx context.Context, number int, since time.Time) error {
	m := g.currentMembers()[number]
	if m == nil { // the member has left
		return nil
	}

	limit := g.layout.ScaleTimeout(readyTimeout)
	if g.spec.Mode == workloads.Orderly || g.clock.HasStart() {
		limit = max(limit, slowReadyTimeout)
	}

	select {
	case <-m.consumer.Ready():
	case <-m.leaving:
	case <-time.After(limit - time.Since(since)):
		return i18n.Errorf("consumer %s was assigned no queues within %s: "+
			"is the broker reachable under the address it registered?", m.name, limit)
	case <-ctx.Done():
		return i18n.Errorf("waiting for consumers: %w", context.Cause(ctx))
	}

	return nil
}

// awaitBacklog waits until the members have consumed the messages that were stored before the run, so that the run's
// messages do not queue behind them. Filters and other members hide some of the backlog, and the backlog's size may be
// unknown, so the wait also ends when no more old messages arrive.
func (g *group) awaitBacklog(ctx context.Context) error {
	began := time.Now()

	// Each member of a broadcast group gets the whole backlog.
	copies := int64(len(g.currentMembers()))
	if !g.spec.Broadcast {
		copies = min(1, copies)
	}

	isSizeUnknown := g.Backlog < 0
	lastProgress := began
	var received int64
	for received < g.Backlog*copies || isSizeUnknown {
		if !clock.Sleep(backlogPollInterval, ctx.Done()) {
			return context.Cause(ctx)
		}
		if n := g.oldReceived.Load(); n > received {
			received = n
			lastProgress = time.Now()
		}

		switch {
		case time.Since(lastProgress) > backlogIdle:
			return nil
		case time.Since(began) > backlogTimeout:
			return i18n.Errorf("consumer group %s has not consumed its backlog within %s, only %d {message|messages}: "+
				"run again, or use a new group with `from: last`", g.layout.GroupName(g.spec.Name), backlogTimeout, received)
		}
	}

	return nil
}

func (g *group) pauseUntil(at time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pausedUntil.Store(max(g.pausedUntil.Load(), int64(at)))
}

// remainingPause returns how much longer the group is paused, by an event or by its regular pauses. In a run without
// producers the group is also paused until the load begins, so that its backlog is measured.
func (g *group) remainingPause() time.Duration {
	if g.layout.Plan.ConsumesOnly() && !g.clock.HasStart() {
		return backlogPollInterval
	}
	if g.layout.Plan.ConsumesOnly() && g.clock.Elapsed() < 0 {
		return -g.clock.Elapsed()
	}

	until := time.Duration(g.pausedUntil.Load())
	mayPause := until != 0 || g.spec.Pause.Period > 0
	if !mayPause || !g.clock.HasStart() {
		return 0
	}

	now := max(0, g.clock.Elapsed())
	return max(until, g.clock.PauseEnd(g.index, now)) - now
}

// closeMember closes a member, which commits its offsets.
func (g *group) closeMember(number int) error {
	g.mu.Lock()
	m := g.members[number]
	delete(g.members, number)
	g.mu.Unlock()

	if m == nil {
		return nil
	}
	defer m.deliveries.close()

	ctx, cancel := context.WithTimeout(context.Background(), g.layout.ScaleTimeout(CloseTimeout))
	defer cancel()

	// Close waits for the handlers, so a long processing time would use up the time for the commit.
	hurry := time.AfterFunc(processingGrace, m.cancelProcessing)
	defer hurry.Stop()
	defer m.cancelProcessing() // also ends any wait for the member's queues

	if err := m.consumer.Close(ctx); err != nil {
		return i18n.Errorf("closing consumer %s: %w", m.name, err)
	}
	return nil
}

// crashMember ends a member as kill -9 would. The connections close first, so that the target learns nothing of how the
// handlers end.
func (g *group) crashMember(ctx context.Context, number int) error {
	m := g.currentMembers()[number]
	if m == nil {
		return nil
	}

	var err error
	if crasher, canCrash := m.consumer.(driver.Crasher); canCrash {
		err = crasher.Crash(ctx)
	} else {
		err = errors.ErrUnsupported // the driver has declared a capability that it lacks
	}
	if err != nil {
		return errors.Join(i18n.Errorf("crashing consumer %s: %w", m.name, err), g.closeMember(number))
	}

	m.hasCrashed.Store(true)
	m.cancelProcessing()
	return g.closeMember(number)
}

func (g *group) close(log *slog.Logger) {
	var closing sync.WaitGroup
	for number, m := range g.currentMembers() {
		closing.Go(func() {
			if err := g.closeMember(number); err != nil {
				log.Warn("closing a consumer", "name", m.name, "error", err)
			}
		})
	}
	closing.Wait()
}
