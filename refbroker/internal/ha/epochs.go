package ha

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rmqbench/refbroker/internal/vfs"
)

// epochCache holds the epochs of the masters that wrote the log, oldest first (Java: EpochFileCache). Its file
// has a line with their count, a line with the 31-bit CRC-32 of the rest, and a line "epoch-start" for each. Its
// .bak has the same content (Java's has the previous one), and either file is restored from the other.
//
// Unlike Java, it also stores an epoch that starts at the same offset as the previous one. Otherwise a former
// master with unreplicated records in the earlier epoch could not tell that its log diverges there.
type epochCache struct {
	fs   vfs.FS
	path string

	mu  sync.Mutex
	all []Epoch // without their ends
}

func openEpochs(fsys vfs.FS, path string) (*epochCache, error) {
	e := &epochCache{fs: fsys, path: path}
	all, err := readEpochs(fsys, path)

	var backupErr error
	if err != nil || len(all) == 0 {
		all, backupErr = readEpochs(fsys, path+".bak")
	}
	if backupErr != nil {
		if vfs.FinishFirstWrite(fsys, path) {
			return openEpochs(fsys, path)
		}
		return nil, vfs.Repairablef("read epochs: %w; if the log belongs to this broker, move both files away; "+
			"its epochs are then no longer compared with the master's", errors.Join(err, backupErr))
	}
	if err != nil && len(all) == 0 {
		return nil, vfs.Repairablef("read epochs: %w; move the file away; "+
			"the log's epochs are then no longer compared with the master's", err)
	}

	e.all = all
	if len(all) > 0 {
		_ = e.write(all) // a full disk must not prevent the start, and the next change writes both files
	}
	return e, nil
}

// write makes all the durable content of the file and its .bak, unless both have this content. If all is empty, it removes both,
// because Java has no file without epochs.
func (e *epochCache) write(all []Epoch) error {
	text := formatEpochs(all)
	for _, path := range []string{e.path + ".bak", e.path} {
		if len(all) == 0 {
			if err := vfs.IgnoreNotExist(e.fs.Remove(path)); err != nil {
				return err
			}
		} else if old, _ := vfs.ReadFile(e.fs, path); !bytes.Equal(old, text) {
			return vfs.WriteWithBackup(e.fs, e.path, text)
		}
	}

	return e.fs.SyncDir(filepath.Dir(e.path))
}

func readEpochs(fsys vfs.FS, path string) ([]Epoch, error) {
	b, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return nil, vfs.IgnoreNotExist(err)
	}

	all, err := parseEpochs(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return all, nil
}

func parseEpochs(b []byte) ([]Epoch, error) {
	count, rest, _ := bytes.Cut(b, []byte("\n"))
	sum, rest, _ := bytes.Cut(rest, []byte("\n"))
	n, err := strconv.Atoi(string(bytes.TrimSpace(count)))
	if err != nil {
		return nil, fmt.Errorf("line 1 is not a number of epochs: %q", clip(count))
	}

	want, err := strconv.ParseUint(string(bytes.TrimSpace(sum)), 10, 32)
	if err != nil {
		return nil, fmt.Errorf("line 2 is not a checksum: %q", clip(sum))
	}
	if got := checksum(rest); want != 0 && uint32(want) != got {
		return nil, fmt.Errorf("its checksum is %d, and line 2 says %d", got, want)
	}

	var all []Epoch
	for line := range strings.Lines(string(rest)) {
		epoch, start, _ := strings.Cut(strings.TrimSpace(line), "-")
		e, err := strconv.ParseInt(epoch, 10, 32)
		s, err2 := strconv.ParseInt(start, 10, 64)
		if err != nil || err2 != nil {
			return nil, fmt.Errorf("line %d is not an epoch and an offset: %q", len(all)+3, clip([]byte(line)))
		}
		all = append(all, Epoch{Epoch: int32(e), Start: s})
	}

	if len(all) != n {
		return nil, fmt.Errorf("it has %d epochs, and line 1 says %d", len(all), n)
	}
	return all, nil
}

func clip(b []byte) []byte { return b[:min(len(b), 40)] }

func checksum(b []byte) uint32 { return crc32.ChecksumIEEE(b) & math.MaxInt32 }

func formatEpochs(all []Epoch) []byte {
	var lines []byte
	for _, e := range all {
		lines = fmt.Appendf(lines, "%d-%d\n", e.Epoch, e.Start)
	}
	return fmt.Appendf(nil, "%d\n%d\n%s", len(all), checksum(lines), lines)
}

