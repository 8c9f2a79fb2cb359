//go:build linux && !portable

package chaos

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/profiles/faults"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func sandboxWithDisk(t *testing.T) (s *Sandbox, dir string) {
	t.Helper()
	if why := Unsupported(faults.PowerCut); !why.IsZero() {
		t.Skip(why)
	}
	dir = t.TempDir()
	s, err := newSandbox(Options{DiskDir: dir}, 16<<20)
	check(t, err)
	return s, dir
}

// TestPowerCut overwrites synced data within one page, with write and through a mapping.
func TestPowerCut(t *testing.T) {
	t.Parallel()

	s, dir := sandboxWithDisk(t)
	defer s.Close()

	name := filepath.Join(dir, "log")
	for _, mapped := range []bool{false, true} {
		var got []byte
		for attempt := 0; attempt < 5 && string(got) != "synced, and synced"; attempt++ { // the kernel may write back at any time
			var f *os.File
			var err error
			s.Do(func() { f, err = os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600) })
			check(t, err, f.Truncate(18), s.SyncDisk())
			page, err := unix.Mmap(int(f.Fd()), 0, 18, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			check(t, err)

			if mapped {
				copy(page, "synced, and synced")
				check(t, unix.Msync(page, unix.MS_SYNC))
				copy(page[12:], "cached")
			} else {
				_, err1 := f.WriteAt([]byte("synced, and synced"), 0)
				check(t, err1, f.Sync())
				_, err2 := f.WriteAt([]byte("cached"), 12)
				check(t, err2)
			}

			check(t, unix.Munmap(page), f.Close(), s.CutPower(), s.RestorePower())
			s.Do(func() { got, err = os.ReadFile(name) })
			if err != nil || !strings.HasPrefix(string(got), "synced, and ") {
				t.Fatalf("mapped=%t: synced data is now %q, %v", mapped, got, err)
			}

			s.Do(func() { err = os.Remove(name) })
			check(t, err)
		}

		if string(got) != "synced, and synced" {
			t.Errorf("mapped=%t: unsynced data has survived: %q", mapped, got)
		}
	}
}

func TestDiskIsReleased(t *testing.T) {
	t.Parallel()

	s, dir := sandboxWithDisk(t)
	backing := filepath.Join("/sys/block", filepath.Base(s.disk.device.Name()), "loop/backing_file")
	attached := func() bool {
		image, _ := os.ReadFile(backing)
		return strings.Contains(string(image), dir)
	}

	check(t, s.CutPower(), s.RestorePower())
	if left, _ := os.ReadDir(dir); len(left) > 0 || !attached() {
		t.Errorf("the host sees %v; attached: %t", left, attached())
	}
	if err := s.disk.withRoot(func(int) error { return nil }); err == nil {
		t.Error("a file system of the host was taken for the private one")
	}

	for s.Close(); attached(); { // the timeout of the test binary bounds it
		time.Sleep(time.Millisecond)
	}
}
