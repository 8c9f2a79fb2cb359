package load

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/failover"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
	"rmqbench/workloads/payload"
)

const (
	startLead        = 50 * time.Millisecond // pacers are in place before the first arrival
	rebalanceLead    = 300 * time.Millisecond
	readyTimeout     = 30 * time.Second
	slowReadyTimeout = 2 * time.Minute        // an orderly consumer may keep the lock of a reassigned queue for a minute
	closeTimeout     = 3 * time.Second        // for consumers, and for producers beyond their own timeout
	implicitDrain    = 10 * time.Second       // for plans with consumers and without a drain phase
	processingGrace  = 100 * time.Millisecond // before a closing consumer's processing is cancelled
)

// engine is the state of one run.
type engine struct {
	cfg    Config
	plan   *workloads.Plan
	log    *slog.Logger
	clock  Clock
	names  nameMapper
	topics map[string]*topicSet // by their name in the plan
	runID  uint64
	guard  guard

	remotes               []*remote // the generators, if this engine is their coordinator
	admin                 admin
	protocol              driver.Protocol
	coordinatorSeesGroups bool // see seesGroups

	phases      []phaseSpan
	edges       atomic.Pointer[[]time.Duration] // when each phase begins, and the last one ends
	sendWindows recorder.Grid[*sendWindow]      // by phase and producer group; nil without `arrivals: max`
	cpus        int                             // that the generator may use
	planned     recorder.Grid[atomic.Int64]     // messages that came due, by phase and producer group

	scheduled []atomic.Int64 // of a coordinator: what the generators' plannedCounters have counted, by producer group

	expected  recorder.Grid[atomic.Int64] // expected deliveries since the last collection, by phase and consumer group
	delayed   recorder.Grid[atomic.Int64] // the delayed messages among them
	notYetDue *notYetDue
	rec       *recorder.Recorder
	ledger    *ledger.Ledger
	brokers   map[string]*measured           // see at
	totals    *recorder.Grid[recorder.Tally] // of all brokers together
	limits    workloads.Limits
	usage     *sysmon.Monitor

	instances        []*producerInstance
	instancesByGroup [][]*producerInstance
	sequencers       []*sequencer
	groups           []*consumerGroup
	created          createdResources

	delayLevels          []time.Duration // indexed by level
	events               eventLog
	live                 liveLog
	eventsDone           atomic.Bool
	faultMonitor         *failover.Monitor
	catchUp              *catchUpTracker
	ticks                int           // calls of trackProgress
	lastDisconnect       atomic.Int64  // when a connection was last missing or broken, Unix nanoseconds
	redeliveryExpectedAt time.Duration // when expectRedeliveryAfterDisconnect last took effect
	deadLetters          deadLetterPoll

	clientErrors *clientErrors
	targetClock  targetClock
	collector    *collector
	setupBegan   time.Time
	start        time.Time
	loading      atomic.Bool // start is set; foreign messages may arrive before

	users    sync.WaitGroup // of closed loops
	sendGate sync.RWMutex   // held by users while they call a producer

	// These are closed in order: when sending must stop, when no more results arrive, and when no more
	// deliveries arrive.
	stopLoad, producersClosed, clientsClosed chan struct{}
	untilStop                                context.Context // ends with stopLoad
	cancelUntilStop                          context.CancelFunc
	stopOnce                                 sync.Once
	end                                      endState
}

// endState records how a run ended. Durations count from its start.
type endState struct {
	abortReason   i18n.Message       // why the run is incomplete; set before stopLoad is closed
	abortedAt     time.Duration      // valid if abortReason is set
	abortedBy     *results.Threshold // the threshold that stopped the run, or nil
	nodeDeath     *results.Fault
	drainEnd      time.Duration
	consumersIdle bool // no delivery in the last idleAfter of the drain

	interference sysmon.Interference
	consumedAll  []bool // by consumer group: it had no lag left
	readBackErr  error  // why the topics could not be read back
}

func sumCounters(all []atomic.Int64) (n int64) {
	for i := range all {
		n += all[i].Load()
	}
	return n
}

