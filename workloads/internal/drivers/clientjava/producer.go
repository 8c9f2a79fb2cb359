package clientjava

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// defaultMaxMessageSize is the default of the remoting client's maxMessageSize.
const defaultMaxMessageSize = 4 << 20

// sendKind is Send.Kind of the adapter.
type sendKind int

const (
	sendSingle sendKind = iota
	sendBatch
	sendOneWay
	sendRequest
	sendAndCommit
	sendAndRollBack
	sendUndecided
)

var transactionKinds = [...]sendKind{
	driver.TxCommit:   sendAndCommit,
	driver.TxRollback: sendAndRollBack,
	driver.TxUnknown:  sendUndecided,
}

// producer is a producer in the JVM. Frames name a send by its slot, which is reused once the send has its result.
type producer struct {
	jvm     *jvm
	id      int32
	cfg     driver.ProducerConfig
	brokers map[string]string // the names that results have had, so that each is allocated once; used only by the reader

	mu        sync.Mutex
	slots     []sendSlot
	freeSlots []int
	isClosed  bool
	inFlight  sync.WaitGroup
}

type sendSlot struct {
	message       *driver.Message // nil if the slot is free
	enqueued      time.Duration
	stalledBefore int64 // jvm.stalled at that time
	// unknown is the outcome of the last attempt that may have stored the message although it failed, or else Acked.
	unknown driver.Outcome
}

func (c *clients) startProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	spec := c.newSpec(cfg.Instance, cfg.Group, cfg.Topics())
	spec.kind = kindProducer
	if cfg.Transaction {
		spec.kind = kindTransactionProducer
	}

	timeoutMillis := strconv.FormatInt(cmp.Or(cfg.Timeout, driver.DefaultTimeout).Milliseconds(), 10)
	if c.jvm.isGRPC() {
		spec.ofWorkload["requestTimeout"] = timeoutMillis + "ms"
	} else {
		spec.ofWorkload["sendMsgTimeout"] = timeoutMillis
		addSizeSettings(spec.ofWorkload, &cfg)
	}

	if _, err := c.jvm.call(ctx, frameStartProducer, spec.encode); err != nil {
		return nil, err
	}

	p := &producer{jvm: c.jvm, id: spec.id, cfg: cfg, brokers: map[string]string{}}
	c.jvm.producers.add(p.id, p)
	return p, nil
}

// addSizeSettings adds what a remoting producer needs for large and compressed bodies.
func addSizeSettings(settings map[string]string, cfg *driver.ProducerConfig) {
	if cfg.MaxSend > defaultMaxMessageSize {
		settings["maxMessageSize"] = strconv.Itoa(cfg.MaxSend)
	}
	if cfg.CompressFrom > 0 {
		settings["compressMsgBodyOverHowmuch"] = strconv.Itoa(cfg.CompressFrom)
	}
	if cfg.Compression != "" && cfg.Compression != workloads.Zlib {
		settings["compressType"] = strings.ToUpper(string(cfg.Compression))
	}
}

// Send implements driver.Producer.
func (p *producer) Send(m *driver.Message) { p.write(m, true) }

// Enqueue implements driver.BufferedProducer.
func (p *producer) Enqueue(m *driver.Message) { p.write(m, false) }

// Flush implements driver.BufferedProducer.
func (p *producer) Flush() { p.jvm.flush() }

// Copies implements driver.Copier.
func (p *producer) Copies() {}

func (p *producer) write(m *driver.Message, flush bool) {
	slot, isOpen := p.takeSlot(m)
	if !isOpen {
		p.cfg.Done(m, driver.Result{Outcome: driver.Abandoned, Queue: -1, Offset: -1})
		return
	}
	p.jvm.write(frameSend, flush, func(e *encoder) { p.encodeSend(e, slot, m) })
}

func (p *producer) takeSlot(m *driver.Message) (slot int, isOpen bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isClosed || p.jvm.ctx.Err() != nil {
		return 0, false
	}

	if last := len(p.freeSlots) - 1; last >= 0 {
		slot = p.freeSlots[last]
		p.freeSlots = p.freeSlots[:last]
	} else {
		slot = len(p.slots)
		p.slots = append(p.slots, sendSlot{})
	}

	p.slots[slot] = sendSlot{message: m, enqueued: p.jvm.now(), stalledBefore: p.jvm.stalled.Load()}
	p.inFlight.Add(1)
	return slot, true
}

// encodeSend puts the fields that the constructor of Send reads.
func (p *producer) encodeSend(e *encoder, slot int, m *driver.Message) {
	e.putInt(int(p.id))
	e.putInt(slot)
	e.putInt(int(kindOf(m)))
	e.putInt(int(m.TopicIndex))
	e.putInt(int(m.Queue))
	e.putInt(m.Messages())

	for i := range m.Batch {
		item := &m.Batch[i]
		properties := beginProperties(e, item.Tag, item.Key, item.Properties)
		properties.end()
		e.putBytes(item.Body)
	}

	if len(m.Batch) == 0 {
		properties := beginProperties(e, m.Tag, m.Key, m.Properties)
		p.addTypeProperties(&properties, m)
		properties.end()
		e.putBytes(m.Body)
	}
}

func kindOf(m *driver.Message) sendKind {
	switch {
	case len(m.Batch) > 0:
		return sendBatch
	case m.Transaction != driver.TxNone:
		return transactionKinds[m.Transaction]
	case m.Request:
		return sendRequest
	case m.OneWay:
		return sendOneWay
	}
	return sendSingle
}

