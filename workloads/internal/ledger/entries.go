package ledger

import (
	"time"

	"rmqbench/internal/i18n"
)

// Entries is what a Journal recorded between two calls of Take. An Entries value can be used only once, because
// Ledger.Import and MarshalBinary recycle its buffers.
type Entries struct {
	at         int64 // everything recorded before this time (Unix nanoseconds) is in this or an earlier Entries
	final      bool
	sample     sample
	generators int           // of the run
	span       time.Duration // since the previous Take
	newBrokers []string      // brokers appended to the journal's list, which location.Broker indexes
	stripes    []stripe      // nil once recycled
	home       chan []stripe // where recycled stripes go, if there is room
}

// maxStripes is prime, so that the busiest producers of identically configured generators do not share a few
// stripes.
const maxStripes = 31

// stripe holds the entries for a subset of the producers. Each stripe is locked and imported independently.
type stripe struct {
	sends, results []sendEntry
	receipts       []receipt
}

// stripesFor returns the number of stripes in a run.
func stripesFor(c *Config) int { return min(max(1, len(c.Producers)), maxStripes) }

func stripeOf(producer int32) int { return int(uint32(max(0, producer)) % maxStripes) }

// decodedStripes has the recycled buffers of UnmarshalBinary, one for each generator of a round.
var decodedStripes = make(chan []stripe, 1<<10)

// reuseBuffers gives e recycled buffers from home, if there are any.
func (e *Entries) reuseBuffers(home chan []stripe) {
	e.home = home
	select {
	case e.stripes = <-home:
	default:
	}
}

func (e *Entries) recycleBuffers() {
	for i := range e.stripes {
		s := &e.stripes[i]
		s.sends = s.sends[:0]
		s.results = s.results[:0]
		s.receipts = s.receipts[:0]
	}

	select {
	case e.home <- e.stripes:
	default:
	}

	e.stripes = nil
}

// sendEntry records the same event or result for count consecutive messages of a producer.
type sendEntry struct {
	sequence        int64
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
	kindSent sendKind = iota
	kindResent
	kindFiltered // the subscriber should not receive the messages
	kindAcked
	kindRolledBack
	kindUnknown
	kindFailed
)

// maxEntryCount bounds sendEntry.count, which limits the work that a corrupt entry can cause.
const maxEntryCount = 1 << 20

// resembles reports whether two entries agree in the fields that rarely change.
func (e *sendEntry) resembles(o *sendEntry) bool {
	return e.kind == o.kind && e.subscriber == o.subscriber && e.dueStep == o.dueStep && e.delayed == o.delayed && e.phase == o.phase
}

// appendMerged appends e, or extends the last entry if e continues it.
func appendMerged(all []sendEntry, e *sendEntry) []sendEntry {
	if n := len(all); n > 0 && e.location == noLocation {
		last := &all[n-1]
		if last.sequence+int64(last.count) == e.sequence && last.producer == e.producer && e.resembles(last) &&
			last.location == noLocation && last.count+e.count <= maxEntryCount {
			last.count += e.count
			return all
		}
	}

	return append(all, *e)
}

// receipt records that one subscriber received one message or, with the flag handlerFailed, that the handler failed
// on the message.
type receipt struct {
	at                   int64 // Unix nanoseconds
	sequence             int64
	latencyMicros        int64 // see FirstDelivery.Latency
	location             location
	producer, subscriber int32
	bytes                int32
	flags                receiptFlags
	phase, priority      uint8
	generator            int32 // set by Import

	key           int64 // hash; valid with hasKey
	previous, gap int64 // see driver.Fetch; valid with fetchIrregular
}

type receiptFlags uint16

const (
	flagFetchKnown receiptFlags = 1 << iota
	flagDelayed
	flagHasKey
	flagRetryTopic
	flagReattempted
	flagHandlerFailed
	flagFetchIrregular // the fetch skipped offsets or went backwards
	flagFetchMoved
	flagCorrupt
	flagForeign // the message belongs to no subscription; isCorrupt or isMisrouted may say why
	flagMisrouted
	flagSkipped // by a rewind; set by the ledger

	flagsOfRetry = flagRetryTopic | flagReattempted
)

func (f receiptFlags) has(oneOf receiptFlags) bool { return f&oneOf != 0 }

func (f receiptFlags) when(set bool) receiptFlags { return f * receiptFlags(boolToInt(set)) }

