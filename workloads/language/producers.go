package language

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

func (d *decoder) readProducers(o *object) {
	o.eachNamed("producers", i18n.Sprintf("producer groups"), func(name string, at span, n *node) {
		path := "producers." + name
		d.checkName(name, at, path, i18n.Sprintf("a producer group's name"), plainName)
		if slices.Contains(keysOf("demand"), name) {
			d.Report(at, path, i18n.Sprintf("a producer group cannot be called %s", quote(name)),
				i18n.Sprintf("the word has a meaning in `arrivals`; choose another"))
		}
		d.plan.Producers = append(d.plan.Producers, d.readProducer(name, path, n))
	})

	if !isEmptySection(o.fields["producers"]) {
		return
	}

	d.sendsNothing = describesNoSends(o)
	if !d.sendsNothing {
		d.plan.Producers = []workloads.Producer{d.readProducer(defaultProducer, "producers."+defaultProducer, &node{At: o.at})}
	}
}

func (d *decoder) readProducer(name, path string, n *node) workloads.Producer {
	o := d.readObject(n, path, i18n.Sprintf("producer group %s", quote(name)), "producer")
	p := workloads.Producer{
		Name:    name,
		Topic:   d.readGroupTopic(o),
		Count:   o.integer("count", 1, 1, maxInstances),
		Timeout: o.duration("timeout", defaultTimeout, time.Millisecond, maxTimeout),
		Size: d.readDist(o, "size", sizes, workloads.Dist{Kind: workloads.DistFixed, A: defaultSize},
			workloads.MinSize, workloads.MaxSize),
		Tags:        d.readProducerTags(o),
		Ordered:     o.flag("ordered", false),
		Delay:       d.readDelay(o),
		Transaction: d.readTransaction(o),
		Request:     o.flag("request", false),
		OneWay:      o.flag("oneWay", false),
	}

	p.Batch, p.AutoBatch = d.readBatch(o)

	// Templates may use the keys, and captured messages may bring their own.
	p.Keys = d.readKeys(o, p.Ordered)
	d.readContent(o, &p)
	p.Properties = d.readProperties(o, &p)

	// The content may have changed the size, on which this default depends.
	inFlight := min(cmp.Or(d.defaults.MaxInFlight, defaultInFlight), int(maxInFlightBytes/p.Size.Mean()))
	p.MaxInFlight = o.integer("maxInFlight", inFlight, 1, maxInFlight)

	p.Priority = d.readPriority(o)
	if name := o.word("compression", "none", choicesOf("producer", "compression")...); name != "none" {
		p.Compression = workloads.Compression(name)
	}

	p.CompressFrom = int(o.quantity("compressFrom", sizes, 0, workloads.MinSize, workloads.MaxSize))
	if o.has("compressFrom") && p.Compression == "" {
		o.reject("compressFrom", i18n.Sprintf("`compressFrom` needs an algorithm"),
			i18n.Sprintf("write `compression: zlib`, or leave it out"))
	}

	d.applyDefaults(o, &p)
	d.checkCompatible(o, &p)
	d.checkBatch(o, &p)
	d.fitContent(o, &p)
	d.checkAttributeSize(o, &p)
	return p
}

// producersOf returns the producer groups of a topic; for "", those whose topic could not be read.
func (d *decoder) producersOf(topic string) []workloads.Producer {
	return slices.DeleteFunc(slices.Clone(d.plan.Producers), func(p workloads.Producer) bool { return p.Topic != topic })
}

// incompatibleKeys are the pairs of features that a producer group cannot have together.
var incompatibleKeys = []struct {
	key, with string
	why       i18n.Message
}{
	{"batch", "delay", i18n.Sprintf("messages of a batch cannot be delayed")},
	{"batch", "transaction", i18n.Sprintf("a batch cannot be a transaction")},
	{"batch", "compression", i18n.Sprintf("producers do not compress batches")},
	{"batch", "request", i18n.Sprintf("a batch cannot be a request")},
	{"batch", "ordered", i18n.Sprintf("a batch goes to one queue, and the messages of a key to the queue of their key")},
	{"oneWay", "ordered", i18n.Sprintf("the next message of a key waits for an acknowledgement")},
	{"oneWay", "transaction", i18n.Sprintf("a transaction ends when its half message is acknowledged")},
	{"oneWay", "request", i18n.Sprintf("a request waits for its reply")},
	{"transaction", "delay", i18n.Sprintf("a half message cannot be delayed")},
	{"transaction", "request", i18n.Sprintf("a half message cannot be a request")},
	{"transaction", "ordered", i18n.Sprintf("a half message cannot be sent to the queue of its key")},
	{"request", "delay", i18n.Sprintf("a delayed request would time out")},
	{"ordered", "delay", i18n.Sprintf("delayed messages do not keep their order")},
	{"batch", "priority", i18n.Sprintf("a batch goes to one queue, and each priority has its own")},
	{"ordered", "priority", i18n.Sprintf("a message of a higher priority overtakes others")},
	{"delay", "priority", i18n.Sprintf("a message has only one type")},
	{"transaction", "priority", i18n.Sprintf("a message has only one type")},
}

