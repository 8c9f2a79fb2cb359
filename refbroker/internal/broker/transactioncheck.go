package broker

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const (
	checkMost    = 60 * time.Second // for one queue
	opBatchReads = 32
	settleWait   = 2 * time.Second
)

// runChecks checks the half messages from time to time, until stop is closed.
func (t *transactions) runChecks(stop <-chan struct{}) {
	for {
		interval := time.Duration(max(t.b.config().TransactionCheckInterval, 1)) * time.Millisecond
		select {
		case <-stop:
			return
		case <-time.After(interval):
		}
		t.check(stop)
	}
}

// check goes through the queues of the half topic once.
func (t *transactions) check(stop <-chan struct{}) {
	half := t.b.topics.get(protocol.TopicHalf)
	if half == nil {
		return
	}
	for queue := range half.ReadQueueNums {
		c := &checkRun{t: t, queue: queue, began: t.b.now(), removed: map[int64]int64{}, left: map[int64]int{}, stop: stop}
		if err := c.run(); err != nil {
			t.b.log.Error("check of transactions failed", "queue", queue, "err", err)
		}
	}
}

// checkRun is one check of one queue.
type checkRun struct {
	t     *transactions
	queue int32
	began time.Time
	stop  <-chan struct{}

	half, op   int64           // the saved offsets in both topics
	nextOp     int64           // next end record to read
	removed    map[int64]int64 // offset of an ended half message → offset of its end record
	left       map[int64]int   // offset of an end record → how many of its half messages the check has not passed
	done       []int64         // end records that are no longer needed
	lastOpBorn int64           // time of the last end record that was read, ms
}

var errCheckLater = errors.New("to be looked at later")

func (c *checkRun) run() error {
	c.half, c.op = c.position(protocol.TopicHalf), c.position(protocol.TopicOpHalf)
	c.nextOp = c.op
	if err := c.readEnds(); err != nil {
		return unlessLater(err)
	}
	at := c.half
	var err error
	for end := c.began.Add(checkMost); c.t.b.now().Before(end) && err == nil; {
		select {
		case <-c.stop:
			err = errCheckLater
			continue
		default:
		}
		if by, ok := c.removed[at]; ok {
			c.passed(at, by)
			at++
			continue
		}
		var next int64
		if next, err = c.look(at); err == nil {
			at = next
		}
	}
	c.commit(at)
	return unlessLater(err)
}

func unlessLater(err error) error {
	if errors.Is(err, errCheckLater) {
		return nil
	}
	return err
}

// position returns the saved offset in a queue of the half topic or of the end records.
func (c *checkRun) position(topic string) int64 {
	at := c.t.b.offsets.query(offsetKey{topic, groupTransactions}, c.queue)
	return max(at, c.t.b.store.MinOffset(topic, c.queue))
}

// readEnds writes all known ends, and then reads all end records. Later ends are in t.ended.
func (c *checkRun) readEnds() error {
	t := c.t
	if err := t.writeOps(0); err != nil {
		return err
	}
	if err := t.b.store.Flush(); err != nil { // with SYNC_FLUSH, records are dispatched only after a flush
		return err
	}
	if err := c.awaitDispatch(t.b.store.MaxPhysical()); err != nil {
		return err
	}
	for {
		n, err := c.readOps()
		if n == 0 || err != nil {
			return err
		}
	}
}

// awaitDispatch waits until all records before a physical offset are in their queues.
func (c *checkRun) awaitDispatch(before int64) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(settleWait); c.t.b.store.Stats().Dispatched < before; {
		select {
		case <-c.stop:
			return errCheckLater
		case <-tick.C:
		}
		if time.Now().After(end) {
			return errors.New("the consume queues are behind the log; transactions are checked later")
		}
	}
	return nil
}

