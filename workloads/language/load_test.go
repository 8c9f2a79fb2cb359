package language

import (
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/workloads"
)

func parse(t *testing.T, text string, set ...string) *workloads.Plan {
	t.Helper()
	p, err := Parse("test.yaml", []byte(text), settingtest.Flags(set...))
	if err != nil {
		t.Fatalf("unexpected errors:\n%v", err)
	}
	return p
}

// tiny is the smallest valid workload.
const tiny = "phases:\n  rush: {duration: 5s, arrivals: 500/s}\n"

// withConsumerDefaults fills in the defaults of a consumer group.
func withConsumerDefaults(c workloads.Consumer, topic string, threads int) workloads.Consumer {
	c.Topic = topic
	c.Threads = threads
	c.Mode = workloads.Push
	c.MaxReconsume = 16
	return c
}

func constant(producer string, rate float64) workloads.Arrivals {
	return workloads.Arrivals{Producer: producer, Process: workloads.Constant, Rate: []workloads.RatePoint{{PerSecond: rate}}}
}

func TestDefaults(t *testing.T) {
	t.Parallel()

	got := parse(t, tiny)
	want := &workloads.Plan{
		Name: "test", File: "test.yaml", Text: tiny, SHA256: got.SHA256, Seed: 1, Intensity: 1, Scale: 1,
		Topics: []workloads.Topic{{Name: "rmqbench", Queues: 8}},
		Producers: []workloads.Producer{{
			Name: "producer", Topic: "rmqbench", Count: 1, MaxInFlight: 1024, Timeout: 3 * time.Second,
			Size: workloads.Dist{Kind: workloads.DistFixed, A: 1024}, Content: workloads.Content{Kind: workloads.ContentRandom},
			Keys: workloads.Keys{Kind: workloads.KeyNone}, Batch: 1,
		}},
		Phases: []workloads.Phase{{Name: "rush", Duration: 5 * time.Second, Arrivals: []workloads.Arrivals{constant("producer", 500)}}},
		Limits: workloads.Limits{LatenessP99: 10 * time.Millisecond, DropShare: .001, Interval: time.Second},
	}

	got.Thresholds = ownThresholds(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("plan (-want +got):\n%s", diff)
	}
	if want := fmt.Sprintf("%x", sha256.Sum256([]byte(tiny))); got.SHA256 != want { // stored runs and baselines depend on this
		t.Errorf("SHA256 is %q, want %q", got.SHA256, want)
	}
}

func TestConsumersGetADrain(t *testing.T) {
	t.Parallel()

	p := parse(t, tiny+"consumers: {fulfilment: }\n")
	want := []workloads.Consumer{
		withConsumerDefaults(workloads.Consumer{Name: "fulfilment", Members: 1, Tags: "*",
			Processing: workloads.Dist{Kind: workloads.DistFixed}}, "rmqbench", 20),
	}
	if diff := cmp.Diff(want, p.Consumers); diff != "" {
		t.Errorf("consumers (-want +got):\n%s", diff)
	}
	if last := p.Phases[len(p.Phases)-1]; len(p.Phases) != 2 || last.Name != "drain" || !last.Drain ||
		last.Duration != 30*time.Second {
		t.Errorf("last phase is %+v", last)
	}

	p = parse(t, "consumers: {c: }\nphases:\n  drain: {duration: 5s, drain: false, arrivals: 5/s}\n")
	if last := p.Phases[1]; last.Name != "final-drain" || !last.Drain || p.Phases[0].Drain {
		t.Errorf("phases are %+v", p.Phases)
	}
}

// full uses every key of the language.
//
//go:embed testdata/full.yaml
var full string

