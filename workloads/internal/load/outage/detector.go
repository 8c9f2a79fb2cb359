package outage

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
)

const (
	evidenceHorizon = time.Minute     // how long after a silence the sends that waited during the silence may still end
	handoffTime     = time.Second     // how long clients may take to notice a change of the route
	maxRequestGap   = 5 * time.Second // between two results under load, because a send that hangs ends after some seconds
)

// Detector turns marks into outages. Its memory does not grow with the length of a run. The zero value is ready for use.
type Detector struct {
	// MeasuredFrom is the end of the warm-up. Outages that end by then are not in the totals.
	MeasuredFrom time.Duration
	// Observed is the time up to which marks of the kind Awaited have been added.
	Observed time.Duration
	// InfersFaults makes the detector derive faults from the outages; see Disruptions. AddFault must not be called then.
	InfersFaults bool

	pending      []Mark
	subscribers  []*subscriber
	sends        []*service    // by broker, of which the first is results.Unattributed
	ongoingUntil time.Duration // the latest time at which clients waited in an outage that has not ended
	unrouted     []string      // brokers
	// lastAck is the latest tick in which a send was acknowledged, and lastSend the latest tick in which a send ended.
	lastAck, lastSend time.Duration
	hasAck            bool
	lastCall          time.Duration // of the sends that have ended

	clients clientTracker

	outages []results.Outage // the outages that are final
	totals  map[string]results.OutageTotals
}

// AddSubscriber adds the subscriber with the next index. All subscribers must be added before the first mark.
func (d *Detector) AddSubscriber(s Subscriber) {
	d.subscribers = append(d.subscribers, &subscriber{Subscriber: s})
}

// AddFault records that a fault was injected into a broker or, with "", into an unknown part of the target.
func (d *Detector) AddFault(broker string, at time.Duration) {
	d.Add(Mark{Kind: disrupted, Broker: broker, First: at, At: at + handoffTime})
	d.watchClients(at)
}

// Add queues marks for Advance.
func (d *Detector) Add(marks ...Mark) {
	for _, m := range marks {
		m.At = m.At / Tick * Tick
		m.First = m.First / Tick * Tick
		m.Last = m.Last / Tick * Tick
		d.pending = append(d.pending, m)
	}
}

// AddRouteChange records that the master of a broker changed between two polls. An empty address means no master.
func (d *Detector) AddRouteChange(broker, before, after string, since, at time.Duration) {
	kind := joinedRoute
	if after == "" {
		kind = leftRoute
	}
	d.Add(Mark{Kind: kind, Broker: broker, At: at})
	if before != "" {
		d.Add(Mark{Kind: disrupted, Broker: broker, First: since, At: at + handoffTime})
	}
}

// Advance replays the ticks that have ended by until. All marks up to until must have been added. Advance returns an
// event for each beginning or end of an outage that it detects.
func (d *Detector) Advance(until time.Duration) (events []results.LiveEvent) {
	if d.totals == nil {
		d.totals = map[string]results.OutageTotals{}
		d.addBroker(results.Unattributed, 0)
	}
	replayed := d.replayUntil(until)

	d.ongoingUntil = -never
	sendOutages := map[string][]sendOutage{}
	for _, svc := range d.sends {
		if svc.isInUse() {
			events, sendOutages[svc.broker] = d.advanceProducers(events, svc, until)
		}
	}
	events = append(events, d.advanceConsumers(until, sendOutages)...)

	if d.InfersFaults {
		d.inferFaults(events)
	}
	d.clients.replayUntil(replayed)
	return events
}

// isFinal reports whether no more evidence can arrive for a silence with this end.
func isFinal(end, until time.Duration) bool { return until == never || end+evidenceHorizon < until }

