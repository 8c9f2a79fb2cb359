package runner

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/results"
)

// The only state of a series is its runs, in the directories 1, 2, 3, …. A run is complete if its run.json says
// so, and run.json is replaced atomically when the run ends. A series can therefore be resumed no matter when
// the generator was killed.

// keptRuns returns the rounds whose runs in job.Out are complete, and renames the directories of incomplete
// runs. own describes the runs of this series. If job.Out holds a run of another series, keptRuns renames
// nothing and returns an error. Without Resume, any existing run is an error.
func (o *SeriesOptions) keptRuns(job *Options, own *results.Run) (map[int]bool, error) {
	if !o.Resume {
		return nil, o.checkUnused(job.Out)
	}
	if _, err := Open(job.Out); o.Repeat > 1 && !errors.Is(err, fs.ErrNotExist) {
		return nil, i18n.Errorf("%s holds a single run, not a series; choose another directory with %s", job.Out, option.Out)
	}

	kept := map[int]bool{}
	var incomplete []string
	var otherMachine error
	for round := range o.Repeat {
		dir := o.Dir(job.Out, round)
		complete, err := readComplete(dir, round, own)
		switch {
		case err != nil:
			return nil, err
		case complete != nil:
			kept[round] = true
			otherMachine = cmp.Or(otherMachine, job.CheckSameMachine(dir, complete.Environment))
		case isDir(dir): // the run may not even have written its run.json
			incomplete = append(incomplete, dir)
		}
	}

	if len(kept) < o.Repeat && otherMachine != nil {
		return nil, otherMachine
	}
	for _, dir := range incomplete {
		if err := results.MarkSuperseded(dir); err != nil {
			return nil, err
		}
	}

	return kept, nil
}

// checkUnused returns an error if a directory of the series below out holds a run.
func (o *SeriesOptions) checkUnused(out string) error {
	for round := range o.Repeat {
		if dir := o.Dir(out, round); o.Repeat > 1 && isFile(filepath.Join(dir, results.RunFile)) {
			return i18n.Errorf("%s already holds a run: continue its series with %s, or choose another directory with %s",
				dir, option.Resume, option.Out)
		}
	}
	return nil
}

// readComplete returns the run of a round if dir holds a complete one, and otherwise nil. It returns an error if the run does
// not belong to the series that own describes.
func readComplete(dir string, round int, own *results.Run) (*results.Run, error) {
	record, err := Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, i18n.Errorf("run %d of the series: %w; choose another directory with %s", round+1, err, option.Out)
	}

	if why := SeriesDiff(own, &record.Run); !why.IsZero() {
		return nil, i18n.Errorf("%s holds a run of another series: it differs in %s; choose another directory with %s",
			dir, why, option.Out)
	}
	if record.Run.Result() == results.ResultIncomplete { // a run that failed is never replaced, even if it did not finish
		return nil, nil
	}
	return &record.Run, nil
}

// SeriesDiff describes why two runs do not belong to the same series. It returns the zero Message if they belong
// together.
func SeriesDiff(own, kept *results.Run) Message {
	switch {
	case !own.Workload.SameLoad(&kept.Workload) || own.Workload.Seed != kept.Workload.Seed:
		return i18n.Sprintf("its workload")
	case own.Profile.Name != kept.Profile.Name || own.Profile.Kind != kept.Profile.Kind:
		return i18n.Sprintf("its cluster (%s, requested %s)", kept.Profile.Name, own.Profile.Name)
	case own.Driver != kept.Driver:
		return i18n.Sprintf("its driver (%s, requested %s)", kept.Driver, own.Driver)
	case own.Protocol != kept.Protocol && own.Protocol != "" && kept.Protocol != "": // a Remote does not know it in advance
		return i18n.Sprintf("its protocol (%s, requested %s)", kept.Protocol, own.Protocol)
	case own.GeneratorCount() != kept.GeneratorCount():
		return i18n.Sprintf("its number of generators (%d, requested %d)", kept.GeneratorCount(), own.GeneratorCount())
	case !slices.Equal(own.Workload.Set.SortedStrings(), kept.Workload.Set.SortedStrings()):
		return i18n.Sprintf("its settings (%s, requested %s)", settingsText(kept.Workload.Set), settingsText(own.Workload.Set))
	}

	return i18n.None
}

// CheckSameMachine returns an error if the runs in dir were made on another machine, because new runs would not
// be comparable with them. kept is the environment that these runs recorded. The zero Environment, of runs that
// never started, is accepted. With a Remote every environment is accepted, because Kubernetes chooses the
// machines.
func (o *Options) CheckSameMachine(dir string, kept results.Environment) error {
	there := describeMachine(kept)
	here := describeMachine(results.Probe(dir))
	if kept.Cores == 0 || o.isRemote() || there == here {
		return nil
	}
	return o.Console.addOptions(i18n.Errorf("%s was made on another machine (%s; this one is %s): continue there, "+
		"or choose another directory with %s", dir, there, here, option.Out))
}

func settingsText(all Settings) string { return cmp.Or(all.String(), "none") }

// describeMachine identifies a machine by its CPU, cores, memory and kernel. The memory size is rounded, because
// it varies slightly from one boot to the next.
func describeMachine(e results.Environment) string {
	return fmt.Sprintf("%s, %s, %.3g GiB, %s", e.CPU, results.CoresOf(e.Cores, e.CPULimit), float64(e.MemoryBytes)/(1<<30), e.Kernel)
}
func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}
