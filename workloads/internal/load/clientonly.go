package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
)

const (
	// memberLinger is how long a broker may still list the members of an earlier run.
	memberLinger   = 3 * time.Second
	memberInterval = time.Second // between checks for other members
	settleTimeout  = 5 * time.Second
)

// topicOffsets has an offset for each queue, by topic.
type topicOffsets map[string]map[driver.Queue]int64

// sharingMonitor finds out who else uses the consumer groups of a client-only run: other members, and producers whose
// messages wait in a group. It records that in each group's sharing.
type sharingMonitor struct {
	client      driver.GroupClient // nil unless the run is client-only, and its protocol shows groups
	layout      *layout.Layout
	groups      consumerGroups
	collector   *collector
	end         *ending
	earlierRuns []uint64 // the hashes of Config.EarlierRuns
}

// seesGroups reports whether the run has checked the members and backlogs of its groups at the brokers.
func (s *sharingMonitor) seesGroups() bool { return s.client != nil }

// listMembers returns the members that do not belong to the run, and whether the list also contained a member of the
// run.
func (s *sharingMonitor) listMembers(ctx context.Context, g *consumerGroup) (others []string, ownListed bool, err error) {
	all, err := s.client.Members(ctx, g.name(), g.topics.Names[0])
	listed := len(all)
	others = slices.DeleteFunc(all, func(id string) bool { return strings.Contains(id, s.layout.RunMark()) })
	return others, len(others) < listed, err
}

// checkMembers refuses groups that have other members. It must run before any pull, because a pull could disturb these
// members.
func (s *sharingMonitor) checkMembers(ctx context.Context) error {
	if !s.seesGroups() {
		return nil
	}
	return s.groups.each(func(g *consumerGroup) error { return s.checkMembersOf(ctx, g) })
}

func (s *sharingMonitor) checkMembersOf(ctx context.Context, g *consumerGroup) error {
	deadline := time.Now().Add(memberLinger)
	for {
		others, _, err := s.listMembers(ctx, g)
		if err != nil {
			return i18n.Errorf("consumer group %s cannot use topic %s: %w", g.name(), g.topics.Names[0], err)
		}
		if len(others) == 0 {
			return nil
		}

		mayBeOfEarlierRun := !g.sharing.shared.Load() && time.Now().Before(deadline)
		if mayBeOfEarlierRun && clock.Sleep(setupPollInterval, ctx.Done()) {
			continue
		}
		if !g.resource.MayReceiveAll() {
			return g.resource.Refuse(i18n.Sprintf("consumer group %s has other members (%d, such as %s)",
				g.name(), len(others), others[0]))
		}

		g.sharing.others = others
		g.sharing.shared.Store(true)
		return nil
	}
}

// watchMembers notices members that join or leave during the load, until ctx ends.
func (s *sharingMonitor) watchMembers(ctx context.Context, g *consumerGroup) {
	for clock.Sleep(memberInterval, ctx.Done()) {
		s.updateMembers(ctx, g)
	}
}

// updateMembers lists the other members, and ends the run if other members are not allowed. A list without any member
// of the run proves nothing, because some clients choose their own IDs. Errors are ignored, because the members are
// listed again soon.
func (s *sharingMonitor) updateMembers(ctx context.Context, g *consumerGroup) {
	others, ownListed, err := s.listMembers(ctx, g)
	if err == nil && g.size() > 0 {
		g.sharing.lists++
		g.sharing.ownSeen = g.sharing.ownSeen || ownListed
	}
	if err != nil || !ownListed || slices.Equal(others, g.sharing.others) {
		return
	}

	g.sharing.others = others
	g.sharing.shared.Store(true)

	// A change of the members rebalances the queues.
	s.collector.recordAfterRound(func(a *accounting.Aggregator) { a.ExpectRedelivery(g.index, 1) })
	if len(others) > 0 && !g.resource.MayReceiveAll() {
		s.end.abort(i18n.Coded("group.joined", "the run was stopped because %s joined consumer group %s, and would have lost "+
			"messages to it; the results up to then are kept", others[0], g.name()))
	}
}

// subscribedTopics returns the topics from which the members of a group get messages. The retry topic may not exist.
func (s *sharingMonitor) subscribedTopics(g *consumerGroup) []string {
	all := g.topics.Names
	if g.spec.Broadcast || s.layout.Pops(g.spec) {
		return all
	}
	return append(slices.Clip(all), s.client.RetryTopic(g.name()))
}

