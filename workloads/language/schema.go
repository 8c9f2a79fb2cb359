package language

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
)

//go:generate go test -run Docs -update .

// Schema is the JSON Schema (draft 2020-12) of a workload file. Editors use it for
// completion and checks. Load takes the allowed keys and words from it.
//
//go:embed workload.schema.json
var Schema []byte

// schemaNode is a JSON value that keeps the order of its members.
type schemaNode struct {
	value   any // string, json.Number, bool or nil
	keys    []string
	members map[string]*schemaNode
	items   []*schemaNode
}

// schemaRoot returns the parsed Schema.
var schemaRoot = sync.OnceValue(func() *schemaNode {
	dec := json.NewDecoder(bytes.NewReader(Schema))
	dec.UseNumber()
	root, err := readSchema(dec)
	if err != nil {
		// This cannot happen: the file is embedded, and tests parse it.
		panic(fmt.Sprintf("workload.schema.json: %v", err))
	}
	return root
})

func readSchema(dec *json.Decoder) (*schemaNode, error) {
	tk, err := dec.Token()
	if err != nil {
		return nil, err
	}
	if _, nested := tk.(json.Delim); !nested {
		return &schemaNode{value: tk}, nil
	}

	n := &schemaNode{members: map[string]*schemaNode{}}
	for dec.More() {
		child, err := readSchema(dec)
		if err == nil && tk == json.Delim('{') { // child is a key
			n.keys = append(n.keys, child.text())
			n.members[child.text()], err = readSchema(dec)
		} else {
			n.items = append(n.items, child)
		}
		if err != nil {
			return nil, err
		}
	}

	_, err = dec.Token()
	return n, err
}

// at follows a path of members; nil if it does not exist.
func (n *schemaNode) at(path ...string) *schemaNode {
	for _, key := range path {
		if n == nil {
			return nil
		}
		n = n.members[key]
	}
	return n
}

// text returns the value of a string; "" for any other value.
func (n *schemaNode) text() string {
	if n == nil {
		return ""
	}
	s, _ := n.value.(string)
	return s
}

// definitionOf returns the definition with this name. "" stands for the whole file.
func definitionOf(name string) *schemaNode {
	if name == "" {
		return schemaRoot()
	}
	return schemaRoot().at("$defs", name)
}

// TopKeys returns the keys at the top level of a workload.
func TopKeys() []string { return slices.Clone(keysOf("")) }

// keysOf lists the keys of an object, in the order of the schema.
func keysOf(name string) []string {
	p := definitionOf(name).at("properties")
	if p == nil {
		return nil
	}
	return p.keys
}

// choicesOf lists the words that are allowed as the value of a key.
func choicesOf(name, key string) []string {
	return allowedWords(definitionOf(name).at("properties", key))
}

// kindsOf lists the values of `kind` in the forms of a definition.
func kindsOf(name string) []string { return formConstants(name, "kind") }

// formConstants lists the constant values that a key has in the forms of a definition.
func formConstants(name, key string) (all []string) {
	for _, form := range definitionOf(name).at("anyOf").items {
		if kind := resolveRef(form).at("properties", key, "const"); kind != nil {
			all = append(all, kind.text())
		}
	}
	return all
}

// allowedWords returns the constants that a schema allows, including those of its alternatives.
func allowedWords(n *schemaNode) []string {
	if n == nil {
		return nil
	}

	var all []string
	if one := n.at("const"); one != nil {
		all = append(all, one.text())
	}

	if list := n.at("enum"); list != nil {
		for _, v := range list.items {
			all = append(all, v.text())
		}
	}

	if forms := n.at("anyOf"); forms != nil {
		for _, f := range forms.items {
			all = append(all, allowedWords(f)...)
		}
	}

	return all
}

// resolveRef follows a $ref within the schema.
func resolveRef(n *schemaNode) *schemaNode {
	if name, ok := strings.CutPrefix(n.at("$ref").text(), "#/$defs/"); ok {
		return definitionOf(name)
	}
	return n
}

// without returns a copy of words without some of them.
func without(words []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(w string) bool { return slices.Contains(some, w) })
}
