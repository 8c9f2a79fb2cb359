package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/clock"
)

const (
	// memberLinger is how long a broker may still list the members of an earlier run.
	memberLinger   = 3 * time.Second
	memberInterval = time.Second // between checks for other members
)

// groupSharing is what a client-only run knows about the other users of a group.
type groupSharing struct {
	consumable bool // the run created the group, or the user allows the run to consume foreign messages in it

	backlog int64       // messages that the first members will get before the run's messages
	others  []string    // the other members, as of the last listing
	shared  atomic.Bool // the group had other members at some time
	lists   int         // how often the members were listed while the run had members in the group
	ownSeen bool        // at least one of these listings contained a member of the run
}

// topicOffsets has an offset for each queue, by topic.
type topicOffsets map[string]map[driver.Queue]int64

// eachGroup calls f concurrently for the consumer groups, and returns the first error.
func (co *coordinator) eachGroup(f func(*consumerGroup) error) error {
	var all errgroup.Group
	all.SetLimit(maxChecks)
	for _, g := range co.groups {
		all.Go(func() error { return f(g) })
	}
	return all.Wait()
}

// seesGroups reports whether the run has checked the members and backlogs of its groups at the brokers.
func (co *coordinator) seesGroups() bool { return co.admin.groups != nil }

// listMembers returns the members that do not belong to the run, and whether the list also contained a member of the
// run.
func (g *consumerGroup) listMembers(ctx context.Context) (others []string, ownListed bool, err error) {
	all, err := g.admin.Members(ctx, g.name(), g.topics.Names[0])
	n := len(all)
	others = slices.DeleteFunc(all, func(id string) bool { return strings.Contains(id, g.layout.RunMark()) })
	return others, len(others) < n, err
}

// checkMembers refuses groups that have other members. It must run before any pull, because a pull could disturb these
// members.
func (co *coordinator) checkMembers(ctx context.Context) error {
	if !co.seesGroups() {
		return nil
	}

	return co.eachGroup(func(g *consumerGroup) error {
		for deadline := time.Now().Add(memberLinger); ; {
			others, _, err := g.listMembers(ctx)
			switch {
			case err != nil:
				return i18n.Errorf("consumer group %s cannot use topic %s: %w", g.name(), g.topics.Names[0], err)
			case len(others) == 0:
				return nil
			case !g.sharing.shared.Load() && time.Now().Before(deadline) && clock.Sleep(setupPollInterval, ctx.Done()):
				continue
			case !g.sharing.consumable:
				return g.refuse(i18n.Sprintf("consumer group %s has other members (%d, such as %s)", g.name(), len(others), others[0]))
			}

			g.sharing.others = others
			g.sharing.shared.Store(true)
			return nil
		}
	})
}

// watchMembers notices members that join or leave during the load, until ctx ends.
func (g *consumerGroup) watchMembers(ctx context.Context) {
	for clock.Sleep(memberInterval, ctx.Done()) {
		g.updateMembers(ctx)
	}
}

// updateMembers lists the other members, and ends the run if other members are not allowed. A list without any member
// of the run proves nothing, because some clients choose their own IDs. Errors are ignored, because the members are
// listed again soon.
func (g *consumerGroup) updateMembers(ctx context.Context) {
	others, ownListed, err := g.listMembers(ctx)
	if err == nil && g.size() > 0 {
		g.sharing.lists = g.sharing.lists + 1
		g.sharing.ownSeen = g.sharing.ownSeen || ownListed
	}
	if err != nil || !ownListed || slices.Equal(others, g.sharing.others) {
		return
	}

	g.sharing.others = others
	g.sharing.shared.Store(true)
	g.collector.record(func(a *accounting.Aggregator) { a.ExpectRedelivery(g.index, 1) })
	if len(others) > 0 && !g.sharing.consumable {
		g.end.abort(i18n.Coded("group.joined", "the run was stopped because %s joined consumer group %s, and would have lost "+
			"messages to it; the results up to then are kept", others[0], g.name()))
	}
}

// subscribedTopics returns the topics from which the members of a group get messages. The retry topic may not exist.
func (g *consumerGroup) subscribedTopics() []string {
	all := g.topics.Names
	if g.spec.Broadcast || g.layout.Pops(g.spec) {
		return all
	}
	return append(slices.Clip(all), g.admin.RetryTopic(g.name()))
}

