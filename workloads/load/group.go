package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/random"
)

// consumerGroup is one consumer group of the run, with its running members.
type consumerGroup struct {
	e     *engine
	index int // of the plan
	spec  *workloads.Consumer

	firstPause, firstChurn time.Duration // after the warm-up

	pausedUntil   atomic.Int64 // no message is taken before this time, ns since 1970
	firstReplayAt atomic.Int64 // when a rewind first brought a message again, ns since 1970; 0: not yet

	initialMembers int // members that begin together

	changeMu sync.Mutex // held while members come or go, one change at a time
	mu       sync.Mutex
	members  []*member
	started  int  // members ever started
	slow     int  // members that are slow
	closed   bool // the run is over: no member joins any more
	want     int  // members in all generators together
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
	return &consumerGroup{e: e, index: index, spec: c, firstPause: firstOccurrence(c.Pause, pausing), firstChurn: firstOccurrence(c.Churn, churning)}
}

// firstOccurrence returns when the i-th of the groups with a periodic action first takes it: after
// one period for the first group, and staggered within that period for the others.
func firstOccurrence(every workloads.Every, i int) time.Duration {
	return every.Period - time.Duration(random.Stagger(i)*float64(every.Period))
}

// membersAtStart is how many members the group has before anything is sent. An event at the very
// start of the run decides it, if there is one.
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

