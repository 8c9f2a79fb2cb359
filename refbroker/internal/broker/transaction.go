package broker

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// transactions handles half messages: messages that are stored before their producer knows
// whether to commit them (RocketMQ's TransactionalMessageServiceImpl).
//
// Half messages are in RMQ_SYS_TRANS_HALF_TOPIC. END_TRANSACTION either commits one, which
// stores it once more under its own topic, or rolls it back. In both cases its offset is
// written, with others, into an end record in RMQ_SYS_TRANS_OP_HALF_TOPIC. From time to
// time a check goes through the half messages without an end record. It asks their
// producers, and puts the messages back with a higher number of checks
// (transactioncheck.go).
//
// A committed message is delivered at least once. After a crash, the ends of the last
// transactionOpBatchInterval have no record, and the check may start again at an earlier
// offset. Then a message that was committed or put back is recognised by its UNIQ_KEY. For
// the others the producer is asked again.
type transactions struct {
	b       *Broker
	metrics *timer.Counts
	began   int64 // end of the log at the start of the term

	// ending is held for reading while a half message is ended. It is held for writing
	// while the check looks whether one has ended, and puts it back.
	ending sync.RWMutex

	once    [64]sync.Mutex // by UNIQ_KEY: held from the check whether a half message has ended until its end is stored
	writing sync.Mutex     // held while end records are written

	mu     sync.Mutex
	ops    map[int32]*opBatch   // by queue of the half topic
	ended  map[halfKey]struct{} // ended half messages that the check has not passed yet
	moved  map[halfKey]*int64   // for half messages that were put back: the offset of the last copy, which all copies share
	wakeup chan struct{}        // notified when a batch is full
}

// halfKey is the position of a half message.
type halfKey struct {
	queue  int32
	offset int64
}

// opBatch holds the offsets for the next end record, each followed by a comma.
type opBatch struct {
	text  []byte
	wrote time.Time // when the last record was written
}

const (
	groupTransactions = "CID_RMQ_SYS_TRANS"
	opTag             = "d"
)

func newTransactions(b *Broker) *transactions {
	t := &transactions{
		b: b, ops: map[int32]*opBatch{}, ended: map[halfKey]struct{}{}, moved: map[halfKey]*int64{}, wakeup: make(chan struct{}, 1),
	}
	var err error
	t.metrics, err = timer.OpenCounts(b.fs, filepath.Join(b.config().configDir(), "transactionMetrics"), "transactionCount")
	if err != nil {
		b.log.Warn("transaction metrics cannot be read and begin at 0", "err", err)
	}
	return t
}

// begin removes what is known from an earlier term. Everything that is needed is in the log.
func (t *transactions) begin() {
	t.writing.Lock()
	defer t.writing.Unlock()
	t.ending.Lock()
	defer t.ending.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = t.b.store.MaxPhysical()
	clear(t.ops)
	clear(t.ended)
	clear(t.moved)
}

// divertHalf changes the topic of a message to the half topic, and appends properties with
// the original topic and queue.
func divertHalf(m *protocol.Message, properties []byte, uniqKey string) []byte {
	properties = protocol.AppendProperty(properties, protocol.PropTransactionID, uniqKey)
	properties = protocol.AppendProperty(properties, protocol.PropRealTopic, m.Topic)
	properties = protocol.AppendProperty(properties, protocol.PropRealQueueID, strconv.FormatInt(int64(m.QueueID), 10))
	m.SysFlag &^= protocol.SysFlagTransaction
	m.Topic, m.QueueID = protocol.TopicHalf, 0
	return properties
}

// endCall is one END_TRANSACTION.
type endCall struct {
	t       *transactions
	r       *remoting.Request
	group   string
	offset  int64 // queue offset of the half message
	phys    int64 // its physical offset
	verdict int32
	checked bool // the request answers a check
}

