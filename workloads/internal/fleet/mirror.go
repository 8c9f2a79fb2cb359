package fleet

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// replacedFiles are the files of a run that are replaced as a whole. The other files are append-only.
var replacedFiles = []string{results.RunFile, results.LedgerFile, results.ViolationsFile}

// fileChange is the new content of one of replacedFiles, or the bytes that were appended to another file.
type fileChange struct {
	Name string
	Data []byte
}

// mirrorSource finds the changes in the directory of a run in progress.
type mirrorSource struct {
	dir  string
	sent map[string]fs.FileInfo // the files as they were last read
}

// changes returns what has changed since the last call. run.json is read first and returned last, so a mirror
// whose run.json says that the run has finished is complete.
func (m *mirrorSource) changes() (all []fileChange, err error) {
	appended := []string{results.TimelineFile, results.HistoryFile, results.LogFile, "*.hlog", results.PprofDir + "/*"}
	for _, pattern := range slices.Concat(replacedFiles, appended) {
		names, _ := fs.Glob(os.DirFS(m.dir), pattern) // only fails on a bad pattern
		for _, name := range names {
			if data, err := m.readChange(name); err != nil {
				return nil, err
			} else if len(data) > 0 {
				all = append(all, fileChange{name, data})
			}
		}
	}

	slices.Reverse(all)
	return all, nil
}

// readChange returns the bytes of a file that have not been sent yet.
func (m *mirrorSource) readChange(name string) ([]byte, error) {
	file, err := os.Open(filepath.Join(m.dir, name))
	if err != nil {
		return nil, err
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return nil, err
	}

	var from int64
	if last := m.sent[name]; last != nil && (!slices.Contains(replacedFiles, name) || isUnchanged(last, info)) {
		from = last.Size()
	}

	m.sent[name] = info
	return io.ReadAll(io.NewSectionReader(file, from, info.Size()-from))
}

func isUnchanged(before, now fs.FileInfo) bool {
	return os.SameFile(before, now) && before.ModTime().Equal(now.ModTime()) && before.Size() == now.Size()
}

// applyChanges updates the copy of a run in dir.
func applyChanges(dir string, changes []fileChange) error {
	for _, c := range changes {
		var err error
		switch path := filepath.Join(dir, c.Name); {
		case !filepath.IsLocal(c.Name):
			err = fs.ErrInvalid
		case slices.Contains(replacedFiles, c.Name):
			err = results.ReplaceFile(path, c.Data)
		default:
			err = cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755), appendFile(path, c.Data))
		}
		if err != nil {
			return i18n.Errorf("copying %s from the coordinator: %w", c.Name, err)
		}
	}

	return nil
}

func appendFile(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}
