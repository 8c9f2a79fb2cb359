package calibrate

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	appendSize = 1 << 20
	syncEvery  = time.Second
	syncSize   = 4 << 10
	syncFile   = 16 << 20 // size of the file that is repeatedly overwritten
	// At most 1/freeSpaceDivisor of the free space is used.
	freeSpaceDivisor = 4
)

func measureDisk(ctx context.Context, dir string, size effort, c *results.Calibration) (err error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return i18n.Errorf("reading the free space of %s: %w; pass an existing directory with --data", dir, err)
	}

	usable := int64(stat.Bavail) * int64(stat.Bsize) / freeSpaceDivisor //nolint:unconvert // the type of Bsize depends on the system
	if usable < 2*syncFile {
		return i18n.Errorf("the disk of %s has only %d MB free: free some space, or pass another directory with --data", dir,
			usable*freeSpaceDivisor>>20)
	}

	file, err := os.CreateTemp(dir, "calibrate-")
	if err != nil {
		return i18n.Errorf("%w; pass a writable directory with --data", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	if err := os.Remove(file.Name()); err != nil { // an unlinked file disappears even if this process is killed
		return err
	}
	if c.AppendBytesSec, err = measureAppends(ctx, file, size.append, min(size.bytes, usable)); err != nil {
		return err
	}
	return MeasureSyncs(ctx, file, syncSize, size.sync, c)
}

// measureAppends writes sequentially until a time or size limit, and returns the bytes per second that reached the
// disk.
func measureAppends(ctx context.Context, f *os.File, length time.Duration, maxBytes int64) (float64, error) {
	buf := randomBytes(appendSize)
	began := time.Now()
	synced := began
	var written int64

	for written+appendSize <= maxBytes && time.Since(began) < length && ctx.Err() == nil {
		if _, err := f.WriteAt(buf, written); err != nil {
			return 0, err
		}
		written += appendSize

		if time.Since(synced) >= syncEvery {
			if err := fdatasync(f); err != nil {
				return 0, err
			}
			synced = time.Now()
		}
	}

	if err := fdatasync(f); err != nil {
		return 0, err
	}
	if ctx.Err() != nil {
		return 0, interruptedError(ctx)
	}
	return float64(written) / time.Since(began).Seconds(), nil
}

// MeasureSyncs overwrites the first 16 MiB of a file in writes of size bytes, with a sync after each. It sets
// SyncsPerSec, SyncP50 and SyncP99 in c.
func MeasureSyncs(ctx context.Context, f *os.File, size int64, length time.Duration, c *results.Calibration) error {
	if err := preallocate(f); err != nil {
		return err
	}

	buf := randomBytes(size)
	hist := results.NewHistogram()
	began := time.Now()
	wrapAt := syncFile / size * size
	needsMore := func() bool { return hist.TotalCount() == 0 || time.Since(began) < length }

	for at := int64(0); needsMore() && ctx.Err() == nil; at = (at + size) % wrapAt {
		writeBegan := time.Now()
		buf[0]++
		if _, err := f.WriteAt(buf, at); err != nil {
			return err
		}
		if err := fdatasync(f); err != nil {
			return err
		}

		micros := time.Since(writeBegan).Microseconds()
		_ = hist.RecordValue(min(micros, hist.HighestTrackableValue())) // cannot fail: clamped to the range
	}

	took := time.Since(began)
	if ctx.Err() != nil {
		return interruptedError(ctx)
	}

	c.SyncsPerSec = float64(hist.TotalCount()) / took.Seconds()
	c.SyncP50 = results.ValueAtPercentile(hist, 50)
	c.SyncP99 = results.ValueAtPercentile(hist, 99)
	return nil
}

// randomBytes returns the data to write. It is random, because some disks and file systems compress.
func randomBytes(size int64) []byte {
	buf := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(buf) // never fails
	return buf
}

// preallocate writes the first blocks of the file once. Later syncs then have no
// metadata to write, because size and blocks do not change.
func preallocate(f *os.File) error {
	if _, err := f.WriteAt(make([]byte, syncFile), 0); err != nil {
		return err
	}
	return f.Sync()
}
