package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"rmqbench/report"
	"rmqbench/report/compare"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// compareFile is the name of the page of a comparison.
const compareFile = "compare.html"

// runFolder returns the folder that an argument means, of a run or of a series,
// by itself or below the place where runs are kept; "" when there is none.
func runFolder(arg string) string {
	for _, dir := range []string{arg, filepath.Join(results.DefaultRoot, arg)} {
		if filepath.Base(dir) == results.RunFile && isFile(dir) {
			return filepath.Dir(dir)
		}
		if isFolder(dir) {
			return dir
		}
	}
	return ""
}

// openRuns opens every run in and below the arguments, in order. left counts
// those that were moved aside because they were made again.
func openRuns(args []string) (recs []*results.Record, left int, err error) {
	for _, arg := range args {
		dir := runFolder(arg)
		if _, err := os.Stat(arg); dir == "" && errors.Is(err, fs.ErrNotExist) {
			return nil, 0, fmt.Errorf("%s is not there; give the folder of a run, or of a series of runs, such as one below %s", arg, results.DefaultRoot)
		}
		if dir == "" || isArchive(arg) { // a file: it holds a run, or says why it does not
			rec, err := openRun(arg)
			if err != nil {
				return nil, 0, err
			}
			recs = append(recs, rec)
			continue
		}
		dirs, aside := runner.Find(dir)
		if len(dirs) == 0 {
			return nil, 0, noRunIn(dir)
		}
		below, err := openAll(dirs)
		if err != nil {
			return nil, 0, err
		}
		recs, left = append(recs, below...), left+aside
	}
	return recs, left, nil
}

func noRunIn(dir string) error {
	return fmt.Errorf("%s holds no run: neither it nor a folder in it has a %s or an archive (%s)", dir, results.RunFile, results.ArchiveSuffix)
}

// madeAgain tells the reader of a comparison of runs that were moved aside.
func madeAgain(left int) []string {
	if left == 0 {
		return nil
	}
	return []string{fmt.Sprintf("Runs left out because they were broken off and made again: %d.", left)}
}

// openAll opens the runs of one argument in the order in which they were made,
// so that a comparison that is looked at again has the same base and columns.
func openAll(dirs []string) ([]*results.Record, error) {
	var recs []*results.Record
	for _, d := range dirs {
		rec, err := openFound(d)
		if err != nil {
			return nil, fmt.Errorf("%w; mend it, or name the other runs one by one", err)
		}
		recs = append(recs, rec)
	}
	slices.SortStableFunc(recs, func(a, b *results.Record) int { return a.Run.Started.Compare(b.Run.Started) })
	return recs, nil
}

// openFound reads a run from its folder or its archive.
func openFound(path string) (*results.Record, error) {
	if isArchive(path) {
		return openArchive(path)
	}
	return runner.Open(path)
}

// checkPage refuses to write over a file that is no page of ours.
func checkPage(path string) error {
	if isStream(path) { // /dev/null, of who wants no page
		return nil
	}
	body, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("looking at what is in the place of the page: %w; name another one with --out", err)
	case len(body) > 0 && !report.IsGeneratedPage(body):
		return fmt.Errorf("%s is there and was not made by rmqbench: move it away, or name another place with --out", path)
	}
	return nil
}

// savePage writes the page of a comparison, over an older one but over nothing else.
func savePage(path string, c *compare.Comparison) error {
	var page bytes.Buffer
	if err := c.HTML(&page); err != nil {
		return fmt.Errorf("comparing: %w", err)
	}
	if err := replaceOurs(path, page.Bytes()); err != nil {
		return fmt.Errorf("writing the comparison: %w", err)
	}
	return nil
}
