package results

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Message is a sentence about a run, as data: a stable code, its arguments, and the English text.
// Reports translate by code and never parse the text, so the wording may change. The number and
// order of a code's arguments may not.
//
// A Message without a code is plain text, such as a name, a formatted number or a foreign error.
// In JSON it is a string. The zero Message means "none".
type Message struct {
	Code string    `json:"code"`
	Args []Message `json:"args,omitempty"`
	Text string    `json:"text"`
}

// TermCode is the code of a message that is one of rmqbench's own words, such as the action of a fault.
const TermCode = "term"

// Term returns a message for a word that reports translate by itself.
func Term(word string) Message { return Message{Code: TermCode, Text: word} }

// Msg returns the message with a code and the text fmt.Sprintf(format, args...). Each verb yields
// one argument, so format must not use argument indexes. The code needs a translation in
// report/locale/zh.json.
func Msg(code, format string, args ...any) Message {
	return Message{Code: code, Args: formatArgs(format, args), Text: fmt.Sprintf(format, args...)}
}

// Errorf is fmt.Errorf for an error that may be stored in a run. MessageOf returns its message.
func Errorf(code, format string, args ...any) error {
	return &messageError{fmt.Errorf(format, args...), code, format, args}
}

func formatArgs(format string, args []any) (all []Message) {
	verbs := strings.Split(strings.ReplaceAll(format, "%%", ""), "%")[1:]
	for i, arg := range args {
		switch arg := arg.(type) {
		case Message:
			all = append(all, arg)
		case error:
			all = append(all, MessageOf(arg))
		default:
			flags := len(verbs[i]) - len(strings.TrimLeft(verbs[i], "+.0123456789"))
			all = append(all, Message{Text: fmt.Sprintf("%"+verbs[i][:flags+1], arg)})
		}
	}
	return all
}

type messageError struct {
	error
	code, format string
	args         []any
}

func (e *messageError) Unwrap() error { return e.error }

func (e *messageError) MessageCode() (code, format string, args []any) {
	return e.code, e.format, e.args
}

// codedError is an error with a code. Packages that do not import this one implement it too.
type codedError interface {
	error
	MessageCode() (code, format string, args []any)
}

// MessageOf returns the message of an error. It is plain text unless the error has a code, or wraps
// such an error without adding to its text.
func MessageOf(err error) Message {
	m := Message{Text: err.Error()}
	if e, ok := errors.AsType[codedError](err); ok && e.Error() == m.Text {
		code, format, args := e.MessageCode()
		m.Code, m.Args = code, formatArgs(format, args)
	}
	return m
}

// String returns the English text.
func (m Message) String() string { return m.Text }

// Texts returns the English text of each message.
func Texts(messages []Message) (texts []string) {
	for _, m := range messages {
		texts = append(texts, m.Text)
	}
	return texts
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
	return Msg("and", "%s; %s", m, clause)
}

// Advise appends what to do about a problem.
func (m Message) Advise(code, advice string) Message {
	return Msg("advice", "%s: %s", m, Message{Code: code, Text: advice})
}

// Problem returns the message without what Advise appended.
func (m Message) Problem() Message {
	if m.Code == "advice" && len(m.Args) > 0 {
		return m.Args[0]
	}
	return m
}

// codedMessage is Message without its JSON methods.
type codedMessage Message

// MarshalJSON implements json.Marshaler.
func (m Message) MarshalJSON() ([]byte, error) {
	if m.Code == "" {
		return json.Marshal(m.Text)
	}
	return json.Marshal(codedMessage(m))
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Message) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		return json.Unmarshal(data, &m.Text)
	}
	return json.Unmarshal(data, (*codedMessage)(m))
}

// store returns the two fields in which a run keeps a message: its text, and the message if it has a code.
func (m Message) store() (string, *Message) {
	if m.Code == "" {
		return m.Text, nil
	}
	return m.Text, &m
}

// withCode reverses store. The text is authoritative, because older runs have nothing else.
func withCode(text string, coded *Message) Message {
	if coded != nil && coded.Text == text {
		return *coded
	}
	return Message{Text: text}
}

// storeAll is store for a list. It skips zero messages.
func storeAll(texts *[]string, coded *[]Message, all []Message) {
	for _, m := range all {
		if !m.IsZero() {
			*texts = append(*texts, m.Text)
		}
		if m.Code != "" {
			*coded = append(*coded, m)
		}
	}
}

// withCodes reverses storeAll.
func withCodes(texts []string, coded []Message) (all []Message) {
	for _, text := range texts {
		m := Message{Text: text}
		if i := slices.IndexFunc(coded, func(c Message) bool { return c.Text == text }); i >= 0 {
			m = coded[i]
		}
		all = append(all, m)
	}
	return all
}

// AddReasons appends the messages that are not zero to the reasons.
func (v *Verdict) AddReasons(all ...Message) { storeAll(&v.Reasons, &v.ReasonCodes, all) }

// Messages returns the reasons, with their codes where they have one.
func (v Verdict) Messages() []Message { return withCodes(v.Reasons, v.ReasonCodes) }

// AddNotes appends the messages that are not zero to the notes.
func (f *Fault) AddNotes(all ...Message) { storeAll(&f.Notes, &f.NoteCodes, all) }

// Messages returns the notes, with their codes where they have one.
func (f *Fault) Messages() []Message { return withCodes(f.Notes, f.NoteCodes) }

// WithActual returns the threshold with a measured value.
func (t Threshold) WithActual(m Message) Threshold {
	t.Actual, t.ActualCode = m.store()
	return t
}

// Message returns Actual, with its code if it has one.
func (t Threshold) Message() Message { return withCode(t.Actual, t.ActualCode) }

// SetResult sets Result and its code.
func (e *Event) SetResult(m Message) { e.Result, e.ResultCode = m.store() }

// Message returns Result, with its code if it has one.
func (e *Event) Message() Message { return withCode(e.Result, e.ResultCode) }

// SetReason sets Reason and its code.
func (s *CapacityStep) SetReason(m Message) { s.Reason, s.ReasonCode = m.store() }

// Message returns Reason, with its code if it has one.
func (s *CapacityStep) Message() Message { return withCode(s.Reason, s.ReasonCode) }
