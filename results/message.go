package results

import (
	"slices"

	"rmqbench/internal/i18n"
)

// Texts returns the English text of each message.
func Texts(messages []i18n.Message) (texts []string) {
	for _, m := range messages {
		texts = append(texts, m.Text)
	}
	return texts
}

// store returns the two fields in which a run keeps a message: its text, and the message if it has a code.
func store(m i18n.Message) (string, *i18n.Message) {
	if m.Code == "" {
		return m.Text, nil
	}
	return m.Text, &m
}

// withCode reverses store. The text is authoritative, because older runs have nothing else.
func withCode(text string, coded *i18n.Message) i18n.Message {
	if coded != nil && coded.Text == text {
		return *coded
	}
	return i18n.Message{Text: text}
}

// storeAll is store for a list. It skips zero messages.
func storeAll(texts *[]string, coded *[]i18n.Message, all []i18n.Message) {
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
func withCodes(texts []string, coded []i18n.Message) (all []i18n.Message) {
	for _, text := range texts {
		m := i18n.Message{Text: text}
		if i := slices.IndexFunc(coded, func(c i18n.Message) bool { return c.Text == text }); i >= 0 {
			m = coded[i]
		}
		all = append(all, m)
	}
	return all
}

// AddReasons appends the messages that are not zero to the reasons.
func (v *Verdict) AddReasons(all ...i18n.Message) { storeAll(&v.Reasons, &v.ReasonCodes, all) }

// Messages returns the reasons, each with its code if the reason has a code.
func (v Verdict) Messages() []i18n.Message { return withCodes(v.Reasons, v.ReasonCodes) }

// AddNotes appends the messages that are not zero to the notes.
func (f *Fault) AddNotes(all ...i18n.Message) { storeAll(&f.Notes, &f.NoteCodes, all) }

// Messages returns the notes, each with its code if the note has a code.
func (f *Fault) Messages() []i18n.Message { return withCodes(f.Notes, f.NoteCodes) }

// WithActual returns the threshold with a measured value.
func (t Threshold) WithActual(m i18n.Message) Threshold {
	t.Actual, t.ActualCode = store(m)
	return t
}

// Message returns Actual, together with ActualCode if that field is set.
func (t Threshold) Message() i18n.Message { return withCode(t.Actual, t.ActualCode) }

// SetResult sets Result and its code.
func (e *Event) SetResult(m i18n.Message) { e.Result, e.ResultCode = store(m) }

// Message returns Result, together with ResultCode if that field is set.
func (e *Event) Message() i18n.Message { return withCode(e.Result, e.ResultCode) }

// SetReason sets Reason and its code.
func (s *CapacityStep) SetReason(m i18n.Message) { s.Reason, s.ReasonCode = store(m) }

// Message returns Reason, together with ReasonCode if that field is set.
func (s *CapacityStep) Message() i18n.Message { return withCode(s.Reason, s.ReasonCode) }

// lighterDrivers has, for each driver on an official client, the driver that speaks the same protocol with less CPU time.
var lighterDrivers = map[string]string{"client-go": "wire", "client-grpc": "grpc"}

// WithLighterDriver extends the advice for an overloaded generator by a driver that needs less CPU time than the run's
// own, if there is one.
func WithLighterDriver(advice i18n.Message, driver string) i18n.Message {
	if lighter, ok := lighterDrivers[driver]; ok {
		return i18n.Coded("advice.lighterDriver", "%s; --driver %s needs less CPU than %s", advice, lighter, driver)
	}
	return advice
}
