package observe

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
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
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

// SharingMonitor finds out who else uses the consumer groups of a client-only run: other members, and producers whose
// messages wait in a group. It records that in each group's sharing.
type SharingMonitor struct {
	Client      driver.GroupClient // nil unless the run is client-only, and its protocol shows groups
	Layout      *layout.Layout
	Groups      drive.ConsumerGroups
	Collector   *collect.Collector
	End         *collect.Ending
	EarlierRuns []uint64 // the hashes of load.Config.EarlierRuns
}

// SeesGroups reports whether the run has checked the members and backlogs of its groups at the brokers.
func (s *SharingMonitor) SeesGroups() bool { return s.Client != nil }

// listMembers returns the members that do not belong to the run, and whether the list also contained a member of the
// run.
func (s *SharingMonitor) listMembers(ctx context.Context, g *drive.ConsumerGroup) (others []string, ownListed bool, err error) {
	all, err := s.Client.Members(ctx, g.Name(), g.Topics.Names[0])
	listed := len(all)
	others = slices.DeleteFunc(all, func(id string) bool { return strings.Contains(id, s.Layout.RunMark()) })
	return others, len(others) < listed, err
}

// CheckMembers refuses groups that have other members. It must run before any pull, because a pull could disturb these
// members.
func (s *SharingMonitor) CheckMembers(ctx context.Context) error {
	if !s.SeesGroups() {
		return nil
	}
	return s.Groups.Each(func(g *drive.ConsumerGroup) error { return s.checkMembersOf(ctx, g) })
}

func (s *SharingMonitor) checkMembersOf(ctx context.Context, g *drive.ConsumerGroup) error {
	deadline := time.Now().Add(memberLinger)
	for {
		others, _, err := s.listMembers(ctx, g)
		if err != nil {
			return i18n.Errorf("consumer group %s cannot use topic %s: %w", g.Name(), g.Topics.Names[0], err)
		}
		if len(others) == 0 {
			return nil
		}

		mayBeOfEarlierRun := !g.Sharing.Shared.Load() && time.Now().Before(deadline)
		if mayBeOfEarlierRun && clock.Sleep(drive.SetupPollInterval, ctx.Done()) {
			continue
		}
		if !g.Resource.MayReceiveAll() {
			return g.Resource.Refuse(i18n.Sprintf("consumer group %s has other members (%d, such as %s)",
				g.Name(), len(others), others[0]))
		}

		g.Sharing.Others = others
		g.Sharing.Shared.Store(true)
		return nil
	}
}

// WatchMembers notices members that join or leave during the load, until ctx ends.
func (s *SharingMonitor) WatchMembers(ctx context.Context, g *drive.ConsumerGroup) {
	for clock.Sleep(memberInterval, ctx.Done()) {
		s.UpdateMembers(ctx, g)
	}
}

// UpdateMembers lists the other members, and ends the run if other members are not allowed. A list without any member
// of the run proves nothing, because some clients choose their own IDs. Errors are ignored, because the members are
// listed again soon.
func (s *SharingMonitor) UpdateMembers(ctx context.Context, g *drive.ConsumerGroup) {
	others, ownListed, err := s.listMembers(ctx, g)
	if err == nil && g.Size() > 0 {
		g.Sharing.Lists++
		g.Sharing.OwnSeen = g.Sharing.OwnSeen || ownListed
	}
	if err != nil || !ownListed || slices.Equal(others, g.Sharing.Others) {
		return
	}

	g.Sharing.Others = others
	g.Sharing.Shared.Store(true)

	// A change of the members rebalances the queues.
	s.Collector.RecordAfterRound(func(a *accounting.Aggregator) { a.ExpectRedelivery(g.Index, 1) })
	if len(others) > 0 && !g.Resource.MayReceiveAll() {
		s.End.Abort(i18n.Coded("group.joined", "the run was stopped because %s joined consumer group %s, and would have lost "+
			"messages to it; the results up to then are kept", others[0], g.Name()))
	}
}

// subscribedTopics returns the topics from which the members of a group get messages. The retry topic may not exist.
func (s *SharingMonitor) subscribedTopics(g *drive.ConsumerGroup) []string {
	all := g.Topics.Names
	if g.Spec.Broadcast || s.Layout.Pops(g.Spec) {
		return all
	}
	return append(slices.Clip(all), s.Client.RetryTopic(g.Name()))
}

// CheckBacklogs refuses guarded groups with a backlog, unless an earlier run may have left the backlog. If no group is
// refused, it then commits the end offsets for new groups that should start at the end; SkipToEnd explains why.
func (s *SharingMonitor) CheckBacklogs(ctx context.Context) error {
	if !s.SeesGroups() {
		return nil
	}

	ends := make([]topicOffsets, len(s.Groups))
	err := s.Groups.Each(func(g *drive.ConsumerGroup) (err error) {
		g.Sharing.Backlog, ends[g.Index], err = s.findBacklog(ctx, g)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.Name(), err)
		}
		if g.Sharing.Backlog > 0 && g.IsGuarded() && len(s.EarlierRuns) == 0 {
			return g.Resource.Refuse(i18n.Sprintf("consumer group %s has a backlog of %d {message|messages}", g.Name(), g.Sharing.Backlog))
		}
		return nil
	})
	if err != nil {
		return err
	}

	return s.Groups.Each(func(g *drive.ConsumerGroup) error {
		for topic, offsets := range ends[g.Index] {
			if err := s.Client.Commit(ctx, g.Name(), topic, offsets); err != nil {
				return i18n.Errorf("setting consumer group %s to the end of its topic: %w", g.Name(), err)
			}
		}
		return nil
	})
}

