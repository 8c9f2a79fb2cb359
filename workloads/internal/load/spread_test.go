package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/drive"
)

const (
	pollInterval = 30 * time.Second
	electionTime = time.Second
	sendTimeout  = 3 * time.Second
)

// pollingCluster is a cluster, its clients and its fault. The master of broker-a fails, and another is elected after
// electionTime. A client uses the new master from its next poll on. Each member has one queue of each broker.
type pollingCluster struct {
	brokers      []string
	hangs        bool // sends to the failed master time out; otherwise they fail at once
	retries      bool // a send that fails at once is repeated at the next broker
	membersLearn bool // members notice the new master without a poll
	lastIsStuck  bool // the last member to start never finds the new master
	failsAgain   bool // every send fails from 38 s until 41 s after the fault, when its excuse has ended

	mu        sync.Mutex
	failedAt  time.Time
	producers []time.Time // their starts
	members   []*pollingMember
	offsets   map[driver.Queue]int64
}

func (*pollingCluster) RoutePollInterval() time.Duration { return pollInterval }
func (*pollingCluster) Close() error                     { return nil }

func (*pollingCluster) Roles(context.Context) (*profiles.Roles, error) {
	return new(profiles.Roles), nil
}

func (c *pollingCluster) Fault(context.Context, faults.Fault) (drive.Effect, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.failedAt = time.Now()
	return drive.Effect{At: c.failedAt, Over: func(context.Context) error {
		time.Sleep(2 * time.Second)
		return nil
	}}, nil
}

// staleFor returns for how much longer a client that started at a time uses the failed master.
func (c *pollingCluster) staleFor(started time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.failedAt.IsZero() {
		return 0
	}
	polls := c.failedAt.Add(electionTime).Sub(started)/pollInterval + 1
	return max(0, time.Until(started.Add(polls*pollInterval)))
}

func (c *pollingCluster) isFailingAgain() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	since := time.Since(c.failedAt)
	return c.failsAgain && 38*time.Second <= since && since < 41*time.Second
}

type pollingProducer struct {
	*pollingCluster
	done    func(*driver.Message, driver.Result)
	started time.Time
	next    int
	sending sync.WaitGroup
}

func (c *pollingCluster) NewProducer(_ context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.producers = append(c.producers, time.Now())
	return &pollingProducer{pollingCluster: c, done: cfg.Done, started: time.Now(), next: 2 * len(c.producers)}, nil
}

// Send takes the queues in turn, broker by broker.
func (p *pollingProducer) Send(m *driver.Message) {
	p.next++
	queue := driver.Queue{Broker: p.brokers[p.next/len(p.members)%len(p.brokers)], ID: int32(p.next % len(p.members))}

	p.sending.Go(func() {
		time.Sleep(time.Millisecond)
		fails := queue.Broker == "broker-a" && (p.staleFor(p.started) > 0 || p.isFailingAgain())
		switch {
		case fails && p.hangs:
			time.Sleep(sendTimeout)
			p.done(m, driver.Result{Outcome: driver.Timeout})
		case fails && !p.retries:
			p.done(m, driver.Result{Outcome: driver.Unsent})
		case fails:
			queue.Broker = "broker-b"
			fallthrough
		default:
			p.done(m, p.store(m, queue))
		}
	})
}

func (p *pollingProducer) Close(context.Context) error {
	p.sending.Wait()
	return nil
}

func (c *pollingCluster) store(m *driver.Message, queue driver.Queue) driver.Result {
	c.mu.Lock()
	defer c.mu.Unlock()

	offset := c.offsets[queue]
	c.offsets[queue]++
	c.members[queue.ID].queues[queue.Broker] <- &driver.Received{
		Topic: m.Topic, Broker: queue.Broker, Queue: queue.ID, Offset: offset, Body: slices.Clone(m.Body),
	}
	return driver.Result{Broker: queue.Broker, Queue: queue.ID, Offset: offset}
}

type pollingMember struct {
	started time.Time
	cfg     driver.ConsumerConfig
	queues  map[string]chan *driver.Received // by broker
	stop    context.CancelFunc
	pulling sync.WaitGroup
}

func (c *pollingCluster) NewConsumer(_ context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	ctx, stop := context.WithCancel(context.Background())
	m := &pollingMember{started: time.Now(), cfg: cfg, queues: map[string]chan *driver.Received{}, stop: stop}
	c.members = append(c.members, m)

	for _, broker := range c.brokers {
		queue := make(chan *driver.Received, 1<<12)
		m.queues[broker] = queue
		m.pulling.Go(func() { c.pull(ctx, m, queue) })
	}
	return m, nil
}

