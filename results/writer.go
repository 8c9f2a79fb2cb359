package results

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

// Names of the files in a run's directory.
const (
	RunFile      = "run.json"
	TimelineFile = "timeline.jsonl"
	HistoryFile  = "history.jsonl.zst" // see package workloads/internal/history
	ReportFile   = "report.html"
	LogFile      = "rmqbench.log" // the log of the generator
	PprofDir     = "pprof"        // CPU and heap profiles, with --pprof
)

// DefaultRoot is the default parent directory of runs.
const DefaultRoot = "results/runs"

// ID returns <UTC time>-<workload>-<profile>, with characters other than letters, digits, dots, dashes and
// underscores replaced.
func ID(start time.Time, workload, profile string) string {
	return start.UTC().Format("20060102T150405Z") + "-" + fileName(workload) + "-" + fileName(profile)
}

func fileName(s string) string {
	s = strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '-', r == '_', r == '.':
			return r
		}
		return '_'
	}, strings.TrimSuffix(filepath.Base(s), ".yaml"))
	return strings.TrimLeft(s[:min(len(s), 80)], ".")
}

// NewDir creates the directory id below DefaultRoot and returns its path. If the directory already exists, a
// number is appended to the name.
func NewDir(id string) (string, error) { return newDir(DefaultRoot, id) }

func newDir(root, id string) (string, error) {
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", i18n.Errorf("creating the directory for runs: %w; name a writable one with %s", err, option.Out)
	}

	for n := 1; ; n++ {
		dir := filepath.Join(root, id)
		if n > 1 {
			dir += "-" + strconv.Itoa(n)
		}

		err := os.Mkdir(dir, 0o755)
		if err == nil {
			return dir, nil
		}
		if !errors.Is(err, os.ErrExist) || n == 1000 {
			return "", i18n.Errorf("creating the run's directory: %w; name a writable one with %s", err, option.Out)
		}
	}
}

// Writer writes the record of a run in progress. Each line is handed to the operating system before the call
// returns, so the line survives a crash of the process. Lines survive a crash of the machine only after Close.
// A Writer is safe for concurrent use.
type Writer struct {
	dir      string
	mu       sync.Mutex
	timeline *os.File
	history  *os.File // nil until the first write
	logs     map[string]*os.File
	enc      encoder
	base     time.Time     // the logs' BaseTime
	last     time.Duration // end of the last point
}

// Create begins the record of run in dir, which must exist or be creatable and
// hold no run yet. It writes run.json with the status incomplete; run itself is
// not changed, except that an empty ID or Schema is filled in.
func Create(dir string, run *Run) (*Writer, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, i18n.Errorf("creating the run's directory: %w; name a writable one with %s", err, option.Out)
	}
	if _, err := os.Stat(filepath.Join(dir, RunFile)); err == nil {
		return nil, i18n.Errorf("directory %s already holds a run: choose another with %s", dir, option.Out)
	}
	if runs, _ := fs.Glob(os.DirFS(dir), "*/"+RunFile); len(runs) > 0 { // only fails on a bad pattern
		return nil, i18n.Errorf("directory %s holds other runs, such as %s, which this one would hide: "+
			"choose another with %s", dir, filepath.Dir(runs[0]), option.Out)
	}
	if name := conflictingFile(dir); name != "" {
		return nil, i18n.Errorf("directory %s holds a file %s, which the run would overwrite: choose another with %s",
			dir, name, option.Out)
	}
	if run.ID == "" {
		run.ID = filepath.Base(dir)
	}

	run.Schema = Schema
	timeline, err := createExclusive(filepath.Join(dir, TimelineFile))
	if err != nil {
		return nil, i18n.Errorf("creating the timeline: %w; name a writable directory with %s", err, option.Out)
	}

	flock(timeline, unix.LOCK_EX) // see IsRunning
	w := &Writer{dir: dir, base: run.Started, timeline: timeline, logs: map[string]*os.File{}}
	if err := w.Save(run); err != nil {
		return nil, errors.Join(err, timeline.Close())
	}

	return w, nil
}

// conflictingFile returns the first entry of dir that a run would overwrite, or "". Other files may stay beside
// a run.
func conflictingFile(dir string) string {
	entries, err := os.ReadDir(dir)
	if err != nil { // the first write will report the error
		return ""
	}

	for _, e := range entries {
		name := e.Name()
		ext := filepath.Ext(e.Name())
		isOfRun := slices.Contains([]string{TimelineFile, HistoryFile, ReportFile, LedgerFile, ViolationsFile, LogFile}, name)
		if ext == ".svg" || ext == ".hlog" || isOfRun {
			return name
		}
	}

	return ""
}

