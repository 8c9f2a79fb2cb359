package compact

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// TestSizes has the lengths that a Java broker gave its files.
func TestSizes(t *testing.T) {
	t.Parallel()

	for _, row := range [][4]int64{ // settings, lengths
		{100 << 20, 10 << 20, 104857460, 10485746},
		{131072, 4600, 128800, 4600},
		{10240, 1024, 10120, 1012},
		{46000, 4600, 50600, 4600}, // a whole number gets one more
		{1000, 4600, 23000, 4600},
	} {
		if records, units := Sizes(row[0], row[1]); records != row[2] || units != row[3] {
			t.Errorf("%v: files of %d and %d bytes", row, records, units)
		}
	}
}

// small has files that some ten messages fill.
func small(fsys vfs.FS) Dirs {
	f := Dirs{FS: fsys, Records: "/log/T/0", Units: "/units/T/0"}
	f.RecordsSize, f.UnitsSize = Sizes(0, 12*unitSize)
	return f
}

// open opens the log on a disk.
func open(t *testing.T, fsys vfs.FS) *Log {
	t.Helper()
	l, err := Open(small(fsys), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

var host = netip.MustParseAddrPort("127.0.0.1:10911")

// keyOf has message i change one of five keys, now and then a sixth.
func keyOf(i int) string {
	if i%31 == 0 {
		return "rare"
	}
	return fmt.Sprint("key ", i*i%5)
}

// bodyOf has every ninth message delete its key.
func bodyOf(i int) string {
	if i%9 == 8 {
		return ""
	}
	return fmt.Sprint("body ", i, strings.Repeat(".", i*13%90))
}

// record is message i of the queue, as the commit log has it.
func record(i int) []byte {
	p := protocol.AppendProperty(nil, protocol.PropKeys, keyOf(i))
	p = protocol.AppendProperty(p, protocol.PropTags, "tag")
	b := protocol.AppendMessage(nil, &protocol.Message{
		Topic: "T", Body: []byte(bodyOf(i)), Properties: string(p), BornTimestamp: 1, BornHost: host, StoreHost: host,
	})
	protocol.PatchMessage(b, int64(i), int64(1000*i), int64(1_700_000_000_000+i))
	return b
}

// values is what a consumer has that keeps the last body of each key.
type values map[string]string

func (v values) apply(key, body string) {
	if body == "" {
		delete(v, key)
		return
	}
	v[key] = body
}

// expected are the values after the first n messages.
func expected(n int64) values {
	v := values{}
	for i := range int(n) {
		v.apply(keyOf(i), bodyOf(i))
	}
	return v
}

// replay reads a log from the beginning, and checks each message on the way.
func replay(l *Log) (values, int, error) {
	v := values{}
	count := 0
	before := int64(-1)
	for at := int64(0); at < l.Next(); {
		records, next, err := l.Read(at, 4, 500)
		if err != nil || next <= at {
			return v, count, fmt.Errorf("read at %d goes on at %d: %w", at, next, err)
		}

		for _, r := range records {
			i := int(r.QueueOffset)
			if r.QueueOffset <= before || string(r.Body) != bodyOf(i) {
				return v, count, fmt.Errorf("message %d after %d is %q", i, before, r.Body)
			}
			before = r.QueueOffset
			v.apply(keyOf(i), string(r.Body))
			count++
		}

		at = next
	}

	return v, count, nil
}

// holds checks that a log has the values of the messages that it took.
func holds(t *testing.T, l *Log) (count int) {
	t.Helper()

	got, count, err := replay(l)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(expected(l.Next()), got); d != "" {
		t.Fatalf("after %d messages, -want +got:\n%s", l.Next(), d)
	}

	return count
}

// fill adds messages up to n, and flushes them.
func fill(l *Log, n int) error {
	for i := int(l.Next()); i < n; i++ {
		if err := l.Add(record(i)); err != nil {
			return err
		}
	}
	return l.Flush()
}

func TestCompact(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	l := open(t, disk)
	done := int64(-1)
	for n := 10; n < 400; n += 37 {
		if err := fill(l, n); err != nil {
			t.Fatal(err)
		}

		before := holds(t, l)
		now, err := l.Compact(context.Background(), done)
		if err != nil || now < done {
			t.Fatal(now, err)
		}

		done = now
		if after := holds(t, l); n > 100 && (after >= before || after > 40) {
			t.Errorf("%d of %d messages are left, of %d", after, before, n)
		}
		if n%2 == 0 {
			l = open(t, disk)
			holds(t, l)
		}
	}

	if again, err := l.Compact(context.Background(), done); again != done || err != nil {
		t.Errorf("with nothing new: %d after %d, %v", again, done, err)
	}

	records, _, err := l.Read(0, 1, 1)
	if err != nil || len(records) != 1 || records[0].QueueOffset != l.First() {
		t.Fatalf("%d messages from the first one, %d, on: %v", len(records), l.First(), err)
	}

	want := record(int(l.First()))
	protocol.PatchMessage(want, l.First(), 0, records[0].StoreTimestamp) // it is the first one in the file
	if !bytes.Equal(records[0].Bytes, want) || records[0].Tags != protocol.TagsCode("tag") {
		t.Errorf("the record of %d, tag %d, is %x, want %x", l.First(), records[0].Tags, records[0].Bytes, want)
	}
}

// TestAllDeleted: the first file is never left empty.
func TestAllDeleted(t *testing.T) {
	t.Parallel()

	l := open(t, vfstest.NewDisk(1, 0))
	for i := range 30 {
		b := protocol.AppendMessage(nil, &protocol.Message{Topic: "T", Properties: "KEYS\x01k\x02", BornHost: host, StoreHost: host})
		protocol.PatchMessage(b, int64(i), 0, 1)
		if err := l.Add(b); err != nil {
			t.Fatal(err)
		}
	}

	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Compact(context.Background(), -1); err != nil {
		t.Fatal(err)
	}

	records, _, err := l.Read(0, 100, 1<<20)
	if err != nil || len(records) != 1 || records[0].QueueOffset == 0 {
		t.Errorf("%d messages in the first file, %v", len(records), err)
	}
}

// TestCompactAfterTruncate: a position from before a truncation does not resurrect a deleted key.
func TestCompactAfterTruncate(t *testing.T) {
	t.Parallel()

	l := open(t, vfstest.NewDisk(1, 0))
	if err := fill(l, 75); err != nil {
		t.Fatal(err)
	}

	done, err := l.Compact(context.Background(), -1)
	if done < 62 || done >= 93 { // where "rare" is deleted, and set again
		t.Fatalf("compacted up to %d", done)
	}
	if err := errors.Join(err, l.Truncate(0), fill(l, 90)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Compact(context.Background(), done); err != nil {
		t.Fatal(err)
	}

	holds(t, l)
}

// TestCompactOnFullDisk: a compaction that runs out of space frees what it has written.
func TestCompactOnFullDisk(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	l := open(t, disk)
	if err := fill(l, 60); err != nil {
		t.Fatal(err)
	}

	used := disk.Used()
	disk.SetSpace(used + 4096)
	if _, err := l.Compact(context.Background(), -1); !errors.Is(err, syscall.ENOSPC) || disk.Used() != used {
		t.Errorf("%d bytes are used after %d: %v", disk.Used(), used, err)
	}

	holds(t, l)
}

// stride is the step of a sweep. It is larger with -short, as under the race detector, which is slow and gains
// nothing from one goroutine.
func stride() int {
	if testing.Short() {
		return 25
	}
	return 1
}

// TestCrashAtEveryOperation crashes the same run at its k-th disk operation, for every k. Flushed messages
// survive with their values.
func TestCrashAtEveryOperation(t *testing.T) {
	t.Parallel()

	for name, end := range map[string]func(*vfstest.Disk){
		"killed": (*vfstest.Disk).Kill, "power cut": (*vfstest.Disk).Crash, "only what was synced": (*vfstest.Disk).CrashHard,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			for k := int64(0); ; k += int64(stride()) {
				disk := vfstest.NewDisk(uint64(k), 0.3)
				disk.DieAfter(k)
				flushed := runUntilCrash(disk)
				ended := !disk.Down()
				end(disk)
				l := open(t, disk)
				if l.Next() < flushed {
					t.Fatalf("operation %d: %d messages are left, and %d were durable", k, l.Next(), flushed)
				}

				holds(t, l)
				if err := fill(l, 90); err != nil {
					t.Fatal(err)
				}
				if _, err := l.Compact(context.Background(), -1); err != nil {
					t.Fatal(err)
				}

				holds(t, l)
				if ended {
					t.Logf("%d operations", k)
					return
				}
			}
		})
	}
}

// runUntilCrash adds messages, compacts twice, and opens the log again, until the disk goes down. It
// returns how many messages were durable.
func runUntilCrash(disk *vfstest.Disk) (flushed int64) {
	l, err := Open(small(disk), slog.New(slog.DiscardHandler))
	done := int64(-1)
	for n := 5; err == nil && n <= 60; n += 5 {
		if err = fill(l, n); err != nil {
			break
		}

		flushed = l.Next()

		if n%25 == 0 {
			if done, err = l.Compact(context.Background(), done); err == nil {
				l, err = Open(small(disk), slog.New(slog.DiscardHandler))
			}
		}
	}

	return flushed
}

func TestTruncate(t *testing.T) {
	t.Parallel()

	for _, at := range []int{0, 1, 11, 12, 29, 30, 31} {
		disk := vfstest.NewDisk(1, 0)
		l := open(t, disk)
		if err := errors.Join(fill(l, 30), l.Truncate(int64(at))); err != nil {
			t.Fatal(err)
		}

		for _, l := range []*Log{l, open(t, disk)} {
			if want := int64(min(at, 30)); l.Next() != want || holds(t, l) != int(want) {
				t.Errorf("cut at %d: goes on at %d", at, l.Next())
			}
		}

		if err := fill(l, 40); err != nil {
			t.Fatal(err)
		}

		holds(t, l)
	}
}

// TestDamagedUnits: records whose units are damaged get them back.
func TestDamagedUnits(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	if err := fill(open(t, disk), 8); err != nil {
		t.Fatal(err)
	}

	file, err := disk.Open("/units/T/0/00000000000000000000")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteAt([]byte{0xFF}, 3*unitSize); err != nil {
		t.Fatal(err)
	}
	if l := open(t, disk); l.Next() != 8 || holds(t, l) != 8 {
		t.Errorf("only %d messages are left", l.Next())
	}
}

// TestInvalidDirectories: invalid files give a one-sentence error, and nothing is removed.
func TestInvalidDirectories(t *testing.T) {
	t.Parallel()

	const first = "/00000000000000000000"
	for _, row := range []struct {
		name string
		do   func(d *vfstest.Disk) error
		want string
	}{
		{"no records", func(d *vfstest.Disk) error { return d.Rename("/log/T/0", "/log/T/moved") }, "has no readable message"},
		{"another name", func(d *vfstest.Disk) error {
			_, err := d.Create("/log/T/0/notes")
			return err
		}, "does not belong here"},
		{"another size", func(d *vfstest.Disk) error {
			f, err := d.Open("/units/T/0" + first)
			return errors.Join(err, f.Truncate(100))
		}, "compactionCqMappedFileSize requires 552"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			disk := vfstest.NewDisk(1, 0)
			if err := errors.Join(fill(open(t, disk), 40), row.do(disk)); err != nil {
				t.Fatal(err)
			}

			before := disk.Files()
			_, err := Open(small(disk), slog.New(slog.DiscardHandler))
			if !errors.Is(err, ErrFiles) || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%v", err)
			}
			if !maps.EqualFunc(before, disk.Files(), func(a, b []byte) bool { return string(a) == string(b) }) {
				t.Error("files have changed")
			}
		})
	}
}

