package results

import "fmt"

// Consistency holds the results of the checks that Jepsen's queue checker
// (jepsen.tests.kafka) makes on offsets. A nil count means "not checked": the driver, the
// consumer mode or the run could not tell. Each anomaly has a violation kind of the same
// name as its count.
type Consistency struct {
	// OffsetMismatches counts messages that were received from another broker, queue or
	// offset than their acknowledgement named. A message that was received from two offsets
	// is a duplicate instead.
	OffsetMismatches *int64 `json:"offsetMismatches"`
	// OffsetsCompared counts the deliveries that were compared with an acknowledgement.
	OffsetsCompared int64 `json:"offsetsCompared"`
	// OffsetConflicts counts offsets at which two different messages were acknowledged or
	// received.
	OffsetConflicts *int64 `json:"offsetConflicts"`
	// Disappeared counts messages that a consumer received and that were in no queue when
	// the topics were read back after the run.
	Disappeared *int64 `json:"disappeared"`
	ConsumerOrder
}

// ConsumerOrder is the part of Consistency that also exists for each consumer group. For a
// whole run it is the sum over the groups that were checked.
type ConsumerOrder struct {
	// SkippedOffsets counts offsets that consumers passed over, other than by a rewind or
	// because retention had deleted them.
	SkippedOffsets *int64 `json:"skippedOffsets"`
	// BackwardSteps counts the times that a consumer fetched an offset at or below the
	// previous one, other than after a rewind, a rebalance or a fault.
	BackwardSteps *int64 `json:"backwardSteps"`
}

// Violation kinds of the consistency checks, and their names in thresholds.
const (
	KindOffsetMismatch = "offsetMismatches"
	KindOffsetConflict = "offsetConflicts"
	KindDisappeared    = "disappeared"
	KindSkippedOffset  = "skippedOffsets"
	KindBackwardStep   = "backwardSteps"
)

// ConsistencyChecks lists the names of the counts of Consistency.
var ConsistencyChecks = []string{KindOffsetMismatch, KindOffsetConflict, KindSkippedOffset, KindBackwardStep, KindDisappeared}

// Count returns the count of one of ConsistencyChecks, or nil if it was not checked.
func (c *Consistency) Count(check string) *int64 {
	switch check {
	case KindOffsetMismatch:
		return c.OffsetMismatches
	case KindOffsetConflict:
		return c.OffsetConflicts
	case KindDisappeared:
		return c.Disappeared
	}
	return c.ConsumerOrder.Count(check)
}

// Count returns the count of KindSkippedOffset or KindBackwardStep, or nil if it was not
// checked.
func (c *ConsumerOrder) Count(check string) *int64 {
	switch check {
	case KindSkippedOffset:
		return c.SkippedOffsets
	case KindBackwardStep:
		return c.BackwardSteps
	}
	return nil
}

// FailedChecks returns one reason for the verdict for each check that found an anomaly. Like
// a lost message, an anomaly is a finding about the target: the measurement stays valid.
func (c *Consistency) FailedChecks() (reasons []string) {
	for _, check := range ConsistencyChecks {
		if n := c.Count(check); n != nil && *n > 0 {
			reasons = append(reasons, fmt.Sprintf("consistency check failed: %s is %d; the ledger's violations have examples", check, *n))
		}
	}
	return reasons
}

func (c *Consistency) add(o *Consistency) {
	c.OffsetMismatches = addChecked(c.OffsetMismatches, o.OffsetMismatches)
	c.OffsetsCompared += o.OffsetsCompared
	c.OffsetConflicts = addChecked(c.OffsetConflicts, o.OffsetConflicts)
	c.Disappeared = addChecked(c.Disappeared, o.Disappeared)
	c.ConsumerOrder.Add(&o.ConsumerOrder)
}

// Add adds the counts of o. A count stays nil only if neither side was checked.
func (c *ConsumerOrder) Add(o *ConsumerOrder) {
	c.SkippedOffsets = addChecked(c.SkippedOffsets, o.SkippedOffsets)
	c.BackwardSteps = addChecked(c.BackwardSteps, o.BackwardSteps)
}

// addChecked returns the sum of the counts that were checked, or nil if neither was.
func addChecked(a, b *int64) *int64 {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return new(*a + *b)
}

// Observation is a message at an offset, as an acknowledgement or a delivery showed it.
// Producer and Sequence are -1 if the message is not known.
type Observation struct {
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
}

// LedgerFile is the name of the ledger's file in a run's directory; see package workloads/ledger.
const LedgerFile = "ledger.bin"

// MaxViolations is how many violations of each kind a ledger names. It counts all of them.
const MaxViolations = 100

// Kinds of violations.
const (
	KindLost         = "lost"
	KindDuplicated   = "duplicated"
	KindOutOfOrder   = "outOfOrder"
	KindCorrupt      = "corrupt"
	KindForeign      = "foreign"
	KindUnsubscribed = "unsubscribed" // ours, but the group did not subscribe to it; counted as foreign
	KindVisible      = "visible"      // rolled back, and received nevertheless
	KindEarly        = "early"        // received before it was due
	KindNotReplayed  = "notReplayed"  // after the offset of a rewind, and not delivered again
)
