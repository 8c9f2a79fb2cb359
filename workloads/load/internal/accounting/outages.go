package accounting

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/layout"
	"rmqbench/workloads/load/internal/outage"
)

const (
	// outageStep is how often the detector advances. The detector stays at least outageStep behind the generators,
	// because an observation is recorded a moment after its time was read.
	outageStep = 100 * time.Millisecond
	// maxAckSnapshots bounds how many outages are distinguished when missing messages are attributed.
	maxAckSnapshots = 100
	// maxSteadyProcessing is the longest mean processing time of a steady group.
	maxSteadyProcessing = 100 * time.Millisecond
)

// outageState feeds the detector, and keeps the state that is derived from the detected outages.
type outageState struct {
	detector    outage.Detector
	until       time.Duration // of the latest advance
	finished    bool
	events      []results.LiveEvent // since the last TakeOutageEvents
	acked       map[outageEnd][]ledger.SequenceSet
	disruptedAt time.Time // when an outage last began or ended, or the route changed
}

type outageEnd struct {
	broker string
	millis int64
}

// isSteady reports whether the plan gives a group no reason to go without deliveries while messages are acknowledged.
func isSteady(l *layout.Layout, c *workloads.Consumer) bool {
	holdsBack := func(p workloads.Producer) bool { return p.Topic == c.Topic && layout.HoldsBack(&p) }
	namesGroup := func(e workloads.Event) bool {
		_, resizes := e.Members[c.Name]
		return resizes || e.Pause != nil && e.Pause.Group == c.Name || e.Rewind != nil && e.Rewind.Group == c.Name
	}
	return !l.Plan.ConsumesOnly() && c.Pause.Period == 0 && c.Churn.Period == 0 && c.Fail.Share == 0 &&
		c.Processing.Mean()*max(1, c.Slow.Factor) <= float64(maxSteadyProcessing.Microseconds()) &&
		!slices.ContainsFunc(l.Plan.Producers, holdsBack) &&
		!slices.ContainsFunc(l.Plan.Phases, func(p workloads.Phase) bool { return slices.ContainsFunc(p.Events, namesGroup) })
}

// detectOutages advances the detector, unless a generator is behind.
func (a *Aggregator) detectOutages() {
	o, until := &a.outages, a.now-2*outageStep
	o.detector.Add(a.uncollected.TakeMarks()...)
	if o.finished || until < o.until+outageStep || !a.Ledger.RecordedUntil(a.start.Add(until+outageStep)) {
		return
	}
	o.until, o.detector.MeasuredFrom = until, a.timeline.MeasuredFrom()
	for _, e := range o.detector.Advance(until) {
		o.events, o.disruptedAt = append(o.events, e), a.start.Add(a.now)
		if e.Kind == results.LiveServed && e.Subject == results.Producers && len(o.acked) < maxAckSnapshots {
			o.acked[outageEnd{e.Detail.Broker, e.AtMillis}] = a.Ledger.SnapshotAcked()
		}
	}
}

// AddRouteChange calls outage.Detector.AddRouteChange, and records the change as a disruption.
func (a *Aggregator) AddRouteChange(broker, before, after string, since, at time.Duration) {
	a.outages.detector.AddRouteChange(broker, before, after, since, at)
	a.outages.disruptedAt = a.start.Add(at)
}

// TakeOutageEvents returns the beginnings and ends of outages that were found since the last call.
func (a *Aggregator) TakeOutageEvents() (events []results.LiveEvent) {
	events, a.outages.events = a.outages.events, nil
	return events
}

// FinishOutages returns Run.Outages and Run.OutageTotals. It is called once, after the generators' final reports.
func (a *Aggregator) FinishOutages() ([]results.Outage, map[string]results.OutageTotals) {
	events, all, totals := a.outages.detector.Finish()
	a.outages.events, a.outages.finished = append(a.outages.events, events...), true
	return all, totals
}

// AckedBy returns, by producer, the messages that were acknowledged when the end of an outage was detected. If there is
// no such snapshot, it returns all acknowledged messages.
func (a *Aggregator) AckedBy(o *results.Outage) []ledger.SequenceSet {
	if acked, ok := a.outages.acked[outageEnd{o.Broker, o.EndMillis()}]; ok {
		return acked
	}
	return a.Ledger.SnapshotAcked()
}
