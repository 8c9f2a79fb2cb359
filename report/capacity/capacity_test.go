package capacity

import (
	"os"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
	"rmqbench/report/tty"
	"rmqbench/results"
)

func TestTextAndMarkdown(t *testing.T) {
	t.Parallel()

	c := reporttest.Capacity()
	reporttest.Golden(t, "summary.txt", Summary(c, tty.Options{}, "Report: x"))
	reporttest.Golden(t, "capacity.md", Markdown(c, locale.English))

	for line := range strings.Lines(Summary(c, tty.Options{Width: 60})) {
		if tty.Width(strings.TrimSpace(line)) > 60 {
			t.Errorf("a line of %d columns: %s", tty.Width(line), line)
		}
	}
}

// withBottleneck makes something else than the brokers the limit.
func withBottleneck(c *results.Capacity, bottleneck results.Bottleneck) {
	c.Result.Bottleneck = bottleneck
	c.Plan.NeededBrokers = 0
	c.Plan.Masters = c.Brokers
}

// outcomes has what a reader must and must not find on the page of each outcome.
var outcomes = map[string]struct {
	change       func(c *results.Capacity)
	status       results.Status
	want, absent []string
}{
	"too few brokers": {
		change: func(*results.Capacity) {},
		status: results.Invalid,
		want: []string{"Not enough: 38% of the target", "held for 50 s", "run 9 brokers instead of 2", "10.0.0.1:9876",
			"19% of the target, without the queues of broker-a", "including what others stored meanwhile"},
	},
	"enough": {
		change: func(c *results.Capacity) { c.Inputs.Target = 10_000 },
		status: results.Valid,
		want:   []string{"Enough: 384% of the target"},
	},
	"enough only with all brokers": {
		change: func(c *results.Capacity) { c.Inputs.Target = 30_000 },
		status: doc.StatusWarning,
		want:   []string{"Enough: 128% of the target", "not enough while one broker is down"},
	},
	"almost enough": {
		change: func(c *results.Capacity) {
			c.Result.Miss = &results.Miss{Kind: results.MissPendingSends, Rate: 41_600, Throughput: 38_401}
			c.Inputs.Target = 38_401
		},
		status: results.Invalid,
		want:   []string{"Not enough: 99% of the target"},
	},
	"a target that was not tried": {
		change: func(c *results.Capacity) { c.Inputs.Target = 38_401 },
		status: doc.StatusWarning,
		want:   []string{"Not proven", "too close to the limit to tell"},
	},
	"failures that the workload allows": {
		change: func(c *results.Capacity) { c.Limit.FailedShare = 0.4 },
		status: results.Invalid,
		want:   []string{"Of these, 40% fail"},
	},
	"no target": {
		change: func(c *results.Capacity) { c.Inputs.Target = 0 },
		status: doc.StatusNeutral,
		want:   []string{"Limit: 38,400/s"},
		absent: []string{"Enough"},
	},
	"a slow link": {
		change: func(c *results.Capacity) {
			withBottleneck(c, results.BottleneckOther)
			c.Result.Finding = &results.Finding{Where: "broker-b", What: i18n.Plain("its link is full"), NextStep: i18n.Plain("run iftop")}
		},
		status: results.Invalid,
		want:   []string{"Bottleneck: broker-b (its link is full).", "What to change: run iftop."},
		absent: []string{"Brokers needed", "Master brokers"},
	},
	"no finding": {
		change: func(c *results.Capacity) {
			withBottleneck(c, results.BottleneckUnknown)
			c.Result.Finding = nil
		},
		status: results.Invalid,
		want:   []string{"Bottleneck: not known."},
		absent: []string{"Brokers needed", "Evidence for"},
	},
	"consumers": {
		change: func(c *results.Capacity) {
			withBottleneck(c, results.BottleneckConsumers)
			c.Result.Finding.Where = "billing"
			c.Basis.Groups = map[string]results.GroupSize{"billing": {Members: 2, Threads: 20, Queues: 8}}
			c.Plan.Group = &results.GroupSize{Members: 12, Threads: 20, Queues: 12}
			c.Plan.OutageBusy = -1
		},
		status: results.Invalid,
		want: []string{"The consumers keep up with", "give billing 12 members instead of 2 and 12 queues instead of 8",
			"never, because"},
		absent: []string{"Brokers needed"},
	},
	"generator": {
		change: func(c *results.Capacity) { withBottleneck(c, results.BottleneckGenerator) },
		status: doc.StatusWarning,
		want:   []string{"Not proven", "at least 38,400/s", "the machine that sent the load"},
		absent: []string{"Not enough", "Brokers needed"},
	},
	"failed sends": {
		change: func(c *results.Capacity) {
			c.Result.Miss.Kind = results.MissFailedSends
			c.Limit.SendErrors = []i18n.Message{i18n.Plain("the most frequent send error was: SYSTEM_BUSY")}
		},
		status: results.Invalid,
		want:   []string{"SYSTEM_BUSY"},
	},
	"no rate": {
		change: func(c *results.Capacity) {
			c.Limit.End = results.SearchNone
			c.Result.Rate = 0
			c.Plan = nil
		},
		status: results.Invalid,
		want:   []string{"Not enough", "Not even 41,600/s was sustained"},
	},
	"a loss": {
		change: func(c *results.Capacity) {
			c.Inputs.Target = 10_000
			c.Violation = i18n.Plain("lost == 0 (it was 3) in run 01")
		},
		status: results.Invalid,
		want:   []string{"Messages were lost or damaged"},
		absent: []string{"Enough"},
	},
	"interrupted": {
		change: func(c *results.Capacity) { c.Finished = time.Time{} },
		status: results.Incomplete,
		want:   []string{"The search did not finish"},
	},
	"hung application": {
		change: func(c *results.Capacity) {
			c.Finished = time.Time{}
			c.Problem = i18n.Coded("search.unprocessed", "consumer group %s hangs or fails, and has left %s messages unprocessed",
				"warehouse", i18n.Count(3000))
		},
		status: results.Incomplete,
		want:   []string{"The search did not finish: consumer group warehouse hangs or fails"},
	},
	"empty": {
		change: func(c *results.Capacity) { *c = results.Capacity{} },
		status: results.Incomplete,
		want:   []string{"No rate has been sustained so far"},
	},
	"hostile names": {
		change: func(c *results.Capacity) {
			c.Tested.Workload.Name = "<script>alert(1)</script>"
			c.BrokerDown.Broker = "\x1b[2J<b>"
		},
		status: results.Invalid,
		absent: []string{"<script>alert", "\x1b"},
	},
}

func TestPageOfEveryOutcome(t *testing.T) {
	t.Parallel()

	for name, tt := range outcomes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := reporttest.Capacity()
			tt.change(c)
			if status, words, _ := Conclusion(c, locale.English); status != tt.status {
				t.Errorf("%q has the colour of %s, want %s", words, status, tt.status)
			}

			path, err := Save(c, t.TempDir(), locale.English)
			if err != nil {
				t.Fatal(err)
			}
			page, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}

			text := reporttest.CheckPage(t, name, page)
			for _, want := range tt.want {
				if !strings.Contains(text, want) {
					t.Errorf("the page lacks %q", want)
				}
			}
			for _, absent := range tt.absent {
				if strings.Contains(string(page), absent) {
					t.Errorf("the page has %q", absent)
				}
			}
		})
	}
}
