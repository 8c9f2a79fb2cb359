package outage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rmqbench/results"
)

// A broker's outage ends when the first client is served again. Clients that poll their routes follow one by one, so the
// outage of each fault is also measured for each client. This file has what producers and members share; clientproducers.go
// and clientmembers.go have their rules. The memory is a constant for each client and fault.

const (
	// RecoveryQuietPeriod is how long after the end of a fault an outage may still begin that is due to the fault.
	RecoveryQuietPeriod = 5 * time.Second
	// InFlight is how long before a fault its outage may begin, because requests were in flight.
	InFlight = 200 * time.Millisecond
)

// Range has the outages that one fault has caused for the individual producers, or for the individual members.
type Range struct {
	results.OutageRange
	FaultMillis int64          // when the fault was injected, or when the disruption began
	Longest     results.Outage // of one client; it is open if any is, and names no broker
	// ServedAgain says, by producer, when the failures ended that a stale route can explain. It is nil for members.
	ServedAgain map[int]time.Duration
}

// clientOutage is the outage of one client. The zero value says that the client had none.
type clientOutage struct {
	span
	resumed, resolution time.Duration
	open                bool
	isTotal             bool // no send of the producer was acknowledged in it
}

func (o clientOutage) isWorse(other clientOutage) bool {
	if o.open != other.open {
		return o.open
	}
	return o.length() > other.length()
}

// faultEffects is what is known of the clients around one fault.
type faultEffects struct {
	at        time.Duration
	onset     span          // in which the fault's outages begin; to is never while the fault lasts
	usualWait time.Duration // for an acknowledgement, before the fault
	inferred  *disruption   // nil if the fault was injected

	producers map[int]clientOutage      // those that sent during the fault, with the worst of their retired outages
	members   map[ClientID][]ClientMark // those that got messages before the fault, with their longest silences
	excluded  map[int]bool              // producers that were already not being served

	servedAgain map[int]time.Duration // as in Range
}

// clientTracker follows the individual clients.
type clientTracker struct {
	pending []ClientMark
	now     time.Duration // up to which marks have been replayed
	faults  []*faultEffects
	stalls  readiness

	failures     map[int][]failureSeries    // by producer: the latest series, in order
	memberServed map[ClientID]time.Duration // when each member was last served
	hasLeft      map[ClientID]bool
	heldEnds     []*heldEnd
}

// AddClientMarks queues marks for Advance.
func (d *Detector) AddClientMarks(marks ...ClientMark) {
	d.clients.pending = append(d.clients.pending, marks...)
}

// EndFault records that the fault which was injected at one time is over at another.
func (d *Detector) EndFault(injectedAt, at time.Duration) {
	for _, f := range d.clients.faults {
		if f.at == injectedAt && f.onset.to == never {
			f.onset.to = at + RecoveryQuietPeriod
			return
		}
	}
}

// watchClients begins to collect the effects of a fault.
func (d *Detector) watchClients(at time.Duration) *faultEffects {
	f := &faultEffects{at: at, producers: map[int]clientOutage{}, members: map[ClientID][]ClientMark{}, excluded: map[int]bool{}}
	f.servedAgain = map[int]time.Duration{}
	for _, svc := range d.sends {
		if svc.served > 0 {
			f.usualWait = max(f.usualWait, median(svc.waits, svc.served))
		}
	}
	f.onset = span{at - InFlight - f.usualWait, never}

	for id, servedAt := range d.clients.memberServed {
		f.admitMember(id, servedAt)
	}

	// Faults that are injected at nearly the same time may be reported in any order.
	d.clients.faults = append(d.clients.faults, f)
	slices.SortStableFunc(d.clients.faults, func(a, b *faultEffects) int { return cmp.Compare(a.at, b.at) })
	return f
}

// replayUntil applies the marks that were complete by until. The stalls up to then must have been recorded.
func (t *clientTracker) replayUntil(until time.Duration) {
	if t.failures == nil {
		t.failures = map[int][]failureSeries{}
		t.memberServed = map[ClientID]time.Duration{}
	}
	t.now = max(t.now, until)

	// Each client's marks must stay in order, because a later mark may close an earlier one.
	early := map[ClientID]bool{}
	rest := t.pending[:0]
	for _, m := range t.pending {
		switch {
		case early[m.Client] || m.completedAt() > until:
			early[m.Client] = true
			rest = append(rest, m)
		case m.Client.Subscriber == noSubscriber:
			t.applyProducerMark(m)
		default:
			t.applyMemberMark(m)
		}
	}
	t.pending = rest
}

// faultsDuring returns the faults whose onsets overlap or touch a span, the latest first.
func (t *clientTracker) faultsDuring(s span) (found []*faultEffects) {
	for _, f := range slices.Backward(t.faults) {
		if f.onset.from <= s.to && s.from <= f.onset.to {
			found = append(found, f)
		}
	}
	return found
}

// causesOf returns the last fault that may have begun an outage. Faults that were injected together with it are returned as
// well, because a client cannot tell their effects apart.
func (t *clientTracker) causesOf(outage span) []*faultEffects {
	causes := t.faultsDuring(span{outage.from, outage.from})
	causes = slices.DeleteFunc(causes, func(f *faultEffects) bool { return f.at > outage.to })
	if len(causes) == 0 {
		return nil
	}

	last := causes[0].at
	return slices.DeleteFunc(causes, func(f *faultEffects) bool { return last-f.at > handoffTime })
}

// Ranges returns the ranges of all faults. It must follow Finish. hasUndelivered says that acknowledged messages had not
// been received when the run ended.
func (d *Detector) Ranges(hasUndelivered bool) (all []Range) {
	for _, f := range d.clients.faults {
		all = append(all, d.rangesOf(f, hasUndelivered)...)
	}
	return all
}

