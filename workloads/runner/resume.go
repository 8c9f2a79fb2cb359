package runner

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/results"
)

// A series has no state beside its runs, in the directories 1, 2, 3, …. A run is complete if its run.json
// says so, and that file is replaced atomically when the run ends. A series can therefore be resumed wherever
// the generator was killed.

// keptRuns returns the rounds whose runs in out are complete, and renames the incomplete ones. own describes
// the runs of this series; nothing is renamed if out holds a run of another one. Without Resume, any run in out
// is an error.
func (o *SeriesOptions) keptRuns(out string, own *results.Run) (map[int]bool, error) {
	if !o.Resume {
		for i := range o.Repeat {
			if dir := o.Dir(out, i); o.Repeat > 1 && isFile(filepath.Join(dir, results.RunFile)) {
				return nil, fmt.Errorf("%s already holds a run: continue its series with --resume, or choose another directory with --out", dir)
			}
		}
		return nil, nil
	}
	kept := map[int]bool{}
	if _, err := Open(out); o.Repeat > 1 && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds a single run, not a series; choose another directory with --out", out)
	}
	var incomplete []string
	var otherMachine error
	for i := range o.Repeat {
		dir := o.Dir(out, i)
		rec, err := Open(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if info, err := os.Stat(dir); err == nil && info.IsDir() { // its run.json was never written
				incomplete = append(incomplete, dir)
			}
			continue
		case err != nil:
			return nil, fmt.Errorf("run %d of the series: %w; choose another directory with --out", i+1, err)
		}
		if why := SeriesDiff(own, &rec.Run); why != "" {
			return nil, fmt.Errorf("%s holds a run of another series: it differs in %s; choose another directory with --out", dir, why)
		}
		if rec.Recovered || rec.Run.Verdict.Status == results.Incomplete {
			incomplete = append(incomplete, dir)
			continue
		}
		kept[i] = true
		otherMachine = cmp.Or(otherMachine, CheckSameMachine(dir, rec.Run.Environment))
	}
	if len(kept) < o.Repeat && otherMachine != nil {
		return nil, otherMachine
	}
	for _, dir := range incomplete {
		if err := markSuperseded(dir); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// SeriesDiff describes why two runs do not belong to one series. It returns "" if they do.
func SeriesDiff(own, kept *results.Run) string {
	switch {
	case !own.Workload.SameLoad(&kept.Workload) || own.Workload.Seed != kept.Workload.Seed:
		return "its workload"
	case own.RatesByDueTime != kept.RatesByDueTime:
		return "its rates, which an older rmqbench counted by due time"
	case own.Profile.Name != kept.Profile.Name || own.Profile.Kind != kept.Profile.Kind:
		return fmt.Sprintf("its target (%s, requested %s)", kept.Profile.Name, own.Profile.Name)
	case own.Driver != kept.Driver:
		return fmt.Sprintf("its driver (%s, requested %s)", kept.Driver, own.Driver)
	case !sameSets(own.Workload.Set, kept.Workload.Set):
		return fmt.Sprintf("its settings (%s, requested %s)", settingsText(kept.Workload.Set), settingsText(own.Workload.Set))
	}
	return ""
}

// CheckSameMachine returns an error if the runs in dir, whose environment is kept, were made on another
// machine, because new runs would not be comparable with them. The zero Environment, of runs that never
// started, is accepted.
func CheckSameMachine(dir string, kept results.Environment) error {
	there, here := describeMachine(kept), describeMachine(results.Probe(dir))
	if kept.Cores == 0 || there == here {
		return nil
	}
	return fmt.Errorf("%s was made on another machine (%s; this one is %s): continue there, "+
		"or choose another directory with --out", dir, there, here)
}

func sameSets(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func settingsText(all []string) string {
	return cmp.Or(strings.Join(all, " "), "none")
}

// supersededSuffix marks the directory of an incomplete run that a resumed series has replaced.
const supersededSuffix = "-incomplete"

// markSuperseded renames dir to an unused name with supersededSuffix.
func markSuperseded(dir string) error {
	for n := 1; ; n++ {
		to := dir + supersededSuffix
		if n > 1 {
			to += "-" + strconv.Itoa(n)
		}
		if _, err := os.Lstat(to); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("moving %s aside: %w", dir, err)
		}
		if err := os.Rename(dir, to); err != nil {
			return fmt.Errorf("renaming the incomplete run %s: %w", filepath.Base(dir), err)
		}
		return nil
	}
}

// describeMachine rounds the memory size, which varies slightly from one boot to the next.
func describeMachine(e results.Environment) string {
	return fmt.Sprintf("%s, %s, %.3g GiB, %s", e.CPU, results.CoresOf(e.Cores, e.CPULimit), float64(e.MemoryBytes)/(1<<30), e.Kernel)
}
