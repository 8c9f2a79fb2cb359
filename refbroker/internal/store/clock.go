package store

import "time"

// Store times are those of the clock: delays count from them, consumers and
// queries search by them. They follow the clock when it is set back, as Java's do.
// Within ClockSlack they stand still instead, which keeps them in order when
// another master leads whose clock is a little behind.

// ClockSlack is how far store times may be ahead of the clock.
const ClockSlack = time.Second

// nextStoreTime returns the store time of the next record, ms. mu is held.
func (l *commitLog) nextStoreTime(now time.Time) int64 {
	t := now.UnixMilli()
	if l.storeTime-t > ClockSlack.Milliseconds() {
		l.logger.Warn("the clock was set back, and store times with it", "offset", l.stagedOffset, "from", formatMillis(l.storeTime), "to", formatMillis(t))
		return t
	}
	return max(l.storeTime, t)
}
