package runner

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/results"
	"rmqbench/workloads/internal/diagnosis"
	"rmqbench/workloads/internal/ledger"
)

// Open reads the run in dir. If its generator was killed, the summary and the ledger are recovered
// from what was written until then. The error wraps fs.ErrNotExist if dir holds no run.
func Open(dir string) (*results.Record, error) { return withLedger(results.Open(dir)) }

// OpenArchive unpacks an archive into the empty directory into, and reads its run like Open.
func OpenArchive(file, into string) (*results.Record, error) {
	return withLedger(results.OpenArchive(file, into))
}

// RecoverLedger completes the record of a killed run with the ledger that the run had saved. Open does that itself.
func RecoverLedger(rec *results.Record) { ledger.Recover(rec) }

func withLedger(rec *results.Record, err error) (*results.Record, error) {
	if err == nil {
		ledger.Recover(rec)
	}
	if err == nil && rec.Recovered {
		rec.Run.Diagnosis = diagnosis.Of(rec)
	}
	return rec, err
}

// maxFindDepth is how many directory levels Find descends: workload, variant and run.
const maxFindDepth = 3

// Find returns the directories of the runs in and below dir. If there are no such directories, it returns the
// archives and the links to runs, which are usually copies. superseded counts the incomplete runs that a
// resumed series has replaced.
func Find(dir string) (runs []string, superseded int) {
	var f finder
	f.walk(dir, maxFindDepth)
	if len(f.dirs) == 0 {
		return f.others, f.superseded
	}
	return f.dirs, f.superseded
}

type finder struct {
	dirs, others []string
	superseded   int
}

// holdsRun reports whether dir holds a run. A run that has lost its run.json counts too, because skipping it
// could change a verdict.
func holdsRun(dir string) bool {
	return isFile(filepath.Join(dir, results.RunFile)) || isFile(filepath.Join(dir, results.TimelineFile))
}

// walk collects the runs below dir. An unreadable directory counts as a run, so that opening it reports the
// error.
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

// runNumber returns the number of a run in its series, or 0 if its name is not a number.
func runNumber(e os.DirEntry) int {
	n, _ := strconv.Atoi(e.Name())
	return n
}
