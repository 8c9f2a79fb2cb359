package strictyaml

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
)

// maxDepth bounds nesting. The workload language needs seven levels.
const maxDepth = 24

// yamlParser parses one file or one --set value.
type yamlParser struct {
	*Reader
	origin Span     // the file or --set; Column is the offset of the text in its line
	lines  []string // nil for a --set
}

func (p *yamlParser) span(line, column, width int) Span {
	if p.origin.Set > 0 {
		line = 0
	}
	return Span{Set: p.origin.Set, File: p.origin.File, Line: line, Column: p.origin.Column + column, Width: max(width, 1)}
}

func (p *yamlParser) tokenSpan(tk *token.Token) Span {
	width := utf8.RuneCountInString(tk.Value)
	if isQuoted(tk) {
		width += 2
	}
	return p.span(tk.Position.Line, tk.Position.Column, width)
}

func isQuoted(tk *token.Token) bool {
	return tk.Type == token.SingleQuoteType || tk.Type == token.DoubleQuoteType
}

func (p *yamlParser) parse(text string) (root *Node) {
	start := p.span(1, 1, 1)
	defer func() {
		if r := recover(); r != nil { // the YAML library panics on some input
			p.Report(start, "", i18n.Sprintf("not valid YAML (%v)", r), i18n.None)
		}
	}()

	tokens := lexer.Tokenize(maskInnerColons(maskReferences(text)))
	if p.lenient {
		tokens = withoutIgnored(tokens)
	}
	if !p.checkTokens(tokens) {
		return nil
	}

	file, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
	switch {
	case err != nil:
		p.reportSyntaxError(err, tokens)
		return nil
	case len(file.Docs) == 0:
		return &Node{At: start}
	}

	return p.buildNode(file.Docs[0].Body, start, 0)
}

// References are masked while the text is parsed: each character of maskedChars is replaced by one
// from Unicode's private use area, so that columns do not change.
const (
	maskedChars = "${}:,[]#"
	firstMask   = '\uE5A0'
)

var referencePattern = regexp.MustCompile(`\$\{[^{}"'\n]*\}`) // never beyond the quotes in which it begins

func maskReferences(text string) string {
	return referencePattern.ReplaceAllStringFunc(text, func(reference string) string {
		return strings.Map(func(r rune) rune {
			if i := strings.IndexRune(maskedChars, r); i >= 0 {
				return firstMask + rune(i)
			}
			return r
		}, reference)
	})
}

// Between braces, the YAML library ends a key at any colon, although YAML requires a space after it. These patterns match
// the places where that would split a value such as order:created: a list of scalars, and a key before its real colon.
var withInnerColons = regexp.MustCompile(`\[[^\[\]{}]*\]|[^\s"',\[\]{}]+:[^\s"',\[\]{}]+:\s`)

var colonMask = firstMask + rune(strings.IndexRune(maskedChars, ':'))

// maskInnerColons masks the colons that are part of a scalar, as maskReferences does.
func maskInnerColons(text string) string {
	return withInnerColons.ReplaceAllStringFunc(text, func(match string) string {
		runes := []rune(match)
		for i := 1; i+1 < len(runes); i++ {
			endsKey := strings.ContainsRune(" \t\r\n", runes[i+1]) || strings.ContainsRune(`"'`, runes[i-1])
			if runes[i] == ':' && !endsKey {
				runes[i] = colonMask
			}
		}
		return string(runes)
	})
}

func unmaskReferences(text string) string {
	if !strings.ContainsRune(text, firstMask) && !strings.ContainsRune(text, colonMask) {
		return text
	}

	return strings.Map(func(r rune) rune {
		if i := int(r - firstMask); i >= 0 && i < len(maskedChars) {
			return rune(maskedChars[i])
		}
		return r
	}, text)
}

// checkTokens rejects the parts of YAML that are outside the subset. That must happen before the
// recursive parser runs, because some of them can nest or multiply without bound.
func (p *yamlParser) checkTokens(tokens token.Tokens) bool {
	before := len(p.errs)
	started := false
	var nesting nestingCounter

	for i, tk := range tokens {
		if nesting.add(tk) > maxDepth {
			p.reportTooDeep(p.tokenSpan(tk))
			return false
		}
		if len(p.errs)-before >= maxErrors {
			return false
		}

		if u, found := unsupportedTokens[tk.Type]; found {
			p.Report(p.tokenSpan(tk), "", i18n.Sprintf("%s are not part of the language", u.name), u.hint)
		} else if tk.Type == token.DocumentHeaderType && started {
			p.Report(p.tokenSpan(tk), "", i18n.Sprintf("a second YAML document starts here"),
				i18n.Sprintf("one file holds one %s", p.Noun))
		}

		started = started || tk.Type != token.CommentType
		if !p.Scripts && !p.checkSingleLine(tokens, i) {
			return false // the following tokens may be wrong because of it
		}
	}

	return len(p.errs) == before
}

