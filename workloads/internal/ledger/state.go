package ledger

import (
	"slices"
	"sync"
	"time"

	"rmqbench/results"
)

// state is the part of a ledger from which the result is computed (summary.go), and which is saved (file.go). A state that
// was read from a file has only the fields that are marked as saved, here and in the types below it.
type state struct {
	run         uint64
	savedAt     time.Time // zero if it was never saved
	brokers     []string
	subscribers []*subscriber
	accounts    []*account // by producer number, for all generators

	readBack bool // the topics were read back, so that account.gone and account.unread are known
	readAll  bool // the read-back has seen every stored message, so that account.disappeared is known

	// During an import, mu guards the following fields.
	mu              sync.Mutex
	foreign         int64 // deliveries of messages that are not of this run
	corrupt         int64 // deliveries with a damaged identity
	misrouted       int64 // deliveries to a group that does not subscribe to the message
	violations      []results.Violation
	offsetsObserved bool              // some acknowledgement or delivery had an offset
	conflicts       []*queueConflicts // of the queues that have any

	// The fields above are saved in the file. The fields below exist only during a run.

	violationCounts kindCounts                                // guarded by mu
	suspects        *suspects                                 // nil without Config.TracesLosses
	interim         bool                                      // this is a copy that Ledger.Interim has made
	onSkipped       func(group, phase int, mayBeDelayed bool) // see Config
}

func (s *state) addViolation(violation results.Violation) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.violations = s.violationCounts.appendTo(s.violations, violation)
}

// removeViolation removes the latest violation of a kind that addViolation has listed for a message.
func (s *state) removeViolation(kind string, producer int, seq int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := len(s.violations) - 1; i >= 0; i-- {
		if v := &s.violations[i]; v.Sequence == seq && v.Producer == producer && v.Kind == kind {
			s.violations = slices.Delete(s.violations, i, i+1)
			s.violationCounts[kind]--
			return
		}
	}
}

// kindCounts caches how many violations of each kind a list has. It is nil if they have not been counted yet.
type kindCounts map[string]int

// appendTo appends a violation unless the list has MaxViolationsInFile of its kind.
func (c *kindCounts) appendTo(list []results.Violation, violation results.Violation) []results.Violation {
	if *c == nil {
		*c = kindCounts{}
		for i := range list {
			(*c)[list[i].Kind]++
		}
	}

	if (*c)[violation.Kind] >= results.MaxViolationsInFile {
		return list
	}

	(*c)[violation.Kind]++
	return append(list, violation)
}

// newViolation returns a violation about an observed message. group is empty if it concerns no particular group.
func newViolation(kind, group string, message results.Observation) results.Violation {
	return results.Violation{
		Kind:     kind,
		Group:    group,
		Producer: message.Producer,
		Sequence: message.Sequence,
		Broker:   message.Broker,
		Queue:    message.Queue,
		Offset:   message.Offset,
	}
}

// newObservation describes a message at a location.
func (s *state) newObservation(producer, seq int64, where location) results.Observation {
	return results.Observation{
		Producer: int(producer),
		Sequence: seq,
		Broker:   s.brokers[where.Broker],
		Queue:    int(where.Queue),
		Offset:   where.Offset,
	}
}

// withoutLocation describes a message whose location is not known.
func withoutLocation(producer int, seq int64) results.Observation {
	return results.Observation{Producer: producer, Sequence: seq, Queue: -1, Offset: -1}
}

// violationOf returns a violation about a delivery.
func (s *state) violationOf(kind string, receipt *receipt) results.Violation {
	message := s.newObservation(int64(receipt.producer), receipt.sequence, receipt.location)
	violation := newViolation(kind, s.subscribers[receipt.subscriber].name, message)
	violation.Retry = receipt.flags.has(flagRetryTopic)
	violation.ReceivedAt = timeOf(receipt.at)

	// The latency counts from a time in the identity. A due time is a whole millisecond.
	from := violation.ReceivedAt.Add(-time.Duration(receipt.latencyMicros) * time.Microsecond)
	if receipt.flags.has(flagDelayed) {
		violation.DueAt = from.Round(time.Millisecond)
	} else if hasIdentity := receipt.sequence >= 0; hasIdentity {
		violation.SentAt = from
	}
	return violation
}

func (s *state) reportViolation(kind string, receipt *receipt) {
	s.addViolation(s.violationOf(kind, receipt))
}

// messageViolation returns a violation about a message whose location is not known.
func (s *subscriber) messageViolation(kind string, producer int, seq int64) results.Violation {
	return newViolation(kind, s.displayName(), withoutLocation(producer, seq))
}

// offsetViolation returns a violation about an offset whose message is not known.
func (s *subscriber) offsetViolation(kind string, queue *queueState, offset int64) results.Violation {
	violation := s.messageViolation(kind, -1, -1)
	violation.Broker = queue.broker
	violation.Queue = int(queue.id)
	violation.Offset = offset
	violation.Retry = queue.isRetry
	return violation
}
