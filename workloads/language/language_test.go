package language

import (
	_ "embed"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
)

// fuller uses what full does not.
//
//go:embed testdata/fuller.yaml
var fuller string

func TestAdvancedFeatures(t *testing.T) {
	t.Parallel()

	got := parse(t, fuller)
	const s = time.Second
	if diff := cmp.Diff(map[string]string{"flushDiskType": "SYNC_FLUSH", "maxMessageSize": "65536",
		"slaveReadEnable": "true", "enablePropertyFilter": "true"}, got.Broker); diff != "" {
		t.Error(diff)
	}

	size := workloads.Dist{Kind: workloads.DistFixed, A: 1024}
	group := func(p workloads.Producer) workloads.Producer {
		p.Count = 1
		p.MaxInFlight = 1024
		p.Timeout = 3 * s
		p.Batch = max(p.Batch, 1)
		if p.Size.Kind == "" {
			p.Size = size
		}
		if p.Content.Kind == "" {
			p.Content.Kind = workloads.ContentRandom
			p.Keys.Kind = workloads.KeyNone
		}

		return p
	}

	producers := []workloads.Producer{
		group(workloads.Producer{Name: "shop", Topic: "orders", Ordered: true,
			Content: workloads.Content{Kind: workloads.ContentJSON, Template: `{"step":"{{step}}"}`},
			Keys:    workloads.Keys{Kind: workloads.KeyFlow, Steps: []string{"created", "paid"}, Open: 50, Prefix: "order-"},
			Properties: []workloads.Property{{Name: "region", Values: []workloads.Tag{{Name: "cn", Weight: .7}, {Name: "us", Weight: .3}}},
				{Name: "channel", Values: []workloads.Tag{{Name: "app", Weight: 1}}},
				{Name: "kind", Values: []workloads.Tag{{Name: "a", Weight: 1}, {Name: "1", Weight: 1}}}, {Name: "amount",
					Number: workloads.Dist{Kind: workloads.DistUniform, A: 1, B: 1000}}}}),
		group(workloads.Producer{
			Name: "logger", Topic: "logs", Batch: 16, Size: workloads.Dist{
				Kind: workloads.DistEmpirical, Values: []workloads.Weighted{{Value: 512, Weight: .3}, {Value: 1024, Weight: .6}},
			},
		}),
		group(workloads.Producer{
			Name: "timer", Topic: "later", Delay: workloads.Delay{
				After: workloads.Dist{Kind: workloads.DistEmpirical,
					Values: []workloads.Weighted{{Value: 1e6, Weight: 1}, {Value: 2e6, Weight: 1}}}, Share: .2,
			},
		}),
		group(workloads.Producer{Name: "level", Topic: "later", Delay: workloads.Delay{Level: 3, Share: 1}}),
		group(workloads.Producer{
			Name: "fixed", Topic: "later", Delay: workloads.Delay{After: workloads.Dist{Kind: workloads.DistFixed, A: 5e6}, Share: 1},
		}),
		group(workloads.Producer{Name: "sure", Topic: "bank", Transaction: workloads.Transaction{Commit: 1}}),
		group(workloads.Producer{
			Name: "bank", Topic: "bank", Transaction: workloads.Transaction{Commit: .9, Rollback: .08, Unknown: .02, CheckCommit: .25},
		}),
		group(workloads.Producer{Name: "asker", Topic: "quotes", Request: true}),
	}
	if diff := cmp.Diff(producers, got.Producers, nearly); diff != "" {
		t.Errorf("producers (-want +got):\n%s", diff)
	}

	none := workloads.Dist{Kind: workloads.DistFixed}
	sql := withConsumerDefaults(workloads.Consumer{Name: "sql", Members: 1, SQL: "region = 'cn' AND (amount > 100)", FromLast: true,
		Processing: none, Fail: workloads.Fail{Share: .1, Attempts: -1}}, "orders", 20)
	sql.PullBatch = 8
	sql.MaxReconsume = 3

	of := func(c workloads.Consumer, topic string, mode workloads.Mode) workloads.Consumer {
		c = withConsumerDefaults(c, topic, 20)
		c.Processing = none
		c.Mode = mode
		if c.Slow.Members > 0 {
			c.Members = c.Slow.Members
			c.Processing.A = 1000
		}
		if c.Tags == "" {
			c.Tags = "*"
		}

		return c
	}

	consumers := []workloads.Consumer{
		of(workloads.Consumer{Name: "orderly", Tags: "paid", Fail: workloads.Fail{Share: .01, Attempts: 1}}, "orders",
			workloads.Orderly),
		sql,
		of(workloads.Consumer{Name: "all", Members: 1, Broadcast: true, Pause: workloads.Every{Period: 10 * s, For: 2 * s}},
			"logs", workloads.Push),
		of(workloads.Consumer{Name: "pop", Members: 1, Invisible: 30 * s, Slow: workloads.Slow{Members: 2, Factor: 10}},
			"later", workloads.Pop),
		of(workloads.Consumer{
			Name: "pull", Members: 1, Slow: workloads.Slow{Members: 1, Factor: 3}, Churn: workloads.Every{Period: 20 * s, For: 3 * s},
		},
			"bank", workloads.Pull),
		of(workloads.Consumer{Name: "desk", Members: 1, Reply: workloads.Dist{Kind: workloads.DistFixed, A: 128},
			Fail: workloads.Fail{Share: .05, Attempts: 2}}, "quotes", workloads.Push),
	}
	if diff := cmp.Diff(consumers, got.Consumers); diff != "" {
		t.Errorf("consumers (-want +got):\n%s", diff)
	}

	offset := int64(100)
	events := []workloads.Event{
		{Members: map[string]int{"orderly": 2}},
		{Fault: &faults.Fault{Action: faults.Kill, Target: "broker-b", For: s}},
		{At: 10 * s, Members: map[string]int{"orderly": 0, "pop": 3}},
		{At: 12 * s, Pause: &workloads.Pause{Group: "pull", For: s}},
		{At: 14 * s, Fault: &faults.Fault{Action: faults.Restart, Target: "broker-a"}},
		{At: 16 * s, Fault: &faults.Fault{Action: faults.Freeze, Target: "broker-a", For: 2 * s}},
		{At: 30 * s, Rewind: &workloads.Rewind{Group: "sql", First: true}},
		{At: 32 * s, Rewind: &workloads.Rewind{Group: "sql", Last: true}},
		{At: 34 * s, Rewind: &workloads.Rewind{Group: "sql", Offset: &offset}},
		{At: 36 * s, Rewind: &workloads.Rewind{Group: "sql", Back: 6 * s}},
		{At: 38 * s, Rewind: &workloads.Rewind{Group: "sql", Phase: "warm-up"}},
	}

	base := got.Phases[1]
	if diff := cmp.Diff(events, base.Events); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
	if got.Phases[0].Duration != s || base.Duration != 40*s || got.Phases[2].Duration != 20*s ||
		base.Arrivals[1].Rate[1].At != 40*s {
		t.Errorf("scale gives %+v", got.Phases)
	}

	bursts := []workloads.RatePoint{
		{At: 0, PerSecond: 10}, {At: 7 * s, PerSecond: 10}, {At: 7 * s, PerSecond: 200}, {At: 8 * s, PerSecond: 200},
		{At: 8 * s, PerSecond: 10},
	}
	if diff := cmp.Diff(bursts, base.Arrivals[0].Rate[:5]); diff != "" || base.Arrivals[0].Planned(40*s) != 5*(70+200) {
		t.Errorf("bursts plan %g (-want +got):\n%s", base.Arrivals[0].Planned(40*s), diff)
	}

	loop := workloads.Arrivals{
		Producer: "asker", Process: workloads.Closed, Concurrency: 8, Think: workloads.Dist{
			Kind: workloads.DistExponential, A: 1e4, Max: float64(maxProcessing) / 1e3,
		},
	}
	if diff := cmp.Diff(loop, base.Arrivals[7]); diff != "" {
		t.Errorf("closed loop (-want +got):\n%s", diff)
	}

	thresholds := []workloads.Threshold{
		{Text: "calm.shop.send.p99 <= 50ms per 10s", Phase: "calm", Group: "shop", Op: "send", Metric: "p99", Cmp: "<=",
			Value: 5e4, Unit: "us", Window: 10 * s},
		{Text: "asker.reply.p99 < 1s", Group: "asker", Op: "reply", Metric: "p99", Cmp: "<", Value: 1e6, Unit: "us"},
		{Text: "send@broker-a.p33.3 < 1s", Op: "send", Broker: "broker-a", Metric: "p33.3", Cmp: "<", Value: 1e6, Unit: "us"},
		{Text: "delivery.p90 < 1s", Op: "delivery", Metric: "p90", Cmp: "<", Value: 1e6, Unit: "us"},
		{Text: "sql.dead >= 1", Group: "sql", Metric: "dead", Cmp: ">=", Value: 1},
		{Text: "drain.catchUp <= 20s", Phase: "drain", Metric: "catchUp", Cmp: "<=", Value: 2e7, Unit: "us"},
		{Text: "drain.drainRate >= 1k/s", Phase: "drain", Metric: "drainRate", Cmp: ">=", Value: 1000, Unit: "/s"},
		{Text: "visible == 0", Metric: "visible", Cmp: "=="},
		{Text: "early == 0", Metric: "early", Cmp: "=="},
		{Text: "sql.notReplayed == 0", Group: "sql", Metric: "notReplayed", Cmp: "=="},
		{Text: "unknownReceived <= 5", Metric: "unknownReceived", Cmp: "<=", Value: 5},
		{Text: "restart.server <= 5s", Fault: "restart", Metric: "server", Cmp: "<=", Value: 5e6, Unit: "us"},
		{Text: "calm.send.p50 <= 5ms", Phase: "calm", Op: "send", Metric: "p50", Cmp: "<=", Value: 5000, Unit: "us"},
		{Text: "calm.desk.receive.max <= 1s", Phase: "calm", Group: "desk", Op: "receive", Metric: "max", Cmp: "<=",
			Value: 1e6, Unit: "us"},
	}
	if diff := cmp.Diff(thresholds, ownThresholds(got)); diff != "" {
		t.Errorf("thresholds (-want +got):\n%s", diff)
	}
}

