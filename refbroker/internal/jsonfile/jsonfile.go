// Package jsonfile loads and saves the JSON files in a broker's config directory (Java: ConfigManager and
// MixAll.string2File), so that damage to any one file loses nothing.
//
// The first member of a saved object is a checksum of the rest, which Java ignores. A file without that member is
// accepted. Each file has a .bak with the same content, whereas Java's .bak has the previous content.
//
// Both files are replaced atomically, so each is complete at any moment. Callers serialize their
// saves of one path.
package jsonfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Load decodes a config file, which Java may have written, and passes the content to apply.
// LoadBytes describes the use of the backup. If neither file exists, apply is not called.
func Load[T any](fsys vfs.FS, log *slog.Logger, path string, apply func(*T)) error {
	return LoadBytes(fsys, log, path, func(text []byte) error {
		var file T
		if err := protocol.Unmarshal(text, &file); err != nil {
			return err
		}
		apply(&file)
		return nil
	})
}

// LoadBytes passes the content of a config file, without its checksum, to decode. As in Java, it falls back to the
// .bak if the file is missing, empty or damaged. If both are missing, decode is not called and there is no error.
//
// LoadBytes then rewrites whichever file lacks the loaded content or its checksum, and keeps a damaged one as
// .broken. It does not restore the file from a .bak without a checksum, because Java's .bak lacks the last change;
// the missing file tells the caller so.
//
// The error matches vfs.ErrRepairable if a needed .bak cannot be decoded, or if a damaged file has
// no .bak (Java would start without its content).
func LoadBytes(fsys vfs.FS, log *slog.Logger, path string, decode func([]byte) error) error {
	file := readVersion(fsys, path)
	bak := readVersion(fsys, path+".bak")
	switch {
	case file.decode(decode):
		return heal(fsys, log, addChecksum(file.content), bak, file)
	case bak.decode(decode):
		if len(bak.content) == len(bak.stored) {
			return heal(fsys, log, nil, file)
		}
		return heal(fsys, log, bak.stored, file)
	case isAbsent(file.err) && isAbsent(bak.err):
		if errors.Is(file.err, errEmpty) {
			log.Warn("config file is empty and has no .bak: the broker starts without its content", "file", path)
		}
		return nil
	case isAbsent(bak.err):
		return vfs.Repairablef("config file cannot be read and there is no %s.bak: %w; "+
			"repair the file, or remove it to start without its content", filepath.Base(path), file.err)
	case vfs.FinishFirstWrite(fsys, path):
		return LoadBytes(fsys, log, path, decode)
	case isAbsent(file.err):
		return vfs.Repairablef("config file %s is missing or empty and its .bak cannot be read: %w; "+
			"repair the .bak, or remove both to start without their content", path, bak.err)
	}

	return vfs.Repairablef("config file cannot be read: %w, nor its .bak: %w; "+
		"repair one of them, or remove both to start without their content", file.err, bak.err)
}

// heal renames the damaged versions to .broken and, unless want is nil, writes want to those that differ from it.
// A failed write is only logged, so that a broker with a full disk still starts.
func heal(fsys vfs.FS, log *slog.Logger, want []byte, versions ...*version) error {
	for _, v := range versions {
		if v.err != nil && !isAbsent(v.err) {
			log.Warn("config file cannot be read: using its other copy and renaming the damaged file",
				"kept", v.path+".broken", "err", v.err)
			if err := fsys.Rename(v.path, v.path+".broken"); err != nil {
				return fmt.Errorf("rename damaged config file %s: %w", v.path, err)
			}
		} else if v.err != nil && filepath.Ext(v.path) != ".bak" {
			log.Info("config file is missing or empty: using its .bak", "file", v.path) // as after a kill of Java during a save
		}

		if want != nil && !bytes.Equal(v.stored, want) {
			if err := errors.Join(vfs.WriteFile(fsys, v.path, want, true), fsys.SyncDir(filepath.Dir(v.path))); err != nil {
				log.Warn("config file cannot be rewritten", "file", v.path, "err", err)
			}
		}
	}

	return nil
}

func isAbsent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errEmpty) }

var errEmpty = errors.New("file is empty")

// version is a config file or its .bak, as it was read.
type version struct {
	path    string
	stored  []byte
	content []byte // stored without the checksum
	err     error  // why the content cannot be used
}

func readVersion(fsys vfs.FS, path string) *version {
	v := &version{path: path}
	if v.stored, v.err = vfs.ReadFile(fsys, path); v.err == nil {
		v.content, v.err = Verify(v.stored)
		if len(v.stored) == 0 {
			v.err = errEmpty
		}
		if v.err != nil {
			v.err = fmt.Errorf("%s: %w", path, v.err)
		}
	}

	return v
}

// decode passes a copy of the content to f, which may change it, and reports whether the version is usable.
func (v *version) decode(f func([]byte) error) bool {
	if v.err == nil {
		if err := f(bytes.Clone(v.content)); err != nil {
			v.err = fmt.Errorf("%s: %w", v.path, err)
		}
	}
	return v.err == nil
}

const checksumPrefix = `{"checksum":"`

// addChecksum inserts the CRC-32 of a JSON object as its first member. It returns other content unchanged.
func addChecksum(b []byte) []byte {
	members, ok := bytes.CutPrefix(b, []byte("{"))
	if !ok {
		return b
	}

	comma := ","
	if bytes.HasPrefix(bytes.TrimSpace(members), []byte("}")) {
		comma = ""
	}
	return fmt.Appendf(nil, `%s%08x"%s%s`, checksumPrefix, crc32.ChecksumIEEE(b), comma, members)
}

// Verify checks the checksum of a config file, if it has one, and returns the content without it.
func Verify(stored []byte) ([]byte, error) {
	rest, ok := bytes.CutPrefix(stored, []byte(checksumPrefix))
	if !ok {
		return stored, nil
	}

	_, rest, _ = bytes.Cut(rest, []byte(`"`))
	content := append([]byte("{"), bytes.TrimPrefix(rest, []byte(","))...)
	if !bytes.Equal(addChecksum(content), stored) {
		return nil, errors.New(`its checksum does not match (to edit the file by hand, remove its "checksum" member)`)
	}

	return content, nil
}

// Save writes v as SaveBytes does, indented with tabs like Java's files. Numeric map keys are
// quoted, which Java also reads.
func Save(fsys vfs.FS, path string, v any) error {
	var pretty bytes.Buffer
	if err := json.Indent(&pretty, protocol.Marshal(v), "", "\t"); err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	return SaveBytes(fsys, path, pretty.Bytes())
}

// SaveBytes adds a checksum to the JSON object b, and writes it to the .bak and then to the config file. Both are
// durable when it returns, and a power loss before that leaves the old or the new content.
func SaveBytes(fsys vfs.FS, path string, b []byte) error {
	if err := vfs.WriteWithBackup(fsys, path, addChecksum(b)); err != nil {
		return fmt.Errorf("save %s: %w", path, err)
	}
	return nil
}

// SaveIfDirty clears *dirty and calls save if it was set. mu guards *dirty and is not held during
// save. If save fails, *dirty is set again.
func SaveIfDirty(mu sync.Locker, dirty *bool, save func() error) error {
	mu.Lock()
	changed := *dirty
	*dirty = false
	mu.Unlock()

	if !changed {
		return nil
	}

	err := save()
	if err != nil {
		mu.Lock()
		*dirty = true
		mu.Unlock()
	}

	return err
}
