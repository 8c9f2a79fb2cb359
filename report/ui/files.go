package ui

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"rmqbench/internal/i18n"
	"rmqbench/report"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// runFiles is the directory id within root. It opens nothing outside root, and no link or pipe in place of a file.
type runFiles struct{ root, id string }

func (s *Server) filesOf(id string) runFiles { return runFiles{s.opt.Dir, id} }

// Open implements fs.FS. The root is opened each time, because it may be created or replaced while the server runs.
func (f runFiles) Open(name string) (fs.File, error) {
	name = path.Join(f.id, name)
	if !fs.ValidPath(f.id) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}

	root, err := os.OpenRoot(f.root)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	if info, err := root.Lstat(name); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return nil, i18n.Errorf("%s is a link or a special file", name)
	}
	return root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// stamp changes when a run does.
type stamp [2]struct{ size, modified int64 }

var noRun stamp

// stampOf returns the stamp of the run with an ID, or noRun if that directory holds no run.
func stampOf(root *os.Root, id string) (s stamp) {
	for i, name := range []string{results.RunFile, results.TimelineFile} {
		if info, err := root.Lstat(path.Join(id, name)); err == nil {
			s[i].size, s[i].modified = info.Size(), info.ModTime().UnixNano()
		}
	}
	return s
}

// readFinishedRun reads a whole run as a finished one.
func (s *Server) readFinishedRun(id string) (*results.Record, error) {
	rec, err := results.OpenFS(s.filesOf(id), id)
	if err == nil && s.opt.Recover != nil {
		s.opt.Recover(rec)
	}
	return rec, err
}

// maxOpened is how many runs are kept in memory, so that zooming and live updates read only what is new.
const maxOpened = 4

// openRun is a run that a page shows.
type openRun struct {
	id       string
	stamp    stamp // of a finished run
	rec      *results.Record
	follower *results.Follower // if it is in progress
	viewer   report.Viewer
	docs     map[locale.Language]*doc.Document
}

// loadRun returns the current state of a run.
func (s *Server) loadRun(id string) (*openRun, error) {
	root, err := os.OpenRoot(s.opt.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	running := results.IsRunning(s.filesOf(id))
	opened := &openRun{id: id, docs: map[locale.Language]*doc.Document{}}
	if !running {
		opened.stamp = stampOf(root, id)
	}

	if i := slices.IndexFunc(s.opened, func(o *openRun) bool { return o.id == id }); i >= 0 {
		if old := s.opened[i]; old.stamp == opened.stamp && running == (old.follower != nil) {
			opened = old
		}
		s.opened = slices.Delete(s.opened, i, i+1)
	}

	switch {
	case running:
		opened.follower = cmp.Or(opened.follower, results.Follow(s.filesOf(id), id))
		err = opened.follower.Refresh()
		opened.rec = opened.follower.Record
		if errors.Is(err, fs.ErrNotExist) {
			err = nil // run.json is about to be written
		}
	case opened.rec == nil:
		opened.rec, err = s.readFinishedRun(id)
	}

	if err == nil {
		s.opened = append(s.opened[max(0, len(s.opened)+1-maxOpened):], opened)
	}
	return opened, err
}

// tornFile returns the name of a run's timeline or log that is missing or ends within a line, or "". It reads only
// their last bytes.
func tornFile(files fs.FS, run *results.Run) string {
	names := map[string]bool{}
	for _, o := range run.Operations {
		if o.Group == "" && o.Latency.Count > 0 {
			names[results.TimelineFile] = true
			names[o.Name+".hlog"] = true
		}
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		var last [1]byte
		if f, err := files.Open(name); err == nil {
			if _, err := f.(io.Seeker).Seek(-1, io.SeekEnd); err == nil {
				_, _ = f.Read(last[:]) // after an error it is not a newline
			}
			_ = f.Close()
		}

		if last[0] != '\n' {
			return name
		}
	}

	return ""
}
