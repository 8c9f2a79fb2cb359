package present

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Thresholds returns the thresholds of a run as reports show them. A run that is not valid proves nothing, even if it
// was recovered from a checkpoint.
func Thresholds(run *results.Run) []results.Threshold {
	all := slices.Clone(run.Thresholds)
	for i, t := range all {
		if t.Passed && run.Verdict.Status != results.Valid {
			all[i].Passed = false
			all[i].Open = true
		}
	}
	return all
}

// BySeverity returns thresholds in the order in which a reader needs them: harm to messages, other failures, what is not
// proven, and what has passed.
func BySeverity(all []results.Threshold) []results.Threshold {
	rank := func(t results.Threshold) int {
		def := locale.ThresholdMetric(t)
		isHarm := def.Scope == results.OfLedger || slices.Contains(results.FailureCounts, def.Names()[0])
		isRefuted := t.State() == results.Refuted
		return slices.Index([]bool{isRefuted && isHarm, isRefuted, !t.Passed, true}, true)
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b results.Threshold) int { return rank(a) - rank(b) })
}

// Doubt says in whole sentences that an unknown threshold is not proven, and what would settle it.
func Doubt(l locale.Language, t results.Threshold) string {
	doubt := l.Sprintf("The run could not prove the check `%s` (%s).", locale.ThresholdName(l, t), l.Message(t.Actual))
	return l.Paragraph(append([]string{doubt}, l.Sentences([]i18n.Message{t.Advice})...)...)
}

// ThresholdSum is the result of one threshold over several runs.
type ThresholdSum struct {
	results.Threshold              // as in Worst
	Worst             *results.Run // the first run in which it has its worst result
	Passes, Failures  int
	Runs              int
}

// Result returns the verdict that the threshold stands for in its worst run.
func (s ThresholdSum) Result() results.Result {
	alone := results.Run{Thresholds: []results.Threshold{s.Threshold}}
	switch {
	case alone.Result() == results.ResultFail, s.Passed:
		return alone.Result()
	case s.Worst.Verdict.Status != results.Valid:
		return results.ResultInvalid
	}
	return results.ResultInconclusive
}

// SumThresholds combines the thresholds of several runs. Each has the result of its worst run.
func SumThresholds(recs []*results.Record) []ThresholdSum {
	var sums []ThresholdSum
	for _, rec := range recs {
		for _, t := range Thresholds(&rec.Run) {
			own := ThresholdSum{Threshold: t, Worst: &rec.Run}
			i := slices.IndexFunc(sums, func(s ThresholdSum) bool { return s.Expression == t.Expression })
			if i < 0 {
				i = len(sums)
				sums = append(sums, own)
			}
			sums[i].add(own)
		}
	}

	return sums
}

func (s *ThresholdSum) add(one ThresholdSum) {
	s.Runs++
	switch one.Result() {
	case results.ResultPass:
		s.Passes++
	case results.ResultFail:
		s.Failures++
	}

	if one.Result().WorseThan(s.Result()) {
		s.Threshold = one.Threshold
		s.Worst = one.Worst
	}
}

// SendsOnly returns the sentence with which the PASS of a run begins if the run could not check delivery.
func SendsOnly(l locale.Language) string {
	return l.Sprintf("Passed for sends only: the run itself consumed no message, and read none back.")
}

// AbridgedList lists the first few names, and counts the others.
func AbridgedList(l locale.Language, names []string) string { return l.List(abridge(l, names)) }

func abridge(l locale.Language, names []string) []string {
	const shown = 3
	if len(names) > shown+1 {
		names = append(names[:shown:shown], l.Sprintf("%d more", len(names)-shown))
	}
	return names
}