// addTypeProperties adds the properties that make a message ordered, delayed, transactional or one with a priority.
func (p *producer) addTypeProperties(properties *propertyEncoder, m *driver.Message) {
	if m.FIFO {
		properties.add(protocol.PropShardingKey, m.Key)
	}
	if m.HasPriority {
		properties.addNumber(protocol.PropPriority, int64(m.Priority))
	}
	if m.Transaction != driver.TxNone {
		properties.add(driver.CheckProperty, cmp.Or(m.Check, driver.TxUnknown).Name())
	}

	switch {
	case m.DelayLevel > 0 && !p.jvm.isGRPC():
		properties.addNumber(protocol.PropDelay, int64(m.DelayLevel))
	case m.IsDelayed():
		properties.addNumber(protocol.PropTimerDeliverMs, m.DeliveryTime(p.cfg.DelayLevels).UnixMilli())
	}
}

// propertyEncoder puts a map whose size is not known in advance.
type propertyEncoder struct {
	frame  *encoder
	sizeAt int
	size   int
}

func beginProperties(e *encoder, tag, key string, ofUser []driver.Property) propertyEncoder {
	p := propertyEncoder{frame: e, sizeAt: len(e.buffer)}
	e.putInt(0)

	if tag != "" {
		p.add(protocol.PropTags, tag)
	}
	if key != "" {
		p.add(protocol.PropKeys, key)
	}
	for _, property := range ofUser {
		p.add(property.Name, property.Value)
	}
	return p
}

func (p *propertyEncoder) add(name, value string) {
	p.frame.putString(name)
	p.frame.putString(value)
	p.size++
}

func (p *propertyEncoder) addNumber(name string, value int64) {
	var digits [20]byte
	p.frame.putString(name)
	p.frame.putBytes(strconv.AppendInt(digits[:0], value, 10))
	p.size++
}

func (p *propertyEncoder) end() { p.frame.setInt(p.sizeAt, p.size) }

// handleResult handles the result of a send, or of an attempt that the client is about to repeat; see Send.report.
func (p *producer) handleResult(fields *decoder) {
	slot := int(fields.getInt())
	isFinal := fields.getBool()
	started := p.jvm.timeOf(fields.getLong())
	completed := p.jvm.timeOf(fields.getLong())
	result := decodeOutcome(fields, p.jvm.isGRPC())
	result.Broker = p.internBroker(result.Broker)

	if !isFinal {
		p.recordAttempt(slot, result)
		return
	}

	send := p.releaseSlot(slot)
	if send.message == nil { // Close has given it up
		return
	}
	defer p.inFlight.Done()

	// A send is not known to have failed if an earlier attempt may have stored the message.
	if send.unknown.Unknown() && result.Outcome.IsError() && !result.Outcome.Unknown() {
		result.Outcome = send.unknown
	}
	if send.message.IsDelayed() || send.message.Transaction != driver.TxNone { // the offset is in a queue of the broker's own
		result.Offset = -1
	}

	// The clocks are aligned to some microseconds, and may seem to put the call before its cause by that much.
	result.Queued = max(0, started-send.enqueued)
	result.Age = max(0, p.jvm.now()-completed)
	result.Stalled = min(time.Duration(p.jvm.stalled.Load()-send.stalledBefore), completed-send.enqueued)
	p.cfg.Done(send.message, result)
}

func (p *producer) internBroker(name string) string {
	interned, isKnown := p.brokers[name]
	if !isKnown {
		interned = strings.Clone(name)
		p.brokers[interned] = interned
	}
	return interned
}

// recordAttempt holds mu during Resend, so that Close cannot hand the message back meanwhile.
func (p *producer) recordAttempt(slot int, result driver.Result) {
	p.mu.Lock()
	defer p.mu.Unlock()

	send := &p.slots[slot]
	if result.Outcome.Unknown() {
		send.unknown = result.Outcome
	}
	if send.message != nil && p.cfg.Resend != nil {
		p.cfg.Resend(send.message, result)
	}
}

// releaseSlot frees a slot, and returns what it held. The caller has to finish that send, if there was one.
func (p *producer) releaseSlot(slot int) sendSlot {
	p.mu.Lock()
	defer p.mu.Unlock()

	send := p.slots[slot]
	if send.message != nil {
		p.slots[slot] = sendSlot{}
		p.freeSlots = append(p.freeSlots, slot)
	}
	return send
}

// refuseSends makes further sends end at once, and returns the number of slots.
func (p *producer) refuseSends() int {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.isClosed = true
	return len(p.slots)
}

// abandonSends ends the sends in flight with an outcome.
func (p *producer) abandonSends(outcome driver.Outcome) {
	for slot := range p.refuseSends() {
		if send := p.releaseSlot(slot); send.message != nil {
			p.cfg.Done(send.message, driver.Result{Outcome: outcome, Queue: -1, Offset: -1})
			p.inFlight.Done()
		}
	}
}

// Close implements driver.Producer.
func (p *producer) Close(ctx context.Context) error {
	p.refuseSends()
	p.jvm.flush()

	stop := context.AfterFunc(ctx, func() { p.abandonSends(driver.Broken) })
	defer stop()
	p.inFlight.Wait()
	p.jvm.producers.remove(p.id)

	if err := p.jvm.closeClient(ctx, p.id); ctx.Err() == nil {
		return err
	}
	return nil // a producer has nothing to save, so it does not matter when its shutdown ends
}
