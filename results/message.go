package results

import (
	"slices"

	"rmqbench/results/i18n"
)

// Message is a sentence about a run, as data.
type Message = i18n.Message

// TermCode is the code of a message that is one of rmqbench's own words, such as the action of a fault.
const TermCode = "term"

// Term returns a message for a word that reports translate by itself.
func Term(word string) Message { return Message{Code: TermCode, Text: word} }

// Msg is i18n.Sprintf with a stable code, for a message that runs store. Its wording may change, and older runs
// are still translated; the number and order of its arguments may not. The code needs a translation in
// report/locale/zh.json.
func Msg(code, format string, args ...any) Message {
	return i18n.Sprintf(format, args...).WithCode(code)
}

// Errorf is Msg for an error. MessageOf returns its message.
func Errorf(code, format string, args ...any) error { return i18n.CodedErrorf(code, format, args...) }

// MessageOf returns the message of an error.
func MessageOf(err error) Message { return i18n.MessageOf(err) }

// Texts returns the English text of each message.
func Texts(messages []Message) (texts []string) {
	for _, m := range messages {
		texts = append(texts, m.Text)
	}
	return texts
}

// store returns the two fields in which a run keeps a message: its text, and the message if it has a code.
func store(m Message) (string, *Message) {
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
	t.Actual, t.ActualCode = store(m)
	return t
}

// Message returns Actual, with its code if it has one.
func (t Threshold) Message() Message { return withCode(t.Actual, t.ActualCode) }

// SetResult sets Result and its code.
func (e *Event) SetResult(m Message) { e.Result, e.ResultCode = store(m) }

// Message returns Result, with its code if it has one.
func (e *Event) Message() Message { return withCode(e.Result, e.ResultCode) }

// SetReason sets Reason and its code.
func (s *CapacityStep) SetReason(m Message) { s.Reason, s.ReasonCode = store(m) }

// Message returns Reason, with its code if it has one.
func (s *CapacityStep) Message() Message { return withCode(s.Reason, s.ReasonCode) }
