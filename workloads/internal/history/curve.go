package history

import (
	"sort"
	"time"

	"rmqbench/results"
)

// UnknownMembers is the number of members of a group whose members cannot be seen.
const UnknownMembers = -1

// Sample has the cumulative arrivals and completions of a group at a time, in messages from any origin.
type Sample struct {
	At                time.Duration
	Arrived, Consumed float64
	// Backlog is the vertical distance between the two, including what was there before they were counted.
	Backlog float64
	Members int // that are able to consume, or UnknownMembers

	// Only offsets show the following.
	Retrying     float64       `json:",omitzero"` // of the backlog, the messages that wait for a retry
	InFlight     int64         `json:",omitzero"` // of the backlog, the messages that the members have popped
	QueuesBehind int           `json:",omitzero"`
	LongestWait  time.Duration `json:"-"` // the age of the oldest unprocessed message
	CommitWait   time.Duration `json:"-"` // see results.OffsetReads.CommitMillis
}

// Curve has samples in the order of time. Its methods need at least one.
type Curve []Sample

// GroupCurve is the curve of a consumer group or a watched group in one phase.
type GroupCurve struct {
	Group, Phase string
	Samples      Curve
	Blur         time.Duration // by how much the time of a sample may be wrong
	// Offsets is set only in Entry.Curves, for a group that is followed through its offsets.
	Offsets *results.OffsetReads `json:",omitzero"`
}

// Length returns the time from the first sample to the last.
func (c Curve) Length() time.Duration { return c[len(c)-1].At - c[0].At }

// Rates returns how many messages arrived and were consumed per second, from the first sample to the last.
func (c Curve) Rates() (inflow, rate float64) {
	first := c[0]
	last := c[len(c)-1]
	seconds := max(c.Length(), time.Millisecond).Seconds()
	return max(0, last.Arrived-first.Arrived) / seconds, max(0, last.Consumed-first.Consumed) / seconds
}

// IndexAt returns the index of the first sample from a time on, or else that of the last.
func (c Curve) IndexAt(at time.Duration) int {
	return sort.Search(len(c)-1, func(i int) bool { return c[i].At >= at })
}

// ArrivedBy returns how many messages had arrived by a time.
func (c Curve) ArrivedBy(at time.Duration) float64 {
	i := c.IndexAt(at)
	after := c[i]
	if i == 0 || after.At <= at {
		return after.Arrived
	}

	before := c[i-1]
	return before.Arrived + (after.Arrived-before.Arrived)*float64(at-before.At)/float64(after.At-before.At)
}

// Wait returns the horizontal distance between arrivals and completions at a sample: the age of the
// oldest message, if messages are served in order. It does not reach back beyond the first sample.
func (c Curve) Wait(s Sample) time.Duration {
	served := s.Arrived - s.Backlog
	i := sort.Search(len(c), func(i int) bool { return c[i].Arrived > served })
	switch i {
	case len(c):
		return 0
	case 0:
		return s.At - c[0].At
	}

	before := c[i-1]
	share := (served - before.Arrived) / (c[i].Arrived - before.Arrived)
	return max(0, s.At-before.At-time.Duration(share*float64(c[i].At-before.At)))
}

// Overdue returns how many messages of a sample had waited for longer than a time. The result is
// negative if even younger messages had been served.
func (c Curve) Overdue(s Sample, wait time.Duration) float64 {
	return c.ArrivedBy(s.At-wait) - (s.Arrived - s.Backlog)
}
