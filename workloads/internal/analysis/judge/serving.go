package judge

import (
	"cmp"
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// probeMargin is by how much the error rate of a probe may exceed the rate that the plan allows. A probe is a small sample,
// in which a broker with the allowed rate must not fail by chance.
const probeMargin = 0.2

// CountBrokers returns the number of brokers that a probe has to reach. The run must have ended, and all its sends must
// have been added.
func (j *Judge) CountBrokers(end *history.EndState) int { return len(j.listUsedBrokers(end)) }

// listUsedBrokers returns the brokers that the load has used, or results.Unattributed if the driver has named none.
func (j *Judge) listUsedBrokers(end *history.EndState) []string {
	all := slices.Concat(slices.Collect(maps.Keys(j.sends)), end.Unrouted)
	all = slices.DeleteFunc(all, func(broker string) bool { return broker == results.Unattributed })
	if len(all) == 0 {
		return []string{results.Unattributed}
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// judgeServing returns the nodes and brokers that are proven not to serve at the end, and those of which that is not known.
// A run that was stopped early has had no chance to see a recovery, so it proves only the death of a node.
func (r *review) judgeServing() (down, unknown []string) {
	down = slices.Clone(r.End.Down)
	brokers := r.judge.listUsedBrokers(&r.End)
	if r.wasStopped() {
		return down, brokers
	}

	// A fault that lasts may keep any node from registering.
	for _, event := range r.judge.events {
		if event.Kind == history.NodeDown && event.To == history.Never && !r.judge.hasLastingFault(results.Unattributed) {
			down = append(down, event.Subject)
		}
	}

	// Errors without a broker count against all brokers together.
	if r.probeHasUnattributedErrors() && !r.judge.hasLastingFault(results.Unattributed) {
		brokers = append(brokers, results.Unattributed)
	}

	for _, broker := range brokers {
		switch r.acceptsSends(broker) {
		case results.Refuted:
			down = append(down, broker)
		case results.Unknown:
			unknown = append(unknown, broker)
		}
	}

	// One queue is enough, because its keys and its consumer depend on it. A fault that lasts may explain any error.
	for _, failure := range r.End.Queues.Failures {
		if failure.IsProven && !r.judge.hasLastingFault(failure.Broker) {
			down = append(down, failure.Broker)
		} else {
			unknown = append(unknown, failure.Broker)
		}
	}

	// Consumers that wait prove nothing, because their client may be at fault. The read-back is a new reader.
	for place := range r.Run.OutagePlaces(results.Consumers) {
		switch {
		case !place.Open, slices.Contains(r.End.LeftDown, place.Broker):
		case !r.ReadBackErr.IsZero():
			down = append(down, place.Broker)
		case r.Plan.ConsumesOnly():
			// In other runs, it is the check on loss that becomes unknown.
			unknown = append(unknown, place.Broker)
		}
	}

	if r.targetRejectsConsumers() {
		down = append(down, results.Unattributed)
	}
	return down, unknown
}

// acceptsSends checks that a broker accepts sends at the end, or need not. The probe decides that. The last sends of the
// load stand in for a probe that was not sent, or has not reached the broker.
func (r *review) acceptsSends(broker string) results.State {
	if slices.Contains(r.End.LeftDown, broker) {
		return results.Proven
	}

	// A fault that lasts, such as that of a slave or a name server, may explain any error. So only a success proves anything.
	probe := r.probeOf(broker)
	if r.judge.hasLastingFault(broker) {
		if probe.Successes() > 0 || (probe.All == 0 && r.servedLast(broker)) {
			return results.Proven
		}
		return results.Unknown
	}

	hasLeftRoute := slices.Contains(r.End.Unrouted, broker)
	switch {
	case probe.Successes() > 0 && probe.ErrorRate() <= r.Plan.AllowedErrorRate()+probeMargin:
		return results.Proven
	case probe.All > 0:
		return results.Refuted
	case r.servedLast(broker):
		return results.Proven
	case hasLeftRoute && (r.End.Probe != nil || r.Plan.ObservesOnly()), r.neverRecovered(results.Producers, broker):
		return results.Refuted
	}
	return results.Unknown
}

// servedLast reports whether the load has left no doubt that a broker serves. The broker must have acknowledged a send that
// was called after its last error and its last fault, because concurrent sends may reach it in any order. One success is
// no proof if it is among many errors.
func (r *review) servedLast(broker string) bool {
	// A request that has failed after the load may have been for this broker, unless the plan has left another node down.
	hasFailedSince := r.End.Unreachable || r.probeHasUnattributedErrors()
	isOfOtherNode := func(f history.Event) bool {
		return f.To == history.Never && cmp.Or(f.Broker, results.Unattributed) != broker
	}
	isUnexplained := hasFailedSince && !r.judge.hasFault(isOfOtherNode)
	if isUnexplained || slices.Contains(r.End.Unrouted, broker) {
		return false
	}

	// Such a run has no sends that could show more.
	if r.Plan.ConsumesOnly() || r.Plan.ObservesOnly() {
		return true
	}

	sends := cmp.Or(r.judge.sends[broker], new(brokerSends))
	lastErrorEnd := max(sends.lastErrorEnd, r.judge.sendsTo(results.Unattributed).lastErrorEnd)
	isLater := func(f history.Event) bool {
		hasChangedSince := f.From > sends.lastAck || (f.To > sends.lastAck && f.To != history.Never)
		return hasChangedSince && mayBeSame(f.Broker, broker)
	}
	hasLaterTrouble := lastErrorEnd > sends.lastAck || r.judge.hasFault(isLater)

	return sends.lastAck > 0 && !hasLaterTrouble && sends.sum.ErrorRate() <= r.Plan.AllowedErrorRate()
}

func (r *review) probeHasUnattributedErrors() bool {
	return r.End.Probe[results.Unattributed].Failed > 0
}

// adviseOnServing returns the one step that would show whether the brokers serve at the end.
func (r *review) adviseOnServing() i18n.Message {
	if r.Plan.ObservesOnly() {
		return adviseReadableOffsets()
	}
	if r.judge.hasLastingFault(results.Unattributed) {
		return adviseShorterFault()
	}
	if slices.ContainsFunc(r.Plan.Producers, func(p workloads.Producer) bool { return p.OneWay }) {
		return i18n.Coded("advice.responses", "add a producer group that waits for responses, or let the run create its topics")
	}
	return i18n.Coded("advice.longerRun", "let the run go on for longer")
}

func adviseShorterFault() i18n.Message {
	return i18n.Coded("advice.shorterFault", "let each fault end before the run does, with a shorter `for`")
}

// probeNotes gives the cause of the probe's errors if a broker does not serve, and says if the probe has left out queues.
func (r *review) probeNotes() (notes []i18n.Message) {
	if len(r.Run.Unrecovered) > 0 && r.End.ProbeError != "" {
		notes = append(notes,
			i18n.Coded("probe.error", "the last error of a new producer after the load was: %s", i18n.Term(r.End.ProbeError)))
	}

	queues := &r.End.Queues
	if len(queues.Failures) > 0 {
		notes = append(notes, i18n.Coded("probe.queueError", "queues that failed the probe after the load: %d; the first error was: %s",
			len(queues.Failures), queues.Failures[0].Error))
	}
	if queues.IsPartial {
		notes = append(notes, i18n.Coded("probe.someQueues", "the probe after the load checked only %d of the queues",
			queues.Served+len(queues.Failures)))
	}
	return notes
}

// withFailedQueue adds to the value of a threshold the first queue of some brokers that has failed the probe, if there is one.
func (r *review) withFailedQueue(actual i18n.Message, brokers []string) i18n.Message {
	for _, f := range r.End.Queues.Failures {
		switch {
		case f.Broker == results.Unattributed, !slices.Contains(brokers, f.Broker):
		case f.WasAcked:
			return i18n.Coded("actual.queueUnreadable", "%s; queue %d of topic %s on %s did not return a new message",
				actual, f.Queue, f.Topic, f.Broker)
		default:
			return i18n.Coded("actual.queueRejects", "%s; queue %d of topic %s on %s did not accept a new message",
				actual, f.Queue, f.Topic, f.Broker)
		}
	}
	return actual
}

func (r *review) neverRecovered(clients, broker string) bool {
	for place := range r.Run.OutagePlaces(clients) {
		if place.Open && place.ServedMillis == 0 && place.Broker == broker {
			return true
		}
	}
	return false
}

// targetRejectsConsumers reports whether the target has rejected the consumers until the end, for a reason that does not pass.
// After a fault, a broker also does that until the next heartbeat of a client has registered its group again. A correct
// broker rejects acknowledgements that come after the invisible time.
func (r *review) targetRejectsConsumers() bool {
	isRejection := func(e history.ClientError) bool {
		return e.Permanent && e.Op != history.OpAck && Persists(&e) && r.lastsUntilEnd(&e)
	}
	return slices.ContainsFunc(r.ClientErrors, isRejection) && !r.hadFaults()
}

func (r *review) hadFaults() bool { return len(r.excuses) > 0 }

// probeOf returns the sends of the probe to a broker. results.Unattributed stands for all that should serve at the end.
func (r *review) probeOf(broker string) (sum history.SendCount) {
	for name, sends := range r.End.Probe {
		isMeant := name == broker || broker == results.Unattributed
		if isMeant && !slices.Contains(r.End.LeftDown, name) {
			sum.Add(sends)
		}
	}
	return sum
}

// displayNames returns the sorted names of brokers and nodes. It leaves out results.Unattributed unless there is no other.
func displayNames(all []string) []string {
	names := append([]string{}, all...)
	names = slices.DeleteFunc(names, func(name string) bool { return name == results.Unattributed })
	if len(names) == 0 && len(all) > 0 {
		return []string{results.Unattributed}
	}

	slices.Sort(names)
	return slices.Compact(names)
}
