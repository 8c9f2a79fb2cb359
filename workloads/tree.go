package workloads

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// Limits for the size of a workload file, which is normally a page of text.
const (
	maxFileSize = 64 << 10
	maxDepth    = 24 // the language itself needs seven levels
)

type nodeKind uint8

const (
	nullNode nodeKind = iota
	scalarNode
	mapNode
	listNode
)

func (k nodeKind) String() string {
	return [...]string{"nothing", "a single value", "a mapping (`key: value`)", "a list"}[k]
}

// span is a place in one of the files, or in a --set. set is 0 for a file, and
// otherwise the number of the --set.
type span struct{ Set, File, Line, Column, Width int }

// node is a YAML value. The language has no anchors, tags or types.
type node struct {
	Kind    nodeKind
	At      span
	Text    string // scalar: its text without quotes
	Quoted  bool   // it was in quotes, and has to be when it is written again
	Broken  bool   // a mistake in it has been reported
	Entries []entry
	Items   []*node
}

type entry struct {
	Key   string
	At    span
	Value *node
}

func (n *node) Get(key string) *node {
	if i := n.Index(key); i >= 0 {
		return n.Entries[i].Value
	}
	return nil
}

func (n *node) Index(key string) int {
	return slices.IndexFunc(n.Entries, func(e entry) bool { return e.Key == key })
}

// parseTree parses one YAML document. If text is the value of a --set, set and column
// say where it is. parseTree reports mistakes to d. It returns nil if nothing could be
// read.
func (d *decoder) parseTree(text string, set, column int) *node {
	place := func(at span) span {
		at.Set, at.File = set, d.file
		if set > 0 {
			at.Line, at.Column = 0, at.Column+column-1
		}
		return at
	}
	tokens, ok := d.tokens(masked(text), place)
	if !ok {
		return nil
	}
	file, err := parseTokens(tokens)
	if err != nil {
		d.syntaxError(err, tokens, place)
		return nil
	}
	if len(file.Docs) == 0 || file.Docs[0].Body == nil {
		return &node{At: place(span{Line: 1, Column: 1, Width: 1})}
	}
	b := treeBuilder{d: d, place: place}
	return b.build(file.Docs[0].Body, place(span{Line: 1, Column: 1, Width: 1}), 0)
}

// parseTokens turns panics of the parser into errors, because a file may contain anything.
func parseTokens(tokens token.Tokens) (file *ast.File, err error) {
	defer func() {
		if r := recover(); r != nil {
			file, err = nil, fmt.Errorf("this is not YAML that can be read (%v)", r)
		}
	}()
	return parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
}

func tokenize(text string) (tokens token.Tokens, err error) {
	defer func() {
		if r := recover(); r != nil {
			tokens, err = nil, fmt.Errorf("this is not YAML that can be read (%v)", r)
		}
	}()
	return lexer.Tokenize(text), nil
}

// tokens splits text into tokens and refuses the parts of YAML that the language does
// not have. This must happen before the recursive parser, because some of them can nest
// or multiply without end.
func (d *decoder) tokens(text string, place func(span) span) (token.Tokens, bool) {
	tokens, err := tokenize(text)
	if err != nil {
		d.report(place(span{Line: 1, Column: 1, Width: 1}), "", err.Error(), "")
		return nil, false
	}
	before, started := len(d.errs.List), false
	depth, dashes, colons, line := 0, 0, 0, 0
	for i, tk := range tokens {
		at := place(tokenSpan(tk))
		if tk.Position.Line != line {
			line, dashes, colons = tk.Position.Line, 0, 0
		}
		switch tk.Type {
		case token.MappingStartType, token.SequenceStartType:
			depth++
		case token.MappingEndType, token.SequenceEndType:
			depth = max(depth-1, 0)
		case token.SequenceEntryType:
			dashes++
		case token.MappingValueType:
			if depth == 0 {
				colons++
			}
		}
		if depth > maxDepth || dashes > maxDepth || colons > maxDepth {
			d.report(at, "", "nested too deeply", "a workload needs no more than seven levels")
			return nil, false
		}
		if len(d.errs.List)-before >= maxErrors {
			return nil, false
		}
		if message, hint := foreign(tk, i, tokens, started); message != "" {
			d.report(at, "", message, hint)
			d.last().mend = map[token.Type]func([]string, int){token.DocumentHeaderType: cutOff, token.MappingKeyType: dropComplex}[tk.Type]
		}
		started = started || tk.Type != token.CommentType
		if first, more := severalLines(tk, i, tokens); more {
			d.runOn(first, tk, tokens[i:], at)
			return nil, false // the following tokens may be wrong because of it
		}
	}
	return tokens, len(d.errs.List) == before
}

