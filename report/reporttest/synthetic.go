package reporttest

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/results"
)

// Spec describes a synthetic run. It is written and read back by package results, like a real one.
type Spec struct {
	Workload, Profile string
	seed              uint64
	Phases            []Phase
	Slower            float64 // factor on every latency; 0 means 1
	stallAt           int     // second in which the target stalls; the responses arrive in the next
	Groups            []string
	DieAt             int // second in which the generator is killed; 0 never
	LagFactor         int64
	Edit              func(*results.Run)
	Point             func(*results.Point)
	Extra             func(*results.Writer) error // logs beside those of every run
}

// Phase is one phase of a synthetic run.
type Phase struct {
	Name     string
	Seconds  int
	From, To float64 // messages per second, ramped linearly
	warmup   bool
}

// FlashSale has the phases of a short flash sale.
var FlashSale = []Phase{
	{"warm-up", 2, 100, 100, true}, {"calm", 8, 120, 120, false}, {"countdown", 8, 120, 600, false},
	{"spike", 2, 1600, 1600, false}, {"rush", 10, 800, 800, false}, {"cool-down", 5, 600, 120, false},
	{"drain", 2, 0, 0, false},
}

// Epoch is the start time of synthetic runs.
var Epoch = time.Date(2025, 11, 11, 0, 0, 0, 0, time.UTC)

// Healthy describes a valid run without errors.
func Healthy() Spec {
	return Spec{Workload: "flashsale", Profile: "go-single", seed: 42, Phases: FlashSale, Groups: []string{"orders", "audit"}}
}

// Stalled describes an invalid run with a frozen broker, a failed threshold and lost messages.
func Stalled() Spec {
	m := Healthy()
	m.stallAt = 24

	m.Edit = func(r *results.Run) {
		r.Verdict = results.Verdict{Status: results.Invalid, Reasons: i18n.Plains([]string{
			"The generator was late: p99 lateness 41.2 ms, allowed 10 ms. Give it more processor time or lower the rate."})}
		r.Thresholds[0].Passed = false
		r.Thresholds[0].Actual = i18n.Plain("812 ms")
		r.Thresholds[0].ByGenerator = true
		r.Ledger.Lost = 2
		r.Ledger.Duplicated = 1

		r.Ledger.Violations = []results.Violation{
			{Kind: "lost", Group: "orders", Producer: 3, Sequence: 71_234, Broker: "broker-a", Queue: 2, Offset: 9_120},
			{Kind: "lost", Group: "orders", Producer: 0, Sequence: 71_235, Broker: "broker-a", Queue: 3, Offset: 9_121},
			{Kind: "duplicated", Group: "audit", Producer: 1, Sequence: 12, Broker: "broker-a", Queue: 0, Offset: 3},
		}

		r.Faults = []results.Fault{{
			Action:   "freeze",
			Target:   "broker-a",
			AtMillis: 24_000,
			Gap:      map[string]int64{"total": 1_830, "detect": 120},
		}}
	}
	return m
}

// Each synthetic run is written once, below a directory that Main removes.
var (
	runsDir string
	written sync.Map // name → func() error
)

