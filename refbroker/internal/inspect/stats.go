package inspect

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Stats summarizes a store from its file lengths, queues and index, without scanning the log.
type Stats struct {
	Dir        string       `json:"folder"`
	Running    bool         `json:"running"`
	Crashed    bool         `json:"crashed"`
	Begin      int64        `json:"begin"` // first byte of the commit log
	End        int64        `json:"end"`   // where the last record that a queue knows ends
	LogFiles   int          `json:"logFiles"`
	Messages   int64        `json:"messages"` // in all consume queues
	Disk       []Usage      `json:"disk"`
	Indexes    []*IndexFile `json:"indexes"`
	Checkpoint Checkpoint   `json:"checkpoint"`
	Topics     []TopicStats `json:"topics"` // most messages first
	Groups     []GroupStats `json:"groups"` // largest lag first
}

// Usage is the disk usage of a part of the store, in bytes. Files are sparse: Blocks is the allocated size.
type Usage struct {
	Part   string `json:"part"`
	Files  int    `json:"files"`
	Length int64  `json:"length"`
	Blocks int64  `json:"blocks"`
}

// TopicStats summarizes a topic.
type TopicStats struct {
	Topic    string `json:"topic"`
	Kind     string `json:"kind"` // directory of its queues
	Queues   int    `json:"queues"`
	Messages int64  `json:"messages"`
	Bytes    int64  `json:"bytes"` // of the records that the log still has
	First    int64  `json:"first"` // store time of the oldest record in ms, 0 if none
	Last     int64  `json:"last"`  // and of the newest
}

// GroupStats summarizes a consumer group on one topic.
type GroupStats struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	Lag   int64  `json:"lag"` // messages after the committed offsets

	offsets map[int32]int64 // by queue
}

// Stats computes the store's statistics. It reads every consume queue.
func (f *Directory) Stats() (*Stats, error) {
	s := &Stats{Dir: f.Root, Running: f.Running, Crashed: f.Crashed, Begin: f.log.first(), LogFiles: len(f.log.files)}
	topics := map[string]*TopicStats{}
	ends := map[queueKey]int64{}
	err := f.eachQueue(func(q *queueFiles) error {
		if topics[q.topic] == nil {
			topics[q.topic] = &TopicStats{Topic: q.topic, Kind: q.kind}
		}
		return s.addQueue(f, q, topics[q.topic], ends)
	})
	if err != nil {
		return nil, err
	}

	for _, t := range topics {
		s.Topics = append(s.Topics, *t)
		s.Messages += t.Messages
	}

	slices.SortFunc(s.Topics, func(a, b TopicStats) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Topic, b.Topic))
	})

	s.addGroups(f, ends)
	err = f.eachIndex(func(x *IndexFile, _ bool) error {
		x.Path = f.rel(x.Path)
		s.Indexes = append(s.Indexes, x)
		return nil
	})
	if err != nil {
		return nil, err
	}

	s.addDiskUsage(f)
	s.Checkpoint, err = f.Checkpoint()
	return s, err
}

func (s *Stats) addQueue(f *Directory, q *queueFiles, t *TopicStats, ends map[queueKey]int64) error {
	t.Queues++
	var first, last Unit
	n, _ := q.bounds()
	_, err := q.eachUnit(n, func(_ int64, u Unit) error {
		if u.blank() || u.Phys < s.Begin {
			return nil
		}

		last = u
		if u.isTombstone() {
			return nil
		}

		t.Messages += int64(max(u.Count, 1))
		if first.Size == 0 {
			first = u
		}

		t.Bytes += int64(u.Size)
		return nil
	})
	if err != nil || last.Size == 0 {
		delete(ends, q.queueKey)
		return err
	}

	ends[q.queueKey] = last.Offset + int64(max(last.Count, 1))
	s.End = max(s.End, last.end())
	t.First, t.Last = earlier(t.First, f.storeTime(first)), max(t.Last, f.storeTime(last))
	return nil
}

// earlier returns the smaller of two times, ignoring 0.
func earlier(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// storeTime returns the store time of a unit's record, or 0 if it is missing.
func (f *Directory) storeTime(u Unit) int64 {
	var rec Record
	if !f.recordOf(u, &rec) {
		return 0
	}
	return rec.StoreTimestamp
}

func (s *Stats) addGroups(f *Directory, ends map[queueKey]int64) {
	_, s.Groups = f.groups()
	for i := range s.Groups {
		g := &s.Groups[i]
		for id, offset := range g.offsets {
			g.Lag += max(ends[queueKey{g.Topic, id}]-offset, 0)
		}
	}

	slices.SortFunc(s.Groups, func(a, b GroupStats) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
}

// addDiskUsage sums the files of each part of the store. The log may be elsewhere, and both may be reached
// through symbolic links.
func (s *Stats) addDiskUsage(f *Directory) {
	d := usages{parts: map[string]*Usage{}, seen: map[string]bool{}}
	for _, p := range f.log.files {
		d.add("commitlog", p.path)
	}

	_ = filepath.WalkDir(f.Root+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() { // a running broker may delete files meanwhile
			part, _, nested := strings.Cut(f.rel(path), string(filepath.Separator))
			if !nested {
				part = "(root)"
			}
			d.add(part, path)
		}
		return nil
	})
	for _, u := range d.parts {
		s.Disk = append(s.Disk, *u)
	}

	slices.SortFunc(s.Disk, func(a, b Usage) int { return cmp.Compare(a.Part, b.Part) })
}

// usages accumulates Usage by part, counting each inode once.
type usages struct {
	parts map[string]*Usage
	seen  map[string]bool
}

func (d *usages) add(part, path string) {
	info, err := os.Stat(path)
	if err != nil {
		return
	}

	st := info.Sys().(*syscall.Stat_t)
	id := fmt.Sprint(st.Dev, " ", st.Ino)
	if d.seen[id] {
		return
	}

	d.seen[id] = true
	u := d.parts[part]
	if u == nil {
		u = &Usage{Part: part}
		d.parts[part] = u
	}

	u.Files++
	u.Length += info.Size()
	u.Blocks += st.Blocks * 512
}
