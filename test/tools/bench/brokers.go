package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/test/tools/bench/internal/features"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/runner"
)

// The names of the systems that the pages are about. The other systems are their yardsticks.
const (
	rocketmq  = "RocketMQ"
	refbroker = "refbroker"
)

// entrant is a system in the form in which it takes part in an experiment.
type entrant struct {
	name    string
	profile string
	driver  string // empty: the profile's default
	set     runner.Settings
}

// dirName returns the name of the directory for the entrant's runs.
func (en entrant) dirName() string { return strings.ReplaceAll(en.name, " ", "-") + "-" + en.profile }

const javaVersion = "java.version=5.5.0"

// The systems on one node. RocketMQ's protocol gets the driver wire, because client-go would be the bottleneck.
var (
	singleRocketMQ  = entrant{rocketmq, "java-single", wire.Name, runner.ParseSettings(javaVersion)}
	singleRefbroker = entrant{refbroker, "go-single", wire.Name, nil}
	singleKafka     = entrant{name: "Kafka", profile: "kafka-single"}
	singleRabbitMQ  = entrant{name: "RabbitMQ classic", profile: "rabbitmq-single"}
	singleArtemis   = entrant{name: "Artemis", profile: "artemis-single"}
	// These settings restore the defaults, which the profile changes for syncs and priorities.
	singleActiveMQ = entrant{"ActiveMQ", "activemq-single", "", runner.ParseSettings(
		"broker.kahadb.concurrentStoreAndDispatchQueues=true", "broker.policy.prioritizedMessages=false",
	)}
)

// More forms for the experiment everyday. Kafka's default linger trades latency for CPU time, so Kafka takes part with
// and without it. RabbitMQ gets no routing to do, and acknowledgements at the interval at which the consumers of Kafka
// and RocketMQ commit.
var (
	lingeringKafka = entrant{name: "Kafka with linger", profile: "kafka-single", set: runner.ParseSettings("client.linger=5ms")}
	fanoutRabbitMQ = entrant{
		name:    "RabbitMQ classic",
		profile: "rabbitmq-single",
		set:     runner.ParseSettings("client.exchange=fanout", "client.ackInterval=1s"),
	}
)

// The replicated systems. They keep RocketMQ's default of minInSyncReplicas=1, because with 2 the outage would mostly be
// the wait for a slave's next registration. Their driver is wire, which looks for the new master after a failed send, so that
// the outage does not depend on a client's timer either.
var (
	replicatedRocketMQ  = entrant{rocketmq, "java-controller", wire.Name, runner.ParseSettings(javaVersion)}
	replicatedRefbroker = entrant{refbroker, "go-controller", wire.Name, nil}
)

// experiment is a workload in workloadDir, and the systems that can run it under equal terms.
type experiment struct {
	name      string // of the workload
	title     string
	panel     string // the title of its headline in the chart
	situation string // completes a sentence about a result
	set       runner.Settings
	entrants  []entrant
	columns   []column // the first one is the headline
	expected  []string // codes of the verdict's notes that the page explains for all runs
}

// column is a metric that the pages show.
type column struct {
	metric string
	title  string
	better results.Direction
	format func(float64) string
}

const workloadDir = "test/tools/bench/workloads"

var (
	cpuColumn         = column{"nodes.cpuPerMessage", "CPU time per message", results.Lower, locale.Micros[float64]}
	throughputColumns = []column{
		{"steady.receive.rate", "delivered rate", results.Higher, locale.Rate},
		{"steady.send.rate", "acknowledged rate", results.Higher, locale.Rate},
		cpuColumn,
	}
	inMemory    = runner.ParseSettings("durability=memory")
	atFullSpeed = []string{"machine.saturated", "phase.closedLoop", "phase.backlog"}
)