// checkCompatible reports features that RocketMQ cannot combine.
func (d *decoder) checkCompatible(o *object, p *workloads.Producer) {
	// Records may bring keys, so an error in the content also leaves them unknown.
	areKeysKnown := !d.incomplete && !o.malformed && !d.HasErrorIn(o.pathTo("keys")) && !d.HasErrorIn(o.pathTo("content"))
	if p.Ordered && p.Keys.Kind == workloads.KeyNone && areKeysKnown {
		o.reject("ordered", i18n.Sprintf("`ordered` keeps the messages of a key in order, and the group has no keys"),
			i18n.Sprintf("write `keys`, for example `keys: uniform`"))
	}

	uses := map[string]bool{
		"batch":       p.SendsBatches(),
		"compression": p.Compression != "",
		"delay":       p.Delay.Enabled(),
		"oneWay":      p.OneWay,
		"ordered":     p.Ordered,
		"priority":    p.Priority != nil,
		"request":     p.Request,
		"transaction": p.Transaction.Enabled(),
	}

	for _, c := range incompatibleKeys {
		if uses[c.key] && uses[c.with] {
			o.reject(c.with, i18n.Sprintf("%s and %s exclude each other: %s", quote(c.key), quote(c.with), c.why),
				i18n.Sprintf("keep one, or make two producer groups"))
			return
		}
	}
}

// applyDefaults gives a group those ProducerDefaults that it can be combined with.
func (d *decoder) applyDefaults(o *object, p *workloads.Producer) {
	isLarge := d.defaults.CompressFrom > 0 && p.Size.Mean() >= float64(d.defaults.CompressFrom)
	if isLarge && !o.has("compression") && !p.SendsBatches() {
		p.Compression = workloads.Zlib
		p.CompressFrom = d.defaults.CompressFrom
	}

	// Each of these excludes both a delay and batches, or has decided on one of them; see incompatibleKeys.
	if p.SendsBatches() || o.has("delay") || p.Ordered || p.Request || p.Transaction.Enabled() || p.Priority != nil {
		return
	}

	if d.defaults.Delay > 0 {
		p.Delay = workloads.Delay{Share: 1, After: workloads.Dist{Kind: workloads.DistFixed, A: asMicros(d.defaults.Delay)}}
	} else if d.defaults.Linger > 0 && !o.has("batch") && p.Compression == "" {
		p.AutoBatch = &workloads.AutoBatch{Linger: d.defaults.Linger, Bytes: defaultBatchBytes, Messages: maxBatch}
	}
}

// readDelay reads `5s`, `{level: 3}`, `{at: 30s}` or `{after: DIST, share: 20%}`.
func (d *decoder) readDelay(o *object) workloads.Delay {
	n := o.value("delay")
	if n == nil {
		return workloads.Delay{}
	}

	const minimum = 1e3 // one millisecond
	maximum := float64(maxTimer) / 1e3
	if n.Kind == scalarNode {
		after := d.readQuantity(n, o.pathTo("delay"), "delay", times, minimum, minimum, maximum)
		return workloads.Delay{Share: 1, After: workloads.Dist{Kind: workloads.DistFixed, A: after}}
	}

	form := o.nested("delay", "delayForm")
	out := workloads.Delay{Share: form.quantity("share", shares, 1, 0, 1)}
	switch form.exclusiveKey("level", "after", "at") {
	case "level":
		out.Level = form.integer("level", 1, 1, maxLevel)
	case "after":
		out.After = d.readDist(form, "after", times, workloads.Dist{Kind: workloads.DistFixed, A: minimum}, minimum, maximum)
	case "at":
		out.After = workloads.Dist{Kind: workloads.DistFixed, A: form.quantity("at", times, minimum, minimum, maximum)}
		out.FromStart = true
	default:
		form.required("after", i18n.Sprintf("for example `delay: 5s`, `delay: {level: 3}` or `delay: {after: 5s, share: 20%%}`"))
	}

	return out
}

// readTransaction reads `true` or the shares of the outcomes.
func (d *decoder) readTransaction(o *object) workloads.Transaction {
	n := o.value("transaction")
	if n == nil {
		return workloads.Transaction{}
	}

	if n.Kind == scalarNode {
		if o.flag("transaction", false) {
			return workloads.Transaction{Commit: 1}
		}
		return workloads.Transaction{}
	}

	form := o.nested("transaction", "transactionForm")
	t := workloads.Transaction{Commit: form.weight("commit"), Rollback: form.weight("rollback"), Unknown: form.weight("unknown")}
	sum := t.Commit + t.Rollback + t.Unknown
	if sum == 0 {
		if !d.HasErrorIn(form.path) {
			form.reportMissing(form.path, i18n.Sprintf("no outcome of `transaction` has a share"),
				i18n.Sprintf("for example `transaction: {commit: 90%%, rollback: 10%%}`"))
		}
		return workloads.Transaction{}
	}

	t.Commit /= sum
	t.Rollback /= sum
	t.Unknown /= sum
	t.CheckCommit = d.readTransactionCheck(form, t.Unknown > 0)
	return t
}

