package store

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/vfs/vfstest"
)

// logged is a log that a test can read.
func logged() (*slog.Logger, *bytes.Buffer) {
	var b bytes.Buffer
	return slog.New(slog.NewTextHandler(&b, nil)), &b
}

// savedTailsOf returns the names in truncatedDir.
func savedTailsOf(t *testing.T, cfg Config) []string {
	t.Helper()
	var names []string
	for _, f := range files(t, filepath.Join(cfg.StorePathRootDir, truncatedDir)) {
		names = append(names, f.name)
	}
	return names
}

// TestTruncatedBytesAreSaved damages the log so that recovery truncates it, and checks that every removed byte is
// saved.
func TestTruncatedBytesAreSaved(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name     string
		damage   func(d *tail)
		lost     int
		readable int
		files    int // of the log, kept
	}{
		{"third last record not written", func(d *tail) { d.unwrite(tailMessages - 3) }, 3, 2, 1},
		{"record in the first file not written", func(d *tail) {
			d.remove("checkpoint")
			d.unwrite(2)
		}, tailMessages - 2, tailMessages - 3, 3},
		{"garbage after the end", func(d *tail) { d.log(d.end(), func(b []byte) { copy(b, "garbage, not a record") }) }, 0, 0, 1},
		{"half a record", func(d *tail) { d.log(d.last(1)+60, func(b []byte) { clear(b) }) }, 1, 0, 1},
		{"garbage far after the end", func(d *tail) { d.log(d.end()+700, func(b []byte) { b[0] = 1 }) }, 0, 0, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			d := damagedStore(t, true)
			d.uncoverLastFile()
			row.damage(d)
			before := d.logBytes()
			log, text := logged()
			s := open(t, d.cfg, Options{Log: log})
			s.checkMessages(tailMessages - row.lost)
			s.isZeroPastEnd()
			d.checkSavedTail(before, s.log.writeOffset.Load(), row.files)
			if want := fmt.Sprintf("readable=%d ", row.readable); !strings.Contains(text.String(), want) {
				t.Errorf("log has no %s: %s", want, text.String())
			}

			loud := strings.Contains(text.String(), "level=ERROR")
			equal(t, loud, row.readable > 0)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}

			have := savedTailsOf(t, d.cfg)
			open(t, d.cfg, Options{})
			equal(t, savedTailsOf(t, d.cfg), have) // nothing is left to cut
		})
	}
}

// unwrite zeroes record i, as if it had not reached the disk.
func (d *tail) unwrite(i int) {
	d.log(d.ends[i], func(b []byte) { clear(b[:d.ends[i+1]-d.ends[i]]) })
}

// logBytes is the log as one sequence of bytes.
func (d *tail) logBytes() []byte {
	var all []byte
	for _, f := range files(d.t, d.path("commitlog")) {
		all = append(all, f.data...)
	}
	return all
}

// checkSavedTail checks that the newest saved tail has all nonzero bytes after end.
func (d *tail) checkSavedTail(before []byte, end int64, want int) {
	d.t.Helper()
	got := bytes.Clone(before)
	n := 0
	clear(got[end:])

	for _, f := range files(d.t, d.path(truncatedDir)) {
		if !strings.Contains(f.name, "commitlog/") {
			continue
		}

		var base int64
		if _, err := fmt.Sscanf(filepath.Base(f.name), "%d", &base); err != nil {
			d.t.Fatal(err)
		}

		copy(got[base:], f.data)
		n++
	}

	equal(d.t, n, want)
	if !bytes.Equal(got, before) {
		d.t.Errorf("byte %d of the log was cut and is nowhere", firstDifference(got, before))
	}
}

// TestNoTailAfterCleanShutdown: an undamaged store saves no tail.
func TestNoTailAfterCleanShutdown(t *testing.T) {
	t.Parallel()
	for _, abort := range []bool{true, false} {
		d := damagedStore(t, abort)
		log, text := logged()
		open(t, d.cfg, Options{Log: log}).checkMessages(tailMessages)
		equal(t, exists(t, d.path(truncatedDir)), false)
		equal(t, strings.Contains(text.String(), "level=ERROR") || strings.Contains(text.String(), "level=WARN"), false)
	}
}

// TestTailCannotBeSaved: readable messages are not truncated unless they can be saved. Open fails and changes
// nothing.
func TestTailCannotBeSaved(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	d.uncoverLastFile()
	d.unwrite(tailMessages - 3)
	before := d.logBytes()

	full := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpWrite && strings.Contains(path, "/"+truncatedDir+"/") {
			return errors.New("no space")
		}
		return nil
	})

	_, err := tryOpen(t, d.cfg, Options{FS: full})
	if err == nil || !strings.Contains(err.Error(), "2 readable messages after it cannot be saved") ||
		!strings.Contains(err.Error(), "free some disk space") {
		t.Errorf("open says %v", err)
	}

	// The kill may have come between the creation of the spare segment and its extension, which Open completes.
	equal(t, bytes.Equal(bytes.TrimRight(d.logBytes(), "\x00"), bytes.TrimRight(before, "\x00")), true)
	open(t, d.cfg, Options{}).checkMessages(tailMessages - 3)
}

// TestMissingLogIsLogged: the queues and index of a missing log are moved, not deleted.
func TestMissingLogIsLogged(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, false)
	want := files(t, d.path("consumequeue"))
	if err := os.Rename(d.path("commitlog"), d.path("elsewhere")); err != nil {
		t.Fatal(err)
	}

	log, text := logged()
	s := open(t, d.cfg, Options{Log: log})
	s.checkMessages(0)
	if !strings.Contains(text.String(), "level=ERROR") || !strings.Contains(text.String(), "set storePathCommitLog") {
		t.Errorf("log: %s", text.String())
	}

	s.Close()
	cuts, err := os.ReadDir(d.path(truncatedDir))
	if err != nil || len(cuts) != 1 {
		t.Fatalf("cuts: %v, %v", cuts, err)
	}

	equal(t, len(files(t, filepath.Join(d.path(truncatedDir), cuts[0].Name(), "consumequeue"))), len(want))

	// With the log back, everything is there again.
	d.remove("commitlog")
	if err := os.Rename(d.path("elsewhere"), d.path("commitlog")); err != nil {
		t.Fatal(err)
	}

	open(t, d.cfg, Options{}).checkMessages(tailMessages)
}

// TestOldTailsAreDeleted: saved tails are limited in number and age, and the newest is exempt from the count.
func TestOldTailsAreDeleted(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, false)
	for i := range maxTruncatedDirs + 3 {
		dir := d.path(fmt.Sprintf("%s/202401%02dT000000.000Z-%s", truncatedDir, i+1, fileName(0)))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/README.txt", []byte("x"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	d.log(d.end(), func(b []byte) { copy(b, "garbage") })
	s := open(t, d.cfg, Options{FirstCleanDelay: time.Hour})
	cuts := s.savedTails()
	equal(t, len(cuts), maxTruncatedDirs)
	equal(t, strings.HasPrefix(filepath.Base(cuts[0].dir), time.Now().UTC().Format("2006")), true)
	s.cleaner.runOnce(t.Context())
	equal(t, len(s.savedTails()), 1)
}
