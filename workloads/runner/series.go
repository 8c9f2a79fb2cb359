package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// SeriesOptions configure Series.
type SeriesOptions struct {
	Repeat int  // runs of each job
	Resume bool // keep the complete runs in the jobs' directories, and execute only the missing runs
	// CoolDown is the longest wait before each run for the machine to become idle, so that the aftereffects of
	// the previous run, such as dirty pages, do not affect the next run. Zero disables the wait.
	CoolDown time.Duration
	Observer SeriesObserver // may be nil
}

// Dir returns the directory of a job's run in a round, which is counted from 0. out is the job's Options.Out.
// The result is a numbered directory below out, or out itself if there is only one round or out is empty.
func (o *SeriesOptions) Dir(out string, round int) string {
	if out == "" || o.Repeat == 1 {
		return out
	}
	return filepath.Join(out, strconv.Itoa(round+1))
}

// SeriesObserver follows a sequence of runs. Its methods are called by the goroutine that executes the runs.
type SeriesObserver interface {
	// Note receives a sentence for the user between runs.
	Note(i18n.Message)
	// RunStarting returns the observer of a run, or nil.
	RunStarting(*Job) Observer
	// RunEnded is called after each run, and for each complete run that a resumed series keeps.
	RunEnded(Result)
}

func (nopObserver) RunStarting(*Job) Observer { return nil }
func (nopObserver) RunEnded(Result)           {}

// Result is the outcome of one run of a series.
type Result struct {
	Job    *Job
	Record *results.Record // as from Job.Run
	Err    error
	Kept   bool // the run was already complete, and was read from disk
	Noisy  bool // the run began although the machine had not become idle within CoolDown
}

// Round is one run of every job.
type Round struct {
	Index   int      // from 0
	Results []Result // in the order of execution
	// BaseCPU is the share of all CPUs that was in use before the first run. It is only measured with CoolDown.
	BaseCPU float64
}

// Series runs each job o.Repeat times, and yields after every round.
//
// Jobs with the same profile, driver and overrides form a variant. Variants are interleaved, A B, B A, A B, …,
// so that drift of the machine affects all variants equally. The workloads of one variant run back to back, and
// share a start of the target if they need the same broker settings.
//
// A failed run is one of the round's Results, and does not end the series. The series ends with an error, which
// is yielded with the runs of the current round so far, if the series cannot begin, if a run's error wraps
// ErrUsage, or if ctx is canceled or a generator is lost while runs remain in the round.
func Series(ctx context.Context, jobs []*Job, o SeriesOptions) iter.Seq2[Round, error] {
	if o.Observer == nil {
		o.Observer = nopObserver{}
	}

	return func(yield func(Round, error) bool) {
		s := &series{SeriesOptions: o, kept: map[*Job]map[int]bool{}, idle: idleWaiter{limit: o.CoolDown, cpuTimes: readCPUTimes}}
		if err := s.prepare(ctx, jobs); err != nil {
			yield(Round{}, err)
			return
		}

		variants := groupByVariant(jobs)
		for i := range o.Repeat {
			round := Round{Index: i}
			var err error
			for _, variant := range variants {
				if err = s.runVariant(ctx, variant, &round); err != nil {
					break
				}
			}

			round.BaseCPU = s.idle.base
			if !yield(round, err) || err != nil {
				return
			}

			slices.Reverse(variants)
		}
	}
}

type series struct {
	SeriesOptions
	kept map[*Job]map[int]bool // by round
	idle idleWaiter
}

// prepare finds the runs to keep, and checks that the targets of the remaining runs can be started. Without this
// check, one variant could run in vain before another variant fails to start.
func (s *series) prepare(ctx context.Context, jobs []*Job) (err error) {
	for _, j := range jobs {
		if s.kept[j], err = s.keptRuns(&j.Options, j.Describe()); err != nil {
			return UsageError(err)
		}
	}

	for _, j := range jobs {
		if len(s.kept[j]) == s.Repeat || len(jobs)*s.Repeat == 1 {
			continue
		}
		if err := j.Profile.Prepare(ctx, s.Observer.Note); err != nil {
			return i18n.Errorf("%s cannot be started: %w", j.Profile.Name, err)
		}
	}

	return nil
}