// readTransactionCheck returns the share of the unknown transactions that the broker's check commits: by default all.
func (d *decoder) readTransactionCheck(o *object, hasUnknown bool) float64 {
	hasCheck := o.value("check") != nil
	if !hasUnknown {
		if hasCheck {
			o.reject("check", i18n.Sprintf("`check` applies to `unknown` transactions, and there are none"),
				i18n.Sprintf("give `unknown` a share, or leave out `check`"))
		}
		return 0
	}
	if !hasCheck {
		return 1
	}

	form := o.nested("check", "check")
	commit := form.weight("commit")
	rollback := form.weight("rollback")
	if commit+rollback > 0 {
		return commit / (commit + rollback)
	}

	if !d.HasErrorIn(form.path) {
		form.reportMissing(form.path, i18n.Sprintf("no outcome of `check` has a share"),
			i18n.Sprintf("for example `check: {commit: 50%%, rollback: 50%%}`"))
	}
	return 1
}

// weight returns the share under key, which counts in proportion to its siblings. The default is 0.
func (o *object) weight(key string) float64 { return o.quantity(key, shares, 0, 0, 1e6) }

// readWeighted reads one word, a list of words with equal shares, or a share for each word.
// what says in messages what such a word is.
func (d *decoder) readWeighted(
	n *node, path string, what, example i18n.Message, check func(name string, at span),
) []workloads.Tag {
	var tags []workloads.Tag
	add := func(name string, at span, weight float64) {
		check(name, at)
		if slices.ContainsFunc(tags, func(t workloads.Tag) bool { return t.Name == name }) {
			d.Report(at, path, i18n.Sprintf("%s %s appears twice", what, quote(name)), i18n.Sprintf("leave one out"))
		}
		tags = append(tags, workloads.Tag{Name: name, Weight: weight})
	}

	if max(len(n.Items), len(n.Entries)) > maxEntries {
		d.Report(n.At, path, i18n.Sprintf("more than %d %ss", maxEntries, what), i18n.None)
		return nil
	}
	if n.Kind == scalarNode {
		add(n.Text, n.At, 1)
	}

	for _, item := range n.Items {
		if item.Kind != scalarNode {
			d.reportWrongKind(item, path, i18n.Sprintf("a %s", what), i18n.Sprintf("a single value"), example)
			continue
		}
		add(item.Text, item.At, 1)
	}

	for _, e := range n.Entries {
		add(e.Key, e.At, d.readWeight(e, path, what))
	}

	if len(tags) > 0 && !slices.ContainsFunc(tags, func(t workloads.Tag) bool { return t.Weight > 0 }) {
		d.Report(n.At, path, i18n.Sprintf("no %s has a share", what), i18n.Sprintf("give at least one a weight above 0"))
	}
	return tags
}

func (d *decoder) readWeight(e entry, path string, what i18n.Message) float64 {
	if e.Value.Kind == nullNode {
		d.Report(e.At, path+"."+e.Key, i18n.Sprintf("%s %s has no weight", what, quote(e.Key)),
			i18n.Sprintf("write a share such as `70%%`, or a list of %ss for equal shares", what))
		return 1
	}
	return d.readQuantity(e.Value, path+"."+e.Key, e.Key, shares, 1, 0, 1e6)
}

// readVariant reads a value that is either the name of a kind or a mapping with `kind`, and returns the kind
// and the mapping, which is empty after a name and nil without a value.
// The schema has a definition for each kind.
func (d *decoder) readVariant(o *object, key, def string) (string, *object) {
	names := kindsOf(key)
	n := o.value(key)
	if n == nil {
		return def, nil
	}

	empty := d.newObject(n, o.pathTo(key), i18n.Plain(quote(key)))
	if n.Kind == scalarNode {
		return o.word(key, def, names...), empty
	}
	if n.Kind != mapNode {
		d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s cannot be %s", quote(key), n.Describe()), format.OneOf(names))
		return def, empty
	}

	// The definitions are called zipfKeys, fileContent and so on. While the kind is unknown, the keys of any are accepted.
	ending := strings.ToUpper(key[:1]) + key[1:]
	var all []string
	for _, kind := range names {
		all = append(all, keysOf(kind+ending)...)
	}

	if k := n.Get("kind"); k != nil && slices.Contains(names, k.Text) {
		all = keysOf(k.Text + ending)
	}

	form := d.readObjectWithKeys(n, o.pathTo(key), i18n.Plain(quote(key)), slices.Compact(slices.Sorted(slices.Values(all))))
	if form.required("kind", format.OneOf(names)) == nil {
		return def, form
	}
	return form.word("kind", def, names...), form
}

// describesNoSends reports whether a workload has consumer groups or watched groups, and no phase that sends.
func describesNoSends(root *object) bool {
	has := func(key string) bool { return root.fields[key] != nil && len(root.fields[key].Entries) > 0 }
	phases := root.fields["phases"]
	if !has("phases") || (!has("consumers") && !has("watch")) {
		return false
	}
	return !slices.ContainsFunc(phases.Entries, func(e entry) bool {
		return e.Value.Get("arrivals") != nil || e.Value.Get("messages") != nil
	})
}
