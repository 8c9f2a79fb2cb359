package workloads

import (
	"fmt"
	"slices"
)

func (d *decoder) readKeys(o *object) Keys {
	kind, f := d.readVariant(o, "keys", "none")
	k := Keys{Kind: KeyKind(kind)}
	if k.Kind == KeyNone {
		return k
	}
	k.Prefix = defaultPrefix
	if f != nil {
		if prefix, n := f.text("prefix"); n != nil {
			if !keyPrefix.MatchString(prefix) {
				d.Report(n.At, f.pathTo("prefix"), fmt.Sprintf("a key cannot begin with %s", quote(prefix)), "use letters, digits and `._:/-`, at most 64")
			}
			k.Prefix = prefix
		}
	}
	switch k.Kind {
	case KeyUniform, KeyZipf:
		k.Count = defaultKeys
		if f != nil {
			k.Count = f.integer("count", defaultKeys, 1, maxKeys)
		}
	case KeyFlow:
		d.readFlow(o, f, &k)
	}
	if k.Kind == KeyZipf {
		k.S = defaultExponent
		if f != nil {
			k.S = f.quantity("exponent", numbers, defaultExponent, 0.01, 10)
		}
	}
	return k
}

// readFlow reads the steps of a key's life.
func (d *decoder) readFlow(o, f *object, k *Keys) {
	const hint = "for example `keys: {kind: flow, steps: [created, paid, shipped, received]}`"
	if f == nil {
		d.Report(o.fields["keys"].At, o.pathTo("keys"), "`flow` needs `steps`", hint)
		return
	}
	k.Open = f.integer("open", defaultOpen, 1, maxKeys)
	n := f.required("steps", hint)
	if n == nil {
		return
	}
	if n.Kind != listNode || len(n.Items) == 0 || len(n.Items) > maxEntries {
		d.Report(n.At, f.pathTo("steps"), fmt.Sprintf("`steps` must be a list of names, found %s", n.Describe()), hint)
		return
	}
	for _, item := range n.Items {
		switch {
		case item.Kind != scalarNode:
			d.Report(item.At, f.pathTo("steps"), fmt.Sprintf("a step must be a single value, found %s", item.Describe()), hint)
		case !tagName.MatchString(item.Text):
			d.Report(item.At, f.pathTo("steps"), fmt.Sprintf("a step cannot be %s", quote(item.Text)), "it is the tag of its messages: use letters, digits and `._-`, at most 64")
		case slices.Contains(k.Steps, item.Text):
			d.Report(item.At, f.pathTo("steps"), fmt.Sprintf("step %s is here twice", quote(item.Text)), "give it another name")
		}
		k.Steps = append(k.Steps, item.Text)
	}
}
