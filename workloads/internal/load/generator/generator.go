// Package generator sends one shard of a plan's messages on schedule, runs the consumers that the coordinator
// assigns, and reports its observations. A generator knows nothing about thresholds, faults or other generators, nor
// whether its coordinator is in the same process.
//
// Invariants:
//   - There is no coordinated omission. The schedule is fixed before the run, and latency counts from the intended
//     send time. Closed-loop phases are the exception, and results mark these phases.
//   - Every send and every delivery is written to the journal. The generator does not classify deliveries.
//   - Sending, recording and receiving do not allocate in the steady state.
//
// Concurrency: each producer group has a pacer, which is a goroutine locked to its thread. The pacer sleeps until
// the next arrival, sends what is due, and records how late each send was. Results and deliveries are recorded by
// whichever goroutine the driver calls from.
package generator

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/rpc"
)

const (
	// CloseTimeout is how long a consumer may take to close. A producer may take CloseTimeout longer than its send
	// timeout.
	CloseTimeout = 3 * time.Second
	// AbortGrace is how long an aborted run waits for the results of its sends.
	AbortGrace = 500 * time.Millisecond
)

// Config configures a Generator.
type Config struct {
	Layout   *layout.Layout
	Index    int // from 0 to below Layout.Generators
	Driver   driver.Driver
	Protocol driver.Explainer
	Clock    clock.Clock // nil: the real clock
	Log      *slog.Logger
}

// shard is one of several equal parts of the load.
type shard struct{ index, of int }

// share returns this shard's part of n items that are distributed round-robin.
func (s shard) share(n int) int { return (n + s.of - 1 - s.index) / s.of }

// globalIndex converts the index n within this shard to the index over all shards.
func (s shard) globalIndex(n int) int { return n*s.of + s.index }

// Generator generates one shard of the load. It implements Control, and is safe for concurrent use.
type Generator struct {
	cfg      Config
	shard    shard
	clock    *clock.Run
	records  *clientRecords
	reporter *reporter
	untune   func()

	groups    []*group
	pacers    []*pacer // by producer group
	quotas    []*quota // by phase
	timerSkew time.Duration

	mu       sync.Mutex     // orders the beginning of commands and Stop
	commands sync.WaitGroup // in progress
	sending  sync.WaitGroup // pacers
	watching sync.WaitGroup // for stalls
	closed   chan struct{}  // closed after all clients have closed
	shutDown atomic.Bool    // see Close
}

// New returns an idle generator, and tunes the Go runtime for it until Close.
func New(cfg Config) *Generator {
	g := &Generator{
		cfg:    cfg,
		shard:  shard{cfg.Index, cfg.Layout.Generators},
		clock:  clock.NewRun(cfg.Clock, cfg.Layout.Plan),
		untune: func() {},
		closed: make(chan struct{}),
	}

	g.records = newClientRecords(cfg, g.clock)
	g.reporter = newReporter(g.records, g.clock)

	for i := range g.clock.Phases {
		g.quotas = append(g.quotas, newQuota(&g.clock.Phases[i], g.shard))
	}

	if g.clock.IsReal() {
		g.untune = sync.OnceFunc(tuneRuntime(cfg.Layout))
	}
	return g
}

// Close stops the generator if necessary, and restores the settings of the Go runtime. Report fails from then on, so
// that a coordinator does not mistake a shutdown for a normal finish.
func (g *Generator) Close() {
	g.shutDown.Store(true)
	g.stop(AbortGrace)
	g.watching.Wait()
	g.untune()
}

// unlessStopped runs a command that Stop must wait for. The command's context also ends when the load stops.
func (g *Generator) unlessStopped(ctx context.Context, run func(context.Context) error) error {
	g.mu.Lock()
	if g.clock.IsStopped() {
		g.mu.Unlock()
		return ErrStopped
	}
	g.commands.Add(1)
	g.mu.Unlock()
	defer g.commands.Done()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.clock.Context(), cancel)()

	return run(ctx)
}

// Now implements Control.
func (g *Generator) Now(context.Context) (time.Time, error) { return g.clock.Now(), nil }

// Prepare implements Control.
func (g *Generator) Prepare(ctx context.Context, p Preparation) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error {
		g.clock.SetOffset(-p.ClockAhead)
		g.timerSkew = p.TimerSkew
		for i := range p.Groups {
			g.groups = append(g.groups, newGroup(i, p, g.cfg.Layout, g.clock, g.records))
		}
		return g.records.process.start(ctx)
	})
}

// Join implements Control.
func (g *Generator) Join(ctx context.Context, m Member) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error { return g.groups[m.Group].startMember(ctx, g.cfg.Driver, m) })
}

// AwaitReady implements Control.
func (g *Generator) AwaitReady(ctx context.Context, members []MemberID) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error {
		began := time.Now()
		for _, id := range members {
			if err := g.groups[id.Group].awaitReady(ctx, id.Number, began); err != nil {
				return err
			}
		}
		return nil
	})
}

// Leave implements Control.
func (g *Generator) Leave(ctx context.Context, m MemberID) error {
	return g.unlessStopped(ctx, func(context.Context) error { return g.groups[m.Group].closeMember(m.Number) })
}

