package failover

import (
	"slices"
	"time"
)

// outageTracker finds the longest time in which clients sent requests and none was served. Times
// count from the fault, and may be negative.
//
// A stretch is the time between two answers. It is only an outage if a client sent a
// request in it. So it begins with the first request that had to wait or was refused.
// Some clients learn of a refusal long after others are served again, for example when
// a send to a frozen broker times out. That is why the longest stretches are kept.
type outageTracker struct {
	lastServed    time.Duration // last answer
	waitingSince  time.Duration // earliest request since then that was not served; never: there is none
	waitingUntil  time.Duration // when the last unserved request ended; never: it still waits
	rejected      bool          // a request was refused since the last answer
	longest       []interval    // the longest ones, at most maxIntervals
	firstRejected []interval    // the first ones with a refused request, at most maxIntervals
}

// interval is the time between two answers.
type interval struct {
	from, to  time.Duration
	requested time.Duration // when the earliest request was due that was not served before to
	called    time.Duration // when the send was made that ended it
	rejected  bool          // a request was refused in it
	open      bool          // it had not ended, and a client waited longer than a message normally takes
}

const (
	maxIntervals = 8
	never        = time.Duration(1<<63 - 1)
)

func newOutageTracker(from time.Duration) *outageTracker {
	return &outageTracker{lastServed: from, waitingSince: never}
}

// length is how long a client waited.
func (s *interval) length() time.Duration { return s.to - s.begin() }

func (s *interval) begin() time.Duration { return min(s.to, max(s.from, s.requested)) }

// recordServed records an answer that came at now, for a message that was due at asked and sent at
// called.
func (s *outageTracker) recordServed(requested, called, now time.Duration) {
	if now <= s.lastServed { // another answer overtook it
		return
	}
	s.addInterval(interval{from: s.lastServed, to: now, requested: min(requested, s.waitingSince), called: called, rejected: s.rejected})
	s.lastServed, s.waitingSince, s.waitingUntil, s.rejected = now, never, 0, false
}

// addInterval adds a stretch to the lists, if it ended after the fault and is long enough.
func (s *outageTracker) addInterval(one interval) {
	if one.to <= 0 {
		return
	}
	if one.rejected && len(s.firstRejected) < maxIntervals {
		s.firstRejected = append(s.firstRejected, one)
		return
	}
	if len(s.longest) < maxIntervals {
		s.longest = append(s.longest, one)
		return
	}
	least := 0
	for i := range s.longest {
		if s.longest[i].to-s.longest[i].from < s.longest[least].to-s.longest[least].from {
			least = i
		}
	}
	if one.to-one.from > s.longest[least].to-s.longest[least].from {
		s.longest[least] = one
	}
}

// recordRejected records at now that a request of asked was refused.
func (s *outageTracker) recordRejected(requested, now time.Duration) {
	for _, kept := range [][]interval{s.firstRejected, s.longest} {
		for i := range kept {
			if one := &kept[i]; requested < one.to && now > one.from {
				one.requested, one.rejected = min(one.requested, requested), true
			}
		}
	}
	if now > s.lastServed {
		s.waitingSince, s.rejected = min(s.waitingSince, max(requested, s.lastServed)), true
		s.waitingUntil = max(s.waitingUntil, now)
	}
}

// recordWaiting records that a client has been waiting since asked.
func (s *outageTracker) recordWaiting(requested time.Duration) {
	s.waitingSince, s.waitingUntil = min(s.waitingSince, max(requested, s.lastServed)), never
}

// currentWait returns how long a client has been waiting at now. It is 0 if there was no
// request for a while.
func (s *outageTracker) currentWait(now time.Duration) time.Duration {
	if s.waitingSince == never || now-s.waitingUntil > maxRequestGap {
		return 0
	}
	return max(0, now-s.waitingSince)
}

// maxRequestGap is the longest time between two requests under load: a send that hangs ends
// after some seconds.
const maxRequestGap = 5 * time.Second

// mainOutage returns the longest stretch that ended after the fault, or that has not ended
// at now: then it is open, and lasts until the last request. A stretch that began
// before then, with a refused request or a long wait, takes precedence over later ones:
// the immediate effect of a fault matters more than later effects.
func (s *outageTracker) mainOutage(now, publishedAt time.Duration) (one interval, open bool) {
	all := slices.Concat(s.firstRejected, s.longest)
	last := interval{from: s.lastServed, to: min(now, s.waitingUntil), requested: s.waitingSince, called: now, rejected: s.rejected}
	last.open = last.rejected || last.length() >= stallThreshold
	if s.waitingSince != never && last.to > max(0, s.lastServed) {
		all = append(all, last)
	}
	var first interval
	for _, candidate := range all {
		if candidate.length() > one.length() {
			one = candidate
		}
		if candidate.begin() <= publishedAt && candidate.length() > first.length() {
			first = candidate
		}
	}
	if first.rejected || first.length() >= minOutage {
		one = first
	}
	return one, one == last
}

// minOutage is how long a wait must be to count as long.
const minOutage = 100 * time.Millisecond

// longestAfter returns the longest stretch that began after end.
func (s *outageTracker) longestAfter(end time.Duration) (one interval) {
	for _, candidate := range slices.Concat(s.firstRejected, s.longest) {
		if candidate.begin() >= end && candidate.length() > one.length() {
			one = candidate
		}
	}
	return one
}
