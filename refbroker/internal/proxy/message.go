package proxy

import (
	"crypto/md5"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// messageTypes are the message types of clients, by their names in topics.
var messageTypes = map[string]v2.MessageType{
	typeNormal: v2.MessageType_NORMAL, typeFIFO: v2.MessageType_FIFO, typeDelay: v2.MessageType_DELAY, typeTransaction: v2.MessageType_TRANSACTION,
}

// toMessage converts a stored message to the form for clients. It copies everything except
// the body. handle may be empty.
func toMessage(m *protocol.Message, topic, handle string) *v2.Message {
	encoding := v2.Encoding_IDENTITY
	if m.SysFlag&protocol.SysFlagCompressed != 0 {
		encoding = v2.Encoding_GZIP
	}
	attempt, offset := protocol.Increment(m.ReconsumeTimes), m.QueueOffset
	system := &v2.SystemProperties{
		MessageId:      protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset),
		BodyDigest:     &v2.Digest{Type: v2.DigestType_MD5, Checksum: fmt.Sprintf("%X", md5.Sum(m.Body))}, // against damage, not attackers
		BodyEncoding:   encoding,
		MessageType:    messageTypes[typeOf(m.Properties)],
		BornTimestamp:  timestamppb.New(time.UnixMilli(m.BornTimestamp)),
		BornHost:       hostOf(m.BornHost),
		StoreTimestamp: timestamppb.New(time.UnixMilli(m.StoreTimestamp)),
		StoreHost:      m.StoreHost.String(),
		QueueId:        m.QueueID, QueueOffset: &offset, DeliveryAttempt: &attempt,
	}
	if handle != "" {
		system.ReceiptHandle = &handle
	}
	return &v2.Message{
		Topic: resource(strings.Clone(topic)), SystemProperties: system, UserProperties: fromProperties(m.Properties, system), Body: m.Body,
	}
}

func hostOf(a netip.AddrPort) string {
	if !a.IsValid() {
		return ""
	}
	return a.Addr().String()
}

// fromProperties copies the properties of a stored message to system, and returns those of
// the application.
func fromProperties(text string, system *v2.SystemProperties) map[string]string {
	user := map[string]string{}
	dead := &v2.DeadLetterQueue{}
	protocol.EachProperty(strings.Clone(text), func(name, value string) bool {
		value = strings.ToValidUTF8(value, "�")
		if !reserved[name] {
			user[strings.ToValidUTF8(name, "�")] = value
		}
		switch name {
		case protocol.PropTags:
			system.Tag = &value
		case protocol.PropKeys:
			system.Keys = protocol.SplitKeys(value)
		case protocol.PropUniqKey:
			system.MessageId = value
		case protocol.PropBornHost:
			system.BornHost = value
		case protocol.PropShardingKey:
			system.MessageGroup = &value
		case protocol.PropTraceContext:
			system.TraceContext = &value
		case protocol.PropTimerDelaySec:
			if n, err := strconv.ParseInt(value, 10, 32); err == nil {
				system.DeliveryTimestamp = timestamppb.New(time.Now().Add(seconds(n)))
			}
		case protocol.PropTimerDeliverMs:
			if n, err := strconv.ParseInt(value, 10, 64); err == nil && system.DeliveryTimestamp == nil {
				system.DeliveryTimestamp = timestamppb.New(time.UnixMilli(n))
			}
		case protocol.PropDLQOriginTopic:
			dead.Topic = value
		case protocol.PropDLQOriginMessageID:
			dead.MessageId = value
		}
		return true
	})
	if dead.Topic != "" && dead.MessageId != "" {
		system.DeadLetterQueue = dead
	}
	return user
}
