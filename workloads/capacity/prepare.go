package capacity

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/runner"
)

// Config describes a capacity search. Error messages name its fields by the flags of `rmqbench capacity`.
type Config struct {
	// Run describes the workload as written. Run.Out is the directory of the search, with its runs below it; the default is a
	// new one below results.DefaultRoot. The default driver for RocketMQ is wire.
	Run runner.Options
	// Thresholds are expressions as in a workload. The default is the workload's thresholds.
	Thresholds []string

	MaxRate   float64       // highest rate at any moment, in messages per second; 0: no limit, not for an external cluster
	Tolerance float64       // relative precision of the result, for example 0.05
	MaxTime   time.Duration // of all loads together; the steps and the hold are in proportion to it
	// BrokerDown asks to measure an external cluster without one broker too. A cluster that the search starts always is.
	BrokerDown bool

	Inputs results.CapacityInputs
	Resume bool // continue the search in Run.Out; if it lacks no run, it only gets a new plan
}

// Search is a validated capacity search. It can be run once, and is not safe for concurrent use.
type Search struct {
	config     Config
	job        *runner.Job // the workload as written
	thresholds []workloads.Threshold
	peak       float64 // rate of that workload
	times      timetable

	dir      string
	record   *results.Capacity
	listener Listener
	nodes    runner.SharedNodes
	spent    time.Duration // by the runs so far, without starting and warming up their nodes
}

const (
	maxWorkloadRate = 10e6 // the limit of the workload language
	// MinTime is the lowest Config.MaxTime. With less, a step would be too short to show anything.
	MinTime = 10 * time.Second
)

// Prepare checks the workload, the thresholds and the cluster. It starts nothing and creates no file.
// Errors in the input wrap runner.ErrUsage.
func Prepare(ctx context.Context, c Config) (*Search, error) {
	job, err := prepareWithLightestDriver(ctx, c.Run)
	if err != nil {
		return nil, err
	}

	c.Run.Driver = job.Options.Driver
	if len(job.Plan.SearchFrom) > 0 {
		c.Run.Set = slices.Concat(c.Run.Set, job.Plan.SearchFrom)
		if job, err = runner.Prepare(ctx, c.Run); err != nil {
			return nil, err
		}
	}

	s := &Search{config: c, job: job, dir: c.Run.Out, times: newTimetable(c.MaxTime)}
	if job.Plan.LoadsApplication() && !c.BrokerDown {
		s.times.limit += s.times.brokerDown / 2 // each step has to wait for the service's commits and its backlog
	}
	if err := s.checkInput(); err != nil {
		return nil, runner.UsageError(err)
	}

	// A workload that cannot be shortened must be refused now, and not after the first run.
	if _, err := s.prepareConfirmation(ctx, min(s.peak, s.maxRate()), 0); err != nil {
		return nil, err
	}

	s.record = s.newRecord()
	return s, nil
}

// prepareWithLightestDriver prefers wire if the caller has left the choice. The official clients use so much CPU time that
// the generator would often be the limit.
func prepareWithLightestDriver(ctx context.Context, o runner.Options) (*runner.Job, error) {
	hasChosen := len(o.OwnDrivers) > 0 || (o.Driver != "" && o.Driver != runner.AutoDriver)
	if hasChosen {
		return runner.Prepare(ctx, o)
	}

	withWire := o
	withWire.Driver = wire.Name
	job, wireErr := runner.Prepare(ctx, withWire)
	if wireErr == nil || errors.Is(wireErr, session.ErrNotReady) {
		return job, wireErr
	}

	// Other systems have drivers of their own.
	return runner.Prepare(ctx, o)
}

// Job returns the run of the workload as written.
func (s *Search) Job() *runner.Job { return s.job }

// Resources returns what each run of the search touches.
func (s *Search) Resources() runner.Resources { return s.nodes.Resources(s.job) }

// Dir returns the directory of the search. The default one is chosen by Run.
func (s *Search) Dir() string { return s.dir }

