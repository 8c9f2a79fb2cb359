package main

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/refbroker/admin"
)

// dateTimeMillis is the form in which Java's tool writes most times; the others are time.DateTime.
const dateTimeMillis = "2006-01-02 15:04:05,000"

// updateSetting sets the key -k to -v on a node, and reads it back. Nodes report success for unknown keys, and
// Java's also for values that they cannot parse.
func (c *invocation) updateSetting(addr string, kind admin.NodeKind) error {
	key := c.options["k"]
	value := c.options["v"]
	if err := c.node(addr).UpdateConfig(c.ctx, kind, key, value); err != nil {
		return err
	}

	all, err := c.node(addr).Config(c.ctx, kind)
	now, has := all[key]
	secret := strings.HasSuffix(key, "Password") || key == "metricsGrpcExporterHeader" // it cannot be read back
	switch {
	case err != nil || secret || strings.EqualFold(now, value):
		return err
	case !has:
		return fmt.Errorf("%s shows no setting %s", addr, key)
	}

	return fmt.Errorf("%s has %s=%s, not %s", addr, key, now, value)
}

// printConfigs prints the settings of several nodes, each below its address.
func (c *invocation) printConfigs(addrs []string, kind admin.NodeKind) error {
	return forEach(addrs, func(addr string) error {
		all, err := c.node(addr).Config(c.ctx, kind)
		if err == nil {
			c.printf("============%s============\n", addr)
			c.printSettings(all)
		}
		return err
	})
}

func (c *invocation) printSettings(all map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(all)) {
		c.printf("%-50s=  %s\n", key, all[key])
	}
}

// indentJSON formats the output of protocol.Marshal or MarshalUnquoted like fastjson's pretty printer. Each
// array item gets a line, and so does each member unless its key is a number. The members named in sets, which
// are Sets in Java, stay on one line.
func indentJSON(text []byte, sets ...string) string {
	var out, around []byte // around: the open brackets, with ( for a set
	line := func() {
		out = append(out, '\n')
		for _, bracket := range around {
			if bracket != '(' {
				out = append(out, '\t')
			}
		}
	}

	part := func(next byte) {
		if in := around[len(around)-1]; in == '[' || (in == '{' && next == '"') {
			line()
		}
	}

	for i := 0; i < len(text); i++ {
		switch b := text[i]; b {
		case '"':
			end := endOfString(text, i)
			out = append(out, text[i:end]...)
			i = end - 1
		case '{', '[':
			bracket := b
			if slices.ContainsFunc(sets, func(name string) bool { return bytes.HasSuffix(out, []byte(`"`+name+`":`)) }) {
				bracket = '('
			}

			out = append(out, b)
			if next := text[i+1]; next == b+2 { // the closing bracket: it is empty
				out = append(out, next)
				i++
				continue
			}

			around = append(around, bracket)
			part(text[i+1])
		case '}', ']':
			in := around[len(around)-1]
			around = around[:len(around)-1]
			if in != '(' {
				line()
			}
			out = append(out, b)
		case ',':
			out = append(out, b)
			part(text[i+1])
		default:
			out = append(out, b)
		}
	}

	return string(out)
}

// endOfString returns the index after the JSON string that begins at i.
func endOfString(text []byte, i int) int {
	for i++; text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i + 1
}

// formatList is Java's List.toString.
func formatList(list []string) string {
	if list == nil {
		return "null"
	}
	return fmt.Sprintf("[%s]", strings.Join(list, ", "))
}

// formatMap is Java's Map.toString, sorted by key.
func formatMap[K cmp.Ordered](table map[K]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(table)) {
		all = append(all, fmt.Sprintf("%v=%s", key, table[key]))
	}
	return "{" + strings.Join(all, ", ") + "}"
}
