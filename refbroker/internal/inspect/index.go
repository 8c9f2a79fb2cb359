package inspect

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

const (
	indexHeader = 40
	indexUnit   = 20
)

// IndexFile is the header of an index file.
type IndexFile struct {
	Path      string `json:"file"`
	BeginTime int64  `json:"beginTimestamp"`
	EndTime   int64  `json:"endTimestamp"`
	BeginPhys int64  `json:"beginPhysicalOffset"`
	EndPhys   int64  `json:"endPhysicalOffset"`
	SlotCount int32  `json:"hashSlotCount"` // slots in use
	Count     int32  `json:"indexCount"`    // number of the next entry

	slots  int64 // in the file
	limit  int64 // of Count
	length int64 // of the file, in bytes
	data   reader
}

// Entry is an entry of an index file.
type Entry struct {
	Number  int32 `json:"number"`
	Hash    int32 `json:"keyHash"`
	Phys    int64 `json:"physicalOffset"`
	Seconds int32 `json:"seconds"` // since the file's begin timestamp
	Prev    int32 `json:"previous"`
}

// eachIndex calls fn with each index file, oldest first.
func (f *Directory) eachIndex(fn func(x *IndexFile, last bool) error) error {
	entries, err := vfs.ListDir(vfs.OS, f.path("index"))
	if err != nil {
		return err
	}

	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		_, err := strconv.ParseInt(e.Name(), 10, 64)
		return err != nil || e.IsDir()
	})
	for i, e := range entries {
		x, err := f.openIndex(f.path("index", e.Name()))
		if err == nil {
			err = fn(x, i == len(entries)-1)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

func (f *Directory) openIndex(path string) (*IndexFile, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}

	x := &IndexFile{Path: path, length: info.Size(), slots: int64(f.cfg.MaxHashSlotNum), limit: int64(f.cfg.MaxIndexNum)}
	x.data = reader{seqFile: seqFile{path: path}, size: x.entryOffset(x.limit), ahead: 4096 * indexUnit}
	b, err := x.data.peek(0, indexHeader)
	if err != nil {
		return nil, err
	}

	x.BeginTime = int64(be.Uint64(b))
	x.EndTime = int64(be.Uint64(b[8:]))
	x.BeginPhys = int64(be.Uint64(b[16:]))
	x.EndPhys = int64(be.Uint64(b[24:]))
	x.SlotCount = int32(be.Uint32(b[32:]))
	x.Count = int32(be.Uint32(b[36:]))
	return x, nil
}

// checkLength returns an error unless the file has the length that the settings imply.
func (x *IndexFile) checkLength() error {
	if x.length == x.data.size {
		return nil
	}
	return fmt.Errorf("has %d bytes, but maxHashSlotNum=%d and maxIndexNum=%d require %d: "+
		"pass the broker's config file with -c if it sets them", x.length, x.slots, x.limit, x.data.size)
}

// entry returns entry n, which must be below x.limit.
func (x *IndexFile) entry(n int64) (Entry, error) {
	b, err := x.data.peek(x.entryOffset(n), indexUnit)
	if err != nil {
		return Entry{}, err
	}
	return Entry{int32(n), int32(be.Uint32(b)), int64(be.Uint64(b[4:])), int32(be.Uint32(b[12:])), int32(be.Uint32(b[16:]))}, nil
}

// indexCheck walks the index entries in step with the log; both have the same order.
type indexCheck struct {
	files       []*IndexFile
	file        int   // of the next entry
	next        int64 // its number
	begin       int64 // physical range that the index should cover
	end         int64
	missing     int64 // keys in that range without an entry
	lossFrom    int64
	entryHashes []int32        // of the current record's entries
	matched     map[int32]bool // hashes that a key of the current record has matched
}

func (v *verifier) loadIndex() error {
	v.index = &indexCheck{next: 1, begin: -1, matched: map[int32]bool{}}
	return v.f.eachIndex(v.loadIndexFile)
}

// loadIndexFile checks a file's size, header and chains, and adds it to v.index if it is usable.
func (v *verifier) loadIndexFile(x *IndexFile, last bool) error {
	switch wrongLength := x.checkLength(); {
	case x.length == 0 && last:
		v.addFinding(Warning, x.Path, -1, "it is empty: the broker stopped right after creating it, "+
			"and the next start will size it")
	case wrongLength != nil:
		v.addFinding(Error, x.Path, -1, "it %v", wrongLength)
	case x.Count < 0 || int64(x.Count) > x.limit || x.EndTime < x.BeginTime || x.EndPhys < x.BeginPhys:
		v.addFinding(v.crashLevel(), x.Path, 0, "its header (count %d, times %d to %d, offsets %d to %d) is invalid: "+
			"delete the file while the broker is stopped, and refbroker rebuilds it from the commit log",
			x.Count, x.BeginTime, x.EndTime, x.BeginPhys, x.EndPhys)
	default:
		v.index.files = append(v.index.files, x)
		v.index.begin = v.index.files[0].BeginPhys
		v.index.end = x.EndPhys
		return v.checkChains(x, last)
	}

	return nil
}

// checkChains replays a file's entries and then compares the slots.
func (v *verifier) checkChains(x *IndexFile, last bool) error {
	heads := make([]int32, x.slots)
	for n := int64(1); n < int64(x.Count); n++ {
		e, err := x.entry(n)
		if err != nil {
			return err
		}
		if e.Hash < 0 {
			v.addFinding(v.crashLevel(), x.Path, x.entryOffset(n), "entry %d has the negative key hash %d", n, e.Hash)
			continue
		}

		slot := int64(e.Hash) % x.slots
		if e.Prev != heads[slot] {
			v.addFinding(v.crashLevel(), x.Path, x.entryOffset(n),
				"entry %d links to entry %d, but its predecessor in the slot is %d: queries miss keys", n, e.Prev, heads[slot])
		}

		heads[slot] = int32(n)
	}

	if last && v.f.Crashed {
		return nil // the slots of the open file are written when it is closed
	}
	return v.checkSlots(x, heads)
}

func (x *IndexFile) entryOffset(n int64) int64 { return indexHeader + 4*x.slots + n*indexUnit }

func (v *verifier) checkSlots(x *IndexFile, heads []int32) error {
	for slot, newest := range heads {
		at := indexHeader + 4*int64(slot)
		b, err := x.data.peek(at, 4)
		if err != nil {
			return err
		}

		n := int32(be.Uint32(b))
		if n < 0 || n > x.Count {
			n = 0
		}
		if n != newest {
			v.addFinding(Error, x.Path, at, "slot %d links to entry %d, but its newest is %d: queries miss keys", slot, n, newest)
		}
	}

	return nil
}

// keyHash is the hash of a key in the index.
func keyHash(topic, key string) int32 {
	h := protocol.JavaHash(topic + "#" + key)
	if h == math.MinInt32 {
		return 0
	}
	return max(h, -h)
}

// checkIndexed compares a record's keys with the next index entries.
func (v *verifier) checkIndexed(rec *Record, p *properties) error {
	x := v.index
	if err := v.collectEntries(rec); err != nil {
		return err
	}
	if rec.At < x.begin || rec.At > x.end || x.begin < 0 {
		return nil
	}
	if p.uniqKey != "" {
		v.expectKey(rec, p.uniqKey)
	}

	for key := range strings.SplitSeq(p.keys, " ") {
		if key != "" {
			v.expectKey(rec, key)
		}
	}

	if p.tags != "" { // an entry for the tag may be there or not
		hash := keyHash(rec.Topic, protocol.TagIndexKey(p.tags))
		x.entryHashes = slices.DeleteFunc(x.entryHashes, func(h int32) bool { return h == hash })
	}

	for range x.entryHashes {
		file, n := x.files[x.file], x.next-1
		v.addFinding(Error, file.Path, file.entryOffset(n),
			"an entry near number %d points to byte %d of the log, whose record has no such key", n, rec.At)
	}

	return nil
}

// expectKey removes a key's entries from entryHashes, or counts the key as missing. There may be several,
// because Java's recovery can index a file's last record twice.
func (v *verifier) expectKey(rec *Record, key string) {
	x := v.index
	hash := keyHash(rec.Topic, key)
	before := len(x.entryHashes)
	x.entryHashes = slices.DeleteFunc(x.entryHashes, func(h int32) bool { return h == hash })
	if len(x.entryHashes) < before || x.matched[hash] {
		x.matched[hash] = true
		v.report.Keys++
		return
	}

	if x.missing == 0 {
		x.lossFrom = rec.At
	}

	x.missing++
}

// collectEntries gathers the hashes of the entries that point to rec, and reports earlier entries that point to
// no record.
func (v *verifier) collectEntries(rec *Record) error {
	x := v.index
	x.entryHashes = x.entryHashes[:0]
	clear(x.matched)

	for x.file < len(x.files) {
		file := x.files[x.file]
		if x.next >= int64(file.Count) {
			if x.file == len(x.files)-1 {
				return nil
			}
			x.file++
			x.next = 1
			continue
		}

		e, err := file.entry(x.next)
		if err != nil {
			return err
		}

		switch {
		case e.Phys > rec.At:
			return nil
		case e.Phys == rec.At:
			x.entryHashes = append(x.entryHashes, e.Hash)
			v.checkEntryTime(file, e, rec)
		case e.Phys >= v.f.log.first() && !v.isInHole(e.Phys):
			v.addFinding(Error, file.Path, file.entryOffset(x.next),
				"entry %d points to byte %d of the log, where no record starts", x.next, e.Phys)
		}

		x.next++
	}

	return nil
}

// checkEntryTime skips a file's first entry, whose time may be relative to the previous file.
func (v *verifier) checkEntryTime(file *IndexFile, e Entry, rec *Record) {
	want := min(max((rec.StoreTimestamp-file.BeginTime)/1000, 0), math.MaxInt32)
	if e.Number > 1 && file.BeginTime > 0 && int64(e.Seconds) != want {
		v.addFinding(Error, file.Path, file.entryOffset(int64(e.Number)),
			"entry %d says %d s after the file's begin, its record was stored %d s after it", e.Number, e.Seconds, want)
	}
}

func (v *verifier) finishIndex() error {
	x := v.index
	if x.missing > 0 {
		v.addFinding(Warning, v.f.path("index"), -1,
			"%d keys of records from byte %d of the log on are not in the index: queries by key miss them", x.missing, x.lossFrom)
	}

	for ; x.file < len(x.files); x.file, x.next = x.file+1, 1 {
		file := x.files[x.file]
		for ; x.next < int64(file.Count); x.next++ {
			e, err := file.entry(x.next)
			if err != nil {
				return err
			}
			if v.isInHole(e.Phys) {
				continue
			}

			v.addFinding(v.crashLevel(), file.Path, file.entryOffset(x.next),
				"%d entries from number %d on point past the end of the log, the first to byte %d",
				int64(file.Count)-x.next, x.next, e.Phys)
			break
		}
	}

	return nil
}
