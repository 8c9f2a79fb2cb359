package judge

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

const (
	// outageGap is how long most sends must succeed for limits.abortAfter to begin again.
	outageGap = 5 * time.Second
)

// Judge reads the sends, the windows and the events of a history, and says when a run in progress must
// stop. It is not safe for concurrent use. Its memory grows only with the events, and with the intervals
// that have errors.
type Judge struct {
	setup   *history.Setup
	plan    *workloads.Plan
	windows []windowResults // by threshold
	now     time.Duration   // end of the latest interval
	events  history.Events

	sends    map[string]*brokerSends // by broker
	measured history.SendCount       // all sends after the warm-up
	failing  failingSends
	checked  [numSenders]checkedSends

	withoutRequestsUntil map[string]time.Duration // by consumer group with a Match

	interim       results.Ledger
	lossConfirmed bool // a message was also lost in the ledger before, so its delivery was not just being recorded
}

// New returns the judge of the history that begins with a setup.
func New(setup *history.Setup) *Judge {
	plan := setup.Plan
	j := &Judge{setup: setup, plan: plan, sends: map[string]*brokerSends{}}
	j.withoutRequestsUntil = map[string]time.Duration{}
	for _, threshold := range plan.Thresholds {
		j.windows = append(j.windows, windowResults{Threshold: threshold, latenessLimit: plan.Limits.LatenessP99})
	}
	return j
}

// failingSends is the latest time in which most sends have failed outside planned faults, for limits.abortAfter.
type failingSends struct {
	history.SendCount
	from, to time.Duration // of the intervals in which most sends failed
}

// add takes the sends of the next interval. One without results does not end a series of failures, because sends to a
// frozen broker have none until they time out.
func (f *failingSends) add(from, to time.Duration, sends history.SendCount, isDuringFault bool) {
	if f.All == 0 {
		f.from = from
	}

	f.SendCount.Add(sends)
	if mostFailed(sends) {
		f.to = to
	}

	hasRecovered := sends.All > 0 && to-f.to >= outageGap
	if isDuringFault || hasRecovered || !mostFailed(f.SendCount) {
		*f = failingSends{}
	}
}

// mostFailed reports whether most sends have failed for another reason than a late generator.
func mostFailed(c history.SendCount) bool { return 2*(c.Failed-c.LateDrops) > c.All-c.LateDrops }

// Add reads the next entry.
func (j *Judge) Add(entry *history.Entry) {
	if entry.Event != nil {
		j.events.Add(*entry.Event)
	}
	if entry.Sends != nil {
		j.addInterval(entry.Sends)
	}
	if entry.Window != nil {
		j.windows[entry.Window.Threshold].addWindow(entry.Window)
	}
}

// MeasureWindow returns what the history keeps of a window of the threshold with an index in the plan.
func (j *Judge) MeasureWindow(index int, window *history.Window) *history.WindowValue {
	measured := j.windows[index].measure(window)
	measured.Threshold = index
	return measured
}

// NeedsLedger reports whether Abort depends on AddLedger.
func (j *Judge) NeedsLedger() bool {
	return slices.ContainsFunc(j.plan.Thresholds, func(t workloads.Threshold) bool {
		return t.AbortOnFail && t.Op == "" && !isOfGroups(t)
	})
}

// AddLedger takes the ledger so far, in which a message counts as lost if its group is well past it.
func (j *Judge) AddLedger(ledger results.Ledger) {
	j.lossConfirmed = slices.ContainsFunc(ledger.Violations, func(v results.Violation) bool {
		return v.Kind == results.KindLost && j.wasListedBefore(v)
	})
	j.interim = ledger
}

// wasListedBefore reports whether the previous ledger had the same kind of violation for the same message.
func (j *Judge) wasListedBefore(violation results.Violation) bool {
	return slices.ContainsFunc(j.interim.Violations, func(earlier results.Violation) bool {
		return earlier.Kind == violation.Kind && earlier.Producer == violation.Producer && earlier.Sequence == violation.Sequence
	})
}

