// Package conf reads RocketMQ's configuration files into tagged structs, writes them, and changes settings at
// run time (Java: MixAll.properties2Object and Configuration). The files are java.util.Properties, with
// comments, three kinds of separators, escapes and continuation lines. An entry that cannot be applied never
// stops a node: it is returned as a Problem. Only Live is safe for concurrent use.
package conf

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"

	"rmqbench/internal/properties"
)

// Entry is one key with its value and the line it begins on.
type Entry = properties.Entry

// Properties are the entries of a file.
type Properties struct {
	Name    string // name of the file, for error messages
	Entries []Entry
}

// Get returns the value of key; the last one counts if there are several.
func (p *Properties) Get(key string) (string, bool) {
	if p == nil {
		return "", false
	}

	for _, e := range slices.Backward(p.Entries) {
		if e.Key == key {
			return e.Value, true
		}
	}

	return "", false
}

// Set adds an entry, which overrides earlier ones with the same key.
func (p *Properties) Set(key, value string) {
	p.Entries = append(p.Entries, Entry{Key: key, Value: value})
}

var trailingComment = regexp.MustCompile(`(?s)\s+#.*`)

// CutComments removes comments that follow a value, as in "brokerId=0 # master", and returns the entries that had one.
// Installation guides are full of them, although Java reads them as part of the value. Secrets are left alone.
func (p *Properties) CutComments() (cut []Entry) {
	for i, e := range p.Entries {
		if trailingComment.MatchString(e.Value) && !isSecret(e.Key, e.Value) {
			p.Entries[i].Value = trailingComment.ReplaceAllString(e.Value, "")
			cut = append(cut, p.Entries[i])
		}
	}
	return cut
}

// FromMap returns settings as entries, sorted by key.
func FromMap(name string, settings map[string]string) *Properties {
	p := &Properties{Name: name}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		p.Set(key, settings[key])
	}
	return p
}

// Load reads a file.
func Load(path string) (*Properties, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return Parse(path, data)
}

// Parse reads the text of a file; see properties.Parse.
func Parse(name string, data []byte) (*Properties, error) {
	entries, err := properties.Parse(name, data)
	if err != nil {
		return nil, err
	}
	return &Properties{name, entries}, nil
}

// ParseJSON reads settings in one JSON object, as RocketMQ's proxy has them. Its members become entries, sorted by
// their keys. Text loses its quotes, other values stay as they are written, and null is ignored.
func ParseJSON(name string, data []byte) (*Properties, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(data, &members); err != nil {
		return nil, fmt.Errorf("%s is not a JSON object: %w", name, err)
	}

	p := &Properties{Name: name}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		value := members[key]
		if bytes.Equal(value, []byte("null")) {
			continue
		}

		text := string(value)
		if value[0] == '"' {
			if err := json.Unmarshal(value, &text); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", name, key, err)
			}
		}

		p.Set(key, text)
	}

	return p, nil
}
