package results

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestIsRunning(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	before := IsRunning(os.DirFS(dir))
	w, err := Create(dir, &Run{})
	if err != nil {
		t.Fatal(err)
	}

	IsRunning(os.DirFS(dir)) // asking must not release the lock
	during := IsRunning(os.DirFS(dir))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if after := IsRunning(os.DirFS(dir)); before || !during || after {
		t.Errorf("running before: %t, during: %t, after: %t", before, during, after)
	}
}

func TestJoinKeepsLiveState(t *testing.T) {
	t.Parallel()

	events := []LiveEvent{{Kind: LiveFault}, {Kind: LiveUndone}}
	nodes := []NodeState{{Name: "new"}}
	ledger := map[string]int64{"sent": 2}
	p := JoinPoints([]Point{
		{Events: events[:1], Cluster: []NodeState{{Name: "old"}}, Ledger: map[string]int64{"sent": 1}},
		{Cluster: nodes}, {Events: events[1:], Ledger: ledger},
	})
	if !cmp.Equal(p.Events, events) || !cmp.Equal(p.Cluster, nodes) || !cmp.Equal(p.Ledger, ledger) {
		t.Errorf("%+v", p)
	}
}
