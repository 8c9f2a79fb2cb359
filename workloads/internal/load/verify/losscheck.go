package verify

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
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/load/drive"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/layout"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/load/readback"
)

const (
	offsetRangeTimeout = 5 * time.Second
	// longReadBack is the number of messages from which the read-back is announced.
	longReadBack = 200_000
)

// LossCheck reads the topics back after the load if anything is in doubt: a message that was not delivered or has no
// subscriber, a fault, an outage, a change of the route, or an offset conflict. Any other run has proof of its deliveries
// already, and spares the target the load.
//
// An acknowledged message that is in no queue is lost to the groups that have not received it. It is missing after a fault
// even if it was consumed, because brokers that replicate too late can lose messages that they have already delivered.
//
// The check runs when all events are over, so it uses faults and route without a lock.
type LossCheck struct {
	Layout     *layout.Layout
	Clock      *clock.Run
	Log        *slog.Logger
	End        *collect.Ending
	Collector  *collect.Collector
	Generators collect.Fleet
	Groups     drive.ConsumerGroups
	Topics     *readback.Reader
	Faults     *drive.FaultLog
	Route      *observe.RouteState
	// LimitsRate is for a cluster that others use, which is read no faster than the load has written to it. Otherwise only
	// the number of reads in flight is limited.
	LimitsRate bool

	// Run sets these fields to the first messages that are missing after any fault or outage, and to the number of all.
	Missing      []results.Violation
	MissingCount int64
}

// IsReadFailure reports whether an error of LossCheck.run means that the target did not serve the read.
func IsReadFailure(err error) bool {
	return readback.IsFailure(err) && !errors.Is(err, generator.ErrStopped)
}

// Run tells the ledger which messages are in the topics, and attributes each missing message to the fault or outage that
// lost it. The error says why the topics could not be read. The end of ctx makes the run incomplete.
func (c *LossCheck) Run(ctx context.Context, outages []results.Outage) error {
	if c.Layout.Plan.ObservesOnly() {
		return nil
	}
	c.readOffsetRanges(ctx)

	// A client-only read cannot prove that a delivered message is gone, so only undelivered messages are worth one.
	unplanned := c.unplannedOutages(outages)
	wasDisrupted := len(c.Faults.Watched())+len(unplanned) > 0 || c.Route.HasChanged() || c.Collector.Ledger.HasConflicts()
	checksDelivered := !c.Topics.ReadsAsClient() && (wasDisrupted || hasDisappearedThreshold(c.Layout.Plan))
	needsReadBack := c.Collector.Ledger.NeedsReadBack()

	// A search disrupts the cluster on purpose, and reading all of its messages again would take as long as sending them. It
	// looks only for those that a consumer group has missed.
	if plan := c.Layout.Plan; plan.Search != nil {
		checksDelivered = false
		needsReadBack = needsReadBack && plan.ReceivesOwnMessages()
	}
	if !checksDelivered && !needsReadBack {
		return nil
	}

	read, err := c.ReadTopics(ctx)
	if err == nil {
		read = c.addHeld(ctx, read)
	}
	if ctx.Err() != nil {
		c.End.Fail(collect.DescribeInterruption(ctx, c.Clock.Elapsed()))
		err = generator.ErrStopped
	}

	if read != nil { // even a part of the messages shows which of them are safe
		c.Collector.Ledger.RecordReadBack(read)
	}
	if !c.Topics.ReadsAsClient() {
		c.attributeMissing(ctx, unplanned, read, err)
	}
	return err
}

// addHeld returns a read-back that also has what the brokers still hold, if a message depends on that and it can be read.
// Otherwise it returns first. The topics are read again, because they must be read after the brokers' progress.
func (c *LossCheck) addHeld(ctx context.Context, first *ledger.ReadBack) *ledger.ReadBack {
	if !first.Complete || !c.Topics.CanReadHeld() || c.Layout.Plan.Search != nil {
		return first
	}
	groups, isNeeded := c.Collector.Ledger.NeedsHeld(first)
	if !isNeeded {
		return first
	}

	var read *ledger.ReadBack
	held, err := c.Topics.ReadHeld(ctx, groups, c.Clock.Start, c.readLimit())
	if err == nil {
		read, err = c.ReadTopics(ctx)
	}
	if err != nil {
		c.Faults.AddNote(i18n.Coded("readBack.heldUnknown",
			"it is not known whether the brokers still hold the missing messages back: %v", err))
		return first
	}

	read.Held = held
	return read
}

