package language

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// readContent reads the content of a group whose other keys are known. Verbatim content also decides the size.
func (d *decoder) readContent(o *object, p *workloads.Producer) {
	kind, form := d.readVariant(o, "content", "random")
	c := &p.Content
	c.Kind = workloads.ContentKind(kind)
	switch c.Kind {
	case workloads.ContentCompressible:
		c.Ratio = form.quantity("ratio", shares, defaultRatio, minRatio, 1)
	case workloads.ContentJSON:
		c.Template = defaultTemplate
		if text, n := form.text("template"); n != nil && d.checkTemplate(text, p.Keys, n.At, form.pathTo("template")) {
			c.Template = strings.TrimSpace(text)
			d.checkJSONTemplate(p, n, form.pathTo("template"))
		}
	case workloads.ContentFile:
		if n := d.readContentPath(o, form, c.Kind, "payload.bin"); n != nil {
			c.Data = d.readContentFile(form, n)
			c.Path = n.Text // reading the file has made it right for the merged text
		}
	case workloads.ContentTemplate:
		d.readTemplate(o, form, p)
	case workloads.ContentLines, workloads.ContentFiles, workloads.ContentMessages:
		d.readRecords(o, form, p)
	}

	if c.Kind.IsVerbatim() && o.has("size") {
		o.reject("size", i18n.Sprintf("content of the kind %s is sent as it is, so it decides the size", quote(kind)),
			i18n.Sprintf("leave out `size`"))
	}
}

// readContentPath returns the required `path` of form, which is the content of the group o; nil after an error.
func (d *decoder) readContentPath(o, form *object, kind workloads.ContentKind, example string) *node {
	hint := i18n.Sprintf("for example `content: {kind: %s, path: %s}`", string(kind), example)
	if n := o.fields["content"]; n.Kind == scalarNode {
		d.Report(n.At, form.path, i18n.Sprintf("%s needs a `path`", quote(string(kind))), hint)
		return nil
	}
	_, n := form.requiredText("path", hint)
	return n
}

const maxTemplateSize = 4 << 20

// readTemplate reads a template of any text, which is in the workload or in a file.
func (d *decoder) readTemplate(o, form *object, p *workloads.Producer) {
	var text string
	var n *node
	key := form.exclusiveKey("template", "path")
	switch key {
	case "template":
		text, n = form.text(key)
	case "path":
		_, n = form.text(key)
		if n != nil {
			text = strings.TrimPrefix(string(d.readContentFile(form, n)), byteOrderMark)
			p.Content.Path = n.Text
		}
	default:
		o.reject("content", i18n.Sprintf("`template` needs its text as `template`, or a file as `path`"),
			i18n.Sprintf("for example `content: {kind: template, template: 'order {{uuid}}'}`"))
	}

	if n == nil || d.HasErrorIn(form.path) || !d.checkTemplate(text, p.Keys, n.At, form.pathTo(key)) {
		return
	}

	p.Content.Template = text
	shortest, longest := p.Extremes(p.Content.Template)
	if shortest == "" || len(longest) > maxTemplateSize || !utf8.ValidString(text) {
		d.Report(n.At, form.pathTo(key),
			i18n.Sprintf("a template must give a text in UTF-8, of 1 B to %s", format.Size(maxTemplateSize)),
			i18n.Sprintf("send other bodies with `kind: files`"))
		return
	}

	p.Size = workloads.Dist{Kind: workloads.DistUniform, A: float64(len(shortest)), B: float64(len(longest))}
	if len(shortest) == len(longest) {
		p.Size = workloads.Dist{Kind: workloads.DistFixed, A: p.Size.A}
	}
}

// checkTemplate reports placeholders that are invalid, or for which the group has no values.
func (d *decoder) checkTemplate(text string, keys workloads.Keys, at span, path string) bool {
	_, err := workloads.ParseTemplate(text)
	switch {
	case err != nil:
		d.Report(at, path, i18n.MessageOf(err), i18n.None)
	case d.incomplete:
	case keys.Kind == workloads.KeyNone && workloads.UsesField(text, workloads.FieldKey):
		d.Report(at, path, i18n.Sprintf("the template uses %s, and the group has no keys", "`{{key}}`"),
			i18n.Sprintf("write `keys: uniform` or `keys: zipf`, or leave it out"))
	case keys.Kind != workloads.KeyFlow && workloads.UsesField(text, workloads.FieldStep):
		d.Report(at, path, i18n.Sprintf("the template uses %s, and the group's keys have no steps", "`{{step}}`"),
			i18n.Sprintf("write `keys: {kind: flow, steps: […]}`, or leave it out"))
	default:
		return true
	}

	return false
}

// checkJSONTemplate reports a template whose messages would not be JSON objects with room for the identity and the padding.
func (d *decoder) checkJSONTemplate(p *workloads.Producer, n *node, path string) {
	asItIs := i18n.Sprintf("`kind: template` sends any text as it is")
	_, filled := p.Extremes(p.Content.Template)

	// Values are inserted as they are, so a single step or key with a quotation mark would break its messages.
	isBroken := func(text string) bool { return !json.Valid([]byte(text)) }
	examples := p.Examples(p.Content.Template)
	if i := slices.IndexFunc(examples, isBroken); i >= 0 && !isBroken(filled) {
		filled = examples[i]
	}

	var members map[string]json.RawMessage
	if json.Valid([]byte(filled)) && !strings.HasPrefix(filled, "{") {
		d.Report(n.At, path, i18n.Sprintf("the template is JSON, but not an object"), asItIs)
	} else if err := json.Unmarshal([]byte(filled), &members); err != nil {
		d.Report(n.At, path, i18n.Sprintf("the template is not JSON: %v", err), i18n.Sprintf("for example '%s'", defaultTemplate))
	}

	for _, name := range []string{"id", "pad"} {
		if _, taken := members[name]; taken {
			d.Report(n.At, path, i18n.Sprintf("the template cannot have a member %s", quote(name)),
				i18n.Sprintf("`id` carries the identity of the message and `pad` fills it up").And(asItIs))
		}
	}
}

// fitContent reports bodies that are too small for their content. It raises a `min` that was left to its default.
func (d *decoder) fitContent(o *object, p *workloads.Producer) {
	if d.HasErrorIn(o.path) {
		return
	}

	content := &p.Content
	compresses := content.Kind == workloads.ContentCompressible && content.Ratio < 1
	if compresses && content.Ratio*p.Size.Mean() < workloads.IdentitySize {
		o.reject("content", i18n.Sprintf("no body compresses to less than the %d bytes of its identity", workloads.IdentitySize),
			i18n.Sprintf("raise `size` or `ratio`"))
	}
	if content.Kind != workloads.ContentJSON {
		return
	}

	required := minJSONSize(p)
	hasDefaultMin := p.Size.Min > 0 && o.fields["size"].Get("min") == nil
	switch {
	case p.Size.LowerBound() >= required:
	case hasDefaultMin && p.Size.A >= required:
		p.Size.Min = required
	default:
		o.reject("content",
			i18n.Sprintf("the identity and the template take up to %.0f {byte|bytes}, and `size` allows bodies of %.0f",
				required, p.Size.LowerBound()),
			i18n.Sprintf("raise `size`, or shorten the template"))
	}
}

// minJSONSize returns the bytes of a JSON body without padding, with the longest value of each placeholder.
func minJSONSize(p *workloads.Producer) float64 {
	_, longest := p.Extremes(p.Content.Template)
	return float64(len(`"id":"",`) + 2*workloads.IdentitySize + len(longest))
}