// checkBacklogs refuses guarded groups with a backlog, unless an earlier run may have left the backlog. If no group is
// refused, it then commits the end offsets for new groups that should start at the end; skipToEnd explains why.
func (co *coordinator) checkBacklogs(ctx context.Context) error {
	if !co.seesGroups() {
		return nil
	}

	ends := make([]topicOffsets, len(co.groups))
	err := co.eachGroup(func(g *consumerGroup) (err error) {
		if g.sharing.backlog, ends[g.index], err = g.findBacklog(ctx); err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.name(), err)
		}
		if g.sharing.backlog > 0 && g.isGuarded() && len(co.cfg.EarlierRuns) == 0 {
			return g.refuse(i18n.Sprintf("consumer group %s has a backlog of %d messages", g.name(), g.sharing.backlog))
		}
		return nil
	})
	if err != nil {
		return err
	}

	return co.eachGroup(func(g *consumerGroup) error {
		for topic, offsets := range ends[g.index] {
			if err := co.admin.groups.Commit(ctx, g.name(), topic, offsets); err != nil {
				return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.name(), err)
			}
		}
		return nil
	})
}

// findBacklog returns how many stored messages the group will get. ends has the end offset of each queue, for the
// topics in which the group is new and should start at the end.
func (g *consumerGroup) findBacklog(ctx context.Context) (backlog int64, ends topicOffsets, err error) {
	if g.spec.Broadcast && g.spec.FromLast {
		return 0, nil, nil
	}

	ends = topicOffsets{}
	for _, topic := range g.subscribedTopics() {
		positions, err := g.admin.Positions(ctx, g.name(), topic)
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return 0, nil, err
		}

		var lag int64
		end := map[driver.Queue]int64{}
		isNew := true
		for q, p := range positions {
			if g.spec.Broadcast { // the members of a broadcast group keep their own offsets
				p.Committed = -1
			}
			lag += p.Lag()
			end[q] = p.Max
			isNew = isNew && p.Committed < 0
		}

		if isNew && g.config().FromLast && topic != g.admin.RetryTopic(g.name()) {
			ends[topic] = end
			continue
		}
		backlog += lag
	}

	return backlog, ends, nil
}

// settleGroup reads the messages that a group has left uncommitted, and reports whether none of them belongs to the
// run. The lag cannot show this, because other producers keep sending. settleGroup then commits past the run's own
// messages, up to the first foreign message of each queue, so that the next run finds no backlog.
func (co *coordinator) settleGroup(g *consumerGroup) (consumedAll bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), co.layout.ScaleTimeout(cleanupTimeout))
	defer cancel()

	consumedAll = true
	for _, topic := range g.subscribedTopics() {
		offsets := map[driver.Queue]int64{}
		blocked := map[driver.Queue]bool{}
		err := co.admin.groups.Uncommitted(ctx, g.name(), topic, nil, func(r *driver.Received) {
			q := driver.Queue{Broker: r.Broker, ID: r.Queue}
			own, foreign := co.layout.Classify(r, co.earlierRuns)
			consumedAll = consumedAll && !own
			blocked[q] = blocked[q] || foreign
			if !blocked[q] {
				offsets[q] = r.Offset + 1
			}
		})
		if len(offsets) > 0 {
			// The commit has its own timeout, so that what was read before a timeout is still committed.
			commitCtx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
			err = errors.Join(err, co.admin.groups.Commit(commitCtx, g.name(), topic, offsets))
			cancel()
		}

		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return false, err
		}
	}

	return consumedAll, nil
}

// clientOnlyNotes says what a client-only run could not see.
func (co *coordinator) clientOnlyNotes() []i18n.Message {
	if !co.cfg.ClientOnly {
		return nil
	}

	notes := []i18n.Message{i18n.Coded("clientOnly.notMeasured", "not measured in client-only mode, because it needs "+
		"admin rights: broker settings, disk usage, replication lag, clock offsets, dead letters and disappeared messages")}
	notes = append(co.guardNotes(), notes...)
	if !co.seesGroups() && len(co.groups) > 0 {
		notes = append(notes, i18n.Coded("clientOnly.groupsUnseen", "not measured, because this driver's protocol does not show it: "+
			"consumer lag, and whether the groups have other members; so a missing message counts as not consumed, not as lost"))
	}

	if !co.plan.ConsumesOnly() && slices.ContainsFunc(co.groups, func(g *consumerGroup) bool {
		return g.sharing.lists > 0 && !g.sharing.ownSeen
	}) {
		notes = append(notes, i18n.Coded("clientOnly.membersUnseen", "not measured, because the brokers do not list this "+
			"driver's consumers: whether the groups have other members like them; what those received would count as lost"))
	}

	for _, g := range co.groups {
		if g.sharing.shared.Load() && !g.spec.Broadcast {
			notes = append(notes, i18n.Coded("group.shared",
				"consumer group %s had other members; what they received counts as not consumed, and its losses are unknown", g.name()))
		}
	}

	return notes
}