// nestingCounter follows the ways in which YAML can nest without indentation: `[[[`, `- - -` and `a: a: a:`.
type nestingCounter struct {
	brackets       int
	line           int
	dashes, colons int // in that line
}

// add counts a token, and returns the depth after it.
func (c *nestingCounter) add(tk *token.Token) int {
	if tk.Position.Line != c.line {
		*c = nestingCounter{brackets: c.brackets, line: tk.Position.Line}
	}

	switch tk.Type {
	case token.MappingStartType, token.SequenceStartType:
		c.brackets++
	case token.MappingEndType, token.SequenceEndType:
		c.brackets = max(c.brackets-1, 0)
	case token.SequenceEntryType:
		c.dashes++
	case token.MappingValueType:
		if c.brackets == 0 {
			c.colons++
		}
	}

	return max(c.brackets, c.dashes, c.colons)
}

var unsupportedTokens = map[token.Type]struct{ name, hint i18n.Message }{
	token.AnchorType:     {i18n.Sprintf("anchors (`&`) and aliases (`*`)"), i18n.Sprintf("write the value out where it is needed")},
	token.AliasType:      {i18n.Sprintf("anchors (`&`) and aliases (`*`)"), i18n.Sprintf("to write an asterisk, quote it: `\"*\"`")},
	token.TagType:        {i18n.Sprintf("YAML tags (`!`)"), i18n.Sprintf("leave out the tag, or quote the value")},
	token.DirectiveType:  {i18n.Sprintf("YAML directives (`%%`)"), i18n.Sprintf("leave out the line")},
	token.MergeKeyType:   {i18n.Sprintf("merge keys (`<<`)"), i18n.Sprintf("write the values out where they are needed")},
	token.MappingKeyType: {i18n.Sprintf("complex keys (`?`)"), i18n.Sprintf("write `key: value`")},
}

func (p *yamlParser) reportTooDeep(at Span) {
	p.Report(at, "", i18n.Sprintf("nested too deeply"), i18n.Sprintf("a %s needs no more than seven levels", p.Noun))
}

// checkSingleLine reports an error and returns false if token i is an unquoted value that continues
// on the next line. The cause is nearly always wrong indentation, or a missing colon or space.
func (p *yamlParser) checkSingleLine(tokens token.Tokens, i int) bool {
	tk := tokens[i]
	first, _, continues := strings.Cut(strings.TrimSpace(tk.Origin), "\n")
	first = strings.TrimSpace(first)
	if tk.Type != token.StringType || !continues || first == strings.TrimSpace(tk.Value) || isBlockScalar(tokens, i) {
		return true
	}

	first = unmaskReferences(first)
	at := p.tokenSpan(tk)
	prefix := ""
	for line := min(tk.Position.Line, len(p.lines)); line > 0; line-- { // the token's position may be in any of its lines
		if before, _, found := strings.Cut(p.lines[line-1], first); found {
			at = p.span(line, utf8.RuneCountInString(before)+1, utf8.RuneCountInString(first))
			prefix = before
			break
		}
	}

	isKey := i+1 < len(tokens) && tokens[i+1].Type == token.MappingValueType && strings.TrimSpace(prefix) == ""
	switch {
	case missingSpace.MatchString(first):
		p.reportMissingSpace(at, first)
	case isKey && strings.Count(first, " ") < 2:
		p.Report(at, "", i18n.Sprintf("a colon is missing"), i18n.Sprintf("write `key: value`"))
	default:
		p.Report(at, "", i18n.Sprintf("this value runs over several lines"),
			i18n.Sprintf("check the indentation of the line below; a text of several lines needs quotes"))
	}

	return false
}

// isBlockScalar reports whether token i is the text of a `|` or `>`.
func isBlockScalar(tokens token.Tokens, i int) bool {
	for _, previous := range slices.Backward(tokens[:i]) {
		if previous.Type != token.CommentType {
			return previous.Type == token.LiteralType || previous.Type == token.FoldedType
		}
	}
	return false
}

// missingSpace matches `key:value`.
var missingSpace = regexp.MustCompile(`^(\s*(?:- )?[A-Za-z][A-Za-z0-9_-]*:)(\S.*)$`)

