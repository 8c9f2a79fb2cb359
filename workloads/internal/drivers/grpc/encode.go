package grpc

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// This file encodes SendMessageRequest without allocating. The field numbers are those of apache/rocketmq/v2.

// The numbers of the fields, by their message.
const (
	requestMessages = 1

	messageTopic            = 1
	messageUserProperties   = 2
	messageSystemProperties = 3
	messageBody             = 4

	resourceNamespace = 1
	resourceName      = 2

	systemTag               = 1
	systemKeys              = 2
	systemMessageID         = 3
	systemBodyEncoding      = 5
	systemMessageType       = 6
	systemBornTimestamp     = 7
	systemDeliveryTimestamp = 11
	systemMessageGroup      = 17
	systemPriority          = 22

	timestampSeconds = 1
	timestampNanos   = 2

	mapEntryKey   = 1
	mapEntryValue = 2
)

// encode sets the call's request to the gRPC message that sends its message.
func (c *call) encode() {
	m := c.message
	b := append(c.request[:0], make([]byte, messagePrefix)...)
	if len(m.Batch) == 0 {
		body := m.Body
		encoding := v2.Encoding_IDENTITY
		if compressed, ok := rocketmq.Compress(c.compressed[:0], body, c.producer.cfg.Compression, c.producer.cfg.CompressFrom); ok {
			c.compressed = compressed
			body = compressed
			encoding = v2.Encoding_GZIP // clients recognize zlib by its header
		}

		b = c.appendMessage(b, m, &driver.Item{Tag: m.Tag, Key: m.Key, Body: body, Properties: m.Properties}, encoding)
	}

	for i := range m.Batch {
		b = c.appendMessage(b, m, &m.Batch[i], v2.Encoding_IDENTITY)
	}

	c.request = b
}

// appendMessage appends one of SendMessageRequest.messages.
func (c *call) appendMessage(b []byte, m *driver.Message, item *driver.Item, encoding v2.Encoding) []byte {
	p := c.producer
	message := len(b)
	topic := p.Topics[m.TopicIndex]
	b = appendString(b, resourceNamespace, topic.ResourceNamespace)
	b = appendString(b, resourceName, topic.Name)
	b = wrapInField(b, message, messageTopic, 0)

	for _, property := range item.Properties {
		b = appendProperty(b, property.Name, property.Value)
	}

	if m.Transaction != driver.TxNone && m.Check != driver.TxNone {
		b = appendProperty(b, driver.CheckProperty, m.Check.Name())
	}

	system := len(b)
	b = c.appendSystemProperties(b, m, item)
	b = appendNumber(b, systemBodyEncoding, int64(encoding))
	b = wrapInField(b, system, messageSystemProperties, 0)

	// The body is appended last, so that wrapInField does not have to move it.
	b = protowire.AppendVarint(protowire.AppendTag(b, messageBody, protowire.BytesType), uint64(len(item.Body)))
	return append(wrapInField(b, message, requestMessages, len(item.Body)), item.Body...)
}

func (c *call) appendSystemProperties(b []byte, m *driver.Message, item *driver.Item) []byte {
	p := c.producer
	b = appendString(b, systemTag, item.Tag)
	b = appendString(b, systemKeys, item.Key)

	var count [8]byte
	binary.BigEndian.PutUint64(count[:], uint64(p.messages.Add(1)))
	id := len(b)
	b = hex.AppendEncode(append(b, p.idPrefix...), count[:])
	c.messageIDs = append(append(c.messageIDs, b[id:]...), ',')
	b = wrapInField(b, id, systemMessageID, 0)

	b = appendTime(b, systemBornTimestamp, m.Called)

	kind := v2.MessageType_NORMAL
	switch {
	case m.Transaction != driver.TxNone:
		kind = v2.MessageType_TRANSACTION
	case m.IsDelayed():
		kind = v2.MessageType_DELAY
		b = appendTime(b, systemDeliveryTimestamp, m.DeliveryTime(p.cfg.DelayLevels))
	case m.HasPriority:
		kind = v2.MessageType_PRIORITY
		b = appendNumber(b, systemPriority, int64(m.Priority))
	case m.Queue >= 0: // the proxy chooses the queue by the message group
		kind = v2.MessageType_FIFO
		b = appendString(b, systemMessageGroup, item.Key)
	}

	return appendNumber(b, systemMessageType, int64(kind))
}

// wrapInField makes b[from:] the content of a field, together with the next more bytes that the caller appends.
func wrapInField(b []byte, from int, field protowire.Number, more int) []byte {
	var room [12]byte
	head := protowire.AppendVarint(protowire.AppendTag(room[:0], field, protowire.BytesType), uint64(len(b)-from+more))
	return slices.Insert(b, from, head...)
}

func appendString(b []byte, field protowire.Number, s string) []byte {
	if s == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), s)
}

func appendNumber(b []byte, field protowire.Number, n int64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(n))
}

func appendTime(b []byte, field protowire.Number, t time.Time) []byte {
	from := len(b)
	b = appendNumber(b, timestampSeconds, t.Unix())
	b = appendNumber(b, timestampNanos, int64(t.Nanosecond()))
	return wrapInField(b, from, field, 0)
}

func appendProperty(b []byte, name, value string) []byte {
	from := len(b)
	b = appendString(b, mapEntryKey, name)
	b = appendString(b, mapEntryValue, value)
	return wrapInField(b, from, messageUserProperties, 0)
}

// isOK reports whether a response begins with the status OK, as those of all known proxies do if they have it.
func isOK(response []byte) bool {
	const statusTag, codeTag = 1<<3 | byte(protowire.BytesType), 1<<3 | byte(protowire.VarintType)
	if len(response) < 3 || response[0] != statusTag || response[1] == 0 || response[1] >= 0x80 || response[2] != codeTag {
		return false
	}
	code, _ := protowire.ConsumeVarint(response[3:])
	return code == uint64(v2.Code_OK)
}