// unplannedOutages returns the outages of producers that no injected fault explains.
func (c *LossCheck) unplannedOutages(outages []results.Outage) (unplanned []*results.Outage) {
	for i := range outages {
		outage := &outages[i]
		mayHaveCaused := func(f drive.WatchedFault) bool {
			return slices.ContainsFunc(outage.Events, func(e results.OutageEvent) bool { return e.Is(&f.Fault) })
		}
		if outage.Clients == results.Producers && !slices.ContainsFunc(c.Faults.Watched(), mayHaveCaused) {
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
func (c *LossCheck) readOffsetRanges(ctx context.Context) {
	if c.End.IsAborted() || !readback.MayExpire(c.Layout.Plan) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.Layout.ScaleTimeout(offsetRangeTimeout))
	defer cancel()

	for i, g := range c.Groups {
		if !g.CanFetchPositions() || !c.Collector.Ledger.NeedsOffsetRanges(i) {
			continue
		}

		ranges, err := g.FetchPositions(ctx)
		if err != nil {
			c.Log.Warn("reading the offset range of queues", "group", g.Spec.Name, "error", err)
			continue
		}

		c.Collector.Ledger.SetOffsetRanges(i, ranges)
	}
}

// ReadTopics calls readback.Reader.Read, unless the run was aborted.
func (c *LossCheck) ReadTopics(ctx context.Context) (*ledger.ReadBack, error) {
	if c.End.IsAborted() {
		return nil, generator.ErrStopped
	}
	if !c.Topics.CanRead() {
		return nil, readback.ErrUnsupported
	}

	total, _ := c.Collector.Ledger.Progress()
	if total.Acked >= longReadBack {
		c.Collector.ShowNotice(i18n.Sprintf("reading %s {message|messages} back, to check that none is lost", i18n.Count(total.Acked)))
	}

	return c.Topics.Read(ctx, c.readLimit(), c.Route.AbsentBrokers())
}

// awaitDeferred waits until the delayed and transactional messages without a subscriber are in their
// topics. Their due times are only estimates: a commit is one-way, a proxy may discard it, and a busy
// broker checks late. The drain calls this, because only a running producer can answer a check.
func (c *LossCheck) awaitDeferred(timeout time.Duration) {
	if !c.Topics.CanRead() || c.Layout.Plan.Search != nil { // a search does not look for these messages
		return
	}

	ctx, cancel := context.WithTimeout(c.Clock.Context(), timeout)
	defer cancel()
	c.Topics.Await(ctx, c.Collector.Ledger.UnsubscribedDeferred(), c.readLimit())
}

// isNothingHeld reports whether a run with faults has found out, within a timeout, that the brokers hold no message that
// a group misses. The drain calls this when all events are over.
func (c *LossCheck) isNothingHeld(timeout time.Duration) bool {
	if !c.Topics.CanReadHeld() || len(c.Faults.Watched()) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(c.Clock.Context(), timeout)
	defer cancel()

	held, err := c.Topics.ReadHeld(ctx, c.Collector.Ledger.GroupsWithMissing(), c.Clock.Start, c.readLimit())
	if err != nil { // the drain then takes its whole time, and Run reports the error if it persists
		c.Log.Warn("reading the messages that the brokers hold", "error", err)
		return false
	}
	return !c.Collector.Ledger.MayStillArrive(held)
}

// readLimit returns how many bytes per second may be read.
func (c *LossCheck) readLimit() rate.Limit {
	limit := rate.Inf
	if c.LimitsRate {
		total, _ := c.Collector.Ledger.Progress()
		c.Collector.View(func(a *accounting.Aggregator) {
			limit = readback.RateOfLoad(total.Acked, a.AckedBytes(), c.Clock.LoadEnd())
		})
	}

	return limit
}

// attributeMissing attributes each missing message to the first fault or outage after which it was missing.
func (c *LossCheck) attributeMissing(ctx context.Context, unplanned []*results.Outage, read *ledger.ReadBack, readErr error) {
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
	for i := range c.Faults.Watched() {
		f := &c.Faults.Watched()[i]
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

		c.Faults.AddNote(i18n.Coded("fault.missing",
			"%d acknowledged {message was|messages were} missing after %s %s", missing, i18n.Term(f.Action), i18n.Term(f.Target)))
		if slices.ContainsFunc(c.Faults.Watched()[i+1:], isCorruption) {
			f.AddNotes(i18n.Coded("fault.laterCorruption", "a later corruption may have destroyed them"))
		}
	}

	attributeToOutagesBefore(math.MaxInt64)
}

// explainUnread notes with each fault why nobody knows whether messages are missing after it.
func (c *LossCheck) explainUnread(readErr error) {
	for i := range c.Faults.Watched() {
		f := &c.Faults.Watched()[i]
		switch {
		case !errors.Is(readErr, readback.ErrUnsupported):
			f.AddNotes(i18n.Coded("readBack.failed", "the topics could not be read back after the load: %v", readErr))
		case i == 0:
			f.AddNotes(i18n.Coded("readBack.notOffered",
				"the topics cannot be read again, so a missing message is noticed only if it never arrives"))
		}
	}
}

// attributeToOutage is recordMissing for an outage that no fault explains.
func (c *LossCheck) attributeToOutage(ctx context.Context, o *results.Outage, found []ledger.SequenceSet) {
	f := drive.WatchedFault{Acked: c.Collector.History.Acked[o.AtMillis]}
	if f.Acked == nil { // the outage has not ended, or there were too many
		f.Acked = c.Collector.Ledger.SnapshotAcked()
	}

	c.recordMissing(ctx, &f, found)
	o.Missing = f.MissingCount

	if missing, ok := o.Missing.Get(); ok && missing > 0 {
		c.Faults.AddNote(i18n.Coded("outage.missing",
			"%d acknowledged {message was|messages were} missing after the outage of %s at %s", missing, o.BrokerName(),
			i18n.Micros(o.AtMillis*1000)))
	}
}

func isCorruption(f drive.WatchedFault) bool { return f.Action == string(faults.Corrupt) }

// recordMissing records the messages that were acknowledged by the end of the fault and are not in found, which is indexed
// by producer. It adds these messages to found, so that later faults are not blamed for them as well.
//
// An absent message that a broker may still hold back is neither missing nor safe, for this fault and for all later ones.
func (c *LossCheck) recordMissing(ctx context.Context, f *drive.WatchedFault, found []ledger.SequenceSet) {
	var count int64
	isComplete := true

	for producer := range found {
		var missing ledger.SequenceSet
		for from, to := range f.Acked[producer].Minus(&found[producer]) {
			for seq := from; seq < to; seq++ {
				if c.Collector.Ledger.MayBeHeldBack(producer, seq) {
					isComplete = false
					continue
				}

				missing.Add(seq)
				c.listMissing(ctx, f, producer, seq)
			}
		}

		count += missing.Len()
		found[producer].Union(&missing)
	}

	f.MissingCount = results.CountedIf(count, isComplete)
}

// listMissing adds a missing message to the examples of its fault and to c.Missing, as far as they have room.
func (c *LossCheck) listMissing(ctx context.Context, f *drive.WatchedFault, producer int, seq int64) {
	at := results.Missing{Queue: -1, Offset: -1}
	if len(f.Missing) < results.MaxViolations {
		located := c.locateMissing(ctx, producer, seq)
		f.Missing = append(f.Missing, located)
		if located.Broker != "" {
			at = located
		}
	}

	c.MissingCount++
	if len(c.Missing) < results.MaxViolationsInFile {
		c.Missing = append(c.Missing, results.Violation{
			Kind:       results.KindMissing,
			Producer:   producer,
			Sequence:   seq,
			Broker:     at.Broker,
			Queue:      at.Queue,
			Offset:     at.Offset,
			TopicIndex: at.TopicIndex,
		})
	}
}

// groupOfProducer returns the producer group of a producer, which is given by its number in the run.
func (c *LossCheck) groupOfProducer(producer int) *workloads.Producer {
	producer %= c.Layout.Producers() // each generator has the same producers
	for g := 0; ; g++ {
		producer -= max(1, c.Layout.Plan.Producers[g].Count)
		if producer < 0 {
			return &c.Layout.Plan.Producers[g]
		}
	}
}

// locateMissing returns where a missing message was stored, according to its acknowledgement.
func (c *LossCheck) locateMissing(ctx context.Context, producer int, seq int64) results.Missing {
	missing := c.Collector.Ledger.Locate(producer, seq)
	sender := c.Generators[producer/c.Layout.Producers()]

	// If the generator does not know the location, the ledger's location is kept.
	if at, _ := sender.Locate(ctx, generator.MessageID{Producer: producer, Sequence: seq}); at != nil {
		missing.Broker = at.Queue.Broker
		missing.Queue = int(at.Queue.ID)
		missing.Offset = at.Offset
		if c.Layout.Topics[c.groupOfProducer(producer).Topic].Count > 0 {
			missing.TopicIndex = &at.TopicIndex
		}
	}

	return missing
}
