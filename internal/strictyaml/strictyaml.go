// Package strictyaml reads the subset of YAML in which workloads and profiles are written, and reports
// errors with their position, an excerpt and a suggestion.
//
// The subset has mappings, lists and untyped scalars, but no anchors, tags or further documents. Size
// and depth are bounded, so any input is safe to parse, and errors are safe to print on a terminal.
// A ${reference} is plain text, although its braces would otherwise mean something to YAML.
package strictyaml

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
)

// MaxFileSize is the size of the largest file that is read, in bytes.
const MaxFileSize = 64 << 10

// Span is a position in a file or in a --set. Lines and columns count from 1, in characters.
type Span struct {
	Set                 int // 1 + index into Reader.Sets; 0 for a file
	File                int // index of the file, in the order of the calls of ParseFile
	Line, Column, Width int // Line is 0 for a --set, and for a file as a whole
}

// Reader parses the files and --set values that make up one document, and collects the errors in
// them: its own, and those that its user reports while decoding. It is not safe for concurrent use.
type Reader struct {
	Noun    i18n.Message // what a file holds, for messages: "workload"
	Minimum i18n.Message // what a file must contain, for the message about an empty one
	Sets    setting.List // each is a line of the document, which begins with the prefix of its origin
	Scripts bool         // values may be shell scripts: unquoted over several lines, or indented with tabs
	// ShowValues lets an excerpt show the values of a line if all its errors are about values, so that its keys are
	// known ones. Any other excerpt shows only keys, because a value may be a secret.
	ShowValues bool

	keys, values []Span   // of the scalars that were parsed
	keyTexts     []string // of the keys, and of the values that may include one; see concealKeys

	lenient bool // while ParseLenient runs
	files   []file
	errs    []*Error
	muted   map[Span]bool
}

type file struct {
	name  string
	lines []string
}

// file returns the zero value for a node that was not parsed from a file.
func (r *Reader) file(index int) file {
	if index >= len(r.files) {
		return file{}
	}
	return r.files[index]
}

// Report records an error. path names the value, as in "phases.rush.duration". It and suggestion may
// be empty.
func (r *Reader) Report(at Span, path string, message, suggestion i18n.Message) {
	if !r.muted[at] {
		clean := func(s string) string { return i18n.Printable(secret.ConcealURLs(unmaskReferences(s))) }
		message = message.Map(clean)
		suggestion = suggestion.Map(clean)
		r.errs = append(r.errs, &Error{
			File:       r.file(at.File).name,
			Line:       at.Line,
			Column:     at.Column,
			Width:      at.Width,
			Path:       path,
			Message:    message.Text,
			Suggestion: suggestion.Text,
			message:    message,
			suggestion: suggestion,
			at:         at,
		})
	}
}

// ReportUnknownKey is Report for a key that the document cannot have.
func (r *Reader) ReportUnknownKey(at Span, path string, message, suggestion i18n.Message) {
	if !r.muted[at] {
		r.Report(at, path, message, suggestion)
		r.errs[len(r.errs)-1].IsUnknownKey = true
	}
}

// Mute marks a node as broken and drops further errors at its position, which would only follow from
// the first.
func (r *Reader) Mute(n *Node) {
	if r.muted == nil {
		r.muted = map[Span]bool{}
	}
	n.Broken = true
	r.muted[n.At] = true
}

// ErrorCount returns the number of errors that were reported so far.
func (r *Reader) ErrorCount() int { return len(r.errs) }

// HasErrorIn reports whether an error was reported at a path or below it.
func (r *Reader) HasErrorIn(path string) bool {
	return slices.ContainsFunc(r.errs, func(e *Error) bool { return e.Path == path || strings.HasPrefix(e.Path, path+".") })
}

// ParseFile parses a file. name is its name in messages. After a syntax error it returns nil.
func (r *Reader) ParseFile(name string, data []byte) *Node {
	r.files = append(r.files, file{name: name})
	origin := Span{File: len(r.files) - 1}
	if !r.checkEncoding(origin, data) {
		return nil
	}

	text := strings.ReplaceAll(string(data), "\r\n", "\n") // the parser would count two lines
	r.files[origin.File].lines = strings.Split(text, "\n")
	p := &yamlParser{Reader: r, origin: origin, lines: r.files[origin.File].lines}

	for i, line := range p.lines {
		body := strings.TrimLeft(line, " \t")
		if tab := strings.IndexByte(line[:len(line)-len(body)], '\t'); tab >= 0 && strings.TrimSpace(body) != "" && !r.Scripts {
			r.Report(p.span(i+1, tab+1, 1), "", i18n.Sprintf("a tab indents this line"), i18n.Sprintf("YAML is indented with spaces"))
			return nil
		}
	}

	return p.parse(text)
}

// ParseSet parses the value of Sets[index]. After a syntax error it returns nil.
func (r *Reader) ParseSet(index int) *Node {
	s := r.Sets[index]
	origin := Span{Set: index + 1, Column: utf8.RuneCountInString(s.Origin.Prefix() + s.Path + "=")}
	return (&yamlParser{r, origin, nil}).parse(s.Value)
}

// checkEncoding reports an error and returns false unless data is UTF-8 text of an acceptable size.
func (r *Reader) checkEncoding(whole Span, data []byte) bool {
	at := Span{File: whole.File, Line: 1, Column: 1, Width: 1}
	switch {
	case len(data) > MaxFileSize:
		r.Report(whole, "", i18n.Sprintf("the file has more than %d KiB", MaxFileSize>>10),
			i18n.Sprintf("a %s is a page of text; is this the right file?", r.Noun))
	case len(bytes.TrimSpace(data)) == 0:
		r.Report(whole, "", i18n.Sprintf("the file is empty"), i18n.Sprintf("a %s needs at least %s", r.Noun, r.Minimum))
	case IsUTF16(data):
		r.Report(whole, "", i18n.Sprintf("the file is in UTF-16"), i18n.Sprintf("save it as UTF-8"))
	case bytes.IndexByte(data, 0) >= 0:
		r.Report(whole, "", i18n.Sprintf("the file is not text"), i18n.Sprintf("a %s is a YAML file; is this the right one?", r.Noun))
	case !utf8.Valid(data):
		at.Line, at.Column = findInvalidByte(data)
		r.Report(at, "", i18n.Sprintf("the file is not UTF-8"), i18n.Sprintf("save it as UTF-8"))
	case bytes.HasPrefix(data, []byte("\ufeff")):
		r.Report(at, "", i18n.Sprintf("the file starts with a byte order mark"), i18n.Sprintf("save it as UTF-8 without BOM"))
	default:
		return true
	}

	return false
}

// findInvalidByte returns the position of the first byte that is not UTF-8, or else that of the end.
func findInvalidByte(data []byte) (line, column int) {
	line, column = 1, 1
	for {
		r, size := utf8.DecodeRune(data)
		if r == utf8.RuneError && size <= 1 {
			return line, column
		}

		column++
		if r == '\n' {
			line++
			column = 1
		}
		data = data[size:]
	}
}

// IsUTF16 reports whether data starts with a byte order mark of UTF-16, as the files do that Windows PowerShell writes.
func IsUTF16(data []byte) bool {
	return bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff})
}
