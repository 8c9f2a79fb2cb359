package lag

import "time"

// MaxTimeWithoutProgress is how long a lag may stay at or above its lowest value while a run waits for it to go. That is twice
// the long poll of Java's push consumer.
const MaxTimeWithoutProgress = 30 * time.Second

// Progress tells whether a lag is still falling. The zero value is ready for use.
type Progress struct {
	lowest   int64
	lowestAt time.Time
}

// Add takes the current lag, and reports whether it has reached a new low within MaxTimeWithoutProgress.
func (p *Progress) Add(now time.Time, lag int64) (isFalling bool) {
	if p.lowestAt.IsZero() || lag < p.lowest {
		p.lowest = lag
		p.lowestAt = now
	}
	return now.Sub(p.lowestAt) < MaxTimeWithoutProgress
}
