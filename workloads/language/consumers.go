package language

import (
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// readConsumers reads the groups in two passes. The first finds out what each group publishes, because a group may consume
// what a later one publishes, and is checked against the producers of its topic.
func (d *decoder) readConsumers(o *object) {
	var groups []consumerEntry
	o.eachNamed("consumers", i18n.Sprintf("consumer groups"), func(name string, at span, n *node) {
		path := "consumers." + name
		d.checkName(name, at, path, i18n.Sprintf("a consumer group's name"), plainName)

		group := d.readObject(n, path, i18n.Sprintf("consumer group %s", quote(name)), "consumer")
		groups = append(groups, consumerEntry{object: group, name: name, topic: d.readGroupTopic(group), publish: d.readPublish(group)})
	})

	d.addSteps(groups)
	for _, group := range groups {
		d.plan.Consumers = append(d.plan.Consumers, d.readConsumer(group))
	}
	d.consumerEntries = groups
}

// consumerEntry is a consumer group after the first pass.
type consumerEntry struct {
	*object
	name, topic string
	publish     *workloads.Publish
}

func (d *decoder) readConsumer(group consumerEntry) workloads.Consumer {
	o := group.object
	topic := group.topic
	d.checkConsumedTopic(o, topic)

	mode := workloads.Push
	if d.plan.HasPriorities(topic) {
		mode = workloads.Pop
	}

	c := workloads.Consumer{
		Name:         group.name,
		Topic:        topic,
		Members:      o.integer("members", 1, 0, maxInstances),
		Mode:         workloads.Mode(o.word("mode", string(mode), choicesOf("consumer", "mode")...)),
		Broadcast:    o.flag("broadcast", false),
		Tags:         d.readSubscription(o, topic),
		SQL:          d.readSQL(o),
		FromLast:     o.word("from", "first", choicesOf("consumer", "from")...) == "last",
		Processing:   d.readProcessing(o, "processing"),
		Threads:      o.integer("threads", defaultThreads, 1, maxThreads),
		Batch:        o.integer("batch", 0, 1, maxPullBatch),
		PullBatch:    o.integer("pullBatch", 0, 1, maxPullBatch),
		Fail:         d.readFail(o, "fail"),
		MaxReconsume: o.integer("maxReconsume", workloads.DefaultMaxReconsume, 1, 1000),
		Pause:        d.readEvery(o, "pause"),
		Slow:         d.readSlow(o),
		Churn:        d.readEvery(o, "churn"),
		Reply:        d.readDist(o, "reply", sizes, workloads.Dist{}, 0, maxReplyBytes),
		Publish:      group.publish,
		Match:        d.readMatch(o, topic),
	}
	if c.SQL != "" {
		c.Tags = ""
	}
	if c.Mode == workloads.Pop {
		c.Invisible = o.duration("invisible", workloads.DefaultInvisible, time.Second, 12*time.Hour)
	}

	d.checkConsumer(o, &c)
	return c
}

// checkConsumer reports settings that exclude each other.
func (d *decoder) checkConsumer(o *object, c *workloads.Consumer) {
	either := i18n.Sprintf("leave one out")
	switch {
	case o.has("sql") && o.has("tags"):
		o.reject("sql", i18n.Sprintf("`tags` and `sql` exclude each other"),
			i18n.Sprintf("test `TAGS` in the expression, or keep only `tags`"))
	case d.plan.HasPriorities(c.Topic) && c.Mode != workloads.Pop:
		o.reject("mode", i18n.Sprintf("topic %s has priorities, which only POP consumers observe", quote(c.Topic)),
			i18n.Sprintf("write `mode: pop`, or leave it out"))
	case d.plan.HasPriorities(c.Topic) && c.Broadcast:
		o.reject("broadcast", i18n.Sprintf("topic %s has priorities, which only POP consumers observe", quote(c.Topic)),
			i18n.Sprintf("make a consumer group for each reader"))
	case o.has("invisible") && c.Mode != workloads.Pop:
		o.reject("invisible", i18n.Sprintf("`invisible` requires `mode: pop`"), i18n.Sprintf("write `mode: pop`, or leave it out"))
	case c.Broadcast && c.Mode == workloads.Pop:
		o.reject("broadcast",
			i18n.Sprintf("`mode: pop` and `broadcast` exclude each other: POP delivers a message to one member"), either)
	case c.Broadcast && o.has("churn"):
		o.reject("churn", i18n.Sprintf("`broadcast` and `churn` exclude each other: broadcast offsets are local, "+
			"so what an absent member misses is not known"), either)
	case c.Broadcast && c.Publish != nil:
		o.reject("publish", i18n.Sprintf("`broadcast` and `publish` exclude each other: every member would publish each message"),
			either)
	case o.has("reply") && d.lacksRequests(c.Topic):
		o.reject("reply", i18n.Sprintf("no producer group of topic %s sends requests", quote(c.Topic)),
			i18n.Sprintf("write `request: true` in the producer group, or leave out `reply`"))
	case o.has("fail"):
		d.checkMayFail(o, "fail", c)
	}
}

// checkMayFail reports a key that makes the handlers of a group fail, if the group would not get its messages again.
func (d *decoder) checkMayFail(o *object, key string, c *workloads.Consumer) {
	switch {
	case c.Broadcast:
		o.reject(key,
			i18n.Sprintf("`broadcast` and `fail` exclude each other: a broadcast message that fails is not delivered again"),
			i18n.Sprintf("leave one out"))
	case d.sendsNothing:
		o.reject(key, i18n.Sprintf("`fail` applies to the run's own messages, and the workload only consumes"),
			i18n.Sprintf("leave it out"))
	case c.Mode == workloads.Pull:
		o.reject(key,
			i18n.Sprintf("`mode: pull` and `fail` exclude each other: a pull consumer does not send failed messages back for a retry"),
			i18n.Sprintf("use `mode: push`, or leave out `fail`"))
	}
}

// checkSlowMembers reports slow members in a group that never has a processing time. It must follow the phases.
func (d *decoder) checkSlowMembers() {
	for i, o := range d.consumerEntries {
		c := &d.plan.Consumers[i]
		if c.Slow.Factor > 1 && !d.plan.Processes(c) && !d.HasErrorIn(o.path) && !d.HasErrorIn("phases") {
			o.reject("slow", i18n.Sprintf("`slow` multiplies the processing time, and the group has none"),
				i18n.Sprintf("write `processing`, for example `processing: 1ms`"))
		}
	}
}

// readProcessing reads the processing time under a key.
func (d *decoder) readProcessing(o *object, key string) workloads.Dist {
	return d.readDist(o, key, times, workloads.Dist{Kind: workloads.DistFixed}, 0, asMicros(maxProcessing))
}

// lacksRequests reports whether it is certain that no producer group sends requests to a topic.
func (d *decoder) lacksRequests(topic string) bool {
	sendsRequests := func(p workloads.Producer) bool { return p.Request }
	return topic != "" && !d.incomplete && !slices.ContainsFunc(d.producersOf(topic), sendsRequests)
}

// readFail reads `1%` or `{share: 10%, attempts: 2}` under a key.
func (d *decoder) readFail(o *object, key string) workloads.Fail {
	n := o.value(key)
	if n == nil {
		return workloads.Fail{}
	}
	if n.Kind == scalarNode {
		return workloads.Fail{Share: d.readQuantity(n, o.pathTo(key), key, shares, 0, 0, 1), Attempts: 1}
	}

	form := o.nested(key, "failForm")
	out := workloads.Fail{Attempts: 1}
	if form.required("share", i18n.Sprintf("for example `fail: {share: 1%%, attempts: 2}`")) != nil {
		out.Share = form.quantity("share", shares, 0, 0, 1)
	}

	if v := form.value("attempts"); v != nil && v.Text == "always" {
		out.Attempts = -1
	} else if v != nil {
		out.Attempts = form.integer("attempts", 1, 1, 1000)
	}

	return out
}

// readEvery reads `{every: 10s, for: 2s}`.
func (d *decoder) readEvery(o *object, key string) workloads.Every {
	if o.value(key) == nil {
		return workloads.Every{}
	}

	hint := i18n.Sprintf("for example `%s: {every: 10s, for: 2s}`", key)
	form := o.nested(key, "every")
	duration := func(key string) time.Duration {
		if form.required(key, hint) == nil {
			return 0
		}
		return form.duration(key, 0, time.Millisecond, workloads.MaxDuration)
	}

	e := workloads.Every{Period: duration("every"), For: duration("for")}
	if e.Period > 0 && e.For >= e.Period {
		d.Report(form.fields["for"].At, form.pathTo("for"),
			i18n.Sprintf("%s is not shorter than the period of %s", quote(form.fields["for"].Text), e.Period), hint)
	}
	return e
}

func (d *decoder) readSlow(o *object) workloads.Slow {
	if o.value("slow") == nil {
		return workloads.Slow{}
	}
	form := o.nested("slow", "slow")
	return workloads.Slow{
		Members: form.integer("members", 1, 1, maxInstances),
		Factor:  form.quantity("factor", numbers, defaultSlow, 1, 1e6),
	}
}

// checkConsumedTopic reports a topic without a producer, unless others than the run send to it.
func (d *decoder) checkConsumedTopic(o *object, topic string) {
	isWrittenByOthers := d.sendsNothing || o.has("match")

	// A producer group whose topic could not be read may be meant for this one.
	areProducersKnown := !d.incomplete && !d.stepsBroken && len(d.producersOf("")) == 0
	if topic != "" && !isWrittenByOthers && areProducersKnown && len(d.producersOf(topic)) == 0 {
		at := o.at
		if n := o.fields["topic"]; n != nil {
			at = n.At
		}
		d.Report(at, o.pathTo("topic"), i18n.Sprintf("no producer group writes to topic %s", quote(topic)),
			i18n.Sprintf("read a topic that is written, or add a producer group for it"))
	}
}

// readSQL reads an SQL92 filter. It checks the expression now, because a broker would reject it only during the
// run, and the group would receive nothing.
func (d *decoder) readSQL(o *object) string {
	hint := i18n.Sprintf("for example `sql: \"region = 'cn' AND amount > 100\"`")
	text, n := o.text("sql")
	if n == nil {
		return ""
	}

	text = strings.TrimSpace(text)
	switch message := findUnbalanced(text); {
	case text == "":
		o.reject("sql", i18n.Sprintf("`sql` is empty"), hint)
	case !message.IsZero():
		d.Report(n.At, o.pathTo("sql"), message, hint)
	case d.checkSQL != nil:
		if err := d.checkSQL(text); err != nil {
			d.Report(n.At, o.pathTo("sql"), i18n.Sprintf("brokers reject this expression: %s", err), hint)
		}
	}

	return text
}

// findUnbalanced returns an error message if a quote or parenthesis is unmatched, or i18n.None.
func findUnbalanced(text string) i18n.Message {
	depth, inQuotes := 0, false
	for _, r := range text {
		switch {
		case r == '\'':
			inQuotes = !inQuotes // a doubled quote closes and opens again
		case inQuotes:
		case r == '(':
			depth++
		case r == ')':
			depth--
		}

		if depth < 0 {
			return i18n.Sprintf("a `)` in the expression has no matching `(`")
		}
	}

	switch {
	case inQuotes:
		return i18n.Sprintf("a `'` in the expression is not closed")
	case depth > 0:
		return i18n.Sprintf("a `(` in the expression is not closed")
	}

	return i18n.None
}

// readSubscription turns `"*"`, `paid`, `"paid || refunded"` or `[paid, refunded]` into an
// expression. Producers must send each of these tags.
func (d *decoder) readSubscription(o *object, topic string) string {
	n := o.value("tags")
	if n == nil {
		return "*"
	}

	sent, areTagsKnown := d.tagsSentTo(topic)
	var names []string
	addTag := func(name string, at span) {
		names = append(names, name)
		if name == "*" || !d.checkSelectable(name, at, o.pathTo("tags")) {
			return
		}
		if areTagsKnown && !slices.Contains(sent, name) {
			d.Report(at, o.pathTo("tags"),
				i18n.Sprintf("no producer group of topic %s sets the tag %s", quote(topic), quote(name)), tagHint(name, sent))
		}
	}

	switch n.Kind {
	case scalarNode:
		for _, name := range splitSubscription(n.Text, sent) {
			addTag(name, n.At)
		}
	case listNode:
		for _, item := range n.Items {
			if item.Kind != scalarNode {
				d.reportWrongKind(item, o.pathTo("tags"), i18n.Sprintf("a tag"), i18n.Sprintf("a single value"),
					i18n.Sprintf("for example `[created, paid]`"))
				continue
			}
			addTag(item.Text, item.At)
		}
	case mapNode:
		d.Report(n.At, o.pathTo("tags"), i18n.Sprintf("`tags` of a consumer group is a list, not a mapping"),
			i18n.Sprintf("for example `[created, paid]`, or `\"*\"` for all"))
	}

	if len(names) == 0 || slices.Contains(names, "*") {
		return "*"
	}
	return strings.Join(names, " || ")
}

// tagsSentTo returns the tags that the producers of a topic set. areKnown is false if the topic may have others.
func (d *decoder) tagsSentTo(topic string) (tags []string, areKnown bool) {
	producers := d.producersOf(topic)
	for i := range producers {
		for _, tag := range producers[i].EffectiveTags() {
			tags = append(tags, tag.Name)
		}
	}
	return tags, topic != "" && len(producers) > 0 && !d.incomplete && !d.stepsBroken
}

// splitSubscription returns the tags of an expression. A text that is one of the sent tags means that tag, so it is not
// split or trimmed into others.
func splitSubscription(expression string, sent []string) (tags []string) {
	if slices.Contains(sent, expression) {
		return []string{expression}
	}

	for tag := range strings.SplitSeq(expression, "||") {
		tags = append(tags, workloads.TrimTag(tag))
	}
	return tags
}

// checkSelectable reports a tag that no subscription can name.
func (d *decoder) checkSelectable(tag string, at span, path string) bool {
	switch {
	case tag == "":
		d.Report(at, path, i18n.Sprintf("a subscription cannot have an empty tag"),
			i18n.Sprintf("leave it out; `sql: \"TAGS IS NULL\"` selects the messages without a tag"))
	case !workloads.IsSelectable(tag):
		d.Report(at, path,
			i18n.Sprintf("no group can subscribe to the tag %s: brokers split a subscription at `||`, and trim each part",
				quote(tag)),
			i18n.Sprintf("select it with `sql: \"TAGS = '…'\"`"))
	default:
		return d.checkStorable(workloads.AttributeTag, tag, at, path)
	}
	return false
}

func tagHint(name string, sent []string) i18n.Message {
	if len(sent) == 0 {
		return i18n.Sprintf("the group would receive nothing; give the producers `tags`, or leave this out")
	}
	return didYouMean(name, sent)
}