func (c *pollingCluster) pull(ctx context.Context, m *pollingMember, queue <-chan *driver.Received) {
	for {
		select {
		case r := <-queue:
			wait := c.staleFor(m.started)
			if wait > 0 && c.lastIsStuck && m.cfg.OthersWithin == 0 {
				wait = time.Hour
			}
			if r.Broker == "broker-a" && !c.membersLearn && !driver.Sleep(ctx, wait) {
				return
			}
			_ = m.cfg.Handle(r) // the plans have no failing handlers
		case <-ctx.Done():
			return
		}
	}
}

func (*pollingMember) Ready() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

func (m *pollingMember) Close(context.Context) error {
	m.stop()
	m.pulling.Wait()
	return nil
}

// config returns a run whose fault comes 2 s after the last client has started.
func (c *pollingCluster) config(t *testing.T, producers, members int, rest string) Config {
	c.offsets = map[driver.Queue]int64{}
	cfg := configOf(nil, parsePlan(t, fmt.Sprintf(`
producers: {p: {count: %d}}
consumers: {c: {members: %d, threads: 1}}
phases:
  load: {duration: 42s, arrivals: 100/s, events: [{at: 2s, fault: {kill: broker-a-1, for: 2s}}]}
  drain: {duration: 5s}
%s`, producers, members, rest)))

	cfg.Driver = c
	cfg.Admin = nil
	cfg.Faults = c
	cfg.Nodes = func() []profiles.Node {
		return []profiles.Node{{Name: "broker-a-1", Role: profiles.RoleBroker, Group: "broker-a", Address: "a:1", PID: 1}}
	}
	return cfg
}

func runInBubble(t *testing.T, generators int, cfg Config) (r *results.Run) {
	synctest.Test(t, func(t *testing.T) {
		var err error
		r, err = Run(t.Context(), (&testFleet{size: generators}).serve(t, cfg))
		must(t, err)
	})
	return r
}

// inSeconds describes a range, rounded up. The five clients poll 3.65 s after the fault, and then every 6 s.
func inSeconds(r results.OutageRange) string {
	up := func(millis int64) int64 { return (millis + 999) / 1000 }
	return fmt.Sprintf("%d paths, %d open: %d, %d, %d", r.Paths, r.Open, up(r.MinMillis), up(r.MedianMillis), up(r.MaxMillis))
}

const (
	byPolls = "5 paths, 0 open: 4, 16, 28"
	// A queue has no message until the first producer has polled, and the first member polls at the same time.
	afterFirstPoll = "4 paths, 0 open: 6, 18, 24"
	none           = "0 paths, 0 open: 0, 0, 0"
)

func TestRangeOfSpreadClients(t *testing.T) {
	t.Parallel()

	one := []string{"broker-a"}
	two := []string{"broker-a", "broker-b"}

	for name, tt := range map[string]struct {
		cluster              *pollingCluster
		producers, consumers string
	}{
		"a kill":                          {&pollingCluster{brokers: one}, byPolls, afterFirstPoll},
		"a freeze":                        {&pollingCluster{brokers: one, hangs: true}, byPolls, afterFirstPoll},
		"members find the master at once": {&pollingCluster{brokers: one, membersLearn: true}, byPolls, none},
		"a kill with two masters":         {&pollingCluster{brokers: two, retries: true}, none, afterFirstPoll},
		"a freeze with two masters":       {&pollingCluster{brokers: two, hangs: true}, byPolls, afterFirstPoll},
		"a member is stuck":               {&pollingCluster{brokers: one, lastIsStuck: true}, byPolls, "4 paths, 1 open: 6, 18, 42"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := runInBubble(t, 0, tt.cluster.config(t, 5, 5, ""))
			f := r.Faults[0]
			got := []string{inSeconds(f.Ranges[results.Producers]), inSeconds(f.Ranges[results.Consumers])}
			if diff := cmp.Diff([]string{tt.producers, tt.consumers}, got); diff != "" {
				t.Errorf("(-want +got):\n%s%+v", diff, f.Ranges)
			}

			// The errors of the last producer are expected, however few they are among the sends of the others.
			for _, th := range r.Thresholds {
				if strings.Contains(th.Expression, "errorRate") && !strings.HasPrefix(th.Actual.Text, "0%") {
					t.Errorf("%s: %s", th.Expression, th.Actual.Text)
				}
			}
		})
	}
}