// TestReadWhileCompacting is for the race detector.
func TestReadWhileCompacting(t *testing.T) {
	t.Parallel()

	l := open(t, vfstest.NewDisk(1, 0))
	stop := make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		for {
			select {
			case <-stop:
				ended <- nil
				return
			default:
			}

			if _, _, err := replay(l); err != nil {
				ended <- err
				return
			}
		}
	}()

	done := int64(-1)
	for n := 20; n < 300; n += 20 {
		err := fill(l, n)
		if err == nil {
			done, err = l.Compact(context.Background(), done)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	close(stop)
	if err := <-ended; err != nil {
		t.Error(err)
	}

	l.Close()
	if err := l.Add(record(300)); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// TestNextWhileFilesAreReplaced: Next does not block during a switch, so readers of newer messages do not wait.
func TestNextWhileFilesAreReplaced(t *testing.T) {
	t.Parallel()

	var l *Log
	removed := 0
	l = open(t, vfstest.Inject(vfstest.NewDisk(1, 0), func(op vfstest.Op, _ string) error {
		if op != vfstest.OpRemove {
			return nil
		}

		removed++
		known := make(chan int64)
		go func() { known <- l.Next() - l.First() }()

		select {
		case <-known:
			return nil
		case <-time.After(time.Minute):
			return errors.New("nobody knows where the log ends")
		}
	}))
	if err := fill(l, 60); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Compact(context.Background(), -1); err != nil || removed == 0 {
		t.Errorf("after %d removals: %v", removed, err)
	}
}
