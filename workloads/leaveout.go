package workloads

import (
	"slices"

	"rmqbench/profiles/faults"
)

// This file removes parts from a plan. Each method leaves a valid plan, as long as a producer group remains.

// RemoveFaults removes all faults with this action from the plan.
func (p *Plan) RemoveFaults(action faults.Action) {
	p.LeftOut = append(p.LeftOut, string(action))
	p.removeEvents(func(e Event) bool { return e.Fault != nil && e.Fault.Action == action })
}

// RemoveFault removes the faults that have the action, the target and the peers of f, and the thresholds that then have no fault.
func (p *Plan) RemoveFault(f *faults.Fault) {
	p.LeftOut = append(p.LeftOut, f.String())
	p.removeEvents(func(e Event) bool { return e.Fault != nil && e.Fault.String() == f.String() })
	p.removeThresholds(func(t Threshold) bool { return t.Fault == string(f.Action) && !p.HasFault(f.Action) })
}

// RemoveProducer removes a producer group, with its thresholds and the checks that only it could violate. If no other group
// sends to its topic, it also removes that topic and its consumer groups.
func (p *Plan) RemoveProducer(name string) {
	i := slices.IndexFunc(p.Producers, func(g Producer) bool { return g.Name == name })
	if i < 0 {
		return
	}

	removed := p.Producers[i]
	p.LeftOut = append(p.LeftOut, name)
	p.Producers = slices.Delete(p.Producers, i, i+1)
	for k := range p.Phases {
		phase := &p.Phases[k]
		phase.Arrivals = slices.DeleteFunc(phase.Arrivals, func(a Arrivals) bool { return a.Producer == name })
	}

	p.removeThresholds(func(t Threshold) bool {
		canViolate := func(g Producer) bool { return g.CanViolate(t.Metric) }
		return t.Group == name || !slices.ContainsFunc(p.Producers, canViolate)
	})

	if removed.IsStep {
		p.RemoveConsumer(name)
	}
	if slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.Topic == removed.Topic }) {
		return
	}

	for _, c := range slices.Clone(p.Consumers) {
		if c.Topic == removed.Topic {
			p.RemoveConsumer(c.Name)
		}
	}
	p.Topics = slices.DeleteFunc(p.Topics, func(t Topic) bool { return t.Name == removed.Topic && !p.IsApplicationTopic(t.Name) })
}

// RemoveConsumer removes a consumer group, with its events and thresholds, and with what it publishes.
func (p *Plan) RemoveConsumer(name string) {
	i := p.ConsumerIndex(name)
	if i < 0 {
		return
	}

	p.LeftOut = append(p.LeftOut, name)
	p.Consumers = slices.Delete(p.Consumers, i, i+1)
	p.removeThresholds(func(t Threshold) bool { return t.Group == name })

	for _, phase := range p.Phases {
		for _, e := range phase.Events {
			delete(e.Members, name)
			delete(e.Processing, name)
			delete(e.Fail, name)
		}
	}
	p.removeEvents(func(e Event) bool {
		changesNobody := (e.Members != nil || e.Processing != nil || e.Fail != nil) && len(e.Members)+len(e.Processing)+len(e.Fail) == 0
		return changesNobody || e.Group() == name
	})

	if slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.IsStep && g.Name == name }) {
		p.RemoveProducer(name)
	}
}

// RemoveGroupEvent removes every occurrence of an event that has a Group.
func (p *Plan) RemoveGroupEvent(event Event) {
	p.LeftOut = append(p.LeftOut, event.describe().Text)
	p.removeEvents(func(e Event) bool {
		return e.Group() != "" && e.Rewind == event.Rewind && e.Pause == event.Pause && e.Crash == event.Crash
	})
}

// Group returns the consumer group of an event that acts on exactly one, or "".
func (e Event) Group() string {
	switch {
	case e.Rewind != nil:
		return e.Rewind.Group
	case e.Pause != nil:
		return e.Pause.Group
	case e.Crash != nil:
		return e.Crash.Group
	}
	return ""
}

func (p *Plan) removeEvents(isRemoved func(Event) bool) {
	for i := range p.Phases {
		p.Phases[i].Events = slices.DeleteFunc(p.Phases[i].Events, isRemoved)
	}
}

func (p *Plan) removeThresholds(isRemoved func(Threshold) bool) {
	p.Thresholds = slices.DeleteFunc(p.Thresholds, isRemoved)
}
