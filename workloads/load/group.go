package load

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

// consumerGroup runs the members of one consumer group. That of a coordinator has all members, with a remoteConsumer
// each; that of a generator only starts and closes those that are placed there.
type consumerGroup struct {
	e      *engine
	index  int // of the plan
	spec   *workloads.Consumer
	topics *topicSet

	firstPause, firstChurn time.Duration // after the warm-up

	pausedUntil   atomic.Int64 // Unix nanoseconds
	hiddenUntil   atomic.Int64 // Unix nanoseconds until which a pop that was lost at the last event hides its messages
	firstReplayAt atomic.Int64 // Unix nanoseconds of the first replay after a rewind, or 0

	initialMembers int // set only during start
	sharing        groupSharing

	changeMu sync.Mutex // serializes membership changes and rewinds
	mu       sync.Mutex
	members  []*member
	started  int  // members ever started
	slow     int  // number of slow members
	closed   bool // the run is over: no member joins any more
	want     int  // members that it should have
}

func newGroup(e *engine, index int) *consumerGroup {
	c := &e.plan.Consumers[index]
	pausing, churning := 0, 0 // groups before this one
	for _, other := range e.plan.Consumers[:index] {
		if other.Pause.Period > 0 {
			pausing++
		}
		if other.Churn.Period > 0 {
			churning++
		}
	}
	return &consumerGroup{
		e: e, index: index, spec: c, topics: e.topics[c.Topic], firstPause: firstOccurrence(c.Pause, pausing),
		firstChurn: firstOccurrence(c.Churn, churning),
		sharing:    groupSharing{consumable: slices.Contains(e.cfg.SharedGroups, c.Name)},
	}
}

// firstOccurrence returns when the i-th group with a periodic action first takes it: after one period for group
// 0, and staggered within that period for the others.
func firstOccurrence(every workloads.Every, i int) time.Duration {
	return every.Period - time.Duration(random.Stagger(i)*float64(every.Period))
}

// membersAtStart returns the initial size, which an event at time 0 overrides.
func (g *consumerGroup) membersAtStart() int {
	if len(g.e.phases) > 0 {
		for _, ev := range g.e.phases[0].Events {
			if n, ok := ev.Members[g.spec.Name]; ok && ev.At == 0 {
				return n
			}
		}
	}
	return g.spec.Members
}

func (g *consumerGroup) size() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.members)
}

