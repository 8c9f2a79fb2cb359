package strictyaml

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
)

// Error is one error in a file or in a --set.
type Error struct {
	File       string `json:"file"`
	Set        string `json:"set,omitempty"` // the --set with the error, as in Excerpt; Line is then 0
	Line       int    `json:"line"`          // from 1; 0: the file as a whole
	Column     int    `json:"column"`        // from 1, in characters
	Width      int    `json:"width"`         // characters under the caret
	Path       string `json:"path"`          // "phases.rush.duration"
	Message    string `json:"message"`
	Suggestion string `json:"suggestion,omitempty"` // a sentence: what to write instead
	Excerpt    string `json:"excerpt,omitempty"`    // the line with the error, made safe for a terminal

	IsUnknownKey bool `json:"-"` // the document cannot have the key at Path

	message, suggestion i18n.Message
	setPrefix           string // of the origin of Set
	caret               string // the line below the excerpt
	at                  Span
}

// Error returns the position and message, an excerpt and a suggestion, on several
// lines, without a final line break.
func (e *Error) Error() string { return e.Translatable().Text }

// Headline returns the first line of Error.
func (e *Error) Headline() i18n.Message {
	switch {
	case e.Set != "":
		return i18n.Sprintf("%s: %s", e.setPrefix+i18n.Printable(e.Set), e.message)
	case e.Line == 0:
		return i18n.Sprintf("%s: %s", e.File, e.message)
	}
	return i18n.Sprintf("%s:%d:%d: %s", e.File, e.Line, e.Column, e.message)
}

// Translatable returns the text of Error.
func (e *Error) Translatable() i18n.Message {
	var b i18n.Builder
	b.Printf("%s", e.Headline())

	if e.Excerpt != "" {
		number := "    "
		if e.Line > 0 {
			number = fmt.Sprintf("%4d", e.Line)
		}
		b.Printf("\n%s | %s\n     | %s", number, e.Excerpt, e.caret)
	}

	if e.Suggestion != "" {
		b.Printf("\n       %s", e.suggestion)
	}
	return b.Message()
}

// SetIndex returns the index in Reader.Sets of the --set with the error, or -1.
func (e *Error) SetIndex() int { return e.at.Set - 1 }

// Parts returns Message and Suggestion.
func (e *Error) Parts() (message, suggestion i18n.Message) { return e.message, e.suggestion }

// Errors has all errors of a document: first those in its files, in the order in which they were
// parsed, then those in --set flags.
type Errors struct {
	File string   `json:"file"`
	List []*Error `json:"errors"`
	More int      `json:"more,omitempty"` // errors beyond the first maxErrors
}

// maxErrors bounds the number of errors that are shown.
const maxErrors = 100

// Error returns all errors, one after the other, and their number.
func (e *Errors) Error() string { return e.Translatable().Text }

// Translatable returns the text of Error.
func (e *Errors) Translatable() i18n.Message {
	var b i18n.Builder
	for _, one := range e.List {
		b.Printf("%s\n\n", one)
	}

	if e.More > 0 {
		b.Printf("(%d more are not shown)\n", e.More)
	}

	if n := len(e.List) + e.More; n != 1 {
		b.Printf("%d {error|errors} in %s; nothing was started.", n, i18n.Printable(e.File))
	} else {
		b.Printf("1 error in %s; nothing was started.", i18n.Printable(e.File))
	}

	return b.Message()
}

// Unwrap returns the individual errors, for errors.As.
func (e *Errors) Unwrap() []error {
	all := make([]error, len(e.List))
	for i, one := range e.List {
		all[i] = one
	}
	return all
}

// Errors returns the reported errors in the order of the text and without duplicates, or nil if there
// are none.
func (r *Reader) Errors() *Errors {
	if len(r.errs) == 0 {
		return nil
	}

	compare := func(a, b *Error) int {
		return cmp.Or(a.at.Set-b.at.Set, a.at.File-b.at.File, a.Line-b.Line, a.Column-b.Column)
	}

	list := slices.SortedStableFunc(slices.Values(r.errs), compare)
	list = slices.CompactFunc(list, func(a, b *Error) bool { return compare(a, b) == 0 && a.Message == b.Message })
	all := &Errors{File: r.file(0).name, List: list[:min(len(list), maxErrors)], More: max(0, len(list)-maxErrors)}
	r.concealKeys(all.List)
	for _, e := range all.List {
		if e.at.Set > 0 {
			s := r.Sets[e.at.Set-1]
			e.setPrefix = s.Origin.Prefix()
			e.Set = strings.TrimPrefix(r.addExcerpt(e, e.setPrefix+s.String()), e.setPrefix)
		} else if lines := r.file(e.at.File).lines; e.Line > 0 && e.Line <= len(lines) {
			r.addExcerpt(e, lines[e.Line-1])
		}
	}

	return all
}

