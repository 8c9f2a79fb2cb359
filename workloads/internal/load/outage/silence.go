package outage

import (
	"math"
	"slices"
	"time"

	"rmqbench/results"
)

const (
	minLimit     = time.Second
	limitFactor  = 4  // the limit is this multiple of the spacing or of the usual wait
	historyTicks = 15 // the spacing and the usual wait are medians over this many served ticks
	minTicks     = 5  // fewer consecutive failed ticks are scattered errors, not an outage
	// firstLimit applies before a broker's first served tick, while clients connect and the usual wait is unknown. It is
	// the default send timeout of RocketMQ's clients. It also applies to consumers while they rebalance.
	firstLimit = 3 * time.Second

	never = time.Duration(math.MaxInt64 / 2)
)

// span is the time from one tick to another.
type span struct{ from, to time.Duration }

func (s span) length() time.Duration { return max(0, s.to-s.from) }
func (s span) within(o span) span    { return span{max(s.from, o.from), min(s.to, o.to)} }
func (s span) join(o span) span      { return span{min(s.from, o.from), max(s.to, o.to)} }

// tickCount counts distinct ticks, which are added in order, up to minTicks.
type tickCount struct {
	n    int
	last time.Duration
}

func (c *tickCount) add(at time.Duration) {
	if !c.isFull() && (c.n == 0 || at > c.last) {
		c.n++
		c.last = at
	}
}

func (c *tickCount) isFull() bool { return c.n == minTicks }

// silence is the time between two served ticks, with the evidence for whether that time was an outage.
type silence struct {
	span                         // to is never while the silence lasts
	demand         span          // the time in which clients are known to have made requests
	resumed        time.Duration // the earliest call that was served at the end of the silence
	lastTried      time.Duration // the latest call that failed or was diverted
	lastFailed     time.Duration // the latest tick in which such a call ended
	spacing, limit time.Duration
	longestWait    time.Duration
	stalled        time.Duration // the sum of the stalls of generators
	stalledUntil   time.Duration

	failed, unreachable   tickCount
	hasFailure, isHandoff bool // see rule 4
	reported              progress
}

func newSilence(from time.Duration) silence {
	return silence{span: span{from, never}, demand: span{from: never}, resumed: never, spacing: Tick, limit: firstLimit}
}

// progress says what has been reported of an outage.
type progress uint8

const (
	begun progress = iota + 1
	ended
)

// addWait records that clients waited, unless the wait was outside the silence.
func (s *silence) addWait(m Mark) {
	if m.First >= s.to || m.Last < s.from { // later sends have overtaken the sends of this mark
		return
	}

	wait := span{m.First, m.At}.within(s.span)
	s.demand.from = min(s.demand.from, wait.from)
	if m.First < s.resumed {
		s.demand.to = max(s.demand.to, wait.to)
	}

	s.longestWait = max(s.longestWait, wait.length())
	if m.Kind < Failed {
		return
	}

	s.failed.add(m.At)
	s.lastFailed = m.At
	if m.At < s.to {
		s.lastTried = max(s.lastTried, m.Last)
	}
}

// extent returns the start and the end of the silence if it counts as an outage, and whether that outage is open.
func (s *silence) extent() (_ span, open bool) {
	loadHasPaused := s.resumed-s.demand.to > s.limit
	if loadHasPaused {
		return s.demand, true
	}
	return span{s.demand.from, s.to}, false
}

// resolution returns the uncertainty of the outage's start and end. Clients that send in bursts may not try a broker for
// much longer than the spacing.
func (s *silence) resolution() time.Duration {
	extent, open := s.extent()
	if open || s.failed.n == 0 {
		return max(s.spacing, extent.from-s.from)
	}
	return max(s.spacing, extent.from-s.from, s.resumed-s.lastFailed)
}

