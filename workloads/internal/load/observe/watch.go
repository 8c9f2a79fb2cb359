package observe

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/lag"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/payload"
)

const (
	// offsetInterval is the time between two reads of up to queuesPerInterval offsets. A rate between two commits that are 5 s
	// apart is then right within 4%.
	offsetInterval    = 200 * time.Millisecond
	queuesPerInterval = 64
	// maxFirstReads is how often the offsets of a group are tried before the load.
	maxFirstReads = 5
	// maxAbortInterval bounds the time between two reads of a group whose lag can stop the run, which is to happen within 2 s.
	maxAbortInterval = time.Second
	// maxUnprotected is how long the load goes on without such a read. It spans three reads that take the longest time.
	maxUnprotected = 10 * time.Second
	// lookBackTimeout is the extra time of the first read, which replays the recent pops of a group.
	lookBackTimeout = 3 * time.Second
	// statusInterval is how often Java's client updates the statistics in its status.
	statusInterval = 10 * time.Second
	statusTimeout  = 3 * time.Second
)

// ErrCannotWatch is wrapped by the error of a run that does not start because it cannot observe an application's group.
var ErrCannotWatch = i18n.Errorf("rmqbench cannot watch consumer group")

// OffsetWatcher reads the offsets of the groups whose messages the ledger does not count: the application's groups, and the run's
// own that read the results of a service. It passes them to the accounting.
type OffsetWatcher struct {
	reader    driver.GroupWatcher // may be nil
	layout    *layout.Layout
	clock     *clock.Run
	collector *collect.Collector
	events    *collect.EventLog
	end       *collect.Ending
	groups    []*observedGroup // set by FindGroups

	startsCaughtUp bool // see Target.StartCaughtUp
}

// NewOffsetWatcher returns a watcher that has no groups until FindGroups. reader may be nil.
func NewOffsetWatcher(
	reader driver.GroupWatcher,
	l *layout.Layout,
	clk *clock.Run,
	collector *collect.Collector,
	events *collect.EventLog,
	end *collect.Ending,
	startsCaughtUp bool,
) *OffsetWatcher {
	return &OffsetWatcher{
		reader:         reader,
		layout:         l,
		clock:          clk,
		collector:      collector,
		events:         events,
		end:            end,
		startsCaughtUp: startsCaughtUp,
	}
}

// observedGroup is a group of an OffsetWatcher. One goroutine at a time reads it.
type observedGroup struct {
	name, onTarget string
	topics         *layout.TopicSet
	isWatched      bool // it is an application's
	stopsRun       bool // it is watched, and has a threshold with abortOnFail
	client         lag.Client
	interval       time.Duration
	follower       driver.GroupFollower // of a watched group

	members       int // or history.UnknownMembers
	membersListed time.Time
	isInRun       bool      // the reads before the load are over
	countsFetches bool      // see results.WatchedGroup
	readErr       error     // of the latest read
	lastRead      time.Time // that has succeeded
}

// FindGroups decides which groups are read, and refuses a watched group that would show nothing.
func (w *OffsetWatcher) FindGroups(ctx context.Context) error {
	for _, watched := range w.layout.Plan.Watched {
		g := &observedGroup{
			name:      watched.Name,
			onTarget:  w.layout.GroupName(watched.Name),
			topics:    w.layout.Topics[watched.Topic],
			isWatched: true,
			stopsRun: slices.ContainsFunc(w.layout.Plan.Thresholds, func(t workloads.Threshold) bool {
				return t.AbortsOnLagOf(watched.Name)
			}),
		}
		if err := w.inspectGroup(ctx, g); err != nil {
			return i18n.Errorf("%w %s: %w", ErrCannotWatch, g.onTarget, err)
		}

		g.follower = w.reader.Follow(g.onTarget, g.topics.Names, w.recognizeOwn())
		w.groups = append(w.groups, g)
	}

	for _, c := range w.layout.Plan.Consumers {
		if c.Match != nil && !c.Broadcast && w.reader != nil {
			g := &observedGroup{name: c.Name, onTarget: w.layout.GroupName(c.Name), topics: w.layout.Topics[c.Topic]}
			g.client = lag.Client{Pops: w.layout.Pops(&c), Filters: c.SQL != "" || workloads.SelectedTags(c.Tags) != nil}
			g.interval = offsetInterval * time.Duration(len(g.topics.Names))
			w.groups = append(w.groups, g)
		}
	}

	return nil
}

