package load

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/load/internal/accounting"
	"rmqbench/workloads/internal/load/internal/generator"
	"rmqbench/workloads/internal/load/internal/layout"
	"rmqbench/workloads/internal/payload"
)

// After the load, a run reads its topics back from the current masters if anything is in doubt: a message that was not
// delivered or has no subscriber, a fault, an outage, a change of the route, or an offset conflict. Any other run has proof
// of its deliveries already, and spares the target the load.
//
// An acknowledged message that is in no queue is lost to the groups that have not received it. It is missing after a fault
// even if it was consumed, because brokers that replicate too late can lose messages that they have already delivered.

const (
	offsetRangeTimeout = 5 * time.Second
	readStallTimeout   = time.Minute

	// maxReadAttempts keeps one slow response from leaving a run without proof.
	maxReadAttempts = 3
	// minReadBackRate is the rate in bytes per second at which an external cluster may be read back, if the load was slower.
	minReadBackRate = 16 << 20
	// messageOverhead is added to the size of each message, so that the rate in bytes also bounds the rate of messages.
	messageOverhead = 1 << 10
	// longReadBack is the number of messages from which the read-back is announced.
	longReadBack = 200_000
)

var (
	errExpired  = i18n.Errorf("retention has deleted messages of this run")
	errUnrouted = i18n.Errorf("a broker has not returned to the route")
)

// isReadFailure reports whether an error of readBack means that the target did not serve the read.
func isReadFailure(err error) bool {
	isOwnLimit := errors.Is(err, errNoTopicReader) || errors.Is(err, generator.ErrStopped) || isDenied(err)
	return err != nil && !isOwnLimit && !errors.Is(err, errExpired)
}

// isDenied reports whether an error of readBack means that the run has no right to read. A topic that no longer exists is
// the target's failure instead.
func isDenied(err error) bool {
	return errors.Is(err, driver.ErrForbidden) || errors.Is(err, driver.ErrUnauthenticated)
}

// canReadBack reports whether the run has the means to read its topics back.
func (co *coordinator) canReadBack() bool { return co.admin.topics != nil || co.readFrom != nil }

// readBack tells the ledger which messages are in the topics, and attributes each missing message to the fault or outage
// that lost it. The error says why the topics could not be read. The end of ctx makes the run incomplete.
func (co *coordinator) readBack(ctx context.Context, outages []results.Outage) error {
	co.events.mu.Lock()
	defer co.events.mu.Unlock()
	co.readOffsetRangesForSkips(ctx)

	var unplanned []*results.Outage
	for i := range outages {
		o := &outages[i]
		if o.Clients == results.Producers && !slices.ContainsFunc(co.events.faults, func(f watchedFault) bool {
			return mayHaveCaused(&f.Fault, o)
		}) {
			unplanned = append(unplanned, o)
		}
	}

	// A client-only read cannot prove that a delivered message is gone, so only undelivered messages are worth one.
	wasDisrupted := len(co.events.faults)+len(unplanned)+co.route.changes > 0 || co.collector.ledger.HasConflicts()
	checksDelivered := co.readFrom == nil && (wasDisrupted || co.checksDisappeared())
	if !checksDelivered && !co.collector.ledger.NeedsReadBack() {
		return nil
	}

	read, err := co.readStored(ctx)
	if ctx.Err() != nil {
		co.end.fail(interrupted(ctx, co.clock.Elapsed()))
		err = generator.ErrStopped
	}
	if read != nil { // even a part of the messages shows which of them are safe
		co.collector.ledger.RecordReadBack(read)
	}
	if co.readFrom == nil {
		co.chargeMissing(ctx, unplanned, read, err)
	}
	return err
}

