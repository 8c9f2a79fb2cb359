package present

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// ViolationExamples returns a sentence for the first example of each kind of violation, and then one
// with the path of their list, if the run has saved that. It returns nil without violations.
func ViolationExamples(l locale.Language, rec *results.Record) (sentences []string) {
	for _, v := range results.FirstViolations(rec.Run.Ledger.Violations, 1) {
		if isExpected := v.Kind == results.KindForeign && rec.Run.SharesTopics(); !isExpected {
			sentences = append(sentences, ExampleSentence(l, &v))
		}
	}

	switch {
	case sentences == nil || !HasViolationsFile(rec):
		return sentences
	case rec.Archive != "":
		return append(sentences, l.Sprintf("The violations are listed in %s, in the archive %s.",
			results.ViolationsFile, locale.Clean(rec.Archive)))
	}

	path := locale.Clean(filepath.Join(rec.Dir, results.ViolationsFile))
	return append(sentences, l.Sprintf("The violations are listed in %s.", path))
}

// FirstViolationExamples returns the ViolationExamples of the first run that has any. A failed run takes precedence.
func FirstViolationExamples(l locale.Language, recs []*results.Record) []string {
	failed := slices.DeleteFunc(slices.Clone(recs), func(r *results.Record) bool { return r.Run.Result() != results.ResultFail })
	for _, rec := range append(failed, recs...) {
		if examples := ViolationExamples(l, rec); examples != nil {
			return examples
		}
	}
	return nil
}

// HasViolationsFile is false for a run that was killed, although it may have violations.
func HasViolationsFile(rec *results.Record) bool {
	if len(rec.Run.Ledger.Violations) == 0 {
		return false
	}

	_, err := fs.Stat(rec.Files(), results.ViolationsFile)
	return err == nil
}

// ExampleSentence says what has happened to one message, and how to look it up.
func ExampleSentence(l locale.Language, v *results.Violation) string {
	parts := identifyMessage(l, v)
	list := parts[0]
	for _, part := range parts[1:] {
		list = l.Text(i18n.Coded("list", "%s, %s", list, part))
	}
	return l.Sprintf("%s (%s).", describeViolation(l, v), list)
}

// describeViolation says what has happened to a message, as a sentence without its full stop.
func describeViolation(l locale.Language, v *results.Violation) string {
	group := locale.Clean(v.Group)
	earlier := v.Earlier

	switch v.Kind {
	case results.KindLost:
		if group == "" {
			return l.Sprintf("An acknowledged message is in no queue")
		}
		return l.Sprintf("Group %s never received an acknowledged message", group)
	case results.KindMissing:
		return l.Sprintf("An acknowledged message was in no queue after a fault or an outage")
	case results.KindDisappeared:
		return l.Sprintf("A message was received, and was in no queue after the run")
	case results.KindDuplicated:
		return l.Sprintf("Group %s received a message again", group)
	case results.KindOutOfOrder:
		return l.Sprintf("Group %s received a message after a later one, which came from %s", group, placeOf(l, earlier))
	case results.KindCorrupt, results.KindMisrouted:
		return describeDifference(l, v)
	case results.KindForeign:
		return l.Sprintf("Group %s received a message that this run has not sent", group)
	case results.KindOverRetried:
		return l.Sprintf("Group %s received a retry of a message that should have become a dead letter", group)
	case results.KindEarly:
		if v.DueAt.IsZero() {
			return l.Sprintf("Group %s received a message before it was due", group)
		}
		return l.Sprintf("Group %s received a message that was not due until %s", group, timeOfDay(v.DueAt))
	case results.KindVisible:
		return l.Sprintf("A message became visible although its transaction was rolled back")
	case results.KindNotReplayed:
		return l.Sprintf("Group %s did not receive a message again after its rewind", group)
	case results.KindGap:
		return l.Sprintf("Group %s did not receive a message of another run", group)
	case results.KindOffsetMismatch:
		return l.Sprintf("A message was acknowledged at %s, and was received from elsewhere", placeOf(l, earlier))
	case results.KindOffsetConflict:
		return l.Sprintf("A message had the same offset as another one")
	case results.KindSkippedOffset:
		return l.Sprintf("Group %s skipped an offset", group)
	case results.KindBackwardStep:
		return l.Sprintf("Group %s went back in a queue after offset %d", group, earlier.Offset)
	case results.CountNoResult:
		return l.Sprintf("Group %s received no result for a request", group)
	case results.CountSeveralResults:
		return l.Sprintf("Group %s received several results for a request", group)
	}
	return locale.Clean(v.Kind)
}

