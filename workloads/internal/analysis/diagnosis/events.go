package diagnosis

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// noticeMillis is how long before its report an observed event may have happened: the name server has
// to learn of it, and the run has to ask the name server.
const noticeMillis = 2000

// knownEvent is something that happened to a node, whoever caused it. It lasts until it is undone and
// its outages have ended. An episode that begins in that time belongs to it for as long as the episode
// continues, also on another broker, because that one takes over the load and the consumers.
type knownEvent struct {
	node                 string
	broker               string // empty for a node on which all brokers may depend
	fromMillis, toMillis int64
	description          i18n.Message
	// isPlanned is true for a fault of the plan, and for anything in a drill. The report describes
	// these, so their own broker needs no diagnosis while they last.
	isPlanned bool
}

func (e *knownEvent) isAt(broker string) bool { return e.broker == "" || covers(broker, e.broker) }

func (e *knownEvent) overlaps(fromMillis, toMillis int64) bool {
	return toMillis >= e.fromMillis && fromMillis <= e.toMillis
}

// listEvents returns the known events, those first that say the most.
func listEvents(run *results.Run) []knownEvent {
	return slices.Concat(listFaults(run), listRollingRestarts(run), listObserved(run), listDrillOutages(run))
}

// listRollingRestarts returns each whole procedure, because it also moves the load between the restarts of its nodes.
func listRollingRestarts(run *results.Run) (all []knownEvent) {
	for _, e := range run.Events {
		if e.What == results.RollingRestart {
			all = append(all, knownEvent{
				node:        e.Target,
				fromMillis:  e.AtMillis,
				toMillis:    e.AtMillis + e.TookMillis,
				description: e.Result,
				isPlanned:   true,
			})
		}
	}
	return all
}

func listFaults(run *results.Run) (all []knownEvent) {
	for i, fault := range run.Faults {
		node := cmp.Or(fault.Node, fault.Broker, fault.Target)
		fromMillis, toMillis := spanWithOutages(run, i)
		event := knownEvent{
			node:        node,
			fromMillis:  fromMillis,
			toMillis:    math.MaxInt64,
			description: i18n.Sprintf("the run injected the fault %s into %s", fault.Action, node),
			isPlanned:   fault.Action != results.Died,
		}

		if !event.isPlanned {
			event.description = i18n.Coded("node.down", "node %s is down", node)
		}
		if fault.Role == results.RoleMaster || fault.Role == results.RoleSlave {
			event.broker = fault.Broker
		}
		if end, hasEnded := endOfFault(run, &fault); hasEnded {
			event.toMillis = max(end, toMillis)
		}
		all = append(all, event)
	}
	return all
}

// listObserved returns the times in which a node was down, or a broker had no writable master, and the
// changes of masters.
func listObserved(run *results.Run) (all []knownEvent) {
	faults := listFaults(run)

	for i, observed := range run.Events {
		if observed.What != "down" && observed.What != "master" && !leavesRoute(observed) {
			continue
		}

		event := knownEvent{
			node:        observed.Target,
			broker:      brokerOfNode(run, observed.Target),
			fromMillis:  observed.AtMillis - noticeMillis,
			toMillis:    endOfObserved(observed, run.Events[i+1:]),
			description: observed.Result,
		}
		event.isPlanned = run.Workload.Drill || slices.ContainsFunc(faults, func(fault knownEvent) bool {
			return fault.isPlanned && fault.isAt(event.broker) && fault.overlaps(event.fromMillis, observed.AtMillis)
		})

		event.coverOutages(run.Outages, observed)
		all = append(all, event)
	}
	return all
}

func leavesRoute(e results.Event) bool { return e.Result.Code == "route.left" }

// endOfObserved returns when one of the later events undid an observed event.
func endOfObserved(observed results.Event, later []results.Event) int64 {
	if observed.What == "master" {
		return observed.AtMillis
	}

	undoing := []string{"up"}
	if leavesRoute(observed) {
		undoing = []string{"route", "master"}
	}

	for _, e := range later {
		if e.Target == observed.Target && slices.Contains(undoing, e.What) {
			return e.AtMillis
		}
	}
	return math.MaxInt64
}

// coverOutages extends an event over the outages that list it.
func (e *knownEvent) coverOutages(outages []results.Outage, observed results.Event) {
	isSame := func(listed results.OutageEvent) bool {
		return listed.Node == observed.Target && listed.AtMillis == observed.AtMillis
	}

	for _, outage := range outages {
		if slices.ContainsFunc(outage.Events, isSame) {
			from, to := outage.Extent()
			e.fromMillis = min(e.fromMillis, from)
			e.toMillis = max(e.toMillis, to)
		}
	}
}

// brokerOfNode returns "" for a node that is known to be no broker.
func brokerOfNode(run *results.Run, name string) string {
	broker, _, _ := strings.Cut(name, "/")
	i := slices.IndexFunc(run.Nodes, func(n results.Node) bool { return n.Name == name })

	switch {
	case i < 0:
		return broker
	case run.Nodes[i].Role != "broker":
		return ""
	}
	return cmp.Or(run.Nodes[i].Settings["brokerName"], broker)
}

