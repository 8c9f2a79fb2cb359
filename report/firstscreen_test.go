package report

import (
	"bytes"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestFirstScreenHasNoInternalNames(t *testing.T) {
	t.Parallel()

	failing := reporttest.WithEveryMetric(t, "go-single", 0)
	reporttest.FailDefaultChecks(&failing.Run)
	unproven := reporttest.Healthy().Open(t, "healthy")
	unproven.Run.Thresholds = []results.Threshold{{Expression: "skippedOffsets == 0", Default: true, Open: true}}

	for name, rec := range map[string]*results.Record{"failing": failing, "unproven": unproven} {
		for _, l := range []locale.Language{locale.English, locale.Chinese} {
			var page bytes.Buffer
			if err := HTML(&page, rec, l); err != nil {
				t.Fatal(err)
			}

			reporttest.CheckPlainWords(t, name+" page", reporttest.FirstScreen(t, page.Bytes()))
			reporttest.CheckPlainWords(t, name+" summary", Summary(rec, tty.Options{Lang: l}))
		}
	}
}

func TestFirstScreenIsOrderedBySeverity(t *testing.T) {
	t.Parallel()

	rec := reporttest.Healthy().Open(t, "healthy")
	rec.Run.Ledger.Lost = 2
	rec.Run.Thresholds = []results.Threshold{
		{Expression: "calm.send.p99 <= 1s", Open: true},
		{Expression: "rush.receive.p99 <= 1ms", Actual: i18n.Plain("4 ms"), Operation: results.OpReceive},
		{Expression: "lost == 0", Actual: i18n.Plain("2")},
	}

	page := pageOf(t, rec)
	rest := reporttest.FirstScreen(t, page)
	for _, want := range []string{
		"FAIL", "messages lost must be 0", "p99 end-to-end latency in rush must be at most 1ms", "not proven",
		"Messages lost", "p99 send latency", "Overrides", "Time until a message reaches its consumer",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, reporttest.FirstScreen(t, page))
		}
	}
}

func TestSectionsWithNothingToSayAreLeftOut(t *testing.T) {
	t.Parallel()

	rec := reporttest.Healthy().Open(t, "healthy")
	rec.Run.Phases[1].Brokers = []results.Operation{{Name: results.OpSend, Broker: "broker-a", Planned: 9, Count: 9}}

	page := string(pageOf(t, rec))
	for _, id := range []string{"limits", "brokers"} {
		if strings.Contains(page, `<section id="`+id+`"`) {
			t.Errorf("the page has the section %s", id)
		}
	}
}

func TestEveryFormatHasTheConditions(t *testing.T) {
	t.Parallel()

	rec := reporttest.Healthy().Open(t, "healthy")
	rec.Run.Command = []string{"rmqbench", "run", "sale", "--set", "java.warmUp=false"}
	rec.Run.Workload.Set = settingtest.Recorded("profile.java.warmUp=false")
	rec.Run.Profile.Settings["java.warmUp"] = "none"

	const warning = "The Java servers were not warmed up"
	wide := tty.Options{Width: 200}
	header, _, _ := strings.Cut(string(pageOf(t, rec)), "<main>")
	for _, text := range []string{header, Markdown(rec, locale.English), Text(rec, wide)} {
		wantAll(t, text, warning, "rmqbench run sale --set java.warmUp=false", "Go client")
	}

	wantAll(t, Line(rec, wide), "warning: Java was not warmed up")
	if lines := strings.Split(Summary(rec, wide), "\n"); !strings.HasPrefix(lines[2], "Warning: "+warning) {
		t.Errorf("the verdict and the title are followed by %q", lines[2])
	}
}
