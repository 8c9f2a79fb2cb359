package outage

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmqbench/results"
)

const (
	evidenceHorizon = time.Minute // how long after a silence the sends that waited during the silence may still end
	handoffTime     = time.Second // how long clients may take to notice a change of the route
)

// Detector turns marks into outages. Its memory does not grow with the length of a run. The zero value is ready for use.
type Detector struct {
	// MeasuredFrom is the end of the warm-up. Outages that end by then are not in the totals.
	MeasuredFrom time.Duration

	pending           []Mark
	sends, deliveries []*service // by broker, of which the first is results.Unattributed
	unrouted          []string   // brokers
	// lastAck is the latest tick in which a send was acknowledged, and lastSend the latest tick in which a send ended.
	lastAck, lastSend time.Duration
	hasAck            bool

	outages []results.Outage // the outages that are final
	totals  map[string]results.OutageTotals
}

// Add queues marks for Advance.
func (d *Detector) Add(marks ...Mark) {
	for _, m := range marks {
		m.At, m.First, m.Last = m.At/Tick*Tick, m.First/Tick*Tick, m.Last/Tick*Tick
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
		d.Add(Mark{Kind: lostMaster, Broker: broker, First: since, At: at + handoffTime})
	}
}

// Advance replays the ticks that have ended by until. All marks up to until must have been added. Advance returns an
// event for each beginning or end of an outage that it detects.
func (d *Detector) Advance(until time.Duration) (events []results.LiveEvent) {
	if d.totals == nil {
		d.totals = map[string]results.OutageTotals{}
		d.addBroker(results.Unattributed, 0)
	}
	d.replay(until)
	sendOutages := map[*service][]sendOutage{}
	for _, v := range slices.Concat(d.sends, d.deliveries) {
		if !v.isInUse() {
			continue
		}
		v.setLimit()
		v.current().demand.to = d.lastSend
		isFinal := func(s silence) bool { return until == never || s.to+evidenceHorizon < until }
		sends := sendOutages[d.senderOf(v.broker)]
		for i := range v.silences {
			s := &v.silences[i]
			if v.clients == results.Producers && !s.isSendOutage() ||
				v.clients == results.Consumers && !s.isDeliveryOutage(sends) {
				continue
			}
			e, open := s.extent()
			sendOutages[v] = append(sendOutages[v], sendOutage{e, s.lastTried})
			o := results.Outage{
				Clients: v.clients, Broker: v.broker, AtMillis: e.from.Milliseconds(), Millis: e.length().Milliseconds(),
				ResolutionMillis: s.resolution().Milliseconds(), Open: open, Unrecovered: s.to == never,
			}
			switch {
			case s.to != never && s.reported < ended:
				events, s.reported = append(events, o.EndEvent()), ended
			case s.reported < begun:
				events, s.reported = append(events, o.BeginEvent()), begun
			}
			if isFinal(*s) {
				d.keep(o)
			}
		}
		if until != never {
			v.silences = slices.DeleteFunc(v.silences, isFinal)
		}
	}
	return events
}

// Finish replays the remaining marks, and returns the last events, Run.Outages and Run.OutageTotals. Finish must be the
// last call.
func (d *Detector) Finish() ([]results.LiveEvent, []results.Outage, map[string]results.OutageTotals) {
	events := d.Advance(never)
	for _, v := range slices.Concat(d.sends, d.deliveries) {
		if v.served == 0 && v.current().reported == 0 {
			continue
		}
		t := d.totals[v.clients]
		t.LimitMillis = max(t.LimitMillis, v.current().limit.Milliseconds())
		d.totals[v.clients] = t
	}
	slices.SortFunc(d.outages, func(a, b results.Outage) int {
		return cmp.Or(cmp.Compare(a.AtMillis, b.AtMillis), strings.Compare(b.Clients, a.Clients), strings.Compare(a.Broker, b.Broker))
	})
	return events, d.outages, d.totals
}

func (d *Detector) keep(o results.Outage) {
	if o.EndMillis() > d.MeasuredFrom.Milliseconds() {
		d.totals[o.Clients] = d.totals[o.Clients].Plus(results.OutageTotals{Count: 1, MaxMillis: o.Millis, TotalMillis: o.Millis, Open: o.Open})
	}
	if d.outages = append(d.outages, o); len(d.outages) > results.MaxOutages {
		slices.SortStableFunc(d.outages, func(a, b results.Outage) int { return cmp.Compare(b.Millis, a.Millis) })
		d.outages = d.outages[:results.MaxOutages]
	}
}

