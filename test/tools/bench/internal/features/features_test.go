package features

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// fake is a broker with one queue for each topic, its driver and its Admin. It has every feature except for a defect.
type fake struct {
	driver.Rewinder // for Positions, which is not called
	defect          string

	mu      sync.Mutex
	topics  map[string][]stored
	groups  map[string]int // their offsets
	down    bool           // all brokers
	clients int
}

type stored struct {
	driver.Message
	at time.Time
}

func newFake(defect string) (*fake, *target) {
	f := &fake{defect: defect, topics: map[string][]stored{}, groups: map[string]int{}}
	return f, &target{
		driver: f, tracer: f, admin: f, killNodes: f.kill, elects: true, brokers: map[string]string{"a": "", "b": ""},
	}
}

func (f *fake) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fake) kill(_ context.Context, nodes ...string) (func() error, error) {
	f.locked(func() {
		whole := len(nodes) > 1
		f.down = whole || f.defect == "no election"
		if f.defect == map[bool]string{true: "loses the tail", false: "replica lags"}[whole] {
			for name, log := range f.topics {
				f.topics[name] = log[:max(0, len(log)-1)]
			}
		}
	})

	return func() error {
		f.locked(func() { f.down = false })
		return nil
	}, nil
}

func (f *fake) CreateTopics(_ context.Context, topics []string, _ int, _ driver.MessageType) ([]string, error) {
	f.locked(func() { f.topics[topics[0]] = nil })
	return topics, nil
}

func (f *fake) DeleteTopic(_ context.Context, topic string) error {
	f.locked(func() { delete(f.topics, topic) })
	return nil
}

func (f *fake) CreateGroup(_ context.Context, g driver.GroupConfig) (bool, error) {
	f.locked(func() { f.groups[g.Name] = 0 })
	return false, nil
}

func (f *fake) DeleteGroup(_ context.Context, group string) error {
	f.locked(func() { delete(f.groups, group) })
	return nil
}

func (f *fake) Stored(_ context.Context, topic string, _ driver.Queue, offset int64) (time.Time, bool, error) {
	return f.topics[topic][offset].at, true, nil
}

func (f *fake) Rewind(_ context.Context, group, topic string, to driver.Place, _ bool) (map[driver.Queue]int64, error) {
	switch {
	case to.At.IsZero() && f.defect == "skips the offset":
		f.groups[group] = int(to.Offset) + 1
	case to.At.IsZero():
		f.groups[group] = int(to.Offset)
	case f.defect == "ignores the time":
		f.groups[group] = 0
	default:
		f.groups[group] = slices.IndexFunc(f.topics[topic], func(s stored) bool { return !s.at.Before(to.At) })
	}

	return nil, nil
}

func (*fake) Close() error { return nil }

type fakeProducer struct {
	*fake
	driver.ProducerConfig
}

func (f *fake) NewProducer(_ context.Context, c driver.ProducerConfig) (driver.Producer, error) {
	f.clients++
	return fakeProducer{f, c}, nil
}

func (p fakeProducer) Close(context.Context) error {
	p.clients--
	return nil
}

func (p fakeProducer) Send(m *driver.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.down {
		p.Done(m, driver.Result{Outcome: driver.Unsent})
		return
	}

	store := func(topic string, body []byte) {
		s := stored{*m, time.Now()}
		s.Body = body
		p.topics[topic] = append(p.topics[topic], s)
	}

	for i, item := range m.Batch {
		if i == 0 || p.defect != "truncates batches" {
			store(m.Topic, item.Body)
		}
	}

	if m.Batch == nil {
		store(m.Topic, m.Body)
	}
	if p.TraceTopic != "" && p.defect != "no trace" {
		store(p.TraceTopic, []byte("Pub "+m.Key))
	}
	if p.defect != "no priorities" {
		slices.SortStableFunc(p.topics[m.Topic], func(a, b stored) int { return int(b.Priority) - int(a.Priority) })
	}

	p.Done(m, driver.Result{})
}

type fakeMember struct {
	*fake
	ready, stop chan struct{}
	running     sync.WaitGroup
}

func (m *fakeMember) Ready() <-chan struct{} { return m.ready }

func (m *fakeMember) Close(context.Context) error {
	close(m.stop)
	m.running.Wait()
	m.clients--
	return nil
}