// foreign returns a message for a token that is part of YAML but not of the language.
func foreign(tk *token.Token, i int, tokens token.Tokens, started bool) (message, hint string) {
	switch tk.Type {
	case token.AnchorType, token.AliasType:
		if tk.Type == token.AliasType && i+1 < len(tokens) {
			return "anchors (`&`) and aliases (`*`) are not part of the language", "to write an asterisk, quote it: `\"*\"`"
		}
		return "anchors (`&`) and aliases (`*`) are not part of the language", "write the value out where it is needed"
	case token.TagType:
		return "YAML tags (`!`) are not part of the language", "leave out the tag, or quote the value"
	case token.DirectiveType:
		return "YAML directives (`%`) are not part of the language", "leave out the line"
	case token.MergeKeyType:
		return "merge keys (`<<`) are not part of the language", "write the values out where they are needed"
	case token.MappingKeyType:
		return "complex keys (`?`) are not part of the language", "write `key: value`"
	case token.DocumentHeaderType:
		if started {
			return "a second YAML document starts here", "one file holds one workload"
		}
	}
	return "", ""
}

// severalLines returns the first line of an unquoted value that goes on in the next line.
func severalLines(tk *token.Token, i int, tokens token.Tokens) (first string, more bool) {
	if tk.Type != token.StringType || inBlock(i, tokens) {
		return "", false
	}
	first, _, more = strings.Cut(strings.TrimSpace(tk.Origin), "\n")
	first = strings.TrimSpace(first)
	return first, more && first != strings.TrimSpace(tk.Value)
}

// runOn reports a value that goes on in the next line. The reason is nearly always a
// wrong indentation or a missing space. The place that the scanner gives may be in any
// of its lines.
func (d *decoder) runOn(first string, tk *token.Token, rest token.Tokens, at span) {
	before, lines := "", d.current().lines
	first = unmasked(first)
	for l := min(tk.Position.Line, len(lines)); at.Set == 0 && l > 0; l-- {
		if i := strings.Index(lines[l-1], first); i >= 0 {
			before = lines[l-1][:i]
			at = span{File: d.file, Line: l, Column: utf8.RuneCountInString(before) + 1, Width: max(utf8.RuneCountInString(first), 1)}
			break
		}
	}
	isKey := len(rest) > 1 && rest[1].Type == token.MappingValueType && strings.TrimSpace(before) == ""
	switch {
	case tightColon.MatchString(first):
		d.tight(at, first)
	case isKey && strings.Count(first, " ") < 2:
		d.report(at, "", "a colon is missing", "write `"+printable(withColon(first))+"`")
		d.last().mend = addColon
	default:
		d.report(at, "", "this value runs over several lines", "check the indentation of the line below; a text of several lines needs quotes")
	}
}

// inBlock reports whether token i is the text of a `|` or `>`.
func inBlock(i int, tokens token.Tokens) bool {
	for i--; i >= 0 && tokens[i].Type == token.CommentType; i-- {
	}
	return i >= 0 && (tokens[i].Type == token.LiteralType || tokens[i].Type == token.FoldedType)
}

