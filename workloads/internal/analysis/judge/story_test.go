package judge_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"rmqbench/results"
)

const (
	pass         = results.ResultPass
	inconclusive = results.ResultInconclusive
	invalid      = results.ResultInvalid
	incomplete   = results.ResultIncomplete
	fail         = results.ResultFail
)

// story is a workload, what really happens when it runs, and what its user expects to be told.
type story struct {
	name     string
	workload string // the sections that differ from defaultSections
	happens  func(w *world)
	want     results.Result
	// says has a pattern for each refuted check, each advice and each reason, and may have more; see describe.
	says  lines
	omits string // a pattern that no line matches
}

// lines are lines of text, or patterns for them. A pattern matches a part of a line, and … in it stands for any text.
type lines []string

func tell(t *testing.T, stories []story) {
	for _, s := range stories {
		t.Run(s.name, func(t *testing.T) {
			w := newWorld(t, s.workload)
			if s.happens != nil {
				s.happens(w)
			}
			w.run()

			findings, details := describe(w)
			all := slices.Concat(findings, details)
			if got := w.Run.Result(); got != s.want {
				t.Errorf("the verdict is %s, want %s", got, s.want)
			}
			for _, line := range findings {
				if !slices.ContainsFunc(s.says, func(pattern string) bool { return matches(line, pattern) }) {
					t.Errorf("unexpected: %s", line)
				}
			}
			for _, pattern := range s.says {
				if !all.has(pattern) {
					t.Errorf("missing: %s", pattern)
				}
			}
			if s.omits != "" && all.has(s.omits) {
				t.Errorf("unexpected: %s", s.omits)
			}
			if t.Failed() {
				t.Log("the run says:\n" + strings.Join(all, "\n"))
			}
		})
	}
}

// describe returns what a run tells its user. A story must expect each of the findings.
func describe(w *world) (findings, details lines) {
	for _, t := range w.Run.Thresholds {
		line := fmt.Sprintf("%s %s: %s.", t.State(), t.Expression, t.Actual)
		switch {
		case t.ByGenerator:
			findings = append(findings, line+" Blame the generator")
		case t.State() == results.Refuted:
			findings = append(findings, line+" It counts")
		case !t.Advice.IsZero():
			findings = append(findings, fmt.Sprintf("%s Advice: %s", line, t.Advice))
		default:
			details = append(details, line)
		}
	}
	findings = append(findings, results.Texts(w.Run.Verdict.Reasons)...)

	for _, t := range w.soFar {
		details = append(details, fmt.Sprintf("so far %s %s: %s.", t.State(), t.Expression, t.Actual))
	}
	if w.Run.Verdict.SendsOnly {
		findings = append(findings, "for sends only")
	}
	if w.Run.Unrecovered != nil {
		details = append(details, fmt.Sprint("run.json has unrecovered ", w.Run.Unrecovered))
	}
	return findings, details
}

func (l lines) has(pattern string) bool {
	return slices.ContainsFunc(l, func(line string) bool { return matches(line, pattern) })
}

func matches(line, pattern string) bool {
	for part := range strings.SplitSeq(pattern, "…") {
		var found bool
		_, line, found = strings.Cut(line, part)
		if !found {
			return false
		}
	}
	return true
}
