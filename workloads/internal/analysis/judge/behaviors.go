package judge

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// This file keeps what a client library does of its own accord from being charged to the target. The driver supplies the
// evidence (driver.Behavior), so the judge knows no library.

// catchUpSlack is the time that a consumer gets, after a wait, to work off the messages that have waited.
const catchUpSlack = time.Second

// behaviorsOf returns the behaviors that the clients have shown in a consumer group, or in all groups ("").
func (r *review) behaviorsOf(group string) []driver.Behavior {
	return slices.DeleteFunc(driver.SumBehaviors(r.Behaviors), func(b driver.Behavior) bool {
		return b.Causes == 0 || !covers(group, b.Group)
	})
}

// behaviorNotes names the behaviors that have had an effect on the results, beginning with the longest wait.
func (r *review) behaviorNotes() (notes []i18n.Message) {
	behaviors := r.behaviorsOf("")
	slices.SortStableFunc(behaviors, func(a, b driver.Behavior) int { return cmp.Compare(b.Wait, a.Wait) })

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

// isDueToBehaviors reports whether the behaviors of the clients are enough to explain that a threshold has failed with a
// value. In a run with faults, the probes tell the client's share from the cluster's instead.
func (r *review) isDueToBehaviors(threshold workloads.Threshold, value float64) bool {
	if r.hadFaults() {
		return false
	}

	effect := r.sumEffects(threshold)
	switch {
	case threshold.Metric == results.KindDuplicated:
		return threshold.Holds(max(0, value-float64(effect.Repeats)))
	case strings.HasPrefix(threshold.Metric, "outage.consumers."):
		return r.explainsOutages(threshold)
	case !dependsOnConsumers(threshold), effect.Wait == 0:
		return false
	case math.IsInf(value, 1):
		return effect.IsWaiting
	case threshold.Unit == "us":
		return threshold.Holds(max(0, value-float64((effect.Wait+catchUpSlack).Microseconds())))
	}

	// A rate or a lag cannot be corrected for a wait, so the wait must have shaped it.
	from, to := r.spanOf(threshold)
	return effect.IsWaiting || effect.Wait >= (to-from)/2
}

// sumEffects adds up the effects in the groups and phases that a threshold covers. Waits of different kinds add up, because
// one may follow the other in the same queue.
func (r *review) sumEffects(threshold workloads.Threshold) (sum driver.Behavior) {
	from, to := r.spanOf(threshold)
	for _, b := range r.behaviorsOf("") {
		if i := r.Plan.ConsumerIndex(b.Group); i >= 0 && !includesGroup(threshold, &r.Plan.Consumers[i]) {
			continue
		}

		sum.Repeats += b.Repeats
		if b.From <= to && from <= b.To {
			sum.Wait += b.Wait
			sum.IsWaiting = sum.IsWaiting || b.IsWaiting
		}
	}
	return sum
}

// spanOf returns the time of the run that a threshold covers.
func (r *review) spanOf(threshold workloads.Threshold) (from, to time.Duration) {
	if phase := r.findPhase(threshold.Phase); phase != nil {
		return fromMillis(phase.StartMillis), fromMillis(phase.EndMillis)
	}
	return 0, r.Stopped
}

// explainsOutages reports whether there are outages for consumers that count against a threshold, and the client has caused
// each of them.
func (r *review) explainsOutages(threshold workloads.Threshold) (isExplained bool) {
	_, isOfLongest := longestOutages[threshold.Metric]
	for _, outage := range r.Run.Outages {
		wasShort := isOfLongest && !outage.Open && threshold.Holds(float64(outage.Millis)*1000)
		if outage.Clients != results.Consumers || wasShort {
			continue
		}

		if !r.coincidesWithWaits(outage) {
			return false
		}
		isExplained = true
	}

	return isExplained
}

// coincidesWithWaits reports whether an outage overlaps the waits that the clients of its group have caused, and is no
// longer than these.
func (r *review) coincidesWithWaits(outage results.Outage) bool {
	var explained time.Duration
	for _, b := range r.behaviorsOf(outage.Group) {
		if b.From < fromMillis(outage.EndMillis()) && fromMillis(outage.AtMillis) < b.To {
			explained += b.Wait + catchUpSlack
		}
	}
	return explained >= fromMillis(outage.Millis)
}
