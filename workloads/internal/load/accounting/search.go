package accounting

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/recorder"
	"rmqbench/workloads/internal/load/search"
)

// searchState is what a run knows about its search, if it has one.
type searchState struct {
	steps   []results.SearchStep // so far
	result  *results.Search
	faults  int
	watched map[string]history.Curve // by group: what no reading has had yet
}

// followForSearch keeps the states of a group for the next reading, if it is a watched group.
func (a *Aggregator) followForSearch(group string) {
	if !slices.ContainsFunc(a.plan.Watched, func(w workloads.WatchedGroup) bool { return w.Name == group }) {
		return
	}

	a.OffsetsOf(group).OnSample = func(s history.Sample) {
		// A service that gives messages up has no backlog, but does not keep up either.
		if unprocessed := math.Round(s.Arrived - s.Consumed); a.plan.LoadsApplication() && unprocessed >= s.Backlog+1 {
			s.Backlog = unprocessed
		}
		a.search.watched[group] = append(a.search.watched[group], s)
	}
}

// AddStep records a step of the search, for the snapshots.
func (a *Aggregator) AddStep(step results.SearchStep) { a.search.steps = append(a.search.steps, step) }

// EndSearch records the result of the search.
func (a *Aggregator) EndSearch(result *results.Search) { a.search.result = result }

// Read returns the state of the run for its search, and must follow Collect.
func (a *Aggregator) Read() search.Reading {
	r := search.Reading{At: a.now, ByBroker: map[string]search.SendResults{}, Faults: a.search.faults}
	for broker, t := range a.brokers {
		switch sends := a.countSends(t); broker {
		case allBrokers:
			r.Sends = sends
		case results.Unattributed:
		default:
			r.ByBroker[broker] = sends
		}
	}

	var due int64
	a.due.Each(func(_, group int, n *int64) {
		due += *n
		if !a.plan.Producers[group].IsStep {
			r.Arrivals += *n
		}
	})

	addQueue := func(group string, delay time.Duration, arrived, waiting int64) {
		state := history.Sample{At: a.now, Arrived: float64(arrived), Backlog: float64(waiting)}
		r.Queues = append(r.Queues, search.QueueUpdate{Group: group, Delay: delay, States: history.Curve{state}})
	}

	addQueue("", 0, due, due-r.Sends.Ended)
	for i, g := range a.backlogs.latest().groups {
		c := &a.plan.Consumers[i]
		if a.lags.ofLedger[i] != nil {
			addQueue(c.Name, a.plan.SearchDelayOf(c.Topic), g.received+g.backlog, g.backlog)
		}
	}

	for _, w := range a.plan.Watched {
		r.Queues = append(r.Queues, search.QueueUpdate{
			Group:     w.Name,
			IsService: a.plan.LoadsApplication(),
			Filters:   a.OffsetsOf(w.Name).Client().Filters,
			States:    a.search.watched[w.Name],
		})
	}
	clear(a.search.watched)

	r.Queues = append(r.Queues, a.readRequests()...)
	return r
}

// readRequests returns the requests that wait for their results, for each group with a workloads.Match.
func (a *Aggregator) readRequests() (all []search.QueueUpdate) {
	for i, c := range a.plan.Consumers {
		if c.Match != nil {
			matches := a.Matches(i)
			state := history.Sample{At: a.now, Arrived: float64(matches.Requests), Backlog: float64(matches.NoResult)}
			all = append(all, search.QueueUpdate{Group: c.Name, IsService: true, OfResults: true, States: history.Curve{state}})
		}
	}
	return all
}

func (a *Aggregator) countSends(of *tallies) (sends search.SendResults) {
	of.totals.Each(func(_, stream int, t *recorder.Tally) {
		if t.Used && stream < len(a.plan.Producers) {
			sends.Ended += t.Ended()
			sends.Failed += t.Errors()
		}
	})
	return sends
}

// LatenessIn returns how late the generators have been in a phase, up to the last Collect.
func (a *Aggregator) LatenessIn(phase int) results.Latency {
	return recorder.SumTallies(a.totals().Phase(phase)).Hist[recorder.Lateness].Latency(0)
}

// CountFault records that a fault was injected.
func (a *Aggregator) CountFault() { a.search.faults++ }

// GroupsSoFar returns a phase that has begun, with only the progress of its groups.
func (a *Aggregator) GroupsSoFar(phase int) results.Phase {
	sofar := results.Phase{
		Name:        a.timeline.Phases[phase].Name,
		StartMillis: a.timeline.From(phase).Milliseconds(),
		EndMillis:   a.now.Milliseconds(),
	}
	a.describeGroups(phase, &sofar)
	return sofar
}

// WindowSoFar returns the messages of a threshold in a phase that has begun. Of those that are still on
// their way, it has only the flows that have already missed the threshold's limit, with their age.
func (a *Aggregator) WindowSoFar(phase int, t workloads.Threshold) *history.Window {
	w := a.newWindow(t)
	for _, broker := range a.brokerNames() {
		if broker != t.Broker {
			continue
		}

		tallies := a.brokers[broker].totals.Phase(phase)
		for stream := range tallies {
			w.addTally(phase, stream, broker, &tallies[stream])
		}
	}

	window := w.viewUntil(a.now)
	if t.Op == results.OpFlow && t.Def().IsLatency() {
		a.addOverdueFlows(window, phase, t)
	}
	return window
}

func (a *Aggregator) addOverdueFlows(window *history.Window, phase int, t workloads.Threshold) {
	if window.Times == nil {
		window.Times = results.NewHistogram()
	}

	for i, c := range a.plan.Consumers {
		if t.Group != "" && t.Group != c.Name {
			continue
		}

		for _, age := range a.flows.Ages(i, phase, a.start.Add(a.now)) {
			if micros := age.Microseconds(); float64(micros) > t.Value {
				_ = window.Times.RecordValue(min(micros, window.Times.HighestTrackableValue())) // it is in range
				window.Count++
			}
		}
	}
}
