package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// ListViolations returns the violations that the last Finish has found, followed by others, with all
// details that the notes still have. The list has at most results.MaxViolationsInFile of each kind.
func (l *Ledger) ListViolations(others []results.Violation) []results.Violation {
	l.callMu.Lock()
	defer l.callMu.Unlock()

	all := results.FirstViolations(slices.Concat(l.finalViolations, others), results.MaxViolationsInFile)
	if len(all) == 0 {
		return nil
	}

	d := describer{config: &l.config, groups: map[string]int{}, notes: map[noteKey][]note{}}
	for _, subscriber := range l.subscribers {
		d.groups[subscriber.groupName] = subscriber.group
		d.groups[subscriber.displayName()] = subscriber.group
	}

	stored := slices.Concat(l.noteStore.kept, l.noteStore.old, l.noteStore.young)
	d.identifyOffsets(all, stored)

	wanted := subjectsOf(all)
	for n := range stored.all {
		if wanted.has(n) {
			key := noteKey{n.kind(), n.subject()}
			d.notes[key] = append(d.notes[key], n)
		}
	}

	for i := range all {
		d.addDetails(&all[i])
	}
	locateMissing(all)
	return all
}

// locateMissing gives a missing message whose acknowledgement had no offset the location from which it
// was received. Such a message is also listed as disappeared.
func locateMissing(all []results.Violation) {
	disappeared := map[messageRef]*results.Violation{}
	for i := range all {
		v := &all[i]
		message := refOf(v.Producer, v.Sequence)
		switch received := disappeared[message]; {
		case v.Kind == results.KindDisappeared && v.Offset >= 0:
			disappeared[message] = v
		case v.Kind == results.KindMissing && v.Offset < 0 && received != nil:
			v.Broker = received.Broker
			v.TopicIndex = received.TopicIndex
			v.Queue = received.Queue
			v.Offset = received.Offset
		}
	}
}

// describer fills in the details of violations from notes.
type describer struct {
	config *Config
	groups map[string]int // indices of Config.Groups, by Violation.Group
	notes  map[noteKey][]note
}

type noteKey struct {
	kind    noteKind
	subject int64
}

// address is a location in a topic of the plan, with the ledger's ID of its queue.
type address struct {
	topic, broker string
	queue         int
	offset        int64
}

// addressOf returns the address of a violation without its topic.
func addressOf(v *results.Violation) address {
	where := address{broker: v.Broker, queue: v.Queue, offset: v.Offset}
	if v.TopicIndex != nil {
		where.queue = int(QueueID(*v.TopicIndex, int32(v.Queue)))
	}
	return where
}

// identifyOffsets names the message of each violation that is only about an offset, if exactly one
// message was acknowledged there.
func (d *describer) identifyOffsets(all []results.Violation, stored notes) {
	byAddress := map[address][]*results.Violation{}
	for i := range all {
		if v := &all[i]; v.Producer < 0 && v.ReceivedAt.IsZero() && v.Offset >= 0 && !v.Retry {
			where := addressOf(v)
			where.topic = d.groupOf(v).Topic
			byAddress[where] = append(byAddress[where], v)
		}
	}

	acked := map[address][]messageRef{}
	for n := range stored.all {
		if n.kind() != noteResult || !isIndex(n.message().producer(), d.config.Producers) {
			continue
		}

		where, _ := decodeResult(n.fields())
		where.topic = d.config.Producers[n.message().producer()].Topic
		if byAddress[where] != nil {
			acked[where] = append(acked[where], n.message())
		}
	}

	for where, messages := range acked {
		if len(messages) > 1 {
			continue
		}
		for _, v := range byAddress[where] {
			v.Producer = messages[0].producer()
			v.Sequence = messages[0].sequence()
		}
	}
}

// groupOf returns the zero Group for a violation that concerns no particular group.
func (d *describer) groupOf(v *results.Violation) Group {
	if i, ok := d.groups[v.Group]; ok {
		return d.config.Groups[i]
	}
	return Group{}
}

func (d *describer) notesOf(kind noteKind, v *results.Violation) []note {
	return d.notes[noteKey{kind, int64(refOf(v.Producer, v.Sequence))}]
}

