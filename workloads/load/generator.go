package load

import (
	"context"
	"sync"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
)

// The methods of a generator, in the order of a run.
const (
	clockMethod          rpc.Method[rpc.None, time.Time]    = "load.clock"
	prepareMethod        rpc.Method[preparation, rpc.None]  = "load.prepare"
	joinMethod           rpc.Method[joinRequest, rpc.None]  = "load.join"
	awaitReadyMethod     rpc.Method[[]memberID, rpc.None]   = "load.awaitReady"
	startProducersMethod rpc.Method[rpc.None, rpc.None]     = "load.startProducers"
	startMethod          rpc.Method[time.Time, rpc.None]    = "load.start"
	reportMethod         rpc.Method[reportRequest, []byte]  = "load.report"
	pauseMethod          rpc.Method[groupPause, rpc.None]   = "load.pause"
	leaveMethod          rpc.Method[memberID, rpc.None]     = "load.leave"
	awaitQuotaMethod     rpc.Method[int, rpc.None]          = "load.awaitQuota" // of the phase with this index
	endPhaseMethod       rpc.Method[phaseEnd, rpc.None]     = "load.endPhase"
	awaitSentMethod      rpc.Method[rpc.None, rpc.None]     = "load.awaitSent"
	stopMethod           rpc.Method[i18n.Message, rpc.None] = "load.stop" // with the reason of an abort
)

// tripGuardMethod is the coordinator's.
const tripGuardMethod rpc.Method[i18n.Message, rpc.None] = "load.tripGuard"

// preparation is what a generator cannot find out without an Admin.
type preparation struct {
	ClockAhead                time.Duration // of the generator
	SetupBegan                time.Time
	TimerSkew, TimerTolerance time.Duration // see targetClock
	SeesGroups                bool
	Backlogs                  []int64  // by consumer group
	Consumable                []bool   // likewise; see groupSharing
	EarlierRuns               []uint64 // see guard
}

type memberID struct{ Group, Number int }

type joinRequest struct {
	Member   memberID
	Slowdown float64
	Together int
}

type groupPause struct {
	Group int
	Until time.Duration
}

type phaseEnd struct {
	Phase int
	At    time.Duration
}

// server is a generator's side of a run.
type server struct {
	e     *engine
	conn  *rpc.Conn
	clock *shiftedClock

	calls           sync.RWMutex // shared by the calls that may start or close clients
	sending, acting sync.WaitGroup
	closing         sync.Once

	reporting        sync.Mutex // guards the rest
	planned          []*plannedCounter
	jumps            clockJumps
	errors           recorder.ErrorCursor
	lastSample       time.Duration
	usage            *results.NodePoint // until then
	lateness, judged recorder.Tally     // of all phases, and of those after the warm-up
}

// Serve makes this process one of the generators of a run. It returns at once, and from then on does what the
// coordinator's Run asks for over conn. cfg is the coordinator's, with Shard and a Driver of its own, and without
// Admin, Preflight, ShowErrors, and what concerns nodes, faults and results.
//
// The caller must call stop once Run has returned or conn has ended, before it closes the driver or serves another run.
// stop ends the load if necessary, and returns when all clients are closed.
func Serve(conn *rpc.Conn, cfg Config) (stop func(), err error) {
	s := &server{conn: conn, clock: &shiftedClock{base: cfg.Clock}, jumps: newClockJumps()}
	if cfg.Clock == nil {
		s.clock.base = preciseClock{}
	}
	cfg.Clock = s.clock
	if s.e, err = newEngine(cfg); err != nil {
		return nil, err
	}
	s.handleCalls()
	undo := sync.OnceFunc(s.e.tuneRuntime())
	return func() {
		s.stop(i18n.MessageOf(rpc.ErrClosed))
		undo()
	}, nil
}

// handle serves a method that has no response. It is refused once the load has stopped, and ctx ends then.
func handle[Request any](s *server, m rpc.Method[Request, rpc.None], f func(ctx context.Context, request Request) error) {
	m.Handle(s.conn, func(_ context.Context, request Request) (rpc.None, error) {
		s.calls.RLock()
		defer s.calls.RUnlock()
		if isClosed(s.e.stopLoad) {
			return rpc.None{}, errAborted
		}
		return rpc.None{}, f(s.e.untilStop, request)
	})
}