// Crash implements Control.
func (g *Generator) Crash(ctx context.Context, m MemberID) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error { return g.groups[m.Group].crashMember(ctx, m.Number) })
}

// Pause implements Control.
func (g *Generator) Pause(_ context.Context, p Pause) error {
	g.groups[p.Group].pauseUntil(p.Until)
	return nil
}

// AwaitBacklogs implements Control.
func (g *Generator) AwaitBacklogs(ctx context.Context) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error {
		var backlogs errgroup.Group
		for _, consumers := range g.groups {
			backlogs.Go(func() error { return consumers.awaitBacklog(ctx) })
		}
		return backlogs.Wait()
	})
}

// StartProducers implements Control.
func (g *Generator) StartProducers(ctx context.Context) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error {
		starts, ctx := errgroup.WithContext(ctx)
		if !g.cfg.Layout.SpreadsClients() { // otherwise the groups share one interval
			starts.SetLimit(1)
		}

		// Each generator has all producers of the plan, and the ledger numbers them generator by generator.
		next := g.shard.index * g.cfg.Layout.Producers()
		for group := range g.cfg.Layout.Plan.Producers {
			s := newSource(group, g.cfg.Layout, g.shard, g.clock, g.records, g.quotas, g.timerSkew)
			g.pacers = append(g.pacers, newPacer(s)) // even after an error, so that Stop closes the instances that started

			if s.spec.IsStep {
				g.groups[g.cfg.Layout.Plan.ConsumerIndex(s.spec.Name)].step.Store(s)
			}

			first := next
			next += max(1, s.spec.Count)
			starts.Go(func() error { return s.startInstances(ctx, g.cfg.Driver, first) })
		}

		return starts.Wait()
	})
}

// Start implements Control.
func (g *Generator) Start(ctx context.Context, at time.Time) error {
	return g.unlessStopped(ctx, func(context.Context) error {
		g.reporter.start(g.pacers)
		g.clock.SetStart(at)
		g.records.recorder.SetStart(g.clock.Start)
		g.records.behaviors.start(g.cfg.Driver)

		g.watching.Go(func() { g.reporter.watchStalls(g.closed) })
		for _, p := range g.pacers {
			g.sending.Go(p.run)
		}
		return nil
	})
}

// Report implements Control.
func (g *Generator) Report(_ context.Context, request observation.Request) (*observation.Report, error) {
	// This is read first, so that clients which Close has closed never yield a final report.
	isClosed := clock.IsClosed(g.closed)
	if g.shutDown.Load() {
		return nil, rpc.ErrClosed
	}
	return g.reporter.takeReport(request, isClosed), nil
}

// TrackLocations implements Control.
func (g *Generator) TrackLocations(_ context.Context, on bool) error {
	g.records.locator.SetActive(on)
	return nil
}

// Locate implements Control.
func (g *Generator) Locate(_ context.Context, id MessageID) (*failover.Location, error) {
	return g.records.locator.Locate(id.Producer, id.Sequence), nil
}

// AwaitQuota implements Control.
func (g *Generator) AwaitQuota(ctx context.Context, phase int) error {
	return g.unlessStopped(ctx, func(ctx context.Context) error {
		select {
		case <-g.quotas[phase].settled:
		case <-g.clock.PhaseEnded(phase):
		case <-time.After(g.clock.To(phase) - g.clock.Elapsed()):
		case <-ctx.Done():
		}
		return nil
	})
}

// EndPhase implements Control.
func (g *Generator) EndPhase(_ context.Context, end PhaseEnd) error {
	g.clock.EndPhase(end.Phase, end.At)
	return nil
}

// BeginPhase implements Control.
func (g *Generator) BeginPhase(_ context.Context, start PhaseStart) error {
	g.clock.BeginPhase(start.Phase, start.At, start.Intensity)
	return nil
}

// AwaitSent implements Control.
func (g *Generator) AwaitSent(context.Context) error {
	g.sending.Wait()
	g.clock.AwaitLoadEnd() // closed loops send until the end of the load
	return nil
}

// Stop implements Control.
func (g *Generator) Stop(_ context.Context, grace time.Duration) error {
	g.stop(grace)
	return nil
}

// stop closes producers, then consumers, all within a bounded time. What a producer still has in flight after grace
// counts as driver.Abandoned.
func (g *Generator) stop(grace time.Duration) {
	g.mu.Lock()
	wasStopped := g.clock.IsStopped()
	g.clock.Stop()
	g.mu.Unlock()

	if wasStopped {
		<-g.closed
		return
	}
	defer close(g.closed)

	// A command in progress may still start a client, and a pacer may still call one.
	g.commands.Wait()
	g.sending.Wait()
	g.records.errors.closing.Store(true)
	g.records.behaviors.stop(g.cfg.Layout)

	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()

	var closing sync.WaitGroup
	for _, p := range g.pacers {
		closing.Go(func() { p.close(ctx, g.cfg.Log) })
	}
	closing.Wait()

	for _, consumers := range g.groups {
		closing.Go(func() { consumers.close(g.cfg.Log) })
	}
	closing.Wait()
}
