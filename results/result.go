package results

import "slices"

// Result is the verdict on a run in one word: that of its measurement and its thresholds together. Each has its own
// exit code, and is the same word in every format and language.
type Result string

// The results.
const (
	ResultPass       Result = "PASS"       // valid, and no threshold failed; see also Run.Findings
	ResultFail       Result = "FAIL"       // see Run.MissedThresholds
	ResultInvalid    Result = "INVALID"    // the measurement itself failed
	ResultIncomplete Result = "INCOMPLETE" // the run did not finish
)

// Result returns the verdict on the run. Where several apply, INCOMPLETE ranks above FAIL, and FAIL above INVALID.
func (r *Run) Result() Result {
	switch {
	case r.Verdict.Status == Incomplete:
		return ResultIncomplete
	case len(r.MissedThresholds()) > 0:
		return ResultFail
	case r.Verdict.Status == Invalid:
		return ResultInvalid
	}
	return ResultPass
}

// MissedThresholds returns the thresholds that failed. An invalid run can miss only thresholds on ledger counts,
// because a lost message is not noise.
func (r *Run) MissedThresholds() []Threshold {
	return slices.DeleteFunc(slices.Clone(r.Thresholds), func(t Threshold) bool {
		return t.Passed || !r.IsConclusive(t)
	})
}

// Findings names the ledger's counts of violations that are not zero, as Ledger.Value does. Only a threshold turns
// one into a FAIL, so whatever shows a PASS must show these beside it.
func (r *Run) Findings() []string {
	all := []string{KindLost, KindCorrupt, KindOutOfOrder, KindDuplicated, KindNotReplayed, KindEarly, KindVisible}
	return slices.DeleteFunc(append(all, ConsistencyChecks...), func(name string) bool {
		n, _ := r.Ledger.Value("", name)
		return n == 0 || r.Coverage("", name) != Checked
	})
}
