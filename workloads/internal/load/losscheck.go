package load

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/accounting"
	"rmqbench/workloads/internal/load/clock"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/readback"
)

const (
	offsetRangeTimeout = 5 * time.Second
	// longReadBack is the number of messages from which the read-back is announced.
	longReadBack = 200_000
)

// lossCheck reads the topics back after the load if anything is in doubt: a message that was not delivered or has no
// subscriber, a fault, an outage, a change of the route, or an offset conflict. Any other run has proof of its deliveries
// already, and spares the target the load.
//
// An acknowledged message that is in no queue is lost to the groups that have not received it. It is missing after a fault
// even if it was consumed, because brokers that replicate too late can lose messages that they have already delivered.
//
// The check runs when all events are over, so it uses faults and route without a lock.
type lossCheck struct {
	layout     *layout.Layout
	clock      *clock.Run
	log        *slog.Logger
	end        *ending
	collector  *collector
	generators fleet
	groups     consumerGroups
	topics     *readback.Reader
	faults     *faultLog
	route      *routeState
	// limitsRate is for a cluster that others use, which is read no faster than the load has written to it. Otherwise only
	// the number of reads in flight is limited.
	limitsRate bool
}

// isReadFailure reports whether an error of lossCheck.run means that the target did not serve the read.
func isReadFailure(err error) bool {
	return readback.IsFailure(err) && !errors.Is(err, generator.ErrStopped)
}

// run tells the ledger which messages are in the topics, and attributes each missing message to the fault or outage that
// lost it. The error says why the topics could not be read. The end of ctx makes the run incomplete.
func (c *lossCheck) run(ctx context.Context, outages []results.Outage) error {
	c.readOffsetRanges(ctx)

	// A client-only read cannot prove that a delivered message is gone, so only undelivered messages are worth one.
	unplanned := c.unplannedOutages(outages)
	wasDisrupted := len(c.faults.watched)+len(unplanned)+c.route.changes > 0 || c.collector.ledger.HasConflicts()
	checksDelivered := !c.topics.ReadsAsClient() && (wasDisrupted || hasDisappearedThreshold(c.layout.Plan))
	needsReadBack := c.collector.ledger.NeedsReadBack()

	// A search disrupts the cluster on purpose, and reading all of its messages again would take as long as sending them. It
	// looks only for those that a consumer group has missed.
	if plan := c.layout.Plan; plan.Search != nil {
		checksDelivered = false
		needsReadBack = needsReadBack && plan.ReceivesOwnMessages()
	}
	if !checksDelivered && !needsReadBack {
		return nil
	}

	read, err := c.readTopics(ctx)
	if ctx.Err() != nil {
		c.end.fail(describeInterruption(ctx, c.clock.Elapsed()))
		err = generator.ErrStopped
	}

	if read != nil { // even a part of the messages shows which of them are safe
		c.collector.ledger.RecordReadBack(read)
	}
	if !c.topics.ReadsAsClient() {
		c.attributeMissing(ctx, unplanned, read, err)
	}
	return err
}

// unplannedOutages returns the outages of producers that no injected fault explains.
func (c *lossCheck) unplannedOutages(outages []results.Outage) (unplanned []*results.Outage) {
	for i := range outages {
		outage := &outages[i]
		mayHaveCaused := func(f watchedFault) bool {
			return slices.ContainsFunc(outage.Events, func(e results.OutageEvent) bool { return e.Is(&f.Fault) })
		}
		if outage.Clients == results.Producers && !slices.ContainsFunc(c.faults.watched, mayHaveCaused) {
			unplanned = append(unplanned, outage)
		}
	}
	return unplanned
}

// hasDisappearedThreshold reports whether the user has asked whether delivered messages are still in their topics.
func hasDisappearedThreshold(plan *workloads.Plan) bool {
	return slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool {
		return !t.Default && t.Metric == results.KindDisappeared
	})
}

