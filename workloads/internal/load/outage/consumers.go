package outage

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"rmqbench/results"
)

const (
	// maxHeldSpans bounds the memory of a subscriber that is held very often.
	maxHeldSpans = 1 << 14
	// minReadyShare is the reciprocal of the share of an outage in which its subscriber must have been ready. Otherwise
	// the moments between the deliveries to a saturated member would add up to an outage.
	minReadyShare = 10
	// rewindLimit is the limit for that long after a rewind. The official clients stop consuming for 10 s for each broker
	// that tells them to reset their offsets.
	rewindLimit = time.Minute
)

// Subscriber is a consumer group, or one member of a broadcast group.
type Subscriber struct {
	Group string
	// ReadsHeldBack says that brokers hold some of its messages back, and release them by a timer of limited precision.
	ReadsHeldBack bool

	Members   int   // of the group, when the load begins
	Producers []int // of its topic, by their numbers in the ledger and in the order of their starts
}

// subscriber follows what all brokers deliver to a Subscriber.
type subscriber struct {
	Subscriber
	readiness
	awaitedUntil time.Duration // the latest time at which a message is known to have waited
	settlesUntil time.Duration // see firstLimit
	rewindsUntil time.Duration // see rewindLimit
	lastUnnamed  time.Duration // the latest delivery that named no broker, and therefore counts for all brokers
	feeds        []*feed
}

// readiness has the times in which clients were not ready to be served.
type readiness struct {
	held []span // in order, and disjoint
}

// feed follows the deliveries of one broker to one subscriber. The feed of results.Unattributed has those of all brokers.
type feed struct {
	broker   string
	silences []*feedSilence // in order: silences for which evidence may still arrive, and then the current silence
	served   int
	gaps     [historyTicks]time.Duration // a ring, indexed by served
}

// feedSilence is a silence of a feed.
type feedSilence struct {
	span                         // to is never while the silence lasts
	demand         span          // from the first to the last moment at which a message is known to have waited
	sendOutages    []sendOutage  // the outages for producers that overlap the silence, and that the detector has dropped
	spacing, limit time.Duration // as in silence
	reported       progress
}

// deliveryOutage is an outage of one subscriber or, after joinOutages, of all subscribers that waited at the same time.
type deliveryOutage struct {
	span
	broker, group     string
	resolution        time.Duration
	open, unrecovered bool
	silences          []*feedSilence
}

// usualLimit returns for how long messages must wait to show an outage, while the subscriber is not rebalancing.
func (s *subscriber) usualLimit() time.Duration {
	if s.ReadsHeldBack {
		return firstLimit
	}
	return minLimit
}

func (s *subscriber) newSilence(from time.Duration) *feedSilence {
	silence := &feedSilence{span: span{from, never}, demand: span{from: never}, spacing: Tick, limit: s.usualLimit()}
	if from <= s.settlesUntil {
		silence.limit = firstLimit
	}
	if from < s.rewindsUntil {
		silence.limit = rewindLimit
	}
	return silence
}

// maxDeliveryGap returns for how long a subscriber may go without deliveries between two waits of one outage.
func (silence *feedSilence) maxDeliveryGap() time.Duration {
	return max(min(silence.limit, firstLimit), limitFactor*silence.spacing)
}

// overlappingOutages returns those of a broker's outages that overlap a span.
func overlappingOutages(all []sendOutage, during span) []sendOutage {
	first := sort.Search(len(all), func(i int) bool { return all[i].to > during.from })
	end := sort.Search(len(all), func(i int) bool { return all[i].from >= during.to })
	return all[first:max(first, end)]
}

func (f *feed) current() *feedSilence { return f.silences[len(f.silences)-1] }

