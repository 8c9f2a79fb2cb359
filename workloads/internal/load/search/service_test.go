package search

import (
	"math"
	"slices"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/lag"
)

const (
	serviceQueues = 8
	offsetPoll    = 200 * time.Millisecond
	commitEvery   = 5 * time.Second // as in Java's client
)

// service describes an application. Its limit is threads ÷ the mean time of a handler.
type service struct {
	threads   int
	handler   float64 // seconds
	spread    float64 // the share by which a handler may be faster or slower
	tailShare float64 // of the handlers, which take ten times as long
	isOrderly bool    // each queue has one of the threads
	dropShare float64 // of the requests, which get no result
}

// serviceModel is a Load with evenly spaced requests to a service. The search sees its offsets through
// the real tracker, and so only as well as its commits show them.
type serviceModel struct {
	*model
	service
	watches, matches bool

	due       float64   // the part of the next request that has come due
	free      []float64 // when each thread is
	finished  [serviceQueues][]float64
	committed [serviceQueues]int
	answered  times
	flows     map[string][][2]float64 // by phase: the start and the end
	offsets   *lag.OffsetTracker

	longestInherited float64 // wait for a thread, of the first request of a step
}

type onePhase struct{}

func (onePhase) From(int) time.Duration    { return 0 }
func (onePhase) To(int) time.Duration      { return time.Hour }
func (onePhase) PhaseAt(time.Duration) int { return 0 }

var epoch = time.Unix(1e9, 0)

func newServiceModel(s service, view string) *serviceModel {
	m := &serviceModel{
		model:   newModel(1),
		service: s,
		watches: view != "match",
		matches: view != "watch",
		free:    make([]float64, s.threads),
		flows:   map[string][][2]float64{},
		offsets: lag.NewOffsetTracker(onePhase{}, 1, offsetPoll, lag.Client{}),
	}

	m.offsets.OnSample = func(s history.Sample) { m.backlogs = append(m.backlogs, s) }
	m.readOffsets(-offsetPoll)
	m.offsets.Start(epoch)
	return m
}

func (m *serviceModel) request(at float64) {
	queue := int(m.arrivals) % serviceQueues
	m.arrivals++

	thread := queue
	if !m.isOrderly {
		thread = slices.Index(m.free, slices.Min(m.free))
	}

	phase := m.phases[len(m.phases)-1]
	if len(m.flows[phase]) == 0 {
		m.longestInherited = max(m.longestInherited, m.free[thread]-at)
	}

	end := max(at, m.free[thread]) + m.handler*(1+m.spread*(2*m.random.Float64()-1))
	if m.random.Float64() < m.tailShare {
		end += 9 * m.handler
	}
	m.free[thread] = end
	m.finished[queue] = append(m.finished[queue], end)
	m.flows[phase] = append(m.flows[phase], [2]float64{at, end})
	if m.random.Float64() >= m.dropShare {
		m.answered.add(end)
	}
}

func (m *serviceModel) readOffsets(at time.Duration) {
	positions := map[driver.Queue]driver.Position{}
	for i, ends := range m.finished {
		for at%commitEvery == 0 && m.committed[i] < len(ends) && ends[m.committed[i]] <= at.Seconds() {
			m.committed[i]++
		}
		positions[driver.Queue{ID: int32(i)}] = driver.Position{Committed: int64(m.committed[i]), Max: int64(len(ends))}
	}
	m.offsets.Add(lag.Offsets{At: epoch.Add(at), Positions: positions, Members: 1})
}

func (m *serviceModel) Read(at time.Duration) (Reading, bool) {
	m.due += m.rate * (at.Seconds() - m.now)
	m.now = at.Seconds()
	for ; m.due >= 1; m.due-- {
		m.request(m.now - (m.due-1)/m.rate)
	}

	arrived := float64(m.arrivals)
	r := Reading{At: at, Arrivals: m.arrivals, Sends: SendResults{Ended: m.arrivals}}
	r.Queues = []QueueUpdate{{States: history.Curve{{At: at, Arrived: arrived}}}}

	if m.watches {
		if at%offsetPoll == 0 {
			m.readOffsets(at)
		}
		r.Queues = append(r.Queues, QueueUpdate{Group: "warehouse", IsService: true, States: m.backlogs})
		m.backlogs = nil
	}
	if m.matches {
		state := history.Sample{At: at, Arrived: arrived, Backlog: arrived - float64(m.answered.countUntil(m.now))}
		r.Queues = append(r.Queues, QueueUpdate{Group: "results", IsService: true, OfResults: true, States: history.Curve{state}})
	}
	return r, true
}