// describeDifference is describeViolation for a corrupt or misrouted message.
func describeDifference(l locale.Language, v *results.Violation) string {
	group := locale.Clean(v.Group)
	sent := `"` + locale.Clean(v.Sent) + `"`
	received := `"` + locale.Clean(v.Received) + `"`

	switch {
	case v.Field == results.FieldTopic:
		return l.Sprintf("A message was sent to the topic %s, and group %s received it from %s", sent, group, received)
	case v.Field == results.FieldFilter:
		return l.Sprintf("Group %s received a message with %s, which its filter %s excludes", group, sent, received)
	case v.Kind == results.KindMisrouted:
		return l.Sprintf("Group %s received a message that it does not subscribe to", group)
	case v.Field == results.FieldIdentity:
		return l.Sprintf("Group %s received a message that is too damaged to be identified", group)
	case v.Field == "":
		return l.Sprintf("A message was not as it was sent")
	}
	return l.Sprintf("The %s of a message was sent as %s, and received as %s", locale.Clean(v.Field), sent, received)
}

// identifyMessage lists what is known of the things by which a message can be looked up. Numbers have
// no separators, so that they can be pasted into a command. The list is never empty.
func identifyMessage(l locale.Language, v *results.Violation) (parts []string) {
	addIf := func(isKnown bool, part string) {
		if isKnown {
			parts = append(parts, locale.Clean(part))
		}
	}

	addIf(v.Field == results.FieldMatch && v.Sent != v.Key, l.Sprintf("value %s", v.Sent))
	addIf(v.Key != "", l.Sprintf("key %s", v.Key))
	addIf(v.MessageID != "", l.Sprintf("message ID %s", v.MessageID))
	addIf(parts == nil && v.Producer >= 0,
		l.Sprintf("producer %d, sequence %s", v.Producer, strconv.FormatInt(v.Sequence, 10)))

	addIf(v.Topic != "", l.Sprintf("topic %s", v.Topic))
	addIf(v.Topic == "" && v.TopicIndex != nil, l.Sprintf("topic number %d", *cmp.Or(v.TopicIndex, new(int))))
	place := placeOf(l, results.Observation{Broker: v.Broker, Queue: v.Queue, Offset: v.Offset})
	if v.Retry {
		place = l.Sprintf("%s of the retry topic", place)
	}
	addIf(v.Broker != "" || parts == nil, place)

	addIf(!v.SentAt.IsZero(), l.Sprintf("sent at %s", timeOfDay(v.SentAt)))
	addIf(!v.ReceivedAt.IsZero(), l.Sprintf("received at %s", timeOfDay(v.ReceivedAt)))
	return parts
}

func placeOf(l locale.Language, o results.Observation) string {
	broker := locale.Clean(o.Broker)
	switch {
	case broker == "":
		return l.Sprintf("an unknown queue")
	case o.Queue < 0:
		return broker
	case o.Offset < 0:
		return l.Sprintf("%s queue %d", broker, o.Queue)
	}
	return l.Sprintf("%s queue %d offset %d", broker, o.Queue, o.Offset)
}

func timeOfDay(t time.Time) string { return t.UTC().Format("15:04:05.000 UTC") }