// chargeMissing attributes each missing message to the fault or outage that lost it. err is the error of the read.
func (co *coordinator) chargeMissing(ctx context.Context, unplanned []*results.Outage, read *ledger.ReadBack, err error) {
	var found []ledger.SequenceSet
	if err == nil {
		found = read.Found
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

		f.Unread = err != nil
		switch {
		case f.Unread && !errors.Is(err, errNoTopicReader):
			f.AddNotes(i18n.Coded("readBack.failed", "the check for missing messages failed: %v", err))
		case f.Unread && i == 0:
			f.AddNotes(i18n.Coded("readBack.notOffered",
				"the topics cannot be read again, so a missing message is noticed only if it never arrives"))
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
}

// chargeOutage is recordMissing for an outage that no fault explains.
func (co *coordinator) chargeOutage(ctx context.Context, o *results.Outage, found []ledger.SequenceSet) {
	var f watchedFault
	co.collector.view(func(a *accounting.Aggregator) { f.acked = a.AckedBy(o) })
	co.recordMissing(ctx, &f, found)
	o.Missing = new(f.MissingCount)

	if f.MissingCount > 0 {
		co.events.notes = append(co.events.notes, i18n.Coded("outage.missing",
			"%d acknowledged messages were missing after the outage of %s at %s", f.MissingCount, o.BrokerName(),
			i18n.Micros(o.AtMillis*1000)))
	}
}

func isCorruption(f watchedFault) bool { return f.Action == string(faults.Corrupt) }

func (co *coordinator) checksDisappeared() bool {
	return slices.ContainsFunc(co.plan.Thresholds, func(t workloads.Threshold) bool {
		return !t.Default && t.Metric == results.KindDisappeared
	})
}

// readOffsetRangesForSkips tells the ledger which offsets the queues still have, for the groups that may have skipped
// offsets. If the query fails, the group's skips count as unexplained.
func (co *coordinator) readOffsetRangesForSkips(ctx context.Context) {
	if co.end.isAborted() || co.admin.positions == nil || !co.mayExpire() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, co.layout.ScaleTimeout(offsetRangeTimeout))
	defer cancel()
	for i, g := range co.groups {
		if !co.collector.ledger.NeedsOffsetRanges(i) {
			continue
		}

		ranges, err := co.positions(ctx, g)
		if err != nil {
			co.log.Warn("reading the offset range of queues", "group", g.spec.Name, "error", err)
			continue
		}

		co.collector.ledger.SetOffsetRanges(i, ranges)
	}
}

// mayExpire reports whether a queue that begins later than before is explained by retention. After a corrupt fault, the
// corruption may have destroyed its beginning.
func (co *coordinator) mayExpire() bool { return !co.plan.HasFault(faults.Corrupt) }

// sentTopics returns the names on the target of the topics that the run sends to, each with a consumer group that may read
// it, or "".
func (co *coordinator) sentTopics() (readers map[string]string) {
	readers = map[string]string{}
	for _, p := range co.plan.Producers {
		reader := ""
		if i := slices.IndexFunc(co.groups, func(g *consumerGroup) bool { return g.spec.Topic == p.Topic }); i >= 0 {
			reader = co.groups[i].name()
		}
		for _, topic := range co.layout.Topics[p.Topic].Names {
			readers[topic] = reader
		}
	}

	return readers
}

// forEachSentTopic calls f concurrently for sentTopics, until one topic has failed. f may be called again for a topic.
func (co *coordinator) forEachSentTopic(ctx context.Context, f func(ctx context.Context, topic, reader string) error) error {
	readers := co.sentTopics()
	topics := slices.Sorted(maps.Keys(readers))

	return driver.ForEach(ctx, len(topics), adminConcurrency, func(ctx context.Context, i int) error {
		for attempt := 1; ; attempt++ {
			err := f(ctx, topics[i], readers[topics[i]])
			if !isReadFailure(err) || attempt == maxReadAttempts || ctx.Err() != nil {
				return err
			}
		}
	})
}

// findTopicEnds records where the run's messages will begin in the existing topics of a client-only run, so that the
// read-back does not read what the topics held before. A run that may not read goes on without a read-back.
func (co *coordinator) findTopicEnds(ctx context.Context) error {
	if !co.seesGroups() || co.plan.ConsumesOnly() {
		return nil
	}

	var mu sync.Mutex
	ends := topicOffsets{}
	err := co.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
		positions, err := co.admin.groups.Positions(ctx, reader, topic)
		mu.Lock()
		defer mu.Unlock()

		ends[topic] = map[driver.Queue]int64{}
		for q, p := range positions {
			ends[topic][q] = p.Max
		}
		return err
	})
	if err != nil {
		co.log.Info("the run cannot read its messages back", "error", err)
		return nil
	}

	co.readFrom = ends
	return nil
}

