package results

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestViolationsFile(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	err := ViolationList{}.Save(dir)
	if files, _ := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Fatalf("without violations: %v, %v", files, err)
	}

	lost := Violation{Kind: KindLost, Group: "g", Sequence: 7, Queue: -1, Offset: -1}
	lost.Details = Details{Topic: "t", Key: "=SUM(1,2)", SentAt: time.UnixMilli(1500)}
	list := ViolationList{Rows: []Violation{lost}, Totals: map[string]int64{KindLost: 3, KindEarly: 0}}
	if err := list.Save(dir); err != nil {
		t.Fatal(err)
	}

	want := strings.Join(violationColumns, ",") + `
lost,g,t,"'=SUM(1,2)",,,,,,false,1970-01-01T00:00:01.500Z,,,,,,0,7,,,,,,
capped,,,,,,,,,,,,,,,,,,,,,,,lost: only 1 of 3 are listed
`
	if got, err := os.ReadFile(filepath.Join(dir, ViolationsFile)); string(got) != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
