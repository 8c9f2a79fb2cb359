package results

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
)

// Result is the verdict on a run in one word. Each Result has its own exit code, and is the same word in every format and
// language. docs/concepts/verdicts.md has the rules.
type Result string

// The results, from the best to the worst.
const (
	ResultPass         Result = "PASS"         // every check is proven
	ResultInconclusive Result = "INCONCLUSIVE" // no check is refuted, but the run could not prove all of them
	ResultInvalid      Result = "INVALID"      // the generator disturbed the measurement
	ResultIncomplete   Result = "INCOMPLETE"   // the run did not finish
	ResultFail         Result = "FAIL"         // a check is refuted; see Run.MissedThresholds
)

var resultOrder = []Result{ResultPass, ResultInconclusive, ResultInvalid, ResultIncomplete, ResultFail}

// WorseThan reports whether r is worse than other. FAIL is the worst result, so that nothing hides a proven failure.
func (r Result) WorseThan(other Result) bool {
	return slices.Index(resultOrder, r) > slices.Index(resultOrder, other)
}

// IsRepeatable reports whether a run with this result says nothing about the target, so that another run may take its place.
func (r Result) IsRepeatable() bool { return r == ResultInvalid || r == ResultIncomplete }

// Worst returns the verdict on several runs together, or PASS for none.
func Worst(all ...Result) Result {
	worst := ResultPass
	for _, r := range all {
		if r.WorseThan(worst) {
			worst = r
		}
	}
	return worst
}

// State is what a run has shown about a check.
type State string

// The states of a check.
const (
	Proven  State = "proven"
	Refuted State = "refuted"
	Unknown State = "unknown"
)

// Result names the worst of what the judge has recorded in the run's thresholds and status. It has no rule of its own.
func (r *Run) Result() Result {
	switch {
	case len(r.MissedThresholds()) > 0:
		return ResultFail
	case r.Verdict.Status == Incomplete:
		return ResultIncomplete
	case r.Verdict.Status == Invalid:
		return ResultInvalid
	case len(r.UnknownThresholds()) > 0:
		return ResultInconclusive
	}

	return ResultPass
}

// AbortedByThreshold reports whether the run was stopped early because a threshold had failed.
func (r *Run) AbortedByThreshold() bool {
	return slices.ContainsFunc(r.Thresholds, func(t Threshold) bool { return t.Aborted })
}

// MissedThresholds returns the refuted thresholds, except those that only the generator is to blame for.
func (r *Run) MissedThresholds() []Threshold {
	return slices.DeleteFunc(slices.Clone(r.Thresholds), func(t Threshold) bool {
		return t.State() != Refuted || t.ByGenerator
	})
}

// UnknownThresholds returns the thresholds that the run could neither prove nor refute.
func (r *Run) UnknownThresholds() []Threshold {
	return slices.DeleteFunc(slices.Clone(r.Thresholds), func(t Threshold) bool { return t.State() != Unknown })
}

// ViolationCounts names the counts of the ledger that are 0 if the target works correctly.
var ViolationCounts = append([]string{
	KindLost, KindCorrupt, KindMisrouted, KindOutOfOrder, KindDuplicated, KindNotReplayed, KindEarly, KindVisible, KindGap,
	KindOverRetried,
},
	ConsistencyChecks...)

// Violations returns the names, as for Ledger.Value, of the ledger's violation counts that are not zero. A violation
// causes a FAIL only through a threshold, so any output that shows a PASS must also show these counts.
func (r *Run) Violations() []string {
	return slices.DeleteFunc(slices.Clone(ViolationCounts), func(name string) bool {
		return !r.Count("", name).IsPositive()
	})
}

// ExplainSendErrors returns a sentence with the most frequent reason for which sends failed, and the broker's remark
// if the broker sent a remark. It returns no sentence if no send failed, or if the reasons were not recorded.
func (r *Run) ExplainSendErrors() []i18n.Message {
	counts := map[string]int64{}
	var total int64
	for _, o := range r.Operations {
		for kind, n := range o.Errors {
			if o.Name == OpSend && o.Group == "" && kind != unknownErrorKind {
				counts[kind] += n
				total += n
			}
		}
	}

	if total == 0 {
		return nil
	}

	kind := slices.MaxFunc(sortedKeys(counts), func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
	reason := DescribeSendError(kind)
	also := i18n.Message{}
	if i := slices.IndexFunc(r.Rejections, func(f Rejection) bool { return f.Name == kind }); i >= 0 {
		reason = r.Rejections[i].describeReason()
	} else if len(r.Rejections) > 0 { // the few responses that arrive in time often explain the timeouts
		also = i18n.Coded("send.topRejection", "brokers rejected %s {attempt|attempts} with %s", i18n.Count(r.Rejections[0].Count),
			r.Rejections[0].describeReason())
	} else if kind == "timeout" && r.Ledger.UnknownReceived > 0 {
		also = i18n.Coded("send.storedLate",
			"the brokers stored %s {message|messages} without responding in time, and a longer producer `timeout` may show why",
			i18n.Count(r.Ledger.UnknownReceived))
	}

	// An application that sends such a message again produces a duplicate.
	if received := r.Ledger.FailedReceived; received > 0 {
		also = also.And(i18n.Coded("send.failedReceived", "consumers nevertheless received %s of the failed messages",
			i18n.Count(received)))
	}

	top := i18n.Coded("send.topError", "the most frequent send error (%s of %s) was: %s", i18n.Count(counts[kind]),
		i18n.Count(total), reason)
	return []i18n.Message{top.And(also)}
}

// DescribeSendError puts a key of Operation.Errors into words, unless it explains itself or is a broker's own code.
func DescribeSendError(kind string) i18n.Message {
	switch kind {
	case "not sent":
		return i18n.Coded("sendError.unsent", "no route or connection to a broker")
	case "dropped":
		return i18n.Coded("sendError.dropped", "dropped by the producer, because too many of its sends were waiting")
	case "abandoned":
		return i18n.Coded("sendError.abandoned", "no response before the producer was closed")
	}
	return i18n.Term(kind)
}

func (f Rejection) describeReason() i18n.Message {
	if f.Remark == "" {
		return i18n.Plain(f.Name)
	}
	return i18n.Plain(f.Name + ": " + f.Remark)
}

// CodeNotMeasured is the code of a threshold's Actual if the run had nothing that the threshold measures.
const CodeNotMeasured = "actual.notMeasured"