func groupByVariant(jobs []*Job) (variants [][]*Job) {
	for _, j := range jobs {
		i := slices.IndexFunc(variants, func(v []*Job) bool {
			a, b := &v[0].Options, &j.Options
			return a.Profile == b.Profile && a.Driver == b.Driver && slices.Equal(a.Set, b.Set)
		})
		if i < 0 {
			i = len(variants)
			variants = append(variants, nil)
		}

		variants[i] = append(variants[i], j)
	}

	return variants
}

// runVariant adds one run of each job of a variant to round.
func (s *series) runVariant(ctx context.Context, jobs []*Job, round *Round) error {
	var shared *SharedTarget
	if len(jobs) > 1 {
		shared = &SharedTarget{}
		defer shared.Close(jobs[0].Options.Abort)
	}

	for _, j := range jobs {
		dir := s.Dir(j.Options.Out, round.Index)
		result := Result{Job: j, Kept: s.kept[j][round.Index]}
		if result.Kept {
			result.Record, result.Err = Open(dir)
		} else {
			if err := j.Options.Fleet.Err(); err != nil {
				return i18n.Errorf("the series cannot go on: %w; --resume makes the runs that are missing", err)
			}
			result.Noisy = j.Options.Remote == nil && !s.awaitIdle(ctx)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			result.Record, result.Err = j.WithOut(dir).newRun(s.Observer.RunStarting(j), shared).execute(ctx)
		}

		s.Observer.RunEnded(result)
		round.Results = append(round.Results, result)
		if errors.Is(result.Err, ErrUsage) {
			return result.Err
		}
	}

	return nil
}

func (s *series) awaitIdle(ctx context.Context) bool {
	took, idle := s.idle.wait(ctx)
	if !idle && ctx.Err() == nil {
		s.Observer.Note(i18n.Sprintf("The machine is busy with something else: it did not become idle within %s. Continuing.",
			took.Round(time.Second)))
	} else if took > 0 {
		s.Observer.Note(i18n.Sprintf("The machine was idle again after %s.", took.Round(100*time.Millisecond)))
	}
	return idle
}

const (
	idleSampleInterval = time.Second
	idleSamples        = 2    // consecutive samples that must find the machine idle
	idleMargin         = 0.05 // CPU share that may be in use beyond the base
)

// idleWaiter waits until CPU use is back at its level before the first run.
type idleWaiter struct {
	limit    time.Duration
	cpuTimes func() (busy, total float64, err error) // cumulative CPU seconds
	hasBase  bool
	base     float64 // CPU share in use before the first run
}

// wait returns how long it waited, and whether the machine became idle. The first call only measures the
// baseline CPU use. Without CPU statistics, as on systems other than Linux, it does not wait.
func (q *idleWaiter) wait(ctx context.Context) (took time.Duration, idle bool) {
	if q.limit <= 0 {
		return 0, true
	}

	if !q.hasBase {
		q.hasBase = true
		q.base, _ = q.sampleCPU(ctx)
		return 0, true
	}

	began := time.Now()
	for consecutive := 0; consecutive < idleSamples; {
		if time.Since(began) >= q.limit || ctx.Err() != nil {
			return time.Since(began), false
		}

		share, ok := q.sampleCPU(ctx)
		switch {
		case !ok:
			return 0, true
		case share <= q.base+idleMargin:
			consecutive++
		default:
			consecutive = 0
		}
	}

	return time.Since(began), true
}

// sampleCPU measures the share of all CPUs that is busy or waiting for I/O.
func (q *idleWaiter) sampleCPU(ctx context.Context) (share float64, ok bool) {
	busy, total, err := q.cpuTimes()
	if err != nil {
		return 0, false
	}
	if !driver.Sleep(ctx, idleSampleInterval) {
		return 0, false
	}

	after, all, err := q.cpuTimes()
	if err != nil || all <= total {
		return 0, false
	}
	return (after - busy) / (all - total), true
}

