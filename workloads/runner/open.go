package runner

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/ledger"
)

// Open reads the run in dir. If its generator was killed, the summary and the ledger are recovered
// from what was written until then. The error wraps fs.ErrNotExist if dir holds no run.
func Open(dir string) (*results.Record, error) { return withLedger(results.Open(dir)) }

// OpenArchive unpacks an archive into the empty directory into, and reads its run like Open.
func OpenArchive(file, into string) (*results.Record, error) {
	return withLedger(results.OpenArchive(file, into))
}

func withLedger(rec *results.Record, err error) (*results.Record, error) {
	if err == nil {
		ledger.Recover(rec)
	}
	return rec, err
}

// maxFindDepth is how far below an argument runs are looked for: the folder of a
// comparison has one for each side, with a folder for each run.
const maxFindDepth = 3

// Find finds the folders of runs in dir, or else archives and links to runs: where there
// are both, those mostly stand for these. left counts the runs that were moved aside.
func Find(dir string) (runs []string, superseded int) {
	var f finder
	f.walk(dir, maxFindDepth)
	if len(f.dirs) == 0 {
		return f.others, f.superseded
	}
	return f.dirs, f.superseded
}

// finder collects what Find finds.
type finder struct {
	dirs, others []string
	superseded   int
}

// holdsRun reports whether a folder is that of a run, even of one that has lost its summary: to
// pass over it might turn a verdict.
func holdsRun(dir string) bool {
	return isFile(filepath.Join(dir, results.RunFile)) || isFile(filepath.Join(dir, results.TimelineFile))
}

// walk goes through dir. A folder that cannot be read counts as a run, so that opening it
// returns the error.
func (f *finder) walk(dir string, levels int) {
	if holdsRun(dir) {
		f.dirs = append(f.dirs, dir)
		return
	}
	if levels == 0 {
		return
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		f.dirs = append(f.dirs, dir)
		return
	}
	slices.SortStableFunc(entries, func(a, b os.DirEntry) int { return runNumber(a) - runNumber(b) })
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case !e.IsDir() && (strings.HasSuffix(path, results.ArchiveSuffix) || holdsRun(path)):
			f.others = append(f.others, path)
		case !e.IsDir():
		case strings.Contains(e.Name(), supersededSuffix):
			f.superseded++
		default:
			f.walk(path, levels-1)
		}
	}
}

// runNumber is that of a run in its series, which is the name of its folder; 0 for
// other names.
func runNumber(e os.DirEntry) int {
	n, _ := strconv.Atoi(e.Name())
	return n
}
