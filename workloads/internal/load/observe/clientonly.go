package observe

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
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
	client      driver.GroupClient // nil unless the run is client-only, and its protocol shows groups
	layout      *layout.Layout
	groups      drive.ConsumerGroups
	collector   *collect.Collector
	end         *collect.Ending
	earlierRuns []uint64 // the hashes of load.Config.EarlierRuns

	sharing []groupSharing // by group
}

// groupSharing is what a client-only run knows about the other users of a group.
type groupSharing struct {
	backlog int64       // messages that the first members will get before the run's messages
	others  []string    // the other members, as of the last listing
	shared  atomic.Bool // the group had other members at some time
	lists   int         // how often the members were listed while the run had members in the group
	ownSeen bool        // at least one of these listings contained a member of the run
}

// NewSharingMonitor returns a monitor of groups. With a nil client, it sees no other users.
func NewSharingMonitor(
	client driver.GroupClient,
	l *layout.Layout,
	groups drive.ConsumerGroups,
	collector *collect.Collector,
	end *collect.Ending,
	earlierRuns []uint64,
) *SharingMonitor {
	return &SharingMonitor{
		client:      client,
		layout:      l,
		groups:      groups,
		collector:   collector,
		end:         end,
		earlierRuns: earlierRuns,
		sharing:     make([]groupSharing, len(groups)),
	}
}

// IsShared reports whether the group with an index in the plan has had other members. It is safe for concurrent use.
func (s *SharingMonitor) IsShared(group int) bool { return s.sharing[group].shared.Load() }

// SeesGroups reports whether the run has checked the members and backlogs of its groups at the brokers.
func (s *SharingMonitor) SeesGroups() bool { return s.client != nil }

// listMembers returns the members that do not belong to the run, and whether the list also contained a member of the
// run.
func (s *SharingMonitor) listMembers(ctx context.Context, g *drive.ConsumerGroup) (others []string, ownListed bool, err error) {
	all, err := s.client.Members(ctx, g.Name(), g.Topics.Names[0])
	listed := len(all)
	others = slices.DeleteFunc(all, func(id string) bool { return strings.Contains(id, s.layout.RunMark()) })
	return others, len(others) < listed, err
}

// CheckMembers refuses groups that have other members. It must run before any pull, because a pull could disturb these
// members.
func (s *SharingMonitor) CheckMembers(ctx context.Context) error {
	if !s.SeesGroups() {
		return nil
	}
	return s.groups.Each(func(g *drive.ConsumerGroup) error { return s.checkMembersOf(ctx, g) })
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

		mayBeOfEarlierRun := !s.IsShared(g.Index) && time.Now().Before(deadline)
		if mayBeOfEarlierRun && clock.Sleep(drive.SetupPollInterval, ctx.Done()) {
			continue
		}
		if !g.Resource.MayReceiveAll() {
			return g.Resource.Refuse(i18n.Sprintf("consumer group %s has other members (%d, such as %s)",
				g.Name(), len(others), others[0]))
		}

		s.sharing[g.Index].others = others
		s.sharing[g.Index].shared.Store(true)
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
	sharing := &s.sharing[g.Index]
	if err == nil && g.Size() > 0 {
		sharing.lists++
		sharing.ownSeen = sharing.ownSeen || ownListed
	}
	if err != nil || !ownListed || slices.Equal(others, sharing.others) {
		return
	}

	sharing.others = others
	sharing.shared.Store(true)

	// A change of the members rebalances the queues.
	s.collector.RecordAfterRound(func(a *accounting.Aggregator) { a.ExpectRedelivery(g.Index, 1) })
	if len(others) > 0 && !g.Resource.MayReceiveAll() {
		s.end.Abort(i18n.Coded("group.joined", "the run was stopped because %s joined consumer group %s, and would have lost "+
			"messages to it; the results up to then are kept", others[0], g.Name()))
	}
}

// subscribedTopics returns the topics from which the members of a group get messages. The retry topic may not exist.
func (s *SharingMonitor) subscribedTopics(g *drive.ConsumerGroup) []string {
	all := g.Topics.Names
	if g.Spec.Broadcast || s.layout.Pops(g.Spec) {
		return all
	}
	return append(slices.Clip(all), s.client.RetryTopic(g.Name()))
}