var experiments = []experiment{
	{
		name:      "everyday",
		title:     "1,000 messages a second",
		panel:     "CPU time per message at 1,000/s",
		situation: "at 1,000 messages a second",
		set:       inMemory,
		entrants:  []entrant{singleRocketMQ, singleRefbroker, singleKafka, lingeringKafka, fanoutRabbitMQ, singleArtemis},
		columns: []column{
			cpuColumn,
			{"steady.send.p50", "send p50", results.Lower, locale.Micros[float64]},
			{"steady.send.p99", "send p99", results.Lower, locale.Micros[float64]},
			{"steady.receive.p99", "end-to-end p99", results.Lower, locale.Micros[float64]},
		},
	}, {
		name:      "single",
		title:     "Single messages at full speed",
		panel:     "Delivered rate, single messages",
		situation: "with single messages at full speed",
		set:       inMemory,
		entrants:  []entrant{singleRocketMQ, singleRefbroker},
		columns:   throughputColumns,
		expected:  atFullSpeed,
	}, {
		name:      "batches",
		title:     "Batches at full speed",
		panel:     "Delivered rate, batches",
		situation: "with batches at full speed",
		set:       inMemory,
		entrants:  []entrant{singleRocketMQ, singleRefbroker, singleKafka},
		columns:   throughputColumns,
		expected:  atFullSpeed,
	}, {
		name:      "failover",
		title:     "A master is killed",
		panel:     "Outage for producers",
		situation: "after a master is killed",
		entrants:  []entrant{replicatedRocketMQ, replicatedRefbroker},
		columns: []column{
			{"kill.client", "outage for producers", results.Lower, locale.Micros[float64]},
			{"kill.consume", "outage for consumers", results.Lower, locale.Micros[float64]},
		},
	},
}

// featureEntrants has the forms in which each system's features are tried. Forms with the same name share a column.
var featureEntrants = []entrant{
	{rocketmq, "java-single", "", runner.ParseSettings(javaVersion)}, {rocketmq, "java-controller", "",
		runner.ParseSettings(javaVersion)},
	{name: refbroker, profile: "go-single"}, {name: refbroker, profile: "go-controller"},
	singleKafka, {name: "Kafka", profile: "kafka-3"},
	singleRabbitMQ, {name: "RabbitMQ quorum", profile: "rabbitmq-3"}, {"RabbitMQ stream", "rabbitmq-3", "",
		runner.ParseSettings("client.queueType=stream")},
	singleArtemis, {name: "Artemis", profile: "artemis-ha"}, singleActiveMQ,
}

// comparison is the data of a page.
type comparison struct {
	Results  map[string]map[string]*series `json:"results"`            // by experiment and system
	Features map[string][]features.Result  `json:"features,omitempty"` // by system
}

// unusedSettings is the code of the note that other systems ignore the workloads' setting for RocketMQ.
const unusedSettings = "otherSystem.unusedSettings"

// series has the runs of one system in one experiment.
type series struct {
	provenance
	Version    string               `json:"version"`
	Driver     string               `json:"driver"`
	Durability string               `json:"durability"`        // the settings that decide it
	Length     time.Duration        `json:"lengthNanos"`       // of the measured phase
	Samples    map[string][]float64 `json:"samples"`           // by metric, in the order of the rounds; see unbounded
	Remarks    []string             `json:"remarks,omitempty"` // about single runs
}

// add adds a run. As in `rmqbench compare`, an invalid run counts, because leaving it out would favour the system that caused
// it. Only a run that could not finish gives no samples. The reasons of the verdict become remarks, unless their
// codes are expected, and so do failed checks.
func (s *series) add(round int, r *results.Record, columns []column, expected []string) {
	run := &r.Run
	remark := func(text string) { s.Remarks = append(s.Remarks, fmt.Sprintf("round %d: %s", round, text)) }
	if run.Result() == results.ResultIncomplete {
		remark("the run did not finish, and gives no sample: " + run.Verdict.Cause().Problem().Text)
		return
	}

	for _, reason := range run.Verdict.Reasons {
		if problem := reason.Problem(); !slices.Contains(expected, problem.Code) && problem.Code != unusedSettings {
			remark(problem.Text)
		}
	}

	for _, t := range run.MissedThresholds() {
		remark(fmt.Sprintf("the check `%s` failed with %s", t.Expression, t.Actual))
	}

	if run.Verdict.Status == results.Incomplete {
		remark("the run failed before its end, and gives no sample")
		return
	}

	s.addMeasurement(run.Started, run.Environment)
	s.Version = run.Nodes[len(run.Nodes)-1].Version
	s.Driver = run.Driver
	s.Durability = run.Profile.Durability.SettingsText()

	for _, m := range r.Metrics() {
		if slices.ContainsFunc(columns, func(c column) bool { return c.metric == m.Name }) {
			s.Samples[m.Name] = append(s.Samples[m.Name], min(m.Value, unbounded))
		}
	}
}