// MarshalBinary returns the encoding of e, and recycles e. The entries are encoded like the ledger file, and most
// numbers are deltas from the previous entry. The error is always nil.
func (e *Entries) MarshalBinary() ([]byte, error) {
	if e.generators > 1 {
		e.sampleLocations()
	}
	w := new(writer)
	e.code(w)
	e.recycleBuffers()
	return w.buf, nil
}

// UnmarshalBinary sets e to what MarshalBinary encoded, and does not retain b. It fails if b is truncated.
func (e *Entries) UnmarshalBinary(b []byte) error {
	*e = Entries{}
	e.reuseBuffers(decodedStripes)
	r := &reader{buf: b}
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

	lastSend := new(sendEntry)
	lastReceipt := &receipt{at: e.at}
	for i := range codeLength(c, &e.stripes) {
		s := &e.stripes[i]
		for _, list := range []*[]sendEntry{&s.sends, &s.results} {
			for k := range codeLength(c, list) {
				(*list)[k].code(c, lastSend)
				lastSend = &(*list)[k]
			}
		}

		for k := range codeLength(c, &s.receipts) {
			s.receipts[k].code(c, lastReceipt)
			lastReceipt = &s.receipts[k]
		}
	}
}

// codeLength codes and returns the length of a list. A reader resizes the list, without clearing its items.
func codeLength[T any](c coder, list *[]T) int {
	n := c.length(len(*list))
	if n > cap(*list) {
		*list = make([]T, n, n+n/4)
	}
	*list = (*list)[:n]
	return n
}

// codeProducer codes a producer number as a delta from last, together with the flag changed, which says whether the
// rarely changing fields differ from the previous entry. It returns the flag.
func codeProducer(c coder, producer *int32, last int32, changed bool) bool {
	n := c.relative(int64(*producer-last)<<1|boolToInt(changed), 0)
	*producer = last + int32(n>>1)
	return n&1 != 0
}

func (p *location) code(c coder, last *location) {
	p.Offset = c.relative(p.Offset, last.Offset)
	p.Broker = int32(c.relative(int64(p.Broker), 0))
	p.Queue = int32(c.relative(int64(p.Queue), int64(last.Queue)))
}

func (e *sendEntry) code(c coder, last *sendEntry) {
	if codeProducer(c, &e.producer, last.producer, e.count != last.count || !e.resembles(last)) {
		e.dueStep, e.delayed = c.relative(e.dueStep, last.dueStep), c.relative(boolToInt(e.delayed), 0) != 0
		e.kind, e.phase = sendKind(c.relative(int64(e.kind), 0)), uint8(c.relative(int64(e.phase), 0))
		e.count, e.subscriber = int32(c.relative(int64(e.count), 0)), int32(c.relative(int64(e.subscriber), 0))
	} else {
		e.kind = last.kind
		e.count = last.count
		e.subscriber = last.subscriber
		e.dueStep = last.dueStep
		e.delayed = last.delayed
		e.phase = last.phase
	}

	e.sequence = c.relative(e.sequence, last.sequence)

	if e.kind == kindAcked {
		e.location.code(c, &last.location)
	} else {
		e.location = noLocation
	}
}

func (e *receipt) code(c coder, last *receipt) {
	changed := e.flags != last.flags || e.subscriber != last.subscriber || e.bytes != last.bytes || e.phase != last.phase ||
		e.priority != last.priority
	if codeProducer(c, &e.producer, last.producer, changed) {
		e.flags = receiptFlags(c.relative(int64(e.flags), 0))
		e.subscriber, e.bytes = int32(c.relative(int64(e.subscriber), 0)), int32(c.relative(int64(e.bytes), int64(last.bytes)))
		e.phase, e.priority = uint8(c.relative(int64(e.phase), 0)), uint8(c.relative(int64(e.priority), 0))
	} else {
		e.flags = last.flags
		e.subscriber = last.subscriber
		e.bytes = last.bytes
		e.phase = last.phase
		e.priority = last.priority
	}

	e.sequence = c.relative(e.sequence, last.sequence)
	e.at = c.relative(e.at, last.at)
	e.latencyMicros = c.relative(e.latencyMicros, last.latencyMicros)
	e.location.code(c, &last.location)
	if e.flags.has(flagHasKey) {
		c.number(&e.key)
	}
	if e.flags.has(flagFetchIrregular) {
		codeInts(c, &e.previous, &e.gap)
	}
}