// recognizeOwn returns the function that recognizes the run's messages, or nil if no watched group can get any.
func (w *OffsetWatcher) recognizeOwn() func(*driver.Received) bool {
	if !w.layout.Plan.LoadsApplication() {
		return nil
	}

	return func(message *driver.Received) bool {
		_, isOwn := payload.SentBy(w.layout.Run, message)
		return isOwn
	}
}

// inspectGroup checks that an application's group consumes its topics, and completes g.
func (w *OffsetWatcher) inspectGroup(ctx context.Context, g *observedGroup) error {
	if w.reader == nil {
		return i18n.Errorf("`watch` reads offsets from the brokers, and gRPC does not show them: add %s HOST:PORT", option.Namesrv)
	}

	queues := 0
	for _, topic := range g.topics.Names {
		info, err := w.reader.InspectGroup(ctx, g.onTarget, topic)
		if errors.Is(err, driver.ErrForbidden) { // not wrapped, because the general advice on permissions does not apply
			return i18n.Errorf("the user needs the permission Get on topic %s, and Get or Sub on the group (%v)", topic, err)
		}
		if err != nil {
			return err
		}
		if err := checkWatchable(info, topic); err != nil {
			return err
		}

		queues += info.Queues
		g.client.Pops = info.Pops
		g.client.Filters = g.client.Filters || info.Filters
		g.members = max(g.members, info.Members)
	}

	g.interval = offsetInterval * time.Duration(max(len(g.topics.Names), (queues+queuesPerInterval-1)/queuesPerInterval))
	if g.stopsRun {
		g.interval = min(g.interval, maxAbortInterval)
	}

	if g.members == 0 {
		w.collector.ShowNotice(i18n.Sprintf("the brokers list no member of consumer group %s: either its application is not "+
			"running, or it consumes through a proxy", g.onTarget))
	}
	return nil
}

// checkWatchable returns an error if the offsets of a group in a topic would say nothing about the group.
func checkWatchable(info driver.GroupInfo, topic string) error {
	switch {
	case info.Broadcasts:
		return i18n.Errorf("it broadcasts, so its members keep their offsets to themselves: use `match` if it sends results")
	case info.ConsumesTopic:
		return nil
	case len(info.OtherTopics) > 0:
		return i18n.Errorf("it consumes %s, and not topic %s: correct its `topic`", results.ListNames(info.OtherTopics), topic)
	case info.Members > 0:
		return i18n.Errorf("it has members, but no offset in topic %s: correct its `topic` or, if it has just started, wait for "+
			"its first commit; a group that broadcasts cannot be watched", topic)
	case len(info.OtherGroups) > 0:
		return i18n.Errorf("it does not exist, or has never consumed: start the application, or name one of the groups of topic "+
			"%s: %s", topic, results.ListNames(info.OtherGroups))
	}
	return i18n.Errorf("it does not exist, or has never consumed topic %s: start the application first, or correct the name", topic)
}

// Track tells the accounting which groups it is going to get offsets of.
func (w *OffsetWatcher) Track(a *accounting.Aggregator) {
	for _, g := range w.groups {
		a.TrackOffsets(g.name, g.interval, g.client)
	}
}

// BeginReading is the last step before the load, so that run continues the readings without a gap.
func (w *OffsetWatcher) BeginReading(ctx context.Context) error {
	w.forEachGroup(func(g *observedGroup) { w.readStatus(ctx, g) })

	began := w.clock.Now()
	if err := w.takeFirstReadings(ctx); err != nil {
		return err
	}

	if w.startsCaughtUp {
		if err := w.awaitCatchUp(ctx, began); err != nil {
			return err
		}
	}

	w.awaitCommits(ctx)
	return w.checkInitialLags()
}

