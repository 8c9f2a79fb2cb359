package load

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/accounting"
	"rmqbench/workloads/load/internal/generator"
	"rmqbench/workloads/load/internal/layout"
)

// After a run with faults, outages or changes of the route, the run's topics are read back once, from the current masters. A
// message that was acknowledged before the end of a fault, and is in no queue any more, is missing, even if the message was
// consumed: brokers that replicate too late can lose messages that they have already delivered. A message that was received
// and is in no queue has disappeared, whether or not it was acknowledged.
//
// Reading back loads the target and takes time, so any other run reads back only if a threshold refers to disappeared
// messages, or if an offset conflict shows that a log was rewritten.

const (
	readBackTimeout    = time.Minute
	offsetRangeTimeout = 5 * time.Second
)

var errExpired = i18n.Errorf("retention has deleted messages of this run")

// readBack finds the messages that have disappeared, and the messages that are missing after faults and outages. Each
// missing message is attributed to the fault or outage that lost it. readBack stops when ctx ends. The error says why the
// topics could not be read.
func (co *coordinator) readBack(ctx context.Context, outages []results.Outage) error {
	co.events.mu.Lock()
	defer co.events.mu.Unlock()
	co.readOffsetRangesForSkips(ctx)
	var unplanned []*results.Outage
	for i := range outages {
		o := &outages[i]
		if o.Clients == results.Producers && !slices.ContainsFunc(co.events.faults, func(f watchedFault) bool { return mayHaveCaused(&f.Fault, o) }) {
			unplanned = append(unplanned, o)
		}
	}
	if len(co.events.faults)+len(unplanned)+co.route.changes == 0 && !co.checksDisappeared() && !co.collector.ledger.HasConflicts() {
		return nil
	}
	found, err := co.readStored(ctx)
	if err == nil && len(co.plan.Consumers) > 0 {
		co.collector.ledger.RecordReadBack(found)
	}
	if len(unplanned) > 0 && err != nil && !errors.Is(err, errNoTopicReader) && !co.end.isAborted() {
		co.events.notes = append(co.events.notes, i18n.Coded("readBack.failed", "the check for missing messages failed: %v", err))
	}
	chargeOutages := func(beforeMillis int64) {
		for ; err == nil && len(unplanned) > 0 && unplanned[0].AtMillis < beforeMillis; unplanned = unplanned[1:] {
			co.chargeOutage(ctx, unplanned[0], found)
		}
	}
	// The faults are in the order of their ends, so a short fault within a long fault is blamed for what was missing when
	// the short fault ended.
	for i := range co.events.faults {
		f := &co.events.faults[i]
		chargeOutages(f.AtMillis)
		switch f.Unread = err != nil; {
		case f.Unread && !errors.Is(err, errNoTopicReader):
			f.AddNotes(i18n.Coded("readBack.failed", "the check for missing messages failed: %v", err))
		case f.Unread && i == 0:
			f.AddNotes(i18n.Coded("readBack.notOffered",
				"the topics cannot be read again, so a missing message is noticed only if it never arrives, and then counts as lost"))
		}
		co.recordMissing(ctx, f, found) // found is empty after an error
		if f.MissingCount > 0 {
			co.events.notes = append(co.events.notes, i18n.Coded("fault.missing",
				"%d acknowledged messages were missing after %s %s", f.MissingCount, i18n.Term(f.Action), i18n.Term(f.Target)))
		}
		if f.MissingCount > 0 && slices.ContainsFunc(co.events.faults[i+1:], isCorruption) {
			f.AddNotes(i18n.Coded("fault.laterCorruption", "a later corruption may have destroyed them"))
		}
	}
	chargeOutages(math.MaxInt64)
	return err
}

// chargeOutage is recordMissing for an outage that no fault explains.
func (co *coordinator) chargeOutage(ctx context.Context, o *results.Outage, found []ledger.SequenceSet) {
	var f watchedFault
	co.collector.view(func(a *accounting.Aggregator) { f.acked = a.AckedBy(o) })
	co.recordMissing(ctx, &f, found)
	if o.Missing = new(f.MissingCount); f.MissingCount > 0 {
		co.events.notes = append(co.events.notes, i18n.Coded("outage.missing",
			"%d acknowledged messages were missing after the outage of %s at %s", f.MissingCount, o.BrokerName(), i18n.Micros(o.AtMillis*1000)))
	}
}

func isCorruption(f watchedFault) bool { return f.Action == string(faults.Corrupt) }

func (co *coordinator) checksDisappeared() bool {
	return slices.ContainsFunc(co.plan.Thresholds, func(t workloads.Threshold) bool { return !t.Default && t.Metric == results.KindDisappeared })
}

