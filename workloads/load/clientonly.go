package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// ClientOnly configures a run on topics and groups that exist already, and that others may use.
//
// A group gives each message to one member, so whatever the run consumes is lost to the group's other users. The run
// therefore joins a group only if it has no members and no backlog, and ends when others join. If the Admin is no
// driver.GroupClient, the members join, and a message that arrives before the load shows the backlog.
type ClientOnly struct {
	AllowMembers bool // consume beside other members; what they received is unknown, so nothing counts as lost
	AllowBacklog bool // consume the backlog before the load, as foreign messages
}

// ErrGroupInUse is wrapped by the error of a client-only run that would take messages from others.
var ErrGroupInUse = i18n.Errorf("rmqbench would take messages that are meant for others")

// FoundGroupInUse reports whether a client-only run was stopped so as not to take messages from others.
func FoundGroupInUse(run *results.Run) bool {
	code := run.Verdict.Cause().Code
	return code == "group.joined" || code == backlogCode
}

const (
	backlogCode = "group.backlog"

	// memberLinger is how long a broker may still list the members of an earlier run.
	memberLinger   = 3 * time.Second
	memberInterval = time.Second // between checks for other members
	// backlogIdle is how long consumers must have received nothing for their backlog to count as consumed.
	backlogIdle    = time.Second
	backlogTimeout = 2 * time.Minute
	maxLeftovers   = 10_000 // the longest backlog that is searched for the messages of earlier runs
)

// groupSharing is what a client-only run knows about the other users of a group.
type groupSharing struct {
	backlog  int64        // messages that its first members will get before those of the run
	received atomic.Int64 // deliveries of messages that were stored before the run
	refused  atomic.Bool  // a message arrived that the run must not take
	others   []string     // the other members, when they were last listed
	shared   atomic.Bool  // it had other members at some time
	lists    int          // how often the members were listed while the run had some
	ownSeen  bool         // one of these lists had a member of the run
}

// eachGroup calls f concurrently for the consumer groups, and returns the first error.
func (e *engine) eachGroup(f func(*consumerGroup) error) error {
	var all errgroup.Group
	all.SetLimit(maxChecks)
	for _, g := range e.groups {
		all.Go(func() error { return f(g) })
	}
	return all.Wait()
}

// seesGroups reports whether the run has checked the members and backlogs of its groups at the brokers.
func (e *engine) seesGroups() bool { return e.admin.groups != nil || e.coordinatorSeesGroups }

func (g *consumerGroup) name() string { return g.e.names.of(g.spec.Name) }

// runMark is the end of the names of all members of the run, in every generator.
func (e *engine) runMark() string { return fmt.Sprintf("-%08x", uint32(e.runID)) }

// listMembers returns the members that do not belong to the run, and whether any does.
func (g *consumerGroup) listMembers(ctx context.Context) (others []string, ownListed bool, err error) {
	all, err := g.e.admin.groups.Members(ctx, g.name(), g.topics.names[0])
	n := len(all)
	others = slices.DeleteFunc(all, func(id string) bool { return strings.Contains(id, g.e.runMark()) })
	return others, len(others) < n, err
}

// checkMembers refuses groups with other members. It comes before any pull, which could disturb them.
func (e *engine) checkMembers(ctx context.Context) error {
	if e.admin.groups == nil {
		return nil
	}
	return e.eachGroup(func(g *consumerGroup) error {
		for deadline := time.Now().Add(memberLinger); ; {
			others, _, err := g.listMembers(ctx)
			switch {
			case err != nil:
				return i18n.Errorf("consumer group %s cannot use topic %s: %w", g.name(), g.topics.names[0], err)
			case len(others) == 0:
				return nil
			case time.Now().Before(deadline) && sleep(setupPollInterval, ctx.Done()):
				continue
			case !e.cfg.ClientOnly.AllowMembers:
				return i18n.Errorf("consumer group %s has other members (%d, such as %s): %w", g.name(), len(others),
					others[0], ErrGroupInUse)
			}
			g.sharing.others = others
			g.sharing.shared.Store(true)
			return nil
		}
	})
}

// watchMembers notices members that join or leave during the load, until ctx ends.
func (g *consumerGroup) watchMembers(ctx context.Context) {
	for sleep(memberInterval, ctx.Done()) {
		g.updateMembers(ctx)
	}
}