// checkInitialLags refuses a load that a watched group's lag would stop at once. Such a run would
// measure nothing, and would fail for a lag that it has not caused.
func (w *OffsetWatcher) checkInitialLags() error {
	plan := w.layout.Plan
	for g, tracker := range w.watched {
		for _, t := range plan.Thresholds {
			appliesAtOnce := t.DelayAbortEval == 0 && (t.Phase == "" || t.Phase == plan.Phases[0].Name)
			if appliesAtOnce && t.AbortsOnLagOf(g.name) && !t.Holds(float64(tracker.Lag())) {
				return i18n.Errorf("consumer group %s already has a lag of %s, which misses %s (abortOnFail): "+
					"try again when the application has caught up, or raise the limit",
					g.onTarget, i18n.Count(tracker.Lag()), t.Text)
			}
		}
	}
	return nil
}

// takeFirstReadings returns an error if it cannot read an application's group. It gives up on a group of the run's own, whose
// offsets then count as unread throughout: the run can still match that group's results.
func (w *OffsetWatcher) takeFirstReadings(ctx context.Context) error {
	w.forEachGroup(func(g *observedGroup) {
		w.readGroup(ctx, g)
		for reads := 1; g.readErr != nil && reads < maxFirstReads && clock.Sleep(g.interval, ctx.Done()); reads++ {
			w.readGroup(ctx, g)
		}
	})

	for _, g := range w.groups {
		if g.isWatched && g.readErr != nil {
			return g.unreadableError()
		}
		if g.countsFetches && w.layout.Plan.Search != nil {
			return i18n.Errorf("%w %s: it may use POP, and its acknowledgements cannot be read, so a search would count "+
				"fetches: use `match` instead of `watch`", ErrCannotWatch, g.onTarget)
		}
		if g.stopsRun && g.countsFetches {
			w.collector.ShowNotice(i18n.Sprintf("consumer group %s may use POP, and its acknowledgements cannot be read, "+
				"so abortOnFail may stop the run late", g.onTarget))
		}
	}

	w.groups = slices.DeleteFunc(w.groups, func(g *observedGroup) bool { return g.readErr != nil })
	return nil
}

func (g *observedGroup) unreadableError() error {
	return i18n.Errorf("%w %s: its offsets cannot be read (%w): make sure that all brokers of its topic respond, each within %s",
		ErrCannotWatch, g.onTarget, g.readErr, lag.MaxReadTime(g.interval))
}

// awaitCommits reads the groups until their true positions are known, which takes until the next commit of one that is consuming.
func (w *OffsetWatcher) awaitCommits(ctx context.Context) {
	deadline := w.clock.Now().Add(lag.MinStall + time.Second)
	isLocated := func(g *observedGroup, t *lag.OffsetTracker) bool { return g.members == 0 || t.IsLocated() }

	for !w.allWatched(isLocated) && w.clock.Now().Before(deadline) && clock.Sleep(offsetInterval, ctx.Done()) {
		w.forEachGroup(func(g *observedGroup) { w.readGroup(ctx, g) })
	}
}

// awaitCatchUp reads the groups until the application's have committed what they had at a time. It returns an error if their lag
// stops falling first. Only the sum counts, because one service passes its backlog on to the next.
func (w *OffsetWatcher) awaitCatchUp(ctx context.Context, since time.Time) error {
	if w.HaveCaughtUp(since) {
		return nil
	}

	behind := i18n.Count(w.totalLag())
	w.collector.ShowNotice(i18n.Sprintf("Waiting for the application to catch up with %s {message|messages} …", behind))

	var progress lag.Progress
	for !w.HaveCaughtUp(since) && progress.Add(w.clock.Now(), w.totalLag()) {
		if !clock.Sleep(offsetInterval, ctx.Done()) {
			return ctx.Err()
		}
		w.forEachGroup(func(g *observedGroup) { w.readGroup(ctx, g) })
	}

	for g, t := range w.watched {
		switch {
		case t.HasCaughtUp(since):
		case g.readErr != nil:
			return g.unreadableError()
		case !g.client.Filters: // otherwise, the rest may be messages that the group will never consume
			return i18n.Errorf("consumer group %s is %s {message|messages} behind, and its lag has not fallen for %s: "+
				"try again when the application has caught up", g.onTarget, i18n.Count(t.Lag()), lag.MaxTimeWithoutProgress)
		}
	}
	return nil
}