func newEngine(cfg Config) (*engine, error) {
	if cfg.Plan == nil || cfg.Driver == nil {
		return nil, i18n.Errorf("load: Plan and Driver are required")
	}
	if err := driver.CheckNeeds(cfg.Plan.Needs(), driver.AdminCapabilities(cfg.Admin)); err != nil && cfg.Shard.Of == 0 {
		return nil, err
	}
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	if cfg.Clock == nil {
		cfg.Clock = preciseClock{}
	}
	e := &engine{
		cfg: cfg, plan: cfg.Plan, log: cfg.Log, clock: cfg.Clock, runID: hashOf(cfg.RunID), guard: newGuard(cfg.EarlierRuns),
		names: nameMapper{isolate: cfg.Isolate, run: cfg.RunID, namespace: cfg.Namespace}, limits: cfg.Plan.Limits,
		stopLoad: make(chan struct{}), producersClosed: make(chan struct{}), clientsClosed: make(chan struct{}),
	}
	e.untilStop, e.cancelUntilStop = context.WithCancel(context.Background())
	if e.limits.Interval <= 0 {
		e.limits.Interval = time.Second
	}
	for i, g := range cfg.Generators {
		e.remotes = append(e.remotes, &remote{Generator: g, index: i})
	}
	e.topics = newTopicSets(cfg.Plan, e.names)
	e.admin, e.protocol = newAdmin(cfg.Admin), protocolOf(cfg.Driver)
	e.clientErrors = newClientErrors(e.log, e.protocol)
	e.layOutPhases()
	e.catchUp = newCatchUpTracker(len(e.phases))
	phases, producers, consumers := len(e.phases), len(cfg.Plan.Producers), len(cfg.Plan.Consumers)
	e.sendWindows, e.cpus = recorder.NewGrid[*sendWindow](phases, producers), runtime.GOMAXPROCS(0)
	e.planned, e.scheduled = recorder.NewGrid[atomic.Int64](phases, producers), make([]atomic.Int64, producers)
	e.expected, e.delayed = recorder.NewGrid[atomic.Int64](phases, consumers), recorder.NewGrid[atomic.Int64](phases, consumers)
	e.brokers = map[string]*measured{}
	e.totals = &e.at("").totals
	e.rec = recorder.New(4*runtime.NumCPU(), phases, producers, producers+consumers)
	e.ledger = e.newLedger()
	e.delayLevels = payload.DelayLevels(cfg.Broker["messageDelayLevel"])
	e.faultMonitor = e.newFaultMonitor()
	e.setupBegan = e.clock.Now()
	e.notYetDue = newNotYetDue(e.setupBegan)
	for g := range cfg.Plan.Consumers {
		e.groups = append(e.groups, newGroup(e, g))
	}
	return e, nil
}

func (e *engine) nodes() []profiles.Node {
	if e.cfg.Nodes == nil {
		return nil
	}
	return e.cfg.Nodes()
}

// firstMeasured returns the first phase after the warm-up.
func (e *engine) firstMeasured() int {
	return max(0, slices.IndexFunc(e.phases, func(p phaseSpan) bool { return !p.Warmup }))
}

func (e *engine) measuredFrom() time.Duration { return e.from(e.firstMeasured()) }

func (e *engine) announceMeasuring() {
	if e.awaitLayout(e.firstMeasured()) && sleep(e.measuredFrom()-e.elapsed(), e.stopLoad) {
		e.cfg.Measuring(e.untilStop)
	}
}

func (e *engine) run(ctx context.Context) (r *results.Run, err error) {
	defer e.tuneRuntime()()
	if e.cfg.ShowErrors != nil {
		defer e.clientErrors.startFeed(e.cfg.ShowErrors)()
	}
	defer func() {
		leftovers := e.removeCreated()
		if !leftovers.IsZero() && r != nil {
			r.Verdict.AddReasons(leftovers)
		} else if !leftovers.IsZero() {
			err = i18n.Errorf("%w; %s", err, leftovers)
		}
	}()
	e.watchClientErrors()
	if err := e.setupUnlessStopped(ctx); err != nil {
		e.closeClients()
		return nil, errors.Join(err, e.restorePopped())
	}
	pacers := e.pacers()
	e.usage = sysmon.New(e.nodes)
	if err := e.setStart(ctx); err != nil {
		e.closeClients()
		return nil, err
	}
	e.collector = newCollector(e)
	e.loading.Store(true)
	var collecting, sending, acting sync.WaitGroup
	collecting.Go(e.collector.run)
	if e.startSending(pacers, &sending, &acting); e.coordinates() {
		e.followGenerators(&sending)
	}
	acting.Go(func() { e.runActions(ctx) })
	if e.cfg.Measuring != nil {
		acting.Go(e.announceMeasuring)
	}
	e.awaitEnd(ctx, &sending)
	e.closeClients()
	close(e.clientsClosed)
	acting.Wait()
	e.users.Wait()
	e.fetchFinalLag()
	e.readBack(ctx)
	e.collector.end()
	collecting.Wait()
	if r = e.summary(); !e.end.abortReason.IsZero() || r.Ledger.Foreign > 0 {
		if err := e.restorePopped(); err != nil {
			r.Verdict.AddReasons(i18n.MessageOf(err))
		}
	}
	return r, nil
}

