// Package accounting turns the reports of generators and the coordinator's events into the numbers of a run: the ledger,
// histograms, rates, the points of the timeline and the windows of thresholds. The package reads no clock and does no
// I/O, so its results depend only on the calls that it receives.
//
// Invariants:
//   - Only the ledger decides what a first delivery is, and only first deliveries have a latency.
//   - Sends are tallied by the generators, because each send is seen by only one generator. results.Run.Imbalances
//     reconciles these tallies with the ledger.
//   - A message that is rejected, times out or finds no free slot ranks slower than all other messages.
package accounting

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
)

// Config configures an Aggregator.
type Config struct {
	Layout   *layout.Layout
	Timeline *layout.Timeline // the coordinator keeps it up to date
	Protocol driver.Explainer
	Errors   *recorder.Errors // gets the errors of all generators
	// Hosts names the generators of a distributed run. If Hosts is empty, results do not list the generators.
	Hosts []string
	// OmitLogs leaves the histograms out of snapshots, for a run in which nobody reads the histograms.
	OmitLogs bool
	// EarlyTolerance and ClockUncertainty are passed to ledger.Config.
	EarlyTolerance, ClockUncertainty time.Duration
	Unknown                          results.UnknownTiming
	// IsShared, if not nil, reports whether a group has members outside the run.
	IsShared func(group int) bool
}

// Aggregator adds up the reports of a run. Times count from the start of the load. Its methods must not be called
// concurrently.
type Aggregator struct {
	// Ledger is exported so that the coordinator can add what it reads from the target, such as dead letters.
	Ledger *ledger.Ledger

	cfg      Config
	plan     *workloads.Plan
	timeline *layout.Timeline
	start    time.Time     // zero during the set-up
	now      time.Duration // of the latest round
	nextTick time.Duration // of the ledger

	generators        []generatorState
	groups            []groupState
	restartExpectedAt time.Time // see allowRedeliveries
	disruptedAt       time.Time // see ExpectRestart

	uncollected *recorder.Recorder     // what has been added since the last Collect
	brokers     map[string]*tallies    // see talliesOf
	due         recorder.Grid[int64]   // messages that came due, by phase and producer group
	skipped     recorder.Grid[skipped] // by phase and consumer group
	interval    interval
	windows     []*window     // by threshold; nil for a threshold that needs no window
	flows       *flow.Tracker // nil unless the plan has flows
	backlogs    backlogTracker
	lags        lagState
	spans       spanState
	evidence    evidence
	search      searchState
}

// generatorState has the latest values that a generator has reported.
type generatorState struct {
	lastDisconnect int64
	unprocessed    int64
	usage          *results.NodePoint
	steal          float64
	fault          i18n.Message
	final          *observation.Final
}

// allBrokers takes the place of the name of a broker for all brokers together.
const allBrokers = ""

// tallies has the measurements of one broker, or of all brokers together.
type tallies struct {
	totals recorder.Grid[recorder.Tally] // by phase and stream

	interval       recorder.Tally  // of the current interval
	failedRequests int64           // request-reply calls that failed in the current interval
	ops            map[string]bool // the operations that a broker has had
}

// New returns an aggregator without observations.
func New(cfg Config) *Aggregator {
	plan := cfg.Layout.Plan
	phases := len(cfg.Timeline.Phases)
	producers := len(plan.Producers)
	a := &Aggregator{
		cfg:         cfg,
		plan:        plan,
		timeline:    cfg.Timeline,
		generators:  make([]generatorState, cfg.Layout.Generators),
		groups:      make([]groupState, len(plan.Consumers)),
		uncollected: recorder.New(runtime.GOMAXPROCS(0), phases, producers, producers+len(plan.Consumers)),
		brokers:     map[string]*tallies{},
		due:         recorder.NewGrid[int64](phases, producers),
		skipped:     recorder.NewGrid[skipped](phases, len(plan.Consumers)),
		interval:    interval{planned: map[string]int64{}, received: map[string]int64{}},
		backlogs:    newBacklogTracker(phases, len(plan.Consumers)),
		lags:        newLagState(cfg),
		spans:       newSpanState(cfg),
		search:      searchState{watched: map[string]history.Curve{}},
	}

	for g := range a.groups {
		spec := &plan.Consumers[g]
		a.groups[g].members = cfg.Layout.MembersAtStart(spec)
		a.groups[g].byPriority = plan.HasPriorities(spec.Topic)
	}

	a.Ledger = a.newLedger()
	a.flows = a.newFlowTracker()
	a.windows = a.newWindows()
	a.talliesOf(allBrokers) // brokerNames relies on this entry
	return a
}

