package flow

import (
	"sync"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// Entries is what a Journal has recorded between two calls of Take. Groups are indices of Plan.Consumers, and times are
// Unix nanoseconds.
type Entries struct {
	Starts   []Start
	Unacked  []Ref // flows whose first send had an error, so that the message may or may not have been stored
	Ends     []End
	Received []Received // by group
}

// Ref names a flow.
type Ref struct {
	Group int32
	Key   Key
}

// Start is a flow whose first message is about to be sent.
type Start struct {
	Ref
	Intended int64
	Request  Key // the producer and the sequence number of a request, as in the key of a chain
	// Branches is the set of the branches by which a chain is certain to reach the group.
	Branches uint64
	Phase    uint8
	// IsUncertain means that only the brokers know whether the flow reaches its group, because they evaluate a filter,
	// or must hide a message that is rolled back.
	IsUncertain bool
	// MayRepeat means that a step sends the request, and sends it again after an error or a redelivery.
	MayRepeat bool
	// LacksValue means that a request has no value to be matched by, and so no key.
	LacksValue bool
}

// End is a message that a group has processed at the end of a chain, or a possible result of a service.
type End struct {
	Ref
	At int64
	// Copy identifies the stored message, so that a result which is delivered twice does not count as two results.
	Copy   uint64
	Branch Branch // of a chain
}

// Received counts the deliveries to a group that reads results.
type Received struct{ All, WithoutValue int64 }

// Journal collects the starts and ends of flows in one generator. It is safe for concurrent use, and allocates only as much
// as its lists grow between two calls of Take.
type Journal struct {
	// OnRequest, if set, gets the value of each request that is about to be sent. The value is valid only during the call.
	OnRequest func(producer int, sequence int64, group int, value string)

	plan          *workloads.Plan
	selectors     []Selector
	results       []place // by group, like branchOffsets
	branchOffsets []Branch

	mu      sync.Mutex
	entries Entries
}

// Selector reports whether the filter of a consumer group selects a message. It is nil if only the brokers know that.
type Selector func(tag string, properties []driver.Property) bool

// NewJournal returns an empty journal. selectors has an element for each consumer group of the plan.
func NewJournal(plan *workloads.Plan, selectors []Selector) *Journal {
	j := &Journal{plan: plan, selectors: selectors, results: make([]place, len(plan.Consumers))}
	j.branchOffsets = numberBranches(plan)
	j.entries.Received = make([]Received, len(plan.Consumers))

	for i, c := range plan.Consumers {
		if c.Match != nil {
			j.results[i] = newPlace(c.Match.Result)
		}
	}
	return j
}

// NextBranch returns the branch of the message that a step publishes for one of a branch. j is nil if no group ends the chain.
func (j *Journal) NextBranch(step int, branch Branch) Branch {
	if j == nil {
		return 0
	}
	return (branch + j.branchOffsets[step]) % maxBranches
}

// RecordChainEnd records that the last group of a chain has processed a message at a time.
func (j *Journal) RecordChainEnd(group int, key Key, branch Branch, at int64) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.entries.Ends = append(j.entries.Ends, End{Ref: Ref{Group: int32(group), Key: key}, At: at, Branch: branch})
}

// RecordResult records that a group with a Match has received a message at a time. Only the Tracker knows whether the
// message is a result.
func (j *Journal) RecordResult(group int, r *driver.Received, at int64) {
	// The body is searched before the lock is taken.
	var room [4]End
	ends := room[:0]
	j.results[group].valuesOfResult(r, func(value string) {
		ends = append(ends, End{Ref: Ref{Group: int32(group), Key: keyOfValue(value)}, At: at, Copy: copyOf(r)})
	})

	j.mu.Lock()
	defer j.mu.Unlock()

	j.entries.Ends = append(j.entries.Ends, ends...)
	j.entries.Received[group].All++
	if len(ends) == 0 {
		j.entries.Received[group].WithoutValue++
	}
}

// repeatedCopy is the End.Copy of a message that the broker delivers again from elsewhere, as it does when the ack of a popped
// message is lost. The group's handler never fails, so such a message is one that the service has sent once.
const repeatedCopy = 0

// copyOf returns the End.Copy of a delivery.
func copyOf(r *driver.Received) uint64 {
	if r.Retry || r.Attempt > 0 {
		return repeatedCopy
	}

	const offsetBits = 48
	return (payload.KeyHash(r.Topic) + 3*payload.KeyHash(r.Broker)) ^ (uint64(r.Queue)<<offsetBits + uint64(r.Offset))
}

// Take returns what was recorded since the last call, and empties the journal.
func (j *Journal) Take() *Entries {
	j.mu.Lock()
	defer j.mu.Unlock()

	// The next round is likely to be as large as this one.
	taken := j.entries
	j.entries = Entries{
		Starts:   make([]Start, 0, len(taken.Starts)+len(taken.Starts)/4),
		Ends:     make([]End, 0, len(taken.Ends)+len(taken.Ends)/4),
		Received: make([]Received, len(taken.Received)),
	}
	return &taken
}