// findBacklog returns how many stored messages the group will get. ends has the end offset of each queue, for the
// topics in which the group is new and should start at the end.
func (s *SharingMonitor) findBacklog(ctx context.Context, g *drive.ConsumerGroup) (backlog int64, ends topicOffsets, err error) {
	if g.Spec.Broadcast && g.Spec.FromLast {
		return 0, nil, nil
	}

	ends = topicOffsets{}
	for _, topic := range s.subscribedTopics(g) {
		positions, err := s.Client.Positions(ctx, g.Name(), topic)
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return 0, nil, err
		}

		var lag int64
		end := map[driver.Queue]int64{}
		isNew := true
		for q, p := range positions {
			if g.Spec.Broadcast { // the members of a broadcast group keep their own offsets
				p.Committed = -1
			}
			lag += p.Lag()
			end[q] = p.Max
			isNew = isNew && p.Committed < 0
		}

		if isNew && g.Config().FromLast && topic != s.Client.RetryTopic(g.Name()) {
			ends[topic] = end
			continue
		}
		backlog += lag
	}

	return backlog, ends, nil
}

// GroupStates returns what the generators need to know about the groups.
func (s *SharingMonitor) GroupStates() (states []generator.Group) {
	for _, g := range s.Groups {
		state := generator.Group{Guarded: g.IsGuarded(), Backlog: g.Sharing.Backlog}
		switch {
		case s.Layout.Plan.ConsumesOnly(): // the group's backlog is what the run measures, so do not wait for it
			state.Backlog = 0
		case s.Layout.ClientOnly && !s.SeesGroups():
			state.Backlog = -1
		}
		states = append(states, state)
	}

	return states
}

// SettleGroup reads the messages that a group has left uncommitted, and reports whether none of them belongs to the
// run. The lag cannot show this, because other producers keep sending. SettleGroup then commits past the run's own
// messages, up to the first foreign message of each queue, so that the next run finds no backlog.
func (s *SharingMonitor) SettleGroup(g *drive.ConsumerGroup) (consumedAll bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.Layout.ScaleTimeout(settleTimeout))
	defer cancel()

	consumedAll = true
	for _, topic := range s.subscribedTopics(g) {
		offsets := map[driver.Queue]int64{}
		blocked := map[driver.Queue]bool{}
		err := s.Client.Uncommitted(ctx, g.Name(), topic, nil, func(r *driver.Received) {
			q := driver.Queue{Broker: r.Broker, ID: r.Queue}
			own, foreign := s.Layout.Classify(r, s.EarlierRuns)
			consumedAll = consumedAll && !own
			blocked[q] = blocked[q] || foreign
			if !blocked[q] {
				offsets[q] = r.Offset + 1
			}
		})

		if len(offsets) > 0 {
			// The commit has its own timeout, so that what was read before a timeout is still committed.
			commitCtx, cancel := context.WithTimeout(context.Background(), settleTimeout)
			err = errors.Join(err, s.Client.Commit(commitCtx, g.Name(), topic, offsets))
			cancel()
		}
		if err != nil && !errors.Is(err, driver.ErrNoTopic) {
			return false, err
		}
	}

	return consumedAll, nil
}

// DescribeBlindSpots says what a client-only run could not see.
func (s *SharingMonitor) DescribeBlindSpots() []i18n.Message {
	if !s.Layout.ClientOnly {
		return nil
	}

	notes := []i18n.Message{i18n.Coded("clientOnly.notMeasured", "not measured in client-only mode, because it needs "+
		"admin rights: broker settings, disk usage, replication lag, clock offsets, dead letters and disappeared messages")}
	notes = append(s.Groups.GuardNotes(), notes...)
	if !s.SeesGroups() && len(s.Groups) > 0 {
		notes = append(notes, i18n.Coded("clientOnly.groupsUnseen", "not measured, because this driver's protocol does not show it: "+
			"consumer lag, and whether the groups have other members; so a missing message counts as not consumed, not as lost"))
	}

	hasUnlistedMembers := func(g *drive.ConsumerGroup) bool { return g.Sharing.Lists > 0 && !g.Sharing.OwnSeen }
	if !s.Layout.Plan.ConsumesOnly() && slices.ContainsFunc(s.Groups, hasUnlistedMembers) {
		notes = append(notes, i18n.Coded("clientOnly.membersUnseen", "not measured, because the brokers do not list this "+
			"driver's consumers: whether the groups have other members like them; what those received would count as lost"))
	}

	for _, g := range s.Groups {
		if g.Sharing.Shared.Load() && !g.Spec.Broadcast {
			notes = append(notes, i18n.Coded("group.shared",
				"consumer group %s had other members; what they received counts as not consumed, and its losses are unknown", g.Name()))
		}
	}

	return notes
}
