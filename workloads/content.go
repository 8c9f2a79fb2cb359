package workloads

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// readVariant reads a value that is either the name of a kind or a mapping with `kind`, and returns the kind
// and the mapping, which is empty after a name and nil without a value.
// The schema has a definition for each kind.
func (d *decoder) readVariant(o *object, key, def string) (string, *object) {
	names := kinds(key)
	n := o.value(key)
	if n == nil {
		return def, nil
	}
	empty := d.newObject(n, o.pathTo(key), quote(key))
	if n.Kind == scalarNode {
		return o.word(key, def, names...), empty
	}
	if n.Kind != mapNode {
		d.Report(n.At, o.pathTo(key), fmt.Sprintf("%s cannot be %s", quote(key), n.Describe()), oneOf(names))
		return def, empty
	}
	ending := strings.ToUpper(key[:1]) + key[1:]
	var all []string
	for _, kind := range names {
		all = append(all, keysOf(kind+ending)...)
	}
	if k := n.Get("kind"); k != nil && slices.Contains(names, k.Text) {
		all = keysOf(k.Text + ending)
	}
	f := d.objectOf(n, o.pathTo(key), quote(key), slices.Compact(slices.Sorted(slices.Values(all))))
	if f.required("kind", oneOf(names)) == nil {
		return def, f
	}
	return f.word("kind", def, names...), f
}

func (d *decoder) readContent(o *object, keys Keys) Content {
	kind, f := d.readVariant(o, "content", "random")
	c := Content{Kind: ContentKind(kind)}
	switch c.Kind {
	case ContentCompressible:
		c.Ratio = f.quantity("ratio", shares, defaultRatio, 0.05, 1)
	case ContentJSON:
		c.Template = defaultTemplate
		if text, n := f.text("template"); n != nil && d.checkTemplate(text, keys, n, f.pathTo("template")) {
			c.Template = strings.TrimSpace(text)
		}
	case ContentFile:
		d.readFileContent(o, f, &c)
	}
	return c
}

// readFileContent reads the file from which bodies are taken.
func (d *decoder) readFileContent(o, f *object, c *Content) {
	const hint = "for example `content: {kind: file, path: payload.bin}`"
	if n := o.fields["content"]; n.Kind == scalarNode {
		d.Report(n.At, f.path, "`file` needs a `path`", hint)
	} else if _, n := f.requiredText("path", hint); n != nil {
		c.Data = d.readContentFile(f, n)
		c.Path = n.Text // as it is in the merged text
	}
}

// Placeholders of a JSON template.
const (
	FieldKey      = "{{key}}"
	FieldSequence = "{{sequence}}"
	FieldProducer = "{{producer}}"
	FieldStep     = "{{step}}" // the step of a key's flow
)

var (
	placeholderPattern = regexp.MustCompile(`\{\{[^{}]*\}\}`)
	placeholders       = []string{FieldKey, FieldSequence, FieldProducer, FieldStep}
)

// checkTemplate reports a template whose messages would not be JSON objects.
func (d *decoder) checkTemplate(text string, keys Keys, n *node, path string) bool {
	before := d.ErrorCount()
	for _, field := range placeholderPattern.FindAllString(text, -1) {
		if !slices.Contains(placeholders, field) {
			d.Report(n.At, path, fmt.Sprintf("the template has no placeholder %s", quote(field)), oneOf(placeholders))
		}
	}
	if keys.Kind == KeyNone && strings.Contains(text, FieldKey) && !d.incomplete {
		d.Report(n.At, path, fmt.Sprintf("the template uses %s, and the group has no keys", quote(FieldKey)),
			"write `keys: uniform` or `keys: zipf`, or leave it out")
	}
	if keys.Kind != KeyFlow && strings.Contains(text, FieldStep) && !d.incomplete {
		d.Report(n.At, path, fmt.Sprintf("the template uses %s, and the group's keys have no steps", quote(FieldStep)),
			"write `keys: {kind: flow, steps: […]}`, or leave it out")
	}
	if d.ErrorCount() > before {
		return false
	}
	example := strings.NewReplacer(FieldKey, keys.Prefix+"1", FieldSequence, "1", FieldProducer, "1", FieldStep, "step")
	filled := example.Replace(strings.TrimSpace(text))
	if json.Valid([]byte(filled)) && !strings.HasPrefix(filled, "{") {
		d.Report(n.At, path, "the template is JSON, but not an object", "for example '"+defaultTemplate+"'")
		return false
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal([]byte(filled), &members); err != nil || members == nil {
		d.Report(n.At, path, fmt.Sprintf("the template is not JSON: %v", err), "for example '"+defaultTemplate+"'")
		return false
	}
	for _, name := range []string{"id", "pad"} {
		if _, taken := members[name]; taken {
			d.Report(n.At, path, fmt.Sprintf("the template cannot have a member %s", quote(name)),
				"`id` carries the identity of the message and `pad` fills it up; choose another name")
		}
	}
	return d.ErrorCount() == before
}
