package report

import (
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// Every format begins with the verdict and its reason, and shows a check as passed only in a valid run.
func TestFirstLine(t *testing.T) {
	t.Parallel()

	for want, edit := range map[string]func(*results.Run){
		"PASS  Passed for sends only": func(r *results.Run) { r.Verdict.SendsOnly = true },
		"INCONCLUSIVE  The run could not prove the check `lost == 0` (not known). Lengthen the drain.": func(r *results.Run) {
			r.Thresholds[1] = results.Threshold{
				Expression: "lost == 0", Actual: i18n.Plain("not known"), Open: true, Advice: i18n.Plain("lengthen the drain"),
			}
		},
		"FAIL  3 acknowledged messages were lost. The limit is 0. 1 more check failed.": func(r *results.Run) {
			r.Thresholds[0].Passed = false
			r.Thresholds[1] = results.Threshold{Expression: "lost == 0", Actual: i18n.Plain("3")}
		},
		"INVALID  The measurement itself failed": func(r *results.Run) { r.Verdict.Status = results.Invalid },
		"INCOMPLETE  The run did not finish":     func(r *results.Run) { r.Verdict.Status = results.Incomplete },
	} {
		rec := reporttest.Short(t, "go-single", 1, 0)
		edit(&rec.Run)
		screen := tty.Options{Width: 120}
		summary := Summary(rec, screen)
		if !strings.HasPrefix(summary, want) {
			t.Errorf("the summary does not begin with %q", want)
		}

		word, why, _ := strings.Cut(strings.TrimSuffix(want, "."), "  ")
		markdown := strings.NewReplacer(`\`, "", "&lt;", "<").Replace(Markdown(rec, locale.English))
		for _, text := range []string{summary, Line(rec, screen), Text(rec, screen), markdown} {
			showsPass := strings.Contains(text, "✓")
			if !strings.Contains(text, word) || !strings.Contains(text, why) || (showsPass && rec.Run.Verdict.Status != results.Valid) {
				t.Errorf("want %q in\n%s", want, text)
			}
		}
	}
}
