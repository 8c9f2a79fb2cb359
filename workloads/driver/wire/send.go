package wire

import (
	"errors"
	"strconv"
	"strings"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// sendCall is one outstanding send. It is cached in its message, so that sending does not allocate. It is kept
// small, because one CPU writes it and another, which receives the response, reads it.
type sendCall struct {
	producer      *producer
	message       *driver.Message
	to            writeQueue
	done          remoting.Callback
	correlationID string // of a request-reply message, else ""
	messageID     []byte // the memory of driver.Result.MessageID
}

// callOf returns the call of m, or makes one.
func (p *producer) callOf(m *driver.Message) *sendCall {
	c, ok := m.Driver.(*sendCall)
	if !ok || c.message != m { // it belongs to another driver, or m is a copy
		c = &sendCall{message: m}
		c.done = c.complete
		m.Driver = c
	}
	c.producer = p
	return c
}

// complete handles the response. It runs on the connection's reader. A half message or a request-reply message
// is not finished yet.
func (c *sendCall) complete(resp *protocol.Command, err error) {
	var response protocol.SendMessageResponseHeader
	res := c.result(resp, &response, err)
	switch {
	case c.message.Transaction != driver.TxNone && len(c.message.Batch) == 0:
		c.endTransaction(res, &response)
	case c.correlationID != "":
		c.producer.requests.onSendResult(c, res)
	default:
		c.finish(res)
	}
}

func (c *sendCall) result(resp *protocol.Command, response *protocol.SendMessageResponseHeader, err error) driver.Result {
	res := driver.Result{Broker: c.to.name, Queue: c.to.queue, Offset: -1}
	if err != nil {
		c.producer.requestRoute()
		res.Outcome = outcomeOfError(err)
		res.Remark = err.Error()
		return res
	}

	res.Outcome = rocketmq.OutcomeOf(int32(resp.Status))
	res.Code = int32(resp.Status)
	if res.Outcome != driver.Acked && resp.Remark != "" {
		res.Remark = strings.Clone(resp.Remark)
	}

	switch res.Outcome {
	case driver.Acked, driver.FlushDiskTimeout, driver.FlushSlaveTimeout, driver.SlaveNotAvailable:
		if err := response.Decode(resp.Fields); err == nil {
			res.Queue = response.QueueID
			res.Offset = response.QueueOffset
			res.MessageID, res.IsUniqueKey = c.messageIDOf(response)
			if c.message.IsDelayed() {
				res.Offset = -1 // the response has the offset in the delay queue
			}
		}
	case driver.Rejected, driver.Busy: // a master that has become a slave reports busy
		c.producer.requestRoute()
	}

	return res
}

// messageIDOf returns the unique key of a message, which brokers from 5.0 on assign and return as its
// transaction ID. For an older broker or a batch, it returns the offset IDs.
func (c *sendCall) messageIDOf(response *protocol.SendMessageResponseHeader) (id string, isUniqueKey bool) {
	id = response.MsgID
	isUniqueKey = response.TransactionID != "" && len(c.message.Batch) == 0
	if isUniqueKey {
		id = response.TransactionID
	}

	// The call may finish after the memory of the response has been reused.
	c.messageID = append(c.messageID[:0], id...)
	return protocol.UnsafeString(c.messageID), isUniqueKey
}

func outcomeOfError(err error) driver.Outcome {
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		return driver.Timeout
	case errors.Is(err, remoting.ErrConnect), errors.Is(err, remoting.ErrTooMany):
		return driver.Unsent
	}
	return driver.Broken
}

// finish returns the message, with its call, to the engine.
func (c *sendCall) finish(r driver.Result) {
	p := c.producer
	c.correlationID = ""
	p.cfg.Done(c.message, r)
	p.inFlight.end()
}

// requestBuffer is the memory in which a send request is built. It is pooled, so that it stays in the CPU
// cache.
type requestBuffer struct {
	command           protocol.Command
	header            protocol.TemplateSend
	encodedProperties []byte
	batch             []byte // or a compressed body
}

var requestBuffers = sync.Pool{New: func() any { return new(requestBuffer) }}

// defaultProperties are the properties of a message that has none of its own.
const defaultProperties = protocol.PropWait + "\x01true\x02"

var compressionFlags = map[workloads.Compression]int32{
	workloads.Zlib: protocol.SysFlagCompressionZLIB,
	workloads.LZ4:  protocol.SysFlagCompressionLZ4,
	workloads.Zstd: protocol.SysFlagCompressionZSTD,
}

