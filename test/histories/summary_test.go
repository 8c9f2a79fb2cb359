package histories

import (
	"strings"
	"testing"

	"rmqbench/report"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// checkSummary checks that the summary of a run tells what happened, in both languages.
func checkSummary(t *testing.T, run *results.Run) {
	t.Helper()

	for lang, happened := range map[locale.Language]string{locale.English: "What happened", locale.Chinese: "事件经过"} {
		text := report.Summary(&results.Record{Dir: t.TempDir(), Run: *run}, tty.Options{Lang: lang, Width: 200})
		verdict, _, _ := strings.Cut(text, "\n")
		if !strings.HasPrefix(verdict, string(run.Result())) || strings.ContainsAny(verdict, "<=>") {
			t.Errorf("the verdict is no plain sentence: %s", verdict)
		}
		if got, want := strings.Count(text, "  ✗  "), len(run.MissedThresholds()); got != want {
			t.Errorf("%d of %d failed checks are shown:\n%s", got, want, text)
		}

		_, section, _ := strings.Cut(text, happened)
		section, _, _ = strings.Cut(section, "\n\n")
		for _, o := range run.Outages {
			if !strings.Contains(section, o.Length()) {
				t.Errorf("the outage of %s is not in %q:\n%s", o.Length(), happened, text)
			}
		}
	}
}
