package lag

import "time"

// maxArrivals bounds an arrivalLog. A longer backlog gets coarser times, which are off by at most 2% of its age.
const maxArrivals = 256

// arrivalLog remembers when the unconsumed messages of a queue arrived.
type arrivalLog struct {
	batches []arrivalBatch
	spacing time.Duration // that a batch covers
}

// arrivalBatch has the messages up to an offset. The first of them was seen at a time.
type arrivalBatch struct {
	at  time.Time
	end float64
}

// add takes the end of the queue at a time.
func (l *arrivalLog) add(at time.Time, end float64) {
	n := len(l.batches)
	if n > 0 && (end <= l.batches[n-1].end || at.Sub(l.batches[n-1].at) < l.spacing) {
		l.batches[n-1].end = end
		return
	}

	if n == maxArrivals {
		all := l.batches
		l.spacing = at.Sub(all[0].at)/(maxArrivals/2) + 1
		l.batches = nil
		for _, batch := range all {
			l.add(batch.at, batch.end)
		}
	}
	l.batches = append(l.batches, arrivalBatch{at, end})
}

// advance forgets the messages before an interpolated position, and returns the age of the next one at a time.
func (l *arrivalLog) advance(position float64, now time.Time) time.Duration {
	for len(l.batches) > 0 && l.batches[0].end < position+0.5 {
		l.batches = l.batches[1:]
	}
	if len(l.batches) < maxArrivals/4 {
		l.spacing = 0
	}

	if len(l.batches) == 0 {
		return 0
	}
	return max(0, now.Sub(l.batches[0].at))
}
