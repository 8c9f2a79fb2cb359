package drive

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/resources"
)

const (
	// MaxChecks bounds how many checks before the load run concurrently.
	MaxChecks = 16
	// SetupPollInterval is the pause between two looks at something that the set-up waits for.
	SetupPollInterval = 100 * time.Millisecond
)

// ConsumerGroups has the consumer groups of a run, in the order of the plan.
type ConsumerGroups []*ConsumerGroup

func (groups ConsumerGroups) byName(name string) *ConsumerGroup {
	i := slices.IndexFunc(groups, func(g *ConsumerGroup) bool { return g.Spec.Name == name })
	return groups[i] // the plan was checked
}

// Each calls f concurrently for the groups, and returns the first error.
func (groups ConsumerGroups) Each(f func(*ConsumerGroup) error) error {
	var all errgroup.Group
	all.SetLimit(MaxChecks)
	for _, g := range groups {
		all.Go(func() error { return f(g) })
	}
	return all.Wait()
}

// StartMembers starts the initial members of all groups, and waits until they own their queues.
func (groups ConsumerGroups) StartMembers(ctx context.Context) error {
	starts, startCtx := errgroup.WithContext(ctx)
	if len(groups) > 0 && !groups[0].layout.SpreadsClients() { // otherwise the groups share one interval
		starts.SetLimit(1)
	}

	for _, g := range groups {
		starts.Go(func() error { return g.StartInitialMembers(startCtx) })
	}
	if err := starts.Wait(); err != nil {
		return err
	}

	// The waiting comes after all starts, so that the groups rebalance at the same time.
	for _, g := range groups {
		if err := g.awaitReady(ctx, g.members); err != nil {
			return err
		}
	}

	return nil
}

// ConsumerGroup decides which members a consumer group has, and in which generators they run.
type ConsumerGroup struct {
	layout     *layout.Layout
	clock      *clock.Run
	log        *slog.Logger
	positions  driver.PositionReader // may be nil
	rewinder   driver.Rewinder       // may be nil
	protocol   driver.Explainer
	generators collect.Fleet
	collector  *collect.Collector

	// These fields describe the group, and never change.
	Index    int // in the plan
	Spec     *workloads.Consumer
	Resource resources.Resource
	Topics   *layout.TopicSet

	replay *replay // the rewind being followed, or nil; guarded by the collector's lock

	changing collect.Lock // serializes membership changes and rewinds
	want     int          // number of members that the group should have

	mu      sync.Mutex
	members []*member // the oldest first
	started int       // members ever started
	slow    int       // number of slow members
}

// NewConsumerGroup returns the group with an index in the plan, without members. positions and rewinder may be nil.
func NewConsumerGroup(
	index int,
	l *layout.Layout,
	clk *clock.Run,
	log *slog.Logger,
	positions driver.PositionReader,
	rewinder driver.Rewinder,
	protocol driver.Explainer,
	generators collect.Fleet,
	collector *collect.Collector,
) *ConsumerGroup {
	spec := &l.Plan.Consumers[index]
	return &ConsumerGroup{
		layout:     l,
		clock:      clk,
		log:        log,
		positions:  positions,
		rewinder:   rewinder,
		protocol:   protocol,
		generators: generators,
		collector:  collector,
		Index:      index,
		Spec:       spec,
		Resource:   l.Resources.Find(resources.ConsumerGroup, spec.Name),
		Topics:     l.Topics[spec.Topic],
		changing:   collect.NewLock(),
	}
}

// member is a consumer that runs in a generator.
type member struct {
	generator.Member
	name string
	host *collect.Link
}

// Name returns the name of the group on the target.
func (g *ConsumerGroup) Name() string { return g.Resource.Name }

// Config returns the part of the configuration that all members share.
func (g *ConsumerGroup) Config() driver.ConsumerConfig {
	return g.layout.ConsumerConfig(g.Spec, g.IsGuarded())
}

// Pops reports whether the members consume with POP.
func (g *ConsumerGroup) Pops() bool { return g.layout.Pops(g.Spec) }

// CanFetchPositions reports whether FetchPositions may be called.
func (g *ConsumerGroup) CanFetchPositions() bool { return g.positions != nil }

// Members returns the current members, the oldest first.
func (g *ConsumerGroup) Members() (all []generator.Member) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for _, m := range g.members {
		all = append(all, m.Member)
	}
	return all
}

// Size returns the current number of members.
func (g *ConsumerGroup) Size() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.members)
}

