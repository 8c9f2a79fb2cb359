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
	results.CauseBandwidth, results.CauseNetworkDelay, results.CauseBrokerCPU, results.CauseDisk, results.CauseMemory,
	results.CauseSendThreads, results.CausePullThreads, results.CauseDispatch, results.CauseTimers, results.CauseReplication,
}

// considerOtherTraffic adds the traffic of other clients to an inquiry that suspects a resource which they share. Nearly every
// production broker has such traffic, so it is a suspect only where it stands out.
func (s *sendPath) considerOtherTraffic(q *inquiry) {
	history := s.phase.run.historyOf(s.name)
	traffic := history.traffic()
	isUnexplained := len(q.suspects) == 0
	if traffic.othersLoad() == 0 || (!isUnexplained && !q.hasSuspect(sharedResources...)) {
		return
	}
	q.cite(describeOtherTraffic(traffic, history.otherTraffic))

	var otherBytes float64
	for _, busy := range history.otherTraffic {
		otherBytes += busy.BytesPerSecond
	}

	outweighsRun := traffic.othersShare() >= 1 || otherBytes >= traffic.ownBytes
	standsOut := !slices.ContainsFunc(s.phase.nodesWith(results.RoleMaster), func(n *nodeEvidence) bool {
		isAsBusy := worseFactor*s.phase.run.historyOf(n.Name).traffic().othersLoad() > traffic.othersLoad()
		return n.Name != s.name && isAsBusy && !s.phase.isInTrouble(n.Name)
	})

	switch {
	case !outweighsRun || !standsOut:
	case q.isDecided() && q.hasSuspect(results.CauseBandwidth):
		// Whoever sends the most fills the link.
		q.reopen(certain, results.CauseOtherTraffic)
	case q.hasSuspect(results.CauseNetworkDelay):
		// A link that is always full has a queue of constant length.
		q.reopen(likely, results.CauseOtherTraffic).suspect(possible, results.CauseBandwidth)
	default:
		q.reopen(likely, results.CauseOtherTraffic)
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

// considerSettings adds what sets the broker's configuration apart. That is a suspect unless the cause is known.
func (s *sendPath) considerSettings(q *inquiry) {
	differences := s.citeDifferences()
	if differences.IsZero() || q.where != "" {
		return
	}

	q.cite(differences)
	if !q.isDecided() && !q.hasSuspect(results.CauseSetting) {
		lastShown := min(len(q.suspects), maxCandidates-1)
		q.suspects = slices.Insert(q.suspects, lastShown, suspect{cause: results.CauseSetting, fit: likely})
	}
}
