package diagnosis

import (
	"regexp"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

var systemBusy = results.Rejection{Code: 2, Name: "SYSTEM_BUSY"}

// slowDiskIn slows down the disk of broker b from one second up to another.
func slowDiskIn(from, to int) func(int, *brokerModel) {
	return func(second int, b *brokerModel) {
		if second >= from && second < to {
			b.flush = 60_000
		}
	}
}

// restartOf adds a restart from 4 s to 5 s, which the run has only observed.
func restartOf(node string) func(*results.Run, *results.Samples) {
	return func(run *results.Run, _ *results.Samples) {
		run.Events = []results.Event{
			{AtMillis: 4000, What: "down", Target: node, Result: i18n.Plain("down")},
			{AtMillis: 5000, What: "up", Target: node},
		}
	}
}

func TestFindingsSayOnlyWhatWasShown(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		change func(*model)
		want   string
		avoids string // a regular expression
	}{
		"a wait without a trace, on a private refbroker": {func(m *model) {
			m.b.queue = 150_000
			m.finish = func(run *results.Run, s *results.Samples) {
				run.Profile.Kind = "go"
				withoutRights(run, s)
			}
		}, "unexplained b", "jstack|link|network|may be|because|admin"},
		"busy threads of a broker that is not Java's": {func(m *model) {
			m.b.queue = 150_000
			m.b.headWait = 140
		}, "sendThreads b", "jstack"},
		"a delay on loopback": {func(m *model) {
			m.b.network = 60_000
			m.finish = func(_ *results.Run, s *results.Samples) {
				for i := range s.Nodes {
					s.Nodes[i].Resolved = "127.0.0.1:1"
				}
			}
		}, "networkDelay b", "mtr"},
		"rejections on a busy machine": {func(m *model) {
			m.b.rejected = 33
			m.b.rejection = systemBusy
			m.a = m.b
			m.finish = func(run *results.Run, _ *results.Samples) { run.Generator.MachineCPU = 1 }
		}, "unexplained cluster", "CPU"},
		"short polling on both masters": {func(m *model) {
			m.a.settings = map[string]string{"longPollingEnable": "false"}
			m.a.wait = 490_000
			m.b.settings = m.a.settings
			m.b.wait = 515_000
			m.b.dispatch = 300_000
		}, "setting cluster", "consume queues"},
		"one broker is just above the limit, and the other just below": {func(m *model) {
			m.a.wait = 390_000
			m.b.wait = 415_000
		}, "unexplained cluster", ""},
		"failed sends that were stored with each attempt": {func(m *model) {
			m.b.rejected = 90
			m.b.rejection = systemBusy
			m.finish = func(_ *results.Run, s *results.Samples) { s.Nodes[len(s.Nodes)-1].Stats[results.StatPuts] *= 2.8 }
		}, "unexplained b", "other clients"},
		"a private cluster has no other clients": {func(m *model) {
			m.b.queue = 150_000
			m.b.otherBytes = 5e6
			m.finish = func(run *results.Run, _ *results.Samples) { run.Profile.Kind = "java" }
		}, "unexplained b", "other clients"},
		"an episode outlasts its restart": {func(m *model) {
			m.atSecond = slowDiskIn(5, 10)
			m.finish = restartOf("b")
		}, "event b", "disk"},
		"an episode begins with the restart of another broker": {func(m *model) {
			m.atSecond = slowDiskIn(4, 10)
			m.finish = restartOf("a")
		}, "event a", "disk"},
		"an episode begins after a restart is over": {func(m *model) {
			m.atSecond = slowDiskIn(7, 10)
			m.finish = restartOf("b")
		}, "disk b", ""},
	} {
		d := diagnose(t, c.change)
		if got := summarize(d.Findings); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
			continue
		}

		text := d.Findings[0].Message().And(d.Limitation).Text
		if word := regexp.MustCompile(c.avoids).FindString(text); word != "" {
			t.Errorf("%s: %q is in: %s", name, word, text)
		}
	}
}

func TestAFindingIsOneEpisode(t *testing.T) {
	t.Parallel()

	findings := diagnose(t, func(m *model) {
		m.atSecond = func(second int, b *brokerModel) {
			b.stalls = map[int][]int64{1: {6e5}, 8: {9e5}}[second]
		}
	}).Findings

	if len(findings) != 1 || findings[0].FromMillis != 8000 || findings[0].ToMillis != 9000 {
		t.Errorf("want only the worse of the two stalls: %+v", findings)
	}
}
