package capacity

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/setting"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// origin marks the settings that the search makes, in errors and in the records of its runs.
const origin setting.Origin = "capacity"

// newOverride returns a setting of the search, which always changes the workload.
func newOverride(path, value string) setting.Setting {
	return setting.Setting{Scope: setting.Workload, Path: path, Value: value, Origin: origin}
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'g', 12, 64) } // 0.669, not 0.66899…

// generatorOverrides returns the settings that keep the generator's own limits from deciding the result, up to a rate.
func (s *Search) generatorOverrides(rate float64) (sets setting.List) {
	plan := s.job.Plan
	if allowed := allowedLateness(plan, s.thresholds); allowed != plan.Limits.LatenessP99 {
		sets = append(sets, newOverride("limits.lateness", fmt.Sprintf("%dus", allowed.Microseconds())))
	}

	// An overload ends before its sends have waited this long. The other bounds are for the memory.
	const longestWait, maxOfGroup, maxOfProducer = 2 * time.Second, 1 << 18, 65_000
	inFlight := min(rate*longestWait.Seconds(), maxOfGroup)

	for _, p := range plan.Producers {
		needed := min(int(inFlight)/(max(1, p.Count)*max(1, p.Batch))+1, maxOfProducer)
		if !p.IsStep && needed > p.MaxInFlight {
			// A workload without the section has one producer group, which --set may add to.
			sets = append(sets, newOverride("producers."+p.Name+".maxInFlight", strconv.Itoa(needed)))
		}
	}
	return sets
}

// confirmationOverrides returns the settings with which the workload has a peak rate, fits into its share of the time, and has
// only some thresholds.
func (s *Search) confirmationOverrides(rate float64, thresholds []workloads.Threshold) setting.List {
	plan := s.job.Plan
	factor := rate / s.peak
	sets := setting.List{newOverride("intensity", formatNumber(plan.Intensity*factor))}
	if scale := s.confirmationScale(); scale != 1 {
		sets = append(sets, newOverride("scale", formatNumber(plan.Scale*scale)))
	}

	for _, p := range plan.Phases { // a phase with a number of messages keeps its length at other rates
		if mean, _ := p.ScalableRates(); mean > 0 && p.Messages > 0 && !p.OpenEnded() {
			messages := float64(p.Messages) * factor
			if !p.Warmup {
				messages /= plan.Scale
			}
			sets = append(sets, newOverride("phases."+p.Name+".messages", formatNumber(math.Ceil(messages))))
		}
	}

	return slices.Concat(sets, s.generatorOverrides(rate), thresholdOverrides(plan, thresholds))
}

// prepareConfirmation returns the job of the workload in its own shape, with a peak rate. earlier counts such runs so far.
func (s *Search) prepareConfirmation(ctx context.Context, rate float64, earlier int) (*runner.Job, error) {
	// At a much lower rate than it was written for, a quiet phase may have too few messages for a percentile. Its threshold then
	// applies to the slowest message. Trying half the rate leaves a margin for random arrivals.
	sparse, err := s.prepareRun(ctx, s.confirmationOverrides(rate/2, nil))
	if err != nil {
		return nil, err
	}

	// A fault makes sends fail at any rate. The default check allows for that, and the limits on failed sends do not.
	plan := s.job.Plan
	thresholds := allThresholds(plan, s.thresholds)
	if len(plan.Faults()) == 0 && len(plan.RollingRestarts()) == 0 {
		thresholds = append(thresholds, errorLimits(plan)...)
	}

	for i, t := range thresholds {
		if _, isPercentile := results.Percentile(t.Metric); isPercentile && !language.HasEnoughSamples(sparse.Plan, t) {
			at := strings.LastIndex(t.Text, t.Metric)
			thresholds[i].Text = t.Text[:at] + "max" + t.Text[at+len(t.Metric):]
		}
	}

	// With the same seed, a run would repeat the chance bursts of the one before.
	sets := s.confirmationOverrides(rate, thresholds)
	if earlier > 0 {
		sets = append(sets, newOverride("seed", strconv.FormatUint(plan.Seed+uint64(earlier), 10)))
	}
	return s.prepareRun(ctx, sets)
}

// confirmationScale returns the factor by which the workload is shortened, or 1.
func (s *Search) confirmationScale() float64 {
	length := measuredLength(s.job.Plan)
	if length <= s.times.confirmation {
		return 1
	}
	return s.times.confirmation.Seconds() / length.Seconds()
}

// measuredLength returns the time between the warm-up and the drain, as far as it is known.
func measuredLength(plan *workloads.Plan) (length time.Duration) {
	for _, p := range plan.Phases {
		if !p.Warmup && !p.Drain {
			length += p.KnownDuration()
		}
	}
	return length
}

// thresholdOverrides returns the settings that replace all thresholds of a plan, including those of its phases.
func thresholdOverrides(plan *workloads.Plan, thresholds []workloads.Threshold) setting.List {
	var items []string
	for _, t := range thresholds {
		if item := formatThreshold(t); !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	sets := setting.List{newOverride("thresholds", "["+strings.Join(items, ",")+"]")}

	for _, p := range plan.Phases {
		if slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool { return t.Phase == p.Name && !t.Default }) {
			sets = append(sets, newOverride("phases."+p.Name+".thresholds", "[]"))
		}
	}
	return sets
}

// formatThreshold returns a threshold with its options, as an item of a YAML list.
func formatThreshold(t workloads.Threshold) string {
	var options string
	if t.AbortOnFail {
		options += ", abortOnFail: true"
	}
	if t.AbortOnFail && t.DelayAbortEval > 0 {
		options += fmt.Sprintf(", delayAbortEval: %dms", t.DelayAbortEval.Milliseconds())
	}
	if t.ReplacesDefault {
		options += ", replacesDefault: true"
	}

	if options == "" {
		return strconv.Quote(t.Text)
	}
	return fmt.Sprintf("{threshold: %q%s}", t.Text, options)
}
