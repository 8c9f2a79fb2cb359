package language

import (
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// distNames returns the allowed values of `distribution`.
func distNames() []string { return formConstants("distribution", "distribution") }

// readDist reads a single value or a distribution, whose parameters must be between minimum and maximum.
func (d *decoder) readDist(o *object, key string, m measure, def workloads.Dist, minimum, maximum float64) workloads.Dist {
	n := o.value(key)
	switch {
	case n == nil:
		return def
	case n.Kind == scalarNode:
		return workloads.Dist{Kind: workloads.DistFixed, A: d.readQuantity(n, o.pathTo(key), key, m, def.A, minimum, maximum)}
	case n.Kind != mapNode:
		d.Report(n.At, o.pathTo(key),
			i18n.Sprintf("%s must be %s or a distribution, found %s", quote(key), m.name, n.Describe()), distHint(m))
		return def
	}

	kind := d.readDistKind(n, o.pathTo(key), key, m)
	if kind == "" {
		return def
	}

	form := d.readObject(n, o.pathTo(key), i18n.Sprintf("%s (%s)", quote(key), kind), kind+"Distribution")
	required := func(name string, def float64) float64 {
		if form.required(name, i18n.Sprintf("a %s distribution needs it, for example %s", kind, m.example)) == nil {
			return def
		}
		return form.quantity(name, m, def, minimum, maximum)
	}

	out := workloads.Dist{Kind: workloads.DistKind(kind)}
	switch out.Kind {
	case workloads.DistFixed:
		out.A = required("value", def.A)
	case workloads.DistUniform:
		out.A = required("from", minimum)
		out.B = required("to", maximum)
		d.checkOrdered(form, "from", "to", out.A, out.B)
	case workloads.DistExponential:
		out.A = required("mean", def.A)
		d.readBounds(form, m, &out, "mean", minimum, maximum)
	case workloads.DistLogNormal:
		out.A = required("median", def.A)
		out.B = form.quantity("sigma", numbers, defaultSigma, 0, 5)
		d.readBounds(form, m, &out, "median", minimum, maximum)
	case workloads.DistEmpirical:
		out.Values = d.readEmpirical(form, m, minimum, maximum)
	}

	return out
}

// readEmpirical reads the values of an empirical distribution: a share for each value, or a list
// of values with equal shares.
func (d *decoder) readEmpirical(form *object, m measure, minimum, maximum float64) []workloads.Weighted {
	hint := i18n.Sprintf("for example `values: {%s: 30%%, …}`", strings.Trim(strings.Split(m.example.Text, " ")[0], "`,"))
	n := form.required("values", hint)
	if n == nil {
		return nil
	}

	var all []workloads.Weighted
	path := form.pathTo("values")
	switch {
	case n.Kind == scalarNode || len(n.Entries)+len(n.Items) == 0:
		d.reportWrongKind(n, path, i18n.Plain("`values`"), i18n.Sprintf("a mapping from values to shares"), hint)
		return nil
	case len(n.Entries)+len(n.Items) > maxEntries:
		d.Report(n.At, path, i18n.Sprintf("more than %d values", maxEntries), i18n.None)
		return nil
	}

	for _, item := range n.Items {
		all = append(all, workloads.Weighted{Value: d.readQuantity(item, path, "values", m, minimum, minimum, maximum), Weight: 1})
	}

	for _, e := range n.Entries {
		value := d.readQuantity(&node{Kind: scalarNode, At: e.At, Text: e.Key}, path, "values", m, minimum, minimum, maximum)
		all = append(all, workloads.Weighted{Value: value, Weight: d.readWeight(e, path, i18n.Sprintf("value"))})
	}

	if !slices.ContainsFunc(all, func(w workloads.Weighted) bool { return w.Weight > 0 }) {
		d.Report(n.At, path, i18n.Sprintf("no value has a share"), i18n.Sprintf("give at least one a weight above 0"))
	}
	return all
}

func distHint(m measure) i18n.Message {
	return i18n.Sprintf("for example %s, or `{distribution: lognormal, median: …, sigma: 0.5, max: …}`", m.example)
}

// distributionKeys are the keys that identify a distribution if `distribution` is missing.
var distributionKeys = []distributionKey{
	{"median", "lognormal"},
	{"sigma", "lognormal"},
	{"mean", "exponential"},
	{"from", "uniform"},
	{"to", "uniform"},
	{"value", "fixed"},
	{"values", "empirical"},
}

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

		d.Report(e.Value.At, path+".distribution", i18n.Sprintf("there is no distribution %s", e.Value.Describe()),
			didYouMean(e.Value.Text, distNames()))
		return ""
	}

	for _, t := range distributionKeys {
		if n.Index(t.key) >= 0 {
			return t.kind
		}
	}

	if !d.incomplete {
		d.Report(n.At, path+".distribution", i18n.Sprintf("%s has no `distribution`", quote(key)), distHint(m))
	}
	return ""
}

// readBounds reads min and max, which bound all samples. The parameter named middle must lie between them.
func (d *decoder) readBounds(form *object, m measure, out *workloads.Dist, middle string, minimum, maximum float64) {
	low, high := minimum, maximum

	// Around an ordinary size, the tails must not reach bodies that a broker rejects by default.
	isOrdinarySize := m.name.Text == sizes.name.Text && out.A >= defaultMinSize && out.A <= workloads.DefaultMaxMessageSize
	if isOrdinarySize {
		low = max(low, defaultMinSize)
		high = min(high, workloads.DefaultMaxMessageSize)
	}

	out.Min = form.quantity("min", m, low, minimum, maximum)
	out.Max = form.quantity("max", m, high, minimum, maximum)
	d.checkOrdered(form, "min", middle, out.Min, out.A)
	d.checkOrdered(form, middle, "max", out.A, out.Max)
}

// checkOrdered reports an error if a, the value of the key low, is greater than b, the value of high.
func (d *decoder) checkOrdered(form *object, low, high string, a, b float64) {
	if a <= b {
		return
	}

	at := form.at
	for _, key := range []string{low, high} {
		if n := form.fields[key]; n != nil {
			at = n.At
		}
	}

	d.Report(at, form.pathTo(high), i18n.Sprintf("%s is greater than %s", quote(low), quote(high)),
		i18n.Sprintf("samples lie between the two"))
}

// isDistribution reports whether n is a distribution rather than a mapping from values to shares.
func isDistribution(n *node) bool {
	return slices.ContainsFunc(n.Entries, func(e entry) bool {
		return nearest(e.Key, []string{"distribution"}) != "" ||
			slices.ContainsFunc(distributionKeys, func(t distributionKey) bool { return t.key == e.Key })
	})
}
