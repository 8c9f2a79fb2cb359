package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/judge"
)

// measure judges a run as a step of the search.
func (h *Search) measure(step Step, rec *results.Record, seen *witness) *results.CapacityStep {
	run := &rec.Run
	made := &results.CapacityStep{Folder: folderOf(rec), Rate: step.Rate, Length: step.Length, Hold: step.Hold}
	made.Use = h.use(rec, seen)
	for _, p := range run.Phases {
		for _, o := range p.Operations {
			if p.Name == h.record.Phase && o.Name == results.OpSend && o.Group == "" {
				made.Achieved, made.Latency = o.Rate, o.Latency
			}
		}
	}
	made.Latencies = map[string]results.Latency{}
	for _, o := range h.slos {
		if t, ok := h.latencyOf(o); ok {
			sum := judge.Of(h.job.Plan, rec).Sum(t)
			made.Latencies[o.Text] = results.LatencyOfDue(sum.Times, sum.Failed)
		}
	}
	outcome, reason := h.judge(rec, made)
	made.Outcome, made.Reason = string(outcome), reason
	return made
}

// judge says what a run means to the search, with a reason for all but a pass.
func (h *Search) judge(rec *results.Record, made *results.CapacityStep) (Outcome, string) {
	run := &rec.Run
	missed, short := "", ""
	miss := func(t results.Threshold, consumers bool) {
		made.OnlyConsumers = consumers && (missed == "" || made.OnlyConsumers)
		missed = cmp.Or(missed, t.Miss())
	}
	for _, o := range h.slos {
		t, samples := h.objective(rec, o)
		made.Objectives = append(made.Objectives, t)
		switch {
		case t.Passed:
		case samples != "":
			short = samples
			made.Need = max(made.Need, h.longer(rec, o, made.Length))
		default:
			miss(t, o.dependsOnConsumers() || t.Open)
		}
	}
	var implied []results.Threshold
	for _, group := range h.unexcused() {
		implied = append(implied, h.served(rec, group))
	}
	for _, t := range append(implied, judgeSendQueue(rec, h.record.Phase)) {
		made.Objectives = append(made.Objectives, t)
		if !t.Passed {
			miss(t, false)
		}
	}
	switch {
	case run.Verdict.Status == results.Incomplete && slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return f.Action == results.Died }):
		return Missed, "the run broke off: " + run.Verdict.Cause()
	case run.Verdict.Status == results.Incomplete: // a disk is full, and would be at any rate after some time
		return Invalid, "the run broke off: " + run.Verdict.Cause()
	case run.Verdict.Status == results.Invalid && h.overloaded(run):
		return Missed, "the target left so many messages unanswered that others found no place: " + run.Verdict.Cause()
	case run.Verdict.Status == results.Invalid:
		return Invalid, run.Verdict.Cause()
	case missed != "":
		return Missed, missed
	case short != "":
		return Short, short
	}
	return Met, ""
}

// unexcused returns the producer groups of the phase for which no objective limits
// failed sends; "" stands for all groups together.
func (h *Search) unexcused() (groups []string) {
	excused := false
	for _, a := range phaseOf(h.job.Plan, h.record.Phase).Arrivals {
		switch {
		case h.mayFail(a.Producer):
			excused = true
		case !slices.Contains(groups, a.Producer):
			groups = append(groups, a.Producer)
		}
	}
	if !excused {
		return []string{""}
	}
	return groups
}

// mayFail reports whether an objective says how many sends of a group may fail. A
// request without a reply is one of them.
func (h *Search) mayFail(group string) bool {
	requests := slices.ContainsFunc(h.job.Plan.Producers, func(p workloads.Producer) bool { return p.Name == group && p.Request })
	return slices.ContainsFunc(h.slos, func(o slo) bool {
		return o.Metric == "errorRate" && (o.Op == results.OpSend || o.Op == results.OpReply && requests) &&
			(o.Group == "" || o.Group == group) && (o.Phase == "" || o.Phase == h.record.Phase)
	})
}

