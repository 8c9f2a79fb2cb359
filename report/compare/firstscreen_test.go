package compare

import (
	"bytes"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func pageOf(t *testing.T, c *Comparison) []byte {
	t.Helper()
	var page bytes.Buffer
	if err := c.HTML(&page); err != nil {
		t.Fatal(err)
	}
	return page.Bytes()
}

func TestFirstScreenHasNoInternalNames(t *testing.T) {
	t.Parallel()

	var recs []*results.Record
	for minute, profile := range []string{"a", "b", "c"} {
		recs = append(recs, reporttest.WithEveryMetric(t, profile, minute))
		reporttest.FailDefaultChecks(&recs[minute].Run)
	}

	for _, metric := range []string{"", "nodes.cpuPerMessage", "rush.drainRate"} {
		for _, variants := range []int{2, 3} {
			c, err := New(recs[:variants], Options{Metric: metric})
			if err != nil {
				t.Fatal(err)
			}

			reporttest.CheckPlainWords(t, "the page", reporttest.FirstScreen(t, pageOf(t, c)))
			reporttest.CheckPlainWords(t, "the summary", c.Summary(tty.Options{}, c.Result()))
		}
	}
}

func TestColdJVMIsNamedBesideTheResult(t *testing.T) {
	t.Parallel()

	warm := reporttest.Short(t, "go-single", 1, 0)
	warm.Run.Generator.MachineCPU = 0.99 // a lesser warning must not take the place
	cold := reporttest.Short(t, "java-single", 1, 1)
	cold.Run.Profile.Settings["java.warmUp"] = "none"
	for _, rec := range []*results.Record{warm, cold} {
		rec.Run.Command = []string{"rmqbench", "compare", "sale", "--set", "java.warmUp=false"}
		rec.Run.Workload.Set = settingtest.Recorded("profile.java.warmUp=false")
	}

	c, err := New([]*results.Record{warm, cold}, Options{})
	if err != nil {
		t.Fatal(err)
	}

	const warning = "In 1 of 1 run of java-single: The Java servers were not warmed up"
	page := string(pageOf(t, c))
	verdict, rest, _ := strings.Cut(page, `<div class="numbers">`)
	for _, text := range []string{verdict, c.Markdown(), c.Summary(tty.Options{Width: 200}, ""), c.Line()} {
		if !strings.Contains(text, warning) {
			t.Errorf("no warning in:\n%s", text)
		}
	}

	if first := c.Warnings()[0]; !strings.HasPrefix(first, warning) {
		t.Errorf("the first warning is %q", first)
	}

	for _, want := range []string{"<code>java.warmUp=false</code>", "rmqbench compare sale --set java.warmUp=false"} {
		if !strings.Contains(rest, want) {
			t.Errorf("the page does not say %q", want)
		}
	}
}
