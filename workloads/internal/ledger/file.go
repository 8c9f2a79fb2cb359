package ledger

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// The ledger's file (results.LedgerFile) is rewritten during the run, so that it survives a crash of the generator:
//
//	8 bytes   "RMQBLDGA"; the last character is the version
//	…         the state, in the order of the code methods below (see coder)
//	4 bytes   CRC-32C of all preceding bytes, big-endian
//
// The file has what the summarizer needs, and no more: a run cannot be resumed from it. No other version is read.
const (
	fileMagicPrefix = "RMQBLDG"
	fileMagic       = fileMagicPrefix + "A"
)

const maxFileSize = 4 << 30

// errBadFile means that the file is torn, damaged, or of an unsupported version.
var errBadFile = i18n.Errorf("not a ledger that this rmqbench can read")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Save atomically replaces the file at path and stamps it with now. Imports may continue meanwhile, but only one Save
// may run at a time. The file is not synced, because that would repeatedly stall brokers on the same disk.
func (l *Ledger) Save(path string, now time.Time) error {
	l.callMu.Lock()
	l.savedAt = now
	encoded := l.encodeAndUnlock()

	if err := results.ReplaceFileUnsynced(path, encoded); err != nil {
		return i18n.Errorf("save the ledger: %w", err)
	}
	return nil
}

// encodeAndUnlock releases callMu even if the encoding panics, so that the run can still end.
func (l *Ledger) encodeAndUnlock() []byte {
	defer l.callMu.Unlock()
	return l.encode()
}

// readStateFS reads the ledger file from files. Error messages use dir as the name of the directory.
func readStateFS(files fs.FS, dir string) (*state, error) {
	path := filepath.Join(dir, results.LedgerFile)

	// The file is read as a whole, so it must be a regular file of a reasonable size.
	info, err := fs.Stat(files, results.LedgerFile)
	if err != nil {
		return nil, i18n.Errorf("read the ledger: %w", err)
	}
	if info.Size() > maxFileSize || !info.Mode().IsRegular() {
		return nil, i18n.Errorf("read the ledger %s of %d {byte|bytes}: %w", path, info.Size(), errBadFile)
	}

	encoded, err := fs.ReadFile(files, results.LedgerFile)
	if err != nil {
		return nil, i18n.Errorf("read the ledger: %w", err)
	}

	saved, err := decodeState(encoded)
	if err != nil {
		return nil, i18n.Errorf("read the ledger %s: %w", path, err)
	}
	return saved, nil
}

func (s *state) encode() []byte {
	w := &writer{buf: []byte(fileMagic)}
	s.code(w)
	return binary.BigEndian.AppendUint32(w.buf, crc32.Checksum(w.buf, castagnoli))
}

func decodeState(encoded []byte) (*state, error) {
	body, err := checkEnvelope(encoded)
	if err != nil {
		return nil, err
	}

	decoded := new(state)
	r := &reader{buf: body}
	decoded.code(r)

	if !r.failed() && len(r.buf) > 0 {
		r.fail(i18n.Errorf("trailing data follows the ledger"))
	}
	if r.failed() {
		return nil, i18n.Errorf("%w: %w", errBadFile, r.err)
	}

	return decoded, nil
}

// checkEnvelope checks the magic and the checksum of a file, and returns what lies between them.
func checkEnvelope(encoded []byte) (body []byte, err error) {
	end := len(encoded) - crc32.Size

	switch {
	case end < len(fileMagic) || !bytes.HasPrefix(encoded, []byte(fileMagicPrefix)):
		return nil, i18n.Errorf("%w: it does not begin with %s", errBadFile, fileMagicPrefix)
	case !bytes.HasPrefix(encoded, []byte(fileMagic)):
		return nil, i18n.Errorf("%w: its format is %q, and this one reads %q; use the rmqbench that wrote it",
			errBadFile, encoded[:len(fileMagic)], fileMagic)
	case crc32.Checksum(encoded[:end], castagnoli) != binary.BigEndian.Uint32(encoded[end:]):
		return nil, i18n.Errorf("%w: its checksum does not match", errBadFile)
	}

	return encoded[len(fileMagic):end], nil
}

func (s *state) code(c coder) {
	s.run = uint64(c.relative(int64(s.run), 0))
	s.savedAt = time.Unix(0, c.relative(s.savedAt.UnixNano(), 0)).UTC()

	// The subscribers come first, because the accounts refer to them.
	codePointers(c, &s.subscribers, func(subscriber *subscriber) { subscriber.code(c) })
	codePointers(c, &s.accounts, func(account *account) { account.code(c, s.subscribers) })
	codeList(c, &s.brokers, c.text)

	codeBool(c, &s.readBack)
	codeBool(c, &s.readAll)

	codeInts(c, &s.foreign, &s.corrupt, &s.misrouted)
	s.codeViolations(c)
	codeBool(c, &s.offsetsObserved)
	codePointers(c, &s.conflicts, func(conflicts *queueConflicts) { conflicts.code(c) })
}

