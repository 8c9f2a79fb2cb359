package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// Whole workloads take one or two minutes for each measurement, so there are few of them, on one version of Java.
var (
	transactionWorkloadStage = workloadStage("transaction",
		workloadResult{"transaction-receive", "receive p99 in the rush", "rush.receive.p99", millis, 1e-3},
		workloadResult{"transaction-send", "send p99 in the rush", "rush.send.p99", micros, 1})
	backlogWorkloadStage = workloadStage("backlog",
		workloadResult{"backlog-lag", "highest lag", "lag.max", unit{lower: true}, 1},
		workloadResult{"backlog-send", "send p99 while catching up", "catch-up.send.p99", micros, 1})
)

// workloadResult is a metric of a run, as a row.
type workloadResult struct {
	row, title string
	metric     string // its name in results.Record.Metrics
	unit       unit
	scale      float64 // converts the metric to the unit
}

// workloadStage runs a workload of the library as `rmqbench run` does: at full length, and as an open loop.
func workloadStage(workload string, wanted ...workloadResult) stage {
	s := stage{name: workload + ".yaml", long: true, oneJava: true}
	s.prepare = func(ctx context.Context, t *target) error {
		plan, err := language.Load(workload, language.Options{})
		if err != nil {
			return err
		}
		t.settings = plan.Broker
		return t.startWithTopic(ctx, benchTopic) // a topic can be created once the broker has registered
	}

	for _, w := range wanted {
		s.rows = append(s.rows, row{name: w.row, title: "`" + s.name + "`: " + w.title, unit: w.unit, from: wanted[0].row})
	}

	s.rows[0].from = ""
	s.rows[0].warm = true

	s.rows[0].measure = func(ctx context.Context, t *target, _ int) (sample, error) {
		record, err := t.runWorkload(ctx, workload)
		if err != nil {
			return sample{}, err
		}
		return workloadSample(record, wanted), nil
	}
	return s
}

// runWorkload runs a workload of the library with the driver wire. A warm-up is one short run.
func (t *target) runWorkload(ctx context.Context, workload string) (*results.Record, error) {
	o := t.runOptions(workload, wire.Name)
	if !t.bench.binary {
		o.Set = append(o.Set, runner.Setting{Path: "client.serializeType", Value: "JSON"})
	}
	if t.warming {
		o.Set = append(o.Set, runner.Setting{Path: "scale", Value: "0.2"})
	}

	return t.runUntilValid(ctx, o)
}

// runOptions returns the options of a run on the target's running cluster.
func (t *target) runOptions(workload, driver string) runner.Options {
	return runner.Options{
		Workload: workload,
		Profile:  profiles.ExternalName,
		Driver:   driver,
		Out:      filepath.Join(t.dir, "run"),
		Set:      runner.Settings{{Path: "namesrv", Value: strings.Join(t.cluster.NameServers(), ";")}},
	}
}

// runUntilValid repeats a run until it says something about the target, at most three times. It does not repeat a warm-up.
func (t *target) runUntilValid(ctx context.Context, o runner.Options) (*results.Record, error) {
	for attempt := 1; ; attempt++ {
		if err := os.RemoveAll(o.Out); err != nil {
			return nil, err
		}

		job, err := runner.Prepare(ctx, o)
		if err != nil {
			return nil, err
		}

		record, err := job.Run(ctx, nil)
		err = cmp.Or(ctx.Err(), err)
		if err != nil || !record.Run.Result().IsRepeatable() || t.warming || attempt == 3 {
			return record, err
		}

		fmt.Fprintf(os.Stderr, "%s on %s is repeated: %s\n", o.Workload, t.name, record.Run.Verdict.Cause().Problem())
	}
}

// metricSample returns a metric of a run, multiplied by scale.
func metricSample(r *results.Record, name string, scale float64) sample {
	for _, m := range r.Metrics() {
		if m.Name == name {
			return sample{Value: min(m.Value*scale, unbounded)}
		}
	}
	return sample{Invalid: true, Note: "the run has no " + name}
}

// workloadSample returns the first wanted metric of a run, and the others as derived from it.
func workloadSample(r *results.Record, wanted []workloadResult) sample {
	all := map[string]sample{}
	for _, w := range wanted {
		all[w.row] = metricSample(r, w.metric, w.scale)
		if r.Run.Verdict.Status != results.Valid {
			all[w.row] = sample{Invalid: true, Note: r.Run.Verdict.Cause().Problem().Text}
		}
	}

	first := all[wanted[0].row]
	delete(all, wanted[0].row)
	first.derived = all
	return first
}
