package runner

import (
	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis"
	"rmqbench/workloads/internal/analysis/diagnosis"
	"rmqbench/workloads/language"
)

// Reanalyse computes the outages, the verdict and the findings of a saved run again, from its history.
// It changes rec, and no file. A run that was killed stays incomplete, and can fail but not pass.
//
// Each of thresholds is written as in a workload. It takes the place of a threshold of the workload that
// differs only in its limit, and is otherwise added. The error says that a threshold is invalid, or that
// the history is missing, truncated or damaged.
func Reanalyse(rec *results.Record, thresholds ...string) error {
	m, err := analysis.Replay(rec, func(plan *workloads.Plan) error {
		isAsked := map[int]bool{}
		for _, text := range thresholds {
			if err := addThreshold(plan, text, isAsked); err != nil {
				return i18n.Errorf("threshold %s: %w", i18n.Quote(text), err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	m.Conclude()
	rec.Run.Verdict.Result = rec.Run.Result()
	rec.Run.Diagnosis = diagnosis.Of(rec)
	return nil
}

// addThreshold puts a threshold into a plan, and notes its index in isAsked, so that no other replaces it.
func addThreshold(plan *workloads.Plan, text string, isAsked map[int]bool) error {
	asked, err := language.ParseThreshold(plan, text)
	if err != nil {
		return err
	}

	for i, old := range plan.Thresholds {
		old.Text = asked.Text
		old.Value = asked.Value
		old.AbortOnFail = false
		old.DelayAbortEval = 0
		old.ReplacesDefault = false
		if old == asked && !isAsked[i] {
			asked.ReplacesDefault = plan.Thresholds[i].ReplacesDefault
			plan.Thresholds[i] = asked
			isAsked[i] = true
			return nil
		}
	}

	if asked.Window > 0 {
		return i18n.Errorf("a run saves only the windows of its own thresholds: " +
			"leave out `per`, or change only the limit of one of those")
	}
	isAsked[len(plan.Thresholds)] = true
	plan.Thresholds = append(plan.Thresholds, asked)
	return nil
}