// rangesOf returns a range for the producers and one for the members, each provided that such clients were in use.
func (d *Detector) rangesOf(f *faultEffects, hasUndelivered bool) (all []Range) {
	producers := d.producerOutages(f)
	if len(producers) > 0 {
		r := newRange(f, results.Producers, slices.Collect(maps.Values(producers)))
		r.ServedAgain = f.servedAgain
		all = append(all, r)
	}

	if members := d.memberOutages(f, producers, hasUndelivered); len(members) > 0 {
		all = append(all, newRange(f, results.Consumers, members))
	}
	return all
}

// newRange sums up the outages of at least one client.
func newRange(f *faultEffects, clients string, outages []clientOutage) Range {
	slices.SortFunc(outages, func(a, b clientOutage) int {
		return cmp.Or(cmp.Compare(a.length(), b.length()), cmp.Compare(a.to, b.to), cmp.Compare(a.resumed, b.resumed),
			cmp.Compare(a.resolution, b.resolution))
	})
	longest := outages[len(outages)-1]

	// An open outage ranks above all others, however short its known part is.
	ended := slices.DeleteFunc(slices.Clone(outages), func(o clientOutage) bool { return o.open })
	millisAt := func(rank int) int64 {
		if rank < len(ended) {
			return ended[rank].length().Milliseconds()
		}
		return outages[rank].length().Milliseconds()
	}

	r := Range{FaultMillis: f.at.Milliseconds()}
	r.OutageRange = results.OutageRange{
		Clients:      len(outages),
		Open:         len(outages) - len(ended),
		MinMillis:    millisAt(0),
		MedianMillis: millisAt(len(outages) / 2),
		MaxMillis:    longest.length().Milliseconds(),
	}
	r.Longest = results.Outage{
		Clients:          clients,
		AtMillis:         longest.from.Milliseconds(),
		Millis:           r.MaxMillis,
		ResolutionMillis: longest.resolution.Milliseconds(),
		ResumedMillis:    longest.resumed.Milliseconds(),
		Open:             r.Open > 0,
	}
	return r
}

// awaitsClients reports whether some of results.Producers or results.Consumers are still in the outage of a fault. Members
// wait for the producers too.
func (d *Detector) awaitsClients(f *faultEffects, clients string) bool {
	return d.clients.awaitsProducers(f) || (clients == results.Consumers && d.awaitsMembers(f))
}

// awaitsAnyClient is awaitsClients for all clients and the last fault.
func (d *Detector) awaitsAnyClient() bool {
	faults := d.clients.faults
	return len(faults) > 0 && d.awaitsClients(faults[len(faults)-1], results.Consumers)
}

// heldEnd is the end of a broker's outage, which is not announced before the last client has recovered from its fault.
type heldEnd struct {
	outage results.Outage
	fault  *faultEffects
	// later has the events of the same broker and clients since. While few clients are served, the broker may seem to fail
	// again and again, which is a part of the same outage.
	later []results.LiveEvent
}

// AwaitLastClient takes the events of Advance or Finish, and returns those that are due. The end of a fault's outage is held
// back until the last client is served again, and then has that client's duration.
func (d *Detector) AwaitLastClient(events []results.LiveEvent) (due []results.LiveEvent) {
	t := &d.clients
	for _, ev := range events {
		if !t.holdBack(ev) {
			due = append(due, ev)
		}
	}

	t.heldEnds = slices.DeleteFunc(t.heldEnds, func(held *heldEnd) bool {
		isDue := t.now == never || !d.awaitsClients(held.fault, held.outage.Clients)
		if isDue {
			due = append(due, d.releaseEnd(held)...)
		}
		return isDue
	})
	return due
}

// holdBack keeps an event if it ends the outage of a fault, or follows such an end, and reports whether it did.
func (t *clientTracker) holdBack(ev results.LiveEvent) bool {
	o := *ev.Detail
	var cause *faultEffects
	if causes := t.causesOf(span{fromMillis(o.AtMillis), fromMillis(o.EndMillis())}); len(causes) > 0 {
		cause = causes[0]
	}

	for _, held := range t.heldEnds {
		isOfNewFault := cause != nil && cause != held.fault
		if held.outage.Clients == o.Clients && held.outage.Broker == o.Broker && !isOfNewFault {
			held.later = append(held.later, ev)
			return true
		}
	}

	if ev.Kind != results.LiveServed || cause == nil {
		return false
	}
	t.heldEnds = append(t.heldEnds, &heldEnd{outage: o, fault: cause})
	return true
}

// releaseEnd returns the event that ends an outage, unless a client was not served again, and those of later outages.
func (d *Detector) releaseEnd(held *heldEnd) (events []results.LiveEvent) {
	o := held.outage
	for _, r := range d.rangesOf(held.fault, false) {
		o.ProlongTo(r.Longest)
	}
	if o.Open == held.outage.Open {
		events = append(events, o.EndEvent())
	}

	// Every outage looks unrecovered when it begins, so only its end shows whether it was a part of this one.
	var partsEndMillis int64
	for _, ev := range held.later {
		if ev.Kind == results.LiveServed && o.Contains(*ev.Detail) {
			partsEndMillis = max(partsEndMillis, ev.AtMillis)
		}
	}

	isPart := func(ev results.LiveEvent) bool { return ev.AtMillis < partsEndMillis || o.Contains(*ev.Detail) }
	return append(events, slices.DeleteFunc(held.later, isPart)...)
}

func fromMillis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
