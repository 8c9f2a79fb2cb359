package results

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"testing"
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