// feedOf returns the feed of a broker, and creates it at first use.
func (s *subscriber) feedOf(broker string) *feed {
	if i := slices.IndexFunc(s.feeds, func(f *feed) bool { return f.broker == broker }); i >= 0 {
		return s.feeds[i]
	}

	first := s.newSilence(s.lastUnnamed)
	if broker != results.Unattributed {
		s.feedOf(results.Unattributed)
	}

	s.feeds = append(s.feeds, &feed{broker: broker, silences: []*feedSilence{first}})
	return s.feeds[len(s.feeds)-1]
}

// applyMark replays a mark of the subscriber.
func (s *subscriber) applyMark(m Mark) {
	switch m.Kind {
	case Delivered:
		s.feedOf(m.Broker)
		if m.Broker == results.Unattributed {
			s.lastUnnamed = m.At
		}

		for _, f := range s.feeds {
			if f.broker == m.Broker || f.broker == results.Unattributed || m.Broker == results.Unattributed {
				s.recordServed(f, m.At)
			}
		}
	case Awaited:
		s.feedOf(m.Broker).addDemand(span{m.First, m.At})
		s.awaitedUntil = max(s.awaitedUntil, m.At)
	case Held:
		s.recordHeld(span{m.First, m.At})
	case Rebalanced:
		s.settlesUntil = m.At + firstLimit
		for _, f := range s.feeds {
			f.current().limit = max(f.current().limit, firstLimit)
		}
	case Rewound:
		s.rewindsUntil = m.At + rewindLimit
		for _, f := range s.feeds {
			f.current().limit = rewindLimit
		}
	}
}

// recordServed ends the current silence of a feed, and begins the next silence.
func (s *subscriber) recordServed(f *feed, at time.Duration) {
	silence := f.current()
	if at <= silence.from {
		return
	}

	silence.to = at
	gap := silence.length()
	next := silence
	if gap < limitFactor*Tick { // no rule can apply, so the memory of the silence is used again
		f.silences = f.silences[:len(f.silences)-1]
	} else {
		f.setSpacing()
		next = new(feedSilence)
	}

	f.gaps[f.served%historyTicks] = gap
	f.served++
	*next = *s.newSilence(at)
	f.silences = append(f.silences, next)
}

func (f *feed) setSpacing() {
	if f.served > 0 {
		f.current().spacing = median(f.gaps, f.served)
	}
}

// addDemand adds a time in which a message waited to the silences that it overlaps.
func (f *feed) addDemand(waited span) {
	for i := len(f.silences) - 1; i >= 0 && f.silences[i].to > waited.from; i-- {
		silence := f.silences[i]
		if part := waited.within(silence.span); part.length() > 0 {
			silence.demand = silence.demand.join(part)
		}
	}
}

// recordHeld records a time in which the subscriber was not ready.
func (s *readiness) recordHeld(during span) {
	if during.length() == 0 {
		return
	}

	for n := len(s.held); n > 0 && s.held[n-1].to >= during.from; n-- {
		during = during.join(s.held[n-1])
		s.held = s.held[:n-1]
	}
	s.held = append(s.held, during)

	if len(s.held) > maxHeldSpans { // joining spans can only shorten an outage
		s.held[1].from = s.held[0].from
		s.held = s.held[1:]
	}
}

// heldIn returns the spans of s.held that overlap or touch a span.
func (s *readiness) heldIn(during span) []span {
	first, _ := slices.BinarySearchFunc(s.held, during.from, func(h span, at time.Duration) int { return cmp.Compare(h.to, at) })
	end := first
	for end < len(s.held) && s.held[end].from <= during.to {
		end++
	}
	return s.held[first:end]
}

// readyTime returns for how much of a span the subscriber was ready for deliveries.
func (s *readiness) readyTime(during span) time.Duration {
	ready := during.length()
	for _, h := range s.heldIn(during) {
		ready -= h.within(during).length()
	}
	return ready
}