// Main is the TestMain of packages that use synthetic runs.
func Main(m *testing.M) {
	var err error
	if runsDir, err = os.MkdirTemp("", "report-test-*"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	code := m.Run()
	if err := os.RemoveAll(runsDir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}

	os.Exit(code)
}

// Open returns a fresh copy of the run, writing it first if name is new.
func (m Spec) Open(t testing.TB, name string) *results.Record {
	t.Helper()

	dir := filepath.Join(runsDir, strings.ReplaceAll(name, " ", "-"), results.ID(Epoch, m.Workload, m.Profile))
	write, _ := written.LoadOrStore(name, sync.OnceValue(func() error { return m.writeTo(dir) }))
	if err := write.(func() error)(); err != nil {
		t.Fatal(err)
	}

	rec, err := results.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return rec
}

// specWriter writes the files of a Spec.
type specWriter struct {
	Spec
	run   *results.Run
	w     *results.Writer
	rnd   *rand.Rand
	lag   int64
	sums  map[string]*hdrhistogram.Histogram // of the phase
	total results.Ledger
}

func (m Spec) writeTo(dir string) error {
	if m.Slower == 0 {
		m.Slower = 1
	}

	k := &specWriter{
		Spec: m,
		rnd:  rand.New(rand.NewPCG(m.seed, 1)),
		run: &results.Run{
			Started: Epoch,
			Driver:  "client-go",
			Tool:    results.Tool{Version: "v0.1.0", Commit: "0123abc", Go: "go1.26.8"},
			Workload: results.Workload{
				Name:        m.Workload,
				File:        m.Workload + ".yaml",
				SHA256:      strings.Repeat("5e", 32),
				FilesSHA256: strings.Repeat("a", 64),
				Seed:        m.seed,
				Set:         settingtest.Recorded("phases.rush.rate=2000"),
				Text:        "name: " + m.Workload + "\nphases:\n  - name: calm\n",
			},
			Profile: results.Profile{
				Name: m.Profile,
				Kind: "go",
				Settings: map[string]string{
					"flushDiskType": "ASYNC_FLUSH", "brokerRole": "ASYNC_MASTER", "defaultTopicQueueNums": "8"},
				Durability: &results.Durability{Level: "memory", Settings: map[string]string{"flushDiskType": "ASYNC_FLUSH"}},
			},
			Environment: results.Environment{
				OS:          "Some Linux 12 (linux/amd64)",
				Kernel:      "6.1.0",
				CPU:         "Fast CPU @ 3 GHz",
				Cores:       2,
				MemoryBytes: 24 << 30,
				Filesystem:  "ext4",
				Governor:    "performance",
			},
		},
	}

	w, err := results.Create(dir, k.run)
	if err != nil {
		return err
	}

	k.w = w
	if err := k.all(); err != nil {
		return errors.Join(err, w.Close())
	}
	return w.Close()
}

func (k *specWriter) all() error {
	second := 0
	late := results.NewHistogram()
	for _, p := range k.Phases {
		k.sums = map[string]*hdrhistogram.Histogram{}
		ph := results.Phase{Name: p.Name, Warmup: p.warmup, StartMillis: int64(second) * 1000}

		var planned, count int64
		for i := range p.Seconds {
			if k.DieAt > 0 && second >= k.DieAt {
				return nil
			}

			rate := p.From + (p.To-p.From)*float64(i)/float64(max(1, p.Seconds-1))
			n, err := k.second(second, p.Name, rate, late)
			if err != nil {
				return err
			}

			planned += int64(rate)
			count += n
			second++
		}

		ph.EndMillis = int64(second) * 1000
		ph.Operations = k.operations(planned, count, float64(p.Seconds))
		k.run.Phases = append(k.run.Phases, ph)
	}

	return k.finish(second, late)
}

func (k *specWriter) operations(planned, count int64, seconds float64) []results.Operation {
	if planned == 0 {
		return nil
	}

	send := results.Operation{
		Name:           results.OpSend,
		Planned:        planned,
		Count:          count,
		Rate:           float64(count) / seconds,
		Bytes:          count * 1024,
		Sends:          count,
		Completed:      count,
		CompletedBytes: count * 1024,
		Latency:        results.LatencyOf(k.sums[results.LogSend]),
		ServiceTime:    results.LatencyOf(k.sums[results.LogSendService]),
	}
	if d := planned - count; d > 0 {
		send.Errors = map[string]int64{"timeout": d}
	}

	ops := []results.Operation{send}
	if len(k.Groups) > 0 {
		n := count * int64(len(k.Groups))
		ops = append(ops, results.Operation{
			Name:           results.OpReceive,
			Planned:        n,
			Count:          n,
			Rate:           float64(n) / seconds,
			Completed:      n,
			CompletedBytes: n * 1024,
			Latency:        results.LatencyOf(k.sums[results.LogReceive]),
		})
	}

	return ops
}

// second writes one second of the run and returns how many sends it acknowledged.
func (k *specWriter) second(at int, phase string, rate float64, late *hdrhistogram.Histogram) (int64, error) {
	n := int64(rate)
	stall := k.stallAt > 0 && at == k.stallAt
	after := k.stallAt > 0 && at == k.stallAt+1
	count := n
	switch {
	case stall:
		count = 0
	case after:
		count = 2*n - 7
	}

	hs := map[string]*hdrhistogram.Histogram{}
	for _, name := range []string{results.LogSend, results.LogSendService, results.LogReceive, results.LogLateness} {
		hs[name] = results.NewHistogram()
	}

	for i := range count {
		us := 300 * k.Slower * math.Exp(k.rnd.NormFloat64()*0.5+rate/1000)
		intended := us
		if after {
			intended += 1e6 * float64(count-i) / float64(count)
		}

		err := errors.Join(hs[results.LogSend].RecordValue(int64(intended)), hs[results.LogSendService].RecordValue(int64(us)),
			hs[results.LogReceive].RecordValue(int64(intended*1.5+400)), hs[results.LogLateness].RecordValue(int64(20+us/20)))
		if err != nil {
			return 0, err
		}
	}

	late.Merge(hs[results.LogLateness])
	if err := k.point(at, phase, n, count, hs); err != nil {
		return 0, err
	}
	return count, k.intervals(at, hs)
}

func (k *specWriter) point(at int, phase string, planned, count int64, hs map[string]*hdrhistogram.Histogram) error {
	k.lag = max(0, k.lag+planned-700)
	factor := max(1, k.LagFactor)
	groups := int64(len(k.Groups))
	p := results.Point{
		EndMillis:  int64(at+1) * 1000,
		SpanMillis: 1000,
		Phase:      phase,
		Lag:        map[string]int64{},
		Ops: map[string]results.OpPoint{
			results.OpSend: {
				Planned: planned,
				Count:   count,
				P50:     hs[results.LogSend].ValueAtPercentile(50),
				P99:     hs[results.LogSend].ValueAtPercentile(99),
				P999:    hs[results.LogSend].ValueAtPercentile(99.9),
				Max:     hs[results.LogSend].Max(),
			},
			results.OpReceive: {Planned: count * groups, Count: count * groups},
		},
		Nodes: map[string]results.NodePoint{
			"namesrv":   {CPU: 0.01, AnonBytes: 12 << 20},
			"broker-a":  {CPU: (0.02 + float64(count)/10_000) * k.Slower, AnonBytes: 40<<20 + count*10240, RSSBytes: 300 << 20},
			"generator": {CPU: 0.15 + float64(count)/2400, AnonBytes: 64 << 20},
		},
	}

	for i, g := range k.Groups {
		p.Lag[g] = k.lag * factor / int64(i+1)
	}

	k.total.Sent += planned
	k.total.Acked += count
	k.total.Received += count * groups
	if k.Spec.Point != nil {
		k.Spec.Point(&p)
	}

	return k.w.Point(p)
}

func (k *specWriter) intervals(at int, hs map[string]*hdrhistogram.Histogram) error {
	from := Epoch.Add(time.Duration(at) * time.Second)
	for _, name := range slices.Sorted(maps.Keys(hs)) {
		if k.sums[name] == nil {
			k.sums[name] = results.NewHistogram()
		}

		k.sums[name].Merge(hs[name])
		if hs[name].TotalCount() == 0 || (name == results.LogReceive && len(k.Groups) == 0) {
			continue
		}
		if err := k.w.Interval(name, from, from.Add(time.Second), hs[name]); err != nil {
			return err
		}
	}

	return nil
}

func (k *specWriter) finish(seconds int, late *hdrhistogram.Histogram) error {
	r := k.run
	r.Finished = Epoch.Add(time.Duration(seconds) * time.Second)
	r.Verdict.Status = results.Valid
	r.Thresholds = []results.Threshold{
		{Expression: "rush.send.p99 <= 50ms", Actual: i18n.Plain("2.31 ms"), Passed: true},
		{Expression: "lost == 0", Actual: i18n.Plain("0"), Passed: true},
	}
	r.Ledger = k.total
	r.Ledger.Unknown = r.Ledger.Sent - r.Ledger.Acked

	r.Nodes = []results.Node{
		{
			Name:          "namesrv",
			Role:          "namesrv",
			Address:       "127.0.0.1:41001",
			Version:       "5.3.2",
			CPUSeconds:    0.4,
			RSSBytes:      20 << 20,
			AnonBytes:     12 << 20,
			FileBytes:     8 << 20,
			PeakAnonBytes: 12 << 20,
			Command:       "rmqbench node namesrv -c namesrv.conf",
		},
		{
			Name:          "broker-a",
			Role:          "broker",
			Address:       "127.0.0.1:41003",
			Version:       "5.3.2",
			CPUSeconds:    21.7 * k.Slower,
			RSSBytes:      310 << 20,
			AnonBytes:     61 << 20,
			FileBytes:     249 << 20,
			PeakAnonBytes: 66 << 20,
			Command:       "rmqbench node broker -c broker.conf",
		},
	}

	r.Generator = results.GeneratorStats{
		Lateness:      results.LatencyOf(late),
		CPUSeconds:    18.2,
		RSSBytes:      80 << 20,
		GCPauseMillis: 4.21,
		MaxProcs:      1,
	}

	if k.Extra != nil {
		if err := k.Extra(k.w); err != nil {
			return err
		}
	}

	if k.Edit != nil {
		k.Edit(r)
	}

	rankFailures(r)
	return k.w.Save(r)
}

// rankFailures makes the latencies agree with the errors of a run: a percentile among failed messages has no value.
func rankFailures(r *results.Run) {
	for _, p := range r.Phases {
		for o, m := range p.TimedOperations {
			l := m.Of(o)
			l.Failed = max(l.Failed, p.FailedCount(o, m.From))

			for name, us := range map[string]**int64{
				"p50": &l.P50, "p90": &l.P90, "p95": &l.P95, "p99": &l.P99, "p99.9": &l.P999, "p99.99": &l.P9999,
			} {
				if l.AmongFailures(name) {
					*us = nil
				}
			}
		}
	}
}

// Hostile returns a run in which every name is markup.
func Hostile() Spec {
	const name = `<b>&"'x</b><script>alert(1)</script>`
	m := Spec{Workload: "flash", Profile: "p", seed: 1, Phases: []Phase{{name, 3, 120, 120, false}}, Groups: []string{name}}
	m.Edit = func(r *results.Run) {
		r.Workload.Name = name
		r.Workload.Text = name
		r.Profile.Name = name
		r.Driver = name
		r.Profile.Settings = map[string]string{name: name}
		r.Verdict = results.Verdict{Status: results.Invalid, Reasons: []i18n.Message{{Text: name}}}
		r.Thresholds = []results.Threshold{{Expression: name, Actual: i18n.Plain(name)}}
		r.Ledger.Violations = []results.Violation{{Kind: name, Group: name, Broker: name}}
		r.Faults = []results.Fault{{Action: name, Target: name, AtMillis: 1000, Gap: map[string]int64{name: 1}}}
		r.Nodes[0].Name = name
		r.Nodes[0].Command = name
		r.Environment.CPU = name
		r.Workload.Set = settingtest.Recorded(name)
		r.Phases[0].Operations[0].Errors = map[string]int64{name: 1}
	}
	return m
}

// Short returns a run of six seconds that started the given number of minutes after Epoch. Its
// latencies are multiplied by slower.
func Short(t *testing.T, profile string, slower float64, minute int) *results.Record {
	t.Helper()

	m := Healthy()
	m.Profile = profile
	m.Slower = slower
	m.Phases = []Phase{{"warm-up", 1, 100, 100, true}, {"calm", 2, 200, 200, false}, {"rush", 3, 1000, 1000, false}}
	rec := m.Open(t, fmt.Sprintf("short %s %v", profile, slower))
	r := &rec.Run
	r.ID = fmt.Sprintf("%s-%d", profile, minute)
	shift := time.Duration(minute) * time.Minute
	r.Started, r.Finished = r.Started.Add(shift), r.Finished.Add(shift)
	return rec
}

// FailHalfOfRush edits a Short run so that half of the sends of its last phase failed.
func FailHalfOfRush(r *results.Run) {
	l := &r.Phases[2].Operations[0].Latency
	l.Failed = l.Count
	l.P90 = nil
	l.P95 = nil
	l.P99 = nil
	l.P999 = nil
	l.P9999 = nil
}

// Failover returns a run whose master was killed. The cluster recovers in 0.4 s, and clients that refresh their
// routes every 30 s in 14.9 s.
func Failover() Spec {
	m := Healthy()
	m.stallAt = 24

	m.Edit = func(r *results.Run) {
		f := results.Fault{
			Action:    "kill",
			Target:    "master of broker-a",
			AtMillis:  24_000,
			Node:      "broker-a-1",
			Broker:    "broker-a",
			Role:      "master",
			ForMillis: 10_000,
			Ready:     1,
			Gap: map[string]int64{
				"detect": 201, "elect": 50, "switch": 50, "publish": 100, "connect": 1, "learn": 14_488, "acknowledge": 10,
				"server": 402, "read": 431, "client": 14_900, "consume": 15_213,
			},
			Steps: []results.FaultStep{
				{Name: "silent", AfterMicros: 0, UncertainMicros: 10_000, Source: "new client"},
				{Name: "detected", AfterMicros: 201_000, UncertainMicros: 11_000, Source: "controller", Detail: "127.0.0.1:10911"},
				{Name: "elected", AfterMicros: 251_000, UncertainMicros: 11_000, Source: "controller", Detail: "127.0.0.1:10921"},
				{Name: "switched", AfterMicros: 301_000, UncertainMicros: 11_000, Source: "new client"},
				{Name: "published", AfterMicros: 401_000, UncertainMicros: 11_000, Source: "name server"},
				{Name: "served", AfterMicros: 402_000, UncertainMicros: 11_000, Source: "new client"},
				{Name: "readable", AfterMicros: 431_000, UncertainMicros: 10_000, Source: "new consumer"},
				{Name: "learned", AfterMicros: 14_890_000, Source: "clients"},
				{Name: "acknowledged", AfterMicros: 14_900_000, Source: "clients"},
				{Name: "consumed", AfterMicros: 15_213_000, Source: "clients"},
			},
			MissingCount: results.Counted(1),
			Missing:      []results.Missing{{Producer: 2, Sequence: 4711, Broker: "broker-a", Queue: 3, Offset: 9_120, Consumed: true}},
		}

		r.Faults = []results.Fault{f}
		r.Outages = []results.Outage{Outage(results.Producers, 24_000, 14_900, 0), Outage(results.Consumers, 24_000, 15_213, 0)}
		r.Outages[0].Missing = results.Counted(1)
	}
	return m
}

// RunsWithP99 returns a run of the profile for each p99, in milliseconds. A negative one stands
// for a run in which too many sends had errors.
func RunsWithP99(profile string, day int, p99s ...float64) (recs []*results.Record) {
	for i, ms := range p99s {
		p50, p99 := int64(500), int64(ms*1000)
		latency := results.Latency{Count: 200, P50: &p50, P99: &p99, Max: p99}
		if ms < 0 {
			latency.P99 = nil
			latency.Failed = 10
		}

		recs = append(recs, &results.Record{Run: results.Run{
			ID:      fmt.Sprint(profile, day, "-", i),
			Started: time.Date(2025, 1, day, 0, i, 0, 0, time.UTC),
			Profile: results.Profile{Name: profile},
			Verdict: results.Verdict{Status: results.Valid},
			Phases: []results.Phase{{
				Name:       "rush",
				EndMillis:  1000,
				Operations: []results.Operation{{Name: results.OpSend, Planned: 200, Count: 200, Latency: latency}},
			}},
		}})
	}

	return recs
}

// QuietP99s are the p99 values of six runs with little noise.
var QuietP99s = []float64{10, 10.1, 9.9, 10.05, 9.95, 10}

// NoisyP99s are the p99 values of six runs with much noise.
var NoisyP99s = []float64{5, 42, 82, 9, 20, 14}

// SlowerP99s are as noisy as NoisyP99s, with a median that is 121% higher.
var SlowerP99s = []float64{6, 206, 18, 95, 44, 31}

// Outage returns an outage of one path to broker-a, which overlaps the faults with some indexes.
func Outage(clients string, atMillis, millis int64, faults ...int) results.Outage {
	place := results.OutagePlace{Broker: "broker-a", FromMillis: atMillis, ToMillis: atMillis + millis, Failing: true}
	if clients == results.Consumers {
		place.Group = "fulfilment"
		place.Failing = false
	}

	o := results.Outage{
		Clients:    clients,
		Broker:     place.Broker,
		AtMillis:   atMillis,
		Millis:     millis,
		Gaps:       results.OutageRange{Paths: 1, MinMillis: millis, MedianMillis: millis, MaxMillis: millis},
		PathsInUse: 1,
		Places:     []results.OutagePlace{place},
	}
	for _, fault := range faults {
		o.Events = append(o.Events, results.OutageEvent{AtMillis: atMillis, Fault: &fault})
	}
	return o
}