// advanceProducers is the part of Advance for the sends to one broker. It appends to events.
func (d *Detector) advanceProducers(
	events []results.LiveEvent, svc *service, until time.Duration,
) (_ []results.LiveEvent, found []sendOutage) {
	svc.setLimit()
	svc.current().demand.to = d.lastSend
	for i := range svc.silences {
		s := &svc.silences[i]
		if !s.isSendOutage() {
			continue
		}

		extent, open := s.extent()
		o := results.Outage{
			Clients:          results.Producers,
			Broker:           svc.broker,
			AtMillis:         extent.from.Milliseconds(),
			Millis:           extent.length().Milliseconds(),
			ResolutionMillis: s.resolution().Milliseconds(),
			Open:             open,
			Unrecovered:      s.to == never,
		}
		if !open {
			o.ResumedMillis = max(extent.from, s.resumed).Milliseconds()
		}

		events = d.appendEvent(events, o, &s.reported, s.to != never)
		if isFinal(s.to, until) {
			d.keepOutage(o)
		}

		found = append(found, sendOutage{
			span:        extent,
			lastTried:   s.lastTried,
			open:        open,
			unrecovered: o.Unrecovered,
			isFinal:     isFinal(s.to, until),
		})
	}

	if until != never { // Finish still needs the current silence
		svc.silences = slices.DeleteFunc(svc.silences, func(s silence) bool { return isFinal(s.to, until) })
	}
	return events, found
}

// appendEvent appends the beginning or the end of an outage to events, unless it has been reported.
func (d *Detector) appendEvent(
	events []results.LiveEvent, o results.Outage, reported *progress, hasEnded bool,
) []results.LiveEvent {
	if !hasEnded {
		d.ongoingUntil = max(d.ongoingUntil, time.Duration(o.EndMillis())*time.Millisecond)
	}

	switch {
	case hasEnded && *reported < ended:
		events = append(events, o.EndEvent())
		*reported = ended
	case *reported < begun:
		events = append(events, o.BeginEvent())
		*reported = begun
	}
	return events
}

// IsOngoing reports whether the last call of Advance found an outage in which clients still waited shortly before now, or
// a single client that has not recovered from a fault.
func (d *Detector) IsOngoing(now time.Duration) bool {
	return d.totals != nil && (now-d.ongoingUntil <= maxRequestGap || d.awaitsAnyClient())
}

// Finish replays the remaining marks, and returns the last events, Run.Outages and Run.OutageTotals. The totals have an
// entry for each kind of clients in measured, and for each kind that had an outage. Finish must be the last call.
func (d *Detector) Finish(measured ...string) ([]results.LiveEvent, []results.Outage, map[string]results.OutageTotals) {
	events := d.Advance(never)
	limits := map[string]time.Duration{results.Producers: minLimit, results.Consumers: minLimit}
	for _, svc := range d.sends {
		if svc.isInUse() {
			limits[results.Producers] = max(limits[results.Producers], svc.current().limit)
		}
	}
	if slices.ContainsFunc(d.subscribers, func(s *subscriber) bool { return s.ReadsHeldBack }) {
		limits[results.Consumers] = firstLimit
	}

	for clients, limit := range limits {
		if t, hadOutage := d.totals[clients]; hadOutage || slices.Contains(measured, clients) {
			t.LimitMillis = limit.Milliseconds()
			d.totals[clients] = t
		}
	}

	slices.SortFunc(d.outages, func(a, b results.Outage) int {
		return cmp.Or(cmp.Compare(a.AtMillis, b.AtMillis), strings.Compare(b.Clients, a.Clients), strings.Compare(a.Broker, b.Broker))
	})
	return events, d.outages, d.totals
}

// keepOutage adds a final outage to the results. If there are too many, the longest are kept.
func (d *Detector) keepOutage(o results.Outage) {
	if o.EndMillis() > d.MeasuredFrom.Milliseconds() {
		d.totals[o.Clients] = d.totals[o.Clients].Plus(results.OutageTotals{
			Count:       1,
			MaxMillis:   o.Millis,
			TotalMillis: o.Millis,
			Open:        o.Open,
		})
	}

	d.outages = append(d.outages, o)
	if len(d.outages) > results.MaxOutages {
		slices.SortStableFunc(d.outages, func(a, b results.Outage) int { return cmp.Compare(b.Millis, a.Millis) })
		d.outages = d.outages[:results.MaxOutages]
	}
}

// replayUntil applies the pending marks of the ticks that have ended by until. It stops earlier at a stall that has not
// ended by then, and returns how far it has come.
func (d *Detector) replayUntil(until time.Duration) time.Duration {
	rest := Merge(d.pending)
	for _, m := range slices.Backward(rest) {
		if m.Kind == Stalled && m.At+Tick > until { // the results that the stall delayed may precede the stall's mark
			until = min(until, m.First)
		}
	}

	for len(rest) > 0 && rest[0].At+Tick <= until {
		tick := rest[0].At
		lastSend := d.lastSend
		for ; len(rest) > 0 && rest[0].At == tick; rest = rest[1:] {
			d.applyMark(rest[0], lastSend)
		}
		if d.hasAck && d.lastAck == tick {
			d.noteAcks(tick)
		}
	}

	d.pending = append(d.pending[:0], rest...)
	return until
}