// SkipToEnd resets a group that begins at the end of its topic. The client's own setting is not enough, because the
// effect of that setting depends on the age of the topic. isNew says that the run has created the group.
func (g *ConsumerGroup) SkipToEnd(ctx context.Context, isNew bool) error {
	if g.rewinder == nil {
		return nil // rely on ConsumerConfig.FromLast
	}

	// A proxy starts a new group at the end offset at the time of the group's first pop, which would skip what was
	// sent before members joined.
	popsLate := isNew && g.layout.AlwaysPops && g.layout.MembersAtStart(g.Spec) == 0
	needsReset := g.Spec.FromLast || popsLate
	if !needsReset || g.Spec.Broadcast {
		return nil
	}

	if _, err := g.resetOffsets(ctx, driver.Place{Offset: -1}, false); err != nil {
		return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.Spec.Name, err)
	}
	return nil
}

// StartInitialMembers starts the initial members concurrently, each after its layout.Layout.StartOffset. They know of each
// other, because an orderly member that took its queues before the others came could hold all locks for a minute.
func (g *ConsumerGroup) StartInitialMembers(ctx context.Context) error {
	g.want = g.layout.MembersAtStart(g.Spec)
	began := time.Now()

	starts, ctx := errgroup.WithContext(ctx)
	for i := range g.want {
		offset := g.layout.StartOffset(i, g.want)
		m := g.newMember()
		m.Together = g.want
		m.OthersWithin = g.layout.StartOffset(g.want-1, g.want) - offset

		starts.Go(func() error {
			if err := clock.AwaitOffset(ctx, began, offset); err != nil {
				return err
			}
			return g.joinMember(ctx, m)
		})
	}
	return starts.Wait()
}

// setMembers resizes the group to n members, waits until the new members own their queues, and describes the change.
func (g *ConsumerGroup) setMembers(ctx context.Context, n int) (i18n.Message, error) {
	text, joined, err := g.resizeTo(ctx, n)
	return g.awaitJoined(ctx, text, joined, err)
}

// awaitJoined completes a membership change by waiting until the new members own their queues. text and err are the
// result of the change so far. If the run ends first, awaitJoined returns no error.
func (g *ConsumerGroup) awaitJoined(ctx context.Context, text i18n.Message, joined []*member, err error) (i18n.Message, error) {
	if err == nil {
		err = g.awaitReady(ctx, joined)
	}
	g.collector.View(func(a *accounting.Aggregator) { a.EndStart(g.Index) })

	if err != nil && g.clock.IsStopped() {
		return text.And(i18n.Coded("members.unassigned", "the run ended before the new members had queues")), nil
	}
	return text, err
}

// resizeTo starts or closes members. It returns the new members without waiting for their queues, because client-go
// may take a minute to reassign a queue and the next change must not be late.
func (g *ConsumerGroup) resizeTo(ctx context.Context, n int) (text i18n.Message, joined []*member, err error) {
	g.changing.Lock()
	defer g.changing.Unlock()

	before := g.Size()
	if n >= before {
		g.announceSize(n)
	}

	g.want = n
	var uncommitted i18n.Message
	for g.Size() > n {
		g.announceSize(g.Size() - 1) // the other members keep consuming until they are closed

		g.mu.Lock()
		newest := g.members[len(g.members)-1]
		g.mu.Unlock()

		leaveErr := g.closeMember(newest)
		uncommitted = uncommitted.And(g.describeCommitFailure(newest, leaveErr))
	}

	for range n - g.Size() {
		m, err := g.startMemberWithRetry(ctx)
		if err != nil {
			return i18n.Coded("members.resized", "%d {member|members} now, %d before", g.Size(), before), nil, err
		}
		joined = append(joined, m)
	}

	return i18n.Coded("members.resized", "%d {member|members} now, %d before", g.Size(), before).And(uncommitted), joined, nil
}

// announceSize tells the accounting that members are about to join or leave.
func (g *ConsumerGroup) announceSize(n int) {
	g.collector.RecordAfterRound(func(a *accounting.Aggregator) { a.Resize(g.Index, n) })
}

func (g *ConsumerGroup) describeCommitFailure(m *member, err error) i18n.Message {
	if err == nil {
		return i18n.Message{}
	}
	g.log.Warn("a member left without committing", "member", m.name, "error", err)
	return i18n.Coded("member.uncommitted", "%s could not commit its offsets", m.name)
}

var errRunEnded = i18n.CodedErrorf("member.notJoined", "the run ended before the member had joined")

// StartMember starts one more member, without waiting until it owns queues.
func (g *ConsumerGroup) StartMember(ctx context.Context) (*member, error) {
	m := g.newMember()
	if err := g.joinMember(ctx, m); err != nil {
		return nil, err
	}
	return m, nil
}