// readCPUTimes reads /proc/stat.
func readCPUTimes() (busy, total float64, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0, err
	}

	stat, err := fs.Stat()
	if err != nil {
		return 0, 0, err
	}

	c := stat.CPUTotal // guest time is included in User
	busy = c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal + c.Iowait
	return busy, busy + c.Idle, nil
}

// The only state of a series is its runs, in the directories 1, 2, 3, …. A run is complete if its run.json says
// so, and run.json is replaced atomically when the run ends. A series can therefore be resumed no matter when
// the generator was killed.

// keptRuns returns the rounds whose runs in job.Out are complete, and renames the directories of incomplete
// runs. own describes the runs of this series. If job.Out holds a run of another series, keptRuns renames
// nothing and returns an error. Without Resume, any existing run is an error.
func (o *SeriesOptions) keptRuns(job *Options, own *results.Run) (map[int]bool, error) {
	out := job.Out
	if !o.Resume {
		for i := range o.Repeat {
			if dir := o.Dir(out, i); o.Repeat > 1 && isFile(filepath.Join(dir, results.RunFile)) {
				return nil,
					i18n.Errorf("%s already holds a run: continue its series with --resume, or choose another directory with --out", dir)
			}
		}
		return nil, nil
	}

	kept := map[int]bool{}
	if _, err := Open(out); o.Repeat > 1 && !errors.Is(err, fs.ErrNotExist) {
		return nil, i18n.Errorf("%s holds a single run, not a series; choose another directory with --out", out)
	}

	var incomplete []string
	var otherMachine error
	for i := range o.Repeat {
		dir := o.Dir(out, i)
		rec, err := Open(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if info, err := os.Stat(dir); err == nil && info.IsDir() { // the run never wrote its run.json
				incomplete = append(incomplete, dir)
			}
			continue
		case err != nil:
			return nil, i18n.Errorf("run %d of the series: %w; choose another directory with --out", i+1, err)
		}

		if why := SeriesDiff(own, &rec.Run); !why.IsZero() {
			return nil, i18n.Errorf("%s holds a run of another series: it differs in %s; choose another directory with --out", dir, why)
		}
		if rec.Run.Result() == results.ResultIncomplete { // a run that failed is never replaced, even if it did not finish
			incomplete = append(incomplete, dir)
			continue
		}

		kept[i] = true
		otherMachine = cmp.Or(otherMachine, job.CheckSameMachine(dir, rec.Run.Environment))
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

// SeriesDiff describes why two runs do not belong to the same series. It returns the zero Message if they belong
// together.
func SeriesDiff(own, kept *results.Run) i18n.Message {
	switch {
	case !own.Workload.SameLoad(&kept.Workload) || own.Workload.Seed != kept.Workload.Seed:
		return i18n.Sprintf("its workload")
	case own.Profile.Name != kept.Profile.Name || own.Profile.Kind != kept.Profile.Kind:
		return i18n.Sprintf("its target (%s, requested %s)", kept.Profile.Name, own.Profile.Name)
	case own.Driver != kept.Driver:
		return i18n.Sprintf("its driver (%s, requested %s)", kept.Driver, own.Driver)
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
	if kept.Cores == 0 || o.Remote != nil || there == here {
		return nil
	}
	return i18n.Errorf("%s was made on another machine (%s; this one is %s): continue there, "+
		"or choose another directory with --out", dir, there, here)
}

func settingsText(all Settings) string { return cmp.Or(all.String(), "none") }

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
			return i18n.Errorf("moving %s aside: %w", dir, err)
		}

		if err := os.Rename(dir, to); err != nil {
			return i18n.Errorf("renaming the incomplete run %s: %w", filepath.Base(dir), err)
		}
		return nil
	}
}

// describeMachine identifies a machine by its CPU, cores, memory and kernel. The memory size is rounded, because
// it varies slightly from one boot to the next.
func describeMachine(e results.Environment) string {
	return fmt.Sprintf("%s, %s, %.3g GiB, %s", e.CPU, results.CoresOf(e.Cores, e.CPULimit), float64(e.MemoryBytes)/(1<<30), e.Kernel)
}
