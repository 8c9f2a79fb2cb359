package results

import (
	"slices"

	"rmqbench/internal/i18n"
)

// Message is a text of a record, which reports can translate. Its field Text has the English; the zero Message means "none".
type Message = i18n.Message

// Texts returns the English text of each message.
func Texts(messages []i18n.Message) (texts []string) {
	for _, m := range messages {
		texts = append(texts, m.Text)
	}
	return texts
}

// AddReasons appends the messages that are not zero to the reasons.
func (v *Verdict) AddReasons(all ...i18n.Message) { v.Reasons = appendNonZero(v.Reasons, all) }

// AddNotes appends the messages that are not zero to the notes.
func (f *Fault) AddNotes(all ...i18n.Message) { f.Notes = appendNonZero(f.Notes, all) }

func appendNonZero(list, more []i18n.Message) []i18n.Message {
	return append(list, slices.DeleteFunc(slices.Clone(more), i18n.Message.IsZero)...)
}

// lighterDrivers has, for each driver on an official client, the driver that speaks the same protocols with less CPU time.
var lighterDrivers = map[string]string{"client-go": "wire", "client-java": "wire"}

// WithLighterDriver extends the advice for an overloaded generator by a driver that needs less CPU time than the run's
// own, if there is one.
func WithLighterDriver(advice i18n.Message, driver string) i18n.Message {
	if lighter, ok := lighterDrivers[driver]; ok {
		return i18n.Coded("advice.lighterDriver", "%s; --driver %s needs less CPU than %s", advice, lighter, driver)
	}
	return advice
}
