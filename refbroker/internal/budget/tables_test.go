package budget

import "testing"

func TestTablesShareTheirBound(t *testing.T) {
	t.Parallel()

	var large, small Table
	large.Set(800) // as from a file, before there is a bound
	if err := large.Admit(1 << 40); err != nil {
		t.Errorf("without a bound: %v", err)
	}

	Settings{MaxRequestMemory: 1600}.BoundTables(&large, &small) // 1,000 bytes
	want := func(name string, table *Table, room int) {
		t.Helper()
		if table.Admit(room) != nil || table.Admit(room+1) == nil {
			t.Errorf("%s: want room for exactly %d bytes", name, room)
		}
	}

	want("the large table leaves an eighth", &large, 100)
	want("the small table takes the rest", &small, 200)
	small.Add(40)
	if !small.HasSpareRoom() || large.HasSpareRoom() {
		t.Error("only the small table should have spare room")
	}

	large.Set(5000)
	want("beyond the bound", &small, 0)
	large.Add(-5000)
	want("after a deletion", &large, 960)
}

func TestSoftLimit(t *testing.T) {
	t.Parallel()
	for live, want := range map[int64]int64{30: 384, 300: 400, 390: 448, 1000: 1100} {
		if got := softLimit(256, live); got != want {
			t.Errorf("live heap %d: limit %d, want %d", live, got, want)
		}
	}
}
