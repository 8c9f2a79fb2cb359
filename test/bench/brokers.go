package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/cli"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/runner"
)

// system is a column of docs/brokers.md. The first two are the subjects, the others their yardsticks.
type system struct {
	name     string
	profiles []string      // one node and, if there is one, the replicated form
	period   time.Duration // of kills: long enough for its clients to recover and its replicas to be in sync again
	set      []string
}

var systems = []system{
	{"RocketMQ", []string{"java-single", "java-controller"}, 53 * time.Second, []string{"java.version=5.5.0"}},
	{"refbroker", []string{"go-single", "go-controller"}, 38 * time.Second, nil},
	{"Kafka", []string{"kafka-single", "kafka-3"}, 28 * time.Second, nil},
	{"RabbitMQ", []string{"rabbitmq-single", "rabbitmq-3"}, 20 * time.Second, nil},
	{"Artemis", []string{"artemis-single", "artemis-ha"}, 20 * time.Second, nil},
	{"ActiveMQ", []string{"activemq-single"}, 0, nil},
}

// The first rate is that of latency and cost. The others find the throughput.
var rates = []float64{2000, 3000, 4500, 7000, 10000, 15000, 22000, 33000, 50000, 75000}

const brokersWorkload = `topics: {orders: {queues: 8}}
producers: {shop: {count: 2, size: 1KiB, maxInFlight: 1024}}
consumers: {store: {members: 2}}
phases:
  warm-up: {duration: 1s, arrivals: %[1]g/s}
  steady: {duration: %[2]s, arrivals: %[1]g/s%[3]s}
  drain: {duration: 20s}
`

const (
	objectives = "thresholds: [steady.send.p99 <= 50ms, steady.receive.p99 <= 50ms, send.errorRate == 0%, lost == 0]\n"
	kills      = ", events: [{at: 1s, every: %s, fault: {kill: master of broker-a, for: 5s}}]"
)

// measurement is one part of one column. Only valid runs contribute to it.
type measurement struct {
	section
	Features []results.FeatureTarget `json:"features,omitempty"`
	Samples  map[string][]float64    `json:"samples,omitempty"` // by metric; math.MaxFloat64 means unbounded
	Met      float64                 `json:"met,omitempty"`     // the highest rate that met the objectives
	Missed   float64                 `json:"missed,omitempty"`  // the lowest one above it that missed them; 0: none
}

// brokersJob produces docs/brokers.md.
type brokersJob struct {
	options runner.Options
	runsDir string
	repeat  int
	length  time.Duration
}

// runBrokers implements `bench brokers`. It keeps each finished part in runsDir, and skips those that are there.
func runBrokers(ctx context.Context, args []string) (failed error) {
	var j brokersJob
	flags := flag.NewFlagSet("brokers", flag.ExitOnError)
	only := flags.String("only", "*", "which systems or parts (features, load, failover), separated by commas")
	page := flags.String("page", "docs/brokers.md", "the page")
	program := flags.String("program", "bin/rmqbench", "the rmqbench that runs Go nodes")
	flags.StringVar(&j.runsDir, "kept", "results/runs/brokers", "directory in which the runs are stored")
	flags.IntVar(&j.repeat, "repeat", 4, "runs at the first rate, and kills; fewer than 4 can show no difference")
	flags.DurationVar(&j.length, "length", 4*time.Second, "of the measured phase of a run without faults")
	_ = flags.Parse(args) // exits after an error
	node, err := filepath.Abs(*program)
	if err != nil {
		return err
	}
	j.options = runner.Options{NodeCommand: []string{node, "node"}, NodeSchema: cli.Schema{}, Download: true, Notice: func(i18n.Message) {}}
	storedFile := strings.TrimSuffix(*page, ".md") + ".json"
	stored, err := readJSON[brokersPage](storedFile, "restore it from the repository")
	if errors.Is(err, fs.ErrNotExist) {
		stored = brokersPage{}
	} else if err != nil {
		return err
	}
	for _, part := range []string{"features", "load", "failover"} {
		for _, s := range systems {
			chosen := func(name string) bool { return name == "*" || name == part || strings.EqualFold(name, s.name) }
			if !slices.ContainsFunc(strings.Split(*only, ","), chosen) || part == "failover" && s.period == 0 || ctx.Err() != nil {
				continue
			}
			if m, err := j.measure(ctx, s, part); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s, %s: %w", s.name, part, err))
			} else {
				stored[s.name+"/"+part] = m
			}
		}
	}
	return errors.Join(failed, writeJSON(storedFile, stored), results.ReplaceFile(*page, []byte(stored.markdown())))
}

