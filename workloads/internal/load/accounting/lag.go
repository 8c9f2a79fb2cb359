package accounting

import (
	"maps"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/lag"
)

// lagState follows how well each group keeps up, both the plan's consumer groups and its watched groups.
type lagState struct {
	ofLedger  []*lag.Tracker                // by consumer group; nil for a group whose messages the ledger does not count
	ofOffsets map[string]*lag.OffsetTracker // by the name in the plan
	maxLags   map[string]map[string]int64   // by phase and group: the highest of results.Point.Lag
	lastTake  time.Duration                 // of TakeSamples
}

func newLagState(cfg Config) lagState {
	s := lagState{ofOffsets: map[string]*lag.OffsetTracker{}, maxLags: map[string]map[string]int64{}}
	for _, c := range cfg.Layout.Plan.Consumers {
		var tracker *lag.Tracker
		if c.Match == nil && !cfg.Unknown.Backlog {
			tracker = lag.NewTracker(cfg.Timeline, len(cfg.Timeline.Phases))
		}
		s.ofLedger = append(s.ofLedger, tracker)
	}
	return s
}

// TrackOffsets begins to follow a group through its offsets, and must precede Start. poll and client are as in
// lag.NewOffsetTracker.
func (a *Aggregator) TrackOffsets(group string, poll time.Duration, client lag.Client) {
	a.lags.ofOffsets[group] = lag.NewOffsetTracker(a.timeline, len(a.timeline.Phases), poll, client)
	if a.plan.Search != nil {
		a.followForSearch(group)
	}
}

// OffsetsOf returns the tracker that TrackOffsets has made, to which the coordinator adds what it reads.
func (a *Aggregator) OffsetsOf(group string) *lag.OffsetTracker { return a.lags.ofOffsets[group] }

// trackBacklogs passes the backlogs of a round on to the trackers of their groups.
func (a *Aggregator) trackBacklogs(s backlogSample) {
	for i, g := range s.groups {
		sample := history.Sample{
			At:       s.at,
			Arrived:  float64(g.received + g.backlog),
			Consumed: float64(g.received),
			Backlog:  float64(g.backlog),
		}
		if a.ConsumingSince(i, s.at) <= s.at {
			sample.Members = a.groups[i].members
		}

		if tracker := a.lags.ofLedger[i]; tracker != nil {
			tracker.Add(sample)
		}
	}
}

// addLags adds the watched groups to the point of an interval that ends at end, and keeps the highest lags of its phase.
func (a *Aggregator) addLags(p *results.Point, end time.Duration) {
	if len(a.plan.Watched) > 0 {
		p.Watched = map[string]results.WatchPoint{}
	}

	for _, w := range a.plan.Watched {
		point, highest := a.OffsetsOf(w.Name).TakePoint(a.start.Add(end))
		p.Watched[w.Name] = point
		p.Lag = results.MaxByKey(p.Lag, map[string]int64{w.Name: highest})
	}

	a.lags.maxLags[p.Phase] = results.MaxByKey(a.lags.maxLags[p.Phase], p.Lag)
}

// describeGroups adds the progress of each group to the results of a phase.
func (a *Aggregator) describeGroups(phase int, out *results.Phase) {
	out.Observed = a.plan.ObservesOnly() && !a.timeline.Phases[phase].Drain

	for i, c := range a.plan.Consumers {
		progress := results.GroupProgress{Name: c.Name}
		if tracker := a.lags.ofLedger[i]; tracker != nil {
			tracker.Describe(phase, &progress)
			a.backlogs.phases[phase].describeGroup(i, &progress)
		}
		a.addGroup(phase, progress, out)
	}

	for _, w := range a.plan.Watched {
		a.addGroup(phase, results.GroupProgress{Name: w.Name, Watched: true}, out)
	}
}

// addGroup completes the progress of a group with what the brokers have reported, and adds it to its phase.
func (a *Aggregator) addGroup(phase int, progress results.GroupProgress, out *results.Phase) {
	if highest, isSampled := a.lags.maxLags[out.Name][progress.Name]; isSampled && highest >= 0 {
		progress.MaxLag = &highest
	}
	if tracker := a.OffsetsOf(progress.Name); tracker != nil {
		tracker.Describe(phase, out.Length(), &progress)
	}

	if isMeasured := progress != (results.GroupProgress{Name: progress.Name}); isMeasured {
		out.AddGroup(progress)
	}
}

// describeGroup is describe for the group with an index.
func (p *inheritance) describeGroup(group int, out *results.GroupProgress) {
	if p.groups == nil { // the phase has inherited nothing
		return
	}

	var alone results.Phase
	(&inheritance{groups: p.groups[group : group+1]}).describe(&alone)
	out.Backlog = alone.Backlog
	out.CatchUp = alone.CatchUp
	out.TransitMillis = alone.TransitMillis
}

// Curves returns the arrivals and completions of each group in a phase. Offsets take the place of the
// ledger for a group that is followed through them.
func (a *Aggregator) Curves(phase int) (all []history.GroupCurve) {
	add := func(group string, curve history.GroupCurve) {
		curve.Group = group
		curve.Phase = a.timeline.Phases[phase].Name
		all = append(all, curve)
	}

	for i, c := range a.plan.Consumers {
		if tracker := a.lags.ofLedger[i]; tracker != nil && a.OffsetsOf(c.Name) == nil {
			add(c.Name, tracker.Curve(phase))
		}
	}
	for _, group := range slices.Sorted(maps.Keys(a.lags.ofOffsets)) {
		add(group, a.OffsetsOf(group).Curve(phase))
	}
	return all
}

// TakeSamples returns history.Entry.Curves. The samples of a phase get sparser as it goes on, so that a
// day has about 300.
func (a *Aggregator) TakeSamples() []history.GroupCurve {
	const growth = 32

	phase := a.timeline.PhaseAt(a.now)
	if phase >= len(a.timeline.Phases) || a.now-a.lags.lastTake < (a.now-a.timeline.From(phase))/growth {
		return nil
	}
	a.lags.lastTake = a.now

	curves := slices.DeleteFunc(a.Curves(phase), func(c history.GroupCurve) bool { return len(c.Samples) == 0 })
	for i, c := range curves {
		curves[i].Samples = history.Curve{c.Samples[len(c.Samples)-1]}
		if tracker := a.OffsetsOf(c.Group); tracker != nil {
			var progress results.GroupProgress
			tracker.Describe(phase, a.now-a.timeline.From(phase), &progress)
			curves[i].Offsets = progress.Offsets
		}
	}
	return curves
}
