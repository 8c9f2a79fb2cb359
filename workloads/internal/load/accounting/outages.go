package accounting

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/outage"
)

const (
	// outageStep is how often the detector advances. The detector stays at least outageStep behind the generators,
	// because an observation is recorded a moment after its time was read.
	outageStep = 100 * time.Millisecond
	// maxAckSnapshots bounds how many outages are distinguished when missing messages are attributed.
	maxAckSnapshots = 100
	// minUndelivered is the number of undelivered messages from which a silent member is taken to wait. Fewer may be lost.
	minUndelivered = 5
)

// outageState feeds the detector, and keeps the state that is derived from the detected outages.
type outageState struct {
	detector    outage.Detector
	until       time.Duration // of the latest advance
	finished    bool
	groupOf     []int               // by subscriber
	events      []results.LiveEvent // since the last TakeOutageEvents
	acked       map[outageEnd][]ledger.SequenceSet
	disruptedAt time.Time // when an outage last began or ended, or the route changed
	// dueTimesKnown means that the run knows when delayed messages and undecided transactions are due.
	dueTimesKnown bool
}

func newOutageState(cfg Config) outageState {
	l := cfg.Layout
	checkTimeUnknown := l.Plan.Uses(workloads.Transactions) && l.IsUnknown("transactionTimeOut", "transactionCheckInterval")

	return outageState{
		detector:      outage.Detector{InfersFaults: l.InfersFaults()},
		acked:         map[outageEnd][]ledger.SequenceSet{},
		dueTimesKnown: !cfg.Unknown.DelayLevels && !cfg.Unknown.Clock && !checkTimeUnknown,
	}
}

// outageEnd identifies an outage for producers.
type outageEnd struct {
	broker string
	millis int64
}

// addSubscribers tells the detector about the subscribers, in the order of their indices.
func (a *Aggregator) addSubscribers() {
	for g, c := range a.plan.Consumers {
		holdsBack := func(p workloads.Producer) bool { return p.Topic == c.Topic && layout.HoldsBack(&p) }
		subscriber := outage.Subscriber{
			Group:         c.Name,
			ReadsHeldBack: slices.ContainsFunc(a.plan.Producers, holdsBack),
			Members:       a.groups[g].members,
			Producers:     a.cfg.Layout.ProducersByStart(c.Topic),
		}

		for range a.Ledger.Subscribers(g) {
			a.outages.detector.AddSubscriber(subscriber)
			a.outages.groupOf = append(a.outages.groupOf, g)
		}
	}
}

// markGroup adds a mark for each subscriber of a group.
func (a *Aggregator) markGroup(group int, m outage.Mark) {
	for _, subscriber := range a.Ledger.Subscribers(group) {
		m.Subscriber = subscriber
		a.outages.detector.Add(m)
	}
}

// sampleDemand tells the detector which groups were not ready since the last round, and which messages were waiting.
func (a *Aggregator) sampleDemand() {
	detector := &a.outages.detector
	if a.now > a.timeline.StoppedAt() { // the members are being closed
		return
	}

	for g := range a.groups {
		readySince := a.ConsumingSince(g, a.now)
		if a.cfg.IsShared != nil && a.cfg.IsShared(g) { // members outside the run may have received any message
			readySince = a.now
		}
		if readySince > detector.Observed {
			a.markGroup(g, outage.Mark{Kind: outage.Held, First: detector.Observed, At: min(readySince, a.now)})
		}
	}
	detector.Observed = a.now

	a.Ledger.Waits(a.start.Add(a.now), a.outages.dueTimesKnown, func(w ledger.Wait) {
		from := w.From.Sub(a.start)
		to := w.To.Sub(a.start)
		mayBeAbandoned := from < a.groups[a.outages.groupOf[w.Subscriber]].abandonedUntil
		if mayBeAbandoned && !w.Ongoing {
			return
		}

		broker := cmp.Or(w.Broker, results.Unattributed)
		detector.Add(outage.Mark{Kind: outage.Awaited, Broker: broker, Subscriber: w.Subscriber, First: from, At: to})
	})
}

