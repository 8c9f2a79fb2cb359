package results

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestCapacityRoundTrip(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	p99 := int64(1200)
	want := &Capacity{Schema: CapacitySchema, Phase: "rush", Thresholds: []string{"lost == 0"},
		Result: CapacityResult{End: "found", Rate: 1234.5},
		Steps:  []CapacityStep{{Dir: "01", Rate: 1234.5, Length: 1, Outcome: "met", Latency: Latency{Count: 9, P99: &p99}}}}
	if err := want.Save(dir); err != nil {
		t.Fatal(err)
	}

	got, err := OpenCapacity(dir)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v", got, err)
	}
}

func TestDamagedCapacity(t *testing.T) {
	t.Parallel()

	if _, err := OpenCapacity(t.TempDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty directory: %v", err)
	}

	for text, want := range map[string]string{
		"": "unexpected end", `{"schema":"rmqbench.capacity/v3","steps":[`: "unexpected end",
		`{"schema":"rmqbench.capacity/v9"}`: `"rmqbench.capacity/v9"`, `{"schema":"rmqbench.capacity/v3","steps":7}`: "steps",
		"[]": "array",
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, CapacityFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenCapacity(dir); !errors.Is(err, ErrCapacity) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
