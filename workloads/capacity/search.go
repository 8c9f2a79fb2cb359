// Package capacity finds the highest rate that a cluster and its consumers sustain, names the bottleneck, and computes a
// capacity plan. It is the library behind `rmqbench capacity`.
//
// [Prepare] validates a search and [Search.Run] executes it, in three kinds of run:
//
//  1. One run finds the limit, on a rate that rises and then adapts. The engine steers it; see workloads.Search.
//  2. An ordinary run confirms the limit, with all rates of the workload multiplied by one factor, so that its peak is at the
//     limit. If it fails twice, it is repeated at a lower rate.
//  3. A run like the first finds the limit with one broker down.
//
// The package measures nothing itself. It copies what it needs from the records of these runs (measurements.go), and the
// result and the plan are pure functions of those copies (result.go, plan.go). Like runner, it prints nothing.
package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/internal/bug"
	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/runner"
)

// Listener follows a search. Its methods, and those of the observers that it returns, are called one at a time.
type Listener interface {
	runner.SeriesObserver
	// StepEnded is called for each rate that a run has tried.
	StepEnded(results.SearchStep)
}

// Run makes the runs that the search still lacks, and computes the plan. The record is saved after every run, so a search can be
// resumed. Cancellation of ctx is not an error, and leaves the record unfinished.
//
// The record is nil if the directory of the search cannot be used. Otherwise it is returned even with an error.
func (s *Search) Run(ctx context.Context, listener Listener) (*results.Capacity, error) {
	s.listener = listener
	if err := s.openDir(); err != nil {
		return nil, runner.UsageError(err)
	}
	defer s.nodes.Close(s.job.Options.Console.Interrupts.AbortContext())

	err := s.runStages(ctx)
	if errors.Is(err, errInterrupted) || errors.Is(err, errAborted) {
		err = nil
	} else if err == nil && s.record.Finished.IsZero() { // a new plan does not change when the search ended
		s.record.Finished = time.Now().UTC()
	}
	return s.record, errors.Join(err, s.save())
}

// These errors end a search whose record says why.
var (
	errInterrupted = i18n.Errorf("the search was interrupted")
	errAborted     = i18n.Errorf("a threshold has stopped the search")
)

func (s *Search) runStages(ctx context.Context) error {
	stages := []struct {
		isDue func() bool
		run   func(context.Context) error
	}{
		{s.lacksLimit, s.findLimit},
		{s.lacksConfirmation, s.confirmLimit},
		{s.lacksBrokerDown, s.findLimitWithBrokerDown},
	}

	for _, stage := range stages {
		if !stage.isDue() {
			continue
		}
		if err := s.config.Run.CheckSameMachine(s.dir, s.record.Tested.Environment); err != nil {
			return runner.UsageError(err)
		}

		s.record.Finished = time.Time{}
		s.record.Abort = i18n.None
		s.record.Problem = i18n.None
		if err := stage.run(ctx); err != nil {
			return err
		}
		if err := s.save(); err != nil {
			return err
		}
	}
	return nil
}

// save derives the result and the plan, and writes the record.
func (s *Search) save() error {
	s.record.Result = resultOf(s.record)
	s.record.Plan = planFor(s.record)
	return s.record.Save(s.dir)
}

func (s *Search) notef(format string, args ...any) { s.listener.Note(i18n.Sprintf(format, args...)) }

// lacksLimit is also true after a run that had too little time to sustain any rate.
func (s *Search) lacksLimit() bool {
	found := s.record.Limit
	return found == nil || (found.Rate == 0 && found.End == results.SearchOutOfTime)
}

// limitSearch returns the search of the first run.
func (s *Search) limitSearch() workloads.Search {
	// The first rate must not overload a cluster that is far too small for the workload.
	const maxStart, minMessages = 1000, 20
	plan := s.job.Plan
	top := min(s.peak, s.maxRate())
	start := min(top/32, maxStart)

	search := workloads.Search{
		Start:      min(i18n.Round3(max(start, minMessages/s.times.step.Seconds())), top),
		Min:        min(1, top),
		Max:        s.maxRate(),
		Tolerance:  s.config.Tolerance,
		Target:     s.config.Inputs.Target,
		Step:       s.times.step,
		Hold:       s.times.hold,
		Time:       s.times.limit,
		Conditions: stepConditions(plan, allThresholds(plan, s.thresholds)),
	}

	// An application's group cannot be stopped, and would be the one that matters.
	inputs := s.config.Inputs
	keepsBacklog := func(c workloads.Consumer) bool { return c.KeepsBacklog() }
	canStop := !plan.TestsApplication() && slices.ContainsFunc(plan.Consumers, keepsBacklog)
	if canStop && (inputs.Outage > 0 || inputs.Backlog > 0) {
		search.Backlog = s.times.backlog
	}
	return search
}