// listDrillOutages returns the outages of a drill that have no event. They are the only trace of what
// an operator does unseen, such as a freeze.
func listDrillOutages(run *results.Run) (all []knownEvent) {
	for _, outage := range run.Outages {
		if !run.Workload.Drill || len(outage.Events) > 0 {
			continue
		}

		event := knownEvent{
			node:        outage.Broker,
			description: i18n.Sprintf("the drill had an outage of %s", outage.Length()),
			isPlanned:   true,
		}
		event.fromMillis, event.toMillis = outage.Extent()
		if outage.Broker != results.Unattributed {
			event.broker = outage.Broker
		}
		all = append(all, event)
	}
	return all
}

// findEvent returns the event of an interval or of the one before it, because messages are counted when
// they end. It prefers an event at the broker itself, and returns nil if there is none at all.
func (r *runEvidence) findEvent(broker string, in *interval) (found *knownEvent) {
	fromMillis := in.EndMillis - in.SpanMillis - in.previous.SpanMillis
	for i := range r.events {
		event := &r.events[i]
		if !event.overlaps(fromMillis, in.EndMillis) {
			continue
		}
		if event.isAt(broker) {
			return event
		}
		found = cmp.Or(found, event)
	}
	return found
}

// eventCauses are the causes that say more exactly what an event was.
var eventCauses = []results.Cause{
	results.CauseNoResponse, results.CauseFailover, results.CauseUnregistered, results.CausePermission, results.CauseSlaveDown,
}

// isDueToEvent reports whether the episode's event replaces what the samples have shown. It does not if
// they say what that event was, or if another broker has given its own reason for rejecting sends.
func (t *trouble) isDueToEvent(bySamples candidate) bool {
	if t.event == nil || slices.Contains(eventCauses, bySamples.Cause) {
		return false
	}
	return t.event.isAt(t.broker) || !bySamples.isRejection
}

// explain charges a symptom to the event with which it began.
func (e *knownEvent) explain(f results.Finding) results.Finding {
	f.Evidence = i18n.Sprintf("this began during an event: %s", e.description).And(f.Evidence)
	if e.isAt(f.Where) {
		f.What = i18n.Sprintf("after the interruption, %s", f.What)
	} else {
		f.What = i18n.Sprintf("its interruption affects %s, where %s", f.Where, f.What)
	}

	f.Where = e.node
	f.Cause = results.CauseEvent
	f.NextStep = i18n.Sprintf("compare with a run without this event")
	return f
}

// spanWithOutages returns the period that covers the injection of the fault with an index, and all its outages. An outage begins
// with the last request that was served, which can lie in the interval before the fault.
func spanWithOutages(run *results.Run, fault int) (fromMillis, toMillis int64) {
	fromMillis = run.Faults[fault].AtMillis
	toMillis = fromMillis

	for _, outage := range run.Outages {
		if outage.HasFault(fault) {
			from, to := outage.Extent()
			fromMillis = min(fromMillis, from)
			toMillis = max(toMillis, to)
		}
	}
	return fromMillis, toMillis
}

// endOfFault returns when a fault was undone. One without a length lasts until an event undoes it, unless it is a restart.
func endOfFault(run *results.Run, fault *results.Fault) (millis int64, hasEnded bool) {
	if fault.ForMillis > 0 || fault.Action == "restart" || fault.Action == "corrupt" {
		return fault.AtMillis + fault.ForMillis, true
	}

	for _, event := range run.Events {
		if event.AtMillis > fault.AtMillis && slices.Contains([]string{"start", "thaw", "heal"}, event.What) {
			return event.AtMillis + event.TookMillis, true
		}
	}
	return 0, false
}

// isPlanned reports whether a planned fault affects a broker in an interval.
func (r *runEvidence) isPlanned(broker string, point *results.Point) bool {
	return r.hasPlannedFault(broker, point.EndMillis-point.SpanMillis, point.EndMillis)
}

func (r *runEvidence) hasPlannedFault(broker string, fromMillis, toMillis int64) bool {
	return slices.ContainsFunc(r.events, func(e knownEvent) bool {
		return e.isPlanned && e.isAt(broker) && e.overlaps(fromMillis, toMillis)
	})
}

// markHandicappedGroups marks the groups that the workload pauses, rewinds or resizes.
func (r *runEvidence) markHandicappedGroups() {
	for _, event := range r.Events {
		// An event that adds members may end a backlog which has waited since the start.
		if event.Group != "" {
			r.markSlowGroup(event.Group, 0)
		}
	}
}

// markSlowGroup records that the deliveries to a group may be late through no fault of the brokers, from a time on.
func (r *runEvidence) markSlowGroup(name string, fromMillis int64) {
	if _, isMarked := r.slowGroups[name]; !isMarked {
		r.slowGroups[name] = fromMillis
	}
}

// isPrompt reports whether a group is expected to take its messages at once, in an interval that ends at a time.
func (r *runEvidence) isPrompt(group string, endMillis int64) bool {
	from, isMarked := r.slowGroups[group]
	return !isMarked || endMillis <= from
}

// areAllPrompt reports whether isPrompt is true for every group.
func (r *runEvidence) areAllPrompt(endMillis int64) bool {
	for group := range r.slowGroups {
		if !r.isPrompt(group, endMillis) {
			return false
		}
	}
	return true
}