// readOps reads some end records.
func (c *checkRun) readOps() (n int, err error) {
	s := c.t.b.store
	for ; n < opBatchReads; n++ {
		phys, _, _, ok := s.ConsumeQueueUnit(protocol.TopicOpHalf, c.queue, c.nextOp)
		if !ok {
			if least := s.MinOffset(protocol.TopicOpHalf, c.queue); c.nextOp < least {
				c.nextOp = least
				continue
			}
			return n, nil
		}
		err := s.Lookup(phys, func(record []byte) error { return c.readOp(record) })
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, protocol.ErrBadRecord) {
			return n, fmt.Errorf("read ends of transactions: %w", err)
		}
		if err != nil {
			c.done = append(c.done, c.nextOp)
		}
		c.nextOp++
	}
	return n, nil
}

func (c *checkRun) readOp(record []byte) error {
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record, &m); err != nil {
		return err
	}
	c.lastOpBorn = m.BornTimestamp
	tag, _ := protocol.Property(m.Properties, protocol.PropTags)
	if tag == opTag {
		for word := range strings.SplitSeq(string(m.Body), ",") {
			at, err := strconv.ParseInt(word, 10, 64)
			if err != nil || at < c.half {
				continue
			}
			if _, ok := c.removed[at]; !ok {
				c.removed[at] = c.nextOp
				c.left[c.nextOp]++
			}
		}
	}
	if c.left[c.nextOp] == 0 {
		c.done = append(c.done, c.nextOp)
	}
	return nil
}

// passed records that the check has passed an ended half message.
func (c *checkRun) passed(at, by int64) {
	delete(c.removed, at)
	if c.left[by]--; c.left[by] == 0 {
		c.done = append(c.done, by)
	}
}

// commit saves the progress of the check: the offset of the next half message, and the
// offset after the end records that are no longer needed.
func (c *checkRun) commit(at int64) {
	slices.Sort(c.done)
	op := c.op
	for _, n := range c.done {
		if n == op {
			op++
		}
	}
	if at != c.half || op != c.op {
		b := c.t.b
		b.popping.pops.written.Store(true) // so that the log is flushed before the offsets are saved: copies and commits must not be lost
		if at != c.half {
			b.offsets.commit(offsetKey{protocol.TopicHalf, groupTransactions}, c.queue, at)
			b.logUnsaved("consumer offsets", b.offsets.save()) // at once: after a crash, a Java broker would ask again about messages that were put back
		}
		if op != c.op { // after the save: no file has this offset and the old one above, with which ended transactions would seem open
			b.offsets.commit(offsetKey{protocol.TopicOpHalf, groupTransactions}, c.queue, op)
		}
	}
	c.t.forget(c.queue, at)
}

// forget removes half messages from the maps when the check has passed all of their copies.
func (t *transactions) forget(queue int32, before int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, at := range t.moved {
		if key.queue == queue && *at < before {
			delete(t.moved, key)
		}
	}
	for key := range t.ended {
		if key.queue == queue && key.offset < before {
			delete(t.ended, key)
		}
	}
}

// look checks the half message at an offset, which has no end record. It returns the offset
// to continue with, or errCheckLater.
func (c *checkRun) look(at int64) (int64, error) {
	s := c.t.b.store
	phys, _, _, ok := s.ConsumeQueueUnit(protocol.TopicHalf, c.queue, at)
	if !ok {
		if least := s.MinOffset(protocol.TopicHalf, c.queue); at < least {
			return least, nil
		}
		return at, errCheckLater
	}
	var m protocol.Message
	if err := c.t.lookHalf(phys, &m); err != nil && !errors.Is(err, errNoHalf) {
		return at, err // the next attempt to read it may succeed
	} else if err != nil {
		c.t.b.log.Error("half message cannot be read and is skipped", "queue", c.queue, "offset", at, "physical", phys)
		return at + 1, nil
	}
	c.t.ending.Lock()
	defer c.t.ending.Unlock()
	if c.t.endedAt(halfKey{c.queue, at}) || phys < c.t.began && c.t.settledBefore(&m) {
		return at + 1, nil
	}
	if c.t.b.isSlave() { // it acts as master
		return at + 1, c.t.b.escapeHalf(&m)
	}
	return c.judge(at, &m)
}

