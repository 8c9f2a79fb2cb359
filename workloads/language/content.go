package workloads

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"rmqbench/internal/i18n"
)

// ContentKind names what a body contains.
type ContentKind string

// These kinds of content fill a body of the group's size, after the identity.
const (
	ContentRandom       ContentKind = "random"       // cannot be compressed
	ContentCompressible ContentKind = "compressible" // compresses to about Ratio of its size
	ContentZero         ContentKind = "zero"
	ContentJSON         ContentKind = "json" // Template, which is an object, with the identity and padding as further members
	ContentFile         ContentKind = "file" // a slice of Data from a random offset, wrapping around at the end
)

// These kinds of content are the whole body, so the identity travels in IdentityProperty.
const (
	ContentTemplate ContentKind = "template" // Template, which is any text
	ContentLines    ContentKind = "lines"    // Records from the lines of a file
	ContentFiles    ContentKind = "files"    // Records from the files of a directory
	ContentMessages ContentKind = "messages" // Records from lines of JSON, which also have keys, tags and properties
)

// IdentityProperty has the identity of a message, in hexadecimal, if that is not in the body.
const IdentityProperty = "RMQBENCH_ID"

// IsVerbatim reports whether the content is the whole body.
func (k ContentKind) IsVerbatim() bool {
	return k == ContentTemplate || k == ContentLines || k == ContentFiles || k == ContentMessages
}

// Content says what the bodies of a producer group contain.
type Content struct {
	Kind     ContentKind
	Ratio    float64  // compressible: compressed size over size, 0.05…1
	Template string   // see ParseTemplate
	Path     string   // of the file or directory, as written
	Data     []byte   `json:"-"` // file: its content
	Records  []Record `json:"-"`
	// AtRandom draws each message from all Records. Otherwise message i is record i mod len(Records).
	AtRandom bool `json:",omitempty"`
}

// readContent reads the content of a group whose other keys are known. Verbatim content also decides the size.
func (d *decoder) readContent(o *object, p *Producer) {
	kind, f := d.readVariant(o, "content", "random")
	c := &p.Content
	c.Kind = ContentKind(kind)
	switch c.Kind {
	case ContentCompressible:
		c.Ratio = f.quantity("ratio", shares, defaultRatio, minRatio, 1)
	case ContentJSON:
		c.Template = defaultTemplate
		if text, n := f.text("template"); n != nil && d.checkTemplate(text, p.Keys, n, f.pathTo("template")) {
			c.Template = strings.TrimSpace(text)
			d.checkJSONTemplate(p, n, f.pathTo("template"))
		}
	case ContentFile:
		if n := d.readContentPath(o, f, c.Kind, "payload.bin"); n != nil {
			c.Data, c.Path = d.readContentFile(f, n), n.Text // as it is in the merged text
		}
	case ContentTemplate:
		d.readTemplate(o, f, p)
	case ContentLines, ContentFiles, ContentMessages:
		d.readRecords(o, f, p)
	}

	if c.Kind.IsVerbatim() && o.has("size") {
		o.reject("size", i18n.Sprintf("content of the kind %s is sent as it is, so it decides the size", quote(kind)),
			i18n.Sprintf("leave out `size`"))
	}
}

// readContentPath returns the required `path` of f, which is the content of the group o; nil after an error.
func (d *decoder) readContentPath(o, f *object, kind ContentKind, example string) *node {
	hint := i18n.Sprintf("for example `content: {kind: %s, path: %s}`", string(kind), example)
	if n := o.fields["content"]; n.Kind == scalarNode {
		d.Report(n.At, f.path, i18n.Sprintf("%s needs a `path`", quote(string(kind))), hint)
		return nil
	}
	_, n := f.requiredText("path", hint)
	return n
}

const maxTemplateSize = 4 << 20