// comparisonJob makes the runs of a comparison.
type comparisonJob struct {
	options runner.Options
	dir     string   // has the runs, as EXPERIMENT/SYSTEM/ROUND
	only    []string // the experiments; featuresPart is one too
	rounds  int
	length  time.Duration
}

const featuresPart = "features"

// coolDown is the longest wait for the machine to become idle before a run.
const coolDown = 30 * time.Second

// runComparison implements `bench brokers` and `bench java`. It measures the systems of the first page, and writes all pages.
// Runs that are already in the directory are kept, so an interrupted command can be repeated.
func runComparison(ctx context.Context, args []string, pages ...comparisonPage) error {
	var j comparisonJob
	parts := append(mapSlice(experiments, func(e experiment) string { return e.name }), featuresPart)
	flags := flag.NewFlagSet(pages[0].name, flag.ExitOnError)
	only := flags.String("only", strings.Join(parts, ","), "the experiments to run, with commas; empty: only generate the pages")
	program := flags.String("program", "bin/rmqbench", "the rmqbench that runs Go nodes")
	flags.StringVar(&j.dir, "runs", "results/runs/"+pages[0].name, "`directory` in which the runs are kept")
	flags.IntVar(&j.rounds, "rounds", minSamples, "runs of each system in each experiment")
	flags.DurationVar(&j.length, "length", 30*time.Second, "of the measured phase of a run")
	_ = flags.Parse(args) // exits after an error

	j.only = strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })
	if flags.NArg() > 0 || j.rounds%2 != 1 || slices.ContainsFunc(j.only, func(p string) bool {
		return !slices.Contains(parts, p)
	}) {
		return fmt.Errorf(
			"want only flags, -only with names from %s, and an odd number of -rounds, so that each median is a measured value",
			strings.Join(parts, ","))
	}

	node, err := filepath.Abs(*program)
	if err != nil {
		return err
	}

	j.options = runner.Options{Nodes: runner.NodeOptions{Command: []string{node, "node"}, Download: true}}

	measured, err := j.measure(ctx, pages[0])
	if err != nil {
		return err
	}

	for _, p := range pages {
		stored, err := readJSON[comparison](p.dataFile(), "restore it from the repository")
		if err != nil {
			return err
		}

		p.update(&stored, measured)
		files, err := p.generate(os.DirFS("."), stored)
		if err := errors.Join(err, writeJSON(p.dataFile(), stored), replaceFiles(".", files)); err != nil {
			return err
		}
	}

	return nil
}

// measure runs the chosen experiments for the systems of a page.
func (j *comparisonJob) measure(ctx context.Context, p comparisonPage) (c comparison, err error) {
	c.Results = map[string]map[string]*series{}

	for round := 1; round <= j.rounds; round++ {
		for _, e := range experiments {
			if !slices.Contains(j.only, e.name) {
				continue
			}
			if err := j.runRound(ctx, e, p.selectEntrants(e), round, c); err != nil {
				return c, fmt.Errorf("%s, round %d: %w", e.name, round, err)
			}
		}
	}

	if slices.Contains(j.only, featuresPart) && p.hasFeatures {
		c.Features, err = j.tryFeatures(ctx)
	}
	return c, err
}

