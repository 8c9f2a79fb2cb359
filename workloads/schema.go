package workloads

import (
	_ "embed"
	"slices"
	"strings"
	"sync"

	"rmqbench/profiles/strictyaml"
)

//go:generate go test -run Docs -update .

// Schema is the JSON Schema (draft 2020-12) of a workload file. Editors use it for
// completion and checks. Load takes the allowed keys and words from it.
//
//go:embed workload.schema.json
var Schema []byte

// schemaRoot returns the parsed Schema. It is read as YAML, of which JSON is a subset, to keep the order of its keys.
// That cannot fail: the file is embedded, and tests parse it.
var schemaRoot = sync.OnceValue(func() *node { return new(strictyaml.Reader).ParseFile("", Schema) })

// stringOf returns the value of a JSON string; "" for any other value, and for nil.
func stringOf(n *node) string {
	if n == nil || !n.Quoted {
		return ""
	}
	return n.Text
}

// definition returns the definition with this name. "" stands for the whole file.
func definition(name string) *node {
	if name == "" {
		return schemaRoot()
	}
	return schemaRoot().Get("$defs", name)
}

// keysOf lists the keys of an object, in the order of the schema.
func keysOf(name string) []string {
	return childOf(definition(name), "properties").Keys()
}

// choices lists the words that are allowed as the value of a key.
func choices(name, key string) []string { return allowedWords(definition(name).Get("properties", key)) }

// kinds lists the values of `kind` in the forms of a definition.
func kinds(name string) []string { return formConstants(name, "kind") }

// formConstants lists the constant values that a key has in the forms of a definition.
func formConstants(name, key string) (all []string) {
	for _, form := range definition(name).Get("anyOf").Items {
		if kind := resolveRef(form).Get("properties", key, "const"); kind != nil {
			all = append(all, stringOf(kind))
		}
	}
	return all
}

// allowedWords returns the constants that a schema allows, including those of its alternatives.
func allowedWords(n *node) []string {
	var all []string
	if one := n.Get("const"); one != nil {
		all = append(all, stringOf(one))
	}
	for _, v := range childOf(n, "enum").Items {
		all = append(all, stringOf(v))
	}
	for _, form := range childOf(n, "anyOf").Items {
		all = append(all, allowedWords(form)...)
	}
	return all
}

// resolveRef follows a $ref within the schema.
func resolveRef(n *node) *node {
	if name, ok := strings.CutPrefix(stringOf(n.Get("$ref")), "#/$defs/"); ok {
		return definition(name)
	}
	return n
}

// without returns a copy of words without some of them.
func without(words []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(w string) bool { return slices.Contains(some, w) })
}
