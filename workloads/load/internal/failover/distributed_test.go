package failover

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// outageLoad is a load on one broker that serves nobody for the first 700 ms after the fault.
type outageLoad struct {
	generators int // 0: the observations get every message directly
	queues     int
	every      time.Duration // between messages
	hang       time.Duration // how long a send takes to fail
	dead       bool          // generator 0 does not respond after a second
}

// measure gives each result and each delivery to a random generator. The generators answer a fetch at different times.
func (l outageLoad) measure(t *testing.T) (f results.Fault) {
	due := time.Unix(1000, 0)
	now := due.Add(-200 * ms)
	cfg := Config{Now: func() time.Time { return now }, Groups: []string{"billing"}, Readers: map[string][]int{"orders": {0}}}
	samplers := make([]*Sampler, max(1, l.generators))
	for i := range samplers {
		samplers[i] = NewSampler(cfg.Readers)
	}
	cfg.Fetch = func(more bool) (exports [][]byte, err error) {
		exports = make([][]byte, len(samplers))
		for i, m := range samplers {
			if i == 0 && l.dead && now.Sub(due) > time.Second {
				err = errors.New("generator 0")
			} else {
				exports[i], _ = m.Export(now.Add(-time.Duration(i%3)*7*ms), len(samplers), more)
			}
		}
		return exports, err
	}
	coordinator := NewMonitor(cfg)
	watch := &Watch{monitor: coordinator, cancel: func() {}, obs: newObservations(due, 200*ms)}
	watch.obs.readers, coordinator.watches = cfg.Readers, []*observations{watch.obs}
	result, deliver := (*Sampler).RecordResult, (*Sampler).RecordDelivery
	if l.generators == 0 {
		result = func(_ *Sampler, m *driver.Message, r *driver.Result, at time.Time) { watch.obs.recordResult(m, r, at) }
		deliver = func(_ *Sampler, g int, due int64, r *driver.Received, at time.Time) {
			watch.obs.recordDelivery(g, due, r, at)
		}
	}

	type event struct {
		at time.Duration
		do func(*Sampler)
	}
	var events []event
	for at := -200 * ms; l.generators > 0 && at < 3*time.Second; at += fetchInterval {
		events = append(events, event{at, func(*Sampler) { coordinator.fetch(nil) }})
	}
	for at, n := -200*ms, 0; at < 2*time.Second; at, n = at+l.every, n+1 {
		m := &driver.Message{Topic: "orders", Intended: due.Add(at), Called: due.Add(at)}
		r, took := &driver.Result{Broker: "b", Queue: int32(n % l.queues), Offset: int64(n)}, trip
		if at >= 0 && at < 700*ms {
			r.Outcome, took = driver.Broken, l.hang
		} else {
			delivery := &driver.Received{Broker: "b", Queue: r.Queue, Offset: r.Offset}
			events = append(events, event{at + 3*ms + 1, func(g *Sampler) { deliver(g, 0, m.Intended.UnixNano(), delivery, now) }})
		}
		events = append(events, event{at + took, func(g *Sampler) { result(g, m, r, now) }})
	}
	slices.SortStableFunc(events, func(a, b event) int { return int(a.at - b.at) })
	random := rand.New(rand.NewPCG(1, 2))
	for _, e := range events {
		now = due.Add(e.at)
		e.do(samplers[random.IntN(len(samplers))])
	}
	now = due.Add(3 * time.Second)
	watch.Stop()
	if m := samplers[len(samplers)-1]; m.active.Load() {
		t.Error("a generator observes after the last watch")
	}
	f.Gap = map[string]int64{}
	watch.Decompose(&f, due)
	return f
}

func TestGeneratorsEqualOneProcess(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]outageLoad{
		"sends fail at once": {generators: 3, queues: 8, every: 5 * ms, hang: trip},
		"sends time out":     {generators: 7, queues: 8, every: 5 * ms, hang: 1500*ms + 2},
	} {
		got := l.measure(t)
		l.generators = 0
		want := l.measure(t)
		if diff := cmp.Diff(want, got); diff != "" || want.Gap[results.GapClient] < 700 {
			t.Errorf("%s: %v (-one process +generators):\n%s", name, want.Gap, diff)
		}
	}
}

// A load that is too fast to be replayed is sampled, which keeps the ends of a long gap.
func TestSampledGaps(t *testing.T) {
	t.Parallel()
	l := outageLoad{generators: 50, queues: 16, every: 20 * time.Microsecond, hang: trip}
	got := l.measure(t)
	l.generators = 0
	want := l.measure(t)
	if diff := cmp.Diff(want.Gap, got.Gap) + cmp.Diff(want.Queues, got.Queues); diff != "" {
		t.Errorf("(-one process +generators):\n%s", diff)
	}
	if notes := strings.Join(got.Notes, "\n"); !strings.Contains(notes, "exact only above") {
		t.Errorf("notes: %q", notes)
	}
}

func TestUnobservedGenerator(t *testing.T) {
	t.Parallel()
	f := outageLoad{generators: 3, queues: 2, every: 5 * ms, hang: trip, dead: true}.measure(t)
	if want := []string{"the clients' outages lack the observations of generator 0"}; !slices.Equal(f.Notes, want) || f.Gap[results.GapClient] < 700 {
		t.Errorf("gaps %v, notes %q", f.Gap, f.Notes)
	}
}

func TestSamplingDoesNotAllocate(t *testing.T) {
	w, now := NewSampler(nil), time.Now()
	if _, err := w.Export(now, 1, true); err != nil {
		t.Fatal(err)
	}
	r := &driver.Received{Broker: "b"}
	if n := testing.AllocsPerRun(1000, func() { w.RecordDelivery(0, 0, r, now) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkReplay measures what a sample costs a coordinator with 200 generators and 256 queues.
func BenchmarkReplay(b *testing.B) {
	now := time.Unix(1000, 0)
	exports := make([][]byte, 200)
	for i := range exports {
		g := NewSampler(nil)
		_, _ = g.Export(now, len(exports), true)
		for n := range 1000 {
			at := now.Add(time.Duration(n*1000+i) * time.Microsecond)
			g.RecordResult(&driver.Message{Intended: at, Called: at}, &driver.Result{Broker: "b", Queue: int32(n % 256)}, at)
		}
		exports[i], _ = g.Export(now.Add(time.Hour), len(exports), false)
	}
	w := NewMonitor(Config{Now: time.Now, Fetch: func(bool) ([][]byte, error) { return exports, nil }})
	samples := 0
	for b.Loop() {
		w.watches = []*observations{newObservations(now, 0)}
		samples += w.fetch(nil)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(samples), "ns/sample")
}