// endTransaction handles END_TRANSACTION. As in Java, a request that says neither commit
// nor rollback gets no answer.
func (b *Broker) endTransaction(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	c := endCall{
		t: b.transactions, r: r, group: f.String("producerGroup"), offset: f.Int64("tranStateTableOffset"),
		phys: f.Int64("commitLogOffset"), verdict: f.Int32("commitOrRollback"), checked: f.BoolOr("fromTransactionCheck", false),
	}
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if b.isSlave() {
		r.Error(protocol.RespSlaveNotAvailable, "")
		return
	}
	if remark := b.fence(); remark != "" {
		r.Error(protocol.RespServiceNotAvailable, remark)
		return
	}
	if c.verdict != protocol.SysFlagCommit && c.verdict != protocol.SysFlagRollback {
		r.Ignore()
		return
	}
	res, code, remark := c.end()
	switch {
	case code != protocol.RespSuccess:
		r.Error(code, remark)
	case res == nil || r.IsOneway(): // clients send it one-way
		c.Stored(store.PutOK)
	default:
		b.whenKept(res, &c)
	}
}

// Stored answers.
func (c *endCall) Stored(store.Status) { c.r.Reply(c.r.Response()) }

// end ends the transaction. The answer has to wait for res, unless that is nil.
func (c *endCall) end() (res *store.PutResult, code protocol.ResponseCode, remark string) {
	c.t.ending.RLock()
	defer c.t.ending.RUnlock()
	_, half, err := c.t.b.access.resolve(c.t.b.store, c.r, c.phys, auth.EndTransaction)
	if no := auth.Refusal(""); errors.As(err, &no) {
		return nil, protocol.RespNoPermission, string(no)
	}
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		c.t.b.log.Warn("half message cannot be read", "physical", c.phys, "err", err)
	}
	if err != nil || half.Topic != protocol.TopicHalf {
		return nil, protocol.RespSystemError, "Find prepared transaction message failed"
	}
	if code, remark := c.check(half); code != protocol.RespSuccess {
		return nil, code, remark
	}
	return c.once(half)
}

// once ends the transaction of a half message, unless it has already ended. A client that
// got no answer in time sends its request again, maybe while the first one still waits
// for replicas.
func (c *endCall) once(half *protocol.Message) (res *store.PutResult, code protocol.ResponseCode, remark string) {
	uniq, _ := protocol.Property(half.Properties, protocol.PropUniqKey)
	alone := &c.t.once[uint64(protocol.TagsCode(uniq))%uint64(len(c.t.once))]
	alone.Lock()
	defer alone.Unlock()
	key := halfKey{half.QueueID, c.offset}
	if c.t.hasEnded(key) {
		return &store.PutResult{End: c.t.b.store.MaxPhysical(), Pending: true}, protocol.RespSuccess, ""
	}
	if c.verdict == protocol.SysFlagCommit {
		if res, code, remark = c.t.commit(half, c.phys); code != protocol.RespSuccess {
			return nil, code, remark
		}
	}
	topic, _ := protocol.Property(half.Properties, protocol.PropRealTopic)
	now := c.t.b.now().UnixMilli()
	c.t.metrics.Add(topic, -1, now)
	c.t.b.metrics.transactionEnded(topic, c.verdict, now-half.BornTimestamp)
	c.t.end(key)
	return res, protocol.RespSuccess, ""
}

// lookHalf reads the half message at a physical offset from its consume queue, even if the
// replicas do not have it yet. errNoHalf means that there is none. After another error there
// may be one.
func (t *transactions) lookHalf(phys int64, m *protocol.Message) error {
	err := t.b.store.LookupUnconfirmed(phys, func(record []byte) error {
		if _, err := protocol.DecodeMessage(slices.Clone(record), m); err != nil {
			return fmt.Errorf("%w: %w", errNoHalf, err)
		}
		return nil
	})
	switch {
	case errors.Is(err, store.ErrNotFound), err == nil && m.Topic != protocol.TopicHalf:
		return errNoHalf
	case err != nil:
		t.b.log.Warn("half message cannot be read", "physical", phys, "err", err)
	}
	return err
}

var errNoHalf = errors.New("no half message is there")

