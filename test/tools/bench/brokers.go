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
	"syscall"
	"time"

	"rmqbench/refbroker/cli"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/capacity"
	"rmqbench/workloads/driver/wire"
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

// Rates in messages per second.
const (
	latencyRate  = 2000 // at which latency and cost are compared
	failoverRate = 200
)

// search finds the throughput at the threshold.
var search = capacity.Options{Start: 5000, Min: 500, Max: 1e6, Grow: 2.25, Tolerance: 0.25, Hold: 2, MaxSteps: 16}

// With so many sends in flight, a server that is too slow misses the threshold before the generator must drop messages.
const brokersWorkload = `topics: {orders: {queues: 8}}
producers: {shop: {count: 2, size: 1KiB, maxInFlight: 32768}}
consumers: {store: {members: 2}}
phases:
  warm-up: {duration: 1s, arrivals: %[1]g/s}
  steady: {duration: %[2]s, arrivals: %[1]g/s%[3]s}
  drain: {duration: 30s}
`

const (
	thresholds = "thresholds: [steady.send.p99 <= 50ms, steady.receive.p99 <= 50ms, send.errorRate == 0%, lost == 0]\n"
	kills      = ", events: [{at: 1s, every: %s, fault: {kill: master of broker-a, for: 5s}}]"
)