// endedAt reports whether a half has ended since the check began.
func (t *transactions) endedAt(key halfKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.ended[key]
	return ok
}

// settledBefore reports whether a half message from before the start was already
// committed or put back, although it has no end record. It looks for the resulting
// message by the unique key.
func (t *transactions) settledBefore(half *protocol.Message) bool {
	topic, _ := protocol.Property(half.Properties, protocol.PropRealTopic)
	uniq, _ := protocol.Property(half.Properties, protocol.PropUniqKey)
	if uniq == "" {
		return false
	}
	committed := func(m *protocol.Message) bool {
		return m.SysFlag&protocol.SysFlagTransaction == protocol.SysFlagCommit
	}
	return t.has(topic, uniq, half, committed) ||
		t.has(topicTimer, uniq, half, committed) || t.has(protocol.TopicSchedule, uniq, half, committed) || // committed as a delayed message
		t.has(protocol.TopicHalf, uniq, half, func(m *protocol.Message) bool {
			return m.QueueID == half.QueueID && m.PhysicalOffset > half.PhysicalOffset
		})
}

// has reports whether a topic has a message with the key of a half message for which
// follows is true.
func (t *transactions) has(topic, uniq string, half *protocol.Message, follows func(*protocol.Message) bool) bool {
	const margin = 2000 // times in the index are in seconds
	found := false
	t.b.store.QueryKeys(topic, uniq, 64, half.StoreTimestamp-margin, t.b.now().UnixMilli()+margin, func(record []byte) {
		var m protocol.Message
		if _, err := protocol.DecodeMessage(record, &m); err != nil || m.Topic != topic {
			return
		}
		id, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
		same := id == uniq && m.BornTimestamp == half.BornTimestamp && m.BodyCRC == half.BodyCRC // some clients make keys twice
		found = found || same && follows(&m)
	})
	return found
}

// judge decides what to do with a half message that has not ended. It checks the conditions
// in Java's order.
func (c *checkRun) judge(at int64, m *protocol.Message) (int64, error) {
	cfg, now := c.t.b.config(), c.t.b.now().UnixMilli()
	age := now - protocol.ClampMillis(m.BornTimestamp)
	times, _ := protocol.Property(m.Properties, protocol.PropTransactionChecks)
	checks := 0
	if times != "" {
		if n, err := strconv.Atoi(times); err == nil {
			checks = n
		}
	}
	if times != "" && checks >= cfg.TransactionCheckMax || age > int64(cfg.FileReservedTime)*3600*1000 {
		return at + 1, c.discard(m)
	}
	if m.StoreTimestamp >= c.began.UnixMilli() {
		return at, errCheckLater
	}
	immunity, limit := cfg.TransactionTimeOut, false
	if text, ok := protocol.Property(m.Properties, protocol.PropCheckImmunityTime); ok {
		limit = true
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && n != -1 {
			immunity = protocol.SecondsToMillis(n)
		}
	}
	switch {
	case limit && age < immunity:
		return c.spare(at, m)
	case age >= 0 && age < immunity:
		return at, errCheckLater
	case age > immunity || age < 0:
		return at + 1, c.ask(at, m, checks+1)
	}
	return at, errCheckLater
}

// spare puts back a half message whose producer must not be asked yet, so that the check
// can continue after it. The copy has the original offset, under which the producer may end
// the transaction. Java counts this as a check. So it gives up a message with a long
// immunity time without ever asking. Here only real checks count.
func (c *checkRun) spare(at int64, m *protocol.Message) (int64, error) {
	origin := at
	if text, ok := protocol.Property(m.Properties, protocol.PropPreparedQueueOffset); ok {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			origin = n
		}
	}
	if by, ok := c.removed[origin]; ok {
		c.passed(origin, by)
		return at + 1, nil
	}
	if c.t.endedAt(halfKey{c.queue, origin}) {
		return at + 1, nil
	}
	m.Properties = protocol.SetProperty(m.Properties, protocol.PropPreparedQueueOffset, strconv.FormatInt(origin, 10))
	if err := c.putBack(at, m); err != nil {
		return at, err
	}
	return at + 1, nil
}

