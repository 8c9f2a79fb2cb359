package results

import (
	"cmp"
	"reflect"
	"slices"

	"rmqbench/internal/i18n"
)

// Consistency holds the results of the checks that Jepsen's queue checker (jepsen.tests.kafka) makes on offsets. A count
// is "not checked" if the driver, the consumer mode or the run did not allow the check. Each anomaly has a
// violation kind of the same name as its count.
type Consistency struct {
	// OffsetMismatches counts messages that were received from another broker, queue or
	// offset than their acknowledgement named. A message that was received from two offsets
	// is a duplicate instead.
	OffsetMismatches Count `json:"offsetMismatches"`
	// OffsetsCompared counts the deliveries that were compared with an acknowledgement.
	OffsetsCompared int64 `json:"offsetsCompared"`
	// OffsetConflicts counts offsets at which two different messages were acknowledged or
	// received.
	OffsetConflicts Count `json:"offsetConflicts"`
	// Disappeared counts messages that a consumer received and that were in no queue when
	// the topics were read back after the run.
	Disappeared Count `json:"disappeared"`
	ConsumerOrder
}

// ConsumerOrder is the part of Consistency that also exists for each consumer group. For a
// whole run it is the sum over the groups that were checked.
type ConsumerOrder struct {
	// SkippedOffsets counts offsets that consumers passed over, other than by a rewind or
	// because retention had deleted them.
	SkippedOffsets Count `json:"skippedOffsets"`
	// BackwardSteps counts the times that a consumer fetched an offset at or below the previous offset, other than
	// after a rewind, a rebalance or a fault.
	BackwardSteps Count `json:"backwardSteps"`
	// Gaps counts the sequence numbers that are missing among the messages of other rmqbench runs. Only a run without
	// producers counts gaps. A send that failed or was rolled back leaves a gap too.
	Gaps Count `json:"gaps,omitzero"`
	// OverRetried counts the messages that a broker has retried beyond maxReconsume, instead of making them dead letters.
	// It is checked for the groups that do not pop, and have had a retry through the broker or a dead letter.
	OverRetried Count `json:"overRetried,omitzero"`
}

// Violation kinds of the consistency checks, and their names in thresholds.
const (
	KindOffsetMismatch = "offsetMismatches"
	KindOffsetConflict = "offsetConflicts"
	KindDisappeared    = "disappeared"
	KindSkippedOffset  = "skippedOffsets"
	KindBackwardStep   = "backwardSteps"
)

// KindGap is the name of ConsumerOrder.Gaps in thresholds.
const KindGap = "gaps"

// KindOverRetried is the name of ConsumerOrder.OverRetried in thresholds, and the kind of its violations.
const KindOverRetried = "overRetried"

// ConsumerOnlyCounts lists the counts that a run without producers has.
var ConsumerOnlyCounts = []string{"received", KindDuplicated, "redelivered", KindCorrupt, KindGap}

// ConsistencyChecks lists the names of the counts of Consistency.
var ConsistencyChecks = []string{KindOffsetMismatch, KindOffsetConflict, KindSkippedOffset, KindBackwardStep, KindDisappeared}

