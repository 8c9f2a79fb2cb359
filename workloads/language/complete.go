package language

import (
	"slices"
	"strconv"

	"cmp"

	"rmqbench/workloads"
)

// Completions returns what may follow a path of --set in a workload, by the schema and by the names in the file:
// "KEY=" for a value and "KEY." for further keys, and the values of the path itself if it has few. A workload that
// cannot be read has only the keys of the schema.
func Completions(workload string, path []string) (keys, values []string) {
	tree := new(node)
	if src, text, err := findWorkload(workload, ""); err == nil {
		tree = cmp.Or((&decoder{plan: new(workloads.Plan)}).readSource(src, text), tree)
	}

	if vars := tree.Get("vars"); vars != nil && len(path) == 0 {
		for _, name := range vars.Keys() {
			keys = append(keys, name+"=")
		}
	}

	forms := alternativesOf(schemaRoot())
	for _, key := range path {
		forms = formsBelow(forms, key)
		tree = childOf(tree, key)
	}

	names := tree.Keys()
	for i := range tree.Items {
		names = append(names, strconv.Itoa(i))
	}

	for _, form := range forms {
		values = append(values, allowedWords(form)...)
		if properties := form.at("properties"); properties != nil {
			names = append(names, properties.keys...)
		}
	}

	for _, name := range without(names, "extends") { // it is resolved before --set applies
		for _, form := range formsBelow(forms, name) {
			if form.at("properties") != nil || form.at("additionalProperties") != nil || form.at("items") != nil {
				keys = append(keys, name+".")
			} else if form.at("anyOf") == nil {
				keys = append(keys, name+"=")
			}
		}
	}

	return keys, without(values, "")
}

// alternativesOf returns a schema with all of its alternatives and parts. It leaves out variables, which fit anywhere.
func alternativesOf(schema *schemaNode) []*schemaNode {
	schema = resolveRef(schema)
	if schema == nil || len(schema.keys) == 0 || schema == definitionOf("variable") {
		return nil
	}

	forms := []*schemaNode{schema}
	for _, list := range []*schemaNode{schema.at("anyOf"), schema.at("allOf")} {
		for _, form := range cmp.Or(list, new(schemaNode)).items {
			forms = append(forms, alternativesOf(form)...)
		}
	}

	return forms
}

// formsBelow returns the forms of the value of a key or an index.
func formsBelow(forms []*schemaNode, key string) (below []*schemaNode) {
	named := slices.ContainsFunc(forms, func(f *schemaNode) bool { return f.at("properties", key) != nil })
	for _, form := range forms {
		if named {
			below = append(below, alternativesOf(form.at("properties", key))...)
		} else {
			below = append(below, alternativesOf(cmp.Or(form.at("additionalProperties"), form.at("items")))...)
		}
	}

	return below
}

// childOf returns the value of a key or an index, or an empty node.
func childOf(n *node, key string) *node {
	if i, err := strconv.Atoi(key); err == nil && i >= 0 && i < len(n.Items) {
		return n.Items[i]
	}
	return cmp.Or(n.Get(key), new(node))
}