func (s *Search) findLimit(ctx context.Context) error {
	s.notef("Raising the rate until a condition is missed …")
	rec, observed, err := s.runSearch(ctx, s.limitSearch())
	if err != nil {
		return err
	}

	c := s.record
	c.Tested = describeTested(&rec.Run, c.Tested.Workload)
	c.Brokers = observed.masters
	c.Replicas = observed.replicas
	c.Limit = copySearch(s.job.Plan, s.thresholds, rec)
	c.Basis = measureBasis(s.job.Plan, rec, observed.logGrowth())
	return nil
}

func (s *Search) lacksConfirmation() bool {
	return !s.record.Result.Confirmed && s.nextConfirmationRate() > 0
}

// nextConfirmationRate returns the peak rate of the next run in the workload's own shape, or 0 if none is needed.
func (s *Search) nextConfirmationRate() float64 {
	runs := s.record.Confirmations
	if len(runs) == 0 {
		return s.record.Limit.Rate
	}

	result := resultOf(s.record)
	last := runs[len(runs)-1]
	isHiccup := last.Miss != nil && !refutesRate(runs)

	switch {
	case !s.record.Violation.IsZero(): // no lower rate makes up for a lost message
		return 0
	case isHiccup && len(runs) == 1:
		return last.Rate
	case isHiccup, last.Miss == nil && !last.Doubt.IsZero(): // the same rate would come next
		return 0
	case result.Rate == 0:
		return s.retreatFrom(last.Miss, len(runs))
	case !result.Confirmed || result.Rate >= s.record.Limit.Rate:
		return 0
	}

	// A retreat may have gone too far.
	tooHigh := result.Miss.UpperBound()
	switch target := s.config.Inputs.Target; {
	case result.Rate < target && target < tooHigh:
		return target
	case result.Rate < tooHigh*(1-2.5*s.config.Tolerance):
		return i18n.Round3(math.Sqrt(result.Rate * tooHigh))
	}
	return 0
}

// retreatFrom returns the rate to try after some runs have all failed, or 0 if there is no lower one.
func (s *Search) retreatFrom(last *results.Miss, runs int) float64 {
	const maxRetreat = 0.5
	rate := last.Rate * (1 - min(maxRetreat, 2*s.config.Tolerance*float64(max(1, runs-1))))

	switch {
	case last.Kind == results.MissBacklog:
		rate = min(rate, last.Throughput*(1-s.config.Tolerance))
	case last.Throughput > 0:
		// A threshold may allow a backlog for a while, so the limit lies somewhere above the throughput of the consumers.
		rate = min(rate, math.Sqrt(last.Rate*last.Throughput))
	}

	if rate < s.limitSearch().Min {
		return 0
	}
	return i18n.Round3(rate)
}

// confirmLimit runs the workload in its own shape until its highest rate is known, or the time is up.
func (s *Search) confirmLimit(ctx context.Context) error {
	for rate := s.nextConfirmationRate(); rate > 0; rate = s.nextConfirmationRate() {
		s.notef("Running the workload in its own shape, with a peak of %s …", i18n.Rate(rate))
		job, err := s.prepareConfirmation(ctx, rate, len(s.record.Confirmations))
		if err != nil {
			return err
		}

		before := s.spent
		rec, _, err := s.execute(ctx, job)
		if err != nil {
			return err
		}

		confirmation := copyConfirmation(job.Plan, rec, rate, s.record.Limit.Proven)
		confirmation.Scale = s.confirmationScale()
		s.record.Confirmations = append(s.record.Confirmations, confirmation)
		s.listener.Note(i18n.Sprintf("  %s", confirmation.Message()))

		// A first answer matters more than the case with one broker down, and that case matters more than precision.
		needed := s.spent - before
		if s.wantsBrokerDown() && resultOf(s.record).Confirmed {
			needed += s.times.brokerDown
		}
		if !s.hasTimeFor(needed) {
			break
		}
	}
	return nil
}

// hasTimeFor reports whether a further run of some length fits into the time of the search.
func (s *Search) hasTimeFor(length time.Duration) bool {
	reserved := s.times.total / 20 // for setting up the runs, and for their reports
	return s.spent+length+reserved <= s.times.total
}

// wantsBrokerDown reports whether the cluster is to be measured without one broker, and can be.
func (s *Search) wantsBrokerDown() bool {
	c, profile := s.record, s.job.Profile
	if profile.StartsNodes() {
		return profile.IsRocketMQ() && c.Brokers*c.Replicas > 1 && c.Basis.StrongestBroker != ""
	}
	return s.config.BrokerDown && c.Brokers > 1 && c.Basis.StrongestBroker != ""
}