// readStored returns the messages of the run that are in its topics. After an error, it returns those that it has
// found.
func (co *coordinator) readStored(ctx context.Context) (*ledger.ReadBack, error) {
	if co.end.isAborted() {
		return nil, generator.ErrStopped
	}
	if !co.canReadBack() {
		return nil, errNoTopicReader
	}
	if total, _ := co.collector.ledger.Progress(); total.Acked >= longReadBack {
		notice := i18n.Sprintf("reading %s messages back, to check that none is lost", i18n.Count(total.Acked))
		co.collector.out.show(func() { co.cfg.Notice(notice) })
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := newTopicScan(co.layout, co.readBackRate(), cancel)
	defer r.stalled.Stop()

	var err error
	if co.readFrom == nil {
		err = co.forEachSentTopic(ctx, func(ctx context.Context, topic, _ string) error {
			return co.admin.topics.Messages(ctx, topic, func(m *driver.Received) { r.add(ctx, topic, m) })
		})
	} else {
		err = co.readAsClient(ctx, r)
	}

	// These checks come afterwards, because a broker may leave the route, and retention may run, during the read.
	if err == nil && co.route.lacksBroker() {
		err = co.checkRouted(ctx)
	}
	if err == nil && co.mayExpire() {
		err = co.checkRetention(ctx)
	}
	if err != nil {
		r.read.Dispatched = nil
	}
	r.read.Complete = err == nil && co.readFrom == nil
	return &r.read, err
}

// readAsClient reads what was sent since findTopicEnds, with the rights of a consumer. A consumer cannot ask whether a broker
// has made all its messages readable, so a first pass finds out how far it has come. A second pass reads what has become
// readable meanwhile.
func (co *coordinator) readAsClient(ctx context.Context, r *topicScan) error {
	pass := func() error {
		return co.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
			from := r.resumeFrom(topic, co.readFrom[topic])
			return co.admin.groups.Uncommitted(ctx, reader, topic, from, func(m *driver.Received) { r.add(ctx, topic, m) })
		})
	}
	if err := pass(); err != nil {
		return err
	}

	r.markDispatched()
	return pass()
}

// checkRouted returns errUnrouted unless the brokers that had left the route when the load ended are back. The messages of an
// absent broker would seem to be gone.
func (co *coordinator) checkRouted(ctx context.Context) error {
	masters, err := co.admin.routes.Masters(ctx, co.layout.Topics[co.plan.Producers[0].Topic].Names[0])
	if err == nil && slices.ContainsFunc(co.route.absentBrokers(), func(broker string) bool { return masters[broker] == "" }) {
		return errUnrouted
	}
	return err
}

// checkRetention returns errExpired if a queue no longer begins at or before the run's first message.
func (co *coordinator) checkRetention(ctx context.Context) error {
	return co.forEachSentTopic(ctx, func(ctx context.Context, topic, reader string) error {
		positions, err := co.admin.positions.Positions(ctx, reader, topic)
		for q, p := range positions {
			if p.Min > co.readFrom[topic][q] {
				return errExpired
			}
		}
		return err
	})
}

