package workloads

import (
	"slices"
	"strconv"

	"rmqbench/results/i18n"
)

// MaxPriority is the highest priority of a message; the lowest is 0. JMS has the same range.
const MaxPriority = 9

// readPriority reads `5`, `[0, 7]` or `{0: 90%, 7: 10%}`.
func (d *decoder) readPriority(o *object, topic string) (weights []float64) {
	n, path := o.value("priority"), o.pathTo("priority")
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
	if t := d.plan.TopicOf(topic); len(mix) == 0 {
		d.Report(n.At, path, i18n.Sprintf("`priority` has no value"), example)
	} else if t.Queues > 0 && (t.Queues < len(weights) || t.Divided) && !d.incomplete {
		o.reject("priority", i18n.Sprintf("RocketMQ keeps each priority in the queue of that number, and topic %s has %s",
			quote(topic), t.describe()), i18n.Sprintf("give the topic at least %s on each broker", plural(len(weights), "queue")))
	}
	return weights
}

// HasPriorities reports whether a producer group sends messages with a priority to a topic.
func (p *Plan) HasPriorities(topic string) bool {
	return slices.ContainsFunc(p.Producers, func(g Producer) bool { return g.Topic == topic && g.Priority != nil })
}