// errNoRoom means that a half message has no room for the properties about its checks.
var errNoRoom = errors.New("the half message is too long to be put back")

// putBack stores a half message once more, at the end of its queue.
func (c *checkRun) putBack(at int64, m *protocol.Message) error {
	res := c.t.b.store.Append(m)
	if res.Status == store.PropertiesSizeExceeded || res.Status == store.MessageIllegal {
		return errNoRoom
	}
	if _, ok := storedCode(res.Status); !ok {
		return fmt.Errorf("put a half message back: %s", res.Status)
	}
	c.t.b.countPut(m.Topic, transactionMessage, &res)
	m.QueueOffset, m.PhysicalOffset, m.StoreTimestamp = res.QueueOffset, res.PhysicalOffset, res.StoreTimestamp
	t := c.t
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.moved[halfKey{c.queue, at}]
	if last == nil {
		last = new(int64)
		t.moved[halfKey{c.queue, at}] = last
	}
	*last = res.QueueOffset
	t.moved[halfKey{c.queue, res.QueueOffset}] = last
	return nil
}

// ask puts a half message back with its number of checks, and asks its producer. If
// the message is too long to be put back, its producer is asked once, and the
// message is given up.
func (c *checkRun) ask(at int64, m *protocol.Message, checks int) error {
	counted := *m
	counted.Properties = protocol.SetProperty(m.Properties, protocol.PropTransactionChecks, strconv.Itoa(checks))
	err := c.putBack(at, &counted)
	if errors.Is(err, errNoRoom) {
		c.t.b.askProducer(m)
		return c.discard(m)
	}
	if err == nil {
		c.t.b.askProducer(&counted)
	}
	return err
}

// askProducer sends CHECK_TRANSACTION_STATE to a producer in the group of a half message.
// The producer answers with END_TRANSACTION.
func (b *Broker) askProducer(half *protocol.Message) {
	group, _ := protocol.Property(half.Properties, protocol.PropProducerGroup)
	uniq, _ := protocol.Property(half.Properties, protocol.PropUniqKey)
	m := *half
	restored := restoreTopic(&m)
	conn := b.clients.producer(group, func(c *client) bool { return b.access.mayCheck(c, m.Topic) })
	if conn == nil || !restored {
		b.log.Warn("no producer is connected that could be asked about a transaction", "group", group, "uniqKey", uniq)
		return
	}
	record := protocol.AppendMessage(nil, &m)
	protocol.PatchMessage(record, m.QueueOffset, m.PhysicalOffset, m.StoreTimestamp)
	err := conn.Oneway(&protocol.Command{
		Code: protocol.CodeCheckTransactionState, Body: record,
		Fields: protocol.Fields{
			{Key: "topic", Value: m.Topic}, // producers copy it into END_TRANSACTION, where it is authorized
			{Key: "tranStateTableOffset", Value: number(half.QueueOffset)},
			{Key: "commitLogOffset", Value: number(half.PhysicalOffset)},
			{Key: "msgId", Value: uniq},
			{Key: "transactionId", Value: uniq},
			{Key: "offsetMsgId", Value: protocol.OffsetMsgID(half.StoreHost, half.PhysicalOffset)},
			{Key: "bname", Value: b.Name()},
		},
	})
	if err != nil {
		b.log.Warn("producer could not be asked about a transaction", "group", group, "uniqKey", uniq, "err", err)
	}
}

// producer returns the connection of a random member of a producer group for which allowed is
// true, or nil if there is none.
func (t *clients) producer(group string, allowed func(*client) bool) *remoting.Conn {
	t.mu.RLock()
	members := slices.Collect(maps.Values(t.producers[group]))
	t.mu.RUnlock()
	if members = slices.DeleteFunc(members, func(c *client) bool { return !allowed(c) }); len(members) == 0 {
		return nil
	}
	return members[rand.IntN(len(members))].conn
}
