package load

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/internal/rpc"
)

// In a distributed run the coordinator is an ordinary engine without clients. It decides everything that happens once:
// set-up, events, the end of phases and of the drain, and the verdict. Generators run the pacers and producers of their
// shard, and the members that the coordinator places on them. The coordinator pulls their tallies into its recorder
// and their journals into its ledger, so the rest of the engine sees one load. All times are in its clock.

const (
	commonStartLead = 300 * time.Millisecond // for all generators to learn the start
	phaseEndLead    = 10 * time.Millisecond  // likewise, for the end of an open-ended phase
	clockRounds     = 8                      // round trips of a clock comparison
	// ledgerSyncInterval is the resolution of the backlog, and of the end of the drain.
	ledgerSyncInterval = 100 * time.Millisecond
)

// Generator is the coordinator's connection to a process that has called Serve for the run.
type Generator struct {
	Conn *rpc.Conn
	Host string // the name of its pod or machine
}

// remote is what the coordinator knows about a generator.
type remote struct {
	Generator
	index int
	clock clockOffset    // before the load
	drift *time.Duration // of that offset until after the load

	reporting    sync.Mutex             // held during a call of reportMethod
	last         atomic.Pointer[report] // nil before the first
	finalPlotted bool                   // the timeline has the usage of its last report; owned by the collector

	journal   journalSync
	following sync.WaitGroup               // imports the journal until the load stops
	death     atomic.Pointer[i18n.Message] // nil while it lives
}

// coordinates reports whether generators make the load, so that this engine has no clients of its own.
func (e *engine) coordinates() bool { return len(e.remotes) > 0 }

// serves reports whether this engine is a generator of a coordinator.
func (e *engine) serves() bool { return e.cfg.Shard.Of > 0 }

// CallAll calls f concurrently for all generators. It waits for all, and returns the error of the first that failed,
// with its name.
func CallAll(generators []Generator, f func(index int, conn *rpc.Conn) error) error {
	errs := make([]error, len(generators))
	var all sync.WaitGroup
	for i, g := range generators {
		all.Go(func() { errs[i] = g.blame(i, f(i, g.Conn)) })
	}
	all.Wait()
	return cmp.Or(errs...)
}

func (e *engine) eachRemote(f func(*remote) error) error {
	return CallAll(e.cfg.Generators, func(i int, _ *rpc.Conn) error { return f(e.remotes[i]) })
}

// broadcast calls a method of all generators, and returns their responses by index. That of a generator that failed is
// zero. Without generators it does nothing.
func broadcast[Request, Response any](ctx context.Context, e *engine, m rpc.Method[Request, Response], request Request) ([]Response, error) {
	responses := make([]Response, len(e.remotes))
	return responses, e.eachRemote(func(r *remote) (err error) {
		responses[r.index], err = m.Call(ctx, r.Conn, request)
		return err
	})
}

// blame names the generator in the error of a call, which may be nil.
func (g Generator) blame(index int, err error) error {
	if err == nil {
		return nil
	}
	return i18n.Errorf("generator %d (%s): %w", index, g.Host, err)
}

// clockOffset is how far a generator's clock is ahead of the coordinator's, give or take uncertainty.
type clockOffset struct{ ahead, uncertainty time.Duration }

// correction returns the offset if it is measurable. So processes that share a clock keep it as it is.
func (c clockOffset) correction() time.Duration {
	if c.ahead.Abs() <= c.uncertainty {
		return 0
	}
	return c.ahead
}

// measureClock compares clocks by Cristian's algorithm: the fastest round trip has the smallest uncertainty.
func (e *engine) measureClock(ctx context.Context, r *remote) (best clockOffset, err error) {
	for i := range clockRounds {
		sent := e.clock.Now()
		theirs, err := clockMethod.Call(ctx, r.Conn, rpc.None{})
		if err != nil {
			return best, err
		}
		if half := e.clock.Since(sent) / 2; i == 0 || half < best.uncertainty {
			best = clockOffset{theirs.Sub(sent.Add(half)), half}
		}
	}
	return best, nil
}

// prepareGenerators gives the generators the coordinator's clock, and what it has learned about the target.
func (e *engine) prepareGenerators(ctx context.Context) error {
	err := e.eachRemote(func(r *remote) (err error) {
		tripGuardMethod.Handle(r.Conn, func(_ context.Context, why i18n.Message) (rpc.None, error) {
			e.guard.trip(why)
			return rpc.None{}, nil
		})
		r.clock, err = e.measureClock(ctx, r)
		return err
	})
	if err != nil {
		return err
	}
	common := preparation{
		SetupBegan: e.setupBegan, TimerSkew: e.targetClock.skew, SeesGroups: e.seesGroups(),
		EarlierRuns: e.guard.earlierRuns,
	}
	for _, r := range e.remotes { // the clocks of a message's sender and receiver may both be wrong
		worst := r.clock.uncertainty + (r.clock.ahead - r.clock.correction()).Abs()
		common.TimerTolerance = max(common.TimerTolerance, e.targetClock.tolerance+2*worst)
	}
	for _, g := range e.groups {
		common.Backlogs = append(common.Backlogs, g.sharing.backlog)
		common.Consumable = append(common.Consumable, g.sharing.consumable)
	}
	return e.eachRemote(func(r *remote) error {
		own := common
		own.ClockAhead = r.clock.correction()
		_, err := prepareMethod.Call(ctx, r.Conn, own)
		return err
	})
}

