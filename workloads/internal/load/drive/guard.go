package drive

import (
	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/observation"
)

// A group gives each message to one member, so whatever a run consumes is lost to the group's other users. A group is
// therefore guarded, unless it is the run's own, the user has named it in allowSharedGroups, or it broadcasts.
//
// The invariant of a guarded group is that its offsets advance only past messages that the generator's declineIfForeign has
// let pass:
//   - Drivers acknowledge a message only after its handler has returned, and never after driver.ErrDeclined.
//   - Brokers move a group past the messages that the group's filter excludes, so the members subscribe without a filter.
//   - The group's offsets are never reset, not even for `from: last`.
//
// POP cannot keep this invariant, because it moves the offset before the handler sees the message, so resources.Set.Check
// refuses it. The checks in clientonly.go only serve to fail early.

// IsGuarded reports whether the run must not consume foreign messages in this group.
func (g *ConsumerGroup) IsGuarded() bool { return !g.Resource.MayReceiveAll() && !g.Spec.Broadcast }

// DescribeDeclined says why a foreign message stops the run, and what to do.
func (groups ConsumerGroups) DescribeDeclined(d *observation.Declined) i18n.Message {
	g := groups[d.Group]
	return i18n.Coded("group.foreign", "the run was stopped because consumer group %s received a message that the run did not "+
		"send, which it has not acknowledged; %s", g.Name(), g.Resource.Advice())
}

// GuardNotes says where the guard has changed what the plan asks for.
func (groups ConsumerGroups) GuardNotes() (notes []i18n.Message) {
	for _, g := range groups {
		if g.IsGuarded() && workloads.SelectedTags(g.Spec.Tags) != nil {
			notes = append(notes, i18n.Coded("group.unfiltered", "consumer group %s received all tags and filtered them itself, "+
				"because the broker's filter would skip the messages of others; --set allowSharedGroups=%s allows that", g.Name(),
				g.Spec.Name))
		}
	}
	return notes
}