// setStart sets when the load begins, here and in all generators.
func (e *engine) setStart(ctx context.Context) error {
	e.start = e.clock.Now().Add(e.startDelay())
	_, err := broadcast(ctx, e, startMethod, e.start)
	return err
}

// startSending starts the pacers, and the sequencers, which run until the producers are closed.
func (e *engine) startSending(pacers []*pacer, sending, acting *sync.WaitGroup) {
	for _, p := range pacers {
		sending.Go(p.run)
	}
	for _, o := range e.sequencers {
		acting.Go(func() { o.run(e.producersClosed) })
	}
}

// runActions runs events and churn, and returns when they are over.
func (e *engine) runActions(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.untilStop, cancel)()
	var acting sync.WaitGroup
	for _, g := range e.groups {
		if e.admin.groups != nil {
			acting.Go(func() { g.watchMembers(ctx) })
		}
		if g.spec.Churn.Period > 0 {
			acting.Go(func() { g.churn(ctx) })
		}
	}
	e.runEvents(ctx)
	e.events.running.Wait()
	e.eventsDone.Store(true)
	acting.Wait()
}

func (e *engine) startDelay() time.Duration {
	if slices.ContainsFunc(e.plan.Consumers, func(c workloads.Consumer) bool { return c.Members > 1 }) {
		return startLead + rebalanceLead
	}
	if e.coordinates() {
		return startLead + commonStartLead
	}
	return startLead
}

// loadEnd is when the last arrival may be due: the start of the final drain.
func (e *engine) loadEnd() time.Duration {
	n := len(e.phases)
	if n > 0 && e.phases[n-1].Drain {
		n--
	}
	return e.from(n)
}

