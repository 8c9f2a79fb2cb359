package runner

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
	"rmqbench/results/merge"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
	"rmqbench/workloads/ledger"
)

// Merge combines the shards of one load into a new run in out, or in a new directory below
// results.DefaultRoot if out is empty, and evaluates the thresholds on the whole load. After an error
// no partial run is left.
func Merge(shards []*results.Record, out string) (*results.Record, error) {
	if err := merge.CheckShards(shards); err != nil {
		return nil, err
	}
	_, err := os.Lstat(out)
	created := errors.Is(err, fs.ErrNotExist) // also for ""
	entries, err := os.ReadDir(out)
	wasEmpty := err == nil && len(entries) == 0
	if out == "" {
		first := &shards[0].Run
		if out, err = results.NewDir(results.ID(time.Now(), first.Workload.Name+"-merged", first.Profile.Name)); err != nil {
			return nil, err
		}
	}
	rec, err := mergeInto(out, shards)
	switch {
	case err == nil:
		return rec, nil
	case created:
		err = errors.Join(err, os.RemoveAll(out))
	case wasEmpty:
		err = errors.Join(err, removeContents(out))
	}
	return nil, err
}

func removeContents(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

func mergeInto(out string, recs []*results.Record) (*results.Record, error) {
	rec, err := merge.Shards(recs, out, ledger.Join)
	if err != nil {
		return nil, err
	}
	if rec.Run.Thresholds, err = mergedThresholds(rec, recs); err != nil {
		rec.Run.Verdict.AddReasons(results.MessageOf(err))
	}
	return rec, rec.Save()
}

// mergedThresholds evaluates the thresholds of a merged run. A windowed threshold on a latency or an error rate
// must hold in every shard. If the workload cannot be parsed, that applies to all thresholds, and an error is
// returned as well.
func mergedThresholds(rec *results.Record, shards []*results.Record) ([]results.Threshold, error) {
	w := &rec.Run.Workload
	var out []results.Threshold
	plan, err := workloads.Parse(w.File, []byte(w.Text), nil)
	if err != nil {
		for _, t := range shards[0].Run.Thresholds {
			out = append(out, thresholdByShard(t.Expression, shards))
		}
		why, _, _ := strings.Cut(err.Error(), "\n")
		return out, results.Errorf("merge.badWorkload",
			"the workload stored in the runs cannot be parsed, so each shard evaluated the thresholds by itself: %s", why)
	}
	whole := judge.Of(plan, rec)
	for _, t := range plan.Thresholds {
		switch {
		case t.Window > 0 && t.Unit == "us", t.Window > 0 && t.Metric == "errorRate":
			out = append(out, thresholdByShard(t.Text, shards))
		case t.Window > 0:
			out = append(out, windowedThreshold(t, plan, rec))
		default:
			out = append(out, whole.Threshold(t))
		}
	}
	return out, nil
}

// thresholdByShard passes a threshold if every shard passed it.
func thresholdByShard(expression string, shards []*results.Record) results.Threshold {
	out := results.Threshold{Expression: expression, Passed: true}
	var actual results.Message
	for _, r := range shards {
		i := slices.IndexFunc(r.Run.Thresholds, func(o results.Threshold) bool { return o.Expression == expression })
		if i < 0 {
			out.Passed = false
			actual = actual.And(results.Msg("actual.notEvaluated", "not evaluated"))
			continue
		}
		out.Passed = out.Passed && r.Run.Thresholds[i].Passed
		actual = actual.And(r.Run.Thresholds[i].Message())
	}
	return out.WithActual(results.Msg("actual.byShard", "by shard: %s", actual))
}

// windowedThreshold evaluates a windowed threshold on a rate or a count. A shard has only its part of those, so
// the merged timeline is used, which has no values per group.
func windowedThreshold(t workloads.Threshold, plan *workloads.Plan, rec *results.Record) results.Threshold {
	if judge.GroupName(plan, t.Op, t.Group) != "" {
		return judge.Unknown(t.Text)
	}
	out, hasSamples := judge.NoSamples(t.Text), false
	from, to := thresholdSpan(t, plan, &rec.Run)
	var worst float64
	var count, span int64
	_ = rec.EachPoint(func(p results.Point) error { // the callback never fails
		slack := p.SpanMillis / 10 // intervals end a little late
		if p.EndMillis-p.SpanMillis < from-slack || p.EndMillis > to+slack {
			return nil
		}
		count, span = count+p.Ops[t.Op].Count, span+p.SpanMillis
		if span+slack < t.Window.Milliseconds() {
			return nil
		}
		v := float64(count)
		if t.Metric == "rate" {
			v = results.PerSecond(count, time.Duration(span)*time.Millisecond)
		}
		if !hasSamples || t.IsWorse(v, worst) {
			until := (time.Duration(p.EndMillis) * time.Millisecond).Round(100 * time.Millisecond)
			worst, out.Passed, hasSamples = v, t.Holds(v), true
			out = out.WithActual(judge.InWindow(judge.FormatValue(t, v), t.Window, until))
		}
		count, span = 0, 0
		return nil
	})
	return out
}

// thresholdSpan returns the start and end of the phases that t covers, in milliseconds since the start of the
// run.
func thresholdSpan(t workloads.Threshold, plan *workloads.Plan, run *results.Run) (from, to int64) {
	from = math.MaxInt64
	for _, p := range plan.Phases {
		i := slices.IndexFunc(run.Phases, func(q results.Phase) bool { return q.Name == p.Name })
		if i >= 0 && (p.Name == t.Phase || t.Phase == "" && !p.Warmup && !p.Drain) {
			from, to = min(from, run.Phases[i].StartMillis), max(to, run.Phases[i].EndMillis)
		}
	}
	return from, to
}
