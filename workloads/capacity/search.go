// Package capacity finds the highest rate at which a target meets its objectives, names the resource that
// is exhausted above it, and computes a capacity plan. It is the library behind `rmqbench capacity`.
//
// [Prepare] validates a search and [Search.Run] executes it. Each step is an ordinary run of the workload
// with all rates multiplied by one factor, and can be repeated by hand with the same --set flags.
//
// The choice of the next step, [Next], is a pure function of the steps so far. A search can therefore be
// resumed from its record, and tested without a target. Like runner, the package prints nothing.
package capacity

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// Observer follows a search. Its methods are called by the goroutine of Search.Run.
type Observer interface {
	runner.SeriesObserver
	// StepStarting is called before the run of a step, with the step's number from 1 and the reference phase.
	StepStarting(number int, phase string, step Step)
	// StepEnded is called with the evaluation of a step that was not interrupted.
	StepEnded(*results.CapacityStep)
	// DrainStarting is called before the run that measures how fast a backlog drains.
	DrainStarting(phase string, rate float64)
}

// Run searches, measures the drain rate and computes the plan. The record is saved after every step, so a
// search can be resumed. Answer.End says why it ended; cancellation of ctx and MaxTime are not errors.
//
// The record is nil if the directory of the search cannot be used. Otherwise it is returned even with an error.
func (h *Search) Run(ctx context.Context, observer Observer) (*results.Capacity, error) {
	h.observer = observer
	if err := h.open(); err != nil {
		return nil, runner.UsageError(err)
	}
	err := h.search(ctx)
	if err == nil {
		err = h.drain(ctx)
	}
	return h.record, errors.Join(err, h.finish())
}

// finish computes the plan and saves the record.
func (h *Search) finish() error {
	c := h.record
	c.Plan = PlanFor(c)
	resumable := slices.Contains([]End{Interrupted, OutOfTime, Failed}, End(c.Answer.End))
	if !resumable && c.Finished.IsZero() { // a new plan does not change when the search ended
		c.Finished = time.Now().UTC()
	}
	return c.Save(h.dir)
}

func (h *Search) notef(format string, args ...any) { h.observer.Note(fmt.Sprintf(format, args...)) }

// open begins the folder of the search, or reads what it has.
func (h *Search) open() (err error) {
	if h.dir == "" {
		if h.dir, err = results.NewDir(results.ID(time.Now(), h.job.Plan.Name, h.job.Profile.Name) + "-capacity"); err != nil {
			return err
		}
	}
	kept, err := results.OpenCapacity(h.dir)
	switch {
	case err == nil && !h.config.Resume:
		return fmt.Errorf("%s holds a search already: go on with it with --resume, or choose another folder with --out", h.dir)
	case err == nil:
		return h.adopt(kept)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w; nothing was changed; choose another folder with --out", err)
	}
	entries, err := os.ReadDir(h.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--out %s: %w", h.dir, err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s holds other files and no search: choose another folder with --out", h.dir)
	}
	if err := os.MkdirAll(h.dir, 0o755); err != nil {
		return fmt.Errorf("making the folder of the search: %w", err)
	}
	h.record.Started = time.Now().UTC()
	return h.record.Save(h.dir)
}

// adopt goes on with a search that was begun, if it is the same one.
func (h *Search) adopt(kept *results.Capacity) error {
	own := h.record
	why := runner.SeriesDiff(&results.Run{Workload: own.Workload, Profile: own.Profile, Driver: own.Driver},
		&results.Run{Workload: kept.Workload, Profile: kept.Profile, Driver: kept.Driver})
	if why == "" && !slices.Equal(own.Objectives, kept.Objectives) {
		why = fmt.Sprintf("its objectives (%s, asked for %s)", strings.Join(kept.Objectives, ", "), strings.Join(own.Objectives, ", "))
	}
	if why != "" {
		return fmt.Errorf("%s holds another search: it differs in %s; choose another folder with --out", h.dir, why)
	}
	for _, s := range kept.Steps {
		if s.Rate <= 0 || s.Length <= 0 || s.Outcome == "" {
			return fmt.Errorf("%s in %s is damaged: step %s has no rate or no outcome; choose another folder with --out", results.CapacityFile, h.dir, s.Folder)
		}
	}
	kept.Ask, kept.MaxRate, kept.Tolerance, kept.Tool = own.Ask, own.MaxRate, own.Tolerance, own.Tool
	kept.Latencies, kept.Peak = own.Latencies, own.Peak
	h.record = kept
	if _, at := Next(h.options, h.done()); at.End != "" { // its answer can be planned with on any machine
		return nil
	}
	return runner.CheckSameMachine(h.dir, kept.Environment)
}

func (h *Search) done() []Result {
	var all []Result
	for _, s := range h.record.Steps {
		all = append(all, Result{
			Step: Step{Rate: s.Rate, Length: s.Length, Hold: s.Hold}, Outcome: Outcome(s.Outcome), Need: s.Need,
		})
	}
	return all
}

// search makes steps until it has the answer, the time is over, or the user interrupts
// it. Each step is saved at once. An error ends the search.
//
// A run that cannot be started is tried once more: a machine that is busy enough
// keeps a target from answering in time.
func (h *Search) search(ctx context.Context) error {
	failures := 0
	for {
		step, at := Next(h.options, h.done())
		end := at.End
		switch {
		case end != Open:
		case ctx.Err() != nil:
			end = Interrupted
		case time.Since(h.began)+h.estimate(step) > h.config.MaxTime:
			end = OutOfTime
		}
		h.record.Answer.End = string(end)
		AnswerOf(h.record, at)
		if end != Open {
			return nil
		}
		h.record.Finished = time.Time{}
		made, err := h.step(ctx, step)
		if err != nil && !errors.Is(err, runner.ErrUsage) && failures == 0 && ctx.Err() == nil {
			failures++
			h.notef("  not started, trying again · %v", err)
			continue
		}
		if err != nil {
			h.record.Answer.End = string(Failed)
			return err
		}
		failures = 0
		if made != nil {
			h.record.Steps = append(h.record.Steps, *made)
			h.observer.StepEnded(made)
		}
		if err := h.record.Save(h.dir); err != nil {
			return err
		}
	}
}

