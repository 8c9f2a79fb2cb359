package dirlock

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// The data of a dead run is removed, and everything else stays.
func TestRemoveAbandoned(t *testing.T) {
	t.Parallel()

	temp := t.TempDir()
	data := func(name string) string {
		dir := filepath.Join(temp, name)
		if err := os.MkdirAll(filepath.Join(dir, "broker-a"), 0o755); err != nil {
			t.Fatal(err)
		}
		return dir
	}

	take := func(dir string) *Lock {
		l, err := Claim(data(dir))
		if err != nil {
			t.Fatal(err)
		}
		return l
	}

	alive := take("rmqbench-alive")
	dead := take("rmqbench-dead")
	defer alive.Close()

	copied, err := unix.Dup(int(dead.file.Fd())) // as a child has it between fork and exec
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(copied)

	if err := dead.Close(); err != nil { // as the kernel does for a killed process
		t.Fatal(err)
	}

	data("rmqbench-by-hand")
	if err := take("others").Close(); err != nil {
		t.Fatal(err)
	}
	if gone := RemoveAbandoned(temp); len(gone) != 1 || filepath.Base(gone[0]) != "rmqbench-dead" {
		t.Errorf("removed %v", gone)
	}

	left, err := os.ReadDir(temp)
	if err != nil || len(left) != 3 {
		t.Errorf("left %v, %v", left, err)
	}
}
