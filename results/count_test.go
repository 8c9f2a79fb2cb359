package results

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"reflect"
	"testing"

	"github.com/tidwall/gjson"
)

func TestCountInJSON(t *testing.T) {
	t.Parallel()

	for want, count := range map[string]Count{"null": {}, "0": Counted(0), "7": CountedIf(7, false)} {
		text, err := json.Marshal(count)
		if err != nil || string(text) != want {
			t.Errorf("%v is written as %s (%v), want %s", count, text, err, want)
		}

		read := Counted(99)
		if err := json.Unmarshal(text, &read); err != nil || read != count {
			t.Errorf("%s is read as %v (%v), want %v", text, read, err, count)
		}
	}
}

func TestCountInGob(t *testing.T) {
	t.Parallel()

	sent := Consistency{OffsetConflicts: Counted(0), Disappeared: Counted(2)}
	var stream bytes.Buffer
	if err := gob.NewEncoder(&stream).Encode(sent); err != nil {
		t.Fatal(err)
	}

	var received Consistency
	if err := gob.NewDecoder(&stream).Decode(&received); err != nil || received != sent {
		t.Errorf("received %v (%v), want %v", received, err, sent)
	}
}

func TestSumOfRunsIsZeroOnlyIfAllWereChecked(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ first, second, want Count }{
		{Counted(0), Counted(0), Counted(0)},
		{Counted(0), Count{}, Count{}},
		{Count{}, Counted(0), Count{}},
		{Count{}, Counted(2), Counted(2)},
		{Counted(1), Counted(2), Counted(3)},
	} {
		sum := noAnomalies()
		sum.add(&Consistency{Disappeared: c.first})
		sum.add(&Consistency{Disappeared: c.second})
		if sum.Disappeared != c.want {
			t.Errorf("%v + %v = %v, want %v", c.first, c.second, sum.Disappeared, c.want)
		}
	}
}

func TestUncheckedCountsAreNullInJSON(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name   string
		change func(*Ledger)
		want   string
	}{
		{"delivered", func(*Ledger) {}, "[9,0,0,0,null,0]"},
		{"killed", func(l *Ledger) { l.Partial = true }, "[9,null,null,null,null,null]"},
		{"killed without a ledger", func(l *Ledger) { *l = Ledger{Partial: true} }, "[null,null,null,null,null]"},
		{"no consumers", func(l *Ledger) { *l = Ledger{Sent: 9, Acked: 9, Unchecked: 9} }, "[9,null,null,null,null]"},
		{"skipped and not read back", func(l *Ledger) {
			l.Groups[0].Skipped = 1
			l.NotReadBack = ReadBackUnavailable
		}, "[9,null,0,0,null,null]"},
		{"no subscriber and a failed read-back", func(l *Ledger) {
			l.Unchecked = 1
			l.NotReadBack = ReadBackFailed
		}, "[9,null,0,null,null,0]"},
	} {
		run := Run{Ledger: Ledger{Sent: 9, Acked: 9, Received: 9, Groups: []GroupLedger{{Name: "g", Expected: 9, Received: 9}}}}
		c.change(&run.Ledger)

		const query = "ledger.[sent,lost,duplicated,corrupt,early,groups.0.lost]"
		body, err := json.Marshal(run)
		if got := gjson.GetBytes(body, query).Raw; err != nil || got != c.want {
			t.Errorf("%s: %s is %s (%v), want %s", c.name, query, got, err, c.want)
		}

		var read Run
		if err := json.Unmarshal(body, &read); err != nil || !reflect.DeepEqual(read.Ledger, run.Ledger) {
			t.Errorf("%s: read %+v (%v), want %+v", c.name, read.Ledger, err, run.Ledger)
		}
	}
}
