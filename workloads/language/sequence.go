package language

import (
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

const defaultWait = 5 * time.Second

// readSequentialPhase reads the load and the events of a phase that has `sequence`.
func (d *decoder) readSequentialPhase(o *object, phase *workloads.Phase) {
	if phase.Drain {
		o.reject("sequence", i18n.Sprintf("a drain phase has no %s", quote("sequence")), i18n.Sprintf("move it to a phase with load"))
		return
	}

	phase.Sequential = true
	phase.Duration = workloads.MaxDuration
	for _, key := range []string{"duration", "messages", "events"} {
		if o.has(key) {
			o.reject(key, i18n.Sprintf("a phase with `sequence` lasts as long as these events need, so it has no %s", quote(key)),
				i18n.Sprintf("leave one out"))
		}
	}

	d.readInitialChanges(o, phase)
	phase.Events = append(phase.Events, d.readSequence(o, phase)...)

	// A constant rate is the same for any length.
	phase.Arrivals = d.readArrivals(o, max(time.Second, phase.KnownDuration()))
	changesRate := func(a workloads.Arrivals) bool { return len(a.Rate) > 1 || a.Process == workloads.Trace }
	if slices.ContainsFunc(phase.Arrivals, changesRate) {
		o.reject("arrivals", i18n.Sprintf("the length of a phase with `sequence` is not known, so its rate cannot change"),
			i18n.Sprintf("use a constant rate, such as `arrivals: 100/s`"))
	}
}

// readSequence returns the events of `sequence` in the order in which they happen.
func (d *decoder) readSequence(o *object, phase *workloads.Phase) (events []workloads.Event) {
	path := o.pathTo("sequence")
	hint := i18n.Sprintf("for example `sequence: [{after: 5s, fault: {kill: any master}}]`")
	for i, item := range d.readEventList(o, "sequence", hint) {
		events = append(events, d.readSequenceEvent(item, fmt.Sprintf("%s.%d", path, i), phase)...)
	}
	if len(events) == 0 && !d.HasErrorIn(path) {
		o.reject("sequence", i18n.Sprintf("the sequence has no events"), hint)
	}

	if o.word("order", "sequential", choicesOf("phase", "order")...) == "random" {
		newTimeSampler(d.plan.Seed, path).Shuffle(len(events), func(i, k int) { events[i], events[k] = events[k], events[i] })
		for i := range events {
			events[i].Drawn = true
		}
	}
	return events
}

// readSequenceEvent reads one entry of the list, and returns an event for each time that it happens.
func (d *decoder) readSequenceEvent(n *node, path string, phase *workloads.Phase) []workloads.Event {
	o := d.readObject(n, path, i18n.Sprintf("an event"), "sequenceEvent")
	byDefault := workloads.Dist{Kind: workloads.DistFixed, A: asMicros(defaultWait)}
	after := d.readDist(o, "after", times, byDefault, 0, asMicros(workloads.MaxDuration))

	// No wait is 0, because that stands for a change at the start of the phase.
	sampler := newTimeSampler(d.plan.Seed, path)
	waits := make([]time.Duration, o.integer("times", 1, 1, maxOccurrences))
	for i := range waits {
		waits[i] = max(time.Millisecond, d.scaleTime(sampler.sampleTime(after)))
	}

	return d.readOccurrences(o, without(keysOf("sequenceEvent"), "after", "times"), waits, phase)
}
