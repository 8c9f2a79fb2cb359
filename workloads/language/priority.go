package language

import (
	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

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
		if len(text) != 1 || text[0] < '0' || text[0] > '0'+workloads.MaxPriority {
			d.Report(at, path,
				i18n.Sprintf("a priority is a whole number from 0 to %d, found %s", workloads.MaxPriority, quote(text)), example)
		}
	})

	if d.ErrorCount() > before {
		return nil
	}

	for _, one := range mix {
		priority := int(one.Name[0] - '0')
		for len(weights) <= priority {
			weights = append(weights, 0)
		}
		weights[priority] = one.Weight
	}

	if len(mix) == 0 {
		d.Report(n.At, path, i18n.Sprintf("`priority` has no value"), example)
	}
	return weights
}