// readOffsetRanges tells the ledger which offsets the queues still have, for the groups that may have skipped
// offsets. If the query fails, the group's skips count as unexplained.
func (c *lossCheck) readOffsetRanges(ctx context.Context) {
	if c.end.isAborted() || !readback.MayExpire(c.layout.Plan) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.layout.ScaleTimeout(offsetRangeTimeout))
	defer cancel()

	for i, g := range c.groups {
		if g.positions == nil || !c.collector.ledger.NeedsOffsetRanges(i) {
			continue
		}

		ranges, err := g.fetchPositions(ctx)
		if err != nil {
			c.log.Warn("reading the offset range of queues", "group", g.spec.Name, "error", err)
			continue
		}

		c.collector.ledger.SetOffsetRanges(i, ranges)
	}
}

// readTopics calls readback.Reader.Read, unless the run was aborted.
func (c *lossCheck) readTopics(ctx context.Context) (*ledger.ReadBack, error) {
	if c.end.isAborted() {
		return nil, generator.ErrStopped
	}
	if !c.topics.CanRead() {
		return nil, readback.ErrUnsupported
	}

	total, _ := c.collector.ledger.Progress()
	if total.Acked >= longReadBack {
		c.collector.showNotice(i18n.Sprintf("reading %s messages back, to check that none is lost", i18n.Count(total.Acked)))
	}

	return c.topics.Read(ctx, c.readLimit(), c.route.absentBrokers())
}

// awaitDeferred waits until the delayed and transactional messages without a subscriber are in their
// topics. Their due times are only estimates: a commit is one-way, a proxy may discard it, and a busy
// broker checks late. The drain calls this, because only a running producer can answer a check.
func (c *lossCheck) awaitDeferred(timeout time.Duration) {
	if !c.topics.CanRead() || c.layout.Plan.Search != nil { // a search does not look for these messages
		return
	}

	ctx, cancel := context.WithTimeout(c.clock.Context(), timeout)
	defer cancel()
	c.topics.Await(ctx, c.collector.ledger.UnsubscribedDeferred(), c.readLimit())
}

// readLimit returns how many bytes per second may be read.
func (c *lossCheck) readLimit() rate.Limit {
	limit := rate.Inf
	if c.limitsRate {
		total, _ := c.collector.ledger.Progress()
		c.collector.view(func(a *accounting.Aggregator) {
			limit = readback.RateOfLoad(total.Acked, a.AckedBytes(), c.clock.LoadEnd())
		})
	}

	return limit
}

// attributeMissing attributes each missing message to the first fault or outage after which it was missing.
func (c *lossCheck) attributeMissing(ctx context.Context, unplanned []*results.Outage, read *ledger.ReadBack, readErr error) {
	if readErr != nil {
		c.explainUnread(readErr)
		return
	}

	attributeToOutagesBefore := func(millis int64) {
		for len(unplanned) > 0 && unplanned[0].AtMillis < millis {
			c.attributeToOutage(ctx, unplanned[0], read.Found)
			unplanned = unplanned[1:]
		}
	}

	// The faults are in the order of their ends, so a short fault within a long fault is blamed for what was missing when
	// the short fault ended.
	for i := range c.faults.watched {
		f := &c.faults.watched[i]
		attributeToOutagesBefore(f.AtMillis)
		c.recordMissing(ctx, f, read.Found)

		missing, isKnown := f.MissingCount.Get()
		if !isKnown {
			f.AddNotes(i18n.Coded("readBack.heldBack",
				"some delayed or transactional messages were not in their topics, and may be missing or still held back"))
		}
		if missing == 0 {
			continue
		}

		c.faults.notes = append(c.faults.notes, i18n.Coded("fault.missing",
			"%d acknowledged messages were missing after %s %s", missing, i18n.Term(f.Action), i18n.Term(f.Target)))
		if slices.ContainsFunc(c.faults.watched[i+1:], isCorruption) {
			f.AddNotes(i18n.Coded("fault.laterCorruption", "a later corruption may have destroyed them"))
		}
	}

	attributeToOutagesBefore(math.MaxInt64)
}

