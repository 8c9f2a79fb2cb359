package workloads

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// distNames are the distributions, as `distribution` names them.
func distNames() []string {
	var all []string
	for _, form := range definition("distribution").at("anyOf").items {
		all = append(all, resolveRef(form).at("properties", "distribution", "const").text())
	}
	return all
}

// readDist reads a distribution of a measure between least and most.
func (d *decoder) readDist(o *object, key string, m measure, def Dist, minimum, maximum float64) Dist {
	n := o.value(key)
	switch {
	case n == nil:
		return def
	case n.Kind == scalarNode:
		return Dist{Kind: DistFixed, A: d.readQuantity(n, o.pathTo(key), key, m, def.A, minimum, maximum)}
	case n.Kind != mapNode:
		d.Report(n.At, o.pathTo(key), fmt.Sprintf("%s must be %s or a distribution, found %s", quote(key), m.name, n.Describe()), distHint(m))
		return def
	}
	kind := d.readDistKind(n, o.pathTo(key), key, m)
	if kind == "" {
		return def
	}
	f := d.object(n, o.pathTo(key), fmt.Sprintf("%s (%s)", quote(key), kind), kind+"Distribution")
	required := func(name string, def float64) float64 {
		f.required(name, fmt.Sprintf("a %s distribution needs it, for example %s", kind, m.example))
		if n := f.fields[name]; n == nil || n.Kind == nullNode {
			return def
		}
		return f.quantity(name, m, def, minimum, maximum)
	}
	out := Dist{Kind: DistKind(kind)}
	switch out.Kind {
	case DistFixed:
		out.A = required("value", def.A)
	case DistUniform:
		out.A, out.B = required("from", minimum), required("to", maximum)
		d.checkOrdered(f, "from", "to", out.A, out.B)
	case DistExponential:
		out.A = required("mean", def.A)
		d.readBounds(f, m, &out, "mean", minimum, maximum)
	case DistLogNormal:
		out.A = required("median", def.A)
		out.B = f.quantity("sigma", numbers, defaultSigma, 0, 5)
		d.readBounds(f, m, &out, "median", minimum, maximum)
	case DistEmpirical:
		out.Values = d.readEmpirical(f, m, minimum, maximum)
	}
	return out
}

// readEmpirical reads the values of an empirical distribution: a share for each value, or a list
// of values with equal shares.
func (d *decoder) readEmpirical(f *object, m measure, minimum, maximum float64) []Weighted {
	hint := "for example `values: {" + strings.Trim(strings.Split(m.example, " ")[0], "`,") + ": 30%, …}`"
	n := f.required("values", hint)
	if n == nil {
		return nil
	}
	var all []Weighted
	path, sum := f.pathTo("values"), 0.
	switch {
	case n.Kind == scalarNode || len(n.Entries)+len(n.Items) == 0:
		d.Report(n.At, path, fmt.Sprintf("`values` must be a mapping from values to shares, found %s", n.Describe()), hint)
		return nil
	case len(n.Entries)+len(n.Items) > maxEntries:
		d.Report(n.At, path, fmt.Sprintf("more than %d values", maxEntries), "")
		return nil
	}
	for _, item := range n.Items {
		all = append(all, Weighted{d.readQuantity(item, path, "values", m, minimum, minimum, maximum), 1})
	}
	for _, e := range n.Entries {
		value := d.readQuantity(&node{Kind: scalarNode, At: e.At, Text: e.Key}, path, "values", m, minimum, minimum, maximum)
		all = append(all, Weighted{value, d.readWeight(e, path, "value")})
	}
	for _, w := range all {
		sum += w.Weight
	}
	if sum == 0 {
		d.Report(n.At, path, "no value has a share", "give at least one a weight above 0")
	}
	return all
}

func distHint(m measure) string {
	return "for example " + m.example + ", or `{distribution: lognormal, median: …, sigma: 0.5, max: …}`"
}

// distributionKeys has keys that show which distribution is meant if `distribution` is missing.
var distributionKeys = []distributionKey{{"median", "lognormal"}, {"sigma", "lognormal"}, {"mean", "exponential"}, {"from", "uniform"}, {"to", "uniform"}, {"value", "fixed"}, {"values", "empirical"}}

type distributionKey struct{ key, kind string }