// handleCalls registers the methods that the coordinator calls.
func (s *server) handleCalls() {
	e, conn := s.e, s.conn
	clockMethod.Handle(conn, func(context.Context, rpc.None) (time.Time, error) { return e.clock.Now(), nil })
	handle(s, prepareMethod, s.prepare)
	handle(s, joinMethod, func(ctx context.Context, r joinRequest) error {
		m := newMember(e.groups[r.Member.Group], r.Member.Number)
		m.slowdown, m.together = r.Slowdown, r.Together
		return m.g.startMember(ctx, m)
	})
	handle(s, awaitReadyMethod, func(ctx context.Context, ids []memberID) error { return awaitReady(ctx, e.findMembers(ids...)) })
	handle(s, startProducersMethod, func(ctx context.Context, _ rpc.None) error { return e.startProducersAfterBacklogs(ctx) })
	handle(s, startMethod, s.start)
	reportMethod.Handle(conn, s.report)
	e.handleLedgerCalls(conn)
	e.handleFaultCalls(conn)
	handle(s, pauseMethod, func(_ context.Context, p groupPause) error {
		e.groups[p.Group].pauseUntil(p.Until)
		return nil
	})
	handle(s, leaveMethod, func(_ context.Context, id memberID) (err error) {
		for _, m := range e.findMembers(id) {
			err = m.g.leave(m)
		}
		return err
	})
	handle(s, awaitQuotaMethod, func(_ context.Context, i int) error {
		e.awaitQuota(i)
		return nil
	})
	handle(s, endPhaseMethod, func(_ context.Context, end phaseEnd) error {
		e.endPhase(end.Phase, end.At)
		return nil
	})
	handle(s, awaitSentMethod, func(context.Context, rpc.None) error {
		s.sending.Wait()
		sleep(e.loadEnd()-e.elapsed(), e.stopLoad) // closed loops send until then
		return nil
	})
	stopMethod.Handle(conn, func(_ context.Context, abortReason i18n.Message) (rpc.None, error) {
		s.stop(abortReason)
		return rpc.None{}, nil
	})
}

func (s *server) prepare(_ context.Context, p preparation) error {
	e := s.e
	s.clock.shift.Store(int64(-p.ClockAhead))
	e.setupBegan, e.coordinatorSeesGroups = s.localTime(p.SetupBegan), p.SeesGroups
	e.notYetDue = newNotYetDue(e.setupBegan)
	e.targetClock = targetClock{skew: p.TimerSkew, tolerance: p.TimerTolerance}
	for i, g := range e.groups {
		g.sharing.backlog, g.sharing.consumable = p.Backlogs[i], p.Consumable[i]
	}
	e.guard.earlierRuns = p.EarlierRuns
	go func() {
		select {
		case why := <-e.guard.tripped:
			_, _ = tripGuardMethod.Call(context.Background(), s.conn, why) // without a coordinator the load stops anyway
		case <-e.stopLoad:
		}
	}()
	e.watchClientErrors()
	return nil
}

// localTime adds a reading of the monotonic clock to a time of the coordinator.
func (s *server) localTime(t time.Time) time.Time {
	now := s.clock.Now()
	return now.Add(t.Sub(now))
}

func (s *server) start(_ context.Context, at time.Time) error {
	e := s.e
	pacers := e.pacers()
	e.usage, e.start = sysmon.New(e.nodes), s.localTime(at)
	for g := range e.plan.Producers {
		s.planned = append(s.planned, newPlannedCounter(e, g))
	}
	e.loading.Store(true)
	e.startSending(pacers, &s.sending, &s.acting)
	return nil
}

// stop ends the load, and returns when all clients are closed. abortReason is zero if the run is complete.
func (s *server) stop(abortReason i18n.Message) {
	s.closing.Do(func() {
		s.e.abort(abortReason)
		s.calls.Lock()   // waits for the calls in progress; later ones see that the load has stopped
		s.calls.Unlock() //nolint:staticcheck // the lock is only a barrier
		s.sending.Wait()
		s.e.closeClients()
		s.acting.Wait()
		s.e.users.Wait()
	})
}

// findMembers returns those of the members that have not left.
func (e *engine) findMembers(ids ...memberID) (found []*member) {
	for _, id := range ids {
		g := e.groups[id.Group]
		g.mu.Lock()
		for _, m := range g.members {
			if m.number == id.Number {
				found = append(found, m)
			}
		}
		g.mu.Unlock()
	}
	return found
}
