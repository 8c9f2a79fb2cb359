package broker

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// putBatch appends the messages of a batch, all or none.
func (c *sendCall) putBatch() (protocol.ResponseCode, string) {
	if isRetryTopic(c.h.Topic) {
		return protocol.RespMessageIllegal, "batch request does not support retry group " + c.h.Topic
	}
	cfg := c.b.config()
	queue := c.queue()
	c.out = protocol.SendMessageResponseHeader{QueueID: queue}
	c.props.read(c.h.Properties)
	if len(c.r.Body) > cfg.MaxMessageSize {
		return c.longBatch(cfg)
	}
	if len(c.h.Properties) > protocol.MaxPropertiesLen { // each message gets a copy of them
		return protocol.RespMessageIllegal, illegalMessage(cfg)
	}
	if c.props.delay > 0 || c.props.timer || c.props.transaction() {
		return protocol.RespMessageIllegal, illegalMessage(cfg)
	}
	if !c.setAcks() {
		return c.b.refusal(store.InSyncReplicasNotEnough)
	}
	if err := c.admitQueue(c.topic.TopicName, queue, c.h.Properties); err != nil {
		return protocol.RespSystemError, err.Error()
	}
	c.out.TransactionID = c.props.uniqKey
	if c.inner() {
		return c.putInner(queue)
	}
	err := c.readBatch(queue, cfg)
	if errors.Is(err, errBatchGrows) {
		return protocol.RespMessageIllegal, illegalMessage(cfg)
	}
	if err != nil {
		return protocol.RespSystemError, err.Error() // an exception in Java
	}
	c.res = c.b.store.BeginAppendBatch(c.batch)
	return c.outcome()
}

// readBatch makes the messages from the body of the request. Each has its own properties,
// followed by those in the header, which are for all, except the id of the batch.
func (c *sendCall) readBatch(queue int32, cfg *Config) error {
	c.props.shared = true
	c.text = c.props.appendCommon(c.text[:0], cfg)
	common := len(c.text)
	if err := c.reserveBatch(common, cfg); err != nil {
		return err
	}
	err := protocol.DecodeBatch(c.r.Body, func(flag int32, body []byte, properties string) error {
		c.text = append(c.text, properties...)
		if n := len(properties); n > 0 && properties[n-1] != 2 {
			c.text = append(c.text, 2)
		}
		c.text = append(c.text, c.text[:common]...)
		var m protocol.Message
		c.fill(&m)
		m.QueueID, m.Flag, m.Body = queue, flag, body
		c.batch, c.ends = append(c.batch, m), append(c.ends, len(c.text))
		return nil
	})
	from := common
	for i, end := range c.ends { // only now, because append may have moved the text
		c.batch[i].Properties = alias(c.text[from:end])
		from = end
	}
	return err
}

// reserveBatch makes room for the messages of the batch, each with common bytes of properties
// from the header, after it has reserved that memory.
func (c *sendCall) reserveBatch(common int, cfg *Config) error {
	count, text := 0, common
	err := protocol.DecodeBatch(c.r.Body, func(_ int32, _ []byte, properties string) error {
		count, text = count+1, text+len(properties)+1+common
		return nil
	})
	if err != nil {
		return err
	}
	if text > batchGrowth*cfg.MaxMessageSize {
		return errBatchGrows
	}
	// The store copies the text three times, and the response has an id for each message.
	if err := c.r.ReserveScratch(int64(count)*batchItemCost + 4*int64(text)); err != nil {
		return fmt.Errorf("the batch %w", err)
	}
	c.text = slices.Grow(c.text, text-common)
	c.batch, c.ends = slices.Grow(c.batch[:0], count), slices.Grow(c.ends[:0], count)
	return nil
}

// batchItemCost is the memory for one message of a batch, in bytes, without body and properties.
const batchItemCost = int64(unsafe.Sizeof(protocol.Message{})) + 384

// batchGrowth limits the properties of a batch, after those in the header were copied to
// each message: to this many times the maximum size of a message.
const batchGrowth = 4

var errBatchGrows = errors.New("the properties of the batch are too long")

// inner reports whether a batch is stored as one record.
func (c *sendCall) inner() bool { return c.topic.batchCQ && c.props.uniqKey != "" }

// longBatch refuses a batch that is too long. The code is Java's, where it is an exception,
// unless the batch is stored as one record.
func (c *sendCall) longBatch(cfg *Config) (protocol.ResponseCode, string) {
	if c.inner() {
		return protocol.RespMessageIllegal, illegalMessage(cfg)
	}
	return protocol.RespSystemError, fmt.Sprintf("message body size exceeded: a batch may have %d bytes", cfg.MaxMessageSize)
}
