package layout

import (
	"time"
)

const (
	// rangeTolerance is how far an application's outage may lie outside the range of a fault, and still count as predicted.
	rangeTolerance = time.Second
	// minPercentOutside is the share of unpredicted outages from which a range has too few clients.
	minPercentOutside = 5
)

// MaySpreadClients reports whether the outages of the run depend on when its clients start. A run without producers is
// exempt: its members hold their first messages until the load begins, so a later member would get them a second time.
func (l *Layout) MaySpreadClients() bool {
	expectsFaults := l.Plan.Drill || len(l.Plan.Faults()) > 0
	return l.RoutePollInterval > 0 && expectsFaults && !l.Plan.ConsumesOnly()
}

// SpreadsClients reports whether StartOffset is above 0 for any client.
func (l *Layout) SpreadsClients() bool {
	return l.MaySpreadClients() && max(l.MostProducers(), l.MostMembers()) > 1
}

// StartOffset returns how long after the first client of a group its n-th client starts, if the group has that many in all
// generators together. The starts are spread evenly over RoutePollInterval.
func (l *Layout) StartOffset(n, of int) time.Duration {
	if !l.MaySpreadClients() {
		return 0
	}
	return l.RoutePollInterval * time.Duration(n) / time.Duration(of)
}

// MostProducers returns the number of instances of the largest producer group, in all generators together.
func (l *Layout) MostProducers() (n int) {
	for _, p := range l.Plan.Producers {
		n = max(n, max(1, p.Count)*l.Generators)
	}
	return n
}

// MostMembers returns the initial size of the largest consumer group.
func (l *Layout) MostMembers() (n int) {
	for i := range l.Plan.Consumers {
		n = max(n, l.MembersAtStart(&l.Plan.Consumers[i]))
	}
	return n
}

// PercentOutsideRange returns how often the outage of an application lies outside the range of n evenly spread clients. That
// happens when the application polls between the client with the longest outage and the one with the shortest.
func (l *Layout) PercentOutsideRange(n int) int {
	uncovered := l.RoutePollInterval/time.Duration(n) - 2*rangeTolerance
	return int(100 * max(0, uncovered) / l.RoutePollInterval)
}

// LeavesGaps reports whether n clients are more than none, and too few for a range.
func (l *Layout) LeavesGaps(n int) bool {
	return n > 0 && l.PercentOutsideRange(n) >= minPercentOutside
}

// EnoughClients returns the number of clients from which PercentOutsideRange is 0.
func (l *Layout) EnoughClients() int {
	return int((l.RoutePollInterval + 2*rangeTolerance - 1) / (2 * rangeTolerance))
}
