package vfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func create(t *testing.T, fsys FS, path string) File {
	t.Helper()
	f, err := fsys.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestMappingSeesWrites(t *testing.T) {
	t.Parallel()

	f := create(t, OS, filepath.Join(t.TempDir(), "f"))
	if err := f.Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}

	m, err := f.Map(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Unmap()

	for _, off := range []int64{0, 4090, 1<<20 - 5} {
		if _, err := f.WriteAt([]byte("hello"), off); err != nil {
			t.Fatal(err)
		}
		if got := m.Bytes()[off : off+5]; string(got) != "hello" {
			t.Errorf("mapping has %q at %d", got, off)
		}

		m.Load(off, 5)
		if in, err := m.Resident(off); !errors.Is(err, errors.ErrUnsupported) && (!in || err != nil) {
			t.Errorf("what was just read at %d is said not to be in memory: %v, %v", off, in, err)
		}
	}

	if err := f.PunchHole(4000, 1000); err != nil {
		t.Fatal(err)
	}
	if got := m.Bytes()[3995:5005]; !bytes.Equal(got, make([]byte, len(got))) {
		t.Error("hole does not read as zeros")
	}
	if n, _ := f.Size(); n != 1<<20 {
		t.Errorf("size is %d after punching", n)
	}
}

func TestDropCache(t *testing.T) {
	t.Parallel()

	f := create(t, OS, filepath.Join(t.TempDir(), "f"))
	if _, err := f.WriteAt([]byte("data"), 0); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.DropCache()); err != nil {
		t.Fatal(err)
	}
	if b, err := ReadFile(OS, f.(*osFile).Name()); err != nil || string(b) != "data" {
		t.Errorf("file has %q, %v", b, err)
	}
}

func TestFallbackOfPunchHole(t *testing.T) {
	t.Parallel()

	f := create(t, OS, filepath.Join(t.TempDir(), "f")).(*osFile)
	want := bytes.Repeat([]byte{1}, 3<<20)
	if _, err := f.WriteAt(want, 0); err != nil {
		t.Fatal(err)
	}
	if err := f.writeZeros(100, 2<<20+7); err != nil {
		t.Fatal(err)
	}

	clear(want[100 : 100+2<<20+7])
	got, err := ReadFile(OS, f.Name())
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("zeros are in the wrong place, err %v", err)
	}
}

// TestHolesStay: the fallback for PunchHole allocates no space for existing holes.
func TestHolesStay(t *testing.T) {
	t.Parallel()

	f := create(t, OS, filepath.Join(t.TempDir(), "f")).(*osFile)
	const size = 16 << 20
	if err := errors.Join(f.Truncate(size), f.writeZeros(100, size-100), f.Sync()); err != nil {
		t.Fatal(err)
	}

	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if used := info.Sys().(*syscall.Stat_t).Blocks * 512; info.Size() != size || used > size/2 {
		t.Errorf("a file of %d bytes, all zero, takes %d", info.Size(), used)
	}
}

// TestLockOfOldSystems: a lock that belongs to the process keeps others out, too.
func TestLockOfOldSystems(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "lock")
	first := create(t, OS, path).(*osFile)
	second := create(t, OS, path)
	if err := first.setLock(unix.F_SETLK, unix.F_WRLCK); err != nil {
		t.Fatal(err)
	}
	if err := second.Lock(); !errors.Is(err, ErrLocked) {
		t.Errorf("second lock: %v", err)
	}
}

func TestLockExcludes(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "lock")
	first := create(t, OS, path)
	second := create(t, OS, path)
	if err := first.Lock(); err != nil {
		t.Fatal(err)
	}
	if err := second.Lock(); !errors.Is(err, ErrLocked) {
		t.Fatalf("second lock: %v", err)
	}

	// Java takes a traditional record lock, which has to see ours.
	lock := syscall.Flock_t{Type: syscall.F_WRLCK, Start: 0, Len: 1}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if err := syscall.FcntlFlock(file.Fd(), syscall.F_SETLK, &lock); err != syscall.EAGAIN && err != syscall.EACCES {
		t.Fatalf("record lock as Java takes it: %v", err)
	}

	copied, err := unix.Dup(int(first.(*osFile).Fd())) // as in a forked child
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(copied)

	first.Close()
	if err := second.Lock(); err != nil {
		t.Fatalf("lock after the first file was closed: %v", err)
	}
}

func TestRemoveAll(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	deep := filepath.Join(dir, "a", "b", "c")
	if err := OS.MkdirAll(deep); err != nil {
		t.Fatal(err)
	}

	create(t, OS, filepath.Join(deep, "f"))
	if err := RemoveAll(OS, filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	if _, err := OS.Stat(filepath.Join(dir, "a")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("still there: %v", err)
	}
	if err := RemoveAll(OS, filepath.Join(dir, "a")); err != nil {
		t.Errorf("removing what is gone: %v", err)
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	u, err := OS.Usage(t.TempDir())
	if err != nil || u.Total <= 0 || u.Used <= 0 || u.Available < 0 || u.Used+u.Available > u.Total {
		t.Errorf("usage %+v, %v", u, err)
	}
	if _, err := OS.Usage("/no/such/dir"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing directory: %v", err)
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestNextData(t *testing.T) {
	t.Parallel()

	f := create(t, OS, filepath.Join(t.TempDir(), "f"))
	const size = 8 << 20
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	if got := NextData(f, 0, size); got != size && got != 0 {
		t.Errorf("empty file has data at %d", got)
	}
	if _, err := f.WriteAt([]byte("x"), 5<<20); err != nil {
		t.Fatal(err)
	}

	for _, off := range []int64{0, 1 << 20, 5 << 20} {
		if got := NextData(f, off, size); got > 5<<20 || got < off {
			t.Errorf("data after %d is at %d, written was %d", off, got, 5<<20)
		}
	}

	if got := NextData(struct{ File }{f}, 77, size); got != 77 {
		t.Errorf("a file that cannot tell has data at %d", got)
	}
}