// concealKeys applies secret.ConcealKey wherever errors repeat a key of a file or of a --set.
func (r *Reader) concealKeys(errs []*Error) {
	keys := slices.Clone(r.keyTexts)
	for _, s := range r.Sets {
		keys = append(keys, s.Key())
		keys = append(keys, strings.Split(s.Key(), ".")...)
	}

	var pairs []string
	for _, key := range keys {
		if shown := secret.ConcealKey(key); shown != key {
			pairs = append(pairs, key, shown)
		}
	}

	conceal := strings.NewReplacer(pairs...).Replace
	for _, e := range errs {
		e.Path = conceal(e.Path)
		e.message = e.message.Map(conceal)
		e.suggestion = e.suggestion.Map(conceal)
		e.Message = e.message.Text
		e.Suggestion = e.suggestion.Text
	}
}

// addExcerpt gives e the excerpt of its line, and returns as much of the line as may be shown.
func (r *Reader) addExcerpt(e *Error, line string) string {
	column, width := e.Column, e.Width
	notAtValue := func(other *Error) bool {
		return other.at.sameLine(e.at) && !slices.ContainsFunc(r.values, other.at.startsIn)
	}

	mayShowSecret := !r.ShowValues || slices.ContainsFunc(r.errs, notAtValue) || secret.ConcealText(line) != line
	if mayShowSecret {
		// The caret has to move with the text.
		columns := func(n int) int { return len([]rune(r.elideValues(line, e.at, n))) }
		last := columns(column + width - 1)
		column = columns(column)
		width = last - column + 1
		line = r.elideValues(line, e.at, len(line))
	}

	e.Excerpt, e.caret = cropExcerpt(line, column, width)
	return line
}

func (s Span) sameLine(o Span) bool { return s.Set == o.Set && s.File == o.File && s.Line == o.Line }

func (s Span) startsIn(o Span) bool {
	return s.sameLine(o) && o.Column <= s.Column && s.Column < o.Column+o.Width
}

var (
	// leadingKey matches the key at the start of a line, which is also found if the line cannot be parsed.
	leadingKey = regexp.MustCompile(`^[\s-]*[\pL\pN_.-]+[:=]`)
	// leadingPath matches the path at the start of a setting.
	leadingPath = regexp.MustCompile(`^[\pL\pN_.-]*`)
	// betweenKeys matches the text between two keys, without the punctuation around it.
	betweenKeys = regexp.MustCompile(`(?s)[^\s{}\[\],:=-](.*[^\s{}\[\],])?`)
)

// elideValues returns the first n characters of the line of a span, with "…" in place of all but keys and punctuation.
func (r *Reader) elideValues(line string, at Span, n int) (shown string) {
	runes := []rune(line)
	done := 0
	runes = runes[:min(max(n, 0), len(runes))]
	keep := func(from, to int) {
		from = min(max(from, done), len(runes))
		to = min(max(to, done), len(runes))
		shown += betweenKeys.ReplaceAllString(string(runes[done:from]), "…")
		shown += secret.ConcealKey(string(runes[from:to]))
		done = to
	}

	head := leadingKey.FindString(line)
	if at.Set > 0 {
		s := r.Sets[at.Set-1]
		head = s.Origin.Prefix() + leadingPath.FindString(s.Path)
	}
	keep(0, len([]rune(head)))

	for _, key := range r.keys {
		if key.sameLine(at) {
			keep(key.Column-1, key.Column-1+key.Width)
		}
	}

	keep(len(runes), len(runes))
	return shown
}

// excerptWidth is the longest part of a line that is shown. A longer line is cropped around the caret.
const excerptWidth = 100

// cropExcerpt returns a line, made safe for a terminal, and the line of carets to print below it.
func cropExcerpt(line string, column, width int) (text, carets string) {
	runes := []rune(strings.TrimRight(line, "\r\n"))
	from := min(max(column-1, 0), len(runes))
	head, tail := "", ""
	if start := from - excerptWidth/2; len(runes) > excerptWidth && start > 0 {
		runes = runes[start:]
		from -= start
		head = "…"
		carets = " "
	}

	if len(runes) > excerptWidth {
		runes = runes[:excerptWidth]
		tail = "…"
	}

	// A wide character gets a wide space, so that the carets line up in any font.
	for _, r := range runes[:from] {
		carets += [...]string{"", " ", "\u3000"}[i18n.RuneWidth(r)]
	}

	for _, r := range runes[from:min(from+max(width, 1), len(runes))] {
		carets += strings.Repeat("^", i18n.RuneWidth(r))
	}

	if from == len(runes) {
		carets += "^"
	}
	return head + i18n.Printable(string(runes)) + tail, carets
}