func TestEverything(t *testing.T) {
	t.Parallel()

	got := parse(t, full)
	const s = time.Second
	want := &workloads.Plan{
		Name: "full", Description: "everything at once", File: "test.yaml", Text: full, SHA256: got.SHA256, Seed: 42,
		Intensity: 2, Scale: 1, SetsQueues: true,
		Topics: []workloads.Topic{{Name: "orders", Queues: 16}, {Name: "logs", Queues: 8}},
		Producers: []workloads.Producer{{
			Name: "shop", Topic: "orders", Batch: 1, Count: 3, MaxInFlight: 77, Timeout: 90 * s,
			Size:    workloads.Dist{Kind: workloads.DistLogNormal, A: 1024, B: .25, Min: 256, Max: 1 << 20},
			Content: workloads.Content{Kind: workloads.ContentJSON, Template: `{"k":"{{key}}","s":{{sequence}},"p":{{producer}}}`},
			Keys:    workloads.Keys{Kind: workloads.KeyZipf, Count: 1000, S: 1.5, Prefix: "sku-"},
			Tags:    []workloads.Tag{{Name: "created", Weight: .7}, {Name: "paid", Weight: .3}},
		}, {
			Name: "logger", Topic: "logs", Batch: 1, Count: 1, MaxInFlight: 1024, Timeout: 3 * s,
			Size:    workloads.Dist{Kind: workloads.DistUniform, A: 100, B: 2000},
			Content: workloads.Content{Kind: workloads.ContentCompressible, Ratio: .25},
			Keys:    workloads.Keys{Kind: workloads.KeySequential, Prefix: "l"},
			Tags:    []workloads.Tag{{Name: "info", Weight: 1}, {Name: "warn", Weight: 1}},
		}},
		Consumers: []workloads.Consumer{
			withConsumerDefaults(workloads.Consumer{Name: "billing", Members: 2, Tags: "paid || created",
				Processing: workloads.Dist{Kind: workloads.DistExponential, A: 1000, Max: 1e6}}, "orders", 4),
			withConsumerDefaults(workloads.Consumer{
				Name: "audit", Members: 1, Tags: "paid || created", Processing: workloads.Dist{Kind: workloads.DistFixed, A: 200},
			},
				"orders", 20),
			withConsumerDefaults(workloads.Consumer{
				Name: "all", Members: 1, Tags: "*", Processing: workloads.Dist{Kind: workloads.DistUniform, A: 0, B: 1000},
			},
				"logs", 20),
		},
		Phases: []workloads.Phase{
			{Name: "start", Duration: s, Warmup: true, Arrivals: []workloads.Arrivals{constant("shop", 20)}},
			{Name: "calm", Duration: 4 * s, Arrivals: []workloads.Arrivals{
				{Producer: "shop", Process: workloads.Poisson,
					Rate: []workloads.RatePoint{{At: 0, PerSecond: 20}, {At: 2 * s, PerSecond: 20}, {At: 2 * s, PerSecond: 40}}},
				{Producer: "logger", Process: workloads.Constant,
					Rate: []workloads.RatePoint{{At: s, PerSecond: 2}, {At: 3 * s, PerSecond: 2000}}},
			}},
			{Name: "ramp", Duration: 2 * s,
				Arrivals: []workloads.Arrivals{
					{Producer: "shop", Process: workloads.Constant,
						Rate: []workloads.RatePoint{{At: 0, PerSecond: 0}, {At: 2 * s, PerSecond: 2000}}},
				}},
			{Name: "pause", Duration: s / 2},
			{Name: "end", Duration: 60 * s, Drain: true},
		},
		Thresholds: []workloads.Threshold{
			{Text: "lost == 0", Metric: "lost", Cmp: "=="},
			{Text: "calm.send.p99.9 <= 1.5ms", Phase: "calm", Op: "send", Metric: "p99.9", Cmp: "<=", Value: 1500, Unit: "us"},
			{Text: "receive.mean < 1s", Op: "receive", Metric: "mean", Cmp: "<", Value: 1e6, Unit: "us"},
			{Text: "calm.send.rate >= 10/s", Phase: "calm", Op: "send", Metric: "rate", Cmp: ">=", Value: 10, Unit: "/s"},
			{Text: "send.errorRate <= 0.1%", Op: "send", Metric: "errorRate", Cmp: "<=", Value: .001, Unit: "ratio"},
			{Text: "ramp.send.count != 0", Phase: "ramp", Op: "send", Metric: "count", Cmp: "!="},
			{Text: "corrupt == 0", Metric: "corrupt", Cmp: "=="},
		},
		Limits: workloads.Limits{LatenessP99: 5 * time.Millisecond, DropShare: .01, Interval: s / 4},
	}

	got.Thresholds = ownThresholds(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("plan (-want +got):\n%s", diff)
	}
	if planned := got.Phases[1].Arrivals[1].Planned(4 * s); planned != 2+2002+2000 {
		t.Errorf("logger plans %g arrivals in calm, want 4004", planned)
	}
}

