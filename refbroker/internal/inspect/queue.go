package inspect

import (
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Directories and unit sizes of the consume queues.
const (
	plainQueues = "consumequeue"
	batchQueues = "batchconsumequeue"
	extDir      = "consumequeue_ext"

	plainUnit = 20
	batchUnit = 46
)

type queueKey struct {
	topic string
	id    int32
}

// Unit is a unit of a consume queue or of a batch consume queue.
type Unit struct {
	Offset    int64 `json:"offset"` // of its (first) message in the queue
	Phys      int64 `json:"physicalOffset"`
	Size      int32 `json:"size"`
	Tags      int64 `json:"tagsCode"`
	StoreTime int64 `json:"storeTime,omitempty"` // batch consume queue only, ms
	Count     int16 `json:"count,omitempty"`     // messages of the batch; batch consume queue only
}

func (u Unit) valid() bool { return u.Phys >= 0 && u.Size > 0 && u.Offset >= 0 && u.Count >= 0 }

// blank reports whether u is padding before the first message of a queue that does not start at 0.
func (u Unit) blank() bool { return u.Phys == 0 && u.Size == math.MaxInt32 }
func (u Unit) end() int64  { return u.Phys + int64(u.Size) }

type queueFiles struct {
	queueKey
	kind string // plainQueues or batchQueues
	dir  string
	unit int64 // bytes of a unit
	seq  sequence
	ext  sequence

	buf []byte
	at  int64 // byte in the sequence that buf starts at
}

func (q *queueFiles) batch() bool { return q.unit == batchUnit }

func (f *Directory) openQueue(kind, topic string, id int32) (*queueFiles, error) {
	name := strconv.Itoa(int(id))
	q := &queueFiles{queueKey: queueKey{topic, id}, kind: kind, dir: f.path(kind, topic, name), unit: plainUnit}
	if kind == batchQueues {
		q.unit = batchUnit
	}

	var err error
	if q.seq, err = openSequence(q.dir); err != nil {
		return nil, err
	}
	if q.ext, err = openSequence(f.path(extDir, topic, name)); err != nil {
		return nil, err
	}

	return q, nil
}

// findQueue opens a queue of the first of kinds that has its directory. It returns nil if none has.
func (f *Directory) findQueue(topic string, id int32, kinds ...string) (*queueFiles, error) {
	for _, kind := range kinds {
		if exists(f.path(kind, topic, strconv.Itoa(int(id)))) {
			return f.openQueue(kind, topic, id)
		}
	}
	return nil, nil
}

// eachQueue calls fn for every queue that has a directory.
func (f *Directory) eachQueue(fn func(*queueFiles) error) error {
	for _, kind := range []string{plainQueues, batchQueues} {
		topics, err := vfs.ListDir(vfs.OS, f.path(kind))
		if err != nil {
			return err
		}

		for _, topic := range topics {
			if err := f.eachQueueOf(kind, topic.Name(), fn); err != nil {
				return err
			}
		}
	}

	return nil
}

func (f *Directory) eachQueueOf(kind, topic string, fn func(*queueFiles) error) error {
	dirs, _ := os.ReadDir(f.path(kind, topic)) // fails for a plain file, which brokers ignore
	for _, dir := range dirs {
		id, err := strconv.ParseInt(dir.Name(), 10, 32)
		if err != nil || !dir.IsDir() {
			continue
		}

		q, err := f.openQueue(kind, topic, int32(id))
		if err == nil {
			err = fn(q)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// windowUnits is how many units are read at once.
const windowUnits = 204

// nth returns unit n, counted from byte 0 of the queue, and whether it exists and is valid.
func (q *queueFiles) nth(n int64) (Unit, bool, error) {
	if first, end := q.bounds(); n < first || n >= end {
		return Unit{}, false, nil
	}

	at := n * q.unit
	if at < q.at || at+q.unit > q.at+int64(len(q.buf)) {
		if err := q.fill(at); err != nil {
			return Unit{}, false, err
		}
	}

	if at+q.unit > q.at+int64(len(q.buf)) {
		return Unit{}, false, nil
	}

	u := decodeUnit(q.buf[at-q.at:], n, q.batch())
	return u, u.valid(), nil
}

// eachUnit calls fn for the units from number n up to the first invalid one, whose number it returns.
func (q *queueFiles) eachUnit(n int64, fn func(n int64, u Unit) error) (int64, error) {
	for ; ; n++ {
		u, ok, err := q.nth(n)
		if ok {
			err = fn(n, u)
		}
		if err != nil || !ok {
			return n, err
		}
	}
}

func (q *queueFiles) fill(at int64) error {
	if want := int(windowUnits * q.unit); cap(q.buf) < want {
		q.buf = make([]byte, want)
	}
	q.buf = q.buf[:cap(q.buf)]
	q.at = at
	k, err := q.seq.read(q.buf, at)
	q.buf = q.buf[:int64(k)/q.unit*q.unit]
	return err
}

// decodeUnit reads unit n of a queue. Compacted queues have the units of batch queues.
func decodeUnit(b []byte, n int64, batch bool) Unit {
	u := Unit{Offset: n, Phys: int64(be.Uint64(b)), Size: int32(be.Uint32(b[8:])), Tags: int64(be.Uint64(b[12:]))}
	if batch {
		u.StoreTime = int64(be.Uint64(b[20:]))
		u.Offset = int64(be.Uint64(b[28:]))
		u.Count = int16(be.Uint16(b[36:]))
	}
	return u
}

// bounds returns the range of unit numbers that the files cover.
func (q *queueFiles) bounds() (first, end int64) { return q.seq.first() / q.unit, q.seq.end() / q.unit }

// unitPosition returns the file and byte offset of unit n.
func (q *queueFiles) unitPosition(n int64) (path string, at int64) {
	if p, ok := q.seq.find(n * q.unit); ok {
		return p.path, n*q.unit - p.base
	}
	return q.dir, -1
}

// queueCheck is the state of a queue during the scan of the log.
type queueCheck struct {
	*queueFiles
	last    int64 // number after the last unit
	begin   int64 // first unit that is not blank
	cursor  int64 // first unit whose record has not been seen
	missing int64 // records without a unit, at the end of the queue
	next    int64 // queue offset after the last of those
	before  int64 // records of the log whose units would be before the first one
}

func (v *verifier) loadQueues() error {
	v.queues = map[queueKey]*queueCheck{}
	v.orphans = map[string]int64{}
	v.lost = map[queueKey]int64{}
	v.topics = map[string]int64{}

	return v.f.eachQueue(func(files *queueFiles) error {
		if v.queues[files.queueKey] != nil {
			v.addFinding(Error, files.dir, -1, "topic %s has a directory under both %s and %s, which no broker can open; "+
				"move away the one that its queue.type does not name", files.topic, plainQueues, batchQueues)
			return nil
		}

		q := &queueCheck{queueFiles: files}
		v.queues[q.queueKey] = q
		v.reportAnomalies(q.seq.anomalies)
		v.reportAnomalies(q.ext.anomalies)
		return v.scanUnits(q)
	})
}

// scanUnits checks a queue's units on their own, without their records.
func (v *verifier) scanUnits(q *queueCheck) error {
	n, _ := q.bounds()
	before := Unit{Phys: -1, Offset: -1}
	q.begin = n
	q.cursor = n
	n, err := q.eachUnit(n, func(n int64, u Unit) error {
		if u.blank() {
			q.begin = n + 1
			q.cursor = n + 1
			return nil
		}

		if u.Phys < v.begin {
			q.cursor = n + 1 // its record has expired
		}

		v.checkUnitOrder(q, n, before, u)
		before = u
		return nil
	})
	if err != nil {
		return err
	}

	if u, ok, err := q.nth(q.begin); err == nil && ok {
		if first, known := v.topics[q.topic]; !known || u.Phys < first {
			v.topics[q.topic] = u.Phys
		}
	}

	q.last, v.knownEnd = n, max(v.knownEnd, before.end())
	return v.checkQueueTail(q)
}

func (v *verifier) checkUnitOrder(q *queueCheck, n int64, before, u Unit) {
	path, at := q.unitPosition(n)
	if u.Phys <= before.Phys && !u.isTombstone() && !before.isTombstone() {
		v.addFinding(Error, path, at, "unit points to byte %d of the log, the one before it to %d: units must follow the log",
			u.Phys, before.Phys)
	}
	if want := before.Offset + int64(before.Count); q.batch() && before.Offset >= 0 && u.Offset != want {
		v.addFinding(Error, path, at, "batch unit starts at queue offset %d, want %d", u.Offset, want)
	}
	if u.end() > max(v.f.log.end(), v.durable) {
		v.addFinding(v.crashLevel(), path, at, "unit points to bytes %d to %d of the log, which ends at %d",
			u.Phys, u.end(), v.f.log.end())
	}
}

// checkQueueTail reports a valid unit after the end of the queue, which could reappear.
func (v *verifier) checkQueueTail(q *queueCheck) error {
	_, end := q.bounds()
	for n := q.last; n < end; n++ {
		u, ok, err := q.nth(n)
		if err != nil {
			return err
		}

		switch {
		case ok && !u.blank():
			path, at := q.unitPosition(n)
			v.addFinding(Warning, path, at, "there is a unit past the end of the queue at offset %d: "+
				"a recovery left it there, or the unit before it is damaged", q.last)
			return nil
		case len(q.buf) == 0:
			return nil // files are missing, and that was reported
		case firstNonZero(q.buf) < 0:
			n = (q.at+int64(len(q.buf)))/q.unit - 1
		}
	}

	return nil
}

// checkQueued checks a record's units in its own queue and in light queues.
func (v *verifier) checkQueued(rec *Record, p *properties) error {
	if err := v.checkUnitIn(rec, p, queueKey{rec.Topic, rec.QueueID}, rec.QueueOffset); err != nil {
		return err
	}
	if p.lmqNames == "" || p.lmqOffsets == "" {
		return nil
	}

	offsets := strings.Split(p.lmqOffsets, ",")
	for i, name := range strings.Split(p.lmqNames, ",") {
		if i >= len(offsets) || v.queues[queueKey{name, 0}] == nil {
			continue
		}

		offset, err := strconv.ParseInt(offsets[i], 10, 64)
		if err != nil {
			continue
		}
		if err := v.checkUnitIn(rec, p, queueKey{name, 0}, offset); err != nil {
			return err
		}
	}

	return nil
}

func (v *verifier) checkUnitIn(rec *Record, p *properties, key queueKey, offset int64) error {
	q := v.queues[key]
	if q == nil {
		v.countOrphan(rec, key)
		return nil
	}
	if offset < q.begin && !q.batch() {
		q.before++
		return nil
	}

	n, err := q.unitNumber(rec, offset)
	if err != nil {
		return err
	}

	u, ok, err := q.nth(n)
	switch {
	case err != nil:
		return err
	case rec.At < v.topics[key.topic]: // the topic was deleted and recreated
	case n >= q.last || !ok:
		v.countMissingUnit(q, offset)
	case u.Phys == rec.At:
		return v.compareUnit(q, n, u, rec, p, offset)
	case u.Phys < rec.At:
		path, at := q.unitPosition(n)
		v.addFinding(Error, path, at, "unit of queue offset %d points to byte %d of the log, its record lies at %d",
			offset, u.Phys, rec.At)
	}

	return nil
}

// countMissingUnit counts a record after the end of its queue. Offsets that it skips were in the damaged part of the log.
func (v *verifier) countMissingUnit(q *queueCheck, offset int64) {
	if next := max(q.next, q.last); !q.batch() && offset > next && next > 0 && v.logIsDamaged() {
		v.addAffected(q, next, offset-next, true)
	}
	q.missing++
	q.next = offset + 1
}

// unitNumber returns the number of a record's unit. In a batch queue, that is the next unit that points to the
// record or past it.
func (q *queueCheck) unitNumber(rec *Record, offset int64) (int64, error) {
	if !q.batch() {
		return offset, nil
	}

	n := q.cursor
	for ; n < q.last; n++ {
		if u, _, err := q.nth(n); err != nil || u.Phys >= rec.At {
			return n, err
		}
	}

	return n, nil
}

// countOrphan counts a record whose queue has no directory. If another queue of the topic has older records,
// the topic cannot have been deleted since, so the queue is lost.
func (v *verifier) countOrphan(rec *Record, key queueKey) {
	if first, ok := v.topics[key.topic]; ok && first < rec.At {
		v.lost[queueKey{strings.Clone(key.topic), key.id}]++
		return
	}
	v.orphans[strings.Clone(key.topic)]++
}

// compareUnit compares unit n with its record. It also checks the skipped units before n, whose records the
// scan has not seen.
func (v *verifier) compareUnit(q *queueCheck, n int64, u Unit, rec *Record, p *properties, offset int64) error {
	if err := v.checkDanglingUnits(q, n); err != nil {
		return err
	}

	v.report.Units++
	q.cursor = max(q.cursor, n+1)
	path, at := q.unitPosition(n)
	if u.Size != rec.StoreSize {
		v.addFinding(Error, path, at, "unit says that its record has %d bytes, it has %d", u.Size, rec.StoreSize)
	}
	if u.Offset != offset {
		v.addFinding(Error, path, at, "batch unit says queue offset %d, its record %d", u.Offset, offset)
	}

	v.checkTagsCode(q, n, u, rec, p)
	return nil
}

// firstExtAddress is the largest tags code that is an address in the extension.
const firstExtAddress = -2147483649

func (v *verifier) checkTagsCode(q *queueCheck, n int64, u Unit, rec *Record, p *properties) {
	path, at := q.unitPosition(n)
	want, tags := int64(0), u.Tags
	if p.tags != "" {
		want = protocol.TagsCode(p.tags)
	}

	if tags <= firstExtAddress {
		ext, err := q.extUnit(tags)
		if err != nil || ext == nil {
			v.addFinding(Error, path, at, "unit points to byte %d of the extension, where there is no unit: "+
				"tag filters will let its message through", tags-math.MinInt64)
			return
		}
		tags = ext.Tags
	}

	if rec.Topic == protocol.TopicSchedule {
		if tags != want && tags < rec.StoreTimestamp {
			v.addFinding(Error, path, at, "unit says delivery at %d ms, before its record was stored at %d",
				tags, rec.StoreTimestamp)
		}
		return
	}

	if tags != want {
		v.addFinding(Error, path, at, "unit has tags code %d, the tag %q of its record has %d", tags, p.tags, want)
	}
}

// Ext is a unit of the extension of a consume queue.
type Ext struct {
	Tags      int64  `json:"tagsCode"`
	StoreTime int64  `json:"storeTime"` // ms
	Bits      []byte `json:"bitMap,omitempty"`
}

// extUnit returns the unit at an address of the extension, or nil if there is none.
func (q *queueFiles) extUnit(address int64) (*Ext, error) {
	at := address - math.MinInt64
	head := make([]byte, 20)
	if k, err := q.ext.read(head, at); err != nil || k < len(head) {
		return nil, err
	}

	size := int(int16(be.Uint16(head)))
	bits := int(int16(be.Uint16(head[18:])))
	if size < 20 || bits < 0 || size != 20+bits {
		return nil, nil
	}

	e := &Ext{Tags: int64(be.Uint64(head[2:])), StoreTime: int64(be.Uint64(head[10:])), Bits: make([]byte, bits)}
	if k, err := q.ext.read(e.Bits, at+20); err != nil || k < bits {
		return nil, err
	}
	return e, nil
}

// finishQueues reports records without a unit, and units without a record.
func (v *verifier) finishQueues() error {
	v.report.Queues = len(v.queues)

	for _, q := range v.queues {
		if q.missing > 0 {
			v.addFinding(v.crashLevel(), q.dir, -1, "%d records at the end of queue %d of %s have no unit: "+
				"no consumer gets them until a recovery builds the units", q.missing, q.id, q.topic)
		}
		if q.before > 0 {
			v.addFinding(Error, q.dir, -1, "%d records of queue %d of %s are in the log, but lie before the queue's first unit: "+
				"no consumer gets them; files of the queue are missing", q.before, q.id, q.topic)
		}
		if err := v.checkDanglingUnits(q, q.last); err != nil {
			return err
		}
	}

	for key, n := range v.lost {
		v.addFinding(v.crashLevel(), v.f.path(plainQueues, key.topic, strconv.Itoa(int(key.id))), -1,
			"%d records belong to this queue, which has no directory, "+
				"although other queues of %s are older: no consumer gets them until the queue is rebuilt",
			n, key.topic)
	}

	for topic, n := range v.orphans {
		v.addFinding(Note, v.f.path(plainQueues, topic), -1, "%d records belong to topic %s, which has no consume queue: "+
			"it was deleted, or the next recovery builds it", n, topic)
	}

	return nil
}

// adviseOnQueues says how the queues get rebuilt, if they have errors. While the log is damaged, only they can tell which
// messages it had, so they must stay.
func (v *verifier) adviseOnQueues() error {
	switch {
	case !slices.ContainsFunc(v.report.Findings, func(f Finding) bool {
		return f.Level == Error && strings.Contains(f.File, plainQueues)
	}):
	case v.f.offsets != nil:
		v.addFinding(Note, v.f.path(plainQueues), -1, "refbroker rebuilds damaged and missing queue files from the commit log")
	case !v.logIsDamaged() && len(v.report.Damaged)+len(v.report.Lost) == 0:
		v.addFinding(Note, v.f.path(plainQueues), -1, "to rebuild all queues from the commit log, "+
			"move this directory and %s away while the broker is stopped", batchQueues)
	}

	return nil
}

// checkDanglingUnits reports the units from the cursor to end whose records are not in the log.
func (v *verifier) checkDanglingUnits(q *queueCheck, end int64) error {
	for ; q.cursor < end; q.cursor++ {
		u, _, err := q.nth(q.cursor)
		if err != nil {
			return err
		}

		h, _ := v.holeAt(u.Phys)
		if u.isTombstone() || h.kind != paddingHole {
			v.addAffected(q, u.Offset, int64(max(u.Count, 1)), h.kind == damagedHole && !u.isTombstone())
			continue
		}

		var rec Record
		hasRecord := v.f.recordOf(u, &rec)
		isLight := strings.HasPrefix(q.topic, protocol.PrefixLMQ) // a light queue refers to the records of other topics
		namesUnit := rec.Topic == q.topic && rec.QueueID == q.id && rec.QueueOffset == u.Offset
		belongsHere := isLight || namesUnit
		if !hasRecord || !belongsHere {
			if !v.f.Crashed { // after a crash, units may be ahead of the log
				v.addAffected(q, u.Offset, int64(max(u.Count, 1)), true)
			}
			path, at := q.unitPosition(q.cursor)
			v.addFinding(v.crashLevel(), path, at, "unit of queue offset %d points to byte %d of the log, "+
				"where there is no record of that offset of queue %d of %s", u.Offset, u.Phys, q.id, q.topic)
		}
	}

	return nil
}