// fill builds the request of a call, which is valid until the next fill.
func (f *requestBuffer) fill(c *sendCall) error {
	m := c.message
	f.header = protocol.TemplateSend{
		SendTemplate:  c.to.single,
		QueueID:       c.to.queue,
		BornTimestamp: m.Called.UnixMilli(),
		Properties:    defaultProperties,
	}

	f.command = protocol.Command{Code: protocol.CodeSendMessageV2, Header: &f.header, Body: m.Body}
	if len(m.Batch) > 0 {
		return f.fillBatch(c)
	}
	if m.Transaction != driver.TxNone {
		f.header.SysFlag = protocol.SysFlagPrepared
	}

	if body, ok := rocketmq.Compress(f.batch[:0], m.Body, c.producer.cfg.Compression, c.producer.cfg.CompressFrom); ok {
		f.batch = body
		f.command.Body = body
		f.header.SysFlag |= protocol.SysFlagCompressed | compressionFlags[c.producer.cfg.Compression]
	}

	if b := f.encodeProperties(c); len(b) > 0 {
		f.header.Properties = protocol.UnsafeString(b)
	}
	return nil
}

// encodeProperties encodes the properties of a message. It returns nil if defaultProperties will do.
func (f *requestBuffer) encodeProperties(c *sendCall) []byte {
	m := c.message
	plain := m.Key == "" && m.Tag == "" && len(m.Properties) == 0 && m.DelayLevel <= 0 && !m.HasPriority
	if plain && m.DeliverAt.IsZero() && m.Transaction == driver.TxNone && !m.Request {
		return nil
	}

	b := appendProperties(f.encodedProperties[:0], m.Key, m.Tag)
	if m.FIFO {
		b = protocol.AppendProperty(b, protocol.PropShardingKey, m.Key)
	}
	if m.HasPriority {
		b = appendNumber(b, protocol.PropPriority, int64(m.Priority))
	}
	if m.DelayLevel > 0 {
		b = appendNumber(b, protocol.PropDelay, int64(m.DelayLevel))
	}
	if !m.DeliverAt.IsZero() {
		b = appendNumber(b, protocol.PropTimerDeliverMs, m.DeliverAt.UnixMilli())
	}
	if m.Transaction != driver.TxNone {
		b = appendTransaction(b, c.producer.cfg.Group, m.Check)
	}
	if m.Request {
		b = c.producer.requests.add(c, b)
	}

	f.encodedProperties = appendUserProperties(b, m.Properties)
	return f.encodedProperties
}

// fillBatch encodes a batch in the broker's format.
func (f *requestBuffer) fillBatch(c *sendCall) error {
	f.batch = f.batch[:0]
	for i := range c.message.Batch {
		item := &c.message.Batch[i]
		f.encodedProperties = appendUserProperties(appendProperties(f.encodedProperties[:0], item.Key, item.Tag), item.Properties)
		if len(f.encodedProperties) > protocol.MaxPropertiesLen {
			return i18n.Errorf("message %d of a batch has properties of %d {byte|bytes}, at most %d fit", i, len(f.encodedProperties),
				protocol.MaxPropertiesLen)
		}
		f.batch = protocol.AppendBatchItem(f.batch, 0, item.Body, protocol.UnsafeString(f.encodedProperties))
	}

	f.header.SendTemplate = c.to.batch
	f.command.Code = protocol.CodeSendBatchMessage
	f.command.Body = f.batch
	return nil
}

// appendProperties appends the properties that every message has.
func appendProperties(b []byte, key, tag string) []byte {
	if key != "" {
		b = protocol.AppendProperty(b, protocol.PropKeys, key)
	}
	b = protocol.AppendProperty(b, protocol.PropWait, "true")
	if tag != "" {
		b = protocol.AppendProperty(b, protocol.PropTags, tag)
	}
	return b
}

func appendUserProperties(b []byte, properties []driver.Property) []byte {
	for i := range properties {
		b = protocol.AppendProperty(b, properties[i].Name, properties[i].Value)
	}
	return b
}

func appendNumber(b []byte, name string, n int64) []byte {
	var room [20]byte
	digits := strconv.AppendInt(room[:0], n, 10)
	return protocol.AppendProperty(b, name, protocol.UnsafeString(digits))
}

func appendUniqKey(b []byte) []byte {
	var room [protocol.UniqKeyLen]byte
	key := protocol.AppendUniqKey(room[:0])
	return protocol.AppendProperty(b, protocol.PropUniqKey, protocol.UnsafeString(key))
}