// served checks an objective that always holds: the target must not refuse the sends of
// a group. The others may know nothing of refused sends: p99 leaves room for one in a
// hundred, and none is received late, lost or in a backlog.
func (h *Search) served(rec *results.Record, group string) results.Threshold {
	t := workloads.Threshold{Phase: h.record.Phase, Group: group, Op: results.OpSend, Metric: "errorRate", Cmp: "<=", Value: RefusedShare, Unit: "ratio"}
	of := t.Phase
	if group != "" {
		of += "." + group
	}
	t.Text = fmt.Sprintf("%s.send.errorRate <= %s", of, t.Shown(t.Value))
	return judge.Of(h.job.Plan, rec).Threshold(t)
}

// overloaded reports whether all that is wrong with a measurement is that messages
// were dropped, by a generator that kept its schedule on a machine with room: then
// the target had not answered for so long that the objectives are out of reach.
func (h *Search) overloaded(run *results.Run) bool {
	g := &run.Generator
	for _, e := range run.Events {
		if e.Failed {
			return false
		}
	}
	return g.Dropped > 0 && g.Lateness.P99 != nil && !h.late(g) && g.MachineCPU < 0.9 && g.StealShare < 0.05
}

// late reports whether the generator could not keep its schedule, or stood still for too long.
func (h *Search) late(g *results.Generator) bool {
	limit := h.job.Plan.Limits.LatenessP99
	return g.Lateness.P99 != nil && time.Duration(*g.Lateness.P99)*time.Microsecond > limit ||
		time.Duration(g.GCMaxPauseMillis*float64(time.Millisecond)) > limit
}

// objective holds a run against one objective. short says, instead of a miss, that
// there were too few samples.
func (h *Search) objective(rec *results.Record, o slo) (t results.Threshold, short string) {
	if o.lag {
		return h.lag(rec, o)
	}
	t = results.Threshold{Expression: o.Text, Actual: "no samples"}
	for _, judged := range rec.Run.Thresholds {
		if judged.Expression == o.Text {
			t = judged
		}
	}
	q, isPercentile := results.Percentile(o.Metric)
	if t.Passed || !isPercentile {
		return t, ""
	}
	n := h.samples(rec, o)
	if need := results.MinSamples(q); n > 0 && n < need && rec.Run.Ledger.Acked > 0 {
		return t, fmt.Sprintf("%s needs %d samples and had %d", o.Text, need, n)
	}
	return t, ""
}

func (h *Search) samples(rec *results.Record, o slo) int64 {
	return judge.Of(h.job.Plan, rec).Sum(o.Threshold).Samples()
}

// lag holds the backlog of a phase against its trend.
func (h *Search) lag(rec *results.Record, o slo) (results.Threshold, string) {
	t := results.Threshold{Expression: o.Text, Actual: "not known"}
	trend := backlogTrend(rec, h.phaseOf(o))
	if !trend.Enough {
		return t, fmt.Sprintf("%s needs %d intervals of the phase", o.Text, TrendSamples)
	}
	t.Passed = !trend.Grows
	t.Actual = fmt.Sprintf("%+.0f messages a second (%+.2f%% of what arrived)", trend.Slope, 100*trend.Share)
	return t, ""
}

// backlogTrend is that of the messages that were acknowledged and not yet received.
func backlogTrend(rec *results.Record, phase string) Trend {
	var samples []Sample
	var acked, span int64
	for _, p := range rec.Points {
		if p.Phase == phase {
			samples = append(samples, Sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(p.Backlog)})
			acked, span = acked+p.Ops[results.OpSend].Count, span+p.SpanMillis
		}
	}
	if span == 0 {
		return Trend{}
	}
	return TrendOf(samples, results.PerSecond(acked, time.Duration(span)*time.Millisecond))
}

// longer is the length with which a step would have had the samples it lacked.
func (h *Search) longer(rec *results.Record, o slo, length float64) float64 {
	if o.lag {
		return 2 * length
	}
	q, _ := results.Percentile(o.Metric)
	return length * 2 * float64(results.MinSamples(q)) / float64(max(1, h.samples(rec, o)))
}