// trimHeld removes the time in which the subscriber was not ready from both ends of a span. A short wait before a long pause
// shows no outage yet, and a delivery soon after a pause does not show when the broker was back, so these pauses are removed
// as well.
func (s *readiness) trimHeld(during span, endsWithDelivery bool) span {
	held := s.heldIn(during)
	if len(held) == 0 {
		return during
	}

	first := held[0]
	last := held[len(held)-1]
	pausedSoon := first.from-during.from < minLimit && first.length() >= minLimit
	if first.from <= during.from || pausedSoon {
		during.from = first.to
	}

	resumedSoon := endsWithDelivery && during.to-last.to < min(last.length(), firstLimit) && last.from > during.from
	if last.to >= during.to || resumedSoon {
		during.to = last.from
	}
	return during
}

// findOutages returns the outages in all silences of the subscriber. The arguments are as for outageIn, but sends is by broker.
func (s *subscriber) findOutages(sends map[string][]sendOutage, observed time.Duration) (found []deliveryOutage) {
	for _, f := range s.feeds {
		f.setSpacing()
		for _, silence := range f.silences {
			if o, ok := s.outageIn(silence, sends[f.broker], observed); ok {
				o.broker = f.broker
				found = append(found, o)
			}
		}
	}

	return found
}

// outageIn applies rules 5 and 6 to a silence. sends are the broker's outages for producers that are not final, and
// observed is the time up to which waiting messages are known.
func (s *subscriber) outageIn(silence *feedSilence, sends []sendOutage, observed time.Duration) (o deliveryOutage, ok bool) {
	refused, ofSends := s.refusedIn(silence, overlappingOutages(sends, silence.span))
	if refused.length() == 0 && silence.demand.length() < silence.limit {
		return o, false
	}

	waited := span{from: never}
	if silence.demand.length() > 0 {
		waited = s.trimHeld(silence.demand, false)
	}

	// refused is what rule 6 finds, and waited is what rule 5 finds. They are one outage if the wait follows closely.
	ready := s.readyTime(waited)
	hasWaited := ready >= silence.limit && ready*minReadyShare >= waited.length()
	switch {
	case refused.length() > 0 && waited.length() > 0 && waited.from-refused.to <= silence.maxDeliveryGap():
		o.span = refused.join(silence.demand)
	case hasWaited && waited.length() > refused.length():
		o.span = silence.demand
		ofSends = sendOutage{}
	case refused.length() > 0:
		o.span = refused
	default:
		return o, false
	}

	// The outage ends with the next delivery, unless the demand had ended long before that delivery.
	stillWaited := o.to == silence.demand.to && (hasWaited || o.to > refused.to)
	endsWithDelivery := silence.to-o.to <= silence.maxDeliveryGap() && (stillWaited || !ofSends.open)
	if endsWithDelivery {
		o.to = silence.to
	}

	o.span = s.trimHeld(o.span, endsWithDelivery)
	o.open = !endsWithDelivery && (stillWaited || ofSends.open)
	o.unrecovered = silence.to == never && (ofSends.unrecovered || (stillWaited && observed-o.to < minLimit))
	o.resolution = max(silence.spacing, s.readyTime(span{silence.from, o.from}))
	if endsWithDelivery {
		o.resolution = max(o.resolution, silence.to-o.to)
	}

	o.group = s.Group
	o.silences = []*feedSilence{silence}
	return o, o.length() > 0
}

// refusedIn returns the part of a silence to which rule 6 applies, and the last of the producers' outages in that part.
func (s *subscriber) refusedIn(silence *feedSilence, sends []sendOutage) (refused span, last sendOutage) {
	refused.from = never

	for _, list := range [][]sendOutage{silence.sendOutages, sends} {
		for _, o := range list {
			both := o.within(silence.span)
			if both.length() == 0 {
				continue
			}

			// Unless the subscriber was served shortly before or after, the refused messages may have been for others.
			maxGap := silence.maxDeliveryGap()
			wasServedBefore := s.readyTime(span{max(silence.from, refused.to), both.from}) <= maxGap
			wasServedAfter := silence.to-o.to <= maxGap
			isReader := wasServedBefore || wasServedAfter

			wasReady := s.readyTime(both) >= min(o.length()/2, minLimit)
			unusualGap := limitFactor * silence.spacing
			isUnusual := min(silence.to, o.to+silence.spacing)-silence.from >= unusualGap ||
				both.length() >= max(minLimit, silence.spacing)
			loadHadEnded := o.open && o.lastTried-silence.from < unusualGap // sends only waited for their timeouts
			if isReader && wasReady && isUnusual && !loadHadEnded {
				refused = refused.join(both)
				last = o
			}
		}
	}

	return refused, last
}

