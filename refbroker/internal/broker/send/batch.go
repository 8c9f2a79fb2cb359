package send

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unsafe"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/put"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// putBatch appends the messages of a batch, all or none.
func (c *sendCall) putBatch() (protocol.ResponseCode, string) {
	if meta.IsRetryTopic(c.h.Topic) {
		return protocol.RespMessageIllegal, "batch request does not support retry group " + c.h.Topic
	}

	cfg := c.p.Config.Get()
	queue := c.chooseQueue()
	c.out = protocol.SendMessageResponseHeader{QueueID: queue}
	c.props.Parse(c.h.Properties)
	if len(c.r.Body) > cfg.MaxMessageSize {
		return c.rejectLongBatch(cfg)
	}
	if len(c.h.Properties) > protocol.MaxPropertiesLen { // each message gets a copy of the header's properties
		return protocol.RespMessageIllegal, put.IllegalMessageRemark(cfg)
	}
	if c.props.DelayLevel > 0 || c.props.HasTimer || c.props.IsTransactional() {
		return protocol.RespMessageIllegal, put.IllegalMessageRemark(cfg)
	}
	if remark := c.typeRemark(); remark != "" {
		return protocol.RespMessageIllegal, remark
	}
	if !c.setAcks() {
		return c.p.Writer.Rejection(store.InSyncReplicasNotEnough)
	}
	if err := c.admitQueue(c.topic.TopicName, queue, c.h.Properties); err != nil {
		return protocol.RespSystemError, err.Error()
	}

	c.out.TransactionID = c.props.UniqKey
	if c.isInnerBatch() {
		return c.putInner(queue)
	}

	err := c.readBatch(queue, cfg)
	if errors.Is(err, errBatchGrows) {
		return protocol.RespMessageIllegal, put.IllegalMessageRemark(cfg)
	}
	if err != nil {
		return protocol.RespSystemError, err.Error() // an exception in Java
	}

	c.res = c.p.Store.BeginAppendBatch(c.batch)
	return c.storeResult()
}

// readBatch decodes the messages in the request's body. Each message gets its own properties, followed by all the header's
// properties except the batch's UNIQ_KEY.
func (c *sendCall) readBatch(queue int32, cfg *config.Config) error {
	c.props.ForBatch = true
	c.text = c.props.AppendCommon(c.text[:0], cfg)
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
		c.initMessage(&m)
		m.QueueID = queue
		m.Flag = flag
		m.Body = body
		c.batch = append(c.batch, m)
		c.ends = append(c.ends, len(c.text))
		return nil
	})

	from := common
	for i, end := range c.ends { // only now, because append may have moved the text
		c.batch[i].Properties = protocol.UnsafeString(c.text[from:end])
		from = end
	}

	return err
}

// reserveBatch reserves and allocates the memory for the batch's messages, each with common bytes of properties
// from the header.
func (c *sendCall) reserveBatch(common int, cfg *config.Config) error {
	count, text := 0, common
	err := protocol.DecodeBatch(c.r.Body, func(_ int32, _ []byte, properties string) error {
		count = count + 1
		text = text + len(properties) + 1 + common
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
	c.batch = slices.Grow(c.batch[:0], count)
	c.ends = slices.Grow(c.ends[:0], count)
	return nil
}

// batchItemCost is the memory for one message of a batch, in bytes, without body and properties.
const batchItemCost = int64(unsafe.Sizeof(protocol.Message{})) + 384

// batchGrowth limits the total properties of a batch, including the copies of the header's, as a multiple of
// maxMessageSize.
const batchGrowth = 4

var errBatchGrows = errors.New("the properties of the batch are too long")

// isInnerBatch reports whether a batch is stored as one record.
func (c *sendCall) isInnerBatch() bool { return c.topic.BatchCQ && c.props.UniqKey != "" }

// rejectLongBatch returns the error for a batch that is too long. Java throws an exception, and so returns
// SYSTEM_ERROR, unless the batch is stored as one record.
func (c *sendCall) rejectLongBatch(cfg *config.Config) (protocol.ResponseCode, string) {
	if c.isInnerBatch() {
		return protocol.RespMessageIllegal, put.IllegalMessageRemark(cfg)
	}
	return protocol.RespSystemError, fmt.Sprintf("message body size exceeded: a batch may have %d bytes", cfg.MaxMessageSize)
}

// putInner appends a batch as one record, which consumers unpack (Java's inner batch). The
// topic has queue.type=BatchCQ. The store adds INNER_BASE.
func (c *sendCall) putInner(queue int32) (protocol.ResponseCode, string) {
	cfg := c.p.Config.Get()
	count, err := protocol.BatchCount(c.r.Body)
	if err != nil || count == 0 {
		return protocol.RespMessageIllegal, put.IllegalMessageRemark(cfg)
	}

	m := &c.m
	c.initMessage(m)
	m.QueueID = queue
	m.SysFlag |= protocol.SysFlagInnerBatch | protocol.SysFlagNeedUnwrapInner
	c.props.Raw = protocol.RemoveProperty(c.props.Raw, protocol.PropInnerNum)
	c.text = c.props.AppendCommon(c.text[:0], cfg)
	c.text = protocol.AppendProperty(c.text, protocol.PropInnerNum, strconv.Itoa(count))
	m.Properties = protocol.UnsafeString(c.text)
	c.out.BatchUniqID = c.props.UniqKey
	c.res = c.p.Store.BeginAppend(m)
	return c.storeResult()
}
