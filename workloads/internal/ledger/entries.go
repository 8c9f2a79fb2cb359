package ledger

import (
	"math/bits"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Entries is what a Journal recorded between two calls of Take. An Entries value can be used only once, because
// Ledger.Import and MarshalBinary recycle its buffers.
type Entries struct {
	at         int64 // everything recorded before this time (Unix nanoseconds) is in this or an earlier Entries
	final      bool
	sample     sample        // of the results that have kept their location
	generators int           // of the run
	span       time.Duration // since the previous Take
	newBrokers []string      // brokers appended to the journal's list, which location.Broker indexes
	stripes    []stripe      // nil once recycled
	pool       chan []stripe // where recycled stripes go, if there is room
}

// maxStripes is prime, so that the busiest producers of identically configured generators do not share a few
// stripes.
const maxStripes = 31

// stripe holds the entries for a subset of the producers. Each stripe is locked and imported independently.
type stripe struct {
	sends, results []sendEntry
	receipts       []receipt
	notes          notes
}

// countStripes returns the number of stripes in a run.
func countStripes(config *Config) int { return min(max(1, len(config.Producers)), maxStripes) }

// stripeOf returns the stripe of a producer. Messages without a known producer (-1) are in the first stripe.
func stripeOf(producer int32) int { return int(uint32(max(0, producer)) % maxStripes) }

func (e *Entries) countReceipts() (count int) {
	for i := range e.stripes {
		count += len(e.stripes[i].receipts)
	}
	return count
}

// decodedStripes has the recycled buffers of UnmarshalBinary, one for each generator of a round.
var decodedStripes = make(chan []stripe, 1<<10)

// reuseBuffers gives e recycled buffers from pool, if there are any, and makes them return there.
func (e *Entries) reuseBuffers(pool chan []stripe) {
	e.pool = pool

	select {
	case e.stripes = <-pool:
	default:
	}
}

func (e *Entries) recycleBuffers() {
	for i := range e.stripes {
		stripe := &e.stripes[i]
		stripe.sends = stripe.sends[:0]
		stripe.results = stripe.results[:0]
		stripe.receipts = stripe.receipts[:0]
		stripe.notes = stripe.notes[:0]
	}

	select {
	case e.pool <- e.stripes:
	default:
	}

	e.stripes = nil
}

// sendEntry records the same event or result for count consecutive messages of a producer.
type sendEntry struct {
	sequence        int64    // of the first message
	location        location // of the first message, if acknowledged; the other messages have consecutive offsets
	dueStep         int64    // see heldBack; 0 unless the broker holds the acknowledged message back
	producer, count int32
	subscriber      int32 // only for kindFiltered
	kind            sendKind
	delayed         bool
	phase           uint8
}

type sendKind uint8

const (
	// These kinds are in stripe.sends.
	kindSent sendKind = iota
	kindResent
	kindFiltered // the subscriber should not receive the messages
	kindChecked  // a broker has checked count transactions with the producer; the sequence number means nothing

	// These kinds are in stripe.results.
	kindAcked
	kindRolledBack
	kindUnknown
	kindFailed
	kindOtherID // the message was delivered with another ID than was acknowledged
)

// maxEntryCount bounds sendEntry.count, which limits the work that a corrupt entry can cause.
const maxEntryCount = 1 << 20

// resembles reports whether two entries agree in the fields that rarely change.
func (e *sendEntry) resembles(other *sendEntry) bool {
	return e.kind == other.kind && e.subscriber == other.subscriber && e.dueStep == other.dueStep &&
		e.delayed == other.delayed && e.phase == other.phase
}

// appendMerged appends an entry, or extends the last one if the entry continues it. Entries with a location are not merged,
// because consecutive sends go to different queues.
func appendMerged(entries []sendEntry, entry *sendEntry) []sendEntry {
	if len(entries) == 0 || entry.location != noLocation {
		return append(entries, *entry)
	}

	last := &entries[len(entries)-1]
	continuesLast := last.sequence+int64(last.count) == entry.sequence && last.producer == entry.producer
	canGrow := last.location == noLocation && last.count+entry.count <= maxEntryCount
	if continuesLast && canGrow && entry.resembles(last) {
		last.count += entry.count
		return entries
	}

	return append(entries, *entry)
}

// receipt records that one subscriber received one message or, with flagHandlerFailed or flagProcessed, how the handler
// ended.
type receipt struct {
	at                   int64 // Unix nanoseconds
	sequence             int64
	latencyMicros        int64    // see FirstDelivery.Latency
	location             location // in the retry topic with flagRetryTopic; see topicLocation
	producer, subscriber int32
	bytes                int32
	flags                receiptFlags
	phase, priority      uint8
	generator            int32 // set by Import

	key           int64 // valid with flagHasKey: the hash of the message's key or, in a run without producers, its senderKey
	previous, gap int64 // see driver.Fetch; valid with flagFetchIrregular
}

// isDelivery reports whether the receipt is that of a delivery. Only a delivery has a location.
func (r *receipt) isDelivery() bool {
	return !r.flags.has(flagHandlerFailed | flagProcessed | flagInterrupted)
}

// hasLocation reports whether a receipt says where the message came from.
func (r *receipt) hasLocation() bool { return r.isDelivery() || r.flags.has(flagInterrupted) }

// isRetry reports whether the broker or the client has marked the delivery as another attempt.
func (r *receipt) isRetry() bool { return r.flags.has(flagRetryTopic | flagReattempted) }

// topicLocation returns the location of a delivery in its topic. The result is noLocation for a retry, which comes from
// another topic or is repeated within the client.
func (r *receipt) topicLocation() location {
	if r.location.Queue < 0 || !r.location.hasOffset() || r.isRetry() {
		return noLocation
	}
	return r.location
}

type receiptFlags uint16

const (
	flagFetchKnown receiptFlags = 1 << iota // the driver reports the order of fetching
	flagDelayed
	flagHasKey
	flagRetryTopic  // the message comes from the group's retry topic
	flagReattempted // the message has a positive count of attempts
	flagHandlerFailed
	flagFetchIrregular // the fetch skipped offsets or went backwards
	flagFetchMoved     // see driver.Fetch
	flagCorrupt
	flagForeign // the message belongs to no subscription; flagCorrupt or flagMisrouted may say why
	flagMisrouted
	flagSkipped // by a rewind; set by the ledger
	flagProcessed
	flagBeginsCall         // see Processed
	flagInterrupted        // a crash has ended the handler
	flagAttemptBeyondLimit // the count of attempts exceeds Group.MaxReconsume
)

func (f receiptFlags) has(anyOf receiptFlags) bool { return f&anyOf != 0 }

// when returns f if a condition holds, and otherwise no flag.
func (f receiptFlags) when(condition bool) receiptFlags {
	if condition {
		return f
	}
	return 0
}

// maxLocationRate bounds the acknowledged locations per second that several generators together report. Storing and
// comparing locations is the coordinator's most expensive work.
const maxLocationRate = 1 << 18

// sampleLocations drops locations from the results until the rest fit into one generator's share of maxLocationRate.
func (e *Entries) sampleLocations() {
	var messages int64
	for i := range e.stripes {
		for _, result := range e.stripes[i].results {
			messages += int64(result.count)
		}
	}

	e.sample = sample(bits.Len(uint(e.rateOfAll(messages) / maxLocationRate)))
	if e.sample == 0 {
		return
	}

	// The results without a location can be merged, which makes the entries much smaller.
	for i := range e.stripes {
		merged := e.stripes[i].results[:0]
		for _, result := range e.stripes[i].results {
			if result.count == 1 && !e.sample.has(result.sequence) {
				result.location = noLocation
			}
			merged = appendMerged(merged, &result)
		}
		e.stripes[i].results = merged
	}
}

// rateOfAll returns the rate per second if each generator has as much of something as e.
func (e *Entries) rateOfAll(count int64) float64 {
	// A short burst must not count as a high rate, and a long span must not need much memory.
	span := min(max(e.span, time.Second/10), time.Second)
	return results.PerSecond(count*int64(e.generators), span)
}

// limitNotes drops the notes if the locations are sampled, or if the notes exceed one generator's share of maxNoteRate.
func (e *Entries) limitNotes() {
	var size int64
	for i := range e.stripes {
		size += int64(len(e.stripes[i].notes))
	}
	if e.sample == 0 && e.rateOfAll(size) <= maxNoteRate {
		return
	}

	for i := range e.stripes {
		e.stripes[i].notes = e.stripes[i].notes[:0]
	}
}

// MarshalBinary returns the encoding of e, and recycles e. The entries are encoded with a coder, like the ledger file, and
// most numbers are deltas from the previous entry. The error is always nil.
func (e *Entries) MarshalBinary() ([]byte, error) {
	if e.generators > 1 {
		e.sampleLocations()
		e.limitNotes()
	}

	w := new(writer)
	e.code(w)
	e.recycleBuffers()
	return w.buf, nil
}

// UnmarshalBinary sets e to what MarshalBinary encoded, and does not retain data. It fails if data is truncated.
func (e *Entries) UnmarshalBinary(data []byte) error {
	*e = Entries{}
	e.reuseBuffers(decodedStripes)

	r := &reader{buf: data}
	e.code(r)
	if r.err != nil {
		return i18n.Errorf("read the ledger's journal: %w", r.err)
	}
	return nil
}

func (e *Entries) code(c coder) {
	c.number(&e.at)
	codeBool(c, &e.final)
	e.sample = sample(c.relative(int64(e.sample), 0))
	codeList(c, &e.newBrokers, c.text)

	// The deltas continue across lists and stripes.
	lastSend := new(sendEntry)
	lastReceipt := &receipt{at: e.at}
	for i := range codeLength(c, &e.stripes) {
		stripe := &e.stripes[i]
		lastSend = codeSendEntries(c, &stripe.sends, lastSend)
		lastSend = codeSendEntries(c, &stripe.results, lastSend)
		c.bytes((*[]byte)(&stripe.notes))

		for k := range codeLength(c, &stripe.receipts) {
			stripe.receipts[k].code(c, lastReceipt)
			lastReceipt = &stripe.receipts[k]
		}
	}
}

// codeSendEntries codes a list of entries that follows the entry last, and returns the entry that was coded last.
func codeSendEntries(c coder, entries *[]sendEntry, last *sendEntry) *sendEntry {
	for i := range codeLength(c, entries) {
		entry := &(*entries)[i]
		entry.code(c, last)
		last = entry
	}
	return last
}

// codeProducer codes a producer number as a delta from last. The lowest bit holds the flag hasChanged, which says whether the
// rarely changing fields differ from the previous entry. codeProducer returns the flag as it was written or read.
func codeProducer(c coder, producer *int32, last int32, hasChanged bool) bool {
	packed := c.relative(int64(*producer-last)<<1|bitOf(hasChanged), 0)
	*producer = last + int32(packed>>1)
	return packed&1 != 0
}

func (l *location) code(c coder, last *location) {
	l.Offset = c.relative(l.Offset, last.Offset)
	l.Broker = int32(c.relative(int64(l.Broker), 0))
	l.Queue = int32(c.relative(int64(l.Queue), int64(last.Queue)))
}

// code codes an entry that follows last. A reader gets a recycled entry, so every field must be set on each path.
func (e *sendEntry) code(c coder, last *sendEntry) {
	hasChanged := e.count != last.count || !e.resembles(last)
	hasChanged = codeProducer(c, &e.producer, last.producer, hasChanged)

	if hasChanged {
		e.dueStep = c.relative(e.dueStep, last.dueStep)
		e.delayed = c.relative(bitOf(e.delayed), 0) != 0
		e.kind = sendKind(c.relative(int64(e.kind), 0))
		e.phase = uint8(c.relative(int64(e.phase), 0))
		e.count = int32(c.relative(int64(e.count), 0))
		e.subscriber = int32(c.relative(int64(e.subscriber), 0))
	} else {
		e.dueStep = last.dueStep
		e.delayed = last.delayed
		e.kind = last.kind
		e.phase = last.phase
		e.count = last.count
		e.subscriber = last.subscriber
	}

	e.sequence = c.relative(e.sequence, last.sequence)

	if e.kind == kindAcked {
		e.location.code(c, &last.location)
	} else {
		e.location = noLocation
	}
}

// resembles reports whether two receipts agree in the fields that rarely change.
func (r *receipt) resembles(other *receipt) bool {
	return r.flags == other.flags && r.subscriber == other.subscriber && r.bytes == other.bytes &&
		r.phase == other.phase && r.priority == other.priority
}

// code codes a receipt that follows last. A reader leaves stale values in the fields that the flags do not make valid.
func (r *receipt) code(c coder, last *receipt) {
	hasChanged := codeProducer(c, &r.producer, last.producer, !r.resembles(last))

	if hasChanged {
		r.flags = receiptFlags(c.relative(int64(r.flags), 0))
		r.subscriber = int32(c.relative(int64(r.subscriber), 0))
		r.bytes = int32(c.relative(int64(r.bytes), int64(last.bytes)))
		r.phase = uint8(c.relative(int64(r.phase), 0))
		r.priority = uint8(c.relative(int64(r.priority), 0))
	} else {
		r.flags = last.flags
		r.subscriber = last.subscriber
		r.bytes = last.bytes
		r.phase = last.phase
		r.priority = last.priority
	}

	r.sequence = c.relative(r.sequence, last.sequence)
	r.at = c.relative(r.at, last.at)
	r.latencyMicros = c.relative(r.latencyMicros, last.latencyMicros)
	r.location.code(c, &last.location)

	if r.flags.has(flagHasKey) {
		c.number(&r.key)
	}
	if r.flags.has(flagFetchIrregular) {
		codeInts(c, &r.previous, &r.gap)
	}
}