// start starts the initial members concurrently. An orderly member that came first would lock all queues, and
// could keep them for a minute.
func (g *consumerGroup) start(ctx context.Context) error {
	g.initialMembers = g.membersAtStart()
	g.want = g.initialMembers
	defer func() { g.initialMembers = 0 }()
	errs := make([]error, g.want)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { _, errs[i] = g.join(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// setMembers resizes the group to n members, waits until the new ones own their queues, and describes the change.
func (g *consumerGroup) setMembers(ctx context.Context, n int) (i18n.Message, error) {
	text, joined, err := g.resize(ctx, n)
	return g.awaitJoined(ctx, text, joined, err)
}

// awaitJoined completes a membership change, whose result is text and err, by waiting until the new members own
// their queues. It is not an error if the run ends first.
func (g *consumerGroup) awaitJoined(ctx context.Context, text i18n.Message, joined []*member, err error) (i18n.Message, error) {
	if err == nil {
		err = awaitReady(ctx, joined)
	}
	if err != nil && isClosed(g.e.stopLoad) {
		return text.And(i18n.Coded("members.unassigned", "the run ended before the new members had queues")), nil
	}
	return text, err
}

// resize starts or closes members. It returns the new ones without waiting for their queues, because client-go
// may take a minute to reassign a queue and the next change must not be late.
func (g *consumerGroup) resize(ctx context.Context, n int) (text i18n.Message, joined []*member, err error) {
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	have, hiddenUntil := g.size(), g.hiddenUntil.Load()
	for range max(1, n-g.want, g.want-n) { // each join or leave is a rebalance
		g.expectRedelivery()
	}
	if have == 0 { // no member holds messages or locks
		g.hiddenUntil.Store(hiddenUntil)
	}
	g.want = n
	var uncommitted i18n.Message
	for g.size() > n {
		g.mu.Lock()
		m := g.members[len(g.members)-1]
		g.mu.Unlock()
		uncommitted = uncommitted.And(g.describeCommitFailure(m, g.leave(m)))
	}
	for range n - g.size() {
		m, err := g.joinWithRetry(ctx)
		if err != nil {
			return i18n.Coded("members.resized", "%d members now, %d before", g.size(), have), nil, err
		}
		joined = append(joined, m)
	}
	return i18n.Coded("members.resized", "%d members now, %d before", g.size(), have).And(uncommitted), joined, nil
}

func (g *consumerGroup) describeCommitFailure(m *member, err error) i18n.Message {
	if err == nil {
		return i18n.Message{}
	}
	g.e.log.Warn("a member left without committing", "member", m.name, "error", err)
	return i18n.Coded("member.uncommitted", "%s could not commit its offsets", m.name)
}

// join starts one member, without waiting until it owns queues.
func (g *consumerGroup) join(ctx context.Context) (*member, error) {
	m := g.newNextMember()
	if err := g.startMember(ctx, m); err != nil {
		return nil, i18n.Errorf("starting consumer %s: %w", m.name, err)
	}
	return m, nil
}

func (g *consumerGroup) startMember(ctx context.Context, m *member) (err error) {
	if g.e.coordinates() {
		m.consumer, err = g.placeMember(ctx, m)
	} else {
		m.consumer, err = g.e.cfg.Driver.NewConsumer(ctx, g.config(m))
	}
	if err != nil {
		g.remove(m)
		return err
	}
	g.mu.Lock()
	over := g.closed
	if !over {
		g.members = append(g.members, m)
	}
	g.mu.Unlock()
	if over {
		return errors.Join(errRunEnded, g.leave(m))
	}
	return nil
}

// joinWithRetry retries join until the run ends, because a broker may be down during the load.
func (g *consumerGroup) joinWithRetry(ctx context.Context) (*member, error) {
	m, err := g.join(ctx)
	for err != nil && g.e.waitUntil(g.e.elapsed()+time.Second) {
		m, err = g.join(ctx)
	}
	return m, err
}

// newNextMember creates the next member. The replacement of a slow member is slow too.
func (g *consumerGroup) newNextMember() *member {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := newMember(g, g.started)
	m.together = g.initialMembers
	g.started++
	if g.slow < g.spec.Slow.Members {
		g.slow++
		m.slowdown = g.spec.Slow.Factor
	}
	return m
}

func (g *consumerGroup) remove(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = slices.DeleteFunc(g.members, func(o *member) bool { return o == m })
	if m.slowdown > 1 {
		g.slow--
	}
}

var errRunEnded = i18n.CodedErrorf("member.notJoined", "the run ended before the member had joined")

// sharedConfig returns the part of the configuration that all members share.
func (g *consumerGroup) sharedConfig() driver.ConsumerConfig {
	c := g.spec
	cfg := driver.ConsumerConfig{
		Group: g.e.names.of(c.Name), Topic: g.topics.name, TopicCount: g.topics.count, Tags: c.Tags, SQL: c.SQL,
		Mode: modes[c.Mode], Broadcast: c.Broadcast, FromLast: c.FromLast, Threads: max(1, c.Threads),
		PullBatch: c.PullBatch, MaxReconsume: c.MaxReconsume, Invisible: c.Invisible,
	}
	if g.isGuarded() {
		cfg.Tags, cfg.FromLast = "*", false
	}
	return cfg
}

func (g *consumerGroup) config(m *member) driver.ConsumerConfig {
	cfg := g.sharedConfig()
	cfg.Instance, cfg.Handle, cfg.Stagger, cfg.Together = m.name, m.handle, m.stagger, m.together
	if g.isGuarded() {
		cfg.Handle, cfg.MayDecline = m.handleGuarded, true
	}
	if g.spec.Reply.Kind != "" {
		cfg.Reply = m.reply
	}
	return cfg
}

var modes = map[workloads.Mode]driver.Mode{
	workloads.Push: driver.Push, workloads.Orderly: driver.Orderly, workloads.Pull: driver.Pull, workloads.Pop: driver.Pop,
}

// leave closes a member, which commits its offsets.
func (g *consumerGroup) leave(m *member) error {
	g.remove(m)
	ctx, cancel := context.WithTimeout(context.Background(), g.e.scaled(closeTimeout)+g.e.pollLinger())
	defer cancel()
	hurry := time.AfterFunc(processingGrace, m.cancelProcessing)
	defer hurry.Stop()
	defer m.cancelProcessing() // stop waiting for its queues
	if err := m.consumer.Close(ctx); err != nil {
		return i18n.Errorf("closing consumer %s: %w", m.name, err)
	}
	return nil
}

// awaitReady waits until members own their queues. During the load a broker may be down, and clients then take
// up to a minute to find the new master.
func awaitReady(ctx context.Context, members []*member) error {
	if len(members) == 0 {
		return nil
	}
	g, limit := members[0].g, members[0].g.e.scaled(readyTimeout)
	if g.e.coordinates() {
		return g.e.awaitRemoteMembers(ctx, members)
	}
	if g.spec.Mode == workloads.Orderly || !g.e.start.IsZero() {
		limit = max(limit, slowReadyTimeout)
	}
	var rejected <-chan struct{} // nil during the load, when a fault may cause temporary rejections
	if g.e.start.IsZero() {
		rejected = g.e.clientErrors.persistent
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for _, m := range members {
		select {
		case <-m.consumer.Ready():
		case <-m.leaving:
		case <-rejected:
			return m.g.e.clientErrors.blocked
		case <-timeout.C:
			err := i18n.Errorf("consumer %s was assigned no queues within %s: "+
				"is the broker reachable under the address it registered?", m.name, limit)
			for _, k := range m.g.e.clientErrors.kindsSince(m.g.e.clock.Now().Add(-limit)) {
				err = i18n.Errorf("%w; %s", err, k.note())
			}
			return err
		case <-ctx.Done():
			return i18n.Errorf("waiting for consumers: %w", context.Cause(ctx))
		}
	}
	return nil
}

// expectRedelivery tells the ledger about a rebalance.
func (g *consumerGroup) expectRedelivery() {
	now := g.e.clock.Now()
	g.hiddenUntil.Store(now.Add(g.e.cfg.invisibleTime(g.spec)).UnixNano())
	g.e.ledger.ExpectRedelivery(g.index, now)
}

// churn makes one member leave every Period and another join after For, until the load ends. It returns when
// the last replacement has joined.
func (g *consumerGroup) churn(ctx context.Context) {
	var doing sync.WaitGroup
	defer doing.Wait()
	every := g.spec.Churn
	isDue := func(at time.Duration) bool { // the load may end early
		return at < g.e.loadEnd() && g.e.waitUntil(at) && at < g.e.loadEnd()
	}
	g.e.awaitLayout(g.e.firstMeasured())
	replace := func() (i18n.Message, error) { return g.replace(ctx, every.For) }
	for at := g.e.measuredFrom() + g.firstChurn; isDue(at); at += every.Period {
		doing.Go(func() { g.e.runEvent(at, results.Event{What: "churn", Group: g.spec.Name}, replace) })
	}
}

// replace is replaceOldest, followed by the wait for the new member's queues.
func (g *consumerGroup) replace(ctx context.Context, d time.Duration) (i18n.Message, error) {
	text, joined, err := g.replaceOldest(ctx, d)
	return g.awaitJoined(ctx, text, joined, err)
}

// replaceOldest closes the oldest member and starts another after d. joined is nil if the group was resized
// meanwhile and needs no replacement.
func (g *consumerGroup) replaceOldest(ctx context.Context, d time.Duration) (text i18n.Message, joined []*member, err error) {
	m, left := g.removeOldest()
	if m == nil {
		return i18n.Coded("churn.empty", "there was no member to leave"), nil, nil
	}
	if !g.e.waitUntil(g.e.elapsed() + d) {
		return i18n.Coded("churn.runEnded", "%s left; the run ended before another member joined", m.name), nil, nil
	}
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	if g.size() >= g.want {
		return i18n.Coded("churn.resized", "%s left; no replacement was needed, because the group was resized", m.name), nil, nil
	}
	g.expectRedelivery()
	n, err := g.joinWithRetry(ctx)
	if err != nil {
		return i18n.Coded("churn.left", "%s left", m.name), nil, err
	}
	return i18n.Coded("churn.replaced", "%s left, and %s joined %s later", m.name, n.name, d).
		And(g.describeCommitFailure(m, left)), []*member{n}, nil
}

// removeOldest closes the oldest member and returns it, nil if there is none. After an error the
// member is gone as well, but may not have committed.
func (g *consumerGroup) removeOldest() (m *member, err error) {
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	g.mu.Lock()
	if len(g.members) > 0 {
		m = g.members[0]
	}
	g.mu.Unlock()
	if m == nil {
		return nil, nil
	}
	g.expectRedelivery()
	return m, g.leave(m)
}

// close closes all members, at most until ctx ends.
func (g *consumerGroup) close(ctx context.Context) {
	g.mu.Lock()
	g.closed = true
	members := slices.Clone(g.members)
	g.mu.Unlock()
	if g.e.coordinates() { // stopGenerators has closed them
		return
	}
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() {
			hurry := time.AfterFunc(processingGrace, m.cancelProcessing)
			defer hurry.Stop()
			g.e.logClose("consumer", m.name, m.consumer.Close(ctx))
		})
	}
	wg.Wait()
}