// newLedger returns a ledger that passes its findings on to the tallies.
func (a *Aggregator) newLedger() *ledger.Ledger {
	cfg := a.cfg.Layout.LedgerConfig()
	cfg.EarlyTolerance = a.cfg.EarlyTolerance
	cfg.ClockUncertainty = a.cfg.ClockUncertainty
	cfg.OnExpected = a.uncollected.RecordExpected
	cfg.OnFirst = a.recordFirst
	cfg.OnProcessed = a.recordProcessed
	cfg.OnReplay = a.recordReplay
	cfg.OnSkipped = a.recordSkipped
	if flow.IsUsedBy(a.plan) {
		cfg.IsOpenRequest = func(group int, hash uint64) bool { return a.flows.IsOpenRequest(group, hash) }
	}
	return ledger.New(cfg)
}

// Start sets when the load begins.
func (a *Aggregator) Start(at time.Time) {
	a.start = at
	a.uncollected.SetStart(at)
	for _, tracker := range a.lags.ofOffsets {
		tracker.Start(at)
	}

	if a.plan.ConsumesOnly() { // even the first phase may inherit a backlog
		a.sampleBacklog()
		a.backlogs.beginPhase()
	}
	a.trackBacklogs(a.backlogs.latest()) // the first round comes only after the first messages
}

// Add adds a round of reports, indexed by generator, that were requested at the time at. The report of a generator that
// did not respond in time is nil. An error means that a report is malformed or that requests cannot be matched, and that
// the results are incomplete.
func (a *Aggregator) Add(at time.Duration, round []*observation.Report) (err error) {
	a.now = at
	journals := make([]*ledger.Entries, len(round))
	for i, r := range round {
		if r != nil {
			journals[i] = r.Journal
			err = cmp.Or(err, a.addReport(&a.generators[i], r))
		}
	}

	isBeforeLoad := a.start.IsZero() || at < 0
	if isBeforeLoad {
		return cmp.Or(err, a.Ledger.Import(journals), a.importFlows(round))
	}

	// The ledger must expect redeliveries before it classifies the deliveries of this round.
	a.allowRedeliveries()
	err = cmp.Or(err, a.Ledger.Import(journals), a.importFlows(round))

	a.sampleBacklog()
	a.recordWaits()
	if at >= a.nextTick {
		a.Ledger.Tick(a.start.Add(at))
		a.nextTick = at + time.Second
	}

	return err
}

func (a *Aggregator) addReport(g *generatorState, r *observation.Report) error {
	g.lastDisconnect = r.LastDisconnect
	g.unprocessed = r.Unprocessed
	g.final = r.Final
	g.fault = r.Fault
	a.spans.untaken = append(a.spans.untaken, r.Spans...)
	a.evidence.addReport(r)
	if r.Usage != nil {
		g.usage = r.Usage
		g.steal = r.Steal
	}

	for _, c := range r.Errors {
		a.cfg.Errors.Merge(c)
	}

	for i, n := range r.Due { // by phase, and then by producer group
		*a.due.At(i/len(a.plan.Producers), i%len(a.plan.Producers)) += n
	}

	for group, n := range r.Scheduled {
		a.interval.planned[results.OpSend] += n
		if a.plan.Producers[group].Request {
			a.interval.planned[results.OpReply] += n
		}
	}

	return a.uncollected.Import(r.Tallies)
}

