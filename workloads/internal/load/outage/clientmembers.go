package outage

import (
	"cmp"
	"slices"
	"time"
)

const (
	// activeBefore is how long before a fault a member must have got a message. Other members may have no queues.
	activeBefore = 10 * time.Second
	// maxSilences bounds the silences that are kept for each member and fault.
	maxSilences = 4
)

// admitMember includes a member in the range of a fault, if it was served at a time shortly before the fault.
func (f *faultEffects) admitMember(id ClientID, servedAt time.Duration) {
	if _, isKnown := f.members[id]; !isKnown && servedAt >= f.at-activeBefore {
		f.members[id] = nil
	}
}

// RemoveMember records that a member has left its group. It no longer counts for a fault that may still affect it.
func (d *Detector) RemoveMember(id ClientID, at time.Duration) {
	t := &d.clients
	for _, f := range t.faultsDuring(span{t.memberServed[id], at}) {
		delete(f.members, id)
	}

	delete(t.memberServed, id)
	if t.hasLeft == nil {
		t.hasLeft = map[ClientID]bool{}
	}
	t.hasLeft[id] = true
}

// applyMemberMark replays a mark of a member.
func (t *clientTracker) applyMemberMark(m ClientMark) {
	if t.hasLeft[m.Client] {
		return
	}
	t.memberServed[m.Client] = max(t.memberServed[m.Client], m.To)

	if m.Kind == ClientServed {
		// The mark may have been pending when the fault was added.
		if n := len(t.faults); n > 0 && m.To <= t.faults[n-1].at {
			t.faults[n-1].admitMember(m.Client, m.To)
		}
		return
	}

	for _, f := range t.faultsDuring(span{m.From, m.To}) {
		silences, isMember := f.members[m.Client]
		if !isMember {
			continue
		}

		silences = append(silences, m)
		slices.SortStableFunc(silences, func(a, b ClientMark) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
		f.members[m.Client] = silences[:min(len(silences), maxSilences)]
	}
}

// refusal is the time in which a fault kept the producers of a topic from sending.
type refusal struct {
	some, all span // in which some producer, and in which no producer was served
	isOpen    bool // some has no known end
}

func newRefusal(producers []int, outages map[int]clientOutage) refusal {
	r := refusal{some: span{from: never}}
	firstServed := never
	var sending, unserved int

	for _, producer := range producers {
		o, hasSent := outages[producer]
		if hasSent {
			sending++
		}
		if o.length() == 0 {
			continue
		}

		r.some = r.some.join(o.span)
		r.isOpen = r.isOpen || o.open
		if o.isTotal {
			unserved++
			firstServed = min(firstServed, o.to)
		}
	}

	// At a low rate, some producers happen to send nothing while the target is down.
	if 2*unserved > sending {
		r.all = span{r.some.from, firstServed}
	}
	return r
}

// memberView is what decides which silences of a member are outages of a fault.
type memberView struct {
	fault      *faultEffects
	subscriber *subscriber
	refusal    refusal
	partner    clientOutage // of the producer that has started at about the same time as the member
}

// memberOutages returns the worst outage of each member that was consuming when a fault was injected.
func (d *Detector) memberOutages(f *faultEffects, producers map[int]clientOutage, hasUndelivered bool) (all []clientOutage) {
	refusals := map[string]refusal{} // by group, because a broadcast group has a subscriber for each member
	for id, silences := range f.members {
		s := d.subscribers[id.Subscriber]
		if s.readyTime(span{f.at, min(f.onset.to, d.Observed)}) == 0 {
			continue
		}

		if _, isKnown := refusals[s.Group]; !isKnown {
			refusals[s.Group] = newRefusal(s.Producers, producers)
		}
		view := memberView{fault: f, subscriber: s, refusal: refusals[s.Group]}
		if len(s.Producers) > 0 {
			members := max(1, s.Members)
			view.partner = producers[s.Producers[id.Number%members*len(s.Producers)/members]]
		}

		var worst clientOutage
		for _, silence := range slices.Concat(silences, d.finalSilence(id, hasUndelivered)) {
			if o := view.outageIn(silence); o.length() > 0 && o.isWorse(worst) {
				worst = o
			}
		}
		all = append(all, worst)
	}

	return all
}

// finalSilence returns the silence in which a member is at the end of the run, and nothing before that end. Every member has
// one, so it counts as a wait only if messages are undelivered, and if the load went on or the group is known to wait.
func (d *Detector) finalSilence(id ClientID, hasUndelivered bool) []ClientMark {
	servedAt, isPresent := d.clients.memberServed[id]
	if !isPresent || d.clients.now != never {
		return nil
	}

	silence := ClientMark{From: servedAt, To: max(d.Observed, d.lastSend), Open: true, IsUnusual: d.lastCall-servedAt >= minLimit}
	isGroupWaiting := d.Observed-d.subscribers[id.Subscriber].awaitedUntil < minLimit
	if hasUndelivered && (silence.IsUnusual || isGroupWaiting) {
		silence.Wait = silence.To - silence.From
	}
	return []ClientMark{silence}
}

// outageIn returns the part of a silence in which the fault kept messages from the member: because producers could not send
// them, or because they were sent and did not arrive.
func (v *memberView) outageIn(m ClientMark) clientOutage {
	silence := span{m.From, m.To}
	refused := v.refusal.all.within(silence)
	if m.IsUnusual { // while some producers are served, a silence of the usual length is chance
		refused = v.refusal.some.within(silence)
	}

	waited := span{m.To - m.Wait, m.To}.within(silence).within(span{v.fault.onset.from, never})
	waited.from = waited.from / Tick * Tick
	hasWaited := v.subscriber.readyTime(waited) >= v.subscriber.usualLimit() && waited.from <= v.fault.onset.to

	// A message that is sent well after the refusal, and arrives at once, shows only that none was for the member before.
	pause := waited.from - refused.to
	followsRefusal := !m.Open && (pause <= minSendWait || (pause <= minLimit && waited.length() >= minSendWait))

	// Long after the producers have recovered, the fault has kept nothing from the member. Its messages went to another broker.
	areApart := waited.from-v.refusal.some.to > max(minLimit, v.refusal.some.length())

	o := clientOutage{resolution: Tick}
	switch {
	case hasWaited && areApart && waited.length() > refused.length():
		o.span = waited
		o.open = m.Open
	case refused.length() > 0 && !areApart && (hasWaited || followsRefusal):
		o.span = refused.join(waited)
		o.open = m.Open
	case refused.length() > 0:
		o.span = refused
		o.open = m.Open && v.refusal.isOpen
	case hasWaited:
		o.span = waited
		o.open = m.Open
	default:
		return clientOutage{}
	}

	v.awaitPartner(&o)
	o.span = v.subscriber.trimHeld(o.span, !o.open)
	if v.subscriber.readyTime(o.span)*minReadyShare < o.length() {
		return clientOutage{}
	}
	return o
}

// awaitPartner prolongs the outage of a member that has waited for the producers, until its partner is served again. In
// the run, the first producer that is served feeds all members. An application's consumer has to wait for its own producer.
func (v *memberView) awaitPartner(o *clientOutage) {
	hasWaitedForProducers := v.refusal.all.length() > 0 && o.from < v.refusal.all.to && o.to >= v.refusal.all.to-minLimit
	if hasWaitedForProducers && v.partner.isTotal && v.partner.to > o.to {
		o.to = v.partner.to
		o.resolution = v.partner.resolution
		o.open = o.open || v.partner.open
	}
}

// awaitsMembers reports whether a member has got nothing since a fault, although there are messages for its group. The member
// may merely have lost its queues, so it is awaited for at most evidenceHorizon.
func (d *Detector) awaitsMembers(f *faultEffects) bool {
	t := &d.clients

	// A member reports only once in servedInterval that it is being served.
	silentSince := min(max(f.at+InFlight, t.now-2*servedInterval), f.onset.to)

	for id := range f.members {
		s := d.subscribers[id.Subscriber]
		servedAt := t.memberServed[id]
		isSilent := servedAt <= silentSince && t.now-servedAt < evidenceHorizon
		hasDemand := t.now-max(d.lastAck, s.awaitedUntil) < minLimit
		if isSilent && hasDemand && s.readyTime(span{t.now - minLimit, t.now}) > 0 {
			return true
		}
	}
	return false
}
