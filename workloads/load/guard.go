package load

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// A group gives each message to one member, so whatever a run consumes is lost to the group's other users. A group is
// therefore guarded, unless the run has created it, the user has named it in Config.SharedGroups, or it broadcasts.
//
// The invariant of a guarded group is that its offsets pass only messages that member.handleGuarded has accepted:
//   - Drivers acknowledge a message only after its handler has returned, and never after driver.ErrDeclined.
//   - Brokers move a group past the messages that its filter excludes, so its members subscribe without a filter.
//   - Its offsets are never reset, not even for `from: last`.
//
// POP moves the offset before the handler sees the message; see restorePopped. The checks before the load, in
// clientonly.go, only serve to fail early.

// ErrGroupInUse is wrapped by the error of a run that does not start because it would take messages from others.
var ErrGroupInUse = i18n.Errorf("rmqbench would take messages that are meant for others")

// guard is what the guarded groups of a run have in common.
type guard struct {
	earlierRuns []uint64          // see Config.EarlierRuns
	tripped     chan i18n.Message // why the run has to stop
}

func newGuard(earlierRuns []string) guard {
	g := guard{tripped: make(chan i18n.Message, 1)}
	for _, id := range earlierRuns {
		g.earlierRuns = append(g.earlierRuns, hashOf(id))
	}
	return g
}

// trip stops the run, during its set-up or its load. It does not block.
func (g *guard) trip(why i18n.Message) {
	select {
	case g.tripped <- why:
	default: // the first reason is enough
	}
}

// classify reports whether a message was sent by this run, and whether by neither this run nor an earlier one.
func (e *engine) classify(r *driver.Received) (own, foreign bool) {
	id, own := payload.SentBy(e.runID, r)
	return own, !own && !slices.Contains(e.guard.earlierRuns, id.Run)
}

// isGuarded reports whether the run must leave the messages of others in this group.
func (g *consumerGroup) isGuarded() bool { return !g.sharing.consumable && !g.spec.Broadcast }

// checkGuardable refuses a guarded group with an SQL filter, which only a broker can apply.
func (g *consumerGroup) checkGuardable() error {
	if g.isGuarded() && g.spec.SQL != "" {
		return g.refuse(i18n.Sprintf("consumer group %s has an SQL filter, and would skip the messages that do not match it", g.name()))
	}
	return nil
}

// refuse returns the error for a group that the run must not join.
func (g *consumerGroup) refuse(why i18n.Message) error {
	return i18n.Errorf("%w: %s; %s", ErrGroupInUse, why, g.advice())
}

func (g *consumerGroup) advice() i18n.Message {
	return i18n.Coded("group.advice", "use a topic and a group that only rmqbench uses or, if no application needs the "+
		"messages of this group, allow consuming them with --set allowSharedGroups=%s", g.spec.Name)
}

// tags returns the tags that the plan subscribes the group to, or nil for all.
func (g *consumerGroup) tags() []string {
	if g.spec.Tags == "" || g.spec.Tags == "*" {
		return nil
	}
	return strings.Split(g.spec.Tags, " || ")
}

// handleGuarded is the handler of the members of a guarded group. It declines foreign messages, applies the group's
// tags, and passes the remaining messages to handle.
func (m *member) handleGuarded(r *driver.Received) error {
	e := m.g.e
	switch own, foreign := e.classify(r); {
	case foreign:
		m.recordDelivery(r, e.clock.Now())
		e.guard.trip(m.g.describeForeign(r))
		<-m.leaving // a blocked handler keeps the client from fetching more
		// A proxy releases a member's messages when it leaves. A poll that is still open would take them again, and
		// each time costs a delivery attempt.
		m.lingerOnce.Do(func() { time.Sleep(e.pollLinger()) })
		return driver.ErrDeclined
	case own && m.tags != nil && !slices.Contains(m.tags, r.Tag):
		return nil
	}
	return m.handle(r)
}

// describeForeign says why a foreign message stops the run, and what to do.
func (g *consumerGroup) describeForeign(r *driver.Received) i18n.Message {
	why := i18n.Coded("group.foreign", "the run was stopped because consumer group %s received a message that the run did not "+
		"send, which it has not acknowledged; %s", g.name(), g.advice())
	if !g.e.cfg.pops(g.spec) {
		return why
	}
	since := i18n.Plain(strconv.FormatInt(g.e.setupBegan.UnixMilli(), 10))
	if !g.e.loading.Load() || r.Stored.Before(g.e.setupBegan) { // the age of the backlog in the other queues is not known
		since = i18n.Coded("group.backlogTime", "a time before the application last stopped")
	}
	return why.And(i18n.Coded("group.popped", "gRPC and POP consumers get what the run has fetched again after about %s; if the "+
		"application pulls instead, and has missed messages, run `mqadmin resetOffsetByTime -g %s -t %s -s TIME` with %s as TIME",
		g.e.cfg.invisibleTime(g.spec), g.name(), strings.Clone(r.Topic), since))
}

// pollLinger returns how long the polls of a guarded member may still take messages after it has begun to leave.
func (e *engine) pollLinger() time.Duration {
	if _, proxied := e.cfg.Driver.(driver.Popper); proxied && slices.ContainsFunc(e.groups, (*consumerGroup).isGuarded) {
		return driver.PollTime + time.Second
	}
	return 0
}

// restorePopped moves the guarded groups that pop back to their first foreign messages, if the run may have met any.
// A broker commits past a message when it is popped, and redelivers it through a retry topic that only POP consumers
// read. An application that pulls would never get it.
func (e *engine) restorePopped() error {
	return e.eachGroup(func(g *consumerGroup) error {
		if g.sharing.popStart == nil || g.started == 0 {
			return nil
		}
		time.Sleep(e.pollLinger())
		if _, err := g.settleGroup(g.sharing.popStart); err != nil {
			return i18n.Errorf("moving consumer group %s back to the messages of others: %w", g.name(), err)
		}
		return nil
	})
}

// guardNotes says where the guard has changed what the plan asks for.
func (e *engine) guardNotes() (notes []i18n.Message) {
	for _, g := range e.groups {
		if g.isGuarded() && g.tags() != nil {
			notes = append(notes, i18n.Coded("group.unfiltered", "consumer group %s received all tags and filtered them itself, "+
				"because the broker's filter would skip the messages of others; --set allowSharedGroups=%s allows that", g.name(), g.spec.Name))
		}
	}
	return notes
}
