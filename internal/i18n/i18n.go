// Package i18n keeps errors and notes as data, so that their language can be chosen when they are printed.
// It knows no language: report/locale has the catalog, so that a new translation does not recompile every package.
package i18n

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	"golang.org/x/text/width"
)

// Message is a text as data: a code, its arguments, and the English text. Translations go by the code, and
// never parse the text. The code is either a stable name (see Coded) or the English format (see Sprintf).
//
// A Message without a code is plain text, such as a name, a formatted number or a foreign error. The zero Message means
// "none". In JSON a message is always an object, so that a program finds the English in its field text.
type Message struct {
	Code string    `json:"code,omitempty"`
	Args Arguments `json:"args,omitempty"`
	Text string    `json:"text"`
}

// Arguments are the arguments of a Message. In JSON, those without a code are just strings.
type Arguments []Message

// None is the zero Message.
var None Message

// Plain returns a message that is the same in every language.
func Plain(text string) Message { return Message{Text: text} }

// Plains returns a Plain message for each text.
func Plains(texts []string) (all []Message) {
	for _, text := range texts {
		all = append(all, Plain(text))
	}
	return all
}

// Phrase returns a message for a text that is not a constant where it is used, such as a help text. It is
// translated if the catalog has exactly that text.
func Phrase(text string) Message { return Message{Code: text, Text: text} }

// TermCode is the code of a Term.
const TermCode = "term"

// Term is Phrase for a value that runs store, such as the action of a fault. All terms have the same code, so
// that messages which differ only in their terms are of one kind.
func Term(text string) Message { return Message{Code: TermCode, Text: text} }

// Verb matches a verb of a format. Its group is the argument index, if there is one.
var Verb = regexp.MustCompile(`%[-+# 0-9.]*(\[\d+\])?[a-zA-Z%]`)

// Sprintf is fmt.Sprintf for a text that users read. The format must be a constant, without argument indexes
// or "*". Arguments that are messages or errors are translated too. Words that depend on a count are written in both
// forms, as in "%d {run|runs}"; see ChooseForms.
func Sprintf(format string, args ...any) Message { return Coded(CodeOf(format), format, args...) }

// Coded is Sprintf with a stable code, for a message that runs store or that code recognises. Its wording may
// change, and stored runs are still translated; the number and order of its arguments may not. A code also gives
// the same English words a second translation.
func Coded(code, format string, args ...any) Message {
	m := Message{Code: code, Text: fmt.Sprintf(format, args...)}
	if chosen := ChooseForms(format, args); chosen != format { // vet checks the callers only if format is also used unchanged
		m.Text = fmt.Sprintf(chosen, args...)
	}

	for _, verb := range Verb.FindAllString(format, -1) {
		if verb != "%%" && len(m.Args) < len(args) {
			m.Args = append(m.Args, formatArg(strings.Replace(verb, "w", "v", 1), args[len(m.Args)]))
		}
	}
	return m
}

// translatable is an error or another argument that has a message.
type translatable interface{ Translatable() Message }

func formatArg(verb string, arg any) (m Message) {
	switch arg := arg.(type) {
	case Message:
		m = arg
	case error:
		m = MessageOf(arg)
	case translatable:
		m = arg.Translatable()
	}

	if text := fmt.Sprintf(verb, arg); text != m.Text {
		return Plain(text)
	}
	return m
}

// Join joins messages. The separator is translated as a format between two of them, such as "%s, %s".
func Join(all []Message, separator string) Message {
	switch half := len(all) / 2; len(all) {
	case 0:
		return None
	case 1:
		return all[0]
	default: // in halves, because each level of nesting repeats the text
		return Sprintf("%s"+separator+"%s", Join(all[:half], separator), Join(all[half:], separator))
	}
}

// Or returns a, or b if a is zero.
func Or(a, b Message) Message {
	if a.IsZero() {
		return b
	}
	return a
}

// Builder builds a message from parts.
type Builder struct{ parts []Message }

// Printf appends a part, with the rules of Sprintf.
func (b *Builder) Printf(format string, args ...any) {
	b.parts = append(b.parts, Sprintf(format, args...))
}

// Message returns all parts.
func (b *Builder) Message() Message { return Join(b.parts, "") }

// TableCode is the code of a Table.
const TableCode = "table"

// Table returns lines whose cells end with tabs as a message that is aligned in every language.
func Table(lines Message) Message {
	return Message{Code: TableCode, Args: Arguments{lines}, Text: Align(lines.Text)}
}

// RuneWidth returns the number of columns that r takes on a terminal.
func RuneWidth(r rune) int {
	switch kind := width.LookupRune(r).Kind(); {
	case unicode.Is(unicode.Mn, r):
		return 0
	case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
		return 2
	}
	return 1
}

// Align aligns cells that end with tabs, for a terminal on which Chinese characters take two columns.
func Align(lines string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, wide.ReplaceAllString(lines, "$0\x00")) // tabwriter counts characters
	_ = w.Flush()                                         // writing to memory cannot fail
	return strings.ReplaceAll(b.String(), "\x00", "")
}

