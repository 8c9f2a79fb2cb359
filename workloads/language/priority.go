package workloads

import (
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
)

// MaxPriority is the highest priority of a message; the lowest is 0. JMS has the same range.
const MaxPriority = 9

// readPriority reads `5`, `[0, 7]` or `{0: 90%, 7: 10%}`.
func (d *decoder) readPriority(o *object) (weights []float64) {
	n := o.value("priority")
	path := o.pathTo("priority")
	if n == nil {
		return nil
	}

	example := i18n.Sprintf("for example `priority: 5` or `priority: {0: 90%%, 7: 10%%}`")
	before := d.ErrorCount()

	mix := d.readWeighted(n, path, i18n.Sprintf("value"), example, func(text string, at span) {
		if len(text) != 1 || text[0] < '0' || text[0] > '0'+MaxPriority {
			d.Report(at, path, i18n.Sprintf("a priority is a whole number from 0 to %d, found %s", MaxPriority, quote(text)), example)
		}
	})

	if d.ErrorCount() > before {
		return nil
	}

	for _, one := range mix {
		priority, _ := strconv.Atoi(one.Name)
		weights = append(weights, make([]float64, max(0, priority+1-len(weights)))...)
		weights[priority] = one.Weight
	}

	if len(mix) == 0 {
		d.Report(n.At, path, i18n.Sprintf("`priority` has no value"), example)
	}
	return weights
}

// HasPriorities reports whether a producer group sends messages with a priority to a topic.
func (p *Plan) HasPriorities(topic string) bool {
	return slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.Topic == topic && g.Priority != nil })
}

// CheckPriorityQueues returns an error if a topic lacks a queue for one of its priorities, which RocketMQ needs.
func (p *Plan) CheckPriorityQueues() error {
	for _, g := range p.Producers {
		if t := p.TopicOf(g.Topic); g.Priority != nil && t.Queues > 0 && (t.Queues < len(g.Priority) || t.Divided) {
			return i18n.Errorf("RocketMQ keeps each priority in the queue of that number, and topic %s has %s: "+
				"give the topic at least %s on each broker", quote(g.Topic), t.describe(), plural(len(g.Priority), "queue"))
		}
	}
	return nil
}