// readDistKind reads `distribution` from n, before the other keys have been checked.
func (d *decoder) readDistKind(n *node, path, key string, m measure) string {
	for _, e := range n.Entries {
		if e.Key != "distribution" && nearest(e.Key, []string{"distribution"}) == "" {
			continue
		}
		if e.Value.Kind == scalarNode && slices.Contains(distNames(), e.Value.Text) {
			return e.Value.Text
		}
		at := e.Value.At
		d.Report(at, path+".distribution", fmt.Sprintf("there is no distribution %s", e.Value.Describe()), didYouMean(e.Value.Text, distNames()))
		return ""
	}
	for _, t := range distributionKeys {
		if n.Index(t.key) >= 0 {
			return t.kind
		}
	}
	if !d.incomplete {
		d.Report(n.At, path+".distribution", fmt.Sprintf("%s has no `distribution`", quote(key)), distHint(m))
	}
	return ""
}

// readBounds reads min and max, the bounds of all samples. The middle has to lie between them.
func (d *decoder) readBounds(f *object, m measure, out *Dist, middle string, minimum, maximum float64) {
	out.Min = f.quantity("min", m, minimum, minimum, maximum)
	out.Max = f.quantity("max", m, maximum, minimum, maximum)
	d.checkOrdered(f, "min", middle, out.Min, out.A)
	d.checkOrdered(f, middle, "max", out.A, out.Max)
}

// checkOrdered reports a mistake if the value of low is greater than that of high.
func (d *decoder) checkOrdered(f *object, low, high string, a, b float64) {
	if a <= b {
		return
	}
	at := f.at
	for _, key := range []string{low, high} {
		if n := f.fields[key]; n != nil {
			at = n.At
		}
	}
	d.Report(at, f.pathTo(high), fmt.Sprintf("%s is greater than %s", quote(low), quote(high)), "samples lie between the two")
}

// readVariant reads a value that is either the name of a kind or a mapping with `kind`. The
// schema has a definition for each kind.
func (d *decoder) readVariant(o *object, key, def string) (string, *object) {
	names := kinds(key)
	n := o.value(key)
	if n == nil {
		return def, nil
	}
	if n.Kind == scalarNode {
		return o.word(key, def, names...), nil
	}
	if n.Kind != mapNode {
		d.Report(n.At, o.pathTo(key), fmt.Sprintf("%s cannot be %s", quote(key), n.Describe()), oneOf(names))
		return def, nil
	}
	ending := strings.ToUpper(key[:1]) + key[1:]
	var all []string
	for _, kind := range names {
		all = append(all, keysOf(kind+ending)...)
	}
	if k := n.Get("kind"); k != nil && slices.Contains(names, k.Text) {
		all = keysOf(k.Text + ending)
	}
	all = slices.Clone(all)
	slices.Sort(all)
	f := d.objectOf(n, o.pathTo(key), quote(key), slices.Compact(all))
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
		c.Ratio = defaultRatio
		if f != nil {
			c.Ratio = f.quantity("ratio", shares, defaultRatio, 0.05, 1)
		}
	case ContentJSON:
		c.Template = defaultTemplate
		if f != nil && f.has("template") {
			if text, n := f.text("template"); n != nil && d.checkTemplate(text, keys, n, f.pathTo("template")) {
				c.Template = strings.TrimSpace(text)
			}
		}
	case ContentFile:
		d.readFileContent(o, f, &c)
	}
	return c
}

// readFileContent reads the file that bodies are cut from.
func (d *decoder) readFileContent(o, f *object, c *Content) {
	const hint = "for example `content: {kind: file, path: payload.bin}`"
	if f == nil {
		d.Report(o.fields["content"].At, o.pathTo("content"), "`file` needs a `path`", hint)
		return
	}
	if f.required("path", hint) == nil {
		return
	}
	if _, n := f.text("path"); n != nil {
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
		d.Report(n.At, path, fmt.Sprintf("the template uses %s, and the group has no keys", quote(FieldKey)), "write `keys: uniform` or `keys: zipf`, or leave it out")
	}
	if keys.Kind != KeyFlow && strings.Contains(text, FieldStep) && !d.incomplete {
		d.Report(n.At, path, fmt.Sprintf("the template uses %s, and the group's keys have no steps", quote(FieldStep)), "write `keys: {kind: flow, steps: […]}`, or leave it out")
	}
	if d.ErrorCount() > before {
		return false
	}
	filled := strings.NewReplacer(FieldKey, keys.Prefix+"1", FieldSequence, "1", FieldProducer, "1", FieldStep, "step").Replace(strings.TrimSpace(text))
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
			d.Report(n.At, path, fmt.Sprintf("the template cannot have a member %s", quote(name)), "`id` carries the identity of the message and `pad` fills it up; choose another name")
		}
	}
	return d.ErrorCount() == before
}