func (p *yamlParser) reportMissingSpace(at Span, line string) {
	p.Report(at, "", i18n.Sprintf("a space is missing after the colon"),
		i18n.Sprintf("write `%s`", missingSpace.ReplaceAllString(line, "$1 …")))
}

// reportSyntaxError reports an error of the YAML library at its token or, if a bracket is not closed,
// at that bracket.
func (p *yamlParser) reportSyntaxError(err error, tokens token.Tokens) {
	at := p.span(1, 1, 1)
	pos := &token.Position{Line: 1, Column: 1}
	message := i18n.MessageOf(err)
	if syntax, ok := errors.AsType[*yaml.SyntaxError](err); ok {
		message = i18n.Plain(quotedInput.ReplaceAllString(syntax.Message, "…"))
		if syntax.Token != nil && syntax.Token.Position != nil {
			at = p.tokenSpan(syntax.Token)
			pos = syntax.Token.Position
		}
	}

	switch open := openBracket(tokens, pos); {
	case hasDoubleBrace(tokens, pos.Line):
		p.Report(at, "", i18n.Sprintf("not valid YAML: `{{` begins two mappings"),
			i18n.Sprintf("put quotes around a value with placeholders, as in `\"{{uuid}}\"`"))
	case open != nil && unclosedMessage.MatchString(message.Text):
		closing := map[string]string{"{": "}", "[": "]"}[open.Value]
		p.Report(p.tokenSpan(open), "", i18n.Sprintf("not valid YAML: this `%s` is not closed", open.Value),
			i18n.Sprintf("write the `%s`", closing))
	case pos.Line > 0 && pos.Line <= len(p.lines) && missingSpace.MatchString(p.lines[pos.Line-1]):
		p.reportMissingSpace(at, strings.TrimSpace(p.lines[pos.Line-1]))
	default:
		p.Report(at, "", i18n.Sprintf("not valid YAML: %s", message), syntaxHint(message.Text))
	}
}

// hasDoubleBrace reports whether a line has `{{` outside of quotes.
func hasDoubleBrace(tokens token.Tokens, line int) bool {
	opensMapping := func(tk *token.Token) bool { return tk != nil && tk.Type == token.MappingStartType }
	return slices.ContainsFunc(tokens, func(tk *token.Token) bool {
		return tk.Position.Line == line && opensMapping(tk) && opensMapping(tk.Next)
	})
}

// quotedInput matches the input that the YAML library repeats in its messages.
var quotedInput = regexp.MustCompile(`"[^'].+"|option: .*`)

var unclosedMessage = regexp.MustCompile(`must be specified|not found|end token`)

// openBracket returns the innermost bracket that is still open at a position, or nil.
func openBracket(tokens token.Tokens, pos *token.Position) *token.Token {
	open := []*token.Token{nil}
	for _, tk := range tokens {
		if at := tk.Position; at.Line > pos.Line || (at.Line == pos.Line && at.Column > pos.Column) {
			break
		}

		switch tk.Type {
		case token.MappingStartType, token.SequenceStartType:
			open = append(open, tk)
		case token.MappingEndType, token.SequenceEndType:
			open = open[:max(len(open)-1, 1)]
		}
	}

	return open[len(open)-1]
}

// syntaxHint returns advice for the most common errors of the parser.
func syntaxHint(message string) i18n.Message {
	for _, h := range []struct {
		part string
		hint i18n.Message
	}{
		{"non-map value", i18n.Sprintf("write `key: value`, with a colon and a space")},
		{"unexpected key name", i18n.Sprintf("write `key: value`, with a space after the colon")},
		{"mapping value is not allowed", i18n.Sprintf("check the indentation of this line, and quote a value that has `: ` in it")},
		{"value is not allowed in this context", i18n.Sprintf("check the indentation: lines of one level start in one column")},
		{"must be specified", i18n.Sprintf("a `{` or `[` before this place is not closed")},
		{"not found", i18n.Sprintf("close what was opened here")},
		{"end character", i18n.Sprintf("close the quotes on the same line")},
		{"reserved character", i18n.Sprintf("quote the value")},
		{"cannot start any token", i18n.Sprintf("indent with spaces and quote unusual characters")},
	} {
		if strings.Contains(message, h.part) {
			return h.hint
		}
	}

	return i18n.Sprintf("check the indentation and the quotes around this place")
}

