package failover

import (
	"slices"
	"time"
)

// gapTracker finds the longest time in which the probes made requests and no request was served.
//
// An interval between two successful responses is a gap only from the first request in the interval that had
// to wait or was rejected. A client may learn of a failure long after other clients are served again, as when a
// send to a frozen broker times out, so several intervals are kept.
type gapTracker struct {
	lastServed    time.Duration
	waitingSince  time.Duration // earliest unserved request since lastServed, or never
	waitingUntil  time.Duration // when the last unserved request ended; never if a request still waits
	rejected      bool          // a request was rejected since lastServed
	longest       []interval    // at most maxIntervals
	firstRejected []interval    // the first maxIntervals with a rejected request
}

// interval is the time between two successful responses.
type interval struct {
	from, to  time.Duration
	requested time.Duration // due time of the earliest request that was not served before to
	called    time.Duration // when the send that ended the interval was made
	rejected  bool          // the interval has a rejected request
	open      bool          // the interval had not ended, and a client was rejected or stalled
}

const (
	maxIntervals = 8
	never        = time.Duration(1<<63 - 1)
)

func newGapTracker(from time.Duration) *gapTracker {
	return &gapTracker{lastServed: from, waitingSince: never}
}

// length is how long a client waited.
func (in *interval) length() time.Duration { return in.to - in.begin() }

// span is the time between the two responses, which bounds the length.
func (in *interval) span() time.Duration { return in.to - in.from }

// begin is when a client began to wait.
func (in *interval) begin() time.Duration { return min(in.to, max(in.from, in.requested)) }

// recordServed records a successful response to a request that was sent at called.
func (t *gapTracker) recordServed(requested, called, now time.Duration) {
	t.addLateWait(requested, now, false) // after a freeze, the oldest request need not be answered first
	if now <= t.lastServed {             // a later response was already recorded
		return
	}

	t.addInterval(interval{
		from:      t.lastServed,
		to:        now,
		requested: min(requested, t.waitingSince),
		called:    called,
		rejected:  t.rejected,
	})

	t.lastServed = now
	t.waitingSince = never
	t.waitingUntil = 0
	t.rejected = false
}

// addInterval keeps an interval if it ended after the fault and is among the first intervals with a rejection or
// among the longest intervals.
func (t *gapTracker) addInterval(one interval) {
	if one.to <= 0 {
		return
	}
	if one.rejected && len(t.firstRejected) < maxIntervals {
		t.firstRejected = append(t.firstRejected, one)
		return
	}
	if len(t.longest) < maxIntervals {
		t.longest = append(t.longest, one)
		return
	}

	// A wait may become known later, so intervals are compared by their spans and not by their lengths.
	shortest := 0
	for i := range t.longest {
		if t.longest[i].span() < t.longest[shortest].span() {
			shortest = i
		}
	}

	if one.span() > t.longest[shortest].span() {
		t.longest[shortest] = one
	}
}

// addLateWait adds a wait to the intervals that had ended before the wait became known.
func (t *gapTracker) addLateWait(requested, now time.Duration, rejected bool) {
	for _, list := range [][]interval{t.firstRejected, t.longest} {
		for i := range list {
			if one := &list[i]; requested < one.to && now > one.from {
				one.requested = min(one.requested, requested)
				one.rejected = one.rejected || rejected
			}
		}
	}
}

func (t *gapTracker) recordRejected(requested, now time.Duration) {
	t.addLateWait(requested, now, true)
	if now > t.lastServed {
		t.waitingSince = min(t.waitingSince, max(requested, t.lastServed))
		t.rejected = true
		t.waitingUntil = max(t.waitingUntil, now)
	}
}

// recordWaiting records at now that a client has been waiting since requested.
func (t *gapTracker) recordWaiting(requested, now time.Duration) {
	t.addLateWait(requested, now, false)
	t.waitingSince = min(t.waitingSince, max(requested, t.lastServed))
	t.waitingUntil = never
}

// currentWait returns how long a client has been waiting at now. It is 0 if there was no request for a while.
func (t *gapTracker) currentWait(now time.Duration) time.Duration {
	if t.waitingSince == never || now-t.waitingUntil > maxRequestGap {
		return 0
	}
	return max(0, now-t.waitingSince)
}

// maxRequestGap is the longest time between two requests under load: a send that hangs ends after some seconds.
const maxRequestGap = 5 * time.Second

// mainGap returns the longest interval that ended after the fault or is still open. An interval that began
// before publishedAt, with a rejection or a long wait, takes precedence over later intervals, because the
// immediate effect of a fault matters most.
func (t *gapTracker) mainGap(now, publishedAt time.Duration) (gap interval, isUnserved bool) {
	all := slices.Concat(t.firstRejected, t.longest)
	last := interval{
		from:      t.lastServed,
		to:        min(now, t.waitingUntil),
		requested: t.waitingSince,
		called:    now,
		rejected:  t.rejected,
	}

	last.open = last.rejected || last.length() >= stallThreshold
	if t.waitingSince != never && last.to > max(0, t.lastServed) {
		all = append(all, last)
	}

	var immediate interval
	for _, candidate := range all {
		if candidate.length() > gap.length() {
			gap = candidate
		}
		if candidate.begin() <= publishedAt && candidate.length() > immediate.length() {
			immediate = candidate
		}
	}

	if immediate.rejected || immediate.length() >= minGap {
		gap = immediate
	}
	return gap, gap == last
}

// minGap is the shortest wait that counts as long.
const minGap = 100 * time.Millisecond