// readOffsetRanges tells the ledger which offsets the queues of a group still have. It returns errExpired if retention has
// deleted an offset that the group received. It does nothing if the plan has a corrupt fault, because messages that the
// corruption destroyed would be attributed to retention.
func (co *coordinator) readOffsetRanges(ctx context.Context, group int) error {
	if co.plan.HasFault(faults.Corrupt) {
		return nil
	}
	extents, err := co.positions(ctx, co.groups[group])
	if err == nil && co.collector.ledger.SetOffsetRanges(group, extents) {
		return errExpired
	}
	return err
}

// readOffsetRangesForSkips calls readOffsetRanges for the groups that may have skipped offsets. If the query fails, the
// group's skips count as unexplained.
func (co *coordinator) readOffsetRangesForSkips(ctx context.Context) {
	if co.end.isAborted() || co.nodeDeath != nil || co.admin.positions == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, co.layout.ScaleTimeout(offsetRangeTimeout))
	defer cancel()
	for g := range co.plan.Consumers {
		if !co.collector.ledger.NeedsOffsetRanges(g) {
			continue
		}
		if err := co.readOffsetRanges(ctx, g); err != nil && !errors.Is(err, errExpired) {
			co.log.Warn("reading the offset range of queues", "group", co.plan.Consumers[g].Name, "error", err)
		}
	}
}

// readStored returns which messages of each producer are in the topics, and intact.
func (co *coordinator) readStored(ctx context.Context) ([]ledger.SequenceSet, error) {
	if co.end.isAborted() || co.nodeDeath != nil {
		return nil, generator.ErrStopped
	}
	if co.admin.topics == nil {
		return nil, errNoTopicReader
	}
	// Without this check, all messages of an absent broker would appear to be missing.
	if co.route.lacksBroker() && len(co.events.faults) == 0 {
		return nil, i18n.Errorf("a broker has not returned to the route")
	}
	total, _ := co.collector.ledger.Progress()
	if n := total.Acked; n > ledger.MaxReadBack || co.collector.ledger.ExceedsReadBack() {
		return nil, i18n.Errorf("%d messages are too many to be read back", max(n, total.Sent))
	}
	ctx, cancel := context.WithTimeout(ctx, readBackTimeout)
	defer cancel()
	found := make([]ledger.SequenceSet, co.layout.Producers()*len(co.generators))
	var mu sync.Mutex
	record := func(r *driver.Received) {
		if id, intact := co.layout.Identify(r); intact && id.Producer < len(found) {
			mu.Lock()
			defer mu.Unlock()
			found[id.Producer].Add(id.Sequence)
		}
	}
	for _, t := range co.plan.Topics {
		err := forEachTopic(ctx, co.layout.Topics[t.Name], func(ctx context.Context, _ int, topic string) error {
			return co.admin.topics.Messages(ctx, topic, record)
		})
		if err != nil {
			return nil, err
		}
	}
	if co.collector.ledger.AllStored(found) {
		return found, nil
	}
	for g := range co.plan.Consumers { // afterwards, because retention may run during the read
		if err := co.readOffsetRanges(ctx, g); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// recordMissing records the messages that were acknowledged by the end of the fault and are not in found, which is indexed
// by producer. It adds these messages to found, so that later faults are not blamed for them as well.
func (co *coordinator) recordMissing(ctx context.Context, f *watchedFault, found []ledger.SequenceSet) {
	for p := range found {
		if layout.HoldsBack(co.groupOfProducer(p)) {
			continue
		}
		for from, to := range f.acked[p].Minus(&found[p]) {
			for seq := from; seq < to; seq++ {
				f.MissingCount++
				if len(f.Missing) < results.MaxViolations {
					f.Missing = append(f.Missing, co.locateMissing(ctx, p, seq))
				}
			}
		}
		found[p].Union(&f.acked[p])
	}
}

func (co *coordinator) groupOfProducer(producer int) *workloads.Producer {
	producer %= co.layout.Producers() // each generator has the same producers
	for g := 0; ; g++ {
		if producer -= max(1, co.plan.Producers[g].Count); producer < 0 {
			return &co.plan.Producers[g]
		}
	}
}

func (co *coordinator) locateMissing(ctx context.Context, producer int, seq int64) results.Missing {
	m := co.collector.ledger.Locate(producer, seq)
	sender := co.generators[producer/co.layout.Producers()]
	// If the generator does not know the location, the ledger's location is kept.
	if at, _ := sender.Locate(ctx, generator.MessageID{Producer: producer, Sequence: seq}); at != nil {
		m.Broker, m.Queue, m.Offset = at.Queue.Broker, int(at.Queue.ID), at.Offset
		if co.layout.Topics[co.groupOfProducer(producer).Topic].Count > 0 {
			m.TopicIndex = &at.TopicIndex
		}
	}
	return m
}