var wide = regexp.MustCompile(`[\p{Han}\x{3000}-\x{30FF}\x{FF01}-\x{FF60}]`)

// Errorf is fmt.Errorf for an error that users read, with the rules of Sprintf. MessageOf returns its message.
func Errorf(format string, args ...any) error { return CodedErrorf(CodeOf(format), format, args...) }

// CodedErrorf is Errorf with a stable code; see Coded.
func CodedErrorf(code, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if chosen := ChooseForms(format, args); chosen != format {
		err = fmt.Errorf(chosen, args...)
	}
	return &formatError{err, code, format, args}
}

type formatError struct {
	error
	code, format string
	args         []any
}

func (e *formatError) Unwrap() error { return e.error }

func (e *formatError) Translatable() Message {
	return Message{Code: e.code, Args: Sprintf(e.format, e.args...).Args, Text: e.Error()}
}

// Err returns the message as an error. It matches, for errors.Is, the errors of Errorf whose codes it contains, so that
// an error keeps its causes when only its message is sent to another process.
func (m Message) Err() error { return &messageError{m} }

type messageError struct{ m Message }

func (e *messageError) Error() string { return e.m.Text }

func (e *messageError) Translatable() Message { return e.m }

func (e *messageError) Is(target error) bool {
	cause, ok := target.(*formatError)
	return ok && e.m.hasCode(cause.code)
}

func (m Message) hasCode(code string) bool {
	return m.Code == code || slices.ContainsFunc(m.Args, func(arg Message) bool { return arg.hasCode(code) })
}

// MessageOf returns the message of an error. An error type provides it with the method Translatable. The parts
// of errors.Join are kept, and so is a cause that a foreign error puts at the end of its text.
func MessageOf(err error) Message {
	text := err.Error()
	switch e := err.(type) {
	case translatable:
		return e.Translatable()
	case interface{ Unwrap() []error }:
		var parts []Message
		for _, part := range e.Unwrap() {
			parts = append(parts, MessageOf(part))
			if parts[len(parts)-1].Text == text { // the others only classify it
				return parts[len(parts)-1]
			}
		}

		if m := Join(parts, "\n"); m.Text == text {
			return m
		}
	}

	if cause := errors.Unwrap(err); cause != nil {
		m := MessageOf(cause)
		if prefix, ok := strings.CutSuffix(text, m.Text); ok && prefix == "" {
			return m
		} else if ok && m.Code != "" {
			return Sprintf("%s%s", prefix, m)
		}
	}

	return Plain(text)
}

// String returns the English text.
func (m Message) String() string { return m.Text }

// Map returns the message with f applied to its text, and to those of its arguments.
func (m Message) Map(f func(string) string) Message {
	m.Text = f(m.Text)
	m.Args = slices.Clone(m.Args)
	for i, arg := range m.Args {
		m.Args[i] = arg.Map(f)
	}
	return m
}

// IsZero reports whether there is no message.
func (m Message) IsZero() bool { return m.Text == "" }

// And appends a clause. Either message may be zero.
func (m Message) And(clause Message) Message {
	switch {
	case m.IsZero():
		return clause
	case clause.IsZero():
		return m
	}
	return Coded("and", "%s; %s", m, clause)
}

// Advise appends what to do about a problem.
func (m Message) Advise(code, advice string) Message {
	return Coded("advice", "%s: %s", m, Message{Code: code, Text: advice})
}

// Problem returns the message without what Advise appended.
func (m Message) Problem() Message {
	if m.Code == "advice" && len(m.Args) > 0 {
		return m.Args[0]
	}
	return m
}

// WithProblem returns another problem with the advice of m, if m has one.
func (m Message) WithProblem(problem Message) Message {
	if m.Code == "advice" && len(m.Args) > 1 {
		return problem.Advise(m.Args[1].Code, m.Args[1].Text)
	}
	return problem
}

// EditAdvice returns m with what edit makes of its advice, or m itself if it has none.
func (m Message) EditAdvice(edit func(advice Message) Message) Message {
	if m.Code == "advice" && len(m.Args) > 1 {
		return Coded("advice", "%s: %s", m.Args[0], edit(m.Args[1]))
	}
	return m
}

// MarshalJSON implements json.Marshaler.
func (all Arguments) MarshalJSON() ([]byte, error) {
	values := make([]any, len(all))
	for i, arg := range all {
		values[i] = arg
		if arg.Code == "" {
			values[i] = arg.Text
		}
	}
	return json.Marshal(values)
}

// UnmarshalJSON implements json.Unmarshaler.
func (all *Arguments) UnmarshalJSON(data []byte) error {
	var values []json.RawMessage
	if err := json.Unmarshal(data, &values); err != nil {
		return err
	}

	*all = make(Arguments, len(values))
	for i, value := range values {
		var into any = &(*all)[i]
		if value[0] == '"' {
			into = &(*all)[i].Text
		}
		if err := json.Unmarshal(value, into); err != nil {
			return err
		}
	}

	return nil
}