// joinOutages joins the overlapping outages of each broker, so that one event has one duration.
func joinOutages(all []deliveryOutage) (joined []deliveryOutage) {
	slices.SortStableFunc(all, func(a, b deliveryOutage) int {
		return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(a.from, b.from))
	})

	for _, o := range all {
		last := len(joined) - 1
		overlapsLast := last >= 0 && joined[last].broker == o.broker && joined[last].to > o.from
		if !overlapsLast {
			joined = append(joined, o)
			continue
		}

		sum := &joined[last]
		sum.span = sum.join(o.span)
		sum.resolution = min(sum.resolution, o.resolution)
		sum.open = sum.open || o.open
		sum.unrecovered = sum.unrecovered || o.unrecovered
		sum.silences = append(sum.silences, o.silences...)
		if sum.group != o.group {
			sum.group = ""
		}
	}
	return joined
}

// advanceConsumers is the consumers' part of Advance. sends has the producers' outages by broker.
func (d *Detector) advanceConsumers(until time.Duration, sends map[string][]sendOutage) (events []results.LiveEvent) {
	var all []deliveryOutage
	for _, s := range d.subscribers {
		all = append(all, s.findOutages(sends, d.Observed)...)
	}

	// A silence is needed for as long as any other silence of the same joined outage is not final.
	needed := map[*feedSilence]bool{}
	for _, joined := range joinOutages(all) {
		o := results.Outage{
			Clients:          results.Consumers,
			Broker:           joined.broker,
			Group:            joined.group,
			AtMillis:         joined.from.Milliseconds(),
			Millis:           joined.length().Milliseconds(),
			ResolutionMillis: joined.resolution.Milliseconds(),
			Open:             joined.open,
			Unrecovered:      joined.unrecovered,
		}

		var reported progress
		var lastEnd time.Duration
		for _, silence := range joined.silences {
			reported = max(reported, silence.reported)
			lastEnd = max(lastEnd, silence.to)
		}

		hasEnded := lastEnd != never || (until == never && !o.Open)
		events = d.appendEvent(events, o, &reported, hasEnded)

		for _, silence := range joined.silences {
			silence.reported = reported
			needed[silence] = !isFinal(lastEnd, until)
		}
		if isFinal(lastEnd, until) {
			d.keepOutage(o)
		}
	}

	if until != never {
		for _, s := range d.subscribers {
			s.dropFinalSilences(until, needed, sends)
		}
	}
	return events
}

// dropFinalSilences drops the silences that are final and not needed, and keeps the producers' outages that the
// detector is about to drop.
func (s *subscriber) dropFinalSilences(until time.Duration, needed map[*feedSilence]bool, sends map[string][]sendOutage) {
	for _, f := range s.feeds {
		f.silences = slices.DeleteFunc(f.silences, func(silence *feedSilence) bool {
			return isFinal(silence.to, until) && !needed[silence]
		})

		for _, o := range sends[f.broker] {
			if o.isFinal {
				f.keepSendOutage(o)
			}
		}
	}
}

// keepSendOutage stores an outage for producers with the silences that it overlaps.
func (f *feed) keepSendOutage(o sendOutage) {
	for _, silence := range f.silences {
		if o.within(silence.span).length() > 0 && len(silence.sendOutages) < results.MaxOutages {
			silence.sendOutages = append(silence.sendOutages, o)
		}
	}
}
