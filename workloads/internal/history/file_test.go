package history

import (
	"bytes"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads"
)

func sample(t *testing.T) (entries []Entry, file []byte) {
	entries = []Entry{
		{Setup: &Setup{Plan: &workloads.Plan{Thresholds: make([]workloads.Threshold, 1)}}},
		{At: time.Second, Spans: []Span{{State: Failing, Path: Path{Broker: "a"}, To: 7, NextProgress: Never, Failed: 3}}},
		{Window: &WindowValue{Value: new(Number(math.Inf(1))), Slowest: 0.1}},
		{Evidence: &Evidence{Stopped: time.Second}},
	}

	var out bytes.Buffer
	for _, entry := range entries {
		if err := Write(&out, entry); err != nil {
			t.Fatal(err)
		}
	}
	return entries, out.Bytes()
}

func readAll(file []byte) (entries []Entry, err error) {
	err = Read(bytes.NewReader(file), func(e *Entry) { entries = append(entries, *e) })
	return entries, err
}

func TestTruncatedFileIsAPrefix(t *testing.T) {
	t.Parallel()

	want, file := sample(t)
	for length := range len(file) + 1 {
		got, err := readAll(file[:length])
		if (err != nil) != (len(got) == 0) || (length == len(file) && len(got) < len(want)) {
			t.Fatalf("%d of %d bytes: %d entries, %v", length, len(file), len(got), err)
		}
		if len(got) > 0 && !reflect.DeepEqual(want[:len(got)], got) {
			t.Fatalf("%d bytes (-want +got):\n%s", length, cmp.Diff(want[:len(got)], got))
		}
	}
}

// A damaged length may look like a torn end, so the history may be shorter. It must never be different.
func TestDamageIsNoticed(t *testing.T) {
	t.Parallel()

	want, file := sample(t)
	for i := range file {
		damaged := bytes.Clone(file)
		damaged[i] ^= 1 << (i % 8)
		if got, err := readAll(damaged); err == nil && !reflect.DeepEqual(want[:len(got)], got) {
			t.Errorf("byte %d (-want +got):\n%s", i, cmp.Diff(want, got))
		}
	}
}

func TestEntriesMustFitThePlan(t *testing.T) {
	t.Parallel()

	setup := Entry{Setup: &Setup{Plan: new(workloads.Plan)}}
	for _, entries := range [][]Entry{
		{{}}, {{Setup: new(Setup)}}, {setup, {Window: new(WindowValue)}}, {setup, {Spans: []Span{{Path: Path{Consumes: true}}}}},
	} {
		var file bytes.Buffer
		if err := Write(&file, entries...); err != nil {
			t.Fatal(err)
		}
		if _, err := readAll(file.Bytes()); err == nil || !strings.Contains(err.Error(), "damaged at entry") {
			t.Errorf("%+v: %v", entries, err)
		}
	}
}
