//go:build e2e

package report

import (
	"regexp"
	"strings"
	"testing"

	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestSummaryFits(t *testing.T) {
	t.Parallel()

	footer := "Report: " + strings.Repeat("long/", 20)
	for _, status := range []results.Status{results.Valid, results.Invalid, results.Incomplete} {
		for _, every := range []int{1, 13} {
			rec := crowded(status, 100, func(i int) bool { return i%every != 0 })
			for _, o := range []tty.Options{
				{Width: 20}, {Width: 80, Color: true}, {Width: 80, Lang: locale.Chinese}, {Width: 45, Lang: locale.Chinese},
			} {
				series := make([]*results.Record, 35)
				for i := range series {
					series[i] = rec
				}

				for _, text := range []string{Summary(rec, o, footer), SeriesSummary(series, len(series), o, footer)} {
					width := 0
					for line := range strings.Lines(strings.TrimSuffix(text, footer+"\n")) {
						width = max(width, tty.Width(strings.TrimSuffix(line, "\n")))
					}
					first := strings.Fields(regexp.MustCompile("\x1b.*?m").ReplaceAllString(text, ""))[0]
					if width > o.Width || first != string(rec.Run.Result()) || !strings.HasSuffix(text, footer+"\n") {
						t.Errorf("%s, %+v: %d columns:\n%s", status, o, width, text)
					}
				}
			}
		}
	}
}
