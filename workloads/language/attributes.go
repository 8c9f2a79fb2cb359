package language

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// MaxTags bounds the tags of a producer group.
const MaxTags = maxEntries

// checkStorable reports a tag, key or property that no broker can store. Whether the run's client and proxy accept it
// is checked once they are known.
func (d *decoder) checkStorable(kind workloads.AttributeKind, text string, at span, path string) bool {
	if workloads.IsStorable(text) {
		return true
	}

	d.Report(at, path, i18n.Sprintf("brokers cannot store %s", kind.Describe(text)),
		i18n.Sprintf("use text in UTF-8 without the bytes 1 and 2, which separate the properties of a message"))
	return false
}

// checkLiteral reports a placeholder in a text that is not a template, because it would be sent as it is written.
func (d *decoder) checkLiteral(text string, at span, path string, hint i18n.Message) {
	if workloads.HasPlaceholders(text) {
		d.Report(at, path, i18n.Sprintf("%s is not a template, so its placeholder would not be filled", quote(text)), hint)
	}
}

// checkAttributeSize reports a group whose keys, tags and properties do not fit into a message together.
func (d *decoder) checkAttributeSize(o *object, p *workloads.Producer) {
	if d.HasErrorIn(o.path) {
		return
	}

	if bytes, _ := p.LargestAttributes(); bytes > workloads.MaxAttributeBytes {
		d.Report(o.at, o.path, i18n.Sprintf("the key, tag and properties of a message have up to %s {byte|bytes}, and at most %s fit",
			format.Count(float64(bytes)), format.Count(workloads.MaxAttributeBytes)), i18n.Sprintf("shorten them"))
	}
}

// readProducerTags reads `created`, `[created, paid]` or `{created: 70%, paid: 30%}`. The tag "" stands for no tag.
func (d *decoder) readProducerTags(o *object) []workloads.Tag {
	n := o.value("tags")
	if n == nil {
		return nil
	}

	path := o.pathTo("tags")
	return d.readWeighted(n, path, i18n.Sprintf("tag"), i18n.Sprintf("for example `[created, paid]`"), func(tag string, at span) {
		// As with variables, the keys of a mapping are literal. That leaves a way to write every tag.
		if d.checkStorable(workloads.AttributeTag, tag, at, path) && n.Kind != mapNode {
			d.checkLiteral(tag, at, path, i18n.Sprintf("list the tags; to send this very text, write `tags: {\"TEXT\": 100%%}`"))
		}
	})
}

// readProperties reads the user properties of a group whose keys and content are known.
func (d *decoder) readProperties(o *object, p *workloads.Producer) []workloads.Property {
	n := o.value("properties")
	if n == nil {
		return nil
	}

	if n.Kind != mapNode {
		d.reportWrongKind(n, o.pathTo("properties"), i18n.Plain("`properties`"), i18n.Sprintf("a mapping from names to values"),
			i18n.Sprintf("for example `properties: {region: [cn, us]}`"))
		return nil
	}

	if len(n.Entries) > maxEntries {
		d.Report(n.At, o.pathTo("properties"), i18n.Sprintf("more than %d properties", maxEntries), i18n.None)
		return nil
	}

	var all []workloads.Property

	// Each property is read like a key of one object.
	form := d.newObject(n, o.pathTo("properties"), i18n.Plain("`properties`"))
	for _, e := range n.Entries {
		form.fields[e.Key] = e.Value
		form.keySpans[e.Key] = e.At
		d.checkPropertyName(e.Key, e.At, form.pathTo(e.Key))

		if v := form.value(e.Key); v != nil {
			all = append(all, d.readProperty(form, e.Key, v, p))
		}
	}

	return all
}

// IsPropertyName reports whether a workload may have a property of that name.
func IsPropertyName(name string) bool {
	return name != "" && workloads.IsStorable(name) && !workloads.HasPlaceholders(name) && !workloads.IsSystemProperty(name)
}

func (d *decoder) checkPropertyName(name string, at span, path string) {
	switch {
	case name == "":
		d.Report(at, path, i18n.Sprintf("a property needs a name"), i18n.Sprintf("for example `properties: {region: [cn, us]}`"))
	case workloads.IsSystemProperty(name):
		d.Report(at, path, i18n.Sprintf("%s is a system property of RocketMQ", quote(name)), i18n.Sprintf("choose another name"))
	case d.checkStorable(workloads.AttributePropertyName, name, at, path):
		d.checkLiteral(name, at, path, i18n.Sprintf("only the value of a property can have placeholders"))
	}
}

func (d *decoder) readProperty(form *object, key string, v *node, p *workloads.Producer) workloads.Property {
	if v.Kind == mapNode && isDistribution(v) {
		number := d.readDist(form, key, numbers, workloads.Dist{Kind: workloads.DistFixed}, 0, workloads.MaxPropertyNumber)
		return workloads.Property{Name: key, Number: number}
	}

	path := form.pathTo(key)
	values := d.readWeighted(v, path, i18n.Sprintf("value"), i18n.Sprintf("for example `[cn, us]`"), func(value string, at span) {
		if !d.checkStorable(workloads.AttributePropertyValue, value, at, path) || !d.checkTemplate(value, p.Keys, at, path) {
			return
		}

		// If the keys could not be read, {{key}} is empty through no fault of this value.
		if shortest, _ := p.Extremes(value); shortest == "" && !d.incomplete {
			d.Report(at, path, i18n.Sprintf("property %s can be empty, and brokers drop such a property", quote(key)),
				i18n.Sprintf("give it a value in every message"))
		}
	})
	if len(values) == 0 && d.ErrorCount() == 0 {
		d.Report(v.At, path, i18n.Sprintf("property %s has no value", quote(key)), i18n.Sprintf("for example `[cn, us]`"))
	}
	return workloads.Property{Name: key, Values: values}
}

