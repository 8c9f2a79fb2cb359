package profiles

import (
	"bytes"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles/faults"
)

// writeAndSync writes to the node's working directory, and syncs.
func writeAndSync() error {
	f, err := os.CreateTemp(".", "data-")
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := f.Write(bytes.Repeat([]byte("x"), 1<<20)); err != nil {
		return err
	}
	return f.Sync()
}

func withDisk(t *testing.T, a faults.Action) (Cluster, net.Conn) {
	t.Helper()

	p, _ := Load("go-single")
	if why := p.Unsupported(string(a)).Text; why != "" {
		t.Skip(why)
	}

	c, err := start(t, "talk", func(_ *Profile, o *Options) { o.Faults = []faults.Action{a} })
	if err != nil {
		t.Fatal(err)
	}

	conn, err := net.Dial("tcp", node(c, "broker-a").Address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := roundTrip(conn, "write"); err != nil {
		t.Fatalf("before the fault: %v", err)
	}

	return c, conn
}

// eventuallyFaster repeats a request until it takes less than bound, and reports whether one did. A busy
// machine makes many of them slow.
func eventuallyFaster(t *testing.T, conn net.Conn, line string, bound time.Duration) bool {
	t.Helper()

	for end := time.Now().Add(successTimeout); time.Now().Before(end); {
		took, err := roundTrip(conn, line)
		if err != nil {
			t.Fatal(err)
		}
		if took < bound {
			return true
		}
	}

	return false
}

func TestSlowDisk(t *testing.T) {
	t.Parallel()

	c, conn := withDisk(t, faults.SlowDisk)
	const by = 300 * time.Millisecond
	e, err := c.Fault(t.Context(), faults.Fault{Action: faults.SlowDisk, Target: "broker-a", By: by})
	if err != nil {
		t.Fatal(err)
	}
	if took, err := roundTrip(conn, "write"); err != nil || took < by {
		t.Errorf("a sync took %s, %v", took, err)
	}
	if !eventuallyFaster(t, conn, "x", by) {
		t.Errorf("what needs no disk takes %s", by)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}
	if !eventuallyFaster(t, conn, "write", by) {
		t.Errorf("healed, and a sync still takes %s", by)
	}

	heldUntilHealed(t, c, faults.Fault{Action: faults.SlowDisk, Target: "broker-a", By: time.Hour}, conn, "write")
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.SlowDisk, Target: "namesrv", By: by}); err == nil {
		t.Error("a name server has a slow disk")
	}
}

func TestFullDisk(t *testing.T) {
	t.Parallel()

	c, conn := withDisk(t, faults.FullDisk)
	data := node(c, "broker-a").Data
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.FullDisk, Target: "any master"}); err == nil {
		t.Error("a role was resolved without Options.Admin")
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.FullDisk, Target: "broker-a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := roundTrip(conn, "write"); err == nil || !strings.Contains(err.Error(), "no space left on device") {
		t.Errorf("on a full disk: %v", err)
	}
	if err := checkDisk(data); err != nil {
		t.Errorf("the disk of all others: %v", err)
	}
	if err := fault(t.Context(), c, faults.Heal, "", 0); err != nil {
		t.Fatal(err)
	}
	if _, err := roundTrip(conn, "write"); err != nil {
		t.Errorf("healed: %v", err)
	}
	if err := c.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(data); len(left) != 0 {
		t.Errorf("left outside: %v", left)
	}
}