// explainUnread notes with each fault why nobody knows whether messages are missing after it.
func (c *lossCheck) explainUnread(readErr error) {
	for i := range c.faults.watched {
		f := &c.faults.watched[i]
		switch {
		case !errors.Is(readErr, readback.ErrUnsupported):
			f.AddNotes(i18n.Coded("readBack.failed", "the check for missing messages failed: %v", readErr))
		case i == 0:
			f.AddNotes(i18n.Coded("readBack.notOffered",
				"the topics cannot be read again, so a missing message is noticed only if it never arrives"))
		}
	}
}

// attributeToOutage is recordMissing for an outage that no fault explains.
func (c *lossCheck) attributeToOutage(ctx context.Context, o *results.Outage, found []ledger.SequenceSet) {
	f := watchedFault{acked: c.collector.history.acked[o.AtMillis]}
	if f.acked == nil { // the outage has not ended, or there were too many
		f.acked = c.collector.ledger.SnapshotAcked()
	}

	c.recordMissing(ctx, &f, found)
	o.Missing = f.MissingCount

	if missing, ok := o.Missing.Get(); ok && missing > 0 {
		c.faults.notes = append(c.faults.notes, i18n.Coded("outage.missing",
			"%d acknowledged messages were missing after the outage of %s at %s", missing, o.BrokerName(),
			i18n.Micros(o.AtMillis*1000)))
	}
}

func isCorruption(f watchedFault) bool { return f.Action == string(faults.Corrupt) }

// recordMissing records the messages that were acknowledged by the end of the fault and are not in found, which is indexed
// by producer. It adds these messages to found, so that later faults are not blamed for them as well.
//
// An absent message that a broker may still hold back is neither missing nor safe, for this fault and for all later ones.
func (c *lossCheck) recordMissing(ctx context.Context, f *watchedFault, found []ledger.SequenceSet) {
	var count int64
	isComplete := true

	for producer := range found {
		var missing ledger.SequenceSet
		for from, to := range f.acked[producer].Minus(&found[producer]) {
			for seq := from; seq < to; seq++ {
				if c.collector.ledger.MayBeHeldBack(producer, seq) {
					isComplete = false
					continue
				}

				missing.Add(seq)
				if len(f.Missing) < results.MaxViolations {
					f.Missing = append(f.Missing, c.locateMissing(ctx, producer, seq))
				}
			}
		}

		count += missing.Len()
		found[producer].Union(&missing)
	}

	f.MissingCount = results.CountedIf(count, isComplete)
}

// groupOfProducer returns the producer group of a producer, which is given by its number in the run.
func (c *lossCheck) groupOfProducer(producer int) *workloads.Producer {
	producer %= c.layout.Producers() // each generator has the same producers
	for g := 0; ; g++ {
		producer -= max(1, c.layout.Plan.Producers[g].Count)
		if producer < 0 {
			return &c.layout.Plan.Producers[g]
		}
	}
}

// locateMissing returns where a missing message was stored, according to its acknowledgement.
func (c *lossCheck) locateMissing(ctx context.Context, producer int, seq int64) results.Missing {
	missing := c.collector.ledger.Locate(producer, seq)
	sender := c.generators[producer/c.layout.Producers()]

	// If the generator does not know the location, the ledger's location is kept.
	if at, _ := sender.Locate(ctx, generator.MessageID{Producer: producer, Sequence: seq}); at != nil {
		missing.Broker = at.Queue.Broker
		missing.Queue = int(at.Queue.ID)
		missing.Offset = at.Offset
		if c.layout.Topics[c.groupOfProducer(producer).Topic].Count > 0 {
			missing.TopicIndex = &at.TopicIndex
		}
	}

	return missing
}
