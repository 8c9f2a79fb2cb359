package report

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func TestViolationExamples(t *testing.T) {
	t.Parallel()

	rec := &results.Record{Dir: t.TempDir()}
	if got := present.ViolationExamples(locale.English, rec); got != nil {
		t.Errorf("without violations: %q", got)
	}

	corrupt := results.Violation{Kind: results.KindCorrupt, Group: "g", Broker: "broker-a", Queue: 1, Offset: 12345}
	corrupt.Details = results.Details{
		Topic: "t", Key: "k", MessageID: "7F00", SentAt: time.UnixMilli(1500), Field: results.FieldTag, Sent: "A", Received: "B",
	}
	lost := results.Violation{Kind: results.KindLost, Group: "g", Sequence: 7, Queue: -1, Offset: -1}
	rec.Run.Ledger.Violations = []results.Violation{corrupt, corrupt, lost}

	want := []string{
		`The tag of a message was sent as "A", and received as "B" ` +
			"(key k, message ID 7F00, topic t, broker-a queue 1 offset 12345, sent at 00:00:01.500 UTC).",
		"Group g never received an acknowledged message (producer 0, sequence 7).",
	}
	if got := present.ViolationExamples(locale.English, rec); !slices.Equal(got, want) {
		t.Errorf("without a file: got %q, want %q", got, want)
	}

	if err := (results.ViolationList{Rows: rec.Run.Ledger.Violations}).Save(rec.Dir); err != nil {
		t.Fatal(err)
	}
	want = append(want, "The violations are listed in "+filepath.Join(rec.Dir, results.ViolationsFile)+".")
	if got := present.ViolationExamples(locale.English, rec); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEveryKindOfViolationHasASentence(t *testing.T) {
	t.Parallel()

	for _, kind := range slices.Concat(results.ViolationCounts, results.ResultCounts) {
		if strings.HasPrefix(present.ExampleSentence(locale.English, &results.Violation{Kind: kind}), kind) {
			t.Errorf("%s has none", kind)
		}
	}
}