// nearly lets shares differ by rounding.
var nearly = cmp.Comparer(func(a, b float64) bool { return math.Abs(a-b) <= 1e-12*math.Max(math.Abs(a), math.Abs(b)) })

// golden compares text with a file of testdata, or with -update writes it.
func golden(t *testing.T, name, got string) {
	t.Helper()

	file := "testdata/" + name
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}

	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", file, diff)
	}
}

func TestSummaryOfAdvancedFeatures(t *testing.T) {
	t.Parallel()
	golden(t, "summary.txt", parse(t, fuller).Summary().Text)
}

const counted = `
producers: {p: {size: 5MiB, compression: lz4, delay: {at: 1m}}}
phases:
  fill: {messages: 1000, arrivals: max}
  bounded: {messages: 1000, duration: 1m, arrivals: {closedLoop: 4}}
  early: {messages: 1000, duration: 1m, arrivals: 500/s}
  cut: {messages: 1000, duration: 1s, arrivals: 500/s}
  ramp: {messages: 1000, arrivals: {ramp: {from: 0/s, to: 200/s}}}
`

func TestSummaryOfCountedPhases(t *testing.T) {
	t.Parallel()
	p := parse(t, counted)
	golden(t, "counted.txt", p.Summary().Text+p.Curve(60, 4).Text)
}

