package failover

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
)

// Recovery turns the observations of a fault into events while it is still being watched. It uses the calculation of
// Decompose, so both agree on the length of an outage. It is not safe for concurrent use.
type Recovery struct {
	watch      *Watch
	action     string
	injectedAt time.Duration    // in the time of the observations
	runMillis  int64            // the same moment in the time of the run
	reported   map[string]int64 // AtMillis of the last event, by kind and subject
}

// Recovery follows the recovery from a fault that took effect at injectedAt, in a run that began at start.
func (w *Watch) Recovery(action string, start, injectedAt time.Time) *Recovery {
	return &Recovery{w, action, injectedAt.Sub(w.obs.dueAt), injectedAt.Sub(start).Milliseconds(), map[string]int64{}}
}

// NewEvents returns the steps of the recovery that no earlier call has returned. An outage is reported again if
// a later one takes its place as the main effect of the fault.
func (r *Recovery) NewEvents() (events []results.LiveEvent) {
	add := func(ev results.LiveEvent, after time.Duration) {
		ev.Action, ev.AtMillis = r.action, r.runMillis+wholeMillis(after)
		if last, ok := r.reported[ev.Kind+ev.Subject]; !ok || ev.AtMillis > last+stallThreshold.Milliseconds() {
			r.reported[ev.Kind+ev.Subject] = ev.AtMillis
			events = append(events, ev)
		}
	}
	f := results.Fault{Gap: map[string]int64{}}
	g := r.watch.obs.decompose(&f, r.injectedAt, r.watch.now(), func(int) string { return "" })
	if step := cmp.Or(f.Step(results.StepElected), f.Step(results.StepSwitched)); step != nil {
		node := r.nodeName(step.Detail)
		text := i18n.Coded("live.master", "%s is the new master of %s", node, r.watch.broker)
		add(results.LiveEvent{Kind: results.LiveElected, Subject: node, Message: text}, time.Duration(step.AfterMicros)*time.Microsecond)
	}
	if step := f.Step(results.StepLed); step != nil {
		node := r.nodeName(step.Detail)
		text := i18n.Coded("live.leader", "%s is the new controller leader", node)
		add(results.LiveEvent{Kind: results.LiveElected, Subject: node, Message: text}, time.Duration(step.AfterMicros)*time.Microsecond)
	}
	for i, gap := range []interval{g.sending, g.consuming} {
		clients, length := []string{results.Producers, results.Consumers}[i], gap.length().Round(time.Millisecond)
		switch {
		case min(length, gap.to-r.injectedAt) < minOutage: // too short, or the end of an earlier outage
		case gap.open:
			text := i18n.Coded("live.outage", "%s are not being served", i18n.Term(clients))
			add(results.LiveEvent{Kind: results.LiveOutage, Subject: clients, Message: text}, gap.begin()-r.injectedAt)
		default:
			text := i18n.Coded("live.served", "%s are served again after an outage of %s", i18n.Term(clients),
				i18n.Micros(length.Microseconds()))
			add(results.LiveEvent{Kind: results.LiveServed, Subject: clients, Outage: length.Milliseconds(), Message: text},
				gap.to-r.injectedAt)
		}
	}
	return events
}

// nodeName returns the name of the node at an address, or the address if the profile does not name it.
func (r *Recovery) nodeName(address string) string {
	nodes := r.watch.monitor.cfg.Nodes()
	if i := slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Address == address }); i >= 0 {
		return nodes[i].Name
	}
	return address
}
