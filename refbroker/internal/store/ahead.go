package store

// SYNC_FLUSH flushes after every few records, and an fdatasync is two to four
// times as fast where it finds the file's blocks allocated and written before:
// it has no change of the file's own structure to make durable as well. So the
// writer of the log writes zeros a little ahead of the records. It is the only
// writer, which is why nothing can come between; and zeros are what a file of
// the log holds after its end anyway, so that neither readers nor recovery see
// a difference. Java has warmMapedFileEnable, which writes whole files ahead.
const (
	preallocPage     = 4096
	preallocChunk    = 1 << 20   // bytes written ahead at a time
	preallocLowWater = 256 << 10 // when fewer than these are left, the next chunk is written
	// preallocMaxDirty is the most bytes waiting for a flush with which writing ahead pays:
	// with more, the bytes cost more time than the blocks.
	preallocMaxDirty = 192 << 10
)

var zeros [preallocChunk]byte

const preallocFailed = "cannot write ahead in the commit log: flushes will take longer"

// preallocate makes sure that the blocks of f after end, the end of the log, have been
// written. Only the log's writer may call it. A failure harms no record; it is not
// tried again on this file.
func (l *commitLog) preallocate(f *segment, end int64) {
	if !l.preallocEnabled || end+preallocLowWater <= f.preallocatedTo || end-l.flushed.Load() > preallocMaxDirty {
		return
	}
	from := max(f.preallocatedTo, (end+preallocPage-1)/preallocPage*preallocPage)
	to := min(from+preallocChunk, f.end())
	if from >= to {
		return
	}
	f.preallocatedTo = to
	if _, err := f.file.WriteAt(zeros[:to-from], from-f.base); err != nil {
		f.preallocatedTo = f.end()
		l.logger.Warn(preallocFailed, "err", err)
	}
}