// list returns the epochs with their ends. end is the end of the log.
func (e *epochCache) list(end int64) []Epoch {
	e.mu.Lock()
	defer e.mu.Unlock()
	return withEnds(e.all, end)
}

func withEnds(all []Epoch, end int64) []Epoch {
	all = slices.Clone(all)
	for i := range all {
		all[i].End = max(end, all[i].Start)
		if i+1 < len(all) {
			all[i].End = all[i+1].Start
		}
	}
	return all
}

// last returns the newest epoch. Its number is -1 if there is none.
func (e *epochCache) last() Epoch {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.all) == 0 {
		return Epoch{Epoch: -1}
	}
	return e.all[len(e.all)-1]
}

// set replaces the epochs in memory and on disk.
func (e *epochCache) set(all []Epoch) error {
	if slices.Equal(all, e.all) {
		return nil
	}
	if err := e.write(all); err != nil {
		return fmt.Errorf("write epochs: %w", err)
	}
	e.all = all
	return nil
}

// begin starts a master's epoch at the end of its log, which spans begin to end. An existing epoch continues.
// Java restarts it instead, which makes all slaves truncate to its start; see Node.handshakeResponse.
func (e *epochCache) begin(epoch int32, begin, end int64) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	all := slices.Clone(e.all)
	if n := len(all); n > 0 && all[n-1].Epoch == epoch {
		return nil
	}
	if len(all) == 0 {
		end = begin // a log without epochs was all written by this master
	}

	return e.set(append(all, Epoch{Epoch: epoch, Start: end}))
}

// appendFromMaster stores the epoch of the next replicated bytes, and any of the master's earlier epochs that
// are missing.
func (e *epochCache) appendFromMaster(masters []Epoch, next Epoch) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	all := slices.Clone(e.all)
	add := func(m Epoch) {
		if m.Epoch <= next.Epoch && m.canFollow(all) {
			all = append(all, Epoch{Epoch: m.Epoch, Start: m.Start})
		}
	}

	for _, m := range masters {
		add(m)
	}

	add(next)
	return e.set(all)
}

// canFollow reports whether e can be appended to a list of epochs. It may start where the last one does, because an epoch can be
// without records.
func (e Epoch) canFollow(epochs []Epoch) bool {
	if len(epochs) == 0 {
		return true
	}

	last := epochs[len(epochs)-1]
	return e.Epoch > last.Epoch && e.Start >= last.Start
}

// adopt gives an empty log the master's epochs that start at or before its end. If the slave is elected before it has
// a record, the former master still finds a common epoch, and so where to truncate.
func (e *epochCache) adopt(masters []Epoch, end int64) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	var all []Epoch
	for _, m := range masters {
		if m.Start <= end {
			all = append(all, Epoch{Epoch: m.Epoch, Start: m.Start})
		}
	}

	return e.set(all)
}

// truncateSuffix removes the epochs that start at or after from.
func (e *epochCache) truncateSuffix(from int64) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.set(slices.DeleteFunc(slices.Clone(e.all), func(m Epoch) bool { return m.Start >= from }))
}

// truncatePrefix removes the epochs that end before begin, the new start of the log.
func (e *epochCache) truncatePrefix(begin int64) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := e.all
	for len(all) > 1 && all[1].Start < begin {
		all = all[1:]
	}
	return e.set(all)
}

// at returns the epoch of the byte at an offset. Its End is where the next one begins.
// Bytes before the first epoch count as part of it.
func (e *epochCache) at(offset int64) (Epoch, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	i := len(e.all) - 1
	for i > 0 && e.all[i].Start > offset {
		i--
	}

	if i < 0 {
		return Epoch{}, false
	}

	found := e.all[i]
	found.End = math.MaxInt64
	if i+1 < len(e.all) {
		found.End = e.all[i+1].Start
	}

	return found, true
}

// findConsistentPoint returns the offset up to which a slave's and a master's log are equal. Both lists must
// have their ends set. ok is false if they share no epoch.
func findConsistentPoint(slave, master []Epoch) (end int64, ok bool) {
	for i := len(slave) - 1; i >= 0; i-- {
		for _, m := range master {
			if m.Epoch == slave[i].Epoch && m.Start == slave[i].Start {
				return min(m.End, slave[i].End), true
			}
		}
	}
	return 0, false
}