// Count returns the count of one of ConsistencyChecks.
func (c *Consistency) Count(check string) Count {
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

// Count returns the count of KindSkippedOffset, KindBackwardStep, KindGap or KindOverRetried.
func (c *ConsumerOrder) Count(check string) Count {
	switch check {
	case KindSkippedOffset:
		return c.SkippedOffsets
	case KindBackwardStep:
		return c.BackwardSteps
	case KindGap:
		return c.Gaps
	case KindOverRetried:
		return c.OverRetried
	}

	return Count{}
}

// FailedChecks returns one reason for the verdict for each check that found an anomaly. Like
// a lost message, an anomaly is a finding about the target: the measurement stays valid.
func (c *Consistency) FailedChecks() (reasons []i18n.Message) {
	for _, check := range ConsistencyChecks {
		if n, ok := c.Count(check).Get(); ok && n > 0 {
			reasons = append(reasons, i18n.Coded("ledger.checkFailed",
				"consistency check failed (%s: %d); the report's ledger has examples", i18n.Phrase(LookupMetric(check).Label), n))
		}
	}
	return reasons
}

// noAnomalies returns the sum of no runs.
func noAnomalies() Consistency {
	none := Counted(0)
	return Consistency{
		OffsetMismatches: none,
		OffsetConflicts:  none,
		Disappeared:      none,
		ConsumerOrder:    ConsumerOrder{SkippedOffsets: none, BackwardSteps: none, Gaps: none, OverRetried: none},
	}
}

// add adds the counts of another run. A 0 in one run says nothing about a run that was not checked.
func (c *Consistency) add(o *Consistency) {
	c.OffsetMismatches = c.OffsetMismatches.Plus(o.OffsetMismatches)
	c.OffsetsCompared += o.OffsetsCompared
	c.OffsetConflicts = c.OffsetConflicts.Plus(o.OffsetConflicts)
	c.Disappeared = c.Disappeared.Plus(o.Disappeared)
	c.combine(&o.ConsumerOrder, Count.Plus)
}

// Add adds the counts of another queue or group of the same run. These checks do not apply to all queues and groups, so the
// sum is that of the checked ones.
func (c *ConsumerOrder) Add(o *ConsumerOrder) { c.combine(o, Count.plusApplicable) }

func (c *ConsumerOrder) combine(o *ConsumerOrder, plus func(a, b Count) Count) {
	c.SkippedOffsets = plus(c.SkippedOffsets, o.SkippedOffsets)
	c.BackwardSteps = plus(c.BackwardSteps, o.BackwardSteps)
	c.Gaps = plus(c.Gaps, o.Gaps)
	c.OverRetried = plus(c.OverRetried, o.OverRetried)
}

// Observation is a message at an offset, as an acknowledgement or a delivery showed it.
// Producer and Sequence are -1 if the message is not known.
type Observation struct {
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`

	TopicIndex *int `json:"topicIndex,omitempty"` // see Violation
}

// LedgerFile is the name of the ledger's file in a run's directory; see package workloads/internal/ledger.
const LedgerFile = "ledger.bin"

// Kinds of violations.
const (
	KindLost        = "lost"
	KindDuplicated  = "duplicated"
	KindOutOfOrder  = "outOfOrder"
	KindCorrupt     = "corrupt"
	KindForeign     = "foreign"
	KindMisrouted   = "misrouted"   // of this run, but the group did not subscribe to it
	KindVisible     = "visible"     // rolled back, and received nevertheless
	KindEarly       = "early"       // received before it was due
	KindNotReplayed = "notReplayed" // after the offset of a rewind, and not delivered again
)

// MetricOutOfOrderInQueue is the part of KindOutOfOrder that RocketMQ promises to prevent: both messages were in one queue.
const MetricOutOfOrderInQueue = "outOfOrderInQueue"

// add adds the counts of another run, for the whole run and for each consumer group.
func (l *Ledger) add(o *Ledger) {
	addCountFields(l, o)
	l.TransactionChecks = l.TransactionChecks.plusApplicable(o.TransactionChecks)
	l.ConsumesOnly = o.ConsumesOnly
	l.RollbacksPending = l.RollbacksPending || o.RollbacksPending
	l.Partial = l.Partial || o.Partial
	if l.NotReadBack != ReadBackFailed {
		l.NotReadBack = cmp.Or(o.NotReadBack, l.NotReadBack)
	}
	l.Consistency.add(&o.Consistency)

	for _, g := range o.Groups {
		if i := slices.IndexFunc(l.Groups, func(own GroupLedger) bool { return own.Name == g.Name }); i >= 0 {
			l.Groups[i].add(&g)
		} else {
			l.Groups = append(l.Groups, g)
		}
	}
}

func (g *GroupLedger) add(o *GroupLedger) {
	isKnown := g.Expected >= 0 && o.Expected >= 0
	addCountFields(g, o)
	if !isKnown {
		g.Expected = -1
	}
	g.Unordered = g.Unordered || o.Unordered
	g.combine(&o.ConsumerOrder, Count.Plus)

	if g.Matches != nil && o.Matches != nil {
		g.Matches = new(*g.Matches) // the first run of a pool keeps its own counts
		addCountFields(g.Matches, o.Matches)
	}
}

// addCountFields adds each int64 field of other to that of sum. It uses reflection, so that a count that is added to one of these
// types cannot be forgotten, and then be shown as a measured 0.
func addCountFields[T Ledger | GroupLedger | Matches | Operation](sum, other *T) {
	to := reflect.ValueOf(sum).Elem()
	from := reflect.ValueOf(other).Elem()
	for i := range to.NumField() {
		if field := to.Field(i); field.Kind() == reflect.Int64 {
			field.SetInt(field.Int() + from.Field(i).Int())
		}
	}
}

// Ledger accounts for every message by the identity in its body. In run.json, a count that was not checked is null. In Go,
// the integer fields are tallies, whose 0 need not be a result; Run.Count returns the results.
type Ledger struct {
	Sent       int64       `json:"sent"`
	Acked      int64       `json:"acked"`
	Failed     int64       `json:"failed"`  // the broker responded with an error, or the message could not be sent
	Unknown    int64       `json:"unknown"` // no response: the message may or may not have been stored
	Received   int64       `json:"received"`
	Lost       int64       `json:"lost"`       // acknowledged, and proven never to reach a group that subscribes to it
	Duplicated int64       `json:"duplicated"` // received again by the same group
	OutOfOrder int64       `json:"outOfOrder"` // per key, where the workload asks for order
	Corrupt    int64       `json:"corrupt"`    // body, tag, keys, properties, priority or message group are not as sent
	Foreign    int64       `json:"foreign"`    // not of this run
	Misrouted  int64       `json:"misrouted"`  // of this run, but delivered to a group that does not subscribe to it
	Violations []Violation `json:"violations"` // the first hundred of each kind

	// Repeated deliveries that have a cause, and so are not duplicates.
	Retried     int64 `json:"retried"`          // the consumer had failed the message
	Replayed    int64 `json:"replayed"`         // the group had been rewound to an offset at or before the message
	Redelivered int64 `json:"redelivered"`      // not yet committed at a rebalance, or when a broker failed or returned
	Copies      int64 `json:"copies,omitempty"` // stored more than once, because the client had resent the message

	// Resent counts the attempts that a client made on its own, after the first attempt of a send had failed.
	Resent int64 `json:"resent,omitempty"`

	// TransactionChecks counts how often brokers have asked the producers for the state of a transaction. A run without
	// transactions has no number.
	TransactionChecks Count `json:"transactionChecks,omitzero"`

	NotReplayed     int64 `json:"notReplayed"`     // after the offset of a rewind, and not delivered again
	Dead            int64 `json:"dead"`            // in a dead letter queue, after the consumer had failed too often
	Early           int64 `json:"early"`           // delivered before they were due
	RolledBack      int64 `json:"rolledBack"`      // half messages that were rolled back
	Visible         int64 `json:"visible"`         // rolled back, and received or read back nevertheless
	UnknownReceived int64 `json:"unknownReceived"` // the part of Unknown that some group received, and so was stored
	FailedReceived  int64 `json:"failedReceived"`  // of Failed, received by some group

	// Left counts the acknowledged messages that their group had not received when the run ended, without evidence that
	// they are lost.
	Left int64 `json:"left"`
	// LeftAsPlanned is the part of Left that is known to be safe: the plan kept the group from consuming, and the
	// read-back has found the messages.
	LeftAsPlanned int64 `json:"leftAsPlanned,omitempty"`
	// Unchecked counts the acknowledged messages that no consumer group subscribed to, by topic or by filter, and that
	// were not read back either.
	Unchecked int64 `json:"unchecked,omitempty"`
	// LostUnsubscribed is the part of Lost that no consumer group subscribed to, and that the read-back has proven gone.
	LostUnsubscribed int64 `json:"lostUnsubscribed,omitempty"`
	// NotReached counts the messages that a rewind should replay, but that the group had not reached again when the run
	// ended.
	NotReached int64 `json:"notReached"`

	// RollbacksPending means that the run ended before the brokers had to check every undecided transaction that was to be
	// rolled back. Such a message could still have become visible.
	RollbacksPending bool `json:"rollbacksPending,omitempty"`

	// Partial means that the run was killed, or is still going on. The counts are those of the last saved ledger, if there is
	// one, and none of them is final.
	Partial bool `json:"partial,omitempty"`
	// NotReadBack says why the topics could not be read back: "failed" or "unavailable". It is empty if they were read, or if
	// no count depends on that.
	NotReadBack string `json:"notReadBack,omitempty"`

	// ConsumesOnly means that the run had no producers, and has only ConsumerOnlyCounts. Identified is then the part of
	// Received that some run of rmqbench had sent.
	ConsumesOnly bool  `json:"consumesOnly,omitempty"`
	Identified   int64 `json:"identified,omitempty"`

	Consistency

	Groups []GroupLedger `json:"groups"` // by consumer group

	// NotChecked names the counts that are not measurements, for other programs that read run.json.
	// Encode derives this list; Go code should use Run.Count.
	NotChecked []string `json:"notChecked,omitempty"`
}

// The values of Ledger.NotReadBack.
const (
	ReadBackFailed      = "failed"      // the target did not serve the read
	ReadBackUnavailable = "unavailable" // the run had no means or no right to read, or retention had deleted messages
)

// GroupLedger is the part of the ledger about one consumer group.
type GroupLedger struct {
	Name        string `json:"name"`
	Expected    int64  `json:"expected"` // acknowledged, and to be received by this group; -1: not known
	Received    int64  `json:"received"`
	Lost        int64  `json:"lost"`
	Duplicated  int64  `json:"duplicated"`
	OutOfOrder  int64  `json:"outOfOrder"`
	Retried     int64  `json:"retried"`
	Replayed    int64  `json:"replayed"`
	Redelivered int64  `json:"redelivered"`
	Copies      int64  `json:"copies,omitempty"`
	NotReplayed int64  `json:"notReplayed"`
	Dead        int64  `json:"dead"`
	Left        int64  `json:"left"`
	NotReached  int64  `json:"notReached"`
	Unordered   bool   `json:"unordered,omitempty"` // the order of the group's messages was not checked

	LeftAsPlanned int64 `json:"leftAsPlanned,omitempty"` // the part of Left that is known to be safe; see Ledger

	// LostAsPermitted is the part of Lost that the brokers' settings permit, and that the default checks leave out.
	LostAsPermitted int64 `json:"lostAsPermitted,omitempty"`

	// OutOfOrderAcrossQueues is the part of OutOfOrder that was overtaken by a message from another queue, because the key
	// had changed its queue.
	OutOfOrderAcrossQueues int64 `json:"outOfOrderAcrossQueues,omitempty"`
	// OrderUnknown counts the messages that arrived so late that the order check may have forgotten their keys.
	OrderUnknown int64 `json:"orderUnknown,omitempty"`

	// The following fields make the counts add up: Expected + Unacknowledged + Unretried = Received + Lost + Left +
	// Skipped.

	// Unacknowledged is the part of Received whose sends were not acknowledged, or were rolled back.
	Unacknowledged int64 `json:"unacknowledged,omitempty"`
	// Skipped counts expected messages that were never received and are not checked: a forward rewind passed over them,
	// or they were found only in the dead letter queue.
	Skipped int64 `json:"skipped,omitempty"`
	// Unretried is the part of Lost and Left that was received, failed by the handler, and never retried.
	Unretried int64 `json:"unretried,omitempty"`

	ConsumerOrder

	Publishes string `json:"publishes,omitempty"` // the topic to which a step of a chain sends its messages on
	// Reprocessed counts the handlers that succeeded on a message which the group had processed before, whatever caused the
	// repeat. A step publishes such a message again. Only groups with OpProcessed count them.
	Reprocessed int64    `json:"reprocessed,omitempty"`
	Matches     *Matches `json:"matches,omitempty"` // of a group that reads the results of a service; its other counts are 0
}

// Value returns a count by its name in JSON, for one group or for all messages (""). ok is
// false if there is no such count, or if it is a Count without a number. A 0 need not be a result; see Run.Count.
func (l *Ledger) Value(group, metric string) (n int64, ok bool) {
	if metric == MetricOutOfOrderInQueue {
		n, ok = l.Value(group, KindOutOfOrder)
		return n - l.OutOfOrderAcrossQueues(group), ok
	}
	if slices.Contains(ResultCounts, metric) {
		matches := l.MatchesOf(group)
		return matches.count(metric), matches.IsMeasured()
	}

	checked := l.Count(metric)
	all := l.counts()
	if group != "" {
		i := slices.IndexFunc(l.Groups, func(g GroupLedger) bool { return g.Name == group })
		if i < 0 {
			return 0, false
		}
		g := &l.Groups[i]
		checked = g.Count(metric)
		all = g.counts()
	}

	if checked.IsKnown() {
		return checked.Get()
	}

	n, ok = all[metric]
	return n, ok
}

// counts returns the counts of a group that also exist for the whole run, by their names in JSON.
func (g *GroupLedger) counts() map[string]int64 {
	return map[string]int64{
		"received": g.Received, "lost": g.Lost, "duplicated": g.Duplicated, "outOfOrder": g.OutOfOrder, "retried": g.Retried,
		"replayed": g.Replayed, "redelivered": g.Redelivered, "notReplayed": g.NotReplayed, "dead": g.Dead, "left": g.Left,
		"notReached": g.NotReached, "copies": g.Copies, "leftAsPlanned": g.LeftAsPlanned,
	}
}

// counts returns the counts of the whole run by their names in JSON.
func (l *Ledger) counts() map[string]int64 {
	return map[string]int64{
		"sent": l.Sent, "acked": l.Acked, "failed": l.Failed, "unknown": l.Unknown, "received": l.Received,
		"lost": l.Lost, "duplicated": l.Duplicated, "outOfOrder": l.OutOfOrder, "corrupt": l.Corrupt, "foreign": l.Foreign,
		"retried": l.Retried, "replayed": l.Replayed, "redelivered": l.Redelivered, "notReplayed": l.NotReplayed,
		"dead": l.Dead, "early": l.Early, "rolledBack": l.RolledBack, "visible": l.Visible,
		"unknownReceived": l.UnknownReceived, "failedReceived": l.FailedReceived, "left": l.Left, "notReached": l.NotReached,
		"resent": l.Resent, "copies": l.Copies, "unchecked": l.Unchecked, "leftAsPlanned": l.LeftAsPlanned, "misrouted": l.Misrouted,
	}
}

// GroupsWithUnknownTotal lists the consumer groups whose expected number of messages only the broker knows.
func (l *Ledger) GroupsWithUnknownTotal() (names []string) {
	for _, g := range l.Groups {
		if g.Expected < 0 && !l.ConsumesOnly {
			names = append(names, g.Name)
		}
	}
	return names
}

// Violation names one message or offset that failed a check. Numbers that are unknown are -1.
type Violation struct {
	Kind     string `json:"kind"`
	Group    string `json:"group"` // the consumer group that received or missed the message
	Producer int    `json:"producer"`
	Sequence int64  `json:"sequence"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
	Retry    bool   `json:"retry"` // the queue belongs to the group's retry topic
	// TopicIndex identifies the topic if the workload defines several topics with a count: 17 for orders-17. It is nil
	// for a single topic.
	TopicIndex *int `json:"topicIndex,omitempty"`
	// Earlier is what the violation contradicts, if known: the acknowledgement for an offset mismatch, the other
	// message for an offset conflict, the offset that was fetched before for a backward step, and the message that has
	// overtaken one that is out of order.
	Earlier Observation `json:"earlier,omitzero"`

	Details
}

// Count returns a count of the ledger, named as for Ledger.Value, for one consumer group or for the whole run (""). The
// ledger has a 0 also for a check that never saw a message, or could not decide some. Whatever shows, exports or judges a
// count must therefore get it here.
func (r *Run) Count(group, metric string) Count {
	l := &r.Ledger
	n, exists := l.Value(group, metric)

	switch {
	case !r.canCount(metric):
		return Count{}
	case l.Partial && exists && slices.Contains(transientCounts, metric):
		return Count{state: undecided}
	case exists && n > 0:
		return Counted(n)
	case r.LacksReadBack(group, metric):
		return Count{state: undecided}
	case l.Partial && metric == KindLost && r.HasConsumers(): // the ledger may be older than the first message
		return Count{state: undecided}
	case !exists, !r.hasMessagesToCheck(group, metric):
		return Count{}
	case l.Partial, l.Undecided(group, metric) > 0:
		return Count{state: undecided}
	case metric == KindLost && slices.ContainsFunc(l.groupsNamed(group), func(g GroupLedger) bool { return g.Expected < 0 }):
		return Count{state: undecided}
	}
	return Counted(n)
}

// transientCounts include the messages that are merely in flight, so a Partial ledger says nothing about them. Its other
// counts are lower bounds.
var transientCounts = []string{"unknown", "unknownReceived", "left", "leftAsPlanned", "unchecked", "notReached", CountNoResult}

// LacksReadBack reports whether a count may be too low because the topics could not be read back.
func (r *Run) LacksReadBack(group, metric string) bool {
	l := &r.Ledger
	if metric == KindLost {
		// A message that a rewind has skipped is never delivered, so only the read-back can show that it is not lost.
		hasSkipped := func(g GroupLedger) bool { return g.Skipped > 0 }
		return l.NotReadBack != "" && slices.ContainsFunc(l.groupsNamed(group), hasSkipped)
	}
	if l.NotReadBack != ReadBackFailed || group != "" || !r.canCount(metric) {
		return false
	}

	// The deliveries settle corrupt and visible, unless the consumers have not seen all that is in the topics.
	switch metric {
	case KindDisappeared:
		return l.Received > 0
	case KindCorrupt:
		return l.Unaccounted("") > 0
	case KindVisible:
		return l.Unaccounted("") > 0 && l.RolledBack > 0
	}
	return false
}

// canCount reports whether this kind of run has a count at all.
func (r *Run) canCount(metric string) bool {
	l := &r.Ledger
	switch {
	case r.Workload.ObservesOnly:
		return false
	case l.ConsumesOnly && metric == KindCorrupt:
		return l.Identified+l.Corrupt > 0
	case l.ConsumesOnly:
		return slices.Contains(ConsumerOnlyCounts, metric)
	}
	return !r.NeedsAdmin(metric)
}

// hasMessagesToCheck reports whether the run had a message to which a count applies. A name without a rule of its own is
// treated as a check of deliveries.
func (r *Run) hasMessagesToCheck(group, metric string) bool {
	l := &r.Ledger
	groups := l.groupsNamed(group)

	switch {
	case slices.Contains([]string{"sent", "acked", "failed", "unknown", "rolledBack", "resent", "unchecked"}, metric):
		return true
	case slices.Contains(ConsistencyChecks, metric), slices.Contains(ResultCounts, metric),
		metric == KindGap, metric == KindOverRetried:
		return true // these have no value otherwise
	case metric == KindLost:
		expectsMessages := group == "" || slices.ContainsFunc(groups, func(g GroupLedger) bool { return g.Expected != 0 })
		return expectsMessages && !r.Verdict.SendsOnly && l.Acked > 0
	case !r.HasConsumers():
		return false
	}

	switch metric {
	case "received", "foreign", "left", "leftAsPlanned", "notReached":
		return true
	case KindNotReplayed:
		replayed, _ := l.Value(group, "replayed")
		return replayed+l.Undecided(group, metric) > 0
	case KindOutOfOrder, MetricOutOfOrderInQueue:
		return slices.ContainsFunc(groups, func(g GroupLedger) bool { return !g.Unordered && g.Received > 0 })
	case KindEarly:
		return r.hasOperation(func(o Operation) bool { return o.Name == OpDelivery && o.Count > 0 }) && !r.CannotTellEarly()
	case KindVisible:
		return l.RolledBack > 0
	}

	received, _ := l.Value(group, "received")
	return received > 0
}

// Undecided returns how many messages a check could not decide, for one consumer group or for the whole run (""). The true
// count may be higher than the ledger's by that many.
func (l *Ledger) Undecided(group, metric string) (n int64) {
	switch metric {
	case KindLost:
		n = l.Unaccounted(group)
	case KindNotReplayed:
		n, _ = l.Value(group, "notReached")
	case KindOutOfOrder, MetricOutOfOrderInQueue:
		for _, g := range l.groupsNamed(group) {
			n += g.OrderUnknown
		}
	case KindVisible:
		if l.RollbacksPending {
			n = l.RolledBack - l.Visible // the ledger does not know which of them are pending
		}
	case "dead":
		// A failed message that has not come again may be in a dead letter queue that was not read, or on its way there.
		for _, g := range l.groupsNamed(group) {
			n += g.Unretried
		}
	}
	return n
}

// OutOfOrderAcrossQueues returns GroupLedger.OutOfOrderAcrossQueues for one consumer group or for the whole run ("").
func (l *Ledger) OutOfOrderAcrossQueues(group string) (n int64) {
	for _, g := range l.groupsNamed(group) {
		n += g.OutOfOrderAcrossQueues
	}
	return n
}

// groupsNamed returns the consumer group with a name, or all groups for "".
func (l *Ledger) groupsNamed(name string) []GroupLedger {
	if name == "" {
		return l.Groups
	}

	for i := range l.Groups {
		if l.Groups[i].Name == name {
			return l.Groups[i : i+1]
		}
	}
	return nil
}

// HasOneWaySends reports whether messages were sent without asking for a response. The ledger cannot tell if they are lost.
func (r *Run) HasOneWaySends() bool {
	return r.hasOperation(func(o Operation) bool { return o.OneWay > 0 })
}

// Unaccounted returns how many acknowledged messages are neither known to be safe nor known to be lost, for one consumer
// group or for the whole run ("").
func (l *Ledger) Unaccounted(group string) int64 {
	count := func(name string) int64 {
		n, _ := l.Value(group, name)
		return n
	}
	return count("left") - count("leftAsPlanned") + count("unchecked")
}

// CannotTellEarly reports whether the run cannot detect early deliveries, because it does not know when delayed
// messages were due.
func (r *Run) CannotTellEarly() bool {
	return r.Profile.Unknown.DelayLevels ||
		(r.Profile.Unknown.Clock && r.hasOperation(func(o Operation) bool { return o.Name == OpDelivery && o.Count > o.Latency.Count }))
}

// NeedsAdmin reports whether a count of the ledger was not measured because the run was client-only.
func (r *Run) NeedsAdmin(metric string) bool {
	return r.Profile.ClientOnly && (metric == "dead" || metric == KindDisappeared)
}

// HasConsumers reports whether the run had a consumer group, apart from those that only read the results of a service. A run
// that was recovered without its ledger lists no groups.
func (r *Run) HasConsumers() bool {
	hasGroup := slices.ContainsFunc(r.Ledger.Groups, func(g GroupLedger) bool { return g.Matches == nil })
	return hasGroup || r.Ledger.Received > 0 || r.hasOperation(func(o Operation) bool { return o.Name == OpReceive })
}

func (r *Run) hasOperation(f func(Operation) bool) bool {
	return slices.ContainsFunc(r.Phases, func(p Phase) bool { return slices.ContainsFunc(p.Operations, f) })
}

// uncheckedCounts returns the value of Ledger.NotChecked.
func (r *Run) uncheckedCounts() []string {
	return slices.DeleteFunc(append(sortedKeys(r.Ledger.counts()), ConsistencyChecks...),
		func(name string) bool { return r.Count("", name).IsKnown() })
}

// ErrorClass classifies a send that was not acknowledged. Reports call the three outcomes together "errors"; "failed" and
// "unknown" always mean the counts of the ledger.
type ErrorClass string

// The outcomes. The first two are Jepsen's :fail and :info.
const (
	ErrorFailed  ErrorClass = "failed"  // got an error response, or could not be sent
	ErrorUnknown ErrorClass = "unknown" // no response: the message may have been stored
	ErrorDropped ErrorClass = "dropped" // never given to the driver, and so not in the ledger
)

// OutcomeOf returns the outcome of a key of Operation.Errors. It returns "" for the errors of
// a recovered run, whose kinds were not recorded.
func OutcomeOf(kind string) ErrorClass {
	switch kind {
	case "timeout", "connection lost", "no reply", "abandoned":
		return ErrorUnknown
	case "dropped":
		return ErrorDropped
	case unknownErrorKind:
		return ""
	}

	return ErrorFailed
}