// measurement is one part of one column. Only valid runs contribute to it.
type measurement struct {
	provenance
	How      string                  `json:"how"` // the profile, driver and durability
	Notes    []string                `json:"notes,omitempty"`
	Features []results.FeatureTarget `json:"features,omitempty"`
	Samples  map[string][]float64    `json:"samples,omitempty"` // by metric; math.MaxFloat64 means unbounded
	Met      float64                 `json:"met,omitempty"`     // the highest rate that met the thresholds
	Missed   float64                 `json:"missed,omitempty"`  // the lowest one above it that missed them; 0: none did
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
	only := flags.String("only", "*", "a system, a part (features, load, failover), or both with a comma")
	page := flags.String("page", "docs/brokers.md", "the page")
	program := flags.String("program", "bin/rmqbench", "the rmqbench that runs Go nodes")
	flags.StringVar(&j.runsDir, "kept", "results/runs/brokers", "directory in which the runs are stored")
	flags.IntVar(&j.repeat, "repeat", 4, "runs for latency and cost, and kills; fewer than 4 can show no difference")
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
			other := func(name string) bool { return name != "*" && name != part && !strings.EqualFold(name, s.name) }
			if slices.ContainsFunc(strings.Split(*only, ","), other) || part == "failover" && s.period == 0 || ctx.Err() != nil {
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
		if o.Profile == "java-single" || o.Profile == "go-single" {
			o.Driver = wire.Name // client-go would be the bottleneck
		}
		err = j.measureLoad(ctx, &session{options: o, dir: dir}, &m)
	case "failover":
		o.Profile, o.Set = s.profiles[1], append([]string{"durability=replicated"}, s.set...)
		if strings.HasSuffix(o.Profile, "-controller") { // like Kafka and RabbitMQ; one survivor could not keep the promise
			o.Set = append(o.Set, "replicas=3")
		}
		err = j.measureFailover(ctx, &session{options: o, dir: dir, cold: true}, s.period, &m)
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

// session runs workloads on one start of a target, with at most one warm-up of its JVMs.
type session struct {
	runner.SharedTarget
	options runner.Options
	dir     string
	cold    bool // no warm-up is due
	runs    int
}

func (s *session) run(ctx context.Context, workload string) (*results.Record, error) {
	s.runs++
	o := s.options
	o.Out = filepath.Join(s.dir, fmt.Sprint(s.runs))
	o.Workload = o.Out + ".yaml"
	if err := os.WriteFile(o.Workload, []byte(workload), 0o644); err != nil {
		return nil, err
	}
	job, err := runner.Prepare(o)
	if err != nil {
		return nil, err
	}
	job.Profile.Java.Cold, s.cold = s.cold, true
	syscall.Sync() //nolint:errcheck // the run before may have left gigabytes to write back
	record, err := s.Run(ctx, job, nil)
	if record == nil {
		return nil, err
	}
	return record, ctx.Err() // any other error is in the verdict
}

// measureLoad searches for the throughput as `rmqbench capacity` does. Latency and cost come last, when JVMs are warmest.
func (j *brokersJob) measureLoad(ctx context.Context, s *session, m *measurement) error {
	defer s.Close(ctx)
	runAt := func(rate float64, length time.Duration) (*results.Record, error) {
		return s.run(ctx, fmt.Sprintf(brokersWorkload, rate, length, "")+thresholds)
	}
	for done := []capacity.Result{}; ; {
		step, state := capacity.Next(search, done)
		if m.Met, m.Missed = state.Rate, state.Missed; state.End != capacity.Running {
			break
		}
		r, err := runAt(step.Rate, time.Duration(step.Length*float64(j.length)))
		if err != nil {
			return err
		}
		done = append(done, capacity.Result{Step: step, Outcome: outcomeOf(&r.Run)})
	}
	for valid, tries := 0, 0; valid < j.repeat; tries++ {
		if tries == 3*j.repeat {
			return fmt.Errorf("only %d of %d runs are valid: %s", valid, tries, strings.Join(m.Notes, "; "))
		}
		r, err := runAt(latencyRate, j.length)
		if err != nil {
			return err
		}
		if m.add(r) {
			valid++
		}
	}
	return nil
}

func outcomeOf(run *results.Run) capacity.Outcome {
	switch {
	case run.Verdict.Status != results.Valid && !run.AbortedByThreshold():
		return capacity.Invalid
	case run.Result() == results.ResultPass:
		return capacity.Met
	}
	return capacity.Missed
}

func (j *brokersJob) measureFailover(ctx context.Context, s *session, period time.Duration, m *measurement) error {
	defer s.Close(ctx)
	workload := fmt.Sprintf(brokersWorkload, float64(failoverRate), time.Duration(j.repeat)*period, fmt.Sprintf(kills, period))
	r, err := s.run(ctx, workload+"limits: {lateness: 100ms}\n")
	if err != nil {
		return err
	}
	return m.addKills(r)
}

// addKills adds the samples of a run with kills. It leaves out those that hit a cluster which had not recovered from
// the previous one, because their gaps measure a restart.
func (m *measurement) addKills(r *results.Record) error {
	all := r.Run.Faults
	r.Run.Faults = slices.DeleteFunc(slices.Clone(all), func(f results.Fault) bool { return f.Ready < all[0].Ready })
	if !m.add(r) {
		return errors.New(m.Notes[0])
	}
	if early := len(all) - len(r.Run.Faults); early > 0 {
		m.Notes = append(m.Notes, fmt.Sprintf("%d of %d kills are left out, because a replica was not in sync again", early, len(all)))
	}
	for _, reason := range r.Run.Verdict.Messages() { // such as saturated CPUs, on which the gaps depend
		m.Notes = append(m.Notes, reason.Problem().Text)
	}
	return nil
}

// add adds the samples of a run, and reports whether it is valid. If not, it adds only a note.
func (m *measurement) add(r *results.Record) bool {
	run := &r.Run
	if run.Verdict.Status != results.Valid {
		m.Notes = append(m.Notes, fmt.Sprintf("a run is left out: %s", run.Verdict.Cause().Problem()))
		return false
	}
	m.addMeasurement(run.Started, run.Environment)
	m.How = fmt.Sprintf("`%s` %s, driver `%s`, durability %s (%s)", run.Profile.Name, run.Nodes[len(run.Nodes)-1].Version, run.Driver,
		run.Profile.Durability.Level, run.Profile.Durability.SettingsText())
	for _, metric := range r.Metrics() {
		if !slices.ContainsFunc(brokerMetrics, func(b brokerMetric) bool { return b.name == metric.Name }) {
			continue
		}
		var values []float64 // of each fault, where the metric is their median
		for _, f := range run.Faults {
			if gap, ok := strings.CutPrefix(metric.Name, f.Action+"."); ok {
				if micros, ok := f.Length(gap); ok {
					values = append(values, micros)
				}
			}
		}
		if values == nil {
			values = []float64{metric.Value}
		}
		for _, v := range values {
			m.Samples[metric.Name] = append(m.Samples[metric.Name], min(v, math.MaxFloat64))
		}
	}
	return true
}