// A group that pauses during its outage is served late. Its stale route is excused, and a later failure is not.
func TestIdleProducerDoesNotProlongTheExcuse(t *testing.T) {
	t.Parallel()

	for name, tt := range map[string]struct {
		pause      time.Duration
		failsAgain bool
	}{
		"the broker fails again during the pause":  {40 * time.Second, true},
		"the route is still stale after the pause": {22 * time.Second, false},
	} {
		for _, generators := range []int{0, 2} {
			cluster := &pollingCluster{brokers: []string{"broker-a"}, failsAgain: tt.failsAgain}
			cfg := cluster.config(t, 1, 1, "")
			cfg.Plan = parsePlan(t, fmt.Sprintf(`
producers: {busy: {}, idle: {count: 5}}
consumers: {c: {members: 1, threads: 1}}
phases:
  before: {duration: 3s, arrivals: {busy: 100/s, idle: 100/s}, events: [{at: 1s, fault: {kill: broker-a-1, for: 2s}}]}
  pause: {duration: %s, arrivals: {busy: 100/s}}
  after: {duration: 15s, arrivals: {busy: 100/s, idle: 100/s}}
  drain: {duration: 5s}
`, tt.pause))

			r := runInBubble(t, generators, cfg)
			i := slices.IndexFunc(r.Thresholds, func(th results.Threshold) bool { return strings.Contains(th.Expression, "errorRate") })
			check := r.Thresholds[i]
			areAllExcused := strings.HasPrefix(check.Actual.Text, "0%")
			if check.Passed == tt.failsAgain || areAllExcused == tt.failsAgain {
				t.Errorf("%s, %d generators: passed %t with %s", name, generators, check.Passed, check.Actual.Text)
			}
		}
	}
}

// drillConfig returns a drill in which the master fails at some times after the last of five clients has started.
func (c *pollingCluster) drillConfig(t *testing.T, failures ...time.Duration) Config {
	c.offsets = map[driver.Queue]int64{}
	cfg := configOf(nil, parsePlan(t, fmt.Sprintf(`
drill: true
producers: {p: {count: 5}}
consumers: {c: {members: 5, threads: 1}}
phases:
  load: {duration: %s, arrivals: 100/s}
  drain: {duration: 5s}
`, failures[len(failures)-1]+40*time.Second)))

	cfg.Driver = c
	cfg.Admin = nil
	cfg.Notice = func(m i18n.Message) {
		if !strings.Contains(m.Text, "one by one") {
			return
		}

		const lastStart = pollInterval * 4 / 5
		for _, after := range failures {
			time.AfterFunc(lastStart+after, func() { _, _ = c.Fault(t.Context(), faults.Fault{}) })
		}
	}
	return cfg
}

// A drill is not told about the faults, and must find the same ranges as a run that injects them.
func TestRangesOfDrill(t *testing.T) {
	t.Parallel()

	one := []string{"broker-a"}
	two := []string{"broker-a", "broker-b"}

	for name, tt := range map[string]struct {
		cluster              *pollingCluster
		producers, consumers string
	}{
		"a kill":                          {&pollingCluster{brokers: one}, byPolls, afterFirstPoll},
		"a freeze":                        {&pollingCluster{brokers: one, hangs: true}, byPolls, afterFirstPoll},
		"members find the master at once": {&pollingCluster{brokers: one, membersLearn: true}, byPolls, none},
		"a freeze with two masters":       {&pollingCluster{brokers: two, hangs: true}, byPolls, afterFirstPoll},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := runInBubble(t, 0, tt.cluster.drillConfig(t, 2500*time.Millisecond, 62500*time.Millisecond))
			var got []string
			for _, o := range r.Outages {
				got = append(got, inSeconds(o.Gaps))
			}
			want := slices.DeleteFunc([]string{tt.producers, tt.consumers}, func(s string) bool { return s == none })
			if diff := cmp.Diff(slices.Repeat(want, 2), got); diff != "" {
				t.Errorf("(-want +got):\n%s%+v", diff, r.Outages)
			}

			if totals := r.OutageTotals[results.Producers]; totals.Count != 2 || totals.MaxMillis < 27_000 {
				t.Errorf("the outages do not last until the last producer is served: %+v", r.Outages)
			}
			if missed := r.MissedThresholds(); len(missed) > 0 {
				t.Errorf("missed %+v", missed)
			}
		})
	}
}

