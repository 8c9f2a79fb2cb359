package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// notedRun is a journal and a ledger between which the entries are encoded, as for a remote generator.
type notedRun struct {
	t       *testing.T
	journal *Journal
	ledger  *Ledger
	origin  payload.Origin
}

func newNotedRun(t *testing.T, tags string) *notedRun {
	origin := payload.NewOrigin(&workloads.Producer{Properties: []workloads.Property{{Name: "region"}}}, "orders", 0)
	config := Config{
		Run:        1,
		Generators: 1,
		Producers:  []Producer{{Topic: "t", Origin: origin}},
		Groups:     []Group{{Name: "g", Topic: "t", Tags: tags}},
		TopicNames: map[string][]string{"t": {"orders"}},
	}
	return &notedRun{t: t, journal: NewJournal(config), ledger: New(config), origin: origin}
}

// send returns the message as it should be delivered.
func (n *notedRun) send(seq int64, region string) *driver.Received {
	m := &driver.Message{
		Sequence: seq, Intended: time.Unix(100+seq, 0), Key: fmt.Sprint("order-", seq), Tag: "A", Body: make([]byte, 64),
		Properties: []driver.Property{{Name: "region", Value: region}},
	}
	payload.StampMessage(m, 1, nil)
	n.journal.RecordSend(m)
	n.journal.RecordResult(m, &driver.Result{Broker: "b", Queue: 2, Offset: seq, MessageID: fmt.Sprint("ID", seq)}, 0)

	return &driver.Received{
		Topic: "orders", Broker: "b", Queue: 2, Offset: seq, Key: m.Key, Tag: m.Tag, Body: m.Body,
		Properties: driver.PropertyList(m.Properties),
	}
}

func (n *notedRun) importRound() {
	encoded, _ := n.journal.Take(1, false).MarshalBinary()
	entries := new(Entries)
	if err := entries.UnmarshalBinary(encoded); err != nil {
		n.t.Fatal(err)
	}
	if err := n.ledger.Import([]*Entries{entries}); err != nil {
		n.t.Fatal(err)
	}
}

// list returns the violations, after it has checked that each identifies its message.
func (n *notedRun) list() []results.Violation {
	n.importRound()
	n.ledger.Finish([]bool{true})

	all := n.ledger.ListViolations(nil)
	for _, v := range all {
		isNamed := v.Key == fmt.Sprint("order-", v.Offset) && v.MessageID == fmt.Sprint("ID", v.Offset)
		if !isNamed || v.Topic != "orders" || v.Queue != 2 || v.SentAt.Unix() != 100+v.Offset {
			n.t.Fatalf("wrong details: %+v", v)
		}
	}
	return all
}

func TestViolationsNameTheDifference(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		tags, want string
		alter      func(*driver.Received)
	}{
		{"", `corrupt tag: A, AWAIT\x01true`, func(r *driver.Received) { r.Tag += "WAIT\x01true" }},
		{"", "corrupt key: order-0, other", func(r *driver.Received) { r.Key = "other" }},
		{"", "corrupt property.region: cn, ", func(r *driver.Received) { r.Properties = nil }},
		{"", "corrupt flag: 0, 7", func(r *driver.Received) { r.Flag = 7 }},
		{"", "corrupt messageGroup: , x", func(r *driver.Received) { r.MessageGroup = "x" }},
		{"", "corrupt body: 64 B, CRC-32C 42709aea, 48 B, CRC-32C 00000000", func(r *driver.Received) { r.Body = r.Body[:48] }},
		{"", "misrouted topic: orders, other", func(r *driver.Received) { r.Topic = "other" }},
		{"B", "misrouted filter: A, B", func(*driver.Received) {}},
	} {
		n := newNotedRun(t, c.tags)
		r := n.send(0, "cn")
		c.alter(r)
		n.journal.RecordDelivery(0, r, 200e9)

		v := n.list()[0]
		if got := fmt.Sprintf("%s %s: %s, %s", v.Kind, v.Field, v.Sent, v.Received); got != c.want || v.ReceivedAt.Unix() != 200 {
			t.Errorf("got %s at %s, want %s", got, v.ReceivedAt, c.want)
		}
	}
}

func TestReadBackNamesTheDifference(t *testing.T) {
	t.Parallel()

	n := newNotedRun(t, "B")
	r := n.send(0, "cn")
	r.Tag = "C"
	n.importRound()

	read := &ReadBack{Found: make([]SequenceSet, 1), Altered: make([]SequenceSet, 1)}
	read.AddAltered(r, &payload.Identity{}, &n.origin)
	n.ledger.RecordReadBack(read)
	if v := n.list()[0]; v.Field != results.FieldTag || v.Received != "C" {
		t.Errorf("got %+v", v)
	}
}

func TestOnlyNeededNotesOutliveTheirGeneration(t *testing.T) {
	t.Parallel()

	const lost, corrupt = 5, 7
	n := newNotedRun(t, "")
	region := strings.Repeat("x", maxNoteText)
	for seq := range int64(3 * noteGeneration / maxNoteText) {
		r := n.send(seq, region)
		if seq == corrupt {
			r.Tag = "B"
		}
		if seq != lost {
			n.journal.RecordDelivery(0, r, 200e9+seq)
		}
		if seq%1000 == 0 {
			n.importRound()
		}
	}

	// The lost message is also a skipped offset.
	if all := n.list(); len(all) != 3 || all[0].Received != "B" {
		t.Errorf("got %+v", all)
	}
	if kept := len(n.ledger.noteStore.kept); kept == 0 || kept > 2000 {
		t.Errorf("%d bytes are kept for two messages", kept)
	}
}

func TestListOfViolationsIsCapped(t *testing.T) {
	t.Parallel()

	n := newNotedRun(t, "")
	for seq := range int64(results.MaxViolationsInFile + 1) {
		n.send(seq, "cn")
	}
	if listed := len(n.list()); listed != results.MaxViolationsInFile {
		t.Errorf("%d are listed", listed)
	}
}