// runRound runs an experiment once on each system, as a round of `rmqbench compare` does. Each run has its own start and warm-up
// of the system. The order of the systems is reversed in every second round. Each round has its own seed, so that its faults come
// at other times.
func (j *comparisonJob) runRound(ctx context.Context, e experiment, entrants []entrant, round int, c comparison) error {
	if round%2 == 0 {
		slices.Reverse(entrants)
	}

	var jobs []*runner.Job
	seriesOf := map[*runner.Job]*series{}
	for _, en := range entrants {
		o := j.options
		o.Workload = filepath.Join(workloadDir, e.name+".yaml")
		o.Profile = en.profile
		o.Driver = en.driver
		ofRound := runner.Settings{{Path: "length", Value: j.length.String()}, {Path: "seed", Value: strconv.Itoa(round)}}
		o.Set = slices.Concat(e.set, ofRound, en.set)
		o.Out = filepath.Join(j.dir, e.name, en.dirName(), strconv.Itoa(round))
		job, err := runner.Prepare(ctx, o)
		if err != nil {
			return fmt.Errorf("%s: %w", en.name, err)
		}

		jobs = append(jobs, job)
		seriesOf[job] = c.ensureSeries(e.name, en.name)
		seriesOf[job].Length = j.length
	}

	for done, err := range runner.Series(ctx, jobs, runner.SeriesOptions{
		Repeat:   1,
		Resume:   true,
		CoolDown: coolDown,
		Observer: progress{},
	}) {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}

		for _, r := range done.Results {
			if r.Record == nil {
				return fmt.Errorf("%s: %w", r.Job.Options.Out, r.Err)
			}
			seriesOf[r.Job].add(round, r.Record, e.columns, e.expected)
		}
	}

	return nil
}

func (c comparison) ensureSeries(experiment, system string) *series {
	if c.Results[experiment] == nil {
		c.Results[experiment] = map[string]*series{}
	}
	if c.Results[experiment][system] == nil {
		c.Results[experiment][system] = &series{Samples: map[string][]float64{}}
	}
	return c.Results[experiment][system]
}

// tryFeatures runs the experiments of package features on each of featureEntrants, unless the directory has its result already.
func (j *comparisonJob) tryFeatures(ctx context.Context) (map[string][]features.Result, error) {
	all := map[string][]features.Result{}
	for _, en := range featureEntrants {
		dir := filepath.Join(j.dir, featuresPart, en.dirName())
		target, err := readJSON[*features.Result](dir+".json", "remove it to try the features again")
		if errors.Is(err, fs.ErrNotExist) {
			if target, err = j.tryFeaturesOf(ctx, en, dir); err == nil {
				err = writeJSON(dir+".json", target)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("features of %s: %w", en.profile, err)
		}

		all[en.name] = append(all[en.name], *target)
	}

	return all, nil
}

// tryFeaturesOf runs the experiments on one entrant, with the logs in dir.
func (j *comparisonJob) tryFeaturesOf(ctx context.Context, en entrant, dir string) (*features.Result, error) {
	o := j.options
	o.Profile = en.profile
	o.Set = en.set
	profile, start, err := runner.PrepareCluster(ctx, o)
	if err := errors.Join(err, os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}

	logFile, err := os.Create(filepath.Join(dir, results.LogFile))
	if err != nil {
		return nil, err
	}
	defer logFile.Close()

	progress{}.Note(i18n.Plain(dir))
	start.Dir = filepath.Join(dir, "nodes")
	return features.Try(ctx, profile, start, slog.New(slog.NewTextHandler(logFile, nil)))
}

// progress prints a line when a run begins, and the notes of a series.
type progress struct{}

func (progress) Note(m i18n.Message)    { fmt.Fprintln(os.Stderr, time.Now().Format(time.TimeOnly), m) }
func (progress) RunEnded(runner.Result) {}

func (p progress) RunStarting(job *runner.Job) runner.Observer {
	p.Note(i18n.Plain(job.Options.Out))
	return nil
}

func mapSlice[T, U any](all []T, f func(T) U) []U {
	mapped := make([]U, len(all))
	for i, one := range all {
		mapped[i] = f(one)
	}
	return mapped
}