func (w *OffsetWatcher) totalLag() (sum int64) {
	for _, t := range w.watched {
		sum += t.Lag()
	}
	return sum
}

// Run reads the groups until ctx ends.
func (w *OffsetWatcher) Run(ctx context.Context) {
	// A busy member can take long to answer, which must not delay the offsets.
	var asking sync.WaitGroup
	defer asking.Wait()
	asking.Go(func() {
		for len(w.layout.Plan.Watched) > 0 && clock.Sleep(statusInterval, ctx.Done()) {
			w.forEachGroup(func(g *observedGroup) { w.readStatus(ctx, g) })
		}
	})

	w.forEachGroup(func(g *observedGroup) {
		g.isInRun = true
		for clock.Sleep(w.untilNextRead(g), ctx.Done()) {
			w.readGroup(ctx, g)
			w.checkProtected(g)
		}
	})
}

// checkProtected stops a load that a group's lag could no longer stop. A cluster that is too busy to report
// offsets is the one in which an application suffers most. A plan that expects outages gets a notice instead.
func (w *OffsetWatcher) checkProtected(g *observedGroup) {
	if !g.stopsRun || g.readErr == nil || w.clock.Since(g.lastRead) < maxUnprotected || !w.collector.IsLoading() {
		return
	}

	problem := i18n.Coded("watch.unprotected", "abortOnFail cannot protect consumer group %s, because its offsets "+
		"could not be read for %s (%v)", g.onTarget, maxUnprotected, g.readErr)
	if plan := w.layout.Plan; plan.Drill || len(plan.Faults()) > 0 {
		w.collector.ShowNotice(problem)
		g.lastRead = w.clock.Now() // the next notice is due after the same time
		return
	}
	w.end.Abort(collect.DescribeStop(w.clock.Elapsed(), problem))
}

// untilNextRead lets a read fall on the start of each phase. Otherwise the first messages of a rush would be attributed to the
// calm before it.
func (w *OffsetWatcher) untilNextRead(g *observedGroup) time.Duration {
	now := w.clock.Elapsed()
	if now < 0 {
		return -now
	}

	phase := w.clock.PhaseAt(now)
	wait := g.interval - (now-w.clock.From(phase))%g.interval
	if untilEnd := w.clock.To(phase) - now; untilEnd > 0 {
		return min(wait, untilEnd)
	}
	return wait
}

func (w *OffsetWatcher) forEachGroup(f func(*observedGroup)) {
	var all sync.WaitGroup
	for _, g := range w.groups {
		all.Go(func() { f(g) })
	}
	all.Wait()
}

