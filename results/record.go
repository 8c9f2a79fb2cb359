package results

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
)

// Record is a run as read from its directory.
type Record struct {
	Dir    string
	Run    Run
	Points []Point // the timeline, in order; see maxPoints
	// Problems are sentences on what could not be read, such as a torn last line or a
	// missing log.
	Problems []i18n.Message
	// Recovered says that the generator died before it wrote the summary. The phases of Run are then
	// calculated from the timeline and the logs, and the ledger is read from the last saved ledger file.
	Recovered bool
	// LedgerAsOf is the time at which the ledger of a Recovered run was last saved, or zero if no ledger was
	// saved. What happened to messages later is unknown.
	LedgerAsOf time.Time
	// Archive is the file that the run was read from, in which case Dir is temporary. It is empty otherwise.
	Archive string
	// Percentiles lists the percentiles that were requested with AddPercentiles, in ascending order.
	Percentiles []string

	pooled Histograms // set by Pool, whose record has no logs
	files  fs.FS      // set by OpenFS
}

// Files returns the files of the run. Readers use Files instead of Dir, so that a record from OpenFS reads
// nothing outside its file system.
func (r *Record) Files() fs.FS {
	if r.files == nil {
		return dirFiles(r.Dir)
	}
	return r.files
}

// dirFiles is like os.DirFS, but its errors have the whole path.
type dirFiles string

func (d dirFiles) Stat(name string) (fs.FileInfo, error) {
	return os.Stat(filepath.Join(string(d), name))
}

func (d dirFiles) Open(name string) (fs.File, error) { return os.Open(filepath.Join(string(d), name)) }

// Source returns the archive or directory that the run was read from.
func (r *Record) Source() string { return cmp.Or(r.Archive, r.Dir) }

// maxRunFile bounds the size of run.json, which holds at most a hundred violations of each kind, a hundred
// phases, and the text of a workload.
const maxRunFile = 64 << 20

// Open reads the run in dir, which may also be the path of its run.json. A missing or torn timeline or log
// is not an error, but one of the record's Problems. A run that never ended is incomplete; a missing summary
// is recovered from the timeline and the logs.
func Open(dir string) (*Record, error) {
	if filepath.Base(dir) == RunFile {
		dir = filepath.Dir(dir)
	}
	return (&Record{Dir: dir}).readFiles()
}

// OpenFS is like Open for the run in files, and reads nothing outside files. dir is used only as the run's
// name.
func OpenFS(files fs.FS, dir string) (*Record, error) {
	return (&Record{Dir: dir, files: files}).readFiles()
}

func (r *Record) readFiles() (_ *Record, err error) {
	r.Run, err = ReadRun(r.Files(), r.Dir)
	if err != nil {
		return nil, err
	}

	r.readTimeline()
	if r.Run.Finished.IsZero() {
		r.recoverPhases()
	}

	r.checkLogs()
	return r, nil
}

// Save replaces the record's run.json atomically, like Writer.Save.
func (r *Record) Save() error { return saveRun(r.Dir, &r.Run) }

// ReadRun reads only the run.json of the run in files. Error messages use dir as the name of the directory.
func ReadRun(files fs.FS, dir string) (Run, error) {
	var run Run
	path := filepath.Join(dir, RunFile)
	body, err := readLimited(files, RunFile, maxRunFile)
	if errors.Is(err, fs.ErrNotExist) {
		return run, i18n.Errorf("%s is not the directory of a run: it has no %s: %w", filepath.Dir(path), RunFile, err)
	}
	if err != nil {
		return run, i18n.Errorf("read the run: %w", err)
	}
	if err := Decode(body, &run); err != nil {
		return run, i18n.Errorf("%s: %w", path, err)
	}

	return run, nil
}

// AddProblem appends a sentence to Problems, unless it is there already.
func (r *Record) AddProblem(code, format string, args ...any) {
	problem := i18n.Coded(code, format, args...)
	if !slices.Contains(Texts(r.Problems), problem.Text) {
		r.Problems = append(r.Problems, problem)
	}
}

// AddLogError adds an error from Intervals to Problems. It does nothing if err is nil.
func (r *Record) AddLogError(name string, err error) {
	if err != nil {
		r.AddProblem("log.incomplete", "The log %s.hlog is incomplete: %v.", name, err)
	}
}