// readTemplate reads a template of any text, which is in the workload or in a file.
func (d *decoder) readTemplate(o, f *object, p *Producer) {
	var text string
	var n *node
	key := f.exclusiveKey("template", "path")
	switch key {
	case "template":
		text, n = f.text(key)
	case "path":
		_, n = f.text(key)
		if n != nil {
			text = string(d.readContentFile(f, n))
			p.Content.Path = n.Text
		}
	default:
		o.reject("content", i18n.Sprintf("`template` needs its text as `template`, or a file as `path`"),
			i18n.Sprintf("for example `content: {kind: template, template: 'order {{uuid}}'}`"))
	}

	if n == nil || d.HasErrorIn(f.path) || !d.checkTemplate(text, p.Keys, n, f.pathTo(key)) {
		return
	}

	p.Content.Template = text
	shortest, longest := p.fillTemplate()
	if shortest == "" || len(longest) > maxTemplateSize || !utf8.ValidString(text) {
		d.Report(n.At, f.pathTo(key), i18n.Sprintf("a template must give a text in UTF-8, of 1 B to %s", formatSize(maxTemplateSize)),
			i18n.Sprintf("send other bodies with `kind: files`"))
		return
	}

	p.Size = Dist{Kind: DistUniform, A: float64(len(shortest)), B: float64(len(longest))}
	if len(shortest) == len(longest) {
		p.Size = Dist{Kind: DistFixed, A: p.Size.A}
	}
}

// checkTemplate reports placeholders that are invalid, or for which the group has no values.
func (d *decoder) checkTemplate(text string, keys Keys, n *node, path string) bool {
	segments, err := ParseTemplate(text)
	uses := func(f Field) bool { return slices.ContainsFunc(segments, func(s Segment) bool { return s.Field == f }) }
	switch {
	case err != nil:
		d.Report(n.At, path, i18n.MessageOf(err), i18n.None)
	case d.incomplete:
	case keys.Kind == KeyNone && uses(FieldKey):
		d.Report(n.At, path, i18n.Sprintf("the template uses %s, and the group has no keys", "`{{key}}`"),
			i18n.Sprintf("write `keys: uniform` or `keys: zipf`, or leave it out"))
	case keys.Kind != KeyFlow && uses(FieldStep):
		d.Report(n.At, path, i18n.Sprintf("the template uses %s, and the group's keys have no steps", "`{{step}}`"),
			i18n.Sprintf("write `keys: {kind: flow, steps: […]}`, or leave it out"))
	default:
		return true
	}

	return false
}

// checkJSONTemplate reports a template whose messages would not be JSON objects with room for the identity and the padding.
func (d *decoder) checkJSONTemplate(p *Producer, n *node, path string) {
	asItIs := i18n.Sprintf("`kind: template` sends any text as it is")
	_, filled := p.fillTemplate()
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
func (d *decoder) fitContent(o *object, p *Producer) {
	if d.HasErrorIn(o.path) {
		return
	}

	switch need := p.minJSONSize(); {
	case p.Content.Kind == ContentCompressible && p.Content.Ratio < 1 && p.Content.Ratio*p.Size.Mean() < IdentitySize:
		o.reject("content", i18n.Sprintf("no body compresses to less than the %d bytes of its identity", IdentitySize),
			i18n.Sprintf("raise `size` or `ratio`"))
	case p.Content.Kind != ContentJSON || p.Size.lowerBound() >= need:
	case p.Size.Min > 0 && p.Size.A >= need && o.fields["size"].Get("min") == nil:
		p.Size.Min = need
	default:
		o.reject("content", i18n.Sprintf("the identity and the template take up to %.0f bytes, and `size` allows bodies of %.0f",
			need, p.Size.lowerBound()), i18n.Sprintf("raise `size`, or shorten the template"))
	}
}

// minJSONSize returns the bytes of a JSON body without padding, with the longest value of each placeholder.
func (p *Producer) minJSONSize() float64 {
	_, longest := p.fillTemplate()
	return float64(len(`"id":"",`) + 2*IdentitySize + len(longest))
}