// check makes Java's checks in Java's order.
func (c *endCall) check(half *protocol.Message) (protocol.ResponseCode, string) {
	age := c.t.b.now().UnixMilli() - half.BornTimestamp
	immunity, _ := protocol.Property(half.Properties, protocol.PropCheckImmunityTime)
	if !c.checked && immunity != "" && age > immunityTime(immunity, c.t.b.config().TransactionTimeOut) {
		return protocol.RespIllegalOperation, ""
	}
	group, _ := protocol.Property(half.Properties, protocol.PropProducerGroup)
	switch {
	case group != c.group:
		return protocol.RespSystemError, "The producer group wrong"
	case half.QueueOffset != c.offset:
		return protocol.RespSystemError, "The transaction state table offset wrong"
	}
	return protocol.RespSuccess, ""
}

// immunityTime returns how long a producer is not asked about a message, ms. text is the
// number of seconds in the message. The result is at least transactionTimeOut.
func immunityTime(text string, timeout int64) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return timeout
	}
	return max(protocol.SecondsToMillis(n), timeout)
}

// commit stores a half message under its own topic, or as a delayed message if it has a
// delay level or a time. As in Java, its other properties stay.
func (t *transactions) commit(half *protocol.Message, phys int64) (res *store.PutResult, code protocol.ResponseCode, remark string) {
	m := *half
	if !restoreTopic(&m) {
		return nil, protocol.RespSystemError, "Find prepared transaction message failed"
	}
	m.QueueID = t.b.topics.readable(m.Topic, m.QueueID)
	m.SysFlag = m.SysFlag&^protocol.SysFlagTransaction | protocol.SysFlagCommit
	m.PreparedTransactionOffset = phys
	if status := t.b.divertCommit(&m); status != store.PutOK {
		code, remark = endRefusal(t.b, status)
		return nil, code, remark
	}
	if t.b.sentOn(&m) {
		return nil, protocol.RespSuccess, ""
	}
	put := t.b.store.Append(&m)
	if _, ok := storedCode(put.Status); !ok {
		code, remark = endRefusal(t.b, put.Status)
		return nil, code, remark
	}
	t.b.countPut(m.Topic, transactionMessage, &put)
	return &put, protocol.RespSuccess, ""
}

// restoreTopic gives a message of the half topic its own topic and queue back.
func restoreTopic(m *protocol.Message) bool {
	topic, _ := protocol.Property(m.Properties, protocol.PropRealTopic)
	queue, _ := protocol.Property(m.Properties, protocol.PropRealQueueID)
	id, err := strconv.ParseInt(queue, 10, 32)
	if topic == "" || topic == protocol.TopicHalf || err != nil || id < 0 {
		return false
	}
	m.Topic, m.QueueID = topic, int32(id)
	return true
}

// divertCommit diverts a committed message that is delayed, as send does.
func (b *Broker) divertCommit(m *protocol.Message) store.Status {
	var p sendProps
	p.read(m.Properties)
	if p.delay > 0 {
		p.capDelay(b.schedule.maxLevel())
		m.Properties = string(b.schedule.divert(m, []byte(m.Properties), p.delay))
		return store.PutOK
	}
	text, out, status := b.divertTimer(&p.when, m, []byte(m.Properties))
	if out > 0 {
		m.Properties = string(text)
	}
	return status
}

// await waits until a message is on disk and on the required replicas, or until that has
// failed. It returns the status of the replicas.
func (b *Broker) await(res *store.PutResult) store.Status {
	done := make(stored, 1)
	b.whenKept(res, done)
	return <-done
}

// whenKept is await without blocking: it calls w.
func (b *Broker) whenKept(res *store.PutResult, w store.Waiter) {
	d := &onDisk{b, res.End, w}
	if res.Pending {
		b.store.AwaitFlush(res.End, d)
		return
	}
	d.Stored(store.PutOK)
}

