package filter

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
)

// bloomKeys are hashed by TestBloom: of every length around the blocks of the hash.
func bloomKeys() []string {
	keys := []string{"G#T", "group#topic", "消费组#主题", "", "\x00", "😀"}
	for n := range 40 {
		keys = append(keys, strings.Repeat("key#", 10)[:n])
	}
	return keys
}

// bloomLines returns the queries for FilterOracle.java, and this package's results for them.
func bloomLines(t *testing.T) (inputs, outputs []string) {
	for _, form := range [][2]int{{20, 32}, {10, 128}, {1, 1}, {50, 7}, {25, 64}, {99, 5}, {5, 1000}} {
		b, err := NewBloom(form[0], form[1])
		if err != nil {
			t.Fatal(err)
		}

		ask := fmt.Sprint("bloom ", form[0], " ", form[1])
		say := fmt.Sprint(b.Bits, " ", b.Positions)
		for _, key := range bloomKeys() {
			if key == "" {
				continue // the oracle's line format cannot express it
			}

			positions := b.Of(key)
			bits := make([]byte, b.Bits/8)
			b.Set(bits, positions)
			if !b.Has(bits, positions) || !b.Valid(b.Bits, positions) {
				t.Errorf("%q is not in its own filter", key)
			}

			ask += " " + encoded(key)
			say += " " + strings.ReplaceAll(strings.Trim(fmt.Sprint(positions), "[]"), " ", ",") + "/" + hex.EncodeToString(bits)
		}

		inputs = append(inputs, ask)
		outputs = append(outputs, say)
	}

	for percent := 1; percent < 100; percent++ {
		for _, n := range []int{1, 2, 3, 8, 31, 32, 100, 4096} {
			b, err := NewBloom(percent, n)
			if err != nil {
				t.Fatal(err)
			}
			inputs = append(inputs, fmt.Sprint("bloom ", percent, " ", n))
			outputs = append(outputs, fmt.Sprint(b.Bits, " ", b.Positions))
		}
	}

	return inputs, outputs
}

const bloomGolden = "testdata/bloom.txt"

// TestBloom compares sizes, positions and bits with those of Java's BloomFilter.
func TestBloom(t *testing.T) {
	t.Parallel()

	inputs, got := bloomLines(t)
	if *update {
		text := strings.Join(oracle(t, inputs), "\n") + "\n"
		if err := os.WriteFile(bloomGolden, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	golden, err := os.ReadFile(bloomGolden)
	if err != nil {
		t.Fatal(err)
	}

	sameLines(t, inputs, got, strings.Split(strings.TrimSpace(string(golden)), "\n"))
}

func bloomQueries(t *testing.T) queries {
	inputs, got := bloomLines(t)
	return queries{"bloom", inputs, len(inputs), func(t *testing.T, outputs []string) { sameLines(t, inputs, got, outputs) }}
}

func sameLines(t *testing.T, inputs, got, want []string) {
	t.Helper()

	if len(got) != len(want) {
		t.Fatalf("%d lines, want %d", len(got), len(want))
	}

	for i := range want {
		if got[i] != want[i] {
			t.Errorf("%s\n got %s\nwant %s", inputs[i], got[i], want[i])
		}
	}
}

// TestBloomDefault has the numbers of a broker with default settings.
func TestBloomDefault(t *testing.T) {
	t.Parallel()

	b, err := NewBloom(20, 32)
	if err != nil || b.Bits != 112 || fmt.Sprint(b.Of("G#T")) != "[24 26 83]" {
		t.Errorf("%+v, %v, %v; want 112 bits, [24 26 83]", b, b.Of("G#T"), err)
	}

	bits := make([]byte, 14)
	b.Set(bits, b.Of("G#T"))
	if b.Has(bits, b.Of("G#U")) {
		t.Error("another key is in the filter")
	}

	for _, wrong := range [][2]int{{0, 1}, {100, 1}, {-1, 5}, {20, 0}, {20, 1 << 30}} {
		if _, err := NewBloom(wrong[0], wrong[1]); err == nil {
			t.Errorf("NewBloom%v succeeded", wrong)
		}
	}

	for _, positions := range [][]int32{nil, {1, 2}, {1, 2, 112}, {-1, 2, 3}, {1, 2, 3, 4}} {
		if b.Valid(112, positions) {
			t.Errorf("%v are valid", positions)
		}
	}

	if b.Valid(120, []int32{1, 2, 3}) {
		t.Error("positions of another size are valid")
	}
}