// applyMark replays a mark. lastSend is the last earlier tick in which a send ended.
func (d *Detector) applyMark(m Mark, lastSend time.Duration) {
	switch m.Kind {
	case Acked:
		d.addBroker(m.Broker, m.At)
		findService(d.sends, m.Broker).recordServed(m, lastSend)
		d.hasAck = true
		d.lastCall = max(d.lastCall, m.Last)
		d.lastAck = max(d.lastAck, m.At)
		d.lastSend = max(d.lastSend, m.At)
	case Delivered, Awaited, Held, Rebalanced, Rewound:
		if m.Subscriber < len(d.subscribers) {
			d.subscribers[m.Subscriber].applyMark(m)
		}
	case Failed, Unreachable:
		d.applyFailure(m)
	case Stalled:
		d.applyStall(span{m.First, m.At})
	case leftRoute:
		d.unrouted = append(d.unrouted, m.Broker)
	case joinedRoute:
		d.unrouted = slices.DeleteFunc(d.unrouted, func(b string) bool { return b == m.Broker })
	case disrupted:
		for _, svc := range d.sends {
			if m.Broker == "" || svc == d.senderOf(m.Broker) {
				svc.markHandoff(span{m.First, m.At})
			}
		}
	}
}

// applyFailure replays a mark of failed sends. A failure that names no broker counts for every broker.
func (d *Detector) applyFailure(m Mark) {
	d.lastSend = max(d.lastSend, m.At)
	d.lastCall = max(d.lastCall, m.Last)
	d.addBroker(m.Broker, m.At)

	isUnnamed := m.Broker == results.Unattributed
	for _, svc := range d.sends {
		current := svc.current()
		isOwn := svc.broker == m.Broker
		applies := isOwn
		if isUnnamed {
			mayBeUnused := svc.served == 0 && d.hasAck // the load uses other brokers, and may not use this one yet
			applies = !mayBeUnused
		}
		if !applies || m.At < current.from {
			continue
		}

		svc.addWait(m)
		current.hasFailure = true

		// For rule 3, a failure that names no broker counts only while no other broker is served.
		isOvertaken := m.Last < current.from
		if m.Kind == Unreachable && !isOvertaken && (isOwn || d.lastAck == current.from) {
			current.unreachable.add(m.At)
		}
	}
}

// applyStall replays a stall of a generator, in which no client can have waited for a broker.
func (d *Detector) applyStall(stall span) {
	for _, svc := range d.sends {
		svc.addStall(stall)
	}
	for _, s := range d.subscribers {
		s.recordHeld(stall)
	}
	d.clients.stalls.recordHeld(stall)
}

// noteAcks records a tick with acknowledgements as diverted, for each silent broker that the route lacks. Clients do not
// try such a broker, so it has no failures of its own.
func (d *Detector) noteAcks(tick time.Duration) {
	for _, broker := range d.unrouted {
		if svc := findService(d.sends, broker); svc != nil && svc.served > 0 && svc.current().from < tick {
			svc.addWait(Mark{Kind: Failed, At: tick, First: tick, Last: tick})
		}
	}
}

// senderOf returns the service that has the sends to a broker. That is the unattributed one if no result names the broker.
func (d *Detector) senderOf(broker string) *service {
	if svc := findService(d.sends, broker); svc != nil && (svc.served > 0 || d.sends[0].served == 0) {
		return svc
	}
	return d.sends[0]
}

func findService(all []*service, broker string) *service {
	if i := slices.IndexFunc(all, func(svc *service) bool { return svc.broker == broker }); i >= 0 {
		return all[i]
	}
	return nil
}

// addBroker adds the service of a broker if the broker is new. at is the time of the first mark that names the broker.
func (d *Detector) addBroker(broker string, at time.Duration) {
	if findService(d.sends, broker) != nil {
		return
	}

	first := newSilence(at)
	if len(d.sends) > 0 && d.sends[0].served == 0 { // the marks so far that named no broker apply to this broker
		first = *d.sends[0].current()
	}
	d.sends = append(d.sends, &service{broker: broker, silences: []silence{first}})
}