// CheckBacklogs refuses guarded groups with a backlog, unless an earlier run may have left the backlog. If no group is
// refused, it then commits the end offsets for new groups that should start at the end; SkipToEnd explains why.
func (s *SharingMonitor) CheckBacklogs(ctx context.Context) error {
	if !s.SeesGroups() {
		return nil
	}

	ends := make([]topicOffsets, len(s.groups))
	err := s.groups.Each(func(g *drive.ConsumerGroup) (err error) {
		s.sharing[g.Index].backlog, ends[g.Index], err = s.findBacklog(ctx, g)
		if err != nil {
			return i18n.Errorf("finding the backlog of consumer group %s: %w", g.Name(), err)
		}
		if s.sharing[g.Index].backlog > 0 && g.IsGuarded() && len(s.earlierRuns) == 0 {
			return g.Resource.Refuse(i18n.Sprintf("consumer group %s has a backlog of %d {message|messages}",
				g.Name(), s.sharing[g.Index].backlog))
		}
		return nil
	})
	if err != nil {
		return err
	}

	return s.groups.Each(func(g *drive.ConsumerGroup) error {
		for topic, offsets := range ends[g.Index] {
			if err := s.client.Commit(ctx, g.Name(), topic, offsets); err != nil {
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
		positions, err := s.client.Positions(ctx, g.Name(), topic)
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

		if isNew && g.Config().FromLast && topic != s.client.RetryTopic(g.Name()) {
			ends[topic] = end
			continue
		}
		backlog += lag
	}

	return backlog, ends, nil
}

// GroupStates returns what the generators need to know about the groups.
func (s *SharingMonitor) GroupStates() (states []generator.Group) {
	for _, g := range s.groups {
		state := generator.Group{Guarded: g.IsGuarded(), Backlog: s.sharing[g.Index].backlog}
		switch {
		case s.layout.Plan.ConsumesOnly(): // the group's backlog is what the run measures, so do not wait for it
			state.Backlog = 0
		case s.layout.ClientOnly && !s.SeesGroups():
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
	ctx, cancel := context.WithTimeout(context.Background(), s.layout.ScaleTimeout(settleTimeout))
	defer cancel()

	consumedAll = true
	for _, topic := range s.subscribedTopics(g) {
		offsets := map[driver.Queue]int64{}
		blocked := map[driver.Queue]bool{}
		err := s.client.Uncommitted(ctx, g.Name(), topic, nil, func(r *driver.Received) {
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
			err = errors.Join(err, s.client.Commit(commitCtx, g.Name(), topic, offsets))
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
	if !s.layout.ClientOnly {
		return nil
	}

	notes := []i18n.Message{i18n.Coded("clientOnly.notMeasured", "not measured in client-only mode, because it needs "+
		"admin rights: broker settings, disk usage, replication lag, clock offsets, dead letters and disappeared messages")}
	notes = append(s.groups.GuardNotes(), notes...)
	if !s.SeesGroups() && len(s.groups) > 0 {
		notes = append(notes, i18n.Coded("clientOnly.groupsUnseen", "not measured, because this driver's protocol does not show it: "+
			"consumer lag, and whether the groups have other members; so a missing message counts as not consumed, not as lost"))
	}

	hasUnlistedMembers := func(g *drive.ConsumerGroup) bool {
		return s.sharing[g.Index].lists > 0 && !s.sharing[g.Index].ownSeen
	}
	if !s.layout.Plan.ConsumesOnly() && slices.ContainsFunc(s.groups, hasUnlistedMembers) {
		notes = append(notes, i18n.Coded("clientOnly.membersUnseen", "not measured, because the brokers do not list this "+
			"driver's consumers: whether the groups have other members like them; what those received would count as lost"))
	}

	for _, g := range s.groups {
		if s.IsShared(g.Index) && !g.Spec.Broadcast {
			notes = append(notes, i18n.Coded("group.shared",
				"consumer group %s had other members; what they received counts as not consumed, and its losses are unknown", g.Name()))
		}
	}

	return notes
}