func TestWarmUpAndDrainByName(t *testing.T) {
	t.Parallel()
	p := parse(t, "phases:\n  warm-up: {duration: 1s, arrivals: 5/s}\n  rush: {duration: 5s, arrivals: 500/s}\n  drain:\n")
	if !p.Phases[0].Warmup || p.Phases[1].Warmup || !p.Phases[2].Drain || p.Phases[2].Duration != 30*time.Second {
		t.Errorf("phases are %+v", p.Phases)
	}
}

func TestSet(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name, text string
		set        []string
		want       func(p *workloads.Plan) bool
	}{
		{"shorthand becomes a mapping", tiny, []string{"phases.rush.arrivals.rate=5000/s"}, func(p *workloads.Plan) bool {
			return p.Phases[0].Arrivals[0].Rate[0].PerSecond == 5000
		}},
		{"shorthand keeps its value", tiny, []string{"phases.rush.arrivals.process=poisson"}, func(p *workloads.Plan) bool {
			a := p.Phases[0].Arrivals[0]
			return a.Rate[0].PerSecond == 500 && a.Process == workloads.Poisson
		}},
		{"a rate replaces a ramp", full, []string{"phases.ramp.arrivals.shop.rate=7/s"}, func(p *workloads.Plan) bool {
			r := p.Phases[2].Arrivals[0].Rate
			return len(r) == 1 && r[0].PerSecond == 14
		}},
		{"a ramp replaces a rate, part by part", tiny,
			[]string{"phases.rush.arrivals.ramp.from=5/s", "phases.rush.arrivals.ramp.to=9/s"}, func(p *workloads.Plan) bool {
				r := p.Phases[0].Arrivals[0].Rate
				return len(r) == 2 && r[0].PerSecond == 5
			}},
		{"a closed loop replaces a process", full, []string{"phases.calm.arrivals.shop.closedLoop=64"}, func(p *workloads.Plan) bool {
			return p.Phases[1].Arrivals[0].Concurrency == 64
		}},
		{"intensity", tiny, []string{"intensity=0.5"}, func(p *workloads.Plan) bool {
			return p.Phases[0].Arrivals[0].Rate[0].PerSecond == 250
		}},
		{"scale", tiny, []string{"scale=60"}, func(p *workloads.Plan) bool {
			return p.Phases[0].Duration == 5*time.Minute && p.Phases[0].Arrivals[0].Rate[0].PerSecond == 500
		}},
		{"the implicit drain", tiny + "consumers: {c: }\n", []string{"phases.drain.duration=2m"}, func(p *workloads.Plan) bool {
			return len(p.Phases) == 2 && p.Phases[1].Drain && p.Phases[1].Duration == 2*time.Minute
		}},
		{"seed", full, []string{"seed=7"}, func(p *workloads.Plan) bool { return p.Seed == 7 }},
		{"missing section", tiny, []string{"limits.drops=5%"}, func(p *workloads.Plan) bool { return p.Limits.DropShare == .05 }},
		{"size of the default group", tiny, []string{"producers.producer.size.value=2KiB"}, func(p *workloads.Plan) bool {
			return p.Producers[0].Size.A == 2048
		}},
		{"size written as a scalar", tiny + "producers: {p: {size: 1KiB}}\n", []string{"producers.p.size.value=2KiB"},
			func(p *workloads.Plan) bool { return p.Producers[0].Size.A == 2048 }},
		{"whole mapping", tiny, []string{"phases.rush.arrivals={ramp: {from: 1/s, to: 9/s}}"}, func(p *workloads.Plan) bool {
			return len(p.Phases[0].Arrivals[0].Rate) == 2
		}},
		{"null section", tiny + "limits:\n", []string{"limits.drops=5%"}, func(p *workloads.Plan) bool {
			return p.Limits.DropShare == .05
		}},
		{"element of a list", full, []string{"thresholds.0=lost <= 3"}, func(p *workloads.Plan) bool {
			return p.Thresholds[0].Value == 3
		}},
		{"new element of a list", full, []string{"thresholds.7=foreign == 0"}, func(p *workloads.Plan) bool {
			return p.Thresholds[7].Metric == "foreign"
		}},
		{"first element of a list", tiny, []string{"thresholds.0=send.count > 3"}, func(p *workloads.Plan) bool {
			return p.Thresholds[0].Value == 3
		}},
		{"first event", tiny + "consumers: {c: }\n", []string{"phases.rush.events.0.pause={group: c, for: 1s}"},
			func(p *workloads.Plan) bool {
				return p.Phases[0].Events[0].Pause.Group == "c"
			}},
		{"group called like an operation", tiny + "consumers: {delivery: }\n", []string{"thresholds=[delivery.lost == 0]"},
			func(p *workloads.Plan) bool { return p.Thresholds[0].Group == "delivery" }},
		{"phase called like a fault", "phases: {kill: {duration: 5s, arrivals: 500/s, events: [{fault: {kill: broker-a}}]}}\n",
			[]string{"thresholds=[kill.server < 5s, kill.send.p99 < 5s]"},
			func(p *workloads.Plan) bool {
				return p.Thresholds[0].Fault == "kill" && p.Thresholds[0].Phase == "" && p.Thresholds[1].Phase == "kill"
			}},
		{"step", full, []string{"phases.calm.arrivals.shop.steps.1=50/s"}, func(p *workloads.Plan) bool {
			return p.Phases[1].Arrivals[0].Rate[2].PerSecond == 100
		}},
		{"rate of a group written as a scalar", full, []string{"phases.start.arrivals.shop.process=poisson"},
			func(p *workloads.Plan) bool {
				return p.Phases[0].Arrivals[0].Process == workloads.Poisson
			}},
		{"the last one wins", tiny, []string{"seed=2", "seed=3"}, func(p *workloads.Plan) bool { return p.Seed == 3 }},
		{"value with an equals sign", full, []string{"thresholds.0=duplicated == 0"}, func(p *workloads.Plan) bool {
			return p.Thresholds[0].Metric == "duplicated"
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			p := parse(t, c.text, c.set...)
			if !c.want(p) {
				t.Errorf("--set %v gave %+v", c.set, p)
			}
			if diff := cmp.Diff(c.set, p.Set); diff != "" {
				t.Error(diff)
			}

			// The text recorded makes the same plan without --set.
			again := parse(t, p.Text)
			if again.SHA256 != p.SHA256 {
				t.Errorf("SHA256 is not that of the text")
			}

			again.Set = p.Set
			again.Variables = p.Variables
			if diff := cmp.Diff(p, again); diff != "" {
				t.Errorf("the text after --set gives another plan (-first +again):\n%s\n%s", diff, p.Text)
			}
		})
	}
}

