package judge

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// This file describes what a client library has done of its own accord. The driver supplies the
// evidence (history.Behavior), so the judge knows no library.

// behaviorsOf returns the behaviors that the clients have shown in a consumer group, or in all groups ("").
func (r *review) behaviorsOf(group string) []history.Behavior {
	return slices.DeleteFunc(slices.Clone(r.Behaviors), func(b history.Behavior) bool {
		return b.Causes == 0 || !covers(group, b.Group)
	})
}

// behaviorNotes names the behaviors that have had an effect on the results, beginning with the longest wait.
func (r *review) behaviorNotes() (notes []i18n.Message) {
	behaviors := r.behaviorsOf("")
	slices.SortStableFunc(behaviors, func(a, b history.Behavior) int { return cmp.Compare(b.Wait, a.Wait) })

	for _, b := range behaviors {
		duplicates, _ := r.Run.Ledger.Value(b.Group, results.KindDuplicated)

		var effect i18n.Message
		switch {
		case b.IsWaiting:
			effect = i18n.Coded("behavior.waiting", "kept queues of group %s waiting for up to %s, and until the run ended",
				b.Group, formatTime(b.Wait))
		case b.Wait > 0:
			effect = i18n.Coded("behavior.waited", "kept queues of group %s waiting for up to %s", b.Group, formatTime(b.Wait))
		case min(duplicates, b.Repeats) > 0:
			effect = i18n.Coded("behavior.repeated", "can account for %s of the duplicates in group %s",
				i18n.Count(min(duplicates, b.Repeats)), b.Group)
		default:
			continue
		}

		notes = append(notes, i18n.Coded("client.behavior", "the client %s: %s; %s", effect, b.What, b.Advice))
	}

	return notes
}

// adviseOnWaitingClient returns the advice for a group whose client was keeping queues unconsumed at the end, or the zero
// message.
func (r *review) adviseOnWaitingClient(group string) i18n.Message {
	for _, b := range r.behaviorsOf(group) {
		if b.IsWaiting {
			return i18n.Coded("advice.waitingClient", "the client has left messages of group %s unconsumed, so %s", group, b.Advice)
		}
	}
	return i18n.None
}