// buildNode converts the library's syntax tree. at is the position of the key that n belongs to.
func (p *yamlParser) buildNode(n ast.Node, at Span, depth int) *Node {
	if depth > maxDepth {
		p.reportTooDeep(at)
		return &Node{At: at}
	}

	switch n := n.(type) {
	case nil, *ast.NullNode:
		return &Node{At: at}
	case *ast.MappingNode:
		if n.IsFlowStyle && n.Start != nil {
			at = p.tokenSpan(n.Start)
		}
		return p.buildMapping(n.Values, at, depth)
	case *ast.MappingValueNode:
		return p.buildMapping([]*ast.MappingValueNode{n}, at, depth)
	case *ast.SequenceNode:
		if n.IsFlowStyle && n.Start != nil {
			at = p.tokenSpan(n.Start)
		}
		list := &Node{Kind: List, At: at}
		for _, v := range n.Values {
			list.Items = append(list.Items, p.buildNode(v, at, depth+1))
		}
		return list
	case *ast.LiteralNode:
		return &Node{Kind: Scalar, At: p.tokenSpan(n.Start), Text: unmaskReferences(n.Value.Value), Quoted: true}
	}

	value := p.buildScalar(n, at)
	if depth == 0 && p.origin.Set == 0 {
		value.Text = "…" // a file without keys may be a password file
	} else {
		p.values = append(p.values, value.At)
	}

	// An indented line that lacks its colon continues the value above it.
	if strings.Contains(value.Text, " ") {
		p.keyTexts = append(p.keyTexts, value.Text)
	}

	return value
}

func (p *yamlParser) buildScalar(n ast.Node, at Span) *Node {
	tk := n.GetToken()
	if tk == nil {
		return &Node{At: at}
	}
	if tk.Position != nil {
		at = p.tokenSpan(tk)
	}
	return &Node{Kind: Scalar, At: at, Text: unmaskReferences(tk.Value), Quoted: isQuoted(tk)}
}

func (p *yamlParser) buildMapping(pairs []*ast.MappingValueNode, at Span, depth int) *Node {
	m := &Node{Kind: Mapping, At: at}
	lineOf := map[string]int{}
	for _, pair := range pairs {
		key := p.buildScalar(pair.Key, at)
		if key.Kind != Scalar || (!key.Quoted && p.isMisreadValue(key.Text, pair.Value.Type() == ast.NullType)) {
			p.Report(key.At, "", i18n.Sprintf("this key cannot be read"), i18n.Sprintf("write `key: value`"))
			continue
		}

		p.keys = append(p.keys, key.At)
		p.keyTexts = append(p.keyTexts, key.Text)

		keysBefore := len(p.keys)
		value := p.buildNode(pair.Value, key.At, depth+1)
		if secret.IsName(key.Text) { // a secret in braces is parsed as a key, which excerpts would show
			p.keys = p.keys[:keysBefore]
		}
		entry := Entry{Key: key.Text, At: key.At, Value: value}

		switch firstLine, isDuplicate := lineOf[key.Text]; {
		case !isDuplicate:
			lineOf[key.Text] = key.At.Line
			m.Entries = append(m.Entries, entry)
		case p.lenient:
			m.Entries[m.Index(key.Text)] = entry
		default:
			p.reportDuplicateKey(key, firstLine)
		}
	}

	return m
}

// reportDuplicateKey reports the second use of a key. firstLine is 0 in a --set.
func (p *yamlParser) reportDuplicateKey(key *Node, firstLine int) {
	hint := i18n.Sprintf("keep one of the two")
	if firstLine > 0 {
		hint = i18n.Sprintf("it is first used in line %d; give this one another name, or leave one out", firstLine)
	}
	p.Report(key.At, key.Text, i18n.Sprintf("duplicate key %s", i18n.Quote(key.Text)), hint)
}

// isMisreadValue reports whether a key may contain a value, which errors must not quote. That happens if ": " is
// missing after a key, or if an unquoted value has a comma or a brace. alone says that the key has no value.
func (p *yamlParser) isMisreadValue(key string, alone bool) bool {
	hasColon := func(line string) bool { return strings.Contains(line, key+":") || strings.Contains(line, key+" :") }
	hasSeveralWords := strings.Contains(key, " ") && (p.Scripts || alone)
	isPieceOfScript := p.Scripts && alone && !slices.ContainsFunc(p.lines, hasColon)

	// Where values are no secret, a key with a value of its own may be any text, as the tag in `order:created: 80%` is.
	hasSeparator := strings.ContainsAny(key, ":=") && (alone || !p.ShowValues)
	return hasSeparator || hasSeveralWords || isPieceOfScript
}
