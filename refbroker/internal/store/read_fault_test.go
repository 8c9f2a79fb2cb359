package store

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// truncateFirstFile truncates the first segment, so that reading its mapping faults as on a failing disk.
func (s *testStore) truncateFirstFile(size int64) {
	s.t.Helper()
	path := filepath.Join(s.cfg.StorePathRootDir, "commitlog", fileName(0))
	if err := os.Truncate(path, size); err != nil {
		s.t.Fatal(err)
	}
}

// TestUnreadablePages: an unreadable page is an error for its reader only. The process survives, and no message
// is lost.
func TestUnreadablePages(t *testing.T) {
	t.Parallel()

	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: vfs.OS})
	var ms []*protocol.Message
	for range 20 {
		ms = append(ms, message("T", 0, strings.Repeat("x", 600), protocol.PropKeys, "k"))
	}

	s.put(ms...)
	s.awaitDispatch()
	last := ms[19]
	s.truncateFirstFile(8 << 10)
	var res GetResult
	defer res.Release()

	s.Get(GetQuery{Topic: "T", MaxMessages: 32}, &res)
	if res.Status != Found || res.Messages == 0 || res.Messages == 20 || res.Next != int64(res.Messages) {
		t.Errorf("get of what is partly readable: %v, %d messages, next %d", res.Status, res.Messages, res.Next)
	}

	s.Get(GetQuery{Topic: "T", Offset: 19, MaxMessages: 32}, &res)
	if res.Status != OffsetFoundNull || res.Next != 19 {
		t.Errorf("get of what is not readable: %v, next %d", res.Status, res.Next)
	}

	for _, phys := range []int64{last.PhysicalOffset, ms[18].PhysicalOffset} {
		err := s.Lookup(phys, func([]byte) error { return nil })
		if !errors.Is(err, vfs.ErrFault) || !strings.Contains(err.Error(), fileName(0)) {
			t.Errorf("lookup: %v", err)
		}
	}

	equal(t, s.StoreTimeAt("T", 0, 19), -1)
	s.QueryKeys("T", "k", 32, 0, 1<<60, func([]byte) {})
	s.truncateFirstFile(16 << 10)
	s.Get(GetQuery{Topic: "T", Offset: 0, MaxMessages: 1}, &res)
	equal(t, res.Status, Found)
}

// TestDispatchOfUnreadablePages: dispatch stalls at a file that has lost its end, until Repair has dealt with it.
func TestDispatchOfUnreadablePages(t *testing.T) {
	t.Parallel()

	s := open(t, smallConfig(storetest.TempDir(t)), Options{FS: vfs.OS})
	s.dispatcher.mu.lock()
	s.put(message("T", 0, strings.Repeat("x", 9000)))
	s.truncateFirstFile(0)
	s.dispatcher.mu.Unlock()

	select {
	case <-s.DamageFound():
	case <-time.After(time.Minute):
		t.Fatal("no damage is reported")
	}

	equal(t, s.MaxOffset("T", 0), 0)
	must(t, s.Repair(t.Context(), replicas()))
	s.awaitDispatch().put(message("T", 0, "next"))
	equal(t, s.awaitDispatch().bodies("T", 0, 1), []string{"next"})
	equal(t, s.Stats().LostMessages, 1)
}

// TestPrefetch: readers prefetch uncached pages before they touch them.
func TestPrefetch(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	s := openWithoutLoops(t, disk, cfg)
	s.put(message("T", 0, "x"))
	s.allDurable()
	must(t, s.Close())
	s = openWithoutLoops(t, disk, cfg)
	var res GetResult
	defer res.Release()

	for name, read := range map[string]func(){
		"Get":    func() { s.Get(GetQuery{Topic: "T", MaxMessages: 1}, &res) },
		"Lookup": func() { must(t, s.Lookup(0, func([]byte) error { return nil })) },
		"time":   func() { s.StoreTimeAt("T", 0, 0) },
	} {
		must(t, disk.Evict("/store/commitlog/"+fileName(0), 0, 50))
		read()
		if in, err := (*s.log.segments.Load())[0].mapping.Resident(0); !in || err != nil {
			t.Errorf("%s left it on the disk, %v", name, err)
		}
	}
}

// A record that this process has appended may have left the page cache too, once it is not among the newest.
func TestPrefetchOfAppendedRecord(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	cfg := smallConfig("/store")
	cfg.MappedFileSizeCommitLog = 16 << 20
	cfg.MaxMessageSize = 4 << 20
	s := openWithoutLoops(t, disk, cfg)
	s.hotBytes = 2 * residentTail
	s.put(message("T", 0, "x"))

	for body := strings.Repeat("x", 1<<20); s.log.writeOffset.Load() <= residentTail; {
		s.put(message("T", 1, body))
	}

	s.allDurable()
	must(t, disk.Evict("/store/commitlog/"+fileName(0), 0, 50))
	var res GetResult
	defer res.Release()

	s.Get(GetQuery{Topic: "T", MaxMessages: 1}, &res)
	if in := isResident((*s.log.segments.Load())[0], 0); !in || res.Messages != 1 {
		t.Errorf("got %d messages; prefetched: %t", res.Messages, in)
	}
}

// cuttingFS truncates segments once they are mapped.
type cuttingFS struct{ vfs.FS }

func (c cuttingFS) Create(path string) (vfs.File, error) {
	f, err := c.FS.Create(path)
	if err == nil && onLog(path) {
		f = cuttingFile{f}
	}
	return f, err
}

type cuttingFile struct{ vfs.File }

func (c cuttingFile) Map(n int64) (vfs.Mapping, error) {
	m, err := c.File.Map(n)
	if err == nil {
		err = c.Truncate(100)
	}
	return m, err
}

// TestRecoveryOfUnreadablePages: the store does not open, and says why.
func TestRecoveryOfUnreadablePages(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{true, false} {
		d := damagedStore(t, killed)
		_, err := tryOpen(t, d.cfg, Options{FS: cuttingFS{vfs.OS}})
		if !errors.Is(err, vfs.ErrFault) || !strings.Contains(err.Error(), "commitlog") {
			t.Errorf("killed %v: open says %v", killed, err)
		}
	}
}