// SoFar returns the workload's own thresholds with their values up to now, for display. It has no effect on the verdict.
// counts are those of results.Snapshot.LedgerCounts, and open is as for Abort.
func (j *Judge) SoFar(counts map[string]int64, open func(index int) *history.Window) (all []results.Threshold) {
	for i, threshold := range j.plan.Thresholds {
		count, isCounted := counts[threshold.Metric]
		switch {
		case threshold.Default:
			// The user has not asked for it.
		case threshold.HasRunningValue():
			all = append(all, j.windows[i].soFar(open(i)))
		case isCounted && threshold.Group == "" && !threshold.Def().Has(results.Volume):
			all = append(all, newEvaluation(threshold, float64(count), FormatValue(threshold, float64(count))).Threshold)
		default:
			all = append(all, unknownEvaluation(threshold, i18n.Coded("actual.atEnd", "at the end"), i18n.None).Threshold)
		}
	}

	return all
}

// Abort says whether the load must stop after the latest interval, because a threshold with abortOnFail fails or most sends
// have failed for too long. open returns the unfinished window of a threshold on an operation, or nil.
func (j *Judge) Abort(open func(index int) *history.Window) history.Abort {
	if j.setup.AbortAfter > 0 && j.failing.to-j.failing.from >= j.setup.AbortAfter {
		return j.abortForOutage()
	}

	for i, threshold := range j.plan.Thresholds {
		if !threshold.AbortOnFail || isOfGroups(threshold) || j.now < threshold.DelayAbortEval {
			continue
		}

		if actual := j.failureSoFar(i, open); !actual.IsZero() {
			return abortOnFail(threshold, actual, j.now)
		}
	}

	return history.Abort{}
}

// LagReading is the lag of a consumer group or a watched group, in messages, at a time of a phase.
type LagReading struct {
	Group, Phase string
	At           time.Duration
	Lag          int64
}

// AbortOnLag says whether the load must stop because of a lag. One reading refutes a limit on the highest
// lag, so the caller need not wait for an interval. The warm-up counts, because its load can do harm too.
func (j *Judge) AbortOnLag(reading LagReading) history.Abort {
	lag := float64(reading.Lag)
	for _, threshold := range j.plan.Thresholds {
		applies := threshold.AbortsOnLagOf(reading.Group) && covers(threshold.Phase, reading.Phase)
		if applies && reading.At >= threshold.DelayAbortEval && !threshold.Holds(lag) {
			return abortOnFail(threshold, FormatValue(threshold, lag), reading.At)
		}
	}
	return history.Abort{}
}

func abortOnFail(threshold workloads.Threshold, actual i18n.Message, at time.Duration) history.Abort {
	return history.Abort{
		Reason: i18n.Coded("run.abortOnFail", "the run was stopped after %s because threshold %s failed (abortOnFail)",
			i18n.Tenths(at), threshold.Text),
		Threshold: &results.Threshold{Expression: threshold.Text, Aborted: true, Actual: actual},
	}
}

// abortForOutage describes limits.abortAfter as a threshold that has failed, although the plan does not have it.
func (j *Judge) abortForOutage() history.Abort {
	return history.Abort{
		Reason: i18n.Coded("run.outage", "the run was stopped after %s because most sends had failed for %s (limits.abortAfter)",
			i18n.Tenths(j.now), j.setup.AbortAfter),
		Threshold: &results.Threshold{
			Expression: "send.errorRate <= 50% per " + j.setup.AbortAfter.String(),
			Default:    true,
			Aborted:    true,
			Actual:     i18n.Plain(i18n.Percent(j.failing.ErrorRate())),
		},
	}
}

// failureSoFar returns the value with which the threshold with an index in the plan has failed, or the zero message.
func (j *Judge) failureSoFar(index int, open func(index int) *history.Window) i18n.Message {
	threshold := j.plan.Thresholds[index]
	if threshold.Op != "" {
		return j.windows[index].failureSoFar(open(index))
	}

	count, _ := j.interim.Value(threshold.Group, threshold.Metric)
	isConfirmed := threshold.Metric != results.KindLost || j.lossConfirmed
	if isConfirmed && !threshold.Holds(float64(count)) {
		return FormatValue(threshold, float64(count))
	}
	return i18n.Message{}
}