// endRefusal returns the code and the remark for a commit that was not stored.
func endRefusal(b *Broker, s store.Status) (protocol.ResponseCode, string) {
	switch s {
	case store.CreateMappedFileFailed:
		return protocol.RespSystemError, "Create mapped file failed."
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return protocol.RespMessageIllegal, strings.Replace(illegalMessage(b.config()), "the message", "The message", 1)
	case store.ServiceNotAvailable:
		return protocol.RespServiceNotAvailable, "Service not available now."
	case store.PageCacheBusy:
		return protocol.RespSystemError, "OS page cache busy, please try another machine"
	}
	return b.refusal(s)
}

// end records that a half message has ended, for the next end record.
func (t *transactions) end(key halfKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.moved[key]; ok {
		key.offset = *at
	}
	t.ended[key] = struct{}{}
	batch := t.ops[key.queue]
	if batch == nil {
		batch = &opBatch{wrote: t.b.now()}
		t.ops[key.queue] = batch
	}
	batch.text = append(strconv.AppendInt(batch.text, key.offset, 10), ',')
	if len(batch.text) > t.b.config().TransactionOpMsgMaxSize {
		task.Notify(t.wakeup)
	}
}

// hasEnded reports whether a half message is known to have ended. If it was put back, any
// of its offsets will do. So a client that got no answer, and sends its request again, does
// not commit it twice.
func (t *transactions) hasEnded(key halfKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.moved[key]; ok {
		key.offset = *at
	}
	_, ended := t.ended[key]
	return ended
}

// runOps writes end records until stop is closed.
func (t *transactions) runOps(stop <-chan struct{}) {
	for {
		interval := time.Duration(max(t.b.config().TransactionOpBatchInterval, 1)) * time.Millisecond
		select {
		case <-stop:
			return
		case <-t.wakeup:
		case <-time.After(interval):
		}
		t.saved(t.writeOps(interval))
	}
}

// saved logs an error of writeOps, which will be called again.
func (t *transactions) saved(err error) {
	if err != nil {
		t.b.log.Error("ends of transactions cannot be written yet", "err", err)
	}
}

// close writes the remaining ends. It is called when no more requests come.
func (t *transactions) close() error {
	var err error
	if !t.b.isSlave() {
		err = t.writeOps(0)
	}
	return errors.Join(err, t.metrics.Save())
}

// writeOps writes an end record for each queue whose last one is older than interval, or
// whose batch is full. With interval 0 it writes all ends.
func (t *transactions) writeOps(interval time.Duration) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	for queue, text := t.takeOps(interval); text != nil; queue, text = t.takeOps(interval) {
		if err := t.writeOp(queue, text); err != nil {
			t.mu.Lock()
			t.ops[queue].text = append(text, t.ops[queue].text...)
			t.mu.Unlock()
			return fmt.Errorf("store ends of transactions: %w", err)
		}
	}
	return nil
}

// takeOps takes the offsets of one record.
func (t *transactions) takeOps(interval time.Duration) (queue int32, text []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, limit := t.b.now(), max(t.b.config().TransactionOpMsgMaxSize, 1)
	for queue, batch := range t.ops {
		if len(batch.text) == 0 || len(batch.text) < limit && now.Sub(batch.wrote) < interval {
			continue
		}
		n := len(batch.text)
		if n > limit { // cut after the number that crosses the limit
			n = limit + slices.Index(batch.text[limit-1:], ',')
		}
		text = slices.Clone(batch.text[:n])
		batch.text, batch.wrote = slices.Delete(batch.text, 0, n), now
		return queue, text
	}
	return 0, nil
}

func (t *transactions) writeOp(queue int32, text []byte) error {
	now := t.b.now().UnixMilli()
	props := protocol.AppendProperty(nil, protocol.PropTags, opTag)
	props = append(append(props, protocol.PropUniqKey...), 1)
	props = append(protocol.AppendUniqKey(props), 2)
	m := &protocol.Message{
		Topic: protocol.TopicOpHalf, QueueID: queue, Body: text, Properties: string(props),
		BornTimestamp: now, BornHost: t.b.storeHost,
	}
	res := t.b.store.Append(m)
	if _, ok := storedCode(res.Status); !ok {
		return errors.New(res.Status.String())
	}
	t.b.countPut(m.Topic, transactionMessage, &res)
	return nil
}