func (s *subscriber) code(c coder) {
	c.text(&s.groupName)
	c.text(&s.topic)
	c.number(&s.member)

	codeBool(c, &s.filterUnknown)
	codeBool(c, &s.contiguous)
	codeBool(c, &s.hasNoPosition)
	codeBool(c, &s.consumedAll)
	codeBool(c, &s.away)
	codeInt(c, &s.maxReconsume)

	codePointers(c, &s.queues, func(queue *queueState) { queue.code(c) })
	codeInts(c, &s.consumption.received, &s.consumption.identified, &s.consumption.duplicated, &s.consumption.gaps)
}

func (q *queueState) code(c coder) {
	c.text(&q.broker)
	c.number(&q.id)
	codeBool(c, &q.isRetry)

	c.number(&q.highest)
	codeSets(c, &q.received, &q.skipped, &q.foreign, &q.fetchGaps)
	codeBool(c, &q.fetchOrderKnown)
	codeInts(c, &q.backwardSteps, &q.minOffset, &q.maxOffset)

	codeList(c, &q.rewinds, func(rewind *rewind) { rewind.code(c) })
	codeInts(c, &q.replayed, &q.redelivered, &q.duplicated, &q.notReplayed)
}

func (r *rewind) code(c coder) {
	codeInts(c, &r.from, &r.to, &r.position)
	codeBool(c, &r.pending)
	codeSets(c, &r.replayed, &r.fresh)
}

func (a *account) code(c coder, subscribers []*subscriber) {
	codeBool(c, &a.complete)
	codeInts(c, &a.producer, &a.nextSequence, &a.unsent)
	codeSets(c, &a.acked, &a.failed, &a.unknown, &a.rolledBack)
	codeInts(c, &a.failedReceived, &a.unknownReceived, &a.visible, &a.corrupt, &a.tooEarly)
	codeSets(c, &a.unsubscribed, &a.deferred, &a.gone, &a.unread)

	a.resent.code(c)
	codeBool(c, &a.transactional)
	codeInts(c, &a.resends, &a.checks, &a.offsetsCompared)
	codeSets(c, &a.mismatched, &a.disappeared)

	a.locations.code(c)
	codeList(c, &a.subscriptions, func(subscription *subscription) { subscription.code(c, subscribers) })
}

func (s *subscription) code(c coder, subscribers []*subscriber) {
	c.number(&s.subscriberIndex)
	if r, isReader := c.(*reader); isReader && !isIndex(int(s.subscriberIndex), subscribers) {
		r.fail(i18n.Errorf("an account refers to an unknown group"))
	}

	codeSets(c, &s.seen, &s.pendingRetries, &s.dead, &s.passed, &s.overRetried)
	s.copies.code(c)
	codeInts(c, &s.expected, &s.received, &s.unacknowledged, &s.duplicated, &s.outOfOrder, &s.retried)
	codeInts(c, &s.outOfOrderAcrossQueues, &s.orderUnknown)
}

// savedLocation is a location in the file.
type savedLocation struct{ sequence, broker, queue, offset int64 }

// code codes the table as a list. A reader puts all locations into the overflow map, which cannot evict any.
func (t *locationTable) code(c coder) {
	var list []savedLocation
	for seq, where := range t.All() {
		list = append(list, savedLocation{sequence: seq, broker: int64(where.Broker), queue: int64(where.Queue), offset: where.Offset})
	}

	codeList(c, &list, func(saved *savedLocation) { codeInts(c, &saved.sequence, &saved.broker, &saved.queue, &saved.offset) })

	if _, isReader := c.(*reader); !isReader || c.failed() {
		return
	}

	t.maxOverflow = len(list)
	for _, saved := range list {
		t.putOverflow(saved.sequence, location{Offset: saved.offset, Broker: int32(saved.broker), Queue: int32(saved.queue)})
	}
}

func (q *queueConflicts) code(c coder) {
	c.text(&q.Topic)
	c.text(&q.Broker)
	c.number(&q.Queue)
	c.set(&q.Offsets)
}

// codeViolations codes only the examples for run.json, without details, because the file is written in every interval.
func (s *state) codeViolations(c coder) {
	list := &s.violations
	if _, isReader := c.(*reader); !isReader {
		list = new(results.FirstViolations(s.violations, results.MaxViolations))
	}
	codeList(c, list, func(violation *results.Violation) { codeViolation(c, violation) })
}

func codeViolation(c coder, violation *results.Violation) {
	c.text(&violation.Kind)
	c.text(&violation.Group)
	codeInt(c, &violation.Producer)
	c.number(&violation.Sequence)
	c.text(&violation.Broker)
	codeInt(c, &violation.Queue)
	c.number(&violation.Offset)
	codeBool(c, &violation.Retry)
	codeObservation(c, &violation.Earlier)
}

func codeObservation(c coder, observation *results.Observation) {
	codeInt(c, &observation.Producer)
	c.number(&observation.Sequence)
	c.text(&observation.Broker)
	codeInt(c, &observation.Queue)
	c.number(&observation.Offset)
}