// Abandon records that a generator will report nothing more.
func (a *Aggregator) Abandon(generator int) {
	a.Ledger.Abandon(generator)
	a.generators[generator].usage = nil
}

// recordFirst implements ledger.Config.OnFirst. No delivery gets into a histogram in any other way.
func (a *Aggregator) recordFirst(d *ledger.FirstDelivery) {
	g := &a.groups[d.Group]
	at := time.Duration(d.At - a.start.UnixNano())
	phase := min(d.Phase, len(a.timeline.Phases)-1)
	lane := a.uncollected.Lane(d.Worker, len(a.plan.Producers)+d.Group)
	if a.plan.ConsumesOnly() { // the phase in the message belongs to the run that sent it
		phase = a.timeline.PhaseAt(at)
	}

	lane.ByPriority = g.byPriority
	lane.DueUnknown = a.cfg.Unknown.DelayLevels
	lane.RecordDelivery(phase, a.timeline.CompletionPhase(phase, at), d)
	a.backlogs.recordDelivery(d.Group, at)
}

// Collect moves what has been added into the totals, the current interval and the windows of thresholds. Collect must
// follow a round with tallies. It calls ended for each window that is over, with the index of the window's threshold.
// isLast says that nothing more will be added.
func (a *Aggregator) Collect(isLast bool, ended func(threshold int, w *history.Window)) {
	a.uncollected.Collect(a.addTally)
	for i, w := range a.windows {
		if w != nil {
			w.alignToPhases(a.timeline)
			w.endIfOver(a.now, isLast, func(w *history.Window) { ended(i, w) })
		}
	}
}

// addTally adds a tally to the totals, to the current interval, and to the windows that it belongs to.
func (a *Aggregator) addTally(phase, stream int, broker string, t *recorder.Tally) {
	isSend := stream < len(a.plan.Producers)
	for _, to := range []*tallies{a.talliesOf(allBrokers), a.talliesOf(broker)} {
		to.totals.At(phase, stream).Add(t)
		to.interval.Add(t)
		if isSend && a.plan.Producers[stream].Request {
			to.failedRequests += t.Errors()
		}
	}

	for _, w := range a.windows {
		if w != nil {
			w.addTally(phase, stream, broker, t)
		}
	}

	if !isSend && t.Received > 0 {
		a.interval.received[a.plan.Consumers[stream-len(a.plan.Producers)].Name] += t.Received
	}
	if n := t.Ended(); isSend && n > 0 {
		a.interval.sends = append(a.interval.sends, history.Sends{
			Phase:  a.timeline.Phases[phase].Name,
			Group:  a.plan.Producers[stream].Name,
			Broker: broker,
			SendCount: history.SendCount{
				All:       n,
				Failed:    t.Errors(),
				LateDrops: t.LateDrops,
				OneWay:    t.Outcomes[driver.OneWay],
			},
			LastAck:      t.LastAck,
			LastError:    t.LastError,
			LastErrorEnd: t.LastErrorEnd,
		})
	}
}

// talliesOf returns the tallies of a broker or of allBrokers, and creates them at first use.
func (a *Aggregator) talliesOf(broker string) *tallies {
	if a.brokers[broker] == nil {
		streams := len(a.plan.Producers) + len(a.plan.Consumers)
		a.brokers[broker] = &tallies{totals: recorder.NewGrid[recorder.Tally](len(a.timeline.Phases), streams), ops: map[string]bool{}}
	}
	return a.brokers[broker]
}

// totals returns the tallies of all brokers together, by phase and stream.
func (a *Aggregator) totals() *recorder.Grid[recorder.Tally] { return &a.talliesOf(allBrokers).totals }

// AckedBytes returns the size of the bodies that were acknowledged up to the last Collect.
func (a *Aggregator) AckedBytes() (n int64) {
	a.totals().Each(func(_, _ int, t *recorder.Tally) { n += t.AckedBytes })
	return n
}

// brokerNames returns allBrokers, followed by the sorted names of the brokers.
func (a *Aggregator) brokerNames() []string { return slices.Sorted(maps.Keys(a.brokers)) }