func TestDrillThatEndsBeforeTheLastClientRecovers(t *testing.T) {
	t.Parallel()

	cluster := &pollingCluster{brokers: []string{"broker-a"}}
	cfg := cluster.drillConfig(t, 2500*time.Millisecond)
	cfg.Plan.Phases[0].Duration = 26 * time.Second // four producers have polled by then

	r := runInBubble(t, 0, cfg)
	if o := r.Outages[0]; !o.Open || o.Gaps.Open != 1 || !r.OutageTotals[results.Producers].Open {
		t.Errorf("outages %+v", r.Outages)
	}
}

// Thresholds, totals and the live events describe the client that waited longest.
func TestOutageLastsUntilLastClient(t *testing.T) {
	t.Parallel()

	cluster := &pollingCluster{brokers: []string{"broker-a"}}
	cfg := cluster.config(t, 5, 5, `thresholds:
  [kill.client <= 20s, kill.consume <= 20s, outage.max <= 20s, outage.consumers.max <= 20s, kill.clientMedian <= 20s]`)
	sink := new(memorySink)
	cfg.Out = sink
	r := runInBubble(t, 0, cfg)

	var got []string
	for _, missed := range r.MissedThresholds() {
		got = append(got, missed.Expression)
	}
	for _, p := range sink.points {
		for _, e := range p.Events {
			if e.Kind == results.LiveServed {
				got = append(got, fmt.Sprint(e.Subject, " after ", (e.Outage+500)/1000, " s, shown by ", p.EndMillis/1000+1))
			}
		}
	}

	want := []string{
		"kill.client <= 20s", "kill.consume <= 20s", "outage.max <= 20s", "outage.consumers.max <= 20s",
		"producers after 28 s, shown by 31", "consumers after 24 s, shown by 31",
	}
	slices.Sort(want)
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}

	isSparse := func(m i18n.Message) bool { return m.Code == "range.sparse" && strings.Contains(m.Text, "about 13%") }
	if !slices.ContainsFunc(r.Verdict.Reasons, isSparse) {
		t.Errorf("five clients do not cover the interval, but the notes are %q", r.Verdict.Reasons)
	}
}

func TestClientsStartEvenlySpread(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		generators, producers, members int
		hasFault                       bool
		want                           string
	}{
		{0, 3, 2, true, "producers [0s 10s 20s], members [0s+15s 15s+0s], 1 notice"},
		{2, 3, 2, true, "producers [0s 5s 10s 15s 20s 25s], members [0s+15s 15s+0s], 1 notice"},
		{0, 1, 1, true, "producers [0s], members [0s+0s], 0 notice"},
		{0, 3, 2, false, "producers [0s 0s 0s], members [0s+0s 0s+0s], 0 notice"},
	} {
		cluster := &pollingCluster{brokers: []string{"broker-a"}}
		cfg := cluster.config(t, tt.producers, tt.members, "")
		cfg.Plan.Phases[0].Duration = 3 * time.Second
		if !tt.hasFault {
			cfg.Plan.Phases[0].Events = nil
		}

		notices := 0
		cfg.Notice = func(m i18n.Message) { notices += strings.Count(m.Text, "one by one over 30s") }
		runInBubble(t, tt.generators, cfg)

		first := cluster.members[0].started
		var producers, members []string
		for _, started := range cluster.producers {
			producers = append(producers, started.Sub(first).Round(time.Second).String())
		}
		for _, m := range cluster.members {
			members = append(members, fmt.Sprint(m.started.Sub(first).Round(time.Second), "+", m.cfg.OthersWithin))
		}

		if got := fmt.Sprintf("producers %v, members %v, %d notice", producers, members, notices); got != tt.want {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestInterruptEndsTheSpread(t *testing.T) {
	t.Parallel()

	for _, generators := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			interrupted := errors.New("interrupted")
			ctx, cancel := context.WithTimeoutCause(t.Context(), 7*time.Second, interrupted)
			defer cancel()

			cluster := &pollingCluster{brokers: []string{"broker-a"}}
			began := time.Now()
			_, err := Run(ctx, (&testFleet{size: generators}).serve(t, cluster.config(t, 5, 5, "")))
			if took := time.Since(began); !errors.Is(err, interrupted) || took > 8*time.Second {
				t.Errorf("%d generators: %v after %s", generators, err, took)
			}
		})
	}
}