func (s *Search) lacksBrokerDown() bool {
	isWanted := s.record.BrokerDown == nil && s.record.Result.Rate > 0 && s.wantsBrokerDown()

	// The timetable has room for this run, unless the confirmation was repeated.
	return isWanted && (len(s.record.Confirmations) <= 1 || s.hasTimeFor(s.times.brokerDown))
}

// findLimitWithBrokerDown takes away the strongest broker, because the loss of a weak one may even raise the limit.
func (s *Search) findLimitWithBrokerDown(ctx context.Context) error {
	c := s.record
	search := s.limitSearch()
	search.Max = c.Result.Rate
	search.Start = i18n.Round3(max(search.Min, c.Result.Rate/3))
	search.Hold = s.times.hold / 3
	search.Time = s.times.brokerDown - search.Hold/2 // the last step may end later
	search.Backlog = 0

	broker := c.Basis.StrongestBroker
	if s.job.Profile.StartsNodes() {
		search.Killed = broker
		s.notef("Killing the master of %s, and raising the rate again …", broker)
	} else {
		search.LeftOut = broker
		s.notef("Leaving out the queues of %s, and raising the rate again …", broker)
	}

	rec, _, err := s.runSearch(ctx, search)
	if err != nil {
		return err
	}
	if search.Killed != "" && len(rec.Run.Faults) == 0 {
		return i18n.Errorf("the master of %s could not be killed: %w", broker, rec.Run.Verdict.Cause().Err())
	}

	c.BrokerDown = &results.BrokerDown{Broker: broker, Killed: search.Killed != "", Dir: dirName(rec), Search: *rec.Run.Search}
	return nil
}

func (s *Search) runSearch(ctx context.Context, search workloads.Search) (*results.Record, *runObserver, error) {
	job, err := s.prepareRun(ctx, s.generatorOverrides(search.Max))
	if err != nil {
		return nil, nil, err
	}
	return s.execute(ctx, job.Searching(search))
}

// prepareRun returns the job of the workload with further overrides.
func (s *Search) prepareRun(ctx context.Context, sets setting.List) (*runner.Job, error) {
	o := s.config.Run
	o.History = s.job.Options.History
	o.StartCaughtUp = true // an application outlives a run, and its backlog would count against the next one
	o.ClusterWait = 0      // the cluster has been up
	o.Set = slices.Concat(o.Set, sets)
	return runner.Prepare(context.WithoutCancel(ctx), o) // an interrupt must end the run, which records it
}

// execute makes one run in a directory of its own. It returns an error unless the run has come to its end.
func (s *Search) execute(ctx context.Context, job *runner.Job) (*results.Record, *runObserver, error) {
	if ctx.Err() != nil {
		return nil, nil, errInterrupted
	}

	job = job.WithOut(s.nextRunDir())
	observer := &runObserver{next: s.listener.RunStarting(job), stepEnded: s.listener.StepEnded}
	began := time.Now()
	rec, problem := s.nodes.Run(ctx, job, observer)
	s.listener.RunEnded(runner.Result{Job: job, Record: rec, Err: problem})

	if rec != nil {
		if !job.Plan.LoadsApplication() { // the wait for a service to catch up is part of the search
			began = observer.loadBegan
		}
		s.spent += time.Since(began)
		s.record.SendsOnly = s.record.SendsOnly || (job.Plan.Search == nil && rec.Run.Verdict.SendsOnly)
		s.record.Abort = findAbort(job.Plan, rec)
		if s.record.Violation.IsZero() {
			s.record.Violation = findViolation(job.Plan, rec)
		}
	}

	switch {
	case errors.Is(problem, bug.Err): // the run may have reached its end without being judged
		return nil, nil, problem
	case !s.record.Abort.IsZero():
		return nil, nil, errAborted
	case rec != nil && hasReachedEnd(&rec.Run):
		return rec, observer, nil
	case ctx.Err() != nil:
		return nil, nil, errInterrupted
	case rec == nil:
		return nil, nil, problem
	}

	s.record.Problem = rec.Run.Verdict.Cause()
	return nil, nil, cmp.Or(problem, s.record.Problem.Err())
}

// hasReachedEnd reports whether a run says something about its rates. One that limits.abortAfter has stopped does.
func hasReachedEnd(run *results.Run) bool {
	if run.Search != nil {
		return run.Search.End != results.SearchStopped
	}
	return run.Verdict.Status != results.Incomplete || run.AbortedByThreshold()
}

// nextRunDir returns the first unused numbered directory. That of a killed run is left alone.
func (s *Search) nextRunDir() string {
	for n := 1; ; n++ {
		dir := filepath.Join(s.dir, fmt.Sprintf("%02d", n))
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir
		}
	}
}