// awaitEnd returns when everything is sent and received, the drain has timed out, or the run is aborted.
func (e *engine) awaitEnd(ctx context.Context, pacers *sync.WaitGroup) {
	sent := make(chan struct{})
	go func() { pacers.Wait(); close(sent) }()
	exits := e.cfg.Exits
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	var d drain
	for {
		select {
		case <-ctx.Done():
			e.abort(interrupted(ctx, e.elapsed()))
		case exit, ok := <-exits:
			if !ok {
				exits = nil
				continue
			}
			e.abortOnNodeExit(exit)
		case why := <-e.guard.tripped:
			e.abort(why)
		case <-e.stopLoad:
		case <-tick.C:
			e.trackProgress()
			if !isClosed(sent) || e.elapsed() < e.loadEnd() {
				continue
			}
			over, ok := e.checkDrain(&d)
			if !ok {
				continue
			}
			e.end.drainEnd, e.end.consumersIdle = over, over-d.lastDelivery >= idleAfter
		}
		e.stop()
		<-sent
		return
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (e *engine) stop() { e.stopOnce.Do(e.signalStop) }

// abort stops the load and records why the run is incomplete. Only the first stop or abort counts.
func (e *engine) abort(why i18n.Message) { e.abortWith(nil, why) }

// abortWith is abort for a threshold that has failed.
func (e *engine) abortWith(failed *results.Threshold, why i18n.Message) {
	e.stopOnce.Do(func() {
		e.end.abortReason, e.end.abortedBy = why, failed
		e.end.abortedAt = max(0, e.elapsed())
		e.signalStop()
	})
}

func (e *engine) signalStop() {
	close(e.stopLoad)
	e.cancelUntilStop()
	for i := range e.phases {
		if q := e.phases[i].quota; q != nil {
			q.end()
		}
	}
}

func (e *engine) abortOnNodeExit(exit profiles.Exit) {
	at := exit.At.Sub(e.start)
	e.live.markDown(exit.Node.Name)
	e.end.nodeDeath = &results.Fault{
		Action: results.Died, Target: exit.Node.Name, AtMillis: max(0, at.Milliseconds()), Gap: map[string]int64{},
	}
	e.abort(i18n.Coded("node.died",
		"%s died %s into the run (%s): its log is %s; the results up to then are kept",
		exit.Node.Name, roundDuration(at), exitCause(exit), exit.Node.Log))
}

func exitCause(exit profiles.Exit) i18n.Message {
	if exit.Err == nil {
		return i18n.Coded("node.exited", "its process ended")
	}
	return i18n.MessageOf(exit.Err)
}

func interrupted(ctx context.Context, at time.Duration) i18n.Message {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return i18n.Coded("run.stopped", "the run was stopped after %s: %v; the results up to then are kept", roundDuration(at), cause)
	}
	return i18n.Coded("run.interrupted", "the run was interrupted after %s; the results up to then are kept", roundDuration(at))
}

func roundDuration(d time.Duration) time.Duration { return max(0, d).Round(100 * time.Millisecond) }

func (e *engine) elapsed() time.Duration { return e.clock.Since(e.start) }

// now is the timestamp for messages. It derives from the monotonic clock, which is cheaper and immune to wall
// clock steps.
func (e *engine) now() time.Time { return e.start.Add(e.elapsed()) }

// completionPhase returns the phase that is running at now, or recorder.AfterRun. The search begins at due, the
// phase in which the operation was due.
func (e *engine) completionPhase(due int, now time.Time) int {
	if isClosed(e.stopLoad) { // the last phase ended early
		return recorder.AfterRun
	}
	at := now.Sub(e.start)
	for i := due; i < len(e.phases); i++ {
		if at < e.to(i) {
			return i
		}
	}
	return recorder.AfterRun
}

func (e *engine) maxSendTimeout() time.Duration {
	var d time.Duration
	for _, p := range e.plan.Producers {
		d = max(d, p.Timeout)
	}
	return d
}

// closeClients closes producers, then consumers, all within a bounded time.
// What a producer still has in flight comes back as Broken.
func (e *engine) closeClients() {
	e.stopGenerators()
	e.clientErrors.closing.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), e.closeGrace())
	defer cancel()
	e.sendGate.Lock()   // waits for users that are calling a producer; the others see that the run is over
	e.sendGate.Unlock() //nolint:staticcheck // the lock is only a barrier
	var wg sync.WaitGroup
	for _, i := range e.instances {
		wg.Go(func() { e.logClose("producer", i.name, i.producer.Close(ctx)) })
	}
	wg.Wait()
	close(e.producersClosed)
	ctx, cancel = context.WithTimeout(context.Background(), e.scaled(closeTimeout)+e.pollLinger())
	defer cancel()
	for _, g := range e.groups {
		wg.Go(func() { g.close(ctx) })
	}
	wg.Wait()
}

// closeGrace is how long to wait for outstanding results: their timeout, or only briefly after an abort. A run
// that a threshold stopped waits in full, or the connections that it closes would hide why its sends fail.
func (e *engine) closeGrace() time.Duration {
	if why := e.end.abortReason; !why.IsZero() && !isThresholdAbort(why) || e.start.IsZero() {
		return 500 * time.Millisecond
	}
	return e.maxSendTimeout() + closeTimeout
}

func (e *engine) logClose(what, name string, err error) {
	if err != nil {
		e.log.Warn("closing a "+what, "name", name, "error", err)
	}
}

// instanceOf returns the producer with this number in the ledger.
func (e *engine) instanceOf(number int) *producerInstance {
	return e.instances[number-e.cfg.Shard.Index*len(e.instances)]
}

// shards returns how many generators share the load.
func (e *engine) shards() int { return max(1, e.cfg.Shard.Of, len(e.remotes)) }

// shardShare returns this generator's part of n items that are distributed round-robin. A coordinator has all.
func (e *engine) shardShare(n int) int {
	if !e.serves() {
		return n
	}
	return (n + e.shards() - 1 - e.cfg.Shard.Index) / e.shards()
}

// globalIndex converts this generator's n-th item to its index among those of all generators.
func (e *engine) globalIndex(n int) int { return n*e.shards() + e.cfg.Shard.Index }
