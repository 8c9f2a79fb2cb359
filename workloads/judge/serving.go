package judge

import (
	"maps"
	"slices"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// EndState is what the run has found out about the target after the load.
type EndState struct {
	Down     []string // nodes that have died, or that did not start again after a fault
	LeftDown []string // brokers with a planned fault that lasts beyond the end of the run
	Unrouted []string // brokers that have left the route
	// Unreachable means that a broker did not respond to the last queries of the run.
	Unreachable bool
	// Probe has the sends of a new producer, by broker. It is nil if the run has sent no probe.
	Probe map[string]SendCount
}

// NeedsProbe reports whether the sends of the load leave a doubt that every broker serves. It returns the number of brokers
// that a probe has to reach. The run must have ended, and all its sends must have been added.
func (j *Judge) NeedsProbe(outages []results.Outage, end *EndState) (brokers int, needs bool) {
	errors := j.accountErrors(j.expectedFaults(outages))
	return len(j.brokers(end)), errors.awaitsRecovery() || len(j.doubtedBrokers(end)) > 0
}

// brokers returns the brokers that the load has used, or results.Unattributed if the driver has named none.
func (j *Judge) brokers(end *EndState) []string {
	all := slices.Concat(slices.Collect(maps.Keys(j.sends)), end.Unrouted)
	all = slices.DeleteFunc(all, func(broker string) bool { return broker == results.Unattributed })
	if len(all) == 0 {
		return []string{results.Unattributed}
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// doubtedBrokers returns the brokers that should serve at the end, but of which the load does not prove that.
func (j *Judge) doubtedBrokers(end *EndState) []string {
	return slices.DeleteFunc(j.brokers(end), func(broker string) bool {
		if slices.Contains(end.LeftDown, broker) {
			return true
		}
		return !end.Unreachable && !slices.Contains(end.Unrouted, broker) && j.servedLast(broker)
	})
}

// servedLast reports whether a broker has acknowledged a send that was called after its last error, and after the
// end of its last fault. Concurrent sends may reach the broker in any order.
func (j *Judge) servedLast(broker string) bool {
	h := j.historyOf(broker)
	endsLater := func(f fault) bool { return f.affects(broker) && f.to > h.lastAck }

	lastErrorEnd := max(h.lastErrorEnd, j.historyOf(results.Unattributed).lastErrorEnd)
	return h.lastAck >= lastErrorEnd && !slices.ContainsFunc(j.faults, endsLater)
}

// judgeServing returns the nodes and brokers that are proven not to serve at the end, and those of which that is not known.
// A run that was stopped early has had no chance to see a recovery, so it proves only the death of a node.
func (r *review) judgeServing() (down, unknown []string) {
	down = slices.Clone(r.End.Down)
	if r.wasStopped() {
		return down, r.judge.brokers(&r.End)
	}

	for _, broker := range r.judge.doubtedBrokers(&r.End) {
		switch {
		case r.probeOf(broker).succeeded() > 0:
		case r.End.Probe != nil, r.neverRecovered(results.Producers, broker):
			down = append(down, broker)
		default:
			unknown = append(unknown, broker)
		}
	}

	// Consumers that wait prove nothing, because their client may be at fault. The read-back is a new reader.
	for _, o := range r.Run.Outages {
		switch {
		case o.Clients != results.Consumers, !o.Unrecovered, slices.Contains(r.End.LeftDown, o.Broker):
		case r.ReadBackErr != nil:
			down = append(down, o.Broker)
		case r.Plan.ConsumesOnly(): // in other runs, the check on loss is unknown
			unknown = append(unknown, o.Broker)
		}
	}
	if r.rejectsConsumers() {
		down = append(down, results.Unattributed)
	}
	return down, unknown
}

func (r *review) neverRecovered(clients, broker string) bool {
	return slices.ContainsFunc(r.Run.Outages, func(o results.Outage) bool {
		return o.Unrecovered && o.Clients == clients && o.Broker == broker
	})
}

// rejectsConsumers reports whether the target has rejected the consumers until the end, for a reason that does not pass.
// After a fault, a broker also does that until the next heartbeat of a client has registered its group again. A correct
// broker rejects acknowledgements that come after the invisible time.
func (r *review) rejectsConsumers() bool {
	isRejection := func(k ClientError) bool {
		return k.Permanent && k.Op != driver.OpAck && k.Persists() && r.lastsUntilEnd(&k)
	}
	return slices.ContainsFunc(r.ClientErrors, isRejection) && len(r.judge.expectedFaults(r.Run.Outages)) == 0
}

// probeOf returns the sends of the probe to a broker. results.Unattributed stands for all that should serve at the end.
func (r *review) probeOf(broker string) (sum SendCount) {
	for name, sends := range r.End.Probe {
		isMeant := name == broker || broker == results.Unattributed
		if isMeant && !slices.Contains(r.End.LeftDown, name) {
			sum.add(sends)
		}
	}
	return sum
}

// probeIsHealthy reports whether a new producer was served without errors.
func (r *review) probeIsHealthy() bool {
	all := r.probeOf(results.Unattributed)
	return all.All > 0 && all.isHealthy()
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