func (d *describer) addDetails(v *results.Violation) {
	var sent *sentMessage
	if found := d.notesOf(noteSend, v); found != nil {
		sent = decodeSend(found[0].fields())
	}
	received := d.findReceived(v)
	d.addResult(v)

	isOwn := isIndex(v.Producer, d.config.Producers)
	topic := d.groupOf(v).Topic
	if isOwn {
		topic = d.config.Producers[v.Producer].Topic
	}

	// The location of a misrouted message does not show where it was sent.
	if v.Kind != results.KindMisrouted {
		v.Topic = d.topicName(topic, v.TopicIndex)
	}

	switch {
	case sent != nil:
		v.Topic = d.topicName(topic, &sent.topicIndex)
		v.Key = sent.key
		v.Tag = sent.tag
		v.SentAt = sent.intended
	case received != nil && (!isOwn || v.Kind != results.KindCorrupt):
		v.Key = received.key
		v.Tag = received.tag
	}
	if received != nil {
		v.MessageID = cmp.Or(v.MessageID, received.id)
	}

	difference := d.findDifference(v, sent, received)
	v.Field = difference.Field
	v.Sent = difference.Sent
	v.Received = difference.Received

	for _, text := range []*string{&v.Key, &v.Tag, &v.MessageID, &v.Field, &v.Sent, &v.Received} {
		*text = printable(*text)
	}
}

// addResult adds the ID that the producer got and, unless v has a location, the acknowledged one.
func (d *describer) addResult(v *results.Violation) {
	for _, n := range d.notesOf(noteResult, v) {
		ackedAt, id := decodeResult(n.fields())
		v.MessageID = id

		if v.Broker == "" && v.Offset < 0 && ackedAt.offset >= 0 {
			v.Broker = ackedAt.broker
			v.TopicIndex, v.Queue = SplitQueueID(ackedAt.queue)
			v.Offset = ackedAt.offset
		}
	}
}

// findReceived returns the message of a violation as it was received or read, or nil.
func (d *describer) findReceived(v *results.Violation) (found *receivedMessage) {
	if v.ReceivedAt.IsZero() {
		if stored := d.notesOf(noteStored, v); stored != nil {
			return decodeReceived(stored[0].fields())
		}
		return nil
	}

	// The messages of one call of a handler have the same time. Without offsets, nothing tells them apart.
	var first note
	for _, n := range d.notes[noteKey{noteDelivery, v.ReceivedAt.UnixNano()}] {
		switch where, _ := decodeResult(n.fields()); {
		case where != addressOf(v):
		case first == nil:
			first = n
			found = decodeReceived(n.fields())
		case !slices.Equal(first, n):
			return nil
		}
	}
	return found
}

// topicName returns the name on the target, or "" if the topic has a count and the index is unknown.
func (d *describer) topicName(topic string, index *int) string {
	switch names := d.config.TopicNames[topic]; {
	case len(names) == 1:
		return names[0]
	case index != nil && isIndex(*index, names):
		return names[*index]
	}
	return ""
}

// findDifference returns what is wrong with a message, if that is known. sent and received may be nil.
func (d *describer) findDifference(v *results.Violation, sent *sentMessage, received *receivedMessage) payload.Difference {
	switch otherID := d.notesOf(noteOtherID, v); {
	case v.Kind == results.KindCorrupt && received == nil && otherID != nil:
		return payload.Difference{Field: results.FieldMessageID, Sent: v.MessageID, Received: otherID[0].fields().readText()}
	case v.Kind == results.KindCorrupt && received != nil && sent != nil:
		return received.compareWith(sent)
	case v.Kind == results.KindCorrupt && received != nil:
		return received.difference
	case v.Kind == results.KindMisrouted && sent != nil:
		return d.explainMisrouted(v, sent, received)
	case slices.Contains(results.ResultCounts, v.Kind):
		for _, n := range d.notesOf(noteRequest, v) {
			if fields := n.fields(); fields.readInt() == d.groups[v.Group] {
				fields.readInt() // the hash
				return payload.Difference{Field: results.FieldMatch, Sent: fields.readText()}
			}
		}
	}
	return payload.Difference{}
}

