package language

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/strictyaml"
)

var (
	referencePattern = regexp.MustCompile(`\$\{([^{}\n]*)\}`)
	variablePattern  = regexp.MustCompile(`^\s*([A-Za-z][A-Za-z0-9_-]{0,63})\s*(?::-(.*))?$`)
	varName          = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,63}$`)
)

// substituteVariables replaces every `${name}` by its value, and removes `vars`.
func (d *decoder) substituteVariables(root *node) {
	if root.Kind != mapNode {
		return
	}

	v := resolver{d: d, values: map[string]*node{}, used: map[string]bool{}}
	if i := root.Index("vars"); i >= 0 {
		v.declareVariables(root.Entries[i].Value)
		root.Entries = slices.Delete(root.Entries, i, i+1)
		d.rewritten = true
	}

	v.substituteTree(root, "")
	d.plan.Variables = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(v.names), maps.Keys(v.used)))))

	for _, name := range v.names {
		// A file that extends another may replace all values that use a variable of its base.
		at := v.at[name]
		isInherited := at.File != 0
		if !v.used[name] && !isInherited && !v.values[name].Broken && !d.incomplete {
			d.Report(at, "vars."+name, i18n.Sprintf("variable %s is not used", quote(name)),
				i18n.Sprintf("write `${%s}` where its value is needed, or leave it out", name))
		}
	}
}

// resolver substitutes the variables of a workload.
type resolver struct {
	d      *decoder
	names  []string
	at     map[string]span
	values map[string]*node
	used   map[string]bool
	stack  []string // the variables that are being resolved
}

func (v *resolver) declareVariables(n *node) {
	v.at = map[string]span{}

	if n.Kind != mapNode && n.Kind != nullNode {
		v.d.reportWrongKind(n, "vars", i18n.Plain("`vars`"), i18n.Sprintf("a mapping from names to values"),
			i18n.Sprintf("for example `vars: {peak: 2000/s}`"))
		v.d.incomplete = true
		return
	}

	for _, e := range n.Entries {
		path := "vars." + e.Key
		if !varName.MatchString(e.Key) {
			v.d.Report(e.At, path, i18n.Sprintf("a variable cannot be called %s", quote(e.Key)),
				i18n.Sprintf("use letters, digits, `-` and `_`, at most 64"))
			continue
		}

		v.names = append(v.names, e.Key)
		v.at[e.Key] = e.At
		v.values[e.Key] = e.Value

		switch {
		case secret.IsName(e.Key):
			v.d.Report(e.At, path,
				i18n.Sprintf("variable %s is named like a secret, but variables are saved with the results", quote(e.Key)),
				i18n.Sprintf("put a secret into a profile, or rename the variable"))
		case e.Value.Kind != scalarNode:
			v.d.Report(e.At, path, i18n.Sprintf("variable %s must be a single value, found %s", quote(e.Key), e.Value.Describe()),
				i18n.Sprintf("for example `peak: 2000/s`"))
		default:
			continue
		}

		v.values[e.Key] = &node{Kind: scalarNode, At: e.At, Broken: true}
	}
}

func (v *resolver) substituteTree(n *node, path string) {
	switch n.Kind {
	case scalarNode:
		v.substituteScalar(n, path)
	case mapNode:
		for _, e := range n.Entries {
			v.substituteTree(e.Value, strings.TrimPrefix(path+"."+e.Key, "."))
		}
	case listNode:
		for i, item := range n.Items {
			v.substituteTree(item, fmt.Sprintf("%s.%d", path, i))
		}
	}
}

// substituteScalar replaces the variables in n. If one cannot be resolved, it reports that once and mutes n.
func (v *resolver) substituteScalar(n *node, path string) {
	if !strings.Contains(n.Text, "${") {
		return
	}

	v.d.rewritten = true
	rest := referencePattern.ReplaceAllString(n.Text, "")
	if strings.Contains(rest, "${") {
		v.reportAndMute(n, path, i18n.Sprintf("`${` is not closed"), i18n.Sprintf("write `${name}` or `${name:-default}`"))
		return
	}

	text := referencePattern.ReplaceAllStringFunc(n.Text, func(ref string) string { return v.resolveReference(n, path, ref) })
	if len(text) > strictyaml.MaxFileSize {
		v.reportAndMute(n, path, i18n.Sprintf("the value is too long after its variables are substituted"), i18n.None)
		return
	}

	n.Text = text
}

func (v *resolver) reportAndMute(n *node, path string, message, hint i18n.Message) {
	v.d.Report(n.At, path, message, hint)
	v.d.Mute(n)
}

// resolveReference returns the value of one variable.
func (v *resolver) resolveReference(n *node, path, ref string) string {
	m := variablePattern.FindStringSubmatch(ref[2 : len(ref)-1])
	if m == nil {
		v.reportAndMute(n, path, i18n.Sprintf("%s is not a variable", quote(ref)),
			i18n.Sprintf("write `${name}` or `${name:-default}`"))
		return ""
	}

	name := m[1]
	v.used[name] = true

	target := v.values[name]
	switch {
	case target == nil && strings.Contains(ref, ":-"):
		return m[2]
	case target == nil:
		v.reportUnknown(n, path, name)
		return ""
	case slices.Contains(v.stack, name):
		v.reportAndMute(n, path, i18n.Sprintf("variable %s refers to itself", quote(name)),
			i18n.Sprintf("give it a value without that reference"))
		return ""
	}

	v.stack = append(v.stack, name)
	v.substituteScalar(target, "vars."+name)
	v.stack = v.stack[:len(v.stack)-1]
	if target.Broken {
		v.d.Mute(n)
	}

	return target.Text
}

func (v *resolver) reportUnknown(n *node, path, name string) {
	hint := i18n.Sprintf("declare it: `vars: {%s: …}`, or give a default: `${%s:-…}`", name, name)
	if near := nearest(name, v.names); near != "" {
		v.used[near] = true
		hint = didYouMean(name, v.names)
	}
	if v.d.incomplete {
		v.d.Mute(n)
		return
	}

	v.reportAndMute(n, path, i18n.Sprintf("there is no variable %s", quote(name)), hint)
}