func (s *Search) checkInput() (err error) {
	c, plan := &s.config, s.job.Plan
	isExternal := !s.job.Profile.StartsNodes()
	_, s.peak = plan.PeakPhase()

	switch {
	case c.Resume && s.dir == "":
		return i18n.Errorf("--resume continues a search: add its --out")
	case plan.ObservesOnly():
		return i18n.Errorf("a capacity search sets the rate itself, and this workload only observes: " +
			"give a phase a rate, for example `arrivals: 500/s`")
	case isExternal && c.MaxRate == 0:
		return i18n.Errorf("an external cluster needs a rate limit: add --max-rate, for example --max-rate 20k/s")
	case c.MaxTime < MinTime:
		return i18n.Errorf("--max-time %s is too short for a search: give it at least %s", c.MaxTime, MinTime)
	case plan.ConsumesOnly() || plan.Uses(workloads.OneWaySends):
		return i18n.Errorf("a capacity search needs acknowledged sends, and this workload only consumes or sends one-way")
	case s.peak == 0:
		return i18n.Errorf("the workload has no arrivals whose rate could be raised: " +
			"traces, closed loops and `max` have no rate to set; give a phase a rate, for example `arrivals: 500/s`")
	case c.BrokerDown && !s.job.Profile.IsRocketMQ():
		return i18n.Errorf("--broker-down works only with RocketMQ: remove it")
	case c.BrokerDown && isExternal && (c.Run.Driver != wire.Name || s.job.Profile.Protocol == profiles.GRPC):
		return i18n.Errorf("--broker-down leaves out the queues of one broker, which only the driver wire can do, and only " +
			"over remoting: use --driver wire and --namesrv")
	}

	if s.thresholds, err = chooseThresholds(s.job, c.Thresholds); err != nil {
		return err
	}
	return cmp.Or(s.checkMaxRate(), s.checkTraces())
}

// checkMaxRate refuses phases that could exceed --max-rate in the run that confirms the result.
func (s *Search) checkMaxRate() error {
	if s.config.MaxRate == 0 {
		return nil
	}

	hasNoRate := func(a workloads.Arrivals) bool {
		return a.Process != workloads.Constant && a.Process != workloads.Poisson
	}
	for _, p := range s.job.Plan.Phases {
		if _, rate := p.ScalableRates(); rate > s.peak || slices.ContainsFunc(p.Arrivals, hasNoRate) {
			return i18n.Errorf("phase %s could exceed --max-rate: give it a rate, and none above that of the busiest measured phase",
				p.Name)
		}
	}
	return nil
}

// checkTraces refuses a workload with a recorded rate that is too long. `scale` would not shorten the trace, or would cut off
// its peak.
func (s *Search) checkTraces() error {
	if s.confirmationScale() == 1 {
		return nil
	}

	isRecorded := func(a workloads.Arrivals) bool { return a.Recorded || a.Process == workloads.Trace }
	for _, p := range s.job.Plan.Phases {
		if !p.Warmup && slices.ContainsFunc(p.Arrivals, isRecorded) {
			needed := measuredLength(s.job.Plan) * totalPerConfirmation
			return i18n.Errorf("phase %s replays a trace, which a search cannot shorten: replay only the minute around its peak, "+
				"or add --max-time %s", p.Name, (needed + time.Minute - 1).Truncate(time.Minute))
		}
	}
	return nil
}

func (s *Search) maxRate() float64 {
	if s.config.MaxRate > 0 {
		return min(s.config.MaxRate, maxWorkloadRate)
	}
	return maxWorkloadRate
}

func (s *Search) newRecord() *results.Capacity {
	busiest, _ := s.job.Plan.PeakPhase()
	c := &results.Capacity{
		Schema:    results.CapacitySchema,
		Tested:    *s.job.Describe(),
		PeakPhase: busiest.Name,
		MeanShare: meanRate(s.job.Plan) / s.peak,
		MaxRate:   s.config.MaxRate,
		Inputs:    s.config.Inputs,
	}

	for _, t := range s.thresholds {
		c.Thresholds = append(c.Thresholds, t.Text)
	}
	return c
}

// meanRate returns the mean of the rates that a search scales, between the warm-up and the drain.
func meanRate(plan *workloads.Plan) float64 {
	var messages, seconds float64
	for _, p := range plan.Phases {
		if !p.Warmup && !p.Drain && !p.Unbounded() {
			mean, _ := p.ScalableRates()
			messages += mean * p.Duration.Seconds()
			seconds += p.Duration.Seconds()
		}
	}

	if seconds == 0 {
		return 0
	}
	return messages / seconds
}

// Outline describes a search before it runs. Rates are in messages per second.
type Outline struct {
	Thresholds []string
	FirstRate  float64
	Hold       time.Duration // for how long the result must be sustained
}

// Outline returns what the search will do.
func (s *Search) Outline() Outline {
	return Outline{Thresholds: s.record.Thresholds, FirstRate: s.limitSearch().Start, Hold: s.times.hold}
}