// step runs the workload at a rate and judges the result. It returns nil if it was
// interrupted.
func (h *Search) step(ctx context.Context, step Step) (*results.CapacityStep, error) {
	h.observer.StepStarting(len(h.record.Steps)+1, h.record.Phase, step)
	rec, seen, err := h.run(ctx, h.settings(step), h.thresholds(), h.interval(step))
	if err != nil || rec == nil {
		return nil, err
	}
	made := h.measure(step, rec, seen)
	h.learn(rec, seen)
	return made, nil
}

// run makes one run with further overrides, in a directory of its own. The record is nil without an
// error if the run was interrupted.
func (h *Search) run(ctx context.Context, sets ...[]string) (*results.Record, *witness, error) {
	seen := &witness{phase: h.record.Phase}
	o := h.config.Run
	o.Set, o.Out, o.Inspect = slices.Concat(o.Set, slices.Concat(sets...)), h.freeFolder(), seen.look
	job, err := runner.Prepare(o)
	if err != nil {
		return nil, nil, err
	}
	seen.next = h.observer.RunStarting(job)
	rec, problem := job.Run(ctx, seen)
	h.observer.RunEnded(runner.Result{Job: job, Record: rec, Err: problem})
	if rec, err = runner.Open(o.Out); err != nil { // a run that measured nothing has a verdict too
		return nil, nil, errors.Join(problem, err)
	}
	if ctx.Err() != nil && rec.Run.Verdict.Status == results.Incomplete {
		h.record.Runs = append(h.record.Runs, results.CapacityBroken{Folder: folderOf(rec), Reason: rec.Run.Verdict.Cause()})
		return nil, nil, nil
	}
	if len(rec.Run.Phases) == 0 {
		return nil, nil, cmp.Or(problem, errors.New(rec.Run.Verdict.Cause()))
	}
	return rec, seen, nil
}

// freeFolder names the folder of the next run. That of a run which was killed
// stays as it is.
func (h *Search) freeFolder() string {
	for n := 1; ; n++ {
		dir := filepath.Join(h.dir, fmt.Sprintf("%02d", n))
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir
		}
	}
}

// settings make the workload that of a step: an ordinary run could be given them.
func (h *Search) settings(step Step) []string {
	plan, factor := h.job.Plan, step.Rate/h.base
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	sets := []string{"intensity=" + number(plan.Intensity*factor)}
	if step.Length != 1 {
		sets = append(sets, "scale="+strconv.FormatFloat(plan.Scale*step.Length, 'g', 12, 64)) // 0.669, not 0.6689999999999999
	}
	return append(sets, h.room(factor)...)
}

// interval gives a step with a short phase enough intervals for judgeSendQueue.
func (h *Search) interval(step Step) []string {
	own := h.job.Plan.Limits.Interval
	phase := time.Duration(float64(phaseOf(h.job.Plan, h.record.Phase).Duration) * step.Length)
	if interval := stepInterval(own, phase); interval != own {
		return []string{fmt.Sprintf("limits.interval=%dus", interval.Microseconds())}
	}
	return nil
}

// room lets producers have enough messages in flight that none is dropped before an
// objective on latency is certainly missed.
func (h *Search) room(factor float64) (sets []string) {
	const most = 65536
	wait := 0.1 // seconds
	for _, o := range h.slos {
		if o.Op == results.OpSend && o.Unit == "us" {
			wait = max(wait, 2*o.Value/1e6)
		}
	}
	for _, p := range h.job.Plan.Producers {
		top := 0.
		for _, ph := range h.job.Plan.Phases {
			for _, a := range ph.Arrivals {
				if a.Producer == p.Name && len(a.Rate) > 0 {
					top = max(top, a.Peak()*factor)
				}
			}
		}
		need := int(top*wait/float64(max(1, p.Count*p.Batch))) + 1
		if need > p.MaxInFlight {
			// A workload without the section has one producer group, which --set may add to.
			sets = append(sets, fmt.Sprintf("producers.%s.maxInFlight=%d", p.Name, min(need, most)))
		}
	}
	return sets
}

// thresholds have the run judge the objectives itself.
func (h *Search) thresholds() []string {
	if len(h.config.Objectives) == 0 {
		return nil
	}
	all := []string{}
	for _, o := range h.slos {
		if !o.lag {
			all = append(all, o.Text)
		}
	}
	list, _ := json.Marshal(all) // strings always can
	text := strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(list))
	return []string{"thresholds=" + text}
}

// learn takes from the first step what is the same in all steps.
func (h *Search) learn(rec *results.Record, seen *witness) {
	c := h.record
	if c.Environment.Cores > 0 {
		return
	}
	c.Environment, c.Calibration, c.Profile = rec.Run.Environment, rec.Run.Calibration, rec.Run.Profile
	c.Brokers, c.Replicas = max(1, seen.masters), max(1, seen.replicas)
	if h.job.Profile.Kind != profiles.External {
		c.NodeCores = c.Environment.Cores
		if n := h.job.Profile.MaxProcs; n > 0 {
			c.NodeCores = min(n, c.NodeCores)
		}
	}
}