func createExclusive(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o644)
}

// Point appends one line to the timeline.
func (w *Writer) Point(p Point) error {
	line, err := json.Marshal(storableCopy(p))
	if err != nil {
		return i18n.Errorf("encode a point of the timeline: %w", err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if _, err := w.timeline.Write(append(line, '\n')); err != nil {
		return i18n.Errorf("write the timeline: %w", err)
	}

	w.last = fromMillis(p.EndMillis)
	return nil
}

// History returns a writer that appends to HistoryFile, and creates it at first use.
func (w *Writer) History() io.Writer { return historyWriter{w} }

type historyWriter struct{ *Writer }

func (w historyWriter) Write(data []byte) (n int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.history == nil {
		if w.history, err = createExclusive(filepath.Join(w.dir, HistoryFile)); err != nil {
			return 0, err
		}
	}
	return w.history.Write(data)
}

// Interval appends the histogram of one interval, with its tag, to the log called name, and creates the log if
// necessary. Empty histograms are written too.
//
// Times in the logs count from the start of the load, like the times in the timeline. The first call derives
// that start from the preceding Point, which should end at the same time.
func (w *Writer) Interval(name string, start, end time.Time, h *hdrhistogram.Histogram) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.logs) == 0 && w.last > 0 {
		w.base = end.Add(-w.last)
	}

	line, err := w.enc.logLine(w.base, start, end, h.Tag(), h)
	if err != nil {
		return i18n.Errorf("histogram log %s: %w", name, err)
	}

	f, err := w.ensureLog(name)
	if err != nil {
		return i18n.Errorf("histogram log %s: %w", name, err)
	}
	if _, err := f.Write(line); err != nil {
		return i18n.Errorf("histogram log %s: %w", name, err)
	}

	return nil
}

// ensureLog returns the open log called name; w.mu is held.
func (w *Writer) ensureLog(name string) (*os.File, error) {
	if f := w.logs[name]; f != nil {
		return f, nil
	}
	if plain := strings.Replace(name, "@", "-", 1); name == "" || plain != fileName(plain) {
		return nil, i18n.Errorf("%q is not a valid file name", name)
	}

	f, err := createExclusive(filepath.Join(w.dir, name+".hlog"))
	if err != nil {
		return nil, err
	}
	if _, err := f.Write(logHeader(name, w.base)); err != nil {
		return nil, errors.Join(err, f.Close())
	}

	w.logs[name] = f
	return f, nil
}

// Save replaces run.json atomically. A run whose Finished is zero is saved as incomplete, whatever its verdict.
func (w *Writer) Save(run *Run) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return saveRun(w.dir, run)
}

func saveRun(dir string, run *Run) error {
	body, err := Encode(run)
	if err != nil {
		return err
	}
	if err := ReplaceFile(filepath.Join(dir, RunFile), body); err != nil {
		return i18n.Errorf("save %s: %w", RunFile, err)
	}
	return nil
}

// ReplaceFile replaces the file at path atomically: it writes body to a temporary file, syncs it, and renames
// it.
func ReplaceFile(path string, body []byte) error { return replaceFile(path, body, true) }

// ReplaceFileUnsynced is ReplaceFile without the sync, for a file that is rewritten during the load.
func ReplaceFileUnsynced(path string, body []byte) error { return replaceFile(path, body, false) }

func replaceFile(path string, body []byte, synced bool) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return withPath(err, path)
	}

	_, err = f.Write(body)
	if synced {
		err = errors.Join(err, f.Sync())
	}

	err = errors.Join(err, f.Chmod(0o644), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // report the earlier error instead
		return withPath(err, path)
	}

	return nil
}

// withPath replaces the name of the temporary file in err with path.
func withPath(err error, path string) error {
	if of, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: of.Op, Path: path, Err: of.Err}
	}
	if renamed, ok := errors.AsType[*os.LinkError](err); ok {
		return &fs.PathError{Op: "replace", Path: path, Err: renamed.Err}
	}
	return err
}

// Close syncs the logs and the timeline to disk, and closes them.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	flock(w.timeline, unix.LOCK_UN)
	errs := []error{w.timeline.Sync(), w.timeline.Close()}
	if w.history != nil {
		errs = append(errs, w.history.Sync(), w.history.Close())
	}
	for _, f := range w.logs {
		errs = append(errs, f.Sync(), f.Close())
	}

	clear(w.logs)
	if err := errors.Join(errs...); err != nil {
		return i18n.Errorf("closing the run's files: %w", err)
	}
	return nil
}

// readLimited returns the first limit bytes of a file.
func readLimited(files fs.FS, path string, limit int64) ([]byte, error) {
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}
