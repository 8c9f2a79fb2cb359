package chaos

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// Corrupt damages each file that matches pattern or is below a directory that does, and returns a sentence about each.
// The pattern is relative to dir, and nothing outside dir is touched. It is an error if there is nothing to damage.
func (s *Sandbox) Corrupt(dir, pattern string, damage faults.Damage) (done []i18n.Message, err error) {
	var root *os.Root
	s.Do(func() { root, err = os.OpenRoot(dir) }) // dir may be mounted only there
	if err != nil {
		return nil, err
	}
	defer root.Close()

	matches, err := fs.Glob(root.FS(), pattern)
	for _, match := range matches {
		err = errors.Join(err, fs.WalkDir(root.FS(), match, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			what, err := damageFile(root, name, damage)
			if err == nil && !what.IsZero() {
				done = append(done, what)
			}
			return err
		}))
	}

	if err == nil && len(done) == 0 {
		return nil, i18n.Errorf("no file with data matches %s in its data directory", pattern)
	}
	return done, errors.Join(err, s.SyncDisk()) // or a power cut would undo the damage
}

// damageFile returns what it did, which is nothing if it needs written data and the file has none.
func damageFile(root *os.Root, name string, damage faults.Damage) (i18n.Message, error) {
	if damage == faults.Delete {
		return i18n.Sprintf("deleted %s", name), root.Remove(name)
	}

	f, err := root.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return i18n.None, err
	}
	defer f.Close()

	written, err := writtenLength(f)
	if err != nil || written == 0 {
		return i18n.None, err
	}

	offset := rand.N(written)
	bit := rand.N(8)
	b := make([]byte, 1)
	if damage == faults.Truncate {
		return i18n.Sprintf("truncated %s at byte %d of %d written", name, offset, written), f.Truncate(offset)
	}
	if _, err := f.ReadAt(b, offset); err != nil {
		return i18n.None, err
	}

	b[0] ^= 1 << bit
	_, err = f.WriteAt(b, offset)
	return i18n.Sprintf("flipped bit %d in %s at byte %d of %d written", bit, name, offset, written), err
}

// writtenLength returns the length of a file without the zeros at its end, because brokers preallocate their files.
// It does not look beyond the first block of 1 MiB that has only zeros.
func writtenLength(f io.ReaderAt) (length int64, err error) {
	block := make([]byte, 1<<20)
	for offset := int64(0); ; offset += int64(len(block)) {
		n, err := f.ReadAt(block, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}

		data := bytes.TrimRight(block[:n], "\x00")
		if len(data) == 0 {
			return length, nil
		}

		length = offset + int64(len(data))
	}
}