// Logs returns the names of the interval logs of the run, in order.
func (r *Record) Logs() []string {
	paths, _ := fs.Glob(r.Files(), "*.hlog") // fails only for a bad pattern
	names := mapSlice(paths, func(p string) string { return strings.TrimSuffix(p, ".hlog") })
	slices.Sort(names)
	return names
}

// checkLogs adds a problem for each missing log that the summary needs.
func (r *Record) checkLogs() {
	have := r.Logs()
	want := map[string]bool{}
	for _, o := range r.Run.Operations {
		if o.Group == "" && o.Latency.Count > 0 {
			want[o.Name] = true
		}
	}

	for _, name := range sortedKeys(want) {
		if !slices.Contains(have, name) {
			r.AddProblem("log.missing", "The log %s.hlog is missing.", name)
		}
	}

	if len(want) > 0 && len(r.Points) == 0 {
		r.AddProblem("timeline.missing", "The timeline is missing.")
	}
}

// Intervals calls f for each interval of the log with a name, in order. A missing log has
// no intervals. For a torn log, f gets all whole lines and the error is ErrTorn.
func (r *Record) Intervals(name string, f func(Interval) error) error {
	return r.ScanLog(name, &Cursor{}, withDecodedHistogram(f))
}

// Histogram returns the sum of a log over the phases that keep accepts; a nil keep
// accepts all. A line without a tag belongs to the phase in which its interval began.
// What cannot be read is left out, and added to Problems.
func (r *Record) Histogram(name string, keep func(phase string) bool) *hdrhistogram.Histogram {
	sum := NewHistogram()
	for phase, h := range r.byPhase(name) {
		if keep == nil || keep(phase) {
			sum.Merge(h)
		}
	}
	return sum
}

// Samples returns the latencies of a log, of one group or of all ("") together. The samples come from
// LogPhases if that log has them, and otherwise from Histogram.
func (r *Record) Samples(log, group string, keep func(phase string) bool) *hdrhistogram.Histogram {
	var d Decoder
	sum := Counts{}
	tags := map[string]bool{}
	written := false

	for _, p := range r.Run.Phases {
		if keep == nil || keep(p.Name) {
			tags[PhaseTag(log, group, p.Name)] = true
		}
	}

	err := r.ScanLog(LogPhases, &Cursor{}, func(i Interval, encoded []byte) error {
		written = written || strings.HasPrefix(i.Tag, PhaseTag(log, group, ""))
		if tags[i.Tag] {
			return d.Add(encoded, &sum)
		}
		return nil
	})

	r.AddLogError(LogPhases, err)

	switch {
	case err == nil && written: // a phase without successful messages has no line
		return sum.Histogram()
	case group == "":
		return r.Histogram(log, keep)
	}

	return NewHistogram() // no other log separates groups
}

// byPhase returns the sums of a log by phase.
func (r *Record) byPhase(name string) Histograms {
	var d Decoder
	counts := map[string]*Counts{}
	sums := Histograms{}

	r.AddLogError(name, r.ScanLog(name, &Cursor{}, func(i Interval, encoded []byte) error {
		phase := r.PhaseOf(i)
		counts[phase] = cmp.Or(counts[phase], &Counts{})
		return d.Add(encoded, counts[phase])
	}))

	for phase, c := range counts {
		sums[phase] = c.Histogram()
	}

	return sums
}

// PhaseOf returns the name of the phase that an interval belongs to: its tag, or
// the phase that it began in.
func (r *Record) PhaseOf(i Interval) string {
	if i.Tag != "" {
		for _, p := range r.Run.Phases {
			if cleanTag(p.Name) == i.Tag {
				return p.Name
			}
		}
		return i.Tag
	}

	return r.phaseAt(i.Offset.Milliseconds())
}

// phaseAt returns the name of the phase at ms since the start, from the summary
// or else from the timeline.
func (r *Record) phaseAt(ms int64) string {
	for _, p := range r.Run.Phases {
		if ms >= p.StartMillis && ms < p.EndMillis {
			return p.Name
		}
	}

	i := sort.Search(len(r.Points), func(i int) bool { return r.Points[i].EndMillis > ms })
	if i < len(r.Points) {
		return r.Points[i].Phase
	}
	return ""
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