func (f *fake) NewConsumer(_ context.Context, c driver.ConsumerConfig) (driver.Consumer, error) {
	m := &fakeMember{fake: f, ready: make(chan struct{}), stop: make(chan struct{})}
	own := map[string]int{}
	if !c.Broadcast || f.defect == "shares broadcasts" {
		own = f.groups
	}

	f.clients++
	close(m.ready)
	threads := 1
	if f.defect == "concurrent handlers" {
		threads = c.Threads
	}

	for range threads {
		m.running.Go(func() {
			for {
				select {
				case <-m.stop:
					return
				case <-time.After(time.Millisecond):
				}

				var next []stored
				f.locked(func() {
					next = f.topics[c.Topic][own[c.Group]:]
					if len(next) > 0 {
						next = slices.Clone(next[:1])
						own[c.Group]++
					}
				})

				if len(next) > 0 {
					f.deliver(&c, &next[0])
				} else {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}

	return m, nil
}

func (f *fake) deliver(c *driver.ConsumerConfig, s *stored) {
	if f.defect != "no delay" {
		time.Sleep(time.Until(s.DeliveryTime([]time.Duration{0, time.Second, 5 * time.Second})))
	}
	if filter := c.SQL + c.Tags; filter != "*" && !strings.Contains(filter, s.Tag) && f.defect != "no filter" {
		return
	}
	if c.Handle(&driver.Received{Body: s.Body}) != nil && f.defect != "no redelivery" {
		f.deliver(c, s)
	}
}

// run returns the experiments that did not work.
func run(t *testing.T, target *target) (others map[string]Experiment, err error) {
	synctest.Test(t, func(t *testing.T) {
		var all []Experiment
		all, err = runExperiments(t.Context(), target)
		others = map[string]Experiment{}
		for _, e := range all {
			if e.Outcome != Works {
				others[e.Feature] = e
			}
		}
	})
	return others, err
}

func TestEachDefectFailsItsExperiment(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ defect, feature, evidence string }{
		{"concurrent handlers", "order", "of the same key"},
		{"no delay", "delayed delivery", "the first message arrived after"},
		{"truncates batches", "batch send", "1 of 20"},
		{"shares broadcasts", "broadcast", "of 20 expected"},
		{"no filter", "server-side filter", "10 messages arrived that should not"},
		{"no redelivery", "redelivery", "0 of 1"},
		{"skips the offset", "rewind by offset", "9 of 10"},
		{"ignores the time", "rewind by time", "10 messages arrived that should not"},
		{"no priorities", "priority", "arrived as [1 5 0"},
		{"no trace", "message trace", "no trace record"},
		{"no election", "failover", "message 10 was not acknowledged"},
		{"replica lags", "failover", "19 of 20"},
		{"loses the tail", "persistence across kill -9", "19 of 20"},
	} {
		f, target := newFake(c.defect)
		got, err := run(t, target)
		if e := got[c.feature]; err != nil || len(got) != 1 || e.Outcome != Fails ||
			!strings.Contains(e.Evidence, c.evidence) {
			t.Errorf("%s: got %v, %v; want only %s to fail with %q", c.defect, got, err, c.feature, c.evidence)
		}
		if f.clients != 0 || f.down {
			t.Errorf("%s: %d clients are left; down: %v", c.defect, f.clients, f.down)
		}
	}
}

func TestDeclarations(t *testing.T) {
	t.Parallel()

	_, target := newFake("")
	target.capabilities = []driver.Capabilities{{
		InClient: func(f workloads.Feature) bool { return f == workloads.Redelivery },
		Unsupported: func(f workloads.Feature) i18n.Message { // timers and SQL have alternatives
			return map[workloads.Feature]i18n.Message{
				workloads.Timers: i18n.Plain("no"), workloads.SQLFilters: i18n.Plain("no"), workloads.Batches: i18n.Plain("one by one"),
			}[f]
		},
	}, {}}

	got, err := run(t, target)
	batch := got["batch send"]
	redelivery := got["redelivery"]
	if err != nil || len(got) != 2 || batch.Outcome != NotOffered || batch.Untestable ||
		batch.Evidence != "one by one" ||
		!strings.Contains(redelivery.Evidence, "in the client") {
		t.Errorf("got %v, %v", got, err)
	}
}