// Evaluate takes each threshold for one on the 95th percentile of the flows.
func (m *serviceModel) Evaluate(phase string, t workloads.Threshold) results.Threshold {
	slow := 0
	for _, flow := range m.flows[phase] {
		if !t.Holds(1e6 * (min(m.now, flow[1]) - flow[0])) {
			slow++
		}
	}
	return results.Threshold{Passed: 20*slow <= len(m.flows[phase])}
}

// search makes the default search of a service.
func (m *serviceModel) search(maxRate float64, conditions ...workloads.Condition) *results.Search {
	plan := newPlan(conditions...)
	plan.Search.Start = min(10, maxRate)
	plan.Search.Max = math.Round(maxRate)
	plan.Search.Time = 155 * time.Second

	plan.Producers = []workloads.Producer{{Topic: "orders"}}
	plan.Consumers = []workloads.Consumer{{Name: "results", Match: &workloads.Match{Topic: "orders"}}}
	if m.watches {
		plan.Watched = []workloads.WatchedGroup{{Name: "warehouse", Topic: "orders"}}
	}
	return Run(plan, m)
}

func TestServiceLimits(t *testing.T) {
	t.Parallel()

	services := []service{
		{threads: 10, handler: 0.2},
		{threads: 10, handler: 0.13, spread: 0.9},
		{threads: 200, handler: 1},
		{threads: 64, handler: 1, spread: 0.5},
		{threads: 100, handler: 3},
		{threads: 20, handler: 0.03},
		{threads: 20, handler: 0.2, tailShare: 0.01},
		{threads: 4, handler: 0.3},
		{threads: 2, handler: 0.5},
		{threads: serviceQueues, handler: 0.205, isOrderly: true},
		{threads: serviceQueues, handler: 0.07, spread: 0.5, isOrderly: true},
	}

	for v, view := range []string{"watch", "match", "both", "both, with a threshold"} {
		var ratios []float64
		for i, s := range services {
			var conditions []workloads.Condition
			if view == "both, with a threshold" {
				slow := workloads.Threshold{Op: results.OpFlow, Cmp: "<=", Value: 1e6 * (2*s.handler + 0.1)}
				conditions = []workloads.Condition{{Threshold: slow, Share: 1}}
			}

			limit := float64(s.threads) / (s.handler * (1 + 9*s.tailShare))
			factor := []float64{1.15, 1.6, 10}[(v+i)%3]
			m := newServiceModel(s, view)
			found := m.search(factor*limit, conditions...)
			ratios = append(ratios, found.Rate/limit)

			// The remaining 100 s are for the run that confirms the result.
			if math.Abs(found.Rate/limit-1) > 0.1 || m.now > 200 || m.longestInherited > 0 {
				t.Errorf("%s, %+v, up to %g times its limit: %s, %.2f of the limit after %.0f s; a step inherited %.1f s; %s",
					view, s, factor, found.End, found.Rate/limit, m.now, m.longestInherited, m.aborted)
				for _, step := range found.Steps {
					t.Log(step.FromMillis, step.Message())
				}
			}
		}
		t.Logf("%s: found/true is %.3f to %.3f", view, slices.Min(ratios), slices.Max(ratios))
	}
}

func TestServiceThatDropsRequests(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		view  string
		share float64
		abort string
	}{
		{"match", 1, "search.noResults"},
		{"both", 1, "search.noResults"},
		{"match", 0.5, "search.unanswered"},
		{"both", 0.5, ""},
		{"match", 0.01, ""},
	} {
		m := newServiceModel(service{threads: 10, handler: 0.2, dropShare: tt.share}, tt.view)
		found := m.search(150)

		want := 0.0
		if tt.abort == "" {
			want = 50
		}
		if m.aborted.Code != tt.abort || math.Abs(found.Rate-want) > want/10 {
			t.Errorf("%+v: %.1f/s, %s", tt, found.Rate, m.aborted)
		}
	}
}

func TestColdServiceHasNotHung(t *testing.T) {
	t.Parallel()

	m := newServiceModel(service{threads: 10, handler: 0.2}, "match")
	m.free = slices.Repeat([]float64{12}, m.threads)
	if found := m.search(150); math.Abs(found.Rate/50-1) > 0.1 {
		t.Errorf("%.1f/s, %s", found.Rate, m.aborted)
	}
}
