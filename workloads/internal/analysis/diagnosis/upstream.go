package diagnosis

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// This file considers the causes that may be behind others: the traffic of other clients, and settings.

// minOtherMessages is the number of messages below which other clients' traffic is taken for an error of the counters.
const minOtherMessages = 100

// sharedResources are the causes that other clients can bring about.
var sharedResources = []results.Cause{
	results.CauseBandwidth, results.CauseNetworkDelay, results.CauseBrokerCPU, results.CauseDisk,
	results.CauseSendThreads, results.CausePullThreads, results.CauseDispatch, results.CauseTimers, results.CauseReplication,
}

// considerOtherTraffic adds the traffic of other clients to the evidence. Nearly every production
// broker has such traffic, so it is the cause only of a wait on the link, and only where it stands out.
func (s *sendPath) considerOtherTraffic(q *inquiry) {
	history := s.phase.run.historyOf(s.name)
	traffic := history.traffic()
	isRelevant := !q.hasCause() || slices.Contains(sharedResources, q.cause)
	if s.phase.target().isPrivate || traffic.othersLoad() == 0 || !isRelevant {
		return
	}
	q.cite(describeOtherTraffic(traffic, history.otherTraffic))

	var otherBytes float64
	for _, busy := range history.otherTraffic {
		otherBytes += busy.BytesPerSecond
	}
	outweighsRun := traffic.othersShare() >= 1 || otherBytes >= traffic.ownBytes

	calmPeers := slices.DeleteFunc(s.phase.nodesWith(results.RoleMaster), func(n *nodeEvidence) bool {
		return n.Name == s.name || s.phase.isInTrouble(n.Name)
	})
	isHarmlessElsewhere := slices.ContainsFunc(calmPeers, func(n *nodeEvidence) bool {
		return worseFactor*s.phase.run.historyOf(n.Name).traffic().othersLoad() > traffic.othersLoad()
	})

	switch {
	case !outweighsRun || isHarmlessElsewhere:
	case q.cause == results.CauseBandwidth:
		// Whoever sends the most fills the link.
		q.blame(results.CauseOtherTraffic)
	case q.cause == results.CauseNetworkDelay:
		// A link that is always full has a queue of constant length, and so looks like a long one.
		q.blame(results.CauseUnexplained)
	}
}

func describeOtherTraffic(t traffic, busiest []results.Traffic) i18n.Message {
	var evidence i18n.Message
	if t.otherPutBytes > 0 {
		evidence = i18n.Sprintf("it stored about %s for other clients", i18n.ByteRate(t.otherPutBytes))
	} else if t.otherPuts > 0 {
		evidence = i18n.Sprintf("it stored about %s for other clients", i18n.Rate(t.otherPuts))
	}
	if t.otherGets > 0 {
		evidence = evidence.And(i18n.Sprintf("it delivered about %s to other clients", i18n.Rate(t.otherGets)))
	}

	for _, busy := range busiest {
		if busy.BytesPerSecond < busiest[0].BytesPerSecond/10 {
			break
		}

		rate := i18n.ByteRate(busy.BytesPerSecond)
		if busy.Group == "" {
			evidence = evidence.And(i18n.Sprintf("topic %s got %s in its last minute", busy.Topic, rate))
		} else {
			evidence = evidence.And(i18n.Sprintf("group %s read %s from topic %s in its last minute", busy.Group, rate, busy.Topic))
		}
	}
	return evidence
}

// considerSettings adds to the evidence what sets the broker's configuration apart.
func (s *sendPath) considerSettings(q *inquiry) {
	if q.where == "" {
		q.cite(s.citeDifferences())
	}
}