const crashing = `
consumers: {c: {members: 3}}
phases:
  a: {duration: 5s, arrivals: 5/s, events: [{at: 1s, crash: {group: c, members: 2, for: 1s}}, {at: 3s, crash: {group: c}}]}
`

func TestCrashEvent(t *testing.T) {
	t.Parallel()

	p := parse(t, crashing)
	for _, want := range []string{"c loses 2 members in a crash, for 1s\n", "c loses 1 member in a crash\n"} {
		if summary := p.Summary().Text; !strings.Contains(summary, want) {
			t.Errorf("%q is not in:\n%s", want, summary)
		}
	}

	_, err := Parse("x.yaml", []byte(strings.Replace(crashing, "members: 3", "broadcast: true", 1)), nil)
	if err == nil || !strings.Contains(err.Error(), "is broadcast") {
		t.Errorf("a broadcast group may crash: %v", err)
	}
}

// TestEveryField checks that YAML can set every field of a Plan, except the computed ones.
func TestEveryField(t *testing.T) {
	t.Parallel()

	dir := writeFiles(t, map[string]string{"a.csv": "1\n", "b.bin": "b", "c.csv": "time,rate\n0,1\n1,1\n",
		"d.jsonl": `{"body": "a", "key": "b", "tag": "c", "properties": {"d": "e"}}`,
	})
	captured := "producers: {p: {content: {kind: messages, path: d.jsonl, order: random}, compression: zlib, compressFrom: 1B}}\n" +
		"phases: {a: {arrivals: {trace: {file: c.csv}}}}\n"
	collected := "producers: {p: {batch: {linger: 5ms}, oneWay: true, keys: '{{uuid}}'}}\n" + tiny
	files := "producers: {p: {priority: 1, content: {kind: file, path: b.bin}}}\n" +
		"phases: {a: {duration: 5s, arrivals: {trace: {file: a.csv}}}}\n"
	files += "thresholds: [{threshold: failed == 0, abortOnFail: true, delayAbortEval: 1s}, send.serviceTime.max < 1s,\n" +
		"  {threshold: send.errorRate <= 5%, replacesDefault: true}]\nlimits: {abortAfter: 5s}\ndrill: true\nfaultProbes: false\n"
	files += "vars: {note: files}\ndescription: ${note}\n"
	seen := map[string]bool{
		"Plan.LeftOut": true, "Plan.Shadowing": true, "Message.Args": true,
		// Plan.Searching sets these, and no file does.
		"Plan.Search": true, "Phase.Steered": true,
		"Fault.HandOver": true, // a rolling restart sets it during the run
		// Plan.SearchFrom is a setting that no user has typed.
		"Setting.Origin": true, "Setting.LacksEquals": true, "Setting.IsLocation": true,
	}
	for _, text := range []string{
		chainAndService, full, fuller, files, captured, collected, disasters, storageFaults, counted, ombSample + "producerRate: 0",
		watching + "thresholds: [lag bounded]", crashing, rolling,
	} {
		p, err := Parse(filepath.Join(dir, "x.yaml"), []byte(text), settingtest.Flags("seed=3"))
		if err != nil {
			t.Fatal(err)
		}
		collect(reflect.ValueOf(*p), "Plan", seen)
	}

	for field, set := range seen {
		if !set {
			t.Errorf("no workload of this test sets %s", field)
		}
	}

	if len(seen) < 80 {
		t.Errorf("only %d fields were seen", len(seen))
	}
}

// collect records which fields below v are not zero.
func collect(v reflect.Value, name string, seen map[string]bool) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Name() + "." + v.Type().Field(i).Name
			seen[field] = seen[field] || !v.Field(i).IsZero()
			collect(v.Field(i), field, seen)
		}
	case reflect.Slice:
		for i := range v.Len() {
			collect(v.Index(i), name, seen)
		}
	case reflect.Pointer:
		if !v.IsNil() {
			collect(v.Elem(), name, seen)
		}
	}
}
