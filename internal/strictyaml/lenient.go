package strictyaml

import (
	"bytes"
	"math"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/token"

	"rmqbench/internal/i18n"
)

// ParseLenient is ParseFile for the files of Java programs, which read them with Jackson. The last of duplicate
// keys counts. A byte order mark, directives, anchors, tags and further documents are ignored.
func (r *Reader) ParseLenient(name string, data []byte) *Node {
	defer func(scripts bool) {
		r.lenient = false
		r.Scripts = scripts
	}(r.Scripts)
	r.lenient = true
	r.Scripts = true
	return r.ParseFile(name, bytes.TrimPrefix(data, []byte("\ufeff")))
}

// TopKeys returns the keys of the mapping that ParseLenient finds in data, by which a format can be recognised.
func TopKeys(data []byte) []string {
	if root := new(Reader).ParseLenient("", data); root != nil {
		return root.Keys()
	}
	return nil
}

// withoutIgnored returns the tokens that ParseLenient does not ignore.
func withoutIgnored(tokens token.Tokens) (kept token.Tokens) {
	directiveLine := 0
	for i, tk := range tokens {
		isAnchor := tk.Type == token.AnchorType || (i > 0 && tokens[i-1].Type == token.AnchorType) // the `&`, or its name

		switch {
		case tk.Type == token.DocumentHeaderType || tk.Type == token.DocumentEndType:
			if len(kept) > 0 {
				return kept
			}
		case tk.Type == token.DirectiveType:
			directiveLine = tk.Position.Line
		case tk.Position.Line == directiveLine, tk.Type == token.CommentType, tk.Type == token.TagType, isAnchor:
		default:
			kept.Add(tk)
		}
	}

	return kept
}

// LenientNumber returns the number under a key of a mapping, or def if it has no value. Like Jackson, it accepts
// quotes, underscores, exponents and other bases. It reports anything else, and then returns def.
func (r *Reader) LenientNumber(mapping *Node, key string, def float64) float64 {
	n := mapping.Get(key)
	if n == nil || n.Kind == Null {
		return def
	}

	text := strings.ReplaceAll(strings.TrimSpace(n.Text), "_", "")
	base := 0
	if n.Quoted {
		base = 10 // a string is not a number of YAML, so "010" is not octal
	}
	if v, err := strconv.ParseInt(text, base, 64); err == nil {
		return float64(v)
	}
	if v, err := strconv.ParseFloat(text, 64); err == nil && math.Abs(v) <= math.MaxInt64 {
		return v
	}

	r.Report(n.At, key, i18n.Sprintf("%s must be a number without a unit, found %s", i18n.Quote(key), n.Describe()), i18n.None)
	r.Mute(n)
	return def
}

// LenientBool is like LenientNumber for the ways to write true and false in YAML 1.1. The default is false.
func (r *Reader) LenientBool(mapping *Node, key string) bool {
	n := mapping.Get(key)
	if n == nil || n.Kind == Null {
		return false
	}

	switch strings.ToLower(n.Text) {
	case "true", "yes", "on", "1":
		return true
	case "false", "no", "off", "0":
	default:
		r.Report(n.At, key, i18n.Sprintf("%s must be true or false, found %s", i18n.Quote(key), n.Describe()), i18n.None)
	}

	return false
}

// LenientText is like LenientNumber for a text, without surrounding space. The default is "".
func (r *Reader) LenientText(mapping *Node, key string) string {
	n := mapping.Get(key)
	if n == nil {
		return ""
	}
	if n.Kind > Scalar {
		r.Report(n.At, key, i18n.Sprintf("%s must be %s, found %s", i18n.Quote(key), Scalar, n.Describe()), i18n.None)
	}
	return strings.TrimSpace(n.Text)
}
