package results

import (
	"cmp"
	"slices"

	"rmqbench/results/i18n"
)

// Result is the verdict on a run in one word, which covers both the validity of the measurement and the thresholds.
// Each Result has its own exit code, and is the same word in every format and language.
type Result string

// The results.
const (
	ResultPass       Result = "PASS"       // valid, and no threshold failed; see also Run.Violations
	ResultFail       Result = "FAIL"       // see Run.MissedThresholds
	ResultInvalid    Result = "INVALID"    // the measurement itself failed
	ResultIncomplete Result = "INCOMPLETE" // the run did not finish
)

// Result returns the verdict on the run. Where several apply, INCOMPLETE ranks above FAIL, and FAIL above INVALID.
// A run that a threshold stopped has the status Incomplete, but its result is FAIL.
func (r *Run) Result() Result {
	switch {
	case r.Verdict.Status == Incomplete && !r.AbortedByThreshold():
		return ResultIncomplete
	case len(r.MissedThresholds()) > 0:
		return ResultFail
	case r.Verdict.Status == Invalid:
		return ResultInvalid
	}
	return ResultPass
}

// AbortedByThreshold reports whether the run was stopped early because a threshold had failed.
func (r *Run) AbortedByThreshold() bool {
	return slices.ContainsFunc(r.Thresholds, func(t Threshold) bool { return t.Aborted })
}

// MissedThresholds returns the thresholds that failed. An invalid run can miss only thresholds on ledger counts,
// because a lost message is not noise.
func (r *Run) MissedThresholds() []Threshold {
	return slices.DeleteFunc(slices.Clone(r.Thresholds), func(t Threshold) bool {
		return t.Passed || !r.IsConclusive(t)
	})
}

// ViolationCounts names the counts of the ledger that are 0 if the target works correctly.
var ViolationCounts = append([]string{KindLost, KindCorrupt, KindOutOfOrder, KindDuplicated, KindNotReplayed, KindEarly, KindVisible, KindGap},
	ConsistencyChecks...)

// Violations returns the names, as for Ledger.Value, of the ledger's violation counts that are not zero. A violation
// causes a FAIL only through a threshold, so any output that shows a PASS must also show these counts.
func (r *Run) Violations() []string {
	return slices.DeleteFunc(slices.Clone(ViolationCounts), func(name string) bool {
		n, _ := r.Ledger.Value("", name)
		return n == 0 || r.Coverage("", name) != Checked
	})
}

// ExplainSendErrors returns a sentence with the most frequent reason for which sends failed, and the broker's remark
// if the broker sent a remark. It returns no sentence if no send failed, or if the reasons were not recorded.
func (r *Run) ExplainSendErrors() []i18n.Message {
	counts, total := map[string]int64{}, int64(0)
	for _, o := range r.Operations {
		for kind, n := range o.Errors {
			if o.Name == OpSend && o.Group == "" && kind != unknownErrorKind {
				counts[kind], total = counts[kind]+n, total+n
			}
		}
	}
	if total == 0 {
		return nil
	}
	kind := slices.MaxFunc(sortedKeys(counts), func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
	reason, also := i18n.Term(kind), i18n.Message{}
	if i := slices.IndexFunc(r.Rejections, func(f Rejection) bool { return f.Name == kind }); i >= 0 {
		reason = r.Rejections[i].reason()
	} else if len(r.Rejections) > 0 { // the few responses that arrive in time often explain the timeouts
		also = i18n.Coded("send.topRejection", "brokers rejected %s with %s", i18n.Count(r.Rejections[0].Count), r.Rejections[0].reason())
	} else if kind == "timeout" && r.Ledger.UnknownReceived > 0 {
		also = i18n.Coded("send.storedLate", "the brokers stored %s messages without responding in time, and a longer producer `timeout` may show why",
			i18n.Count(r.Ledger.UnknownReceived))
	}
	top := i18n.Coded("send.topError", "the most frequent send error (%s of %s) was: %s", i18n.Count(counts[kind]), i18n.Count(total), reason)
	return []i18n.Message{top.And(also)}
}

func (f Rejection) reason() i18n.Message {
	if f.Remark == "" {
		return i18n.Plain(f.Name)
	}
	return i18n.Plain(f.Name + ": " + f.Remark)
}