// isSendOutage applies rules 1 to 4.
func (s *silence) isSendOutage() bool {
	extent, open := s.extent()
	keptTrying := !open || s.lastTried-s.from >= limitFactor*s.spacing
	if extent.length() == 0 || !keptTrying {
		return false
	}

	didNotRespond := s.longestWait-s.stalled >= s.limit                                                    // rule 1
	keptRejecting := s.failed.isFull() && extent.length()-s.stalled >= s.limit                             // rule 2
	wasUnreachable := s.unreachable.isFull() && s.stalled == 0 && extent.length() >= limitFactor*s.spacing // rule 3
	return didNotRespond || keptRejecting || wasUnreachable || s.isHandoff
}

// wasAwaited reports whether a send waited through most of a silence that was unusually long.
func (s *silence) wasAwaited() bool {
	return s.to != never && s.stalled == 0 && s.length() >= limitFactor*s.spacing && 2*s.longestWait >= s.length()
}

// sendOutage is the extent of an outage for producers.
type sendOutage struct {
	span
	lastTried                  time.Duration // as in silence
	open, unrecovered, isFinal bool
}

// service follows the sends to one broker. The first silence begins with the run.
type service struct {
	broker      string
	silences    []silence // in order: silences for which evidence may still arrive, and then the current silence
	served      int
	gaps, waits [historyTicks]time.Duration // rings, indexed by served
}

func (svc *service) current() *silence { return &svc.silences[len(svc.silences)-1] }

// isInUse reports whether the load is known to use the service.
func (svc *service) isInUse() bool {
	return svc.served > 0 || (svc.broker != results.Unattributed && svc.current().failed.isFull())
}

// addWait passes a mark to the silences that the mark overlaps.
func (svc *service) addWait(m Mark) {
	for i := len(svc.silences) - 1; i >= 0 && svc.silences[i].to > m.First; i-- {
		if m.At-svc.silences[i].to <= evidenceHorizon {
			svc.silences[i].addWait(m)
		}
	}
}

// recordServed ends the current silence, and begins the next silence. lastSend is the last earlier tick in which a send ended.
func (svc *service) recordServed(m Mark, lastSend time.Duration) {
	s := svc.current()
	gap := m.At - s.from
	if gap <= 0 && svc.served > 0 { // the tick has been served already
		return
	}

	s.to = m.At
	s.resumed = m.First
	s.demand.to = lastSend
	svc.addWait(m)

	if gap < limitFactor*Tick && !s.hasFailure { // no rule can apply
		svc.silences = svc.silences[:len(svc.silences)-1]
	} else {
		svc.setLimit()
	}

	svc.gaps[svc.served%historyTicks] = max(Tick, gap)
	svc.waits[svc.served%historyTicks] = m.At - m.First
	svc.served++
	svc.silences = append(svc.silences, newSilence(m.At))
}

// setLimit sets the spacing and the limit of the current silence.
func (svc *service) setLimit() {
	if svc.served == 0 {
		return
	}
	s := svc.current()
	s.spacing = median(svc.gaps, svc.served)
	s.limit = max(minLimit, limitFactor*s.spacing, limitFactor*median(svc.waits, svc.served))
}

// median returns the median of a ring to which a number of values have been added.
func median(ring [historyTicks]time.Duration, added int) time.Duration {
	n := min(added, historyTicks)
	slices.Sort(ring[:n])
	return ring[n/2]
}

// markHandoff applies rule 4 to a time in which the broker was disrupted.
func (svc *service) markHandoff(during span) {
	longest := new(silence) // a placeholder, in case there is no candidate
	length := time.Duration(-1)
	for i := range svc.silences {
		s := &svc.silences[i]
		isCandidate := s.to > during.from && (s.hasFailure || s.wasAwaited())
		if isCandidate && min(s.to, during.to)-s.from > length {
			longest = s
			length = min(s.to, during.to) - s.from
		}
	}

	longest.isHandoff = true
}

// addStall records a stall of a generator. Stalls that overlap, as on one machine, count once.
func (svc *service) addStall(stall span) {
	for i := range svc.silences {
		s := &svc.silences[i]
		part := stall.within(s.span)
		uncounted := part.within(span{s.stalledUntil, never})
		s.stalled = max(part.length(), s.stalled+uncounted.length())
		s.stalledUntil = stall.to
	}
}