func (d *describer) explainMisrouted(v *results.Violation, sent *sentMessage, received *receivedMessage) payload.Difference {
	group := d.groupOf(v)
	switch {
	case group.Topic != d.config.Producers[v.Producer].Topic:
		subscribed := cmp.Or(d.topicName(group.Topic, v.TopicIndex), group.Topic)
		return payload.Difference{Field: results.FieldTopic, Sent: v.Topic, Received: subscribed}
	case received != nil && driver.BareName(received.topic) != driver.BareName(v.Topic):
		return payload.Difference{Field: results.FieldTopic, Sent: v.Topic, Received: received.topic}
	case group.SQL == "":
		return payload.Difference{Field: results.FieldFilter, Sent: sent.tag, Received: group.Tags}
	}

	attributes := []string{"TAGS=" + sent.tag}
	for _, p := range sent.properties {
		attributes = append(attributes, p.Name+"="+p.Value)
	}
	return payload.Difference{Field: results.FieldFilter, Sent: strings.Join(attributes, " "), Received: group.SQL}
}

// compareWith returns the first part of a corrupt message that is not as it was sent.
func (r *receivedMessage) compareWith(sent *sentMessage) payload.Difference {
	switch {
	case r.difference.Field == results.FieldBody:
		return payload.Difference{
			Field:    results.FieldBody,
			Sent:     fmt.Sprintf("%d B, %s", sent.bodySize, r.difference.Sent),
			Received: fmt.Sprintf("%d B, %s", r.bodySize, r.difference.Received),
		}
	case r.tag != sent.tag:
		return payload.Difference{Field: results.FieldTag, Sent: sent.tag, Received: r.tag}
	case !payload.AreSameKeys(r.key, sent.key):
		return payload.Difference{Field: results.FieldKey, Sent: sent.key, Received: r.key}
	}

	for _, p := range r.properties {
		if value, _ := sent.properties.Lookup(p.Name); value != p.Value {
			return payload.Difference{Field: results.FieldProperty + p.Name, Sent: value, Received: p.Value}
		}
	}
	return r.difference
}

// printable marks a truncated text, and escapes a text with control characters or invalid bytes as Go
// does. Such a byte is often the very difference, because RocketMQ separates properties with \x01 and \x02.
func printable(text string) string {
	if len(text) > maxNoteText {
		text = strings.ToValidUTF8(text[:maxNoteText], "") + "…"
	}

	isUnprintable := func(r rune) bool { return r == utf8.RuneError || !strconv.IsPrint(r) }
	if !strings.ContainsFunc(text, isUnprintable) {
		return text
	}

	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}

// content is what the notes of a send and of a delivery have in common.
type content struct {
	bodySize   int
	key, tag   string
	properties driver.PropertyList
}

type sentMessage struct {
	intended   time.Time
	topicIndex int
	content
}

type receivedMessage struct {
	id, topic  string
	difference payload.Difference // see payload.FindDifference
	content
}

func decodeContent(r *reader) content {
	c := content{bodySize: r.readInt(), key: r.readText(), tag: r.readText()}
	for len(r.buf) > 0 {
		c.properties = append(c.properties, driver.Property{Name: r.readText(), Value: r.readText()})
	}
	return c
}

func decodeSend(r *reader) *sentMessage {
	return &sentMessage{intended: timeOf(r.relative(0, 0)), topicIndex: r.readInt(), content: decodeContent(r)}
}

// decodeResult also decodes the start of the note of a received message.
func decodeResult(r *reader) (where address, id string) {
	where = address{offset: r.relative(0, 0), queue: r.readInt(), broker: r.readText()}
	return where, r.readText()
}

func decodeReceived(r *reader) *receivedMessage {
	_, id := decodeResult(r)
	return &receivedMessage{
		id:         id,
		topic:      r.readText(),
		difference: payload.Difference{Field: r.readText(), Sent: r.readText(), Received: r.readText()},
		content:    decodeContent(r),
	}
}

func timeOf(unixNanos int64) time.Time { return time.Unix(0, unixNanos).UTC() }
