package results

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"path/filepath"
	"strconv"
	"time"
)

// ViolationsFile is the name of the list of violations in a run's directory. A run without
// violations has no such file.
const ViolationsFile = "violations.csv"

// The counts include all violations, but the lists are capped for each kind. One failure often
// causes several kinds, and each kind needs examples.
const (
	MaxViolations       = 100    // in run.json
	MaxViolationsInFile = 10_000 // in ViolationsFile, which is about 2 MB for each kind
)

// KindMissing is an acknowledged message that was in no queue after a fault or an outage.
// CountNoResult and CountSeveralResults are kinds of violations too.
const KindMissing = "missing"

// The values of Details.Field. A user property is FieldProperty, followed by its name.
const (
	FieldBody         = "body"
	FieldTag          = "tag"
	FieldKey          = "key"
	FieldFlag         = "flag"
	FieldPriority     = "priority"
	FieldMessageGroup = "messageGroup"
	FieldMessageID    = "messageId"
	FieldProperty     = "property."
	FieldIdentity     = "identity" // it cannot be read, so nothing shows what was sent
	FieldTopic        = "topic"
	FieldFilter       = "filter" // Sent has the tag and the properties, and Received the filter
	FieldMatch        = "match"  // Sent has the value that a request shares with its result
)

// Details identify the message of a violation outside the run, for mqadmin or in an
// application's log. A field is empty if the message has no such value, or if that is not known.
type Details struct {
	// Topic is where the message was sent or, if the sender is not known, what the group reads.
	Topic string `json:"topic,omitempty"`
	// Key, Tag and MessageID are as the producer had them. For a message that the run is not known
	// to have sent, they are as it was received.
	Key       string `json:"key,omitempty"`
	Tag       string `json:"tag,omitempty"`
	MessageID string `json:"messageId,omitempty"`

	SentAt     time.Time `json:"sentAt,omitzero"` // the intended time of the send
	DueAt      time.Time `json:"dueAt,omitzero"`  // of a delayed message that was received
	ReceivedAt time.Time `json:"receivedAt,omitzero"`

	// Field is the first part of the message that is wrong, such as "tag" or "property.region".
	// Sent and Received are its values.
	Field    string `json:"field,omitempty"`
	Sent     string `json:"sent,omitempty"`
	Received string `json:"received,omitempty"`
}

// FirstViolations returns a new list with the first n violations of each kind. It is never nil.
func FirstViolations(all []Violation, n int) []Violation {
	first := []Violation{}
	counts := map[string]int{}
	for i := range all {
		if counts[all[i].Kind] < n {
			counts[all[i].Kind]++
			first = append(first, all[i])
		}
	}
	return first
}

// ViolationList is the content of ViolationsFile.
type ViolationList struct {
	Rows   []Violation
	Totals map[string]int64 // by kind, including the violations that have no row
}

var violationColumns = []string{
	"kind", "group", "topic", "key", "tag", "messageId", "broker", "queue", "offset", "retry",
	"sentAt", "dueAt", "receivedAt", "field", "sent", "received", "producer", "sequence",
	"earlierProducer", "earlierSequence", "earlierBroker", "earlierQueue", "earlierOffset", "note",
}

// Save writes ViolationsFile into a run's directory, unless the list is empty. The file ends with
// a row of the kind "capped" for each kind that it does not list completely.
func (l ViolationList) Save(dir string) error {
	if len(l.Rows) == 0 {
		return nil
	}

	rows := [][]string{violationColumns}
	listed := map[string]int64{}
	for i := range l.Rows {
		rows = append(rows, l.Rows[i].cells())
		listed[l.Rows[i].Kind]++
	}

	for _, kind := range sortedKeys(l.Totals) {
		if total := l.Totals[kind]; total > listed[kind] {
			row := make([]string, len(violationColumns))
			row[0] = "capped"
			row[len(row)-1] = fmt.Sprintf("%s: only %d of %d are listed", kind, listed[kind], total)
			rows = append(rows, row)
		}
	}

	var text bytes.Buffer
	if err := csv.NewWriter(&text).WriteAll(rows); err != nil {
		return err
	}
	return ReplaceFile(filepath.Join(dir, ViolationsFile), text.Bytes())
}

// cells returns the values of violationColumns.
func (v *Violation) cells() []string {
	earlier := v.Earlier
	if earlier == (Observation{}) {
		earlier = Observation{Producer: -1, Sequence: -1, Queue: -1, Offset: -1}
	}

	return Cells(v.Kind, v.Group, v.Topic, v.Key, v.Tag, v.MessageID,
		v.Broker, numberCell(v.Queue), numberCell(v.Offset), strconv.FormatBool(v.Retry),
		timeCell(v.SentAt), timeCell(v.DueAt), timeCell(v.ReceivedAt), v.Field, v.Sent, v.Received,
		numberCell(v.Producer), numberCell(v.Sequence),
		numberCell(earlier.Producer), numberCell(earlier.Sequence),
		earlier.Broker, numberCell(earlier.Queue), numberCell(earlier.Offset), "")
}

func numberCell[T int | int64](n T) string {
	if n < 0 {
		return ""
	}
	return strconv.FormatInt(int64(n), 10)
}

func timeCell(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}