// checkBacklogs refuses guarded groups with a backlog, unless an earlier run may have left the backlog. If no group is
// refused, it then commits the end offsets for new groups that should start at the end; skipToEnd explains why.
func (s *sharingMonitor) checkBacklogs(ctx context.Context) error {
	if !s.seesGroups() {
		return nil
	}

	ends := make([]topicOffsets, len(s.groups))
	err := s.groups.each(func(g *consumerGroup) (err error) {
		g.sharing.backlog, ends[g.index], err = s.findBacklog(ctx, g)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.name(), err)
		}
		if g.sharing.backlog > 0 && g.isGuarded() && len(s.earlierRuns) == 0 {
			return g.resource.Refuse(i18n.Sprintf("consumer group %s has a backlog of %d messages", g.name(), g.sharing.backlog))
		}
		return nil
	})
	if err != nil {
		return err
	}

	return s.groups.each(func(g *consumerGroup) error {
		for topic, offsets := range ends[g.index] {
			if err := s.client.Commit(ctx, g.name(), topic, offsets); err != nil {
				return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.name(), err)
			}
		}
		return nil
	})
}

// findBacklog returns how many stored messages the group will get. ends has the end offset of each queue, for the
// topics in which the group is new and should start at the end.
func (s *sharingMonitor) findBacklog(ctx context.Context, g *consumerGroup) (backlog int64, ends topicOffsets, err error) {
	if g.spec.Broadcast && g.spec.FromLast {
		return 0, nil, nil
	}

	ends = topicOffsets{}
	for _, topic := range s.subscribedTopics(g) {
		positions, err := s.client.Positions(ctx, g.name(), topic)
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

		if isNew && g.config().FromLast && topic != s.client.RetryTopic(g.name()) {
			ends[topic] = end
			continue
		}
		backlog += lag
	}

	return backlog, ends, nil
}

// groupStates returns what the generators need to know about the groups.
func (s *sharingMonitor) groupStates() (states []generator.Group) {
	for _, g := range s.groups {
		state := generator.Group{Guarded: g.isGuarded(), Backlog: g.sharing.backlog}
		switch {
		case s.layout.Plan.ConsumesOnly(): // the group's backlog is what the run measures, so do not wait for it
			state.Backlog = 0
		case s.layout.ClientOnly && !s.seesGroups():
			state.Backlog = -1
		}
		states = append(states, state)
	}

	return states
}

// settleGroup reads the messages that a group has left uncommitted, and reports whether none of them belongs to the
// run. The lag cannot show this, because other producers keep sending. settleGroup then commits past the run's own
// messages, up to the first foreign message of each queue, so that the next run finds no backlog.
func (s *sharingMonitor) settleGroup(g *consumerGroup) (consumedAll bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.layout.ScaleTimeout(settleTimeout))
	defer cancel()

	consumedAll = true
	for _, topic := range s.subscribedTopics(g) {
		offsets := map[driver.Queue]int64{}
		blocked := map[driver.Queue]bool{}
		err := s.client.Uncommitted(ctx, g.name(), topic, nil, func(r *driver.Received) {
			q := driver.Queue{Broker: r.Broker, ID: r.Queue}
			own, foreign := s.layout.Classify(r, s.earlierRuns)
			consumedAll = consumedAll && !own
			blocked[q] = blocked[q] || foreign
			if !blocked[q] {
				offsets[q] = r.Offset + 1
			}
		})

		if len(offsets) > 0 {
			// The commit has its own timeout, so that what was read before a timeout is still committed.
			commitCtx, cancel := context.WithTimeout(context.Background(), settleTimeout)
			err = errors.Join(err, s.client.Commit(commitCtx, g.name(), topic, offsets))
			cancel()
		}
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return false, err
		}
	}

	return consumedAll, nil
}

// describeBlindSpots says what a client-only run could not see.
func (s *sharingMonitor) describeBlindSpots() []i18n.Message {
	if !s.layout.ClientOnly {
		return nil
	}

	notes := []i18n.Message{i18n.Coded("clientOnly.notMeasured", "not measured in client-only mode, because it needs "+
		"admin rights: broker settings, disk usage, replication lag, clock offsets, dead letters and disappeared messages")}
	notes = append(s.groups.guardNotes(), notes...)
	if !s.seesGroups() && len(s.groups) > 0 {
		notes = append(notes, i18n.Coded("clientOnly.groupsUnseen", "not measured, because this driver's protocol does not show it: "+
			"consumer lag, and whether the groups have other members; so a missing message counts as not consumed, not as lost"))
	}

	hasUnlistedMembers := func(g *consumerGroup) bool { return g.sharing.lists > 0 && !g.sharing.ownSeen }
	if !s.layout.Plan.ConsumesOnly() && slices.ContainsFunc(s.groups, hasUnlistedMembers) {
		notes = append(notes, i18n.Coded("clientOnly.membersUnseen", "not measured, because the brokers do not list this "+
			"driver's consumers: whether the groups have other members like them; what those received would count as lost"))
	}

	for _, g := range s.groups {
		if g.sharing.shared.Load() && !g.spec.Broadcast {
			notes = append(notes, i18n.Coded("group.shared",
				"consumer group %s had other members; what they received counts as not consumed, and its losses are unknown", g.name()))
		}
	}

	return notes
}
