package diagnosis

import (
	"math"

	"rmqbench/results"
)

// maxProbeGap is the longest time between two probes of a cluster in trouble.
const maxProbeGap = 100 * millisecond

// longestTelling is a wait after the store timestamp that shows a stalled append, however long the whole stall was.
const longestTelling = 2000 * millisecond

// stalls describes the times in which a broker kept its messages waiting. Each of its means is over the stalls about which there
// is such evidence.
type stalls struct {
	length mean
	// ofProbes is the share of the stalls in which a probe waited as well.
	ofProbes mean
	// inAppend is the share of the stalls in which a message waited although it had its store timestamp already. A stalled
	// append always holds such a message. A pause of the process does so only by chance.
	inAppend mean

	current stallEvidence // of a stall that spans several intervals
}

// stallEvidence is what one or more consecutive intervals show of a stall.
type stallEvidence struct {
	tail, silence float64 // the longest wait of a message, and the time in which none was served
	longestProbe  float64
	hasProbeGaps  bool    // so that a pause may have gone unnoticed
	afterStored   float64 // the longest wait of a message with a store timestamp; 0 if there was none
	goesOn        bool    // the stall, or the backlog that it has left, reaches into the next interval
}

// observeStall returns the evidence of an interval, which is the zero value if the interval has no part in a stall.
func (t *trouble) observeStall(in *interval, own observation, hasStall bool, outage float64) (e stallEvidence) {
	span := float64(in.SpanMillis) * millisecond
	if own.count == 0 && isInService(t.broker, in.Point) {
		e.silence = outage
	}
	if hasStall {
		e.tail = own.tail
	}
	if e.tail == 0 && outage == 0 {
		return e
	}

	// A probe that ends together with the sends may have been counted in the interval before theirs.
	probes, longest := t.measureProbes(in.Point)
	_, longestBefore := t.measureProbes(in.previous)
	e.longestProbe = max(longest, longestBefore)
	e.hasProbeGaps = float64(probes)*maxProbeGap < span
	e.goesOn = own.count == 0 || e.tail >= span

	// The fastest group counts, because a slow one keeps all of its messages waiting.
	for _, times := range t.phase.run.promptDeliveries(in.Point, t.broker) {
		afterStored := max(1, float64(times.MaxAfterStored))
		if times.Stored > 0 && t.phase.run.hasStoreTimestamps() && (e.afterStored == 0 || afterStored < e.afterStored) {
			e.afterStored = afterStored
		}
	}
	return e
}

// isInService reports whether a broker runs and is in the route. Otherwise its silence is no stall.
func isInService(broker string, point *results.Point) bool {
	for _, node := range point.Samples.Nodes {
		if node.Name == broker && (node.Unlisted || node.Refused > 0) {
			return false
		}
	}
	return true
}

// measureProbes returns the number of probes of the broker's master in an interval, and the longest round trip.
func (t *trouble) measureProbes(point *results.Point) (count int, longest float64) {
	for _, node := range point.Samples.Nodes {
		if node.Role != results.RoleMaster || !covers(t.broker, node.Name) {
			continue
		}

		count = len(node.RoundTrips) + node.Unanswered
		for _, micros := range node.RoundTrips {
			longest = max(longest, float64(micros))
		}
		if node.Unanswered > 0 {
			longest = math.Inf(1)
		}
	}
	return count, longest
}

// add takes the evidence of the next interval.
func (s *stalls) add(e stallEvidence) {
	current := &s.current
	current.tail = max(current.tail, e.tail)
	current.silence += e.silence
	current.longestProbe = max(current.longestProbe, e.longestProbe)
	current.hasProbeGaps = current.hasProbeGaps || e.hasProbeGaps
	current.afterStored = max(current.afterStored, e.afterStored)

	if !e.goesOn {
		s.end()
	}
}

// end counts the current stall, if there is one.
func (s *stalls) end() {
	e := s.current
	s.current = stallEvidence{}

	// A broker that merely gets no sends has no message that waited.
	length := e.tail
	if e.tail > 0 || e.longestProbe >= longStall {
		length = max(e.tail, e.silence)
	}
	if length == 0 {
		return
	}
	s.length = s.length.plus(length, 1)

	if hasWaited := e.longestProbe >= max(length/4, length-2*maxProbeGap); hasWaited || !e.hasProbeGaps {
		s.ofProbes = s.ofProbes.plus(oneIf(hasWaited), 1)
	}
	if e.afterStored > 0 {
		s.inAppend = s.inAppend.plus(oneIf(e.afterStored >= min(length*2/3, longestTelling)), 1)
	}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
