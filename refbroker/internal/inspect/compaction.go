package inspect

import (
	"os"
	"path/filepath"
	"strconv"

	"rmqbench/refbroker/protocol"
)

func (v *verifier) checkCompaction() error {
	root := v.f.path("compaction", "compactionLog")
	queues, err := filepath.Glob(filepath.Join(root, "*", "*"))
	if err != nil {
		return err
	}

	for _, dir := range queues {
		units := v.f.path("compaction", "compactionCq", filepath.Base(filepath.Dir(dir)), filepath.Base(dir))
		if err := v.checkCompactedQueue(dir, units); err != nil {
			return err
		}
	}

	return nil
}

func (v *verifier) checkCompactedQueue(records, units string) error {
	entries, err := os.ReadDir(records)
	if err != nil {
		return err
	}

	if old := javaLeftovers(records, units); old != "" {
		v.addFinding(Warning, old, -1, "a Java broker stopped while it replaced files of a compacted queue: "+
			"refbroker finishes that when it starts, but a Java broker cannot read the queue")
		return nil
	}

	last := int64(-1)
	for _, e := range entries {
		if e.IsDir() || e.Name() == "switch.tmp" { // a crash may leave it, and the next start removes it
			continue
		}

		path := filepath.Join(records, e.Name())
		base, err := strconv.ParseInt(e.Name(), 10, 64)
		switch {
		case e.Name() == "switch":
			v.addFinding(v.crashLevel(), path, -1, "old files of a compacted queue are partly replaced by new ones: "+
				"refbroker finishes that when it starts, but a Java broker cannot read the queue")
			return nil
		case err != nil:
			v.addFinding(Error, path, -1, "its name is not an offset, so no broker can read the queue; move it away")
			return nil //nolint:nilerr // reported, not returned
		}

		info, err := e.Info()
		if err != nil {
			return err
		}
		if last, err = v.checkCompactedFile(seqFile{base, path}, info.Size(), filepath.Join(units, e.Name()), last); err != nil {
			return err
		}
	}

	return nil
}

// javaLeftovers returns a path that exists only while a Java broker replaces files, or "".
func javaLeftovers(records, units string) string {
	for _, dir := range []string{records, units} {
		if old, _ := filepath.Glob(filepath.Join(dir, "*.delete")); len(old) > 0 { // the pattern is valid
			return old[0]
		}
	}

	const below = "compacting"
	waiting := func(dir string) bool {
		entries, _ := os.ReadDir(filepath.Join(dir, below)) // usually there is none
		return len(entries) > 0
	}
	if waiting(units) && !waiting(records) { // records are replaced first
		return filepath.Join(units, below)
	}

	return ""
}

// checkCompactedFile checks that each unit has its message, and returns the last queue offset. Records without
// a unit are still in the commit log.
func (v *verifier) checkCompactedFile(p seqFile, size int64, unitsPath string, last int64) (int64, error) {
	units, err := os.ReadFile(unitsPath)
	if err != nil {
		v.addFinding(v.crashLevel(), p.path, -1, "its units cannot be read: %v", err)
		return last, nil
	}

	r := newReader(p, size)
	for at := 0; at+batchUnit <= len(units); at += batchUnit {
		u := decodeUnit(units[at:], 0, true)
		if u.Size <= 0 {
			break
		}

		found, err := r.hasRecord(&u)
		if err != nil {
			return last, err
		}

		if !found {
			v.addFinding(v.crashLevel(), unitsPath, int64(at), "unit %d points to no compacted message with queue offset %d",
				at/batchUnit, u.Offset)
			continue
		}

		if u.Offset <= last {
			v.addFinding(Error, unitsPath, int64(at), "a compacted message has queue offset %d, and the one before it %d",
				u.Offset, last)
		}

		last = u.Offset
	}

	return last, nil
}

// hasRecord reports whether a compacted unit points to its message. It ignores a whole-record checksum, which
// applies to the record as it was in the commit log.
func (r *reader) hasRecord(u *Unit) (bool, error) {
	if u.Phys < r.base || u.Phys > r.end()-int64(u.Size) {
		return false, nil
	}

	b, err := r.peek(u.Phys, int(u.Size))
	if err != nil {
		return false, err
	}

	var m protocol.Message
	n, err := protocol.DecodeMessage(b, &m)
	isExpected := err == nil && n == int(u.Size) && m.PhysicalOffset == u.Phys && m.QueueOffset == u.Offset
	return isExpected && (len(m.Body) == 0 || m.VerifyBody()), nil
}
