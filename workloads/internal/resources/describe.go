package resources

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
)

// Describe returns a heading and an indented line for each resource, first for those of others and
// then for the run's own. It leaves nothing out, because users give their consent to this text.
func (s Set) Describe() (lines []i18n.Message) {
	addSection := func(heading i18n.Message, section Set) {
		if len(section) > 0 {
			lines = append(lines, heading)
		}
		for _, r := range section {
			lines = append(lines, r.describe())
		}
	}

	addSection(i18n.Sprintf("The run uses these existing resources:"), s.Existing())
	addSection(i18n.Sprintf("The run has these resources of its own:"), s.Where(func(r Resource) bool { return r.Own }))

	// Over gRPC, several producers of the workload may be in the same group.
	return slices.CompactFunc(lines, func(a, b i18n.Message) bool { return a.Text == b.Text })
}

func (r Resource) describe() i18n.Message {
	subject := r.describeSubject()
	if len(r.Clusters) > 0 {
		subject = i18n.Sprintf("%s in cluster %s", subject, strings.Join(r.Clusters, ", "))
	}

	var actions []i18n.Message
	for _, action := range r.Actions {
		actions = append(actions, actionTexts[action])
	}
	if r.Allowed {
		actions = append(actions, i18n.Sprintf("take what is meant for others (allowSharedGroups)"))
	}
	return i18n.Sprintf("  %s: %s", subject, i18n.Join(actions, ", "))
}

func (r Resource) describeSubject() i18n.Message {
	names := r.DescribeNames()
	switch {
	case r.Purpose == Traces:
		return i18n.Sprintf("trace topic %s", names)
	case r.Kind == Topic:
		return i18n.Sprintf("topic %s", names)
	case r.Kind == ConsumerGroup:
		return i18n.Sprintf("consumer group %s", names)
	case r.Kind == ProducerGroup:
		return i18n.Sprintf("producer group %s", names)
	}
	return i18n.Sprintf("broker setting %s", names)
}

// DescribeNames returns the name of the resource, or the range of its names: "a-0 … a-99".
func (r Resource) DescribeNames() string {
	names := r.Names()
	if len(names) == 1 {
		return names[0]
	}
	return names[0] + " … " + names[len(names)-1]
}

var actionTexts = map[Action]i18n.Message{
	Create:       i18n.Coded("action.create", "create"),
	Change:       i18n.Coded("action.change", "set"),
	SwitchToPop:  i18n.Coded("action.switchToPop", "set the request mode to POP"),
	Join:         i18n.Coded("action.join", "join"),
	Send:         i18n.Coded("action.send", "send"),
	Consume:      i18n.Coded("action.consume", "consume"),
	ResetOffsets: i18n.Coded("action.resetOffsets", "reset offsets"),
	Watch:        i18n.Coded("action.watch", "read offsets"),
	ReadRetries:  i18n.Coded("action.readRetries", "read retries and dead letters"),
	Delete:       i18n.Coded("action.delete", "delete"),
}
