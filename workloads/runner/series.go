package runner

import (
	"context"
	"errors"
	"iter"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/results"
	"rmqbench/workloads/internal/cooldown"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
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
	Note(Message)
	// RunStarting returns the observer of a run, or nil.
	RunStarting(*Job) Observer
	// RunEnded is called after each run, and for each complete run that a resumed series keeps.
	RunEnded(Result)
}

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
		s := &series{options: o, kept: map[*Job]map[int]bool{}, idle: cooldown.New(o.CoolDown)}
		if err := s.prepare(ctx, jobs); err != nil {
			yield(Round{}, jobs[0].Options.Console.addOptions(err))
			return
		}

		variants := groupByVariant(jobs)
		for i := range o.Repeat {
			round, err := s.runRound(ctx, i, variants)
			if !yield(round, err) || err != nil {
				return
			}
			slices.Reverse(variants)
		}
	}
}

// series is one execution of Series.
type series struct {
	options SeriesOptions
	kept    map[*Job]map[int]bool // the complete runs of each job, by round
	idle    *cooldown.Waiter
}

// prepare finds the runs to keep, and checks that the targets of the remaining runs can be started. Without this
// check, one variant could run in vain before another variant fails to start.
func (s *series) prepare(ctx context.Context, jobs []*Job) (err error) {
	for _, j := range jobs {
		if s.kept[j], err = s.options.keptRuns(&j.Options, j.Describe()); err != nil {
			return usage.Wrap(err)
		}
	}

	for _, j := range jobs {
		if len(s.kept[j]) == s.options.Repeat || len(jobs)*s.options.Repeat == 1 {
			continue
		}
		if err := j.Profile.Prepare(ctx, s.options.Observer.Note); err != nil {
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

func (s *series) runRound(ctx context.Context, index int, variants [][]*Job) (round Round, err error) {
	round.Index = index
	for _, variant := range variants {
		if err = s.runVariant(ctx, variant, &round); err != nil {
			break
		}
	}

	round.BaseCPU = s.idle.Base()
	return round, err
}

// runVariant adds one run of each job of a variant to round.
func (s *series) runVariant(ctx context.Context, jobs []*Job, round *Round) error {
	var shared *session.Shared
	if len(jobs) > 1 {
		shared = new(session.Shared)
		defer shared.Close(jobs[0].Options.Console.Interrupts.AbortContext())
	}

	for _, j := range jobs {
		result, err := s.runJob(ctx, j, round.Index, shared)
		if err != nil {
			return j.Options.Console.addOptions(err)
		}

		s.options.Observer.RunEnded(result)
		round.Results = append(round.Results, result)
		if errors.Is(result.Err, ErrUsage) {
			return result.Err
		}
	}

	return nil
}

// runJob makes a job's run of a round, or reads it if it is kept. It returns an error only if the run cannot begin.
func (s *series) runJob(ctx context.Context, j *Job, round int, shared *session.Shared) (Result, error) {
	dir := s.options.Dir(j.Options.Out, round)
	result := Result{Job: j, Kept: s.kept[j][round]}
	if result.Kept {
		result.Record, result.Err = Open(dir)
		return result, nil
	}

	if err := j.Options.Generators.Err(); err != nil {
		return result, i18n.Errorf("the series cannot go on: %w; %s makes the runs that are missing", err, option.Resume)
	}
	if !j.Options.isRemote() { // otherwise the state of this machine does not matter
		result.Noisy = !s.awaitIdle(ctx)
	}
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}

	result.Record, result.Err = j.WithOut(dir).runOn(ctx, shared, s.options.Observer.RunStarting(j))
	return result, nil
}

func (s *series) awaitIdle(ctx context.Context) bool {
	took, isIdle := s.idle.Wait(ctx)
	if !isIdle && ctx.Err() == nil {
		s.options.Observer.Note(i18n.Sprintf("The machine is busy with something else: it did not become idle within %s. Continuing.",
			took.Round(time.Second)))
	} else if took > 0 {
		s.options.Observer.Note(i18n.Sprintf("Waited %s for the last run's CPU use to end.", took.Round(100*time.Millisecond)))
	}
	return isIdle
}
