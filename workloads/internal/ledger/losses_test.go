package ledger

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// A broker loses messages 2 and 3, of which the group has received 2, and gives their offsets to 4 and 5.
func TestLossesAreTraced(t *testing.T) {
	t.Parallel()

	retryDelay := func(failures int) time.Duration { return time.Duration(failures) * 10 * time.Second }
	group := Group{Name: "g", Topic: "t", RetryDelay: retryDelay}
	config := Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{group}, Generators: 1, TracesLosses: true}
	l, journal := New(config), NewJournal(config)
	start := time.Unix(1_000_000, 0)

	// Message n is sent in second 10 n.
	send := func(seq, offset int64, isReceived bool) {
		at := start.Add(time.Duration(seq) * 10 * time.Second).UnixNano()
		m := &driver.Message{Topic: "t", Sequence: seq}
		journal.RecordSend(m)
		journal.RecordResult(m, &driver.Result{Broker: "b", Offset: offset}, 0)

		if isReceived {
			_, r := new(fixture).at(seq)
			r.Offset = offset
			journal.RecordDelivery(0, r, at)
		}
		if err := l.Import([]*Entries{journal.Take(at, false)}); err != nil {
			t.Fatal(err)
		}
	}

	send(0, 0, true)
	send(1, 1, false) // skipped for another reason
	send(2, 2, true)
	send(3, 3, false)
	send(4, 2, false) // skipped, because the group has passed offset 2
	send(5, 3, false) // skipped, although the group has not passed offset 3
	send(6, 4, true)

	// Without a read-back, the reuse of its offset is enough to show that message 3 is gone.
	l.Finish([]bool{true})
	isThird := func(loss history.Loss) bool {
		return loss.Kind == results.KindLost && loss.Stored.From == 30*time.Second
	}
	if !slices.ContainsFunc(l.ListLosses(start), isThird) {
		t.Errorf("message 3 is not traced: %+v", l.ListLosses(start))
	}

	read := &ReadBack{Found: make([]SequenceSet, 1), Complete: true}
	read.Found[0].AddRange(0, 2)
	read.Found[0].AddRange(4, 7)
	l.RecordReadBack(read)
	if result := l.Finish([]bool{true}); result.Lost != 4 {
		t.Fatalf("%+v", result)
	}

	var got []string
	for _, loss := range l.ListLosses(start) {
		got = append(got, fmt.Sprintf("%v %s: %d %s %q", loss.Stored.From, loss.Broker, loss.Count, loss.Kind, loss.Fate))
	}
	slices.Sort(got)

	want := []string{
		`20s b: 1 disappeared ""`, `20s b: 1 lost "replaced"`, `20s b: 1 missing ""`, `20s b: 1 missing "replaced"`,
		`20s b: 1 offsetConflicts ""`,
		`30s b: 1 lost ""`, `30s b: 1 missing ""`, `30s b: 1 offsetConflicts ""`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