// joinMember starts a member in its generator, and adds it to the group.
func (g *ConsumerGroup) joinMember(ctx context.Context, m *member) error {
	if err := m.host.AnnotateError(m.host.Join(ctx, m.Member)); err != nil {
		g.forgetMember(m)
		if g.clock.IsStopped() {
			err = errRunEnded
		}
		return i18n.Errorf("starting consumer %s: %w", m.name, err)
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.members = append(g.members, m)
	slices.SortFunc(g.members, func(a, b *member) int { return a.Number - b.Number })
	return nil
}

// startMemberWithRetry retries StartMember until the run ends, because a broker may be down during the load.
func (g *ConsumerGroup) startMemberWithRetry(ctx context.Context) (*member, error) {
	m, err := g.StartMember(ctx)
	for err != nil && g.clock.WaitUntil(g.clock.Elapsed()+time.Second) {
		m, err = g.StartMember(ctx)
	}
	return m, err
}

// newMember describes the next member. The members of all groups are spread round-robin over the generators, and the
// replacement of a slow member is slow too.
func (g *ConsumerGroup) newMember() *member {
	g.mu.Lock()
	defer g.mu.Unlock()

	position := g.started
	for _, earlier := range g.layout.Plan.Consumers[:g.Index] {
		position += earlier.Members
	}

	m := &member{name: g.layout.MemberName(g.Spec, g.started), host: g.generators[position%len(g.generators)]}
	m.Group = g.Index
	m.Number = g.started
	m.Slowdown = 1
	g.started++

	if g.slow < g.Spec.Slow.Members {
		g.slow++
		m.Slowdown = g.Spec.Slow.Factor
	}

	return m
}

func (g *ConsumerGroup) forgetMember(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = slices.DeleteFunc(g.members, func(o *member) bool { return o == m })
	if m.Slowdown > 1 {
		g.slow--
	}
}

// closeMember closes a member, which commits its offsets. A generator that has stopped closes its members itself.
func (g *ConsumerGroup) closeMember(m *member) error {
	g.forgetMember(m)

	if err := m.host.Leave(context.Background(), m.MemberID); !errors.Is(err, generator.ErrStopped) {
		return m.host.AnnotateError(err)
	}
	return nil
}

// awaitReady waits until members own their queues. The returned error includes the errors that clients had during
// the wait.
func (g *ConsumerGroup) awaitReady(ctx context.Context, members []*member) error {
	began := g.clock.Now()
	err := g.generators.Each(func(host *collect.Link) error {
		var own []generator.MemberID
		for _, m := range members {
			if m.host == host {
				own = append(own, m.MemberID)
			}
		}

		if len(own) == 0 {
			return nil
		}
		return host.AwaitReady(ctx, own)
	})
	if err != nil && ctx.Err() == nil {
		for _, clientErr := range accounting.ClientErrors(&g.collector.Errors, g.protocol) {
			if clientErr.Until.After(began) {
				err = i18n.Errorf("%w; %s", err, judge.DescribeErrors(&clientErr))
			}
		}
	}

	return err
}

// replaceMember calls replaceOldest, and then waits until the new member owns its queues.
func (g *ConsumerGroup) replaceMember(ctx context.Context, away time.Duration) (i18n.Message, error) {
	text, joined, err := g.replaceOldest(ctx, away)
	return g.awaitJoined(ctx, text, joined, err)
}

// replaceOldest closes the oldest member and starts another after the time away. joined is nil if the group was
// resized meanwhile and needs no replacement.
func (g *ConsumerGroup) replaceOldest(
	ctx context.Context, away time.Duration,
) (text i18n.Message, joined []*member, err error) {
	m, leaveErr := g.RemoveOldest()
	if m == nil {
		return i18n.Coded("churn.empty", "there was no member to leave"), nil, nil
	}
	if !g.clock.WaitUntil(g.clock.Elapsed() + away) {
		return i18n.Coded("churn.runEnded", "%s left; the run ended before another member joined", m.name), nil, nil
	}

	g.changing.Lock()
	defer g.changing.Unlock()

	if g.Size() >= g.want {
		return i18n.Coded("churn.resized", "%s left; no replacement was needed, because the group was resized", m.name), nil, nil
	}

	g.announceSize(g.Size() + 1)
	replacement, err := g.startMemberWithRetry(ctx)
	if err != nil {
		return i18n.Coded("churn.left", "%s left", m.name), nil, err
	}

	return i18n.Coded("churn.replaced", "%s left, and %s joined %s later", m.name, replacement.name, away).
		And(g.describeCommitFailure(m, leaveErr)), []*member{replacement}, nil
}

// RemoveOldest closes and returns the oldest member, or nil if the group is empty. After an error the member is
// removed too, but may not have committed.
func (g *ConsumerGroup) RemoveOldest() (m *member, err error) {
	g.changing.Lock()
	defer g.changing.Unlock()

	g.mu.Lock()
	if len(g.members) > 0 {
		m = g.members[0]
	}
	g.mu.Unlock()

	if m == nil {
		return nil, nil
	}

	g.announceSize(g.Size() - 1)
	return m, g.closeMember(m)
}