// followGenerators keeps the ledger current until the load stops, and so notices when a generator dies. sending is done
// when all generators have sent everything.
func (e *engine) followGenerators(sending *sync.WaitGroup) {
	for _, r := range e.remotes {
		r.following.Go(func() {
			for sleep(ledgerSyncInterval, e.stopLoad) {
				e.abandonOnError(r, e.syncLedger(context.Background(), r, false))
			}
		})
	}
	sending.Go(func() {
		// A call fails only if the load has stopped, or if a generator has died, which stops it.
		ctx := e.untilStop
		for i := range e.phases {
			if e.phases[i].quota == nil {
				continue
			}
			if _, err := broadcast(ctx, e, awaitQuotaMethod, i); err == nil {
				end := phaseEnd{i, e.elapsed() + phaseEndLead}
				e.endPhase(end.Phase, end.At)
				_, _ = broadcast(ctx, e, endPhaseMethod, end)
			}
		}
		_, _ = broadcast(ctx, e, awaitSentMethod, rpc.None{})
	})
}

// abandonOnError considers a generator dead if a call to it has failed, and ends the run.
func (e *engine) abandonOnError(r *remote, err error) {
	if err == nil {
		return
	}
	why := i18n.Coded("generator.died", "generator %d (%s) was lost %s into the run (%v); the results up to then are kept",
		r.index, r.Host, roundDuration(e.elapsed()), err)
	if r.death.CompareAndSwap(nil, &why) {
		r.Conn.Close() // so the final syncLedger fails too, which tells the ledger
		e.abort(why)
	}
}

// stopGenerators has the generators close their clients, and fetches what they have not reported yet.
func (e *engine) stopGenerators() {
	ctx := context.Background()
	_ = e.eachRemote(func(r *remote) error {
		_, err := stopMethod.Call(ctx, r.Conn, e.end.abortReason)
		if !e.loading.Load() {
			return nil
		}
		e.abandonOnError(r, err)
		r.following.Wait()
		e.abandonOnError(r, e.syncLedger(ctx, r, true))
		r.reporting.Lock() // for good: there are no more reports
		e.abandonOnError(r, e.fetchReport(r, reportRequest{At: e.elapsed(), EndsInterval: true, Last: true}))
		if now, err := e.measureClock(ctx, r); err == nil {
			r.drift = new(now.ahead + r.clock.correction() - r.clock.ahead)
		}
		return nil
	})
	for _, r := range e.remotes {
		if why := r.death.Load(); why != nil && e.end.abortReason.IsZero() { // after the load had ended
			e.end.abortReason, e.end.abortedAt = *why, e.end.drainEnd
		}
	}
}

// remoteConsumer stands for a member that runs in a generator.
type remoteConsumer struct {
	host *remote
	id   memberID
}

// placeMember starts a member in a generator. The members of all groups are spread round-robin.
func (g *consumerGroup) placeMember(ctx context.Context, m *member) (*remoteConsumer, error) {
	turn := m.number
	for _, earlier := range g.e.plan.Consumers[:g.index] {
		turn += earlier.Members
	}
	c := &remoteConsumer{g.e.remotes[turn%len(g.e.remotes)], memberID{g.index, m.number}}
	_, err := joinMethod.Call(ctx, c.host.Conn, joinRequest{c.id, m.slowdown, m.together})
	return c, c.host.blame(c.host.index, err)
}

// Ready is not used: awaitReady asks the generator, which also knows why a member is not ready.
func (c *remoteConsumer) Ready() <-chan struct{} { return nil }

func (c *remoteConsumer) Close(ctx context.Context) error {
	_, err := leaveMethod.Call(ctx, c.host.Conn, c.id)
	return c.host.blame(c.host.index, err)
}

// awaitRemoteMembers is awaitReady for a coordinator.
func (e *engine) awaitRemoteMembers(ctx context.Context, members []*member) error {
	return e.eachRemote(func(r *remote) error {
		var own []memberID
		for _, m := range members {
			if c := m.consumer.(*remoteConsumer); c.host == r {
				own = append(own, c.id)
			}
		}
		if len(own) == 0 {
			return nil
		}
		_, err := awaitReadyMethod.Call(ctx, r.Conn, own)
		return err
	})
}