func (d *Detector) replay(until time.Duration) {
	rest := Merge(d.pending)
	for _, m := range slices.Backward(rest) {
		if m.Kind == Stalled && m.At+Tick > until { // the results that the stall delayed may precede the stall's mark
			until = min(until, m.First)
		}
	}
	for len(rest) > 0 && rest[0].At+Tick <= until {
		tick, lastSend := rest[0].At, d.lastSend
		for ; len(rest) > 0 && rest[0].At == tick; rest = rest[1:] {
			d.apply(rest[0], lastSend)
		}
		if d.hasAck && d.lastAck == tick {
			d.noteAcks(tick)
		}
	}
	d.pending = append(d.pending[:0], rest...)
}

// apply replays a mark. lastSend is the last earlier tick in which a send ended.
func (d *Detector) apply(m Mark, lastSend time.Duration) {
	switch m.Kind {
	case Acked:
		d.addBroker(m.Broker, m.At)
		find(d.sends, m.Broker).serve(m, lastSend)
		d.hasAck = true
		d.lastAck, d.lastSend = max(d.lastAck, m.At), max(d.lastSend, m.At)
	case Delivered:
		d.addBroker(m.Broker, m.At)
		find(d.deliveries, m.Broker).serve(m, lastSend)
	case Failed, Unreachable:
		d.lastSend = max(d.lastSend, m.At)
		d.addBroker(m.Broker, m.At)
		for _, v := range d.sends {
			if m.Broker == results.Unattributed && v.served == 0 && d.hasAck { // the load may not use that broker yet
				continue
			}
			if s := v.current(); (v.broker == m.Broker || m.Broker == results.Unattributed) && m.At >= s.from {
				v.addWait(m)
				s.hasFailure = true
				if m.Kind == Unreachable && m.Last >= s.from && (v.broker == m.Broker || d.lastAck == s.from) {
					s.unreachable.add(m.At)
				}
			}
		}
	case Late:
		for _, v := range d.deliveries {
			v.addLateCall(m)
		}
	case Stalled:
		for _, v := range slices.Concat(d.sends, d.deliveries) {
			v.addStall(span{m.First, m.At})
		}
	case leftRoute:
		d.unrouted = append(d.unrouted, m.Broker)
	case joinedRoute:
		d.unrouted = slices.DeleteFunc(d.unrouted, func(b string) bool { return b == m.Broker })
	case lostMaster:
		d.senderOf(m.Broker).markHandoff(span{m.First, m.At})
	}
}

// noteAcks passes a tick with acknowledgements to the services that were silent during that tick.
func (d *Detector) noteAcks(tick time.Duration) {
	for _, broker := range d.unrouted {
		if v := find(d.sends, broker); v != nil && v.served > 0 && v.current().from < tick {
			v.addWait(Mark{Kind: Failed, At: tick, First: tick, Last: tick})
		}
	}
	for _, v := range d.deliveries {
		if s := v.current(); s.from < tick && d.senderOf(v.broker).current().from == tick {
			s.acked.add(tick)
		}
	}
}

// senderOf returns the service that has the sends to a broker.
func (d *Detector) senderOf(broker string) *service {
	if v := find(d.sends, broker); v != nil && (v.served > 0 || d.sends[0].served == 0) {
		return v
	}
	return d.sends[0]
}

func find(all []*service, broker string) *service {
	if i := slices.IndexFunc(all, func(v *service) bool { return v.broker == broker }); i >= 0 {
		return all[i]
	}
	return nil
}

// addBroker adds the services of a broker if the broker is new. at is the time of the first mark that names the broker.
func (d *Detector) addBroker(broker string, at time.Duration) {
	if find(d.sends, broker) != nil {
		return
	}
	add := func(all []*service, clients string) []*service {
		first := newSilence(at)
		if len(all) > 0 && all[0].served == 0 { // the marks so far that named no broker apply to this broker
			first = *all[0].current()
		}
		return append(all, &service{clients: clients, broker: broker, silences: []silence{first}})
	}
	d.sends, d.deliveries = add(d.sends, results.Producers), add(d.deliveries, results.Consumers)
}
