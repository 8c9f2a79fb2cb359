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
	p := jsonIndenter{sets: sets}
	for i := 0; i < len(text); i++ {
		switch b := text[i]; b {
		case '"':
			end := endOfString(text, i)
			p.out = append(p.out, text[i:end]...)
			i = end - 1
		case '{', '[':
			if next := text[i+1]; next == '}' || next == ']' { // an empty object or array stays on its line
				p.out = append(p.out, b, next)
				i++
				continue
			}
			p.openBracket(b)
			p.beginItem(text[i+1])
		case '}', ']':
			p.closeBracket(b)
		case ',':
			p.out = append(p.out, b)
			p.beginItem(text[i+1])
		default:
			p.out = append(p.out, b)
		}
	}

	return string(p.out)
}

// jsonIndenter is the state of indentJSON.
type jsonIndenter struct {
	sets []string // names of the members that stay on one line
	out  []byte
	open []byte // the open brackets, with setBracket for a set
}

const setBracket = '('

func (p *jsonIndenter) openBracket(bracket byte) {
	isCurrentMember := func(name string) bool { return bytes.HasSuffix(p.out, []byte(`"`+name+`":`)) }
	if slices.ContainsFunc(p.sets, isCurrentMember) {
		p.open = append(p.open, setBracket)
	} else {
		p.open = append(p.open, bracket)
	}

	p.out = append(p.out, bracket)
}

func (p *jsonIndenter) closeBracket(bracket byte) {
	innermost := p.open[len(p.open)-1]
	p.open = p.open[:len(p.open)-1]
	if innermost != setBracket {
		p.beginLine()
	}

	p.out = append(p.out, bracket)
}

// beginItem begins a line if the array item or member that starts with the byte first gets one.
func (p *jsonIndenter) beginItem(first byte) {
	innermost := p.open[len(p.open)-1]
	hasTextKey := innermost == '{' && first == '"'
	if innermost == '[' || hasTextKey {
		p.beginLine()
	}
}

func (p *jsonIndenter) beginLine() {
	p.out = append(p.out, '\n')
	for _, bracket := range p.open {
		if bracket != setBracket {
			p.out = append(p.out, '\t')
		}
	}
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