// readBackRate returns the limit of the read-back, in bytes per second. A cluster that others use is read no faster than the
// load has written to it. One that the run has started is limited only by the number of reads in flight.
func (co *coordinator) readBackRate() rate.Limit {
	if !co.cfg.HasOtherUsers {
		return rate.Inf
	}

	total, _ := co.collector.ledger.Progress()
	var bytes int64
	co.collector.view(func(a *accounting.Aggregator) { bytes = a.AckedBytes() })
	return rate.Limit(max(minReadBackRate, results.PerSecond(bytes+total.Acked*messageOverhead, co.clock.LoadEnd())))
}

// topicScan collects the messages of a read-back. It is safe for concurrent use.
type topicScan struct {
	layout  *layout.Layout
	limiter *rate.Limiter
	stalled *time.Timer // ends the read after readStallTimeout without a message

	mu     sync.Mutex
	read   ledger.ReadBack
	latest []map[string]int64 // by producer number and broker: the highest sequence number that was found
	next   topicOffsets       // the offsets after those that were read
}

func newTopicScan(l *layout.Layout, limit rate.Limit, cancel func()) *topicScan {
	producers := l.Producers() * l.Generators
	s := &topicScan{layout: l, limiter: rate.NewLimiter(limit, minReadBackRate), next: topicOffsets{}}
	s.stalled = time.AfterFunc(l.ScaleTimeout(readStallTimeout), cancel)
	s.read.Found = make([]ledger.SequenceSet, producers)
	s.read.Altered = make([]ledger.SequenceSet, producers)

	for range producers {
		s.latest = append(s.latest, map[string]int64{})
	}

	return s
}

// add takes a message that was read from a topic. It blocks for as long as the limit on the rate requires.
func (s *topicScan) add(ctx context.Context, topic string, m *driver.Received) {
	// The wait fails only if ctx has ended, which also ends the read.
	_ = s.limiter.WaitN(ctx, min(len(m.Body)+messageOverhead, s.limiter.Burst()))
	s.stalled.Reset(s.layout.ScaleTimeout(readStallTimeout))

	id, err := s.layout.Identify(m)
	isAltered := errors.Is(err, payload.ErrCorrupt)

	s.mu.Lock()
	defer s.mu.Unlock()
	if next := s.next[topic]; next != nil {
		next[driver.Queue{Broker: m.Broker, ID: m.Queue}] = m.Offset + 1
	}
	if isAltered {
		s.read.Altered[id.Producer].Add(id.Sequence)
	}
	if err == nil || isAltered {
		s.read.Found[id.Producer].Add(id.Sequence)
		s.latest[id.Producer][m.Broker] = max(s.latest[id.Producer][m.Broker], id.Sequence)
	}
}

// resumeFrom returns the offsets at which the next pass over a topic begins. The first pass begins at first.
func (s *topicScan) resumeFrom(topic string, first map[driver.Queue]int64) map[driver.Queue]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.next[topic] == nil {
		s.next[topic] = maps.Clone(first)
	}
	return maps.Clone(s.next[topic])
}

// markDispatched sets ledger.ReadBack.Dispatched to the messages that were found so far.
func (s *topicScan) markDispatched() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, byBroker := range s.latest {
		s.read.Dispatched = append(s.read.Dispatched, maps.Clone(byBroker))
	}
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
		producer -= max(1, co.plan.Producers[g].Count)
		if producer < 0 {
			return &co.plan.Producers[g]
		}
	}
}

func (co *coordinator) locateMissing(ctx context.Context, producer int, seq int64) results.Missing {
	m := co.collector.ledger.Locate(producer, seq)
	sender := co.generators[producer/co.layout.Producers()]

	// If the generator does not know the location, the ledger's location is kept.
	if at, _ := sender.Locate(ctx, generator.MessageID{Producer: producer, Sequence: seq}); at != nil {
		m.Broker = at.Queue.Broker
		m.Queue = int(at.Queue.ID)
		m.Offset = at.Offset
		if co.layout.Topics[co.groupOfProducer(producer).Topic].Count > 0 {
			m.TopicIndex = &at.TopicIndex
		}
	}

	return m
}
