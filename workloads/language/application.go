package language

import "rmqbench/internal/i18n"

// startGroupsAtEnd makes the consumer groups of an application's topics leave out what these topics already have.
func (d *decoder) startGroupsAtEnd(root *node) {
	for i := range d.plan.Consumers {
		c := &d.plan.Consumers[i]
		if !d.plan.IsApplicationTopic(c.Topic) {
			continue
		}

		if from := nodeAt(root, "consumers", c.Name, "from"); from != nil && from.Text == "first" {
			d.Report(from.At, "consumers."+c.Name+".from",
				i18n.Sprintf("`from: first` would read all that the application has stored in topic %s", quote(c.Topic)),
				i18n.Sprintf("leave it out"))
		}
		c.FromLast = true
	}
}

// nodeAt returns the node to which some keys lead, or nil.
func nodeAt(n *node, keys ...string) *node {
	for _, key := range keys {
		if n = n.Get(key); n == nil {
			break
		}
	}
	return n
}