func TestLibrary(t *testing.T) {
	t.Parallel()

	var names []string
	for _, e := range Library() {
		names = append(names, e.Name)
		if e.Description == "" || strings.Contains(e.Description, "\n") {
			t.Errorf("%s has the description %q", e.Name, e.Description)
		}

		p, err := Load(e.Name, Options{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		if p.Name+".yaml" != e.Name || p.Summary().IsZero() {
			t.Errorf("%s is called %s", e.Name, p.Name)
		}
	}

	want := []string{
		"backlog.yaml", "catchup.yaml", "chaos.yaml", "delay.yaml", "drill.yaml", "failover.yaml", "fanout.yaml",
		"flashsale-pressure.yaml", "flashsale.yaml", "mixed.yaml", "orderflow.yaml", "orderstream.yaml",
		"pop.yaml", "quick.yaml", "request.yaml", "retry.yaml", "rewind.yaml", "smoke.yaml", "soak.yaml",
		"steady.yaml", "transaction.yaml", "upgrade.yaml",
	}
	if diff := cmp.Diff(want, names); diff != "" {
		t.Error(diff)
	}
}

// TestFlashSale checks the default run against what the README promises.
func TestFlashSale(t *testing.T) {
	t.Parallel()

	p, err := Load("flashsale.yaml", Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	var names []string
	for _, ph := range p.Phases {
		names = append(names, ph.Name)
	}

	if diff := cmp.Diff([]string{"warm-up", "calm", "countdown", "spike", "rush", "cool-down", "drain"}, names); diff != "" {
		t.Error(diff)
	}
	if d := p.Duration(); d > 80*time.Second || d < 55*time.Second {
		t.Errorf("takes up to %s: with start and report that is not under 90 s", d)
	}
	if len(p.Consumers) != 2 || p.Consumers[0].Processing.A == 0 || p.Consumers[1].Tags == "*" ||
		p.Producers[0].Keys.Kind != workloads.KeyZipf {
		t.Errorf("the plan lost what it is to show: %+v", p)
	}
}

func TestFind(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	write := func(name, description string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("description: "+description+"\n"+tiny), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	write("flashsale.yaml", "beside")
	write("mine.yml", "mine")
	write("deep/er/own.yaml", "deep")
	if err := os.Mkdir(filepath.Join(dir, "smoke.yaml"), 0o755); err != nil {
		t.Fatal(err)
	}

	library := map[string]string{}
	for _, e := range Library() {
		library[e.Name] = e.Description
	}

	for name, want := range map[string]string{
		"flashsale.yaml":                       "beside",
		"flashsale":                            library["flashsale.yaml"],
		"./flashsale.yaml":                     "beside",
		"workloads/flashsale.yaml":             library["flashsale.yaml"],
		"workloads/steady":                     library["steady.yaml"],
		"steady.yml":                           library["steady.yaml"],
		"smoke.yaml":                           library["smoke.yaml"], // a directory of that name is not a workload
		"mine.yml":                             "mine",
		"deep/er/own":                          "deep",
		filepath.Join(dir, "deep/er/own.yaml"): "deep",
		"/nowhere/at/all/smoke.yaml":           library["smoke.yaml"],
	} {
		p, err := Load(name, Options{Dir: dir})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if p.Description != want || p.File != name {
			t.Errorf("%s: got %q of file %q, want %q", name, p.Description, p.File, want)
		}
	}
}

func TestDirectoryIsRejected(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "sales"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Load("sales", Options{Dir: dir}); err == nil ||
		err.Error() != "`sales` is a directory: name a workload file in it" {
		t.Error(err)
	}
}

func TestNotFound(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"flashsael.yaml", "no/flashsael.yaml", ""} {
		_, err := Load(name, Options{Dir: t.TempDir()})
		var nf *NotFoundError
		if !errors.As(err, &nf) {
			t.Fatalf("%q: %v", name, err)
		}

		text := err.Error() // it loads the whole library
		for _, e := range Library() {
			if !strings.Contains(text, e.Name) || !strings.Contains(text, e.Description) {
				t.Errorf("%q: the error does not list %s: %v", name, e.Name, err)
			}
		}

		if name != "" && !strings.Contains(text, "did you mean `flashsale.yaml`?") {
			t.Errorf("%q: no suggestion in: %v", name, err)
		}
	}
}

func TestUnreadable(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	name := filepath.Join(dir, "flashsale.yaml")
	if err := os.Symlink(name, name); err != nil {
		t.Fatal(err)
	}

	var pe *fs.PathError
	if p, err := Load("flashsale.yaml", Options{Dir: dir}); !errors.As(err, &pe) {
		t.Errorf("a file that is there and cannot be read was replaced by the library: %v, %v", p, err)
	}
}

func TestErrorsAsJSON(t *testing.T) {
	t.Parallel()

	_, err := Parse("x.yaml", []byte("phases:\n  rush: {duration: 5, arrivals: 1/s}\n"), settingtest.Flags("sede=3"))
	b, jerr := json.Marshal(err)
	if jerr != nil {
		t.Fatal(jerr)
	}

	want := `{"file":"x.yaml","errors":[{"file":"x.yaml","line":2,"column":20,"width":1,"path":"phases.rush.duration",` +
		`"message":"a time needs a unit: ` + "`5`" + `","suggestion":"did you mean ` + "`5s`" +
		`?","excerpt":"  rush: {duration: 5, arrivals: 1/s}"},` +
		`{"file":"x.yaml","set":"sede=…","line":0,"column":7,"width":4,"path":"sede","message":"unknown key ` + "`sede`" +
		` in the workload","suggestion":"did you mean ` + "`seed`" + `?","excerpt":"--set sede=…"}]}`
	if diff := cmp.Diff(want, string(b)); diff != "" {
		t.Error(diff)
	}

	var one *Error
	if !errors.As(err, &one) || one.Line != 2 {
		t.Errorf("errors.As gives %+v", one)
	}
}

func TestSummary(t *testing.T) {
	t.Parallel()

	got := parse(t, full).Summary().Text
	want := `full: everything at once

phase  duration  messages  arrivals
start  1s        20        shop 20/s (warm-up, not judged)
calm   4s        4,124     shop 20/s | 40/s, poisson, logger 2/s → 2,000/s
ramp   2s        2,000     shop 0/s → 2,000/s
pause  500ms     0         none
end    ≤ 1m0s    0         none: waits until consumers have caught up and faults are over

producer group shop: 3 connections to orders (16 queues), log-normal, median 1 KiB, sigma 0.25 of json, zipf keys, 2 tags
producer group logger: 1 connection to logs (8 queues), 100 B to 2 KiB of compressible, sequential keys, 2 tags
consumer group billing: 2 members of orders, tags paid || created, processing exponential, mean 1ms
consumer group audit: 1 member of orders, tags paid || created, processing 200µs
consumer group all: 1 member of logs, tags *, processing 0s to 1ms

thresholds
  lost == 0
  calm.send.p99.9 <= 1.5ms
  receive.mean < 1s
  calm.send.rate >= 10/s
  send.errorRate <= 0.1%
  ramp.send.count != 0
  corrupt == 0
  send.count > 0 (default)
  send.errorRate <= 1% (default)
  misrouted == 0 (default)
  outage.unrecovered == 0 (default)
  offsetMismatches == 0 (default)
  offsetConflicts == 0 (default)
  skippedOffsets == 0 (default)
  backwardSteps == 0 (default)
  disappeared == 0 (default)

In total 6,144 messages, about 6.2 MiB of bodies, 1m7.5s at most; peak 2,040/s; seed 42.
The run is invalid when the generator is more than 5ms late (p99) or drops more than 1% of the messages while it is late.
`
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("summary (-want +got):\n%s", diff)
	}
}

// TestTolerated: YAML as people and editors write it.
func TestTolerated(t *testing.T) {
	t.Parallel()

	for name, text := range map[string]string{
		"Windows line ends":      strings.ReplaceAll("# a\nphases:\n  rush:\n    duration: 5s\n    arrivals: 500/s\n", "\n", "\r\n"),
		"document start":         "# a comment\n\n---\n" + tiny,
		"document end":           tiny + "...\n",
		"no line end at the end": strings.TrimSuffix(tiny, "\n"),
		"comments everywhere": "# a\nphases: # b\n  # c\n  rush: # d\n    duration: 5s # e\n    # f\n" +
			"    arrivals: {rate: 500/s} # g\n# h",
		"flow over lines":         "phases: {\n  rush: {duration: 5s,\n    arrivals: {rate: 500/s,\n      process: constant}},\n}\n",
		"quotes":                  "\"phases\":\n  'rush': {\"duration\": \"5s\", 'arrivals': '500/s'}\n",
		"description over lines":  "description: \"one\n  two\"\n" + tiny,
		"literal block":           "description: |\n  one: two\n  - three\n" + tiny,
		"empty sections":          "topics:\nproducers:\nconsumers: {}\nthresholds: []\nlimits:\n" + tiny,
		"spaces at the ends":      "phases:   \n  rush: {duration: 5s, arrivals: 500/s}   \n   \n",
		"names of other scripts":  "description: 秒杀\nphases:\n  零点: {duration: 5s, arrivals: 500/s}\nthresholds: [零点.send.p99 < 1s]\n",
		"wide indentation":        "phases:\n        rush:\n                duration: 5s\n                arrivals: 500/s\n",
		"list at the key's level": "thresholds:\n- send.p99 < 1s\n" + tiny,
		"spaces in quantities":    "phases: {rush: {duration: 1 m 30 s, arrivals: 500 /s}}\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := parse(t, text)
			if len(p.Phases) != 1 || p.Phases[0].Arrivals[0].Rate[0].PerSecond != 500 {
				t.Errorf("phases are %+v", p.Phases)
			}
		})
	}
}

// ownThresholds returns the thresholds of a plan without the default checks.
func ownThresholds(p *workloads.Plan) (own []workloads.Threshold) {
	for _, t := range p.Thresholds {
		if !t.Default {
			own = append(own, t)
		}
	}
	return own
}

func TestAbortOnFailNeedsAnEarlyResult(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"acked >= 5", "send.count == 5", "receive.errorRate < 1%", "disappeared == 0"} {
		_, err := Parse("x.yaml", []byte(tiny),
			settingtest.Flags("consumers={c: {}}", "thresholds=[{abortOnFail: true, threshold: "+text+"}]"))
		if err == nil || !strings.Contains(err.Error(), "only at the end") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