// start starts the first members, all at once. If one orderly member came before the
// others, it would lock all queues, and could keep them for a minute.
func (g *consumerGroup) start(ctx context.Context) error {
	g.initialMembers = g.membersAtStart()
	g.want = g.initialMembers
	defer func() { g.initialMembers = 0 }()
	n := g.e.shardShare(g.initialMembers)
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { _, errs[i] = g.join(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// setMembers starts or closes members until all generators together have n. It returns when new
// members own their queues or have left again, with a text that says what changed.
func (g *consumerGroup) setMembers(ctx context.Context, n int) (string, error) {
	text, joined, err := g.resize(ctx, n)
	if err == nil {
		err = awaitReady(ctx, joined)
	}
	if err != nil && isClosed(g.e.stopLoad) {
		return text + "; the run ended before all had queues", nil
	}
	return text, err
}

// resize starts or closes members, and returns the new ones without waiting for their
// queues: the official client may take a minute to hand over a queue, and the next change
// must not be late.
func (g *consumerGroup) resize(ctx context.Context, n int) (text string, joined []*member, err error) {
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	have := g.size()
	want := g.e.shardShare(n)
	for range max(1, n-g.want, g.want-n) { // queues change hands whenever a member comes or goes
		g.expectRedelivery()
	}
	g.want = n
	uncommitted := ""
	for g.size() > want {
		g.mu.Lock()
		m := g.members[len(g.members)-1]
		g.mu.Unlock()
		uncommitted += g.describeCommitFailure(m, g.leave(m))
	}
	for range want - g.size() {
		m, err := g.joinWithRetry(ctx)
		if err != nil {
			return fmt.Sprintf("%d now, %d before", g.size(), have), nil, err
		}
		joined = append(joined, m)
	}
	return fmt.Sprintf("%d now, %d before", g.size(), have) + uncommitted, joined, nil
}

// describeCommitFailure says that a member which has left could not commit; err is why, or nil.
func (g *consumerGroup) describeCommitFailure(m *member, err error) string {
	if err == nil {
		return ""
	}
	g.e.log.Warn("a member left without committing", "member", m.name, "error", err)
	return "; " + m.name + " could not commit where it was"
}

// join starts one member, without waiting until it owns queues.
func (g *consumerGroup) join(ctx context.Context) (*member, error) {
	m := g.newNextMember()
	consumer, err := g.e.cfg.Driver.NewConsumer(ctx, g.config(m))
	if err != nil {
		g.remove(m)
		return nil, fmt.Errorf("starting consumer %s: %w", m.name, err)
	}
	m.consumer = consumer
	g.mu.Lock()
	over := g.closed
	if !over {
		g.members = append(g.members, m)
	}
	g.mu.Unlock()
	if over {
		return nil, errors.Join(errRunEnded, g.leave(m))
	}
	return m, nil
}

// joinWithRetry is join during the load, when the broker may be away: it tries again until the run is
// over.
func (g *consumerGroup) joinWithRetry(ctx context.Context) (*member, error) {
	m, err := g.join(ctx)
	for err != nil && g.e.waitUntil(g.e.elapsed()+time.Second) {
		m, err = g.join(ctx)
	}
	return m, err
}

// newNextMember makes the next member. It is slow if the group lacks a slow one: whoever takes the
// place of a slow member is as slow.
func (g *consumerGroup) newNextMember() *member {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := newMember(g, g.started)
	g.started++
	if g.slow < g.e.shardShare(g.spec.Slow.Members) {
		g.slow++
		m.slowdown = g.spec.Slow.Factor
	}
	return m
}

// remove takes a member out of the group.
func (g *consumerGroup) remove(m *member) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = slices.DeleteFunc(g.members, func(o *member) bool { return o == m })
	if m.slowdown > 1 {
		g.slow--
	}
}

// errRunEnded says that the run ended before a member had joined.
var errRunEnded = errors.New("the run ended before the member had joined")

func (g *consumerGroup) config(m *member) driver.ConsumerConfig {
	c := g.spec
	cfg := driver.ConsumerConfig{
		Group: g.e.names.of(c.Name), Instance: m.name, Topic: g.e.names.of(c.Topic), Tags: c.Tags, SQL: c.SQL,
		Mode: modes[c.Mode], Together: g.initialMembers, Broadcast: c.Broadcast, FromLast: c.FromLast, Threads: max(1, c.Threads),
		PullBatch: c.PullBatch, MaxReconsume: c.MaxReconsume, Invisible: c.Invisible, Handle: m.handle,
		Stagger: m.stagger,
	}
	if c.Reply.Kind != "" {
		cfg.Reply = m.reply
	}
	return cfg
}

var modes = map[workloads.Mode]driver.Mode{
	workloads.Push: driver.Push, workloads.Orderly: driver.Orderly, workloads.Pull: driver.Pull, workloads.Pop: driver.Pop,
}

// leave closes a member, which commits what it has done.
func (g *consumerGroup) leave(m *member) error {
	g.remove(m)
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	hurry := time.AfterFunc(processingGrace, m.cancelProcessing)
	defer hurry.Stop()
	defer m.cancelProcessing() // stop waiting for its queues
	if err := m.consumer.Close(ctx); err != nil {
		return fmt.Errorf("closing consumer %s: %w", m.name, err)
	}
	return nil
}

// awaitReady returns when members own their queues. During the load a broker may be away, and
// clients then take up to a minute to find its successor.
func awaitReady(ctx context.Context, members []*member) error {
	patience := readyTimeout
	if len(members) > 0 && (members[0].g.spec.Mode == workloads.Orderly || !members[0].g.e.start.IsZero()) {
		patience = slowReadyTimeout
	}
	var refused <-chan struct{} // during the load a refusal may be due to a fault, and pass
	if len(members) > 0 && members[0].g.e.start.IsZero() {
		refused = members[0].g.e.clientErrors.persistent
	}
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	for _, m := range members {
		select {
		case <-m.consumer.Ready():
		case <-m.leaving:
		case <-refused:
			return m.g.e.clientErrors.firstBlocking()
		case <-timeout.C:
			err := fmt.Errorf("consumer %s was assigned no queues within %s: is the broker reachable under the address it registered?", m.name, patience)
			for _, k := range m.g.e.clientErrors.matching(func(k *errorKind) bool { return m.g.e.clock.Since(k.last) < patience }) {
				err = fmt.Errorf("%w; %s", err, k.note())
			}
			return err
		case <-ctx.Done():
			return fmt.Errorf("waiting for consumers: %w", context.Cause(ctx))
		}
	}
	return nil
}

// expectRedelivery tells the ledger that members of the group come or go, so that messages
// may be delivered twice. Each generator calls it, also for members of the others.
func (g *consumerGroup) expectRedelivery() { g.e.ledger.ExpectRedelivery(g.index, g.e.clock.Now()) }

// churn makes one member leave every Period, and another come after For, until the load is
// over. Several generators take turns. Events of the plan do not wait for churn. It returns
// when the last member is back.
func (g *consumerGroup) churn(ctx context.Context) {
	var doing sync.WaitGroup
	defer doing.Wait()
	every := g.spec.Churn
	for k, at := 0, g.e.measuredFrom()+g.firstChurn; at < g.e.loadEnd() && g.e.waitUntil(at); k, at = k+1, at+every.Period {
		if k%g.e.shards() == g.e.cfg.Shard.Index {
			doing.Go(func() {
				g.e.runEvent(at, results.Event{What: "churn", Group: g.spec.Name}, func() (string, error) { return g.replace(ctx, every.For) })
			})
			continue
		}
		g.expectRedelivery()
		doing.Go(func() {
			g.e.waitUntil(at + every.For)
			g.expectRedelivery()
		})
	}
}

// replace closes the oldest member, and starts another after d.
func (g *consumerGroup) replace(ctx context.Context, d time.Duration) (string, error) {
	text, n, err := g.replaceOldest(ctx, d)
	if err == nil && n != nil {
		err = awaitReady(ctx, []*member{n})
	}
	if err != nil && isClosed(g.e.stopLoad) {
		return text + "; the run ended before another had queues", nil
	}
	return text, err
}

// replaceOldest closes the oldest member and starts another after d. It returns the new member,
// without waiting for its queues, or nil if there is none: the group may have changed
// meanwhile, so that no member is missing.
func (g *consumerGroup) replaceOldest(ctx context.Context, d time.Duration) (text string, joined *member, err error) {
	m, left := g.removeOldest()
	if m == nil {
		return "there was no member to leave", nil, nil
	}
	if !g.e.waitUntil(g.e.elapsed() + d) {
		return m.name + " left; the run ended before another came", nil, nil
	}
	g.changeMu.Lock()
	defer g.changeMu.Unlock()
	if g.size() >= g.e.shardShare(g.want) {
		return m.name + " left; no other had to join, because the group was changed meanwhile", nil, nil
	}
	g.expectRedelivery()
	n, err := g.joinWithRetry(ctx)
	if err != nil {
		return m.name + " left", nil, err
	}
	return fmt.Sprintf("%s left, %s came %s later", m.name, n.name, d) + g.describeCommitFailure(m, left), n, nil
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