// readKeys reads `uniform`, `{kind: zipf, count: 1000}` or `"order-{{uuid}}"`.
func (d *decoder) readKeys(o *object, isOrdered bool) workloads.Keys {
	if n := o.fields["keys"]; n != nil && n.Kind == scalarNode && strings.Contains(n.Text, "{{") {
		return d.readKeyTemplate(n, o.pathTo("keys"), isOrdered)
	}

	kind, form := d.readVariant(o, "keys", "none")
	k := workloads.Keys{Kind: workloads.KeyKind(kind)}
	if k.Kind == workloads.KeyNone {
		return k
	}

	k.Prefix = defaultPrefix
	if prefix, n := form.text("prefix"); n != nil {
		if d.checkStorable(workloads.AttributeKey, prefix, n.At, form.pathTo("prefix")) {
			d.checkLiteral(prefix, n.At, form.pathTo("prefix"),
				i18n.Sprintf("write the whole key as a template, for example `keys: \"order-{{uuid}}\"`"))
		}
		k.Prefix = prefix
	}

	switch k.Kind {
	case workloads.KeyUniform:
		k.Count = form.integer("count", defaultKeys, 1, maxKeys)
	case workloads.KeyZipf:
		k.Count = form.integer("count", defaultKeys, 1, maxKeys)
		k.S = form.quantity("exponent", numbers, defaultExponent, 0.01, 10)
	case workloads.KeyFlow:
		d.readFlow(o, form, &k)
	}

	return k
}

// readKeyTemplate reads keys that are a template. After an error it returns other keys, so that the templates that use
// {{key}} can still be checked.
func (d *decoder) readKeyTemplate(n *node, path string, isOrdered bool) workloads.Keys {
	keys := workloads.Keys{Kind: workloads.KeyTemplate, Template: n.Text}
	substitute := workloads.Keys{Kind: workloads.KeySequential}

	if workloads.UsesField(n.Text, workloads.FieldKey) {
		d.Report(n.At, path, i18n.Sprintf("a key cannot contain itself"), i18n.Sprintf("leave out `{{key}}`"))
		return substitute
	}
	if !d.checkStorable(workloads.AttributeKey, n.Text, n.At, path) || !d.checkTemplate(n.Text, keys, n.At, path) {
		return substitute
	}

	// In an ordered group, the key decides which generator and which member send a message, before it has a time.
	for _, field := range []workloads.Field{workloads.FieldProducer, workloads.FieldTime, workloads.FieldUnixMillis} {
		if isOrdered && workloads.UsesField(n.Text, field) {
			d.Report(n.At, path, i18n.Sprintf("the keys of an `ordered` group cannot use %s", quote("{{"+string(field)+"}}")),
				i18n.Sprintf("such a key is needed before its sender and its time are known; "+
					"use `{{uuid}}` or `{{random LOW HIGH}}`"))
			return substitute
		}
	}

	group := workloads.Producer{Keys: keys}
	if shortest, _ := group.Extremes(n.Text); workloads.IsBlank(shortest) {
		d.Report(n.At, path, i18n.Sprintf("the key can be empty"), i18n.Sprintf("give it a value in every message"))
		return substitute
	}
	return keys
}

// readFlow reads the steps that each key goes through.
func (d *decoder) readFlow(o, form *object, k *workloads.Keys) {
	hint := i18n.Sprintf("for example `keys: {kind: flow, steps: [created, paid, shipped, received]}`")
	if n := o.fields["keys"]; n.Kind == scalarNode {
		d.Report(n.At, form.path, i18n.Sprintf("`flow` needs `steps`"), hint)
		return
	}

	k.Open = form.integer("open", defaultOpen, 1, maxKeys)
	n := form.required("steps", hint)
	if n == nil {
		return
	}

	path := form.pathTo("steps")
	if n.Kind != listNode || len(n.Items) == 0 || len(n.Items) > maxEntries {
		d.reportWrongKind(n, path, i18n.Plain("`steps`"), i18n.Sprintf("a list of names"), hint)
		return
	}

	for _, item := range n.Items {
		switch {
		case item.Kind != scalarNode:
			d.reportWrongKind(item, path, i18n.Sprintf("a step"), i18n.Sprintf("a single value"), hint)
		case item.Text == "":
			d.Report(item.At, path, i18n.Sprintf("a step needs a name"), hint)
		case slices.Contains(k.Steps, item.Text):
			d.Report(item.At, path, i18n.Sprintf("step %s appears twice", quote(item.Text)), i18n.Sprintf("give it another name"))
		case d.checkStorable(workloads.AttributeTag, item.Text, item.At, path):
			d.checkLiteral(item.Text, item.At, path, hint)
		}

		k.Steps = append(k.Steps, item.Text)
	}
}