// updateMembers lists the other members, and ends the run if they are not allowed. A list without a member of the
// run proves nothing, because some clients choose their own IDs. After an error the next list will do.
func (g *consumerGroup) updateMembers(ctx context.Context) {
	others, ownListed, err := g.listMembers(ctx)
	if err == nil && g.size() > 0 {
		g.sharing.lists, g.sharing.ownSeen = g.sharing.lists+1, g.sharing.ownSeen || ownListed
	}
	if err != nil || !ownListed || slices.Equal(others, g.sharing.others) {
		return
	}
	g.sharing.others = others
	g.sharing.shared.Store(true)
	g.expectRedelivery()
	if len(others) > 0 && !g.e.cfg.ClientOnly.AllowMembers {
		g.e.abort(results.Msg("group.joined", "the run was stopped because %s joined consumer group %s, and would have lost "+
			"messages to it; the results up to then are kept", others[0], g.name()))
	}
}

// subscribedTopics returns the topics from which the members of a group get messages. The retry topic may not exist.
func (g *consumerGroup) subscribedTopics() []string {
	all := g.topics.names
	if g.spec.Broadcast || g.e.cfg.pops(g.spec) {
		return all
	}
	return append(slices.Clip(all), g.e.admin.groups.RetryTopic(g.name()))
}

// checkBacklogs refuses groups with a backlog. Only if none is refused, it moves the new groups that begin at the end
// there, for the reason given at skipToEnd.
func (e *engine) checkBacklogs(ctx context.Context) error {
	if e.admin.groups == nil {
		return nil
	}
	ends := make([]map[string]map[driver.Queue]int64, len(e.groups))
	err := e.eachGroup(func(g *consumerGroup) (err error) {
		if g.sharing.backlog, ends[g.index], err = g.findBacklog(ctx); err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.name(), err)
		}
		if g.sharing.backlog > 0 && !g.spec.Broadcast && !e.cfg.ClientOnly.AllowBacklog {
			return i18n.Errorf("consumer group %s has a backlog of %d messages: %w", g.name(), g.sharing.backlog, ErrGroupInUse)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return e.eachGroup(func(g *consumerGroup) error {
		for topic, offsets := range ends[g.index] {
			if err := e.admin.groups.Commit(ctx, g.name(), topic, offsets); err != nil {
				return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.name(), err)
			}
		}
		return nil
	})
}

// findBacklog returns how many stored messages the group will get. ends has the end of each queue of the topics in
// which the group is new and is to begin there.
func (g *consumerGroup) findBacklog(ctx context.Context) (backlog int64, ends map[string]map[driver.Queue]int64, err error) {
	if g.spec.Broadcast && g.spec.FromLast {
		return 0, nil, nil
	}
	ends = map[string]map[driver.Queue]int64{}
	for _, topic := range g.subscribedTopics() {
		positions, err := g.e.admin.groups.Positions(ctx, g.name(), topic)
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return 0, nil, err
		}
		lag, end, isNew := int64(0), map[driver.Queue]int64{}, true
		for q, p := range positions {
			if g.spec.Broadcast { // its members keep their own offsets
				p.Committed = -1
			}
			lag, end[q], isNew = lag+p.Lag(), p.Max, isNew && p.Committed < 0
		}
		if isNew && g.spec.FromLast && topic != g.e.admin.groups.RetryTopic(g.name()) {
			ends[topic] = end
			continue
		}
		backlog += lag
		if lag == 0 || lag > maxLeftovers || g.spec.Broadcast || g.spec.Tags == "" || g.spec.Tags == "*" {
			continue
		}
		// A run over gRPC cannot commit past its last messages if the group's tags exclude them. They are no backlog.
		tags := strings.Split(g.spec.Tags, " || ")
		if err := g.e.admin.groups.Uncommitted(ctx, g.name(), topic, func(r *driver.Received) {
			if _, err := payload.IdentityOf(r); err == nil && !slices.Contains(tags, r.Tag) {
				backlog--
			}
		}); err != nil {
			return 0, nil, err
		}
	}
	return backlog, ends, nil
}

// takeForeign counts a foreign delivery, and reports whether the member may acknowledge it. A backlog that could not be
// queried may show only during the load, for example when the first member joins then. That ends the run.
func (g *consumerGroup) takeForeign(r *driver.Received) bool {
	e := g.e
	if e.cfg.ClientOnly == nil {
		return true
	}
	old, loading := r.Stored.Before(e.setupBegan), e.loading.Load()
	if old {
		g.sharing.received.Add(1)
	}
	if e.seesGroups() || e.cfg.ClientOnly.AllowBacklog || g.spec.Broadcast || loading && !old {
		return true
	}
	if loading {
		e.abort(results.Msg("group.backlog", "the run was stopped because consumer group %s has a backlog from before "+
			"the run; use another group, or insist with --set allowSharedGroups=true", g.name()))
	}
	g.sharing.refused.Store(true)
	return false
}

