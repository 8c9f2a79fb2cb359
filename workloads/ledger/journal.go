package ledger

import (
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// A generator of a distributed run sees only a fraction of each producer's deliveries, so it cannot tell what became of
// a message. It writes what it saw into a journal, which it hands over to the coordinator and forgets. A journal is
// coded like the file, with most numbers relative to those of the previous entry:
//
//	header    the time of the export, whether it is the last, the sample mask, and the names of the brokers
//	accounts  for each one with news: its number; the receipts of each subscription; next, gaps and resends; the
//	          set of acknowledged messages that need no more than their number; the other results. Then -1.
//	foreign   the receipts of each subscriber that belong to no account

type journalHeader struct {
	at         int64 // everything before this time (Unix nanoseconds) is in this journal or an earlier one
	final      bool
	sampleMask int64
	brokers    []string
}

func (h *journalHeader) code(c coder) {
	codeInts(c, &h.at, &h.sampleMask)
	codeBool(c, &h.final)
	codeList(c, &h.brokers, c.text)
}

// receipt is a journal's entry about one message and one subscriber: a delivery, unless its flags say otherwise.
type receipt struct {
	flags    receiptFlags
	sequence int64
	intended int64 // some time (Unix nanoseconds) in the phase in which the message was due
	place    location

	// Only entries with one of the flags in detailed have these.
	at            int64 // when it was recorded, in Unix nanoseconds
	producer      int64
	previous, gap int64 // see driver.Fetch
}

type receiptFlags uint16

const (
	fetchKnown receiptFlags = 1 << iota
	isDelayed
	filteredOut // no delivery: the producer found that the subscriber should not get the message
	repeated    // the generator knew it as a repeat
	fromRetryTopic
	reattempted
	handlerFailed // no delivery: see RecordHandlerFailure
	cameEarly     // no delivery: see RecordEarly
	fetchIrregular
	fetchMoved
	outOfOrder
	isCorrupt
	isForeign
	isUnsubscribed

	detailed = repeated | handlerFailed | fetchIrregular | isCorrupt | isForeign | isUnsubscribed
)

// foreignKinds has the flags for the kinds of violation that a delivery without an account can be.
var foreignKinds = map[string]receiptFlags{
	results.KindForeign: isForeign, results.KindUnsubscribed: isUnsubscribed, results.KindCorrupt: isCorrupt,
}

func (f receiptFlags) has(oneOf receiptFlags) bool { return f&oneOf != 0 }

func (f receiptFlags) when(set bool) receiptFlags { return f * receiptFlags(boolToInt(set)) }

// codeSequence codes a sequence number that follows last, and one more bit.
func codeSequence(c coder, sequence *int64, last int64, bit bool) bool {
	n := c.relative((*sequence-last)<<1|boolToInt(bit), 0)
	*sequence = last + n>>1
	return n&1 != 0
}

// code codes e, which follows last, and omits the fields that rarely change if they have not. A reader passes e
// itself as last.
func (e *receipt) code(c coder, last *receipt) {
	changed := e.flags != last.flags || e.intended != last.intended || e.place.Broker != last.place.Broker
	if codeSequence(c, &e.sequence, last.sequence, changed) {
		e.flags = receiptFlags(c.relative(int64(e.flags), 0))
		e.intended = c.relative(e.intended, last.intended)
		e.place.Broker = int32(c.relative(int64(e.place.Broker), 0))
	}
	e.place.Queue = int32(c.relative(int64(e.place.Queue), int64(last.place.Queue)))
	e.place.Offset = c.relative(e.place.Offset, last.place.Offset)
	if e.flags.has(detailed) {
		codeInts(c, &e.at, &e.producer, &e.previous, &e.gap)
	}
}

// code codes s, which follows last, without what the coordinator does not need. A reader passes s itself as last.
func (s *sendResult) code(c coder, last *sendResult, sampleMask int64) {
	switch unacked := codeSequence(c, &s.sequence, last.sequence, s.outcome != outcomeAcked); {
	case unacked:
		s.outcome, s.at = outcome(c.relative(int64(s.outcome), 0)&3), noLocation
		c.number(&s.intended)
		codeBool(c, &s.delayed)
	case inSample(s.sequence, sampleMask):
		s.outcome, s.at.Offset = outcomeAcked, c.relative(s.at.Offset, last.at.Offset)
		s.at.Broker, s.at.Queue = int32(c.relative(int64(s.at.Broker), 0)), int32(c.relative(int64(s.at.Queue), 0))
	default:
		s.outcome, s.at = outcomeAcked, noLocation
	}
}

// newReceipt returns the entry for a delivery.
func (l *Ledger) newReceipt(flags receiptFlags, id payload.Identity, r *driver.Received) receipt {
	flags |= fetchKnown.when(r.Fetch.Known) | isDelayed.when(id.Due != 0) | fromRetryTopic.when(r.Retry) | reattempted.when(r.Attempt > 0)
	return receipt{
		flags: flags, sequence: id.Sequence, producer: int64(id.Producer), previous: r.Fetch.Previous, gap: r.Fetch.Gap,
		place: location{Offset: r.Offset, Broker: l.brokerIndex(r.Broker), Queue: r.Queue},
	}
}

// restore is the inverse of newReceipt. It sets those fields of r that the ledger reads.
func (e *receipt) restore(r *driver.Received, brokers []string) payload.Identity {
	r.Broker, r.Queue, r.Offset = brokers[e.place.Broker], e.place.Queue, e.place.Offset
	r.Retry, r.Attempt = e.flags.has(fromRetryTopic), int(boolToInt(e.flags.has(reattempted)))
	r.Fetch = driver.Fetch{Known: e.flags.has(fetchKnown), Moved: e.flags.has(fetchMoved), Previous: r.Offset - 1}
	if e.flags.has(fetchIrregular) {
		r.Fetch.Previous, r.Fetch.Gap = e.previous, e.gap
	}
	return payload.Identity{Producer: int(e.producer), Sequence: e.sequence, Intended: e.intended, Due: boolToInt(e.flags.has(isDelayed))}
}

// fetchFlags returns the flags for what checkFetch would look at.
func (v *subscriber) fetchFlags(r *driver.Received) receiptFlags {
	if f := &r.Fetch; f.Known && (f.Gap > 0 && v.contiguous || r.Offset <= f.Previous) {
		return fetchIrregular | fetchMoved.when(f.Moved)
	}
	return 0
}
