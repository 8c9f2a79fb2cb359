package results

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
)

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
	return isFile(filepath.Join(dir, RunFile)) || isFile(filepath.Join(dir, TimelineFile))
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
		case !e.IsDir() && (strings.HasSuffix(path, ArchiveSuffix) || holdsRun(path)):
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

// supersededSuffix marks the directory of an incomplete run that a resumed series has replaced.
const supersededSuffix = "-incomplete"

// MarkSuperseded renames the directory of an incomplete run, so that Find counts it and no longer returns it.
func MarkSuperseded(dir string) error {
	for n := 1; ; n++ {
		to := dir + supersededSuffix
		if n > 1 {
			to += "-" + strconv.Itoa(n)
		}

		if _, err := os.Lstat(to); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return i18n.Errorf("moving %s aside: %w", dir, err)
		}

		if err := os.Rename(dir, to); err != nil {
			return i18n.Errorf("renaming the incomplete run %s: %w", filepath.Base(dir), err)
		}
		return nil
	}
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}