func (j *brokersJob) measure(ctx context.Context, s system, part string) (m measurement, err error) {
	dir := filepath.Join(j.runsDir, s.name+"-"+part)
	if m, err = readJSON[measurement](dir+".json", "remove it to measure again"); !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return m, err
	}
	fmt.Fprintf(os.Stderr, "%s %s: %s\n", time.Now().Format(time.TimeOnly), s.name, part)
	o := j.options
	m.Samples = map[string][]float64{}
	switch part {
	case "features":
		err = m.addFeatures(ctx, o, s, dir)
	case "load":
		o.Profile, o.Set = s.profiles[0], append([]string{"durability=memory"}, s.set...)
		var texts []string
		for _, rate := range append(slices.Repeat(rates[:1], j.repeat), rates[1:]...) {
			texts = append(texts, fmt.Sprintf(brokersWorkload, rate, j.length, "")+objectives)
		}
		err = m.addRuns(ctx, o, dir, texts, true)
	case "failover":
		o.Profile, o.Set = s.profiles[1], append([]string{"durability=replicated"}, s.set...)
		if strings.HasSuffix(o.Profile, "-controller") { // like Kafka and RabbitMQ; one survivor could not keep the promise
			o.Set = append(o.Set, "replicas=3")
		}
		text := fmt.Sprintf(brokersWorkload, 200.0, time.Duration(j.repeat)*s.period, fmt.Sprintf(kills, s.period))
		err = m.addRuns(ctx, o, dir, []string{text + "limits: {lateness: 100ms}\n"}, false)
	}
	if err != nil {
		return m, err
	}
	return m, writeJSON(dir+".json", m)
}

func (m *measurement) addFeatures(ctx context.Context, o runner.Options, s system, dir string) error {
	for i, profile := range s.profiles {
		if o.Set = s.set; profile == "rabbitmq-3" { // rabbitmq-single has shown queues
			o.Set = []string{"client.queueType=stream"}
		}
		jobs, err := runner.PrepareFeatures(o, s.profiles[i:i+1])
		if err != nil {
			return err
		}
		target, err := jobs[0].Features(ctx, filepath.Join(dir, profile))
		if err != nil {
			return err
		}
		m.Features = append(m.Features, *target)
	}
	return nil
}

// addRuns runs workloads on one start of the target, with at most one warm-up of its JVMs.
func (m *measurement) addRuns(ctx context.Context, o runner.Options, dir string, workloads []string, warmUp bool) error {
	var jobs []*runner.Job
	for i, text := range workloads {
		o.Out = filepath.Join(dir, fmt.Sprint(i+1))
		o.Workload = o.Out + ".yaml"
		if err := os.WriteFile(o.Workload, []byte(text), 0o644); err != nil {
			return err
		}
		job, err := runner.Prepare(o)
		if err != nil {
			return err
		}
		job.Profile.Java.Cold = i > 0 || !warmUp
		jobs = append(jobs, job)
	}
	series, stop := context.WithCancel(ctx)
	defer stop()
	for _, err := range runner.Series(series, jobs, runner.SeriesOptions{Repeat: 1, Observer: &ladder{m: m, stop: stop}}) {
		if err != nil && series.Err() == nil {
			return err
		}
	}
	if len(m.Samples) == 0 {
		return fmt.Errorf("no run is valid: %s", strings.Join(m.Notes, "; "))
	}
	return ctx.Err()
}

// ladder adds runs to a measurement, and stops their series after two higher rates in a row that did not pass.
type ladder struct {
	m      *measurement
	stop   func()
	misses int
}

func (*ladder) Note(i18n.Message)                       {}
func (*ladder) RunStarting(*runner.Job) runner.Observer { return nil }

func (l *ladder) RunEnded(r runner.Result) {
	if r.Record == nil {
		l.m.Notes = appendUnique(l.m.Notes, "a run failed: "+strings.Split(r.Err.Error(), "\n")[0])
		return
	}
	rate := r.Job.Plan.Phases[1].Arrivals[0].Rate[0].PerSecond
	if l.misses++; l.m.add(r.Record, rate) || rate <= rates[0] {
		l.misses = 0
	} else if l.misses == 2 {
		l.stop()
	}
}

// add adds a run at a rate, which is at least that of the runs before. It reports whether the run has passed.
func (m *measurement) add(r *results.Record, rate float64) bool {
	run := &r.Run
	if run.Verdict.Status != results.Valid {
		m.Notes = appendUnique(m.Notes, fmt.Sprintf("a run at %g/s is left out: %s", rate, run.Verdict.Cause()))
		return false
	}
	m.addMeasurement(run.Started, run.Environment)
	m.How = fmt.Sprintf("`%s` %s, driver `%s`, durability %s (%s)", run.Profile.Name, run.Nodes[len(run.Nodes)-1].Version, run.Driver,
		run.Profile.Durability.Level, run.Profile.Durability.SettingsText())
	passed := run.Result() == results.ResultPass
	if passed {
		m.Met, m.Missed = rate, 0
	} else if m.Missed == 0 && rate > m.Met {
		m.Missed = rate
	}
	for _, metric := range r.Metrics() {
		if rate > rates[0] || !slices.ContainsFunc(figures, func(f figure) bool { return f.metric == metric.Name }) {
			continue
		}
		values := faultSamples([]*results.Record{r}, metric.Name)
		if values == nil {
			values = []float64{metric.Value}
		}
		for _, v := range values {
			m.Samples[metric.Name] = append(m.Samples[metric.Name], min(v, math.MaxFloat64))
		}
	}
	return passed
}
