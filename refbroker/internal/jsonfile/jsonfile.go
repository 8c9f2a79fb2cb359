// Package jsonfile loads and saves the JSON files in a broker's config directory, each with a
// .bak copy of its previous content (Java: ConfigManager and MixAll.string2File).
//
// Both files are replaced atomically, so each is complete at any moment. Callers serialize their
// saves of one path.
package jsonfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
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

// LoadBytes passes the content of a config file to decode. As in Java, it falls back to the .bak
// if the file is missing, empty or cannot be decoded. If both are missing, decode is not called and
// there is no error.
//
// The error matches vfs.ErrRepairable if a needed .bak cannot be decoded, or if a damaged file has
// no .bak (Java would start without its content). A damaged file that the .bak replaces is renamed
// to .broken, because the next save would otherwise copy it over the .bak.
func LoadBytes(fsys vfs.FS, log *slog.Logger, path string, decode func([]byte) error) error {
	first := loadFile(fsys, path, decode)
	if first == nil {
		return nil
	}
	second := loadFile(fsys, path+".bak", decode)
	if errors.Is(first, errEmpty) && isAbsent(second) {
		log.Warn("config file is empty and has no .bak: the broker starts without its content", "file", path)
	}
	switch {
	case second == nil && isAbsent(first), isAbsent(first) && isAbsent(second):
		return nil
	case second == nil:
		log.Warn("config file cannot be read: using its .bak and renaming the damaged file",
			"kept", path+".broken", "err", first)
		if err := fsys.Rename(path, path+".broken"); err != nil {
			return fmt.Errorf("rename damaged config file %s: %w", path, err)
		}
		return nil
	case isAbsent(second):
		return vfs.Repairablef("config file cannot be read and there is no %s.bak: %w; "+
			"repair the file, or remove it to start without its content", filepath.Base(path), first)
	case isAbsent(first):
		return vfs.Repairablef("config file %s is missing or empty and its .bak cannot be read: %w; "+
			"repair the .bak, or remove both to start without their content", path, second)
	}
	return vfs.Repairablef("config file cannot be read: %w, nor its .bak: %w; "+
		"repair one of them, or remove both to start without their content", first, second)
}

func isAbsent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errEmpty) }

var errEmpty = errors.New("file is empty")

func loadFile(fsys vfs.FS, path string, decode func([]byte) error) error {
	b, err := vfs.ReadFile(fsys, path)
	if err != nil {
		return err
	}
	if len(b) == 0 {
		return fmt.Errorf("%s: %w", path, errEmpty)
	}
	if err := decode(b); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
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

// SaveBytes replaces a config file and keeps its previous content as .bak. The new content is
// durable when it returns, and a power loss before that leaves the old content.
func SaveBytes(fsys vfs.FS, path string, b []byte) error {
	old, err := vfs.ReadFile(fsys, path)
	if vfs.IgnoreNotExist(err) != nil {
		return fmt.Errorf("save %s: %w", path, err)
	}
	if len(old) > 0 {
		if err := vfs.WriteFile(fsys, path+".bak", old, false); err != nil {
			return fmt.Errorf("save %s.bak: %w", path, err)
		}
	}
	if err = vfs.WriteFile(fsys, path, b, true); err == nil {
		err = fsys.SyncDir(filepath.Dir(path))
	}
	if err != nil {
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