// detectOutages advances the detector, unless a generator is behind.
func (a *Aggregator) detectOutages() {
	a.sampleDemand()

	state := &a.outages
	until := a.now - 2*outageStep
	isDue := !state.finished && until >= state.until+outageStep
	if !isDue || !a.Ledger.RecordedUntil(a.start.Add(until+outageStep)) {
		return
	}

	state.until = until
	state.detector.MeasuredFrom = a.timeline.MeasuredFrom()
	events := state.detector.Advance(until)
	state.events = append(state.events, state.detector.AwaitLastClient(events)...)

	for _, ev := range events {
		state.disruptedAt = a.start.Add(a.now)

		// An outage can have lost only the messages that were acknowledged by its end; see AckedBy.
		endsSendOutage := ev.Kind == results.LiveServed && ev.Subject == results.Producers
		if endsSendOutage && len(state.acked) < maxAckSnapshots {
			state.acked[outageEnd{ev.Detail.Broker, ev.AtMillis}] = a.Ledger.SnapshotAcked()
		}
	}
}

// AddRouteChange calls outage.Detector.AddRouteChange, and records the change as a disruption.
func (a *Aggregator) AddRouteChange(broker, before, after string, since, at time.Duration) {
	a.outages.detector.AddRouteChange(broker, before, after, since, at)
	a.outages.disruptedAt = a.start.Add(at)
}

// AddFault calls outage.Detector.AddFault.
func (a *Aggregator) AddFault(broker string, at time.Duration) {
	a.outages.detector.AddFault(broker, at)
	a.search.faults++
}

// EndFault calls outage.Detector.EndFault.
func (a *Aggregator) EndFault(injectedAt, at time.Duration) {
	a.outages.detector.EndFault(injectedAt, at)
}

// RemoveMember records that the member with a number leaves its group, so that its silence is no outage.
func (a *Aggregator) RemoveMember(group, number int) {
	subscribers := a.Ledger.Subscribers(group)
	if a.cfg.Layout.FollowsClients() && len(subscribers) > 0 {
		a.outages.detector.RemoveMember(outage.ClientID{Subscriber: subscribers[number%len(subscribers)], Number: number}, a.now)
	}
}

// HasOngoingOutage reports whether any client is waiting in an outage.
func (a *Aggregator) HasOngoingOutage() bool { return a.outages.detector.IsOngoing(a.now) }

// measuredClients returns the kinds of clients whose outages the run can see. One-way sends show neither whether a broker
// serves its producers, nor which messages its consumers wait for.
func (a *Aggregator) measuredClients() (clients []string) {
	isAcknowledged := func(topic string) bool {
		return slices.ContainsFunc(a.plan.Producers, func(p workloads.Producer) bool { return p.Topic == topic && !p.OneWay })
	}
	knowsDemand := func(c workloads.Consumer) bool {
		return (a.plan.ConsumesOnly() && !a.cfg.Unknown.Backlog) || isAcknowledged(c.Topic)
	}

	if slices.ContainsFunc(a.plan.Producers, func(p workloads.Producer) bool { return !p.OneWay }) {
		clients = append(clients, results.Producers)
	}
	if slices.ContainsFunc(a.plan.Consumers, knowsDemand) {
		clients = append(clients, results.Consumers)
	}
	return clients
}

// TakeOutageEvents returns the beginnings and ends of outages that were found since the last call.
func (a *Aggregator) TakeOutageEvents() (events []results.LiveEvent) {
	events = a.outages.events
	a.outages.events = nil
	return events
}

// FinishOutages returns Run.Outages and Run.OutageTotals. It is called once, after the generators' final reports.
func (a *Aggregator) FinishOutages() ([]results.Outage, map[string]results.OutageTotals) {
	events, all, totals := a.outages.detector.Finish(a.measuredClients()...)
	a.outages.events = append(a.outages.events, a.outages.detector.AwaitLastClient(events)...)
	a.outages.finished = true
	return all, totals
}

// OutageRanges returns the outages of the individual clients after each fault. It must follow FinishOutages.
func (a *Aggregator) OutageRanges() []outage.Range {
	_, pending := a.Ledger.Progress()
	measured := a.measuredClients()

	ranges := a.outages.detector.Ranges(pending.Deliveries >= minUndelivered)
	return slices.DeleteFunc(ranges, func(r outage.Range) bool { return !slices.Contains(measured, r.Longest.Clients) })
}

// Disruptions calls outage.Detector.Disruptions.
func (a *Aggregator) Disruptions() []results.Disruption { return a.outages.detector.Disruptions() }

// AckedBy returns, by producer, the messages that were acknowledged when the end of an outage was detected. If there is
// no such snapshot, it returns all acknowledged messages.
func (a *Aggregator) AckedBy(o *results.Outage) []ledger.SequenceSet {
	if acked, ok := a.outages.acked[outageEnd{o.Broker, o.EndMillis()}]; ok {
		return acked
	}
	return a.Ledger.SnapshotAcked()
}
