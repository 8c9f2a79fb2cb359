package main

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// resolveRunDir returns the directory of a run or series that arg names, as a path or below
// results.DefaultRoot. It returns "" if there is none.
func resolveRunDir(arg string) string {
	for _, dir := range []string{arg, filepath.Join(results.DefaultRoot, arg)} {
		if filepath.Base(dir) == results.RunFile && isFile(dir) {
			return filepath.Dir(dir)
		}
		if isDir(dir) {
			return dir
		}
	}

	return ""
}

// openRuns opens every run in and below the arguments, in order. skipped counts the incomplete runs that
// --resume has replaced.
func openRuns(args []string) (recs []*results.Record, skipped int, err error) {
	for _, arg := range args {
		paths, superseded, err := findRuns(arg)
		if err != nil {
			return nil, 0, err
		}

		first := len(recs)
		for _, path := range paths {
			rec, err := openPath(path)
			if err != nil && len(paths) > 1 {
				return nil, 0, i18n.Errorf("%w; fix it, or name the other runs one by one", err)
			} else if err != nil {
				return nil, 0, err
			}
			recs = append(recs, rec)
		}

		// A comparison must always have the same base and columns.
		slices.SortStableFunc(recs[first:], func(a, b *results.Record) int { return a.Run.Started.Compare(b.Run.Started) })
		skipped += superseded
	}

	return recs, skipped, nil
}

// findRuns is runner.Find for an argument, which may also be an archive or a name below results.DefaultRoot.
func findRuns(arg string) (paths []string, superseded int, err error) {
	dir := resolveRunDir(arg)
	if _, err := os.Stat(arg); dir == "" && errors.Is(err, fs.ErrNotExist) {
		return nil, 0, i18n.Errorf("%s does not exist; give the directory of a run or a series, such as one below %s",
			arg, results.DefaultRoot)
	}
	if dir == "" || isArchive(arg) { // a file, which should be an archive
		return []string{arg}, 0, nil
	}

	paths, superseded = results.Find(dir)
	if len(paths) == 0 {
		return nil, 0, noRunIn(dir)
	}
	return paths, superseded, nil
}

func noRunIn(dir string) error {
	return i18n.Errorf("%s holds no run: neither it nor a subdirectory has a %s or an archive (%s)", dir, results.RunFile,
		results.ArchiveSuffix)
}

// openPath reads a run from its directory or its archive.
func openPath(path string) (*results.Record, error) {
	if isArchive(path) {
		return openArchive(path)
	}
	return runner.Open(path)
}

// isArchive reports whether arg is a file that should be an archive of a run.
func isArchive(arg string) bool { return isFile(arg) && !strings.HasSuffix(arg, ".json") }

// openReadable opens every readable run in and below the arguments, and returns a note for each of the others.
// An argument that does not exist is an error.
func openReadable(args []string) (recs []*results.Record, skipped []i18n.Message, err error) {
	for _, arg := range args {
		dir := resolveRunDir(arg)
		paths := []string{arg}
		var searches []string
		switch {
		case isArchive(arg):
		case dir == "" && arg == results.DefaultRoot:
			return nil, nil, i18n.Errorf("there are no runs in %s: "+
				"make some with `rmqbench run flashsale.yaml`, or name their directory", arg)
		case dir == "":
			return nil, nil, i18n.Errorf("%s does not exist; give a directory with runs, such as %s", arg, results.DefaultRoot)
		default:
			paths, _ = results.Find(dir)
			paths, searches = splitCapacitySteps(filepath.Clean(dir), paths)
		}

		for _, search := range searches {
			skipped = append(skipped, i18n.Coded("trend.capacitySearch",
				"Excluded: the runs of the capacity search %s, each of which has its own rate.", search))
		}

		for _, path := range paths {
			rec, err := openPath(path)
			if err != nil {
				skipped = append(skipped, i18n.Coded("trend.unreadable", "Excluded: %v.", err))
				continue
			}
			recs = append(recs, rec)
		}
	}

	if len(recs)+len(skipped) == 0 {
		return nil, nil, noRunIn(strings.Join(args, ", "))
	}
	return recs, skipped, nil
}

// splitCapacitySteps removes the runs of capacity searches below dir, and returns the directories of those
// searches. In a trend each step would be a series of its own.
func splitCapacitySteps(dir string, runs []string) (rest, searches []string) {
	for _, run := range runs {
		in := filepath.Dir(run)
		switch {
		case run == dir, in == dir, !isFile(filepath.Join(in, results.CapacityFile)):
			rest = append(rest, run)
		case !slices.Contains(searches, in):
			searches = append(searches, in)
		}
	}

	return rest, searches
}

// expandRuns replaces the directory of a series, comparison or search with those of its runs. A directory
// without runs stays, so that openRun reports it.
func expandRuns(args []string) (runs []string) {
	for _, arg := range args {
		var below []string
		if dir := resolveRunDir(arg); dir != "" {
			below, _ = results.Find(dir)
		}
		if len(below) == 0 {
			below = []string{arg}
		}
		runs = append(runs, below...)
	}

	return runs
}

// openRun reads a run given as a directory, as a name below results.DefaultRoot, or as an archive.
func openRun(arg string) (*results.Record, error) {
	if isArchive(arg) {
		return openArchive(arg)
	}

	rec, err := runner.Open(cmp.Or(resolveRunDir(arg), arg))
	if errors.Is(err, results.ErrSchema) {
		return nil, err
	}
	if err != nil {
		return nil, i18n.Errorf("%w; give the directory of a run, such as one below %s", err, results.DefaultRoot)
	}

	return rec, nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}