func tokenSpan(tk *token.Token) span {
	width := utf8.RuneCountInString(tk.Value)
	switch tk.Type {
	case token.SingleQuoteType, token.DoubleQuoteType:
		width += 2
	}
	return span{Line: tk.Position.Line, Column: tk.Position.Column, Width: max(width, 1)}
}

// syntaxHint returns advice for the most common errors of the parser.
func syntaxHint(message string) string {
	for _, h := range []struct{ part, hint string }{
		{"non-map value", "write `key: value`, with a colon and a space"},
		{"unexpected key name", "write `key: value`, with a space after the colon"},
		{"mapping value is not allowed", "check the indentation of this line, and quote a value that has `: ` in it"},
		{"value is not allowed in this context", "check the indentation: lines of one level start in one column"},
		{"must be specified", "a `{` or `[` before this place is not closed"},
		{"not found", "close what was opened here"},
		{"end character", "close the quotes on the same line"},
		{"reserved character", "quote the value"},
		{"cannot start any token", "indent with spaces and quote unusual characters"},
	} {
		if strings.Contains(message, h.part) {
			return h.hint
		}
	}
	return "check the indentation and the quotes around this place"
}

// treeBuilder converts the parser's syntax tree to nodes.
type treeBuilder struct {
	d     *decoder
	place func(span) span
}

func (b treeBuilder) build(n ast.Node, at span, depth int) *node {
	if depth > maxDepth {
		b.d.report(at, "", "nested too deeply", "a workload needs no more than seven levels")
		return &node{At: at}
	}
	switch n := n.(type) {
	case nil:
		return &node{At: at}
	case *ast.NullNode:
		return &node{At: at}
	case *ast.MappingNode:
		return b.mapping(n.Values, b.mappingSpan(n, at), depth)
	case *ast.MappingValueNode:
		return b.mapping([]*ast.MappingValueNode{n}, at, depth)
	case *ast.SequenceNode:
		list := &node{Kind: listNode, At: at}
		if n.Start != nil && n.IsFlowStyle {
			list.At = b.place(tokenSpan(n.Start))
		}
		for _, v := range n.Values {
			list.Items = append(list.Items, b.build(v, list.At, depth+1))
		}
		return list
	case *ast.LiteralNode:
		return &node{Kind: scalarNode, At: b.place(tokenSpan(n.Start)), Text: unmasked(n.Value.Value), Quoted: true}
	}
	return b.scalar(n, at)
}

func (b treeBuilder) mappingSpan(n *ast.MappingNode, at span) span {
	if n.IsFlowStyle && n.Start != nil {
		return b.place(tokenSpan(n.Start))
	}
	return at
}

func (b treeBuilder) scalar(n ast.Node, at span) *node {
	tk := n.GetToken()
	if tk == nil {
		return &node{At: at}
	}
	quoted := tk.Type == token.SingleQuoteType || tk.Type == token.DoubleQuoteType
	if tk.Position != nil {
		at = b.place(tokenSpan(tk))
	}
	return &node{Kind: scalarNode, At: at, Text: unmasked(tk.Value), Quoted: quoted}
}

func (b treeBuilder) mapping(values []*ast.MappingValueNode, at span, depth int) *node {
	m := &node{Kind: mapNode, At: at}
	seen := map[string]int{}
	for _, v := range values {
		key := b.scalar(v.Key, at)
		if key.Kind != scalarNode {
			b.d.report(key.At, "", "this key cannot be read", "write `key: value`")
			continue
		}
		value := b.build(v.Value, key.At, depth+1)
		if line, twice := seen[key.Text]; twice {
			b.d.report(key.At, key.Text, fmt.Sprintf("%s is here twice", quoted(key.Text)), firstUse(line))
			continue
		}
		seen[key.Text] = key.At.Line
		m.Entries = append(m.Entries, entry{Key: key.Text, At: key.At, Value: value})
	}
	return m
}

func firstUse(line int) string {
	if line == 0 {
		return "keep one of the two"
	}
	return fmt.Sprintf("it is first used in line %d; give this one another name, or leave one out", line)
}