// readGroup adds a reading of a group to the accounting, unless a broker fails or takes too long.
func (w *OffsetWatcher) readGroup(ctx context.Context, g *observedGroup) {
	timeout := lag.MaxReadTime(g.interval)
	if g.isWatched && g.lastRead.IsZero() {
		timeout += lookBackTimeout
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	offsets, err := w.fetchOffsets(limited, g)
	if err == nil && offsets.At.Sub(g.membersListed) >= memberInterval {
		err = w.listMembers(limited, g, offsets.At)
	}

	g.readErr = err
	if err != nil {
		if ctx.Err() == nil {
			w.collector.RecordFailedRequest(driver.OpQueryLag, err)
		}
		return
	}

	g.lastRead = offsets.At
	offsets.Members = g.members
	w.collector.AddOffsets(g.name, offsets)
}

// fetchOffsets returns a reading without its members.
func (w *OffsetWatcher) fetchOffsets(ctx context.Context, g *observedGroup) (offsets lag.Offsets, err error) {
	var mu sync.Mutex
	byTopic := driver.TopicPositions{}

	began := w.clock.Now()
	err = drive.ForEachTopic(ctx, g.topics, func(ctx context.Context, _ int, topic string) error {
		positions, err := w.reader.GroupOffsets(ctx, g.onTarget, topic)

		mu.Lock()
		defer mu.Unlock()
		byTopic[topic] = positions
		return err
	})
	if err != nil {
		return offsets, err
	}
	offsets.At = began.Add(w.clock.Since(began) / 2)

	if g.isWatched {
		var status driver.ConsumerStatus
		w.collector.View(func(a *accounting.Aggregator) { status = a.OffsetsOf(g.name).Status() })
		if offsets.Attempts, err = g.follower.Read(ctx, status, byTopic); err != nil {
			return offsets, err
		}
		g.countsFetches = offsets.Attempts.CountsFetches
	}

	offsets.Positions = map[driver.Queue]driver.Position{}
	for i, topic := range g.topics.Names {
		for q, position := range byTopic[topic] {
			offsets.Positions[driver.Queue{Broker: q.Broker, ID: g.topics.QueueID(i, q.ID)}] = position
		}
	}
	return offsets, nil
}

// readStatus asks the members of a watched group how they consume. Many clients and accounts do not support
// that, so after an error the report merely says that the kind of the consumer is not known.
func (w *OffsetWatcher) readStatus(ctx context.Context, g *observedGroup) {
	if !g.isWatched {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if status, err := w.reader.ConsumerStatus(ctx, g.onTarget, g.topics.Names[0]); err == nil {
		w.collector.View(func(a *accounting.Aggregator) { a.OffsetsOf(g.name).UpdateStatus(status) })
	}
}

func (w *OffsetWatcher) listMembers(ctx context.Context, g *observedGroup, now time.Time) error {
	members, err := w.reader.CountMembers(ctx, g.onTarget, g.topics.Names[0])
	if err != nil {
		return err
	}

	if g.isWatched && g.isInRun && members != g.members {
		w.recordMembers(g, members)
	}
	g.members = members
	g.membersListed = now
	return nil
}

// recordMembers records the event that a group has another number of members.
func (w *OffsetWatcher) recordMembers(g *observedGroup, members int) {
	event := results.Event{
		AtMillis: w.clock.Elapsed().Milliseconds(),
		What:     results.MembersJoined,
		Group:    g.name,
		Result:   i18n.Coded("members.joined", "%d {member|members} joined, so it has %d", members-g.members, members),
	}
	if members < g.members {
		event.What = results.MembersLeft
		event.Result = i18n.Coded("members.left", "%d {member|members} left, so it has %d", g.members-members, members)
	}

	w.events.AddObservedInGroup(event)
}

// HaveCaughtUp reports whether the application's groups have committed everything that was stored by a time.
func (w *OffsetWatcher) HaveCaughtUp(since time.Time) bool {
	return w.allWatched(func(_ *observedGroup, t *lag.OffsetTracker) bool { return t.HasCaughtUp(since) })
}

// WasBlindAtEnd reports whether the last reads of a group have failed. Run must have returned.
func (w *OffsetWatcher) WasBlindAtEnd() bool {
	end := w.clock.Start.Add(w.clock.StoppedAt())
	return slices.ContainsFunc(w.groups, func(g *observedGroup) bool {
		return end.Sub(g.lastRead) > 2*lag.MaxReadTime(g.interval) // the end itself cuts one read short
	})
}

// AwaitRetries reports whether one of the application's groups may still retry a message of the run.
func (w *OffsetWatcher) AwaitRetries() bool {
	isDone := func(_ *observedGroup, t *lag.OffsetTracker) bool { return !t.AwaitsRetries() }
	return w.layout.Plan.LoadsApplication() && !w.allWatched(isDone)
}

// allWatched reports whether a condition holds for each of the application's groups.
func (w *OffsetWatcher) allWatched(holds func(*observedGroup, *lag.OffsetTracker) bool) bool {
	for g, t := range w.watched {
		if !holds(g, t) {
			return false
		}
	}
	return true
}

// watched yields the application's groups with their trackers. The body of the loop holds the collector's lock.
func (w *OffsetWatcher) watched(yield func(*observedGroup, *lag.OffsetTracker) bool) {
	goesOn := true
	for _, g := range w.groups {
		if g.isWatched && goesOn {
			w.collector.View(func(a *accounting.Aggregator) { goesOn = yield(g, a.OffsetsOf(g.name)) })
		}
	}
}