// awaitBacklogs waits until the members have consumed the messages that were there before, so that those of the run
// do not queue behind them. Filters and other members hide some of the backlog, and its size may be unknown, so the wait
// also ends when no more old messages arrive.
func (e *engine) awaitBacklogs(ctx context.Context) error {
	if e.cfg.ClientOnly == nil {
		return nil
	}
	return e.eachGroup(func(g *consumerGroup) error {
		s, began := &g.sharing, time.Now()
		want := s.backlog * int64(min(1, g.size()))
		if g.spec.Broadcast {
			want *= int64(g.size())
		}
		for seen, progress := int64(0), began; seen < want || !e.seesGroups(); {
			if !sleep(progressInterval, ctx.Done()) {
				return context.Cause(ctx)
			}
			if n := s.received.Load(); n > seen {
				seen, progress = n, time.Now()
			}
			switch {
			case s.refused.Load():
				return i18n.Errorf("consumer group %s has a backlog, or gets new messages of others: %w", g.name(), ErrGroupInUse)
			case time.Since(progress) > backlogIdle:
				return nil
			case time.Since(began) > backlogTimeout:
				return i18n.Errorf("consumer group %s has not consumed its backlog within %s, only %d messages: "+
					"run again, or use a new group with `from: last`", g.name(), backlogTimeout, seen)
			}
		}
		return nil
	})
}

// settleGroup reads what a group has left uncommitted, and reports whether no message of the run is among it. The lag
// cannot tell, because others keep sending. Unless others consume too, it then commits past the run's own messages,
// up to the first foreign one of each queue, so that the next run finds no backlog.
func (g *consumerGroup) settleGroup() (consumedAll bool, err error) {
	e := g.e
	ctx, cancel := context.WithTimeout(context.Background(), e.scaled(cleanupTimeout))
	defer cancel()
	consumedAll = true
	for _, topic := range g.subscribedTopics() {
		offsets, blocked := map[driver.Queue]int64{}, map[driver.Queue]bool{}
		err := e.admin.groups.Uncommitted(ctx, g.name(), topic, func(r *driver.Received) {
			q := driver.Queue{Broker: r.Broker, ID: r.Queue}
			_, own := payload.SentBy(e.runID, r)
			consumedAll = consumedAll && !own
			if blocked[q] = blocked[q] || !own; !blocked[q] {
				offsets[q] = r.Offset + 1
			}
		})
		if len(offsets) > 0 {
			commitCtx, cancel := context.WithTimeout(context.Background(), cleanupTimeout) // also what was read before a timeout
			err = errors.Join(err, e.admin.groups.Commit(commitCtx, g.name(), topic, offsets))
			cancel()
		}
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return false, err
		}
	}
	return consumedAll, nil
}

// clientOnlyNotes says what a client-only run could not see.
func (e *engine) clientOnlyNotes() []results.Message {
	if e.cfg.ClientOnly == nil {
		return nil
	}
	notes := []results.Message{results.Msg("clientOnly.notMeasured", "not measured in client-only mode, because it needs "+
		"admin rights: broker settings, disk usage, replication lag, clock offsets, dead letters and disappeared messages")}
	if e.admin.groups == nil && len(e.groups) > 0 {
		notes = append(notes, results.Msg("clientOnly.groupsUnseen", "not measured, because this driver's protocol does not show it: "+
			"consumer lag, and whether the groups have other members; so a missing message counts as not consumed, not as lost"))
	}
	if slices.ContainsFunc(e.groups, func(g *consumerGroup) bool { return g.sharing.lists > 0 && !g.sharing.ownSeen }) {
		notes = append(notes, results.Msg("clientOnly.membersUnseen", "not measured, because the brokers do not list this "+
			"driver's consumers: whether the groups have other members like them; what those received would count as lost"))
	}
	for _, g := range e.groups {
		if g.sharing.shared.Load() && !g.spec.Broadcast {
			notes = append(notes, results.Msg("group.shared",
				"consumer group %s had other members; what they received counts as not consumed, and its losses are unknown", g.name()))
		}
	}
	return notes
}
